//! The servers go back to an earlier copy, while three nodes run what was deployed since. The decisions are those of the
//! production engines; this file restates the order in which the dispatcher asks them.
//!
//! # Flow
//! Time passes in ticks. Operators deploy, a snapshot is taken, and they deploy more. Then the servers go back once or
//! twice (`troubles`), and an admin adopts whenever the alert says so. `promises` checks each tick, and each end.
//!
//! # Caveats
//! Raft is one log, messages take no time, and no service has a volume.

mod promises;
mod troubles;

use orchestrator::engine::model::Ranges;
use orchestrator::engine::{Command, Outcome, STATE_VERSION, Stamped, State, adoption, apply, lineage};
use orchestrator::engine::{assignments, endpoints};
use orchestrator::leader::LeaseEvent;
use orchestrator::leader::term::LeaderTerm;
use proto::endpoint::EndpointTable;
use proto::id::{ClusterId, NodeId, SessionId, TaskId};
use proto::revision::{Revision, Time, Wall};
use proto::task_state::TaskStatus;
use std::collections::{BTreeMap, BTreeSet};

use super::commands::capable_node;
use super::data::host::{Condition, Host};
use super::many::Simulated;
use super::rng::Rng;
use super::seen::Seen;
use super::trace::Trace;
pub use troubles::Trouble;

const TICK_MS: u64 = 1_000;
/// Ticks in which any update ends.
const SETTLES_WITHIN: u64 = 70;

#[derive(Debug)]
pub struct RewindWorld {
    rng: Rng,
    now: u64,
    /// Cluster time, which goes back with the servers.
    clock: Time,
    /// By how much the servers' wall clock is ahead.
    wall_lead_ms: u64,
    state: State,
    leader: LeaderTerm,
    agents: Vec<Agent>,
    /// The ids of all tasks that any history has made.
    used_ids: BTreeSet<TaskId>,
    /// The first promise that a command has broken.
    broken: Option<String>,
    entries: u64,
    seen: Seen<Trouble>,
    trace: Trace,
}

#[derive(Debug)]
struct Agent {
    host: Host,
    table: EndpointTable,
    statuses: BTreeMap<TaskId, TaskStatus>,
    seen_revision: Revision,
    /// Its session has been sent assignments.
    is_instructed: bool,
}

impl Agent {
    fn new(id: NodeId) -> Agent {
        let (table, statuses) = Default::default();
        Agent { host: Host::new(id), table, statuses, seen_revision: Revision(0), is_instructed: false }
    }
}

impl Simulated for RewindWorld {
    type Trouble = Trouble;
    const SEEDS: &'static str = "clusters whose servers go back";
    const OPTION: &'static str = "--rewinds ";
    const BIG: usize = 60;

    fn of(seed: u64, trace: Trace) -> RewindWorld {
        RewindWorld {
            rng: Rng::new(seed),
            now: 0,
            clock: Time(0),
            wall_lead_ms: 0,
            state: State::empty(),
            leader: LeaderTerm::begin(&State::empty(), Time(0)),
            agents: (1..=3).map(|id| Agent::new(NodeId(id))).collect(),
            used_ids: BTreeSet::new(),
            broken: None,
            entries: 0,
            seen: Seen::default(),
            trace,
        }
    }

    fn live(&mut self) -> Result<u64, String> {
        self.commit(Command::Bootstrap { cluster: ClusterId(7), ranges: Ranges::default() });
        self.commit(Command::RaiseVersion { to: STATE_VERSION });
        self.elect(true);
        for id in 1..=3 {
            self.commit(Command::RegisterNode { info: capable_node(NodeId(id)) });
        }
        self.work()?;
        let snapshot = self.take_snapshot()?;
        self.work()?;
        self.go_back(&snapshot)?;
        if self.rng.chance(300) {
            self.seen.count(Trouble::SameSnapshotAgain);
            self.work()?;
            self.go_back(&snapshot)?;
        }
        Ok(SETTLES_WITHIN * TICK_MS)
    }

    fn now(&self) -> u64 {
        self.now
    }

    fn ended(self) -> (u64, Seen<Trouble>, Trace) {
        (self.entries, self.seen, self.trace)
    }
}

