//! The revisions and task ids that State has skipped. A node can only have seen one of them in another history.

use imbl::OrdMap;
use proto_model::id::{NodeId, TaskId};
use proto_model::revision::Revision;
use serde::{Deserialize, Serialize};

/// A node that was away for more elections and losses of nodes than this can no longer prove anything.
pub const GAPS_KEPT: usize = 256;

/// Since State version 13.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lineage {
    /// The random id of the last leadership that has begun.
    pub leadership: u64,
    /// The servers have started from their disks, and have yet to hear from the nodes whether those are current.
    pub awaits_nodes: bool,
    /// Oldest first.
    pub gaps: Vec<Gap>,
    /// Lower task ids may lie in a gap that is no longer kept.
    pub first_known_task: u64,
    /// For nodes that were removed before a gap, the last revision before it.
    pub removed_by: OrdMap<NodeId, Revision>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gap {
    /// The revisions on both sides of the gap.
    pub revisions: (Revision, Revision),
    /// The next task id before the gap, and after it.
    pub tasks: (TaskId, TaskId),
}

impl Lineage {
    pub fn gap_of_revision(&self, revision: Revision) -> Option<&Gap> {
        let gap = self.gaps.get(self.gaps.partition_point(|gap| gap.revisions.1 <= revision))?;
        (gap.revisions.0 < revision).then_some(gap)
    }

    pub fn gap_of_task(&self, task: TaskId) -> Option<&Gap> {
        self.gaps.iter().find(|gap| (gap.tasks.0..gap.tasks.1).contains(&task))
    }

    /// Whether the id may be one that this State has never given to a task.
    pub fn may_have_skipped(&self, task: TaskId) -> bool {
        task.0 < self.first_known_task || self.gap_of_task(task).is_some()
    }
}
