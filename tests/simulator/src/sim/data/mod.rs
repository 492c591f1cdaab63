//! A small cluster whose only concern is data: the production engines of server and agent, on hosts whose volumes and
//! directories are a model.
//!
//! # Flow
//! Time passes in ticks. In each, a trouble may happen (`operators`, `troubles`), the leader reconciles, and each agent
//! acts. Every start and every deletion is checked against `truth`. When troubles end, services must run (`end`).
//!
//! # Caveats
//! Plans, assignments, statuses and inventories are each late at random, but a call to Docker takes no time and does
//! not fail. Anonymous volumes, global services, `on_lost`, shared storage and moves are not part of this simulation.

mod deleted;
pub(super) mod docker;
mod edits;
mod end;
pub(super) mod host;
pub(super) mod mounts;
mod operators;
mod trouble;
mod troubles;
mod truth;

use agent::engine::Action;
use orchestrator::engine::model::Ranges;
use orchestrator::engine::model::deleted::SetAsideChange;
use orchestrator::engine::{Command, Outcome, Plan, STATE_VERSION, Stamped, State, apply, assignments};
use orchestrator::leader::LeaseEvent;
use orchestrator::leader::term::LeaderTerm;
use proto::id::{ClusterId, NodeId, SessionId};
use proto::needs::Permission;
use proto::node::{FEATURE_PREPARE, FEATURE_SET_ASIDE, FEATURE_VOLUMES, NodeInfo};
use proto::revision::{Time, Wall};
use std::fmt::Arguments;

use super::many::Simulated;
use super::rng::Rng;
use super::seen::Seen;
use super::trace::Trace;
use crate::node_info::node_info;
use host::{Condition, Effect, Host};
pub use trouble::Trouble;
use truth::Truth;

const TICK_MS: u64 = 500;
const TROUBLES_IN_A_RUN: u64 = 60;
/// The wall clock at the start of a run.
const BEGIN_WALL_MS: u64 = 1_767_225_600_000;
const FOREIGN_CONTAINERS: [&str; 2] = ["backup", "old-db"];

/// How the runs differ from each other.
#[derive(Debug)]
struct Params {
    hosts: u64,
    /// The chance that something which is due happens in a tick, in thousandths.
    promptness: u64,
    /// The most ticks between two troubles.
    pause_max: u64,
}

#[derive(Debug)]
pub struct DataWorld {
    params: Params,
    rng: Rng,
    /// Milliseconds since the run began.
    now: u64,
    state: State,
    leader: LeaderTerm,
    /// A plan on its way to the log, which other commands may overtake.
    proposed: Option<Plan>,
    hosts: Vec<Host>,
    truth: Truth,
    promises: deleted::Promises,
    entries: u64,
    seen: Seen<Trouble>,
    trace: Trace,
}

impl Params {
    fn draw(rng: &mut Rng) -> Params {
        Params { hosts: rng.range(2, 4), promptness: rng.range(4, 10) * 100, pause_max: rng.range(2, 16) }
    }
}

impl Simulated for DataWorld {
    type Trouble = Trouble;
    const SEEDS: &'static str = "clusters with data";
    const OPTION: &'static str = "--data ";
    const BIG: usize = 100;

    fn told(seed: u64) -> String {
        format!("seed {seed}: {:?}", Params::draw(&mut Rng::new(seed)))
    }

    fn of(seed: u64, trace: Trace) -> DataWorld {
        let mut rng = Rng::new(seed);
        let params = Params::draw(&mut rng);
        DataWorld {
            hosts: (1..=params.hosts).map(|id| Host::new(NodeId(id))).collect(),
            params,
            rng,
            now: 0,
            state: State::empty(),
            leader: LeaderTerm::begin(&State::empty(), Time(0)),
            proposed: None,
            truth: Truth::default(),
            promises: Default::default(),
            entries: 0,
            seen: Seen::default(),
            trace,
        }
    }

