//! What happens to the database's hosts and to the servers, and what operators do.

use orchestrator::engine::Command;
use orchestrator::engine::copies::promotion;
use orchestrator::engine::model::copies::SwitchCause;
use orchestrator::engine::model::{RecoveryStep, Volume};
use orchestrator::explain::alerts::{self, Moment};
use proto::id::NodeId;
use proto::spec::{
    ContainerSpec, CopyPolicy, Mount, MountSource, ProjectSpec, RestartPolicy, ServiceSpec, StandbyPolicy, SyncKind,
    label_databases,
};
use proto::states::AlertKind;
use std::sync::Arc;

use super::SyncWorld;
use crate::sim::data::host::Condition;
use crate::sim::seen::Kind;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    PoweredOff,
    /// From the servers, from the other hosts, or from both.
    CutOff,
    Crashed,
    LeaderAway,
    ServersRestarted,
    StateRestored,
    Updated,
    KeyRemoved,
    Drained,
    FollowerReverted,
    PrimaryReverted,
    ReleasedByHand,
    Released,
    /// A step of the leader was refused, because State had changed since it was chosen.
    StepOvertaken,
    FailedOver,
    SwitchedOver,
}

impl Kind for Trouble {
    fn all() -> impl Iterator<Item = Self> {
        use Trouble::*;
        let faults = [PoweredOff, CutOff, Crashed, LeaderAway, ServersRestarted, StateRestored];
        let others = [Updated, KeyRemoved, Drained, FollowerReverted, PrimaryReverted, ReleasedByHand];
        faults.into_iter().chain(others).chain([Released, StepOvertaken, FailedOver, SwitchedOver])
    }
}

impl SyncWorld {
    pub(super) fn apply_file(&mut self, is_synchronous: bool, tag: u64) {
        let source = MountSource::Volume { name: "pgdata".to_owned(), nocopy: false, subpath: None };
        let mounts = vec![Mount { source, target: "/pgdata".to_owned(), read_only: false, selinux: None }];
        let container = Arc::new(ContainerSpec { image: format!("postgres:{tag}"), mounts, ..Default::default() });
        let mut db = ServiceSpec { container, restart: RestartPolicy::Always, ..ServiceSpec::default() };
        db.update.monitor_ms = 2_000;
        let sync = is_synchronous.then_some(SyncKind::Postgres);
        let standby = Some(StandbyPolicy { every_ms: 20_000, max_age_ms: None, sync });
        let mut spec = ProjectSpec {
            name: "shop".parse().expect("a name"),
            services: [("db".parse().expect("a name"), db)].into(),
            volumes: [("pgdata".to_owned(), Default::default())].into(),
            copies: [("pgdata".to_owned(), CopyPolicy { standby, ..CopyPolicy::default() })].into(),
            networks: Default::default(),
            directories: Default::default(),
        };
        label_databases(&mut spec);
        self.commit(Command::PutProject { spec: Box::new(spec), expected_release: None, prune: true });
    }

    /// Ends the faults whose time is over. An admin adopts the cluster when an alert asks for that.
    pub(super) fn heal(&mut self) {
        for agent in self.agents.iter_mut().filter(|agent| agent.heals_at <= self.now) {
            (agent.host.condition, agent.is_isolated) = (Condition::Connected, false);
        }
        if self.leader_returns_at.is_some_and(|at| at <= self.now) {
            self.elect(false);
        }
        if self.leader_returns_at.is_none() && self.now.is_multiple_of(10_000) && self.asks_for_adoption() {
            self.commit(Command::Recover { step: RecoveryStep::Adopt { force: true } });
        }
    }

    pub(super) fn asks_for_adoption(&self) -> bool {
        let moment = Moment { now: self.clock, wall: self.wall(), ..Moment::default() };
        alerts::conditions(&self.state, &moment).values().any(|it| it.alert.kind == AlertKind::StateWentBack)
    }

