//! A database with a standby copy and backups on three hosts, under restores, rollbacks, wiped and reverted disks, and
//! failovers. The decisions are those of the production engines; a volume's content is a number.
//!
//! # Flow
//! Time passes in ticks. In each, a trouble may happen (`troubles`), the leader reconciles and takes its copies one step
//! further (`work`), and each agent acts. `promises` checks each start, each tick, and the end.
//!
//! # Caveats
//! `work` restates the order of steps in `orchestrator/src/copies`. A lost host is powered off, never only cut off.

mod promises;
mod reverts;
mod troubles;
mod wal;
mod work;

use agent::engine::{Action, Step};
use orchestrator::engine::model::{EventKind, Ranges, Volume};
use orchestrator::engine::{Command, Outcome, STATE_VERSION, Stamped, State, apply, assignments};
use orchestrator::leader::LeaseEvent;
use orchestrator::leader::term::LeaderTerm;
use proto::id::{ClusterId, NodeId, SessionId};
use proto::node::{
    FEATURE_COPIES, FEATURE_COPY_CHECKS, FEATURE_FENCE, FEATURE_MARKS, FEATURE_PREPARE, FEATURE_RESTIC,
    FEATURE_VOLUMES, NodeInfo,
};
use proto::revision::{Time, Wall};
use std::collections::BTreeMap;
use std::fmt::Arguments;

use super::data::docker::DataCopy;
use super::data::host::{Condition, Effect, Host};
use super::many::Simulated;
use super::rng::Rng;
use super::seen::Seen;
use super::trace::Trace;
use crate::node_info::node_info;
pub use troubles::Trouble;
use work::Operation;

const TICK_MS: u64 = 1_000;
const TROUBLES_IN_A_RUN: u64 = 25;
/// Midnight. No scheduled backup or standby copy comes due within a run, so each copy has another reason.
const BEGIN_WALL_MS: u64 = 1_767_225_600_000;
/// Its containers exit at once, so its release is rolled back.
const BAD_IMAGE: &str = "db:bad";
/// No node can fetch it before the troubles end, so the old task keeps running.
const SLOW_IMAGE: &str = "db:slow";

/// What a volume holds. Writes do not change it.
type Content = u64;
/// By the volumes' names in Docker.
type Contents = BTreeMap<String, Content>;

#[derive(Debug)]
pub struct CopyWorld {
    rng: Rng,
    now: u64,
    has_troubles: bool,
    state: State,
    leader: LeaderTerm,
    operations: Vec<Operation>,
    hosts: Vec<Host>,
    /// Of the volumes that have been written to.
    contents: BTreeMap<(NodeId, String), Content>,
    /// By node and name, each with its generation.
    mirrors: BTreeMap<(NodeId, String), (u64, Contents)>,
    snapshots: Vec<Contents>,
    /// What the owner expects each volume to hold. One that may start empty has no entry.
    expected: Contents,
    /// Since when the cluster has listed a standby copy that its node, which is up, lacks.
    lying_since: Option<u64>,
    disks: reverts::Disks,
    archive: wal::Archive,
    entries: u64,
    seen: Seen<Trouble>,
    trace: Trace,
}

impl Simulated for CopyWorld {
    type Trouble = Trouble;
    const SEEDS: &'static str = "clusters with copies";
    const OPTION: &'static str = "--copies ";
    const BIG: usize = 60;

    fn told(seed: u64) -> String {
        format!("seed {seed}")
    }

    fn of(seed: u64, trace: Trace) -> CopyWorld {
        CopyWorld {
            rng: Rng::new(seed),
            now: 0,
            has_troubles: true,
            state: State::empty(),
            leader: LeaderTerm::begin(&State::empty(), Time(0)),
            operations: Vec::new(),
            hosts: (1..=3).map(|id| Host::new(NodeId(id))).collect(),
            contents: BTreeMap::new(),
            mirrors: BTreeMap::new(),
            snapshots: Vec::new(),
            expected: Contents::new(),
            lying_since: None,
            disks: Default::default(),
            archive: wal::Archive::of(seed),
            entries: 0,
            seen: Seen::default(),
            trace,
        }
    }

    fn live(&mut self) -> Result<u64, String> {
        self.bootstrap();
        for _ in 0..TROUBLES_IN_A_RUN {
            let ticks = if self.rng.chance(400) { self.rng.range(0, 6) } else { self.rng.range(10, 40) };
            (0..ticks).try_for_each(|_| self.tick())?;
            self.trouble()?;
        }
        self.come_to_rest()?;
        self.revert_a_disk()?;
        self.come_to_rest()
    }

    fn now(&self) -> u64 {
        self.now
    }

    fn ended(self) -> (u64, Seen<Trouble>, Trace) {
        (self.entries, self.seen, self.trace)
    }
}

