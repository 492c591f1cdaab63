//! Production, staging and previews on three hosts that are too small for them all, under failovers, drains, moves and
//! updates. The decisions are those of the production engines.
//!
//! # Flow
//! Time passes in ticks. In each, a trouble may happen (`troubles`), the leader reconciles and promotes standby copies,
//! and each agent acts. `promises` checks each plan and each tick.
//!
//! # Caveats
//! Copies take no time, and never fail; `copies` is about those. A lost host is powered off, never only cut off.

mod promises;
mod troubles;

use orchestrator::engine::copies::{self, Group, Work};
use orchestrator::engine::model::Ranges;
use orchestrator::engine::model::copies::{CopyChange, CopyKind, CopyPlace, GoodCopy, Mirror, SwitchCause};
use orchestrator::engine::{Command, Outcome, STATE_VERSION, Stamped, State, apply, assignments};
use orchestrator::leader::LeaseEvent;
use orchestrator::leader::term::LeaderTerm;
use proto::id::{ClusterId, NodeId, ServiceKey, SessionId};
use proto::node::NodeInfo;
use proto::revision::{Time, Wall};
use std::collections::BTreeMap;

use super::commands::{capable_node, due_for_previews};
use super::data::docker::DataCopy;
use super::data::host::{Condition, Host};
use super::many::Simulated;
use super::rng::Rng;
use super::seen::Seen;
use super::trace::Trace;
pub use troubles::Trouble;

const TICK_MS: u64 = 1_000;
const TROUBLES_IN_A_RUN: u64 = 30;
const HOST_CPU_MILLIS: u64 = 2_000;

#[derive(Debug)]
pub struct PriorityWorld {
    rng: Rng,
    now: u64,
    state: State,
    leader: LeaderTerm,
    hosts: Vec<Host>,
    /// The volumes that are locked, with where they go once their tasks have stopped.
    switches: Vec<(Group, Mirror, SwitchCause)>,
    /// Since when each service has waited for room that could be freed.
    waiting_since: BTreeMap<ServiceKey, u64>,
    entries: u64,
    seen: Seen<Trouble>,
    trace: Trace,
}

impl Simulated for PriorityWorld {
    type Trouble = Trouble;
    const SEEDS: &'static str = "clusters with previews and priorities";
    const OPTION: &'static str = "--priorities ";
    const BIG: usize = 40;

    fn of(seed: u64, trace: Trace) -> PriorityWorld {
        PriorityWorld {
            rng: Rng::new(seed),
            now: 0,
            state: State::empty(),
            leader: LeaderTerm::begin(&State::empty(), Time(0)),
            hosts: (1..=3).map(|id| Host::new(NodeId(id))).collect(),
            switches: Vec::new(),
            waiting_since: BTreeMap::new(),
            entries: 0,
            seen: Seen::default(),
            trace,
        }
    }

    fn live(&mut self) -> Result<u64, String> {
        self.commit(Command::Bootstrap { cluster: ClusterId(7), ranges: Ranges::default() });
        self.commit(Command::RaiseVersion { to: STATE_VERSION });
        for id in 1..=3 {
            let info = NodeInfo { cpu_millis: HOST_CPU_MILLIS, ..capable_node(NodeId(id)) };
            self.commit(Command::RegisterNode { info });
        }
        self.leader = LeaderTerm::begin(&self.state, Time(0));
        self.set_up_projects();
        for _ in 0..TROUBLES_IN_A_RUN {
            let ticks = if self.rng.chance(400) { self.rng.range(0, 6) } else { self.rng.range(20, 45) };
            (0..ticks).try_for_each(|_| self.tick())?;
            self.trouble();
        }
        (0..60).try_for_each(|_| self.tick())?;
        Ok(60 * TICK_MS)
    }

    fn now(&self) -> u64 {
        self.now
    }

    fn ended(self) -> (u64, Seen<Trouble>, Trace) {
        (self.entries, self.seen, self.trace)
    }
}

impl PriorityWorld {
    /// Returns whether the command was accepted.
    fn commit(&mut self, command: Command) -> bool {
        let stamped = Stamped { at: Time(self.now), wall: self.wall(), request: None, by: None, command };
        let seen = self.state.events_made();
        let outcome = apply(&mut self.state, &stamped);
        self.entries += 1;
        for (_, event) in self.state.events_after(seen) {
            self.trace.say(self.now, format_args!("{} {}: {}", event.subject, event.kind, event.message));
        }
        if let Outcome::Rejected(why) = &outcome {
            self.trace.say(self.now, format_args!("refused: {why}"));
        }
        !matches!(outcome, Outcome::Rejected(_))
    }

