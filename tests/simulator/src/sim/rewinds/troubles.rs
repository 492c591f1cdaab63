//! What operators deploy, and the ways in which the servers go back.

use orchestrator::engine::model::RecoveryStep;
use orchestrator::engine::{Command, State};
use orchestrator::leader::term::LeaderTerm;
use proto::assignment::AssignmentSet;
use proto::id::NodeId;
use proto::revision::{Revision, Time};
use proto::spec::{ContainerSpec, ProjectSpec, RestartPolicy, ServiceSpec};
use std::sync::Arc;

use super::{RewindWorld, SETTLES_WITHIN};
use crate::sim::data::host::Condition;
use crate::sim::seen::Kind;

const YEAR_MS: u64 = 365 * 86_400_000;
/// Ticks from the alert to the admin's command.
const ADMIN_TAKES: u64 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    Restart,
    LeaderChange,
    ClockAhead,
    DiskWentBack,
    MemoryWentBack,
    SameSnapshotAgain,
    /// The first node's agent goes back with the servers, and its Docker Engine does not.
    AgentWentBack,
    /// No witness came until the servers had made more changes than they had lost.
    CountersCaughtUp,
    WitnessAfterAdoption,
}

impl Kind for Trouble {
    fn all() -> impl Iterator<Item = Self> {
        use Trouble::*;
        let late = [CountersCaughtUp, WitnessAfterAdoption];
        [Restart, LeaderChange, ClockAhead, DiskWentBack, MemoryWentBack, SameSnapshotAgain, AgentWentBack]
            .into_iter()
            .chain(late)
    }
}

#[derive(Debug)]
pub(super) struct Snapshot {
    state: State,
    memory: Option<(LeaderTerm, Time)>,
    first_agent: Option<Arc<AssignmentSet>>,
    entries: u64,
}

impl RewindWorld {
    /// Ordinary days, which must raise no alarm. They end with all updates done.
    pub(super) fn work(&mut self) -> Result<(), String> {
        for _ in 0..self.rng.range(2, 5) {
            match self.rng.range(0, 9) {
                0 => self.trouble(Trouble::Restart, |world| world.elect(true)),
                1 => self.trouble(Trouble::LeaderChange, |world| world.elect(false)),
                2 => self.trouble(Trouble::ClockAhead, |world| {
                    world.wall_lead_ms = YEAR_MS;
                    world.elect(true);
                    world.wall_lead_ms = 0;
                }),
                _ => {}
            }
            let project = ["shop", "blog", "wiki"][self.rng.range(0, 2) as usize];
            self.deploy(project);
            let ticks = self.rng.range(1, 25);
            self.pass_quietly(ticks)?;
        }
        self.pass_quietly(SETTLES_WITHIN)
    }

    fn trouble(&mut self, trouble: Trouble, happen: impl FnOnce(&mut RewindWorld)) {
        self.trace.say(self.now, format_args!("{trouble:?}"));
        self.seen.count(trouble);
        happen(self);
    }

    fn pass_quietly(&mut self, ticks: u64) -> Result<(), String> {
        (0..ticks).try_for_each(|_| self.tick().and_then(|()| self.check_no_alarm()))
    }

    fn deploy(&mut self, project: &str) {
        let container = Arc::new(ContainerSpec { image: format!("app:{}", self.now), ..ContainerSpec::default() });
        let replicas = self.rng.range(1, 4) as u32;
        self.trace.say(self.now, format_args!("{project} gets {replicas} of {}", container.image));
        let web = ServiceSpec { container, replicas, restart: RestartPolicy::Always, ..ServiceSpec::default() };
        let (name, services) = (project.parse().expect("a name"), [("web".parse().expect("a name"), web)].into());
        let (volumes, networks, directories, copies) = Default::default();
        let spec = Box::new(ProjectSpec { name, services, volumes, networks, directories, copies });
        self.commit(Command::PutProject { spec, expected_release: None, prune: true });
    }

    /// One of the disk may be taken during an update. A leader that resumes from memory would go on with that.
    pub(super) fn take_snapshot(&mut self) -> Result<Snapshot, String> {
        let has_memory = self.rng.chance(250);
        if !has_memory && self.rng.chance(500) {
            self.deploy("shop");
            let ticks = self.rng.range(0, 8);
            self.pass_quietly(ticks)?;
        }
        self.trace.say(self.now, format_args!("snapshot of revision {}", self.state.revision()));
        let memory = has_memory.then(|| (self.leader.clone(), self.clock));
        let first_agent = self.agents[0].host.set.clone();
        Ok(Snapshot { state: self.state.clone(), memory, first_agent, entries: self.entries })
    }

    pub(super) fn go_back(&mut self, snapshot: &Snapshot) -> Result<(), String> {
        let (running, lost_entries) = (self.running_containers(), self.entries - snapshot.entries);
        let mut witnesses = vec![0, 1, 2];
        self.state = snapshot.state.clone();
        match snapshot.memory.clone() {
            Some(memory) => self.trouble(Trouble::MemoryWentBack, |world| (world.leader, world.clock) = memory),
            None => self.trouble(Trouble::DiskWentBack, |world| world.elect(true)),
        }
        self.agents.iter_mut().for_each(|agent| agent.is_instructed = false);
        if snapshot.memory.is_none() && self.rng.chance(300) {
            self.trouble(Trouble::AgentWentBack, |world| {
                let agent = &mut world.agents[witnesses.remove(0)];
                agent.host.set.clone_from(&snapshot.first_agent);
                (agent.table, agent.seen_revision) = (Default::default(), Revision(0));
            });
        }
        let away = match self.rng.range(0, 3) {
            0 => witnesses.clone(),
            1 => vec![2],
            _ => Vec::new(),
        };
        self.trace.say(self.now, format_args!("the hosts {away:?} are away"));
        away.iter().for_each(|at| self.agents[*at].host.condition = Condition::CutOff);
        let is_undisturbed = away.is_empty() && witnesses.len() == self.agents.len();
        if away == witnesses {
            (0..20).try_for_each(|_| self.tick())?;
            self.seen.count(Trouble::CountersCaughtUp);
            self.deploy(&format!("new{}", self.now));
            (0..lost_entries).for_each(|_| self.commit(Command::RenewLeases { node: NodeId(1) }));
        } else {
            self.until_named()?;
        }
        self.attend()?;
        if !away.is_empty() {
            if self.state.recovery().is_some() {
                self.seen.count(Trouble::WitnessAfterAdoption);
            }
            self.trace.say(self.now, format_args!("the hosts return"));
            away.iter().for_each(|at| self.agents[*at].host.condition = Condition::Connected);
            self.until_named()?;
            self.attend()?;
        }
        self.check_kept(&running, is_undisturbed)?;
        self.check_resumed()
    }

    /// An admin adopts whenever the alert has been there for a while.
    fn attend(&mut self) -> Result<(), String> {
        let mut alerted = 0;
        for _ in 0..SETTLES_WITHIN {
            self.tick()?;
            alerted = if self.is_named() { alerted + 1 } else { 0 };
            if alerted >= ADMIN_TAKES {
                self.commit(Command::Recover { step: RecoveryStep::Adopt { force: true } });
            }
        }
        Ok(())
    }
}
