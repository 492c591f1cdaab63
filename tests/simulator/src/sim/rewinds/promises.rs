//! What holds although the servers go back. Each error begins with the name of its promise.

use agent::engine::Container;
use orchestrator::engine::State;
use orchestrator::explain::alerts::{self, Moment};
use proto::states::AlertKind;

use super::{RewindWorld, TICK_MS};

const NAMED_WITHIN_MS: u64 = 60_000;

impl RewindWorld {
    pub(super) fn check_ids(&mut self, before: &State) {
        for task in self.state.tasks().filter(|task| before.task(task.id).is_none()) {
            if !self.used_ids.insert(task.id) {
                self.broken.get_or_insert(format!("ids_are_new: {} of {} was used before", task.id, task.service));
            }
        }
    }

    pub(super) fn is_named(&self) -> bool {
        let moment = Moment { now: self.clock, wall: self.wall(), ..Moment::default() };
        alerts::conditions(&self.state, &moment).values().any(|it| it.alert.kind == AlertKind::StateWentBack)
    }

    pub(super) fn until_named(&mut self) -> Result<(), String> {
        for _ in 0..NAMED_WITHIN_MS / TICK_MS {
            self.tick()?;
            if self.is_named() {
                return Ok(());
            }
        }
        Err("is_named: a witness has been connected for a minute, and there is no alert".to_owned())
    }

    pub(super) fn check_no_alarm(&self) -> Result<(), String> {
        if self.state.is_paused() { Err("no_false_alarm: the cluster is paused".to_owned()) } else { Ok(()) }
    }

    /// Each with the index of its host.
    pub(super) fn running_containers(&self) -> Vec<(usize, Container)> {
        let hosts = self.agents.iter().map(|agent| &agent.host).enumerate();
        let all = hosts.flat_map(|(at, host)| host.docker.containers.values().map(move |container| (at, container)));
        all.filter(|(_, it)| it.is_running()).map(|(at, it)| (at, it.shown.clone())).collect()
    }

    /// The servers fail over from a node that is away, as always. So unless all nodes could testify at once, the same
    /// version may run in a container's slot in its place.
    pub(super) fn check_kept(&self, before: &[(usize, Container)], is_undisturbed: bool) -> Result<(), String> {
        let now = self.running_containers();
        for (at, old) in before {
            let is_same = |(host, new): &(usize, Container)| (host, &new.id) == (at, &old.id);
            let stands_in = |(_, new): &(usize, Container)| {
                !is_undisturbed && (&new.service, new.slot, &new.spec_hash) == (&old.service, old.slot, &old.spec_hash)
            };
            if !now.iter().any(|new| is_same(new) || stands_in(new)) {
                let name = format!("{}.{} ({})", old.service, old.slot, old.task);
                return Err(format!("nothing_is_removed: {name} no longer runs on host {at}"));
            }
        }
        Ok(())
    }

    pub(super) fn check_resumed(&self) -> Result<(), String> {
        let ignores = self.agents.iter().find(|agent| !agent.is_instructed || !self.state.is_node_up(agent.host.id));
        match ignores {
            Some(agent) => Err(format!("resumes: {} gets no assignments after the adoption", agent.host.id)),
            None if self.is_named() => Err("resumes: the alert outlasts the adoption".to_owned()),
            None => Ok(()),
        }
    }
}