    fn change(&mut self, change: CopyChange) -> bool {
        self.commit(Command::ChangeCopies { change: Box::new(change) })
    }

    fn tick(&mut self) -> Result<(), String> {
        self.now += TICK_MS;
        let up = Vec::from_iter(self.hosts.iter().filter(|host| host.condition == Condition::Connected).map(|h| h.id));
        for node in &up {
            self.leader.take(LeaseEvent::Heard(*node), Time(self.now));
            self.commit(Command::RenewLeases { node: *node });
        }
        let plan = self.leader.round(&self.state, Time(self.now)).plan;
        self.check_evictions(&plan)?;
        self.check_waits(&plan)?;
        if !plan.is_empty() {
            self.commit(Command::ApplyPlan { plan });
            self.leader.proposed([], Time(self.now));
        }
        due_for_previews(&self.state, self.wall()).into_iter().for_each(|command| _ = self.commit(command));
        self.lead_copies();
        up.into_iter().for_each(|node| (0..2).for_each(|_| self.run_agent(node)));
        self.check_room_for_data()
    }

    fn lead_copies(&mut self) {
        for (group, to, cause) in std::mem::take(&mut self.switches) {
            if group.volumes().iter().all(|volume| self.state.is_volume_at_rest(volume)) {
                self.switch(&group, to, cause);
            } else if self.change(CopyChange::Lock { set: group.set(), prolong: true }) {
                self.switches.push((group, to, cause));
            }
        }
        for work in copies::due(&self.state, Time(self.now), self.wall()) {
            match work {
                Work::Standby(group, node) => {
                    let mirror = Mirror { node, name: group.mirror_name("standby"), generation: self.state.revision() };
                    let (place, taken, taken_at) = (CopyPlace::Mirror(mirror), Time(self.now), self.wall());
                    let outcome = Ok(GoodCopy { place, taken, taken_at, bytes: 1, pause_ms: 1 });
                    self.change(CopyChange::Copied {
                        set: group.set(),
                        kind: CopyKind::Standby,
                        outcome,
                        warnings: Vec::new(),
                    });
                }
                Work::Promote(found) => self.begin_switch(found.group, found.mirror, SwitchCause::Promotion),
                _ => {}
            }
        }
    }

    fn begin_switch(&mut self, group: Group, to: Mirror, cause: SwitchCause) {
        if self.change(CopyChange::Lock { set: group.set(), prolong: false }) {
            self.switches.push((group, to, cause));
        }
    }

    fn switch(&mut self, group: &Group, to: Mirror, cause: SwitchCause) {
        let node = to.node;
        if self.host(node).condition == Condition::Connected {
            for volume in group.volumes() {
                let new = DataCopy { labelled: true, project: volume.key.project.to_string(), ..DataCopy::default() };
                self.host(node).docker.ensure(&volume.docker_name, new).has_data = true;
            }
            self.run_agent(node);
            if self.change(CopyChange::Switch { set: group.set(), to, cause, previous: Vec::new() }) {
                return self.seen.count(if cause == SwitchCause::Move { Trouble::Moved } else { Trouble::FailedOver });
            }
        }
        self.change(CopyChange::Unlock { set: group.set() });
    }

    fn run_agent(&mut self, node: NodeId) {
        let (now, wall) = (Time(self.now), self.wall());
        let set = assignments(&self.state, node, SessionId(1)).expect("the node is registered");
        let host = self.host(node);
        host.accept(set);
        host.decide(now, wall).into_iter().for_each(|action| _ = host.act(action, now, wall));
        host.scan();
        let reports = Vec::from_iter(std::mem::take(&mut host.statuses));
        let (inventory, conditions) = (host.inventory.take(), host.conditions());
        if !reports.is_empty() {
            self.commit(Command::ReportStatuses { node, reports });
        }
        if let Some(inventory) = inventory.filter(|new| self.state.inventory(node).is_none_or(|old| **old != *new)) {
            self.commit(Command::ReportInventory { node, inventory: Box::new(inventory) });
        }
        if self.state.node(node).is_some_and(|known| known.conditions != conditions) {
            self.commit(Command::ReportConditions { node, conditions });
        }
    }

    fn host(&mut self, node: NodeId) -> &mut Host {
        &mut self.hosts[node.0 as usize - 1]
    }

    fn wall(&self) -> Wall {
        Wall(1_800_000_000_000 + self.now)
    }
}