    fn live(&mut self) -> Result<u64, String> {
        self.plant();
        self.bootstrap();
        for _ in 0..TROUBLES_IN_A_RUN {
            match self.rng.range(0, 19) {
                0..=6 => self.apply_file(),
                7..=9 => self.change_services(),
                10..=13 => self.change_volume(),
                14 | 15 => self.change_node(),
                16 => self.prune()?,
                17 if self.rng.chance(600) => self.lose_data(),
                _ => self.change_foreign_container(),
            }
            if self.state.deleted_volumes().next().is_some() && self.rng.chance(200) {
                self.change_deleted();
            }
            for _ in 0..self.rng.range(0, self.params.pause_max) {
                self.tick()?;
            }
        }
        self.come_to_rest()
    }

    fn now(&self) -> u64 {
        self.now
    }

    fn ended(self) -> (u64, Seen<Trouble>, Trace) {
        (self.entries, self.seen, self.trace)
    }
}

impl DataWorld {
    fn bootstrap(&mut self) {
        self.commit(Command::Bootstrap { cluster: ClusterId(7), ranges: Ranges::default() });
        self.commit(Command::RaiseVersion { to: STATE_VERSION });
        self.commit(Command::ChangeSetAside {
            change: SetAsideChange::Configure { keep_deleted_ms: deleted::KEEP_MS },
        });
        for id in Vec::from_iter(self.hosts.iter().map(|host| host.id)) {
            let features = [FEATURE_PREPARE, FEATURE_SET_ASIDE, FEATURE_VOLUMES, Permission::HostPaths.feature()]
                .map(str::to_owned)
                .into();
            self.commit(Command::RegisterNode {
                info: NodeInfo { features, ..node_info(id, format!("host{}", id.0)) },
            });
        }
        self.leader = LeaderTerm::begin(&self.state, Time(0));
    }

    fn commit(&mut self, command: Command) -> Outcome {
        let changes_files = !matches!(
            command,
            Command::ReportStatuses { .. } | Command::ReportConditions { .. } | Command::ReportInventory { .. }
        );
        let stamped = Stamped { at: Time(self.now), wall: self.wall(), request: None, by: None, command };
        let outcome = apply(&mut self.state, &stamped);
        self.entries += 1;
        if changes_files {
            self.truth.follow_files(&self.state);
        }
        self.hosts.iter().for_each(|host| self.truth.forget_unmissed(host.id, &host.docker));
        outcome
    }

    fn tick(&mut self) -> Result<(), String> {
        self.now += TICK_MS;
        self.hosts.iter().for_each(|host| self.truth.forget_unmissed(host.id, &host.docker));
        self.lead();
        for at in 0..self.hosts.len() {
            if self.hosts[at].condition == Condition::Connected {
                self.exchange(at);
            }
            if self.hosts[at].condition != Condition::PoweredOff {
                self.work(at)?;
            }
        }
        Ok(())
    }

    fn lead(&mut self) {
        let now = Time(self.now);
        for host in self.hosts.iter().filter(|host| host.condition == Condition::Connected) {
            self.leader.take(LeaseEvent::Heard(host.id), now);
        }
        let plan = self.proposed.take().unwrap_or_else(|| self.leader.round(&self.state, now).plan);
        if plan.is_empty() {
            return;
        }
        if !self.is_prompt() {
            self.proposed = Some(plan);
            return;
        }
        for planned in &plan.changes {
            self.say(format_args!("plan: {}: {}", planned.change, planned.reason));
        }
        let before = self.state.clone();
        if let Outcome::Plan { rejected, .. } = self.commit(Command::ApplyPlan { plan }) {
            rejected.iter().for_each(|(index, why)| self.say(format_args!("change {index} is rejected: {why}")));
        }
        self.leader.proposed([], now);
        self.truth.follow_plan(&before, &self.state, &self.hosts);
        for host in self.hosts.iter().filter(|host| before.is_node_up(host.id) != self.state.is_node_up(host.id)) {
            self.seen.count(if before.is_node_up(host.id) { Trouble::NodeLost } else { Trouble::NodeReturned });
        }
    }

