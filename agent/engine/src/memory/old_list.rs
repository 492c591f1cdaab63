//! What an agent holds back while it has only its saved assignments, and how it notices that its directory was reverted.
//!
//! A directory that was restored from a snapshot has a list of any age. Until a server has sent a list, the agent
//! removes nothing that it can leave. It does start containers, because a host must come up without a server.

use proto_model::assignment::{Assignment, AssignmentSet};
use proto_model::endpoint::EndpointTable;
use proto_model::id::{NodeId, TaskId};
use proto_model::revision::{Time, Wall};
use std::collections::BTreeSet;

use super::{Memory, SEQUENCE_GAP, TaskMemory};
use crate::observed::{Container, Observed};

/// How long starts wait for a server after the agent's start, in case their tasks have moved since the list was saved.
const SERVER_AWAITED_MS: u64 = 5_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OldList {
    starts_at: Time,
    /// The tasks that the first look at Docker has put in doubt. They wait for a server, however long that takes.
    doubted: Option<BTreeSet<TaskId>>,
}

impl Memory {
    /// For an agent that starts from its saved list.
    pub fn distrust_list(&mut self, now: Time) {
        self.old_list = Some(OldList { starts_at: now.after_ms(SERVER_AWAITED_MS), doubted: None });
    }

    /// A server has sent a list.
    pub fn trust_list(&mut self) {
        self.is_first_list |= self.old_list.take().is_some();
    }

    /// Notes what the servers have heard from this node. Call it with each table that they send until it returns true:
    /// a table has no task of a node that still counts as down.
    pub fn note_reported(&mut self, node: NodeId, table: &EndpointTable) -> bool {
        let own = table.services.values().flat_map(|service| &service.endpoints).filter(|one| one.node == node);
        self.heard = own.map(|one| (one.task, (one.incarnation, one.sequence))).collect();
        !self.heard.is_empty()
    }

    /// The new tasks of a server's first list may have run here in a forgotten past. Their reports must not have the
    /// same numbers again, or neither side would notice. A later restart must still overtake them.
    pub(super) fn add_first_tasks(&mut self, set: &AssignmentSet) {
        if !std::mem::take(&mut self.is_first_list) {
            return;
        }
        let first_sequence = SEQUENCE_GAP / 2;
        let mut first = TaskMemory { first_sequence, reported: first_sequence, ..TaskMemory::above(self.floor) };
        first.status.sequence = first_sequence;
        for id in set.tasks.keys() {
            self.tasks.entry(*id).or_insert_with(|| first.clone());
        }
    }

    /// Overtakes the reports that this memory has lost, or else the servers would ignore the next ones as stale.
    /// The table does not list every task, so one lost report raises the numbers of all.
    pub(super) fn overtake_lost_reports(&mut self, wall: Wall) {
        let highest = self.heard.values().map(|(incarnation, _)| *incarnation).max().unwrap_or(0);
        let mut has_lost = false;
        for (id, task) in &self.tasks {
            let Some((incarnation, sequence)) = self.heard.remove(id) else { continue };
            let is_remembered = (task.first_sequence..=task.status.sequence).contains(&sequence);
            has_lost |= incarnation > task.status.incarnation.saturating_add(task.gap)
                || incarnation >= task.status.incarnation.max(1) && !is_remembered;
        }
        if has_lost && !std::mem::replace(&mut self.is_reverted, true) {
            self.floor = self.floor.max(Memory::after_loss(wall, highest).floor);
            for status in self.tasks.values_mut().map(|task| &mut task.status) {
                status.incarnation = self.floor.max(status.incarnation.saturating_add(1));
                status.sequence += SEQUENCE_GAP;
            }
        }
    }

    /// Finds the tasks that Docker shows to be of the past: their slot has a container of a later task, which may have
    /// changed the data, or they write data and their container is gone, as it is after a move.
    pub(super) fn doubt_tasks(&mut self, set: &AssignmentSet, observed: &Observed) {
        let Some(old) = self.old_list.as_mut().filter(|old| old.doubted.is_none()) else { return };
        let is_past = |task: &&Assignment| {
            let is_successor = |other: &Container| {
                (&other.service, other.slot) == (&task.service, task.slot)
                    && other.task > task.task
                    && !set.tasks.contains_key(&other.task)
                    && !set.verdicts.contains_key(&other.id)
            };
            let had_data = self.tasks.get(&task.task).is_some_and(|known| {
                known.writes_data(task) && !known.status.container_id.is_empty() && !known.recreate
            });
            observed.containers().any(is_successor) || had_data && observed.of_task(task.task).next().is_none()
        };
        old.doubted = Some(set.tasks.values().filter(is_past).map(|task| task.task).collect());
    }
}

impl OldList {
    /// From when on the task's container may be created or started; `None` if the task waits for a server.
    pub fn starts_at(&self, task: TaskId) -> Option<Time> {
        self.doubted.as_ref().filter(|doubted| !doubted.contains(&task)).map(|_| self.starts_at)
    }
}
