//! The end of a run: once troubles are over, services whose data is in no doubt run, and projects can be deleted.

use orchestrator::engine::Command;
use orchestrator::engine::model::{RolloutState, Service};
use proto::id::NodeId;
use proto::revision::Time;
use std::collections::BTreeSet;

use super::host::Condition;
use super::trouble::Trouble;
use super::{DataWorld, TICK_MS, mounts};

/// Longer than the longest backoff and a rollout's deadline together.
const REST_WITHIN_MS: u64 = 600_000;

impl DataWorld {
    /// Returns how long the services took to run, in milliseconds.
    pub(super) fn come_to_rest(&mut self) -> Result<u64, String> {
        self.say(format_args!("troubles end"));
        for host in &mut self.hosts {
            host.condition = Condition::Connected;
            host.docker.foreign.clear();
        }
        for node in Vec::from_iter(self.state.nodes().filter(|node| node.draining).map(|node| node.info.id)) {
            self.ask(Command::DrainNode { node, draining: false }, None);
        }
        let begun = self.now;
        (0..10).try_for_each(|_| self.tick())?;
        self.wait_for(|world| {
            let mut due = world.state.services().filter(|service| world.must_run(service));
            let service = due.find(|service| !world.runs(service))?;
            let tasks = world.state.tasks_of(&service.key).map(|task| (task.id, task.desired, &task.status.message));
            Some(format!("{} does not run; its tasks are {:?}", service.key, Vec::from_iter(tasks)))
        })?;
        let rested_ms = self.now - begun;
        for _ in 0..self.state.services().filter(|service| self.must_run(service)).count() {
            self.seen.count(Trouble::RanAtTheEnd);
        }
        for project in Vec::from_iter(self.state.projects().map(|project| project.name.clone())) {
            self.delete_with_volumes(&project);
        }
        self.wait_for(|world| {
            let project = world.state.projects().next().map(|project| project.name.to_string());
            let volume = || world.state.volumes().find(|volume| volume.removing).map(|volume| volume.key.title());
            project.or_else(volume).map(|left| format!("{left} is not deleted"))
        })?;
        self.wait_for(DataWorld::left_of_deleted)?;
        Ok(rested_ms)
    }

    /// Runs until `problem` finds none.
    fn wait_for(&mut self, problem: impl Fn(&DataWorld) -> Option<String>) -> Result<(), String> {
        for _ in 0..REST_WITHIN_MS / TICK_MS {
            if problem(self).is_none() {
                return Ok(());
            }
            self.tick()?;
        }
        let Some(problem) = problem(self) else { return Ok(()) };
        let unplaced = self.leader.round(&self.state, Time(self.now)).plan.unplaced;
        let unplaced = Vec::from_iter(unplaced.iter().map(|slot| format!("{}: {:?}", slot.service, slot.why.refusals)));
        Err(format!("data_settles: {problem}; unplaced: {}", unplaced.join("; ")))
    }

    fn runs(&self, service: &Service) -> bool {
        let mut containers = self.hosts.iter().flat_map(|host| host.docker.containers.values());
        containers.any(|container| container.is_running() && container.shown.service == service.key)
    }

    /// Whether the service is wanted, and the data of all services that it is connected with is whole and on one node.
    fn must_run(&self, service: &Service) -> bool {
        let named = mounts::named(&self.state);
        let (mut group, mut names) = (BTreeSet::from([&service.key]), BTreeSet::new());
        for _ in 0..named.len() {
            for (other, mounted) in &named {
                if group.contains(&other.key) || names.contains(&mounted.name) {
                    group.insert(&other.key);
                    names.insert(&mounted.name);
                }
            }
        }
        let mut nodes = BTreeSet::<NodeId>::new();
        let mut is_in_doubt = false;
        for (other, mounted) in named.iter().filter(|(other, _)| group.contains(&other.key)) {
            let having = Vec::from_iter(self.hosts.iter().filter(|h| h.docker.copies.contains_key(&mounted.name)));
            is_in_doubt |= mounted.external && having.is_empty() || !other.spec.placement.constraints.is_empty();
            nodes.extend(having.iter().map(|host| host.id));
            for record in self.state.records_of(&mounted.name) {
                is_in_doubt |= record.abandoned || self.state.is_missing(record);
                nodes.insert(record.key.node);
            }
        }
        // An update that waits for an operator leaves its old tasks running, and no new writer may join those.
        for task in self.state.tasks().filter(|task| names.iter().any(|name| task.mounts(name))) {
            let rollout = self.state.service(&task.service).and_then(|other| other.rollout.as_ref());
            let is_stuck =
                rollout.is_some_and(|r| matches!(r.state, RolloutState::Paused { .. } | RolloutState::Failed { .. }));
            is_in_doubt |= is_stuck && task.service != service.key;
        }
        let is_wanted = !service.removing && service.is_active() && service.spec.replicas > 0;
        is_wanted && !is_in_doubt && nodes.len() <= 1 && service.spec.placement.constraints.is_empty()
    }
}
