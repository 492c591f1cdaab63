//! What must hold of the client's commits, and of what the cluster says about them.

use orchestrator::engine::Command;
use orchestrator::engine::copies::sync;
use orchestrator::engine::model::{LifecycleAction, Volume};
use orchestrator::explain::sync_standby;
use proto::id::NodeId;
use proto::replication::{SyncRole, SyncStage};

use super::{Agent, MESSAGE_TAKES_MS, SyncWorld};

/// A lost node is noticed, and each of several steps and messages is as late as it can be.
const RESUMES_WITHIN_MS: u64 = 90_000;
/// After many failures in a row, the next attempt at a follower waits for about ten minutes.
const IN_SYNC_WITHIN_MS: u64 = 1_500_000;

impl SyncWorld {
    /// The server on a host tells its clients that the first `commits` of its log have succeeded.
    pub(super) fn check_commit(&mut self, at: usize, commits: usize) -> Result<(), String> {
        let (node, postgres) = (self.agents[at].host.id, &self.agents[at].postgres);
        let log = &postgres.log[..commits];
        if postgres.is_superseded {
            return Err(format!("one_primary: {node} acknowledges a commit, although its follower has taken over"));
        } else if !log.starts_with(&self.acknowledged) {
            return Err(format!("no_commit_lost: {node} commits on data that lacks acknowledged commits"));
        }
        self.acknowledged = log.to_vec();
        Ok(())
    }

    pub(super) fn check_tick(&self) -> Result<(), String> {
        for agent in self.agents.iter().filter(|agent| agent.postgres.is_superseded) {
            let mut duties = self.state.tasks_on(agent.host.id).filter_map(|task| sync::duty(&self.state, task));
            if duties.any(|duty| matches!(duty.role, SyncRole::Alone | SyncRole::Feed)) {
                return Err(format!("old_primary_waits: {} is told to commit alone", agent.host.id));
            }
        }
        let Some(volume) = self.volume() else { return Ok(()) };
        let is_recorded = self.state.is_in_sync(&volume);
        if sync_standby::view(&self.state, &volume).is_some_and(|view| view.is_in_sync && !is_recorded) {
            return Err("in_sync_is_true: it is shown, and not recorded".to_owned());
        }
        let copy = volume.standby.mirror().filter(|_| is_recorded && self.can_know(&volume));
        let log = copy.map(|copy| self.agents[copy.node.0 as usize - 1].postgres.mirrors.get(&copy.name));
        match log {
            Some(held) if held.is_none_or(|(_, log)| !log.starts_with(&self.acknowledged)) => {
                Err("in_sync_is_true: the copy lacks acknowledged commits".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// The servers cannot know of a follower's reboot, or of a release by hand, before the host tells them.
    pub(super) fn can_know(&self, volume: &Volume) -> bool {
        let agent = |node: NodeId| &self.agents[node.0 as usize - 1];
        let mut reports = self.state.node(volume.key.node).into_iter().flat_map(|node| node.conditions.sync.values());
        let is_released = agent(volume.key.node).postgres.released == volume.sync.as_ref().map(|record| record.round);
        volume.follower().is_none_or(|follower| self.is_boot_known(agent(follower.node)))
            && (!is_released || reports.any(|report| report.stage == SyncStage::Released))
    }

    /// Runs until `is_done`, or else fails with `promise`.
    pub(super) fn until(&mut self, ms: u64, promise: &str, is_done: impl Fn(&SyncWorld) -> bool) -> Result<(), String> {
        let begun = self.now;
        while !is_done(self) {
            if self.now - begun > ms {
                let view = self.volume().and_then(|volume| sync_standby::view(&self.state, &volume));
                let causes = Vec::from_iter(view.into_iter().flat_map(|view| view.troubles).map(|it| it.cause));
                return Err(format!("{promise}: not after {} s; {}", ms / 1_000, causes.join("; ")));
            }
            self.tick()?;
        }
        Ok(())
    }

    /// More commits succeed than can have been under way.
    pub(super) fn check_commits_resume(&mut self) -> Result<(), String> {
        let before = self.acknowledged.len();
        self.until(RESUMES_WITHIN_MS, "commits_resume", |world| world.acknowledged.len() > before + 5)
    }

    /// Ends all faults, and returns how long it took until the copy was in sync, in milliseconds.
    pub(super) fn come_to_rest(&mut self) -> Result<u64, String> {
        self.say(format_args!("troubles end"));
        let begun = self.now;
        self.agents.iter_mut().for_each(|agent| agent.heals_at = begun);
        self.leader_returns_at = self.leader_returns_at.map(|_| begun);
        self.pass(2 * MESSAGE_TAKES_MS)?;
        self.until(RESUMES_WITHIN_MS, "adoption_ends", |world| {
            !world.state.is_on_hold() && !world.asks_for_adoption()
        })?;
        for node in Vec::from_iter(self.state.nodes().filter(|node| node.draining).map(|node| node.info.id)) {
            self.commit(Command::DrainNode { node, draining: false });
        }
        // An adoption leaves a service stopped that ran nowhere.
        let is_stopped = self.state.services().any(|service| service.is_stopped());
        if is_stopped || self.volume().is_some_and(|volume| !self.state.wants_sync(&volume)) {
            self.apply_file(true, self.now);
            let (project, services) = ("shop".parse().expect("a name"), Default::default());
            self.commit(Command::ChangeLifecycle { project, services, action: LifecycleAction::Start, message: None });
        }
        self.check_commits_resume()?;
        self.until(IN_SYNC_WITHIN_MS, "in_sync_at_rest", |world| {
            let has_lasted = |volume: &Volume| volume.sync.iter().all(|it| world.clock.since_ms(it.since) >= 5_000);
            let is_quiet = |agent: &Agent| agent.inbox.is_empty() && agent.outbox.is_empty();
            let is_settled = world.operations.is_empty()
                && world.agents.iter().all(is_quiet)
                && world.state.services().all(|it| !it.is_updating());
            is_settled && world.volume().is_some_and(|volume| world.state.is_in_sync(&volume) && has_lasted(&volume))
        })?;
        Ok(self.now - begun)
    }
}