    pub(super) fn trouble(&mut self) -> Result<(), String> {
        let Some(volume) = self.volume() else { return Ok(()) };
        let any = NodeId(self.rng.range(1, 3));
        let (primary, follower) = (volume.key.node, volume.follower().map_or(any, |follower| follower.node));
        let node = [primary, primary, follower, follower, any][self.rng.range(0, 4) as usize];
        let (ms, has_leader) = (self.rng.range(1, 40) * 1_000, self.leader_returns_at.is_none());
        if self.earlier_state.is_none() && !self.state.is_on_hold() {
            self.earlier_state = Some(self.state.clone());
        }
        match self.rng.range(0, 21) {
            0..=2 => self.power_off(node, ms),
            3..=6 => self.cut_off(node, ms),
            7 => self.crash(node),
            8 => {
                self.note(Trouble::LeaderAway, None);
                self.leader_returns_at = Some(self.now + ms / 2);
            }
            9 => {
                self.note(Trouble::ServersRestarted, None);
                self.elect(true);
            }
            10 | 11 => self.restore_state(primary, ms),
            12 if has_leader => {
                let is_kept = self.rng.chance(700);
                self.note(if is_kept { Trouble::Updated } else { Trouble::KeyRemoved }, None);
                self.apply_file(is_kept, self.now);
            }
            13 if has_leader => self.drain(node),
            14 => self.revert_follower(&volume, ms / 8),
            // Commits stall, and the primary is lost while their release is on its way.
            15 | 16 => {
                self.cut_off(follower, ms / 4);
                self.pass(ms / 8)?;
                self.cut_off(primary, ms);
            }
            17 => return self.lose_one_host(),
            18 => return self.release_by_hand(),
            19 => return self.revert_primary(),
            20 => return self.forget_release(),
            _ => {}
        }
        Ok(())
    }

    fn note(&mut self, trouble: Trouble, node: Option<NodeId>) {
        self.say(format_args!("{trouble:?} {}", node.map(|node| node.to_string()).unwrap_or_default()));
        self.seen.count(trouble);
    }

    fn crash(&mut self, node: NodeId) {
        self.note(Trouble::Crashed, Some(node));
        let (wall, agent) = (self.wall(), self.agent(node));
        agent.host.docker.stop_all(wall);
        agent.postgres.crash();
    }

    fn power_off(&mut self, node: NodeId, ms: u64) {
        self.note(Trouble::PoweredOff, Some(node));
        self.crash(node);
        let (heals_at, agent) = (self.now + ms, self.agent(node));
        (agent.host.condition, agent.heals_at, agent.boot) = (Condition::PoweredOff, heals_at, agent.boot + 1);
        agent.end_session();
    }

    fn cut_off(&mut self, node: NodeId, ms: u64) {
        let (heals_at, how) = (self.now + ms, self.rng.range(0, 3));
        if self.agent(node).host.condition == Condition::PoweredOff {
            return;
        }
        self.note(Trouble::CutOff, Some(node));
        let agent = self.agent(node);
        agent.host.condition = if how == 0 { Condition::Connected } else { Condition::CutOff };
        (agent.is_isolated, agent.heals_at) = (how != 1, heals_at);
    }

    /// At most one node is drained at a time.
    fn drain(&mut self, node: NodeId) {
        let drained = self.state.nodes().find(|node| node.draining).map(|node| node.info.id);
        self.note(Trouble::Drained, Some(drained.unwrap_or(node)));
        self.commit(Command::DrainNode { node: drained.unwrap_or(node), draining: drained.is_none() });
    }

    /// The primary may be the only one that knows of a release since then, so it is sometimes lost too.
    fn restore_state(&mut self, primary: NodeId, ms: u64) {
        let has_installed = self.volume().is_some_and(|volume| volume.standby.is_used_up);
        let Some(earlier) = self.earlier_state.take().filter(|_| !has_installed) else { return };
        self.note(Trouble::StateRestored, None);
        self.state = earlier;
        self.elect(true);
        if self.rng.chance(500) {
            self.power_off(primary, ms);
        }
    }