impl CopyWorld {
    fn bootstrap(&mut self) {
        self.commit(Command::Bootstrap { cluster: ClusterId(7), ranges: Ranges::default() });
        self.commit(Command::RaiseVersion { to: STATE_VERSION });
        let features = [
            FEATURE_PREPARE,
            FEATURE_VOLUMES,
            FEATURE_FENCE,
            FEATURE_COPIES,
            FEATURE_COPY_CHECKS,
            FEATURE_RESTIC,
            FEATURE_MARKS,
            proto::node::FEATURE_WAL,
        ];
        for id in Vec::from_iter(self.hosts.iter().map(|host| host.id)) {
            let info =
                NodeInfo { features: features.map(str::to_owned).into(), ..node_info(id, format!("host{}", id.0)) };
            self.commit(Command::RegisterNode { info });
        }
        self.leader = LeaderTerm::begin(&self.state, Time(0));
        self.set_up_project();
    }

    /// Returns whether the command was accepted.
    fn commit(&mut self, command: Command) -> bool {
        let stamped = Stamped { at: Time(self.now), wall: self.wall(), request: None, by: None, command };
        let seen = self.state.events_made();
        let outcome = apply(&mut self.state, &stamped);
        self.entries += 1;
        for (_, event) in self.state.clone().events_after(seen) {
            self.say(format_args!("{} {}: {}", event.subject, event.kind, event.message));
            if event.kind == EventKind::RolledBack {
                self.seen.count(Trouble::RolledBack);
            }
        }
        if let Outcome::Rejected(why) = &outcome {
            self.say(format_args!("refused: {why}"));
        }
        !matches!(outcome, Outcome::Rejected(_))
    }

    fn tick(&mut self) -> Result<(), String> {
        self.now += TICK_MS;
        let up = Vec::from_iter(self.hosts.iter().map(|host| host.id).filter(|node| self.is_on(*node)));
        for node in &up {
            self.leader.take(LeaseEvent::Heard(*node), Time(self.now));
            self.commit(Command::RenewLeases { node: *node });
        }
        let plan = self.leader.round(&self.state, Time(self.now)).plan;
        if !plan.is_empty() {
            self.commit(Command::ApplyPlan { plan });
            self.leader.proposed([], Time(self.now));
        }
        self.lead_copies();
        up.into_iter().try_for_each(|node| (0..2).try_for_each(|_| self.run_agent(node)))?;
        self.check_tick()
    }

    fn run_agent(&mut self, node: NodeId) -> Result<(), String> {
        let (now, wall) = (Time(self.now), self.wall());
        let set = assignments(&self.state, node, SessionId(1)).expect("the node is registered");
        self.host(node).accept(set.clone());
        for action in self.host(node).decide(now, wall) {
            let image = if let Action::Task { task, .. } = &action { set.tasks.get(task) } else { None };
            let image = image.map_or("", |assignment| &assignment.container.image);
            let hangs =
                self.has_troubles && image == SLOW_IMAGE && matches!(action, Action::Task { step: Step::Fetch, .. });
            if !hangs && let Some(Effect::Started(container)) = self.host(node).act(action, now, wall) {
                self.check_start(node, &container)?;
                if image == BAD_IMAGE {
                    self.host(node).docker.stop(&container, wall);
                }
            }
        }
        let reports = Vec::from_iter(std::mem::take(&mut self.host(node).statuses));
        if !reports.is_empty() {
            self.commit(Command::ReportStatuses { node, reports });
        }
        self.report_inventory(node);
        Ok(())
    }

    fn report_inventory(&mut self, node: NodeId) {
        self.host(node).scan();
        let inventory = self.host(node).inventory.take();
        if let Some(inventory) = inventory.filter(|new| self.state.inventory(node).is_none_or(|old| **old != *new)) {
            self.commit(Command::ReportInventory { node, inventory: Box::new(inventory) });
        }
    }

    /// Makes this the content of volumes on a node.
    fn install(&mut self, node: NodeId, contents: &Contents) {
        self.say(format_args!("{node} gets {contents:?}"));
        for (name, content) in contents {
            let new = DataCopy { labelled: true, project: troubles::PROJECT.to_owned(), ..DataCopy::default() };
            self.host(node).docker.ensure(name, new).has_data = true;
            self.contents.insert((node, name.clone()), *content);
            self.raise_mark(node, name, self.state.revision().0);
        }
        self.report_inventory(node);
    }

    fn content_of(&self, volume: &Volume) -> Option<Content> {
        self.contents.get(&(volume.key.node, volume.docker_name.clone())).copied()
    }

    fn new_content(&mut self) -> Content {
        self.entries += 1;
        self.entries
    }

    fn host(&mut self, node: NodeId) -> &mut Host {
        &mut self.hosts[node.0 as usize - 1]
    }

    fn is_on(&self, node: NodeId) -> bool {
        self.hosts[node.0 as usize - 1].condition == Condition::Connected
    }

    fn wall(&self) -> Wall {
        Wall(BEGIN_WALL_MS + self.now)
    }

    fn say(&mut self, what: Arguments<'_>) {
        self.trace.say(self.now, what);
    }
}
