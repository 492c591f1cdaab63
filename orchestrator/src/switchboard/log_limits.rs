//! Bounds the log streams that are open at once. Each is a connection from an agent, so without a limit one project's
//! readers could take all that a listener accepts from a node.

use proto::id::{NodeId, ProjectName};
use std::collections::BTreeMap;

/// With the two-way streams, these stay below the listener's limits for one address and for all.
const PER_NODE_MAX: usize = 224;
const STREAMS_MAX: usize = 2048;
/// One part in this many of each limit is for projects that have few.
const RESERVED_PARTS: usize = 8;
const FEW: usize = 8;

#[derive(Debug, Default)]
pub(super) struct OpenLogs(BTreeMap<u64, (NodeId, ProjectName)>);

impl OpenLogs {
    /// Returns whether there was room.
    pub(super) fn add(&mut self, stream: u64, node: NodeId, project: &ProjectName) -> bool {
        for (max, on) in [(PER_NODE_MAX, Some(node)), (STREAMS_MAX, None)] {
            let counted = || self.0.values().filter(|(at, _)| on.is_none_or(|node| *at == node));
            let (all, own) = (counted().count(), counted().filter(|(_, whose)| whose == project).count());
            if all >= max || own >= FEW && all >= max - max / RESERVED_PARTS {
                return false;
            }
        }
        self.0.insert(stream, (node, project.clone()));
        true
    }

    pub(super) fn remove(&mut self, stream: u64) {
        self.0.remove(&stream);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_project_leaves_streams_for_the_others() {
        let (mut open, mut streams) = (OpenLogs::default(), 0..);
        let mut fill = |open: &mut OpenLogs, node: u64, project: &str| {
            let project = project.parse().unwrap();
            streams.by_ref().take_while(|stream| open.add(*stream, NodeId(node), &project)).count()
        };
        let on_one_node = ["a", "b", "c", "d", "e", "f"].map(|project| fill(&mut open, 1, project));
        assert_eq!((on_one_node, on_one_node.iter().sum()), ([196, 8, 8, 8, 4, 0], PER_NODE_MAX));
        open.remove(0);
        assert_eq!([fill(&mut open, 1, "a"), fill(&mut open, 1, "f")], [0, 1]);
        let elsewhere: usize = (2..20).map(|node| fill(&mut open, node, "a")).sum();
        assert_eq!(PER_NODE_MAX + elsewhere, STREAMS_MAX - STREAMS_MAX / RESERVED_PARTS);
        assert_eq!(fill(&mut open, 20, "g"), FEW);
    }
}