    /// The servers go back to before a release, and the primary, which alone knows better, is lost.
    fn forget_release(&mut self) -> Result<(), String> {
        let (primary, _) = self.at_rest()?;
        self.earlier_state = Some(self.state.clone());
        for agent in self.agents.iter_mut().filter(|agent| agent.host.id != primary) {
            (agent.host.condition, agent.is_isolated, agent.heals_at) = (Condition::CutOff, true, u64::MAX);
        }
        self.check_commits_resume()?;
        self.restore_state(primary, 0);
        self.power_off(primary, 60_000);
        let now = self.now;
        self.agents.iter_mut().filter(|agent| agent.host.id != primary).for_each(|agent| agent.heals_at = now);
        self.pass(30_000)
    }

    fn revert_follower(&mut self, volume: &Volume, ms: u64) {
        let Some(mirror) = volume.standby.mirror() else { return };
        let Some((_, log)) = self.agent(mirror.node).postgres.mirrors.get_mut(&mirror.name) else { return };
        log.truncate(log.len().saturating_sub(10));
        self.note(Trouble::FollowerReverted, Some(mirror.node));
        self.power_off(mirror.node, ms);
    }

    /// The nodes of the primary and of its follower, once all is well.
    fn at_rest(&mut self) -> Result<(NodeId, NodeId), String> {
        self.come_to_rest()?;
        let nodes = self.volume().and_then(|volume| Some((volume.key.node, volume.follower()?.node)));
        Ok(nodes.expect("a copy that is in sync has a follower"))
    }

    /// No operator is needed, although the host stays away.
    fn lose_one_host(&mut self) -> Result<(), String> {
        let (primary, follower) = self.at_rest()?;
        let node = if self.rng.chance(600) { primary } else { follower };
        self.power_off(node, 100_000);
        self.check_commits_resume()
    }

    /// The primary is lost as soon as the servers have heard of the release. Before that, commits may be lost.
    fn release_by_hand(&mut self) -> Result<(), String> {
        let (primary, follower) = self.at_rest()?;
        self.note(Trouble::ReleasedByHand, Some(primary));
        self.leader_returns_at = Some(u64::MAX);
        let (heals_at, agent) = (self.now + 10_000, self.agent(follower));
        (agent.is_isolated, agent.heals_at) = (true, heals_at);
        let postgres = &mut self.agent(primary).postgres;
        postgres.released = postgres.reports.values().map(|report| report.round).max();
        self.check_commits_resume()?;
        self.elect(false);
        self.until(30_000, "release_is_heard", |world| world.volume().is_some_and(|volume| world.can_know(&volume)))?;
        self.power_off(primary, 20_000);
        Ok(())
    }

    /// The volume is named before its database commits again, and the operator continues with the follower's copy.
    fn revert_primary(&mut self) -> Result<(), String> {
        let (primary, _) = self.at_rest()?;
        let postgres = &self.agent(primary).postgres;
        let snapshot = (postgres.log.clone(), postgres.mark);
        self.pass(25_000)?;
        if self.at_rest()?.0 != primary {
            return Ok(());
        }
        self.note(Trouble::PrimaryReverted, Some(primary));
        self.power_off(primary, 0);
        let postgres = &mut self.agent(primary).postgres;
        (postgres.log, postgres.mark) = snapshot;
        let is_named = |volume: Arc<Volume>| volume.is_reverted || volume.key.node != primary;
        self.until(60_000, "reverted_is_named", |world| world.volume().is_some_and(is_named))?;
        self.pass(15_000)?;
        if let Some(volume) = self.volume().filter(|volume| volume.is_reverted) {
            let found = promotion::of(&self.state, &volume).map_err(|why| format!("hint_works: {why}"))?;
            self.begin_switch(found, SwitchCause::Promotion);
        }
        self.check_commits_resume()
    }
}
