//! Tracks which nodes have taken a draining task out of their load balancing. Pure; one for each session.
//!
//! Nothing of this is in the log: a new leader waits for its own table to be confirmed, which is at least as new.

use proto::assignment::{AssignmentSet, Desired};
use proto::endpoint::{Deregistrations, EndpointState, EndpointTable};
use proto::id::{NodeId, ServiceKey, TaskId};
use proto::revision::Revision;
use std::collections::BTreeMap;

/// Most nodes named for one task.
const NAMED_MAX: usize = 5;

#[derive(Debug, Default)]
pub(super) struct DrainingTasks {
    /// With the first table seen that does not offer the task.
    tasks: BTreeMap<TaskId, (ServiceKey, Option<Revision>)>,
    told: Deregistrations,
}

impl DrainingTasks {
    pub(super) fn follow(&mut self, set: &AssignmentSet) {
        self.tasks.retain(|id, _| set.tasks.contains_key(id));
        self.told.retain(|id, _| set.tasks.contains_key(id));
        for task in set.tasks.values().filter(|task| task.desired == Desired::Stop && task.drain_ms > 0) {
            self.tasks.entry(task.task).or_insert_with(|| (task.service.clone(), None));
        }
    }

    pub(super) fn any_waits(&self) -> bool {
        self.tasks.keys().any(|id| !self.told.get(id).is_some_and(Vec::is_empty))
    }

    /// What to tell the agent, if that has changed. `loaded` is the table that each node has confirmed.
    pub(super) fn check(
        &mut self,
        table: &EndpointTable,
        loaded: &BTreeMap<NodeId, Revision>,
    ) -> Option<Deregistrations> {
        let before = self.told.clone();
        for (id, (service, out_since)) in &mut self.tasks {
            let mut endpoints = table.services.get(&*service).into_iter().flat_map(|service| &service.endpoints);
            if before.get(id).is_some_and(Vec::is_empty)
                || endpoints.any(|e| e.task == *id && e.state != EndpointState::Draining)
            {
                continue;
            }
            let needed = *out_since.get_or_insert(table.revision);
            self.told.insert(*id, behind(table, loaded, needed).take(NAMED_MAX).collect());
        }
        (self.told != before).then(|| self.told.clone())
    }
}

/// The names of the nodes that are up and have not confirmed the table `needed`.
pub(super) fn behind(
    table: &EndpointTable,
    loaded: &BTreeMap<NodeId, Revision>,
    needed: Revision,
) -> impl Iterator<Item = String> {
    let nodes = table.nodes.iter().filter(move |node| node.up && loaded.get(&node.id).is_none_or(|has| *has < needed));
    nodes.map(|node| node.name.clone())
}
