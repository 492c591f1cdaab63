//! Who may be evicted, and who may be kept waiting. The sums are made here, and not by the engine's placement.

use orchestrator::engine::copies::Group;
use orchestrator::engine::model::{Node, Service, Task};
use orchestrator::engine::placement::holders::Reader;
use orchestrator::engine::plan::{Change, Plan, Unplaced};
use orchestrator::engine::reason::Reason;
use proto::id::{ProjectName, ServiceKey};

use super::troubles::{DATABASE, PRODUCTION, STAGING, STATELESS, Trouble};
use super::{HOST_CPU_MILLIS, PriorityWorld};
use crate::sim::data::host::Condition;

/// Time for victims to drain and stop, and for a host that has just been lost to count as that.
const FREED_WITHIN_MS: u64 = 18_000;

impl PriorityWorld {
    /// Only previews and stateless replicas of a lower priority are evicted, and only previews for a drain.
    pub(super) fn check_evictions(&mut self, plan: &Plan) -> Result<(), String> {
        for planned in &plan.changes {
            let (Change::StopTask { task, .. }, Reason::Preempted { by }) = (&planned.change, &planned.reason) else {
                continue;
            };
            let victim = self.state.task(*task).expect("a plan is for this State");
            let mut slots = plan.unplaced.iter().filter(|slot| slot.service == *by).peekable();
            let is_for_drain = slots.peek().is_some() && slots.all(|slot| self.is_only_drained(slot));
            let trouble = match self.is_preview(&victim.service) {
                _ if self.is_preview(by) => return Err(format!("evicts_lower: {by} evicts {}", victim.service)),
                true if is_for_drain => Trouble::PreviewEvictedByDrain,
                true if by.service.as_str() == DATABASE => Trouble::PreviewEvictedByDatabase,
                true => Trouble::PreviewEvicted,
                false if self.must_give_way(victim, by, is_for_drain) => Trouble::ReplicaEvicted,
                false => return Err(format!("evicts_lower: {by} evicts {}", victim.service)),
            };
            self.seen.count(trouble);
        }
        Ok(())
    }

    /// A service never waits for room that a preview, or a replica that may be evicted, holds.
    pub(super) fn check_waits(&mut self, plan: &Plan) -> Result<(), String> {
        let could_run = |slot: &&Unplaced| {
            let service = self.state.service(&slot.service).expect("a plan is for this State");
            let data = self.state.volumes_in(&slot.service.project).find(|volume| volume.is_live());
            let data = data.filter(|_| slot.service.service.as_str() == DATABASE);
            let has_data = |node: &Node| data.is_none_or(|it| it.key.node == node.info.id && it.locked_until.is_none());
            let is_drain = self.is_only_drained(slot);
            self.state.nodes().any(|node| has_data(node) && self.has_room(service, node, is_drain))
        };
        let waiting = plan.unplaced.iter().filter(|slot| !self.is_preview(&slot.service)).filter(could_run);
        let since = |key: &ServiceKey| self.waiting_since.get(key).copied().unwrap_or(self.now);
        self.waiting_since = waiting.map(|slot| (slot.service.clone(), since(&slot.service))).collect();
        match self.waiting_since.iter().find(|(_, since)| self.now - **since > FREED_WITHIN_MS) {
            Some((key, _)) => Err(format!("never_waits_for_lower: {key} waits for room that it could have")),
            None => Ok(()),
        }
    }

    /// Promotions, restores and moves all depend on this answer.
    pub(super) fn check_room_for_data(&mut self) -> Result<(), String> {
        let key: ServiceKey = format!("{PRODUCTION}/{DATABASE}").parse().expect("a name");
        let (Some(volume), Some(service)) = (self.database_volume(), self.state.service(&key).cloned()) else {
            return Ok(());
        };
        let others = self.state.nodes().filter(|node| node.info.id != volume.key.node && self.is_usable(node));
        for node in Vec::from_iter(others.cloned()) {
            let answer = Group::of_one(&volume).can_follow(&self.state, node.info.id, Reader::OfProject);
            match (answer, self.has_room(&service, &node, false)) {
                (Ok(()), true) => {}
                (Err(why), _) if why.contains(STAGING) || why.contains("-pr-") => {
                    return Err(format!("names_only_own: {why}"));
                }
                (Err(_), true) if self.awaits_other_database(&node) => {}
                (Err(_), false) => self.seen.count(Trouble::DataHasNoRoom),
                (answer, has_room) => {
                    return Err(format!("data_follows_room: {answer:?} for {}, with room: {has_room}", node.info.id));
                }
            }
        }
        Ok(())
    }

    /// Whether staging's database has its data on the node, but no task yet.
    fn awaits_other_database(&self, node: &Node) -> bool {
        let is_staging = |project: &ProjectName| project.as_str() == STAGING;
        let is_database = |task: &Task| is_staging(&task.service.project) && task.service.service.as_str() == DATABASE;
        self.state.volumes().any(|volume| is_staging(&volume.key.project) && volume.key.node == node.info.id)
            && !self.state.tasks_on(node.info.id).any(|task| task.is_wanted() && is_database(task))
    }

    fn has_room(&self, service: &Service, node: &Node, is_drain: bool) -> bool {
        // The database stops before its successor starts.
        let is_replaced = |task: &Task| task.service == service.key && task.service.service.as_str() == DATABASE;
        let stays =
            |task: &Task| task.is_wanted() && !is_replaced(task) && !self.must_give_way(task, &service.key, is_drain);
        let held: u64 = self.state.tasks_on(node.info.id).filter(|t| stays(t)).map(|t| t.reservations.cpu_millis).sum();
        self.is_usable(node) && held + service.spec.reservations.cpu_millis <= HOST_CPU_MILLIS
    }

    fn must_give_way(&self, task: &Task, to: &ServiceKey, is_drain: bool) -> bool {
        let priority = |key: &ServiceKey| self.state.quota(&key.project).priority;
        self.is_preview(&task.service)
            || !is_drain && task.service.service.as_str() == STATELESS && priority(&task.service) < priority(to)
    }

    /// Whether the slot has the task that it should have, but on a drained node.
    fn is_only_drained(&self, slot: &Unplaced) -> bool {
        let hash = self.state.service(&slot.service).map(|service| &service.spec_hash);
        let is_drained = |node: &Node| node.draining && node.is_up();
        self.state.tasks_in(&slot.service, slot.slot).any(|task| {
            task.is_wanted()
                && Some(&task.spec_hash) == hash
                && self.state.node(task.node).is_some_and(|n| is_drained(n))
        })
    }

    fn is_usable(&self, node: &Node) -> bool {
        node.is_up() && !node.draining && self.hosts[node.info.id.0 as usize - 1].condition == Condition::Connected
    }

    fn is_preview(&self, key: &ServiceKey) -> bool {
        self.state.preview(&key.project).is_some()
    }
}
