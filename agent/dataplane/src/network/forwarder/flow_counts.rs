//! Counts the UDP flows of each project, so that one with many ports cannot use up the node's descriptors and memory.

use std::collections::HashMap;
use std::sync::Arc;

use proto::id::ProjectName;
use proto::sync::Mutex;

pub(super) const PROJECT_FLOWS_MAX: usize = 16_384;

#[derive(Debug, Default)]
pub(super) struct FlowCounts(Mutex<HashMap<ProjectName, Arc<()>>>);

/// Counts one flow until it is dropped.
#[derive(Debug)]
pub(super) struct Counted(Arc<()>);

impl FlowCounts {
    pub(super) fn add(&self, project: &ProjectName) -> Counted {
        let mut all = self.0.lock();
        if !all.contains_key(project) {
            all.retain(|_, flows| Arc::strong_count(flows) > 1);
        }
        Counted(Arc::clone(all.entry(project.clone()).or_default()))
    }
}

impl Counted {
    /// Whether its project has more flows than it may.
    pub(super) fn is_excess(&self) -> bool {
        Arc::strong_count(&self.0) - 1 > PROJECT_FLOWS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_project_does_not_use_up_the_flows_of_another() {
        let (counts, [one, other]) = (FlowCounts::default(), ["one", "other"].map(|name| name.parse().unwrap()));
        let mut flows = Vec::from_iter((0..PROJECT_FLOWS_MAX).map(|_| counts.add(&one)));
        assert_eq!([&one, &other].map(|project| counts.add(project).is_excess()), [true, false]);
        flows.pop();
        assert!(!counts.add(&one).is_excess());
    }
}
