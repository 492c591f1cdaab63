//! Notices a node that comes back with older assignments than it has confirmed, as after a restore of its directory.
//!
//! An agent syncs a set before its heartbeats name it, and never takes an older one, so no crash looks like this. Only
//! this server's memory has the record. Pure; called by the session and by the simulator.

use std::collections::BTreeMap;

use proto::id::{NodeId, SessionId};
use proto::revision::Revision;

#[derive(Debug, Default)]
pub struct ConfirmedSets(BTreeMap<NodeId, (SessionId, Revision)>);

impl ConfirmedSets {
    /// Takes the revision in a heartbeat, and that of the last set sent in its session. True once for each revert.
    pub fn hear(&mut self, node: NodeId, session: SessionId, has: Revision, sent: Option<Revision>) -> bool {
        let is_older = self.0.get(&node).is_some_and(|(of, confirmed)| *of != session && has < *confirmed);
        if is_older {
            self.0.remove(&node);
        }
        // Any other revision may be of another epoch.
        if sent == Some(has) {
            self.0.insert(node, (session, has));
        }
        // An agent also has no set if its file was damaged.
        is_older && has != Revision(0)
    }

    /// Forgets the nodes that were removed.
    pub fn retain(&mut self, exists: impl Fn(NodeId) -> bool) {
        self.0.retain(|node, _| exists(*node));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_set_below_a_confirmed_one_is_a_revert() {
        let mut sets = ConfirmedSets::default();
        let mut hear = |session, has, sent: Option<u64>| {
            sets.hear(NodeId(1), SessionId(session), Revision(has), sent.map(Revision))
        };
        assert!(!hear(1, 900, Some(5)) && !hear(2, 5, Some(5)), "a restore lowers the revisions");
        assert!(!hear(2, 5, Some(7)) && !hear(3, 5, None), "it had not saved the later set");
        assert!(!hear(3, 8, Some(8)) && hear(4, 5, None));
        assert!(!hear(4, 5, Some(9)) && !hear(5, 5, None), "it is named once");
        assert!(!hear(5, 9, Some(9)) && !hear(6, 0, None), "its file was damaged");
    }
}