    /// Carries the messages between an agent and the servers.
    fn exchange(&mut self, at: usize) {
        let node = self.hosts[at].id;
        if self.is_prompt() && !self.hosts[at].statuses.is_empty() {
            let reports = std::mem::take(&mut self.hosts[at].statuses).into_iter().collect();
            self.commit(Command::ReportStatuses { node, reports });
        }
        let conditions = self.hosts[at].conditions();
        if self.is_prompt() && self.state.node(node).is_some_and(|known| known.conditions != conditions) {
            self.commit(Command::ReportConditions { node, conditions });
        }
        if self.is_prompt()
            && let Some(inventory) = self.hosts[at].inventory.take()
        {
            if self.state.inventory(node).is_none_or(|known| **known != inventory) {
                let found = Vec::from_iter(inventory.found.keys());
                self.say(format_args!("{node} reports {found:?}, and was asked for {:?}", inventory.asked));
                self.commit(Command::ReportInventory { node, inventory: Box::new(inventory.clone()) });
            }
            let Host { set, docker, .. } = &self.hosts[at];
            if set.as_ref().is_some_and(|set| set.revision == self.state.revision()) {
                self.truth.reported(&self.state, node, &inventory, docker);
            }
        }
        if self.is_prompt() {
            self.send_assignments(at);
        }
    }

    fn send_assignments(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        if host.set.as_ref().is_none_or(|set| set.revision != self.state.revision()) {
            host.accept(assignments(&self.state, host.id, SessionId(1)).expect("the node is registered"));
        }
    }

    /// One turn of an agent. An action that is put off is decided again in the next turn.
    fn work(&mut self, at: usize) -> Result<(), String> {
        let (node, now, wall) = (self.hosts[at].id, Time(self.now), self.wall());
        for action in self.hosts[at].decide(now, wall) {
            if !self.is_prompt() {
                continue;
            }
            if !matches!(action, Action::Report { .. }) {
                self.say(format_args!("{node}: {action:?}"));
            }
            if let Some(effect) = self.hosts[at].act(action, now, wall) {
                self.check(at, effect)?;
            }
        }
        if self.is_prompt() {
            self.hosts[at].scan();
        }
        Ok(())
    }

    fn check(&mut self, at: usize, effect: Effect) -> Result<(), String> {
        let Host { id: node, docker, .. } = &self.hosts[at];
        match effect {
            Effect::Started(id) => {
                if self.truth.started(*node, docker, &docker.containers[&id])? {
                    self.seen.count(Trouble::FoundDataUsed);
                }
            }
            Effect::Blocked(why) => {
                self.seen.count(if why.contains("can write") {
                    Trouble::BlockedByWriter
                } else {
                    Trouble::BlockedByLoss
                });
                self.say(format_args!("{why}"));
            }
            Effect::Deleted { name, copy, kept_as } => self.check_removal(*node, &name, &copy, kept_as)?,
            Effect::DeletionRefused => self.seen.count(Trouble::DeletionRefused),
        }
        Ok(())
    }

    fn is_prompt(&mut self) -> bool {
        self.rng.chance(self.params.promptness)
    }

    fn some_host(&mut self) -> usize {
        self.rng.range(0, self.params.hosts - 1) as usize
    }

    fn some_node(&mut self) -> NodeId {
        let at = self.some_host();
        self.hosts[at].id
    }

    /// The name of a volume or host path that files are likely to mount.
    fn some_name(&mut self) -> String {
        match self.rng.chance(300) {
            true => edits::path(&mut self.rng, edits::PROJECTS[0]),
            false => edits::one(&mut self.rng, &edits::DOCKER_NAMES).to_owned(),
        }
    }

    fn wall(&self) -> Wall {
        Wall(BEGIN_WALL_MS + self.now)
    }

    fn say(&mut self, what: Arguments<'_>) {
        self.trace.say(self.now, what);
    }
}