impl RewindWorld {
    fn commit(&mut self, command: Command) {
        let (before, is_plan) = (self.state.clone(), matches!(command, Command::ApplyPlan { .. }));
        let stamped = Stamped { at: self.clock, wall: self.wall(), request: None, by: None, command };
        let outcome = apply(&mut self.state, &stamped);
        self.entries += 1;
        for (_, event) in self.state.events_after(before.events_made()) {
            self.trace.say(self.now, format_args!("{} {}: {}", event.subject, event.kind, event.message));
        }
        if let Outcome::Rejected(why) = &outcome {
            self.trace.say(self.now, format_args!("refused: {why}"));
        }
        if is_plan {
            self.check_ids(&before);
        }
    }

    /// A leadership begins, and all sessions with it.
    fn elect(&mut self, is_cold: bool) {
        self.clock = self.state.clock();
        self.leader = LeaderTerm::begin(&self.state, self.clock);
        self.agents.iter_mut().for_each(|agent| agent.is_instructed = false);
        let id = self.rng.range(1, u64::MAX - 1);
        lineage::begin(&self.state, id, is_cold).into_iter().for_each(|command| self.commit(command));
    }

    fn tick(&mut self) -> Result<(), String> {
        self.now += TICK_MS;
        self.clock = self.clock.after_ms(TICK_MS);
        // The leader does not wait for heartbeats.
        while let Some(command) = self.leader.pending_step(&self.state, self.clock) {
            self.commit(command);
        }
        let plan = self.leader.round(&self.state, self.clock).plan;
        if !plan.is_empty() {
            self.commit(Command::ApplyPlan { plan });
            self.leader.proposed([], self.clock);
        }
        for at in 0..self.agents.len() {
            let has_session = self.take_heartbeat(at);
            (0..2).for_each(|_| self.run_agent(at, has_session));
        }
        self.broken.take().map_or(Ok(()), Err)
    }

    /// Returns whether the agent has a session.
    fn take_heartbeat(&mut self, at: usize) -> bool {
        let (agent, node) = (&self.agents[at], self.agents[at].host.id);
        let recovery = self.state.recovery();
        let is_connected = agent.host.condition == Condition::Connected;
        if let Some(set) = &agent.host.set
            && is_connected
            && recovery.is_some_and(|recovery| recovery.awaits_witness(node))
        {
            let volumes = BTreeMap::new();
            let report =
                adoption::report(&self.state, capable_node(node), set, &agent.table, &agent.statuses, &volumes);
            report.into_iter().for_each(|command| self.commit(command));
            return false;
        }
        if !is_connected || recovery.is_some_and(|it| !it.is_paused() && it.ahead.contains_key(&node)) {
            self.agents[at].is_instructed = false;
            return false;
        }
        let assigned = agent.host.set.as_ref().map_or(Revision(0), |set| set.revision);
        let seen = [assigned, agent.table.revision, agent.seen_revision];
        lineage::report(&self.state, node, &seen).into_iter().for_each(|command| self.commit(command));
        if self.state.recovery().is_some_and(|recovery| recovery.awaits_witness(node)) {
            self.leader.take(LeaseEvent::Closed(node), self.clock);
            return false;
        }
        self.leader.take(LeaseEvent::Heard(node), self.clock);
        let agent = &mut self.agents[at];
        agent.seen_revision = self.state.revision();
        agent.is_instructed |= lineage::may_instruct(&self.state, node);
        if agent.is_instructed && self.state.revision() > assigned {
            agent.host.accept(assignments(&self.state, node, SessionId(1)).expect("the node is registered"));
            agent.table = endpoints(&self.state);
        }
        true
    }

    fn run_agent(&mut self, at: usize, has_session: bool) {
        let (now, wall) = (Time(self.now), Wall(1_800_000_000_000 + self.now));
        let Agent { host, statuses, .. } = &mut self.agents[at];
        host.decide(now, wall).into_iter().for_each(|action| _ = host.act(action, now, wall));
        statuses.extend(host.statuses.clone());
        if !has_session {
            return;
        }
        host.scan();
        let (node, reports) = (host.id, Vec::from_iter(std::mem::take(&mut host.statuses)));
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

    fn wall(&self) -> Wall {
        Wall(1_800_000_000_000 + self.now + self.wall_lead_ms)
    }
}
