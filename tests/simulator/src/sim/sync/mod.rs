//! A PostgreSQL database with a synchronous standby copy on three hosts, and a client that commits all the time. The
//! decisions are those of the production engines and of the agent's `Watch`; a database is a list of numbers.
//!
//! # Flow
//! In each tick the leader reconciles and takes its work a step further (`work`), each agent talks to it and acts, and
//! the databases replicate and commit (`postgres`). Assignments, reports and the leader's steps arrive late and out of
//! order. `troubles` happen between ticks, and `promises` checks each commit and each tick.
//!
//! # Caveats
//! `work` restates the order of steps in `orchestrator/src/copies`. Raft is one log, and slots never overflow. The
//! servers go back only to a State from after the last promotion.

mod postgres;
mod promises;
mod troubles;
mod work;

use orchestrator::engine::copies::sync;
use orchestrator::engine::model::{ClaimVerdict, Ranges, Volume};
use orchestrator::engine::{Command, Outcome, STATE_VERSION, Stamped, State, adoption, apply, lineage};
use orchestrator::engine::{assignments, endpoints};
use orchestrator::leader::LeaseEvent;
use orchestrator::leader::term::LeaderTerm;
use proto::assignment::AssignmentSet;
use proto::endpoint::EndpointTable;
use proto::id::{ClusterId, NodeId, SessionId, TaskId};
use proto::machine::Machine;
use proto::node::{FEATURE_COPY_CHECKS, FEATURE_MARKS, FEATURE_SYNC, NodeConditions, NodeInfo};
use proto::revision::{Revision, Time, Wall};
use proto::task_state::TaskStatus;
use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::sync::Arc;

use super::commands::capable_node;
use super::data::host::{Condition, Host};
use super::many::Simulated;
use super::rng::Rng;
use super::seen::Seen;
use super::trace::Trace;
use postgres::{Log, Postgres};
pub use troubles::Trouble;
use work::Operation;

const TICK_MS: u64 = 500;
const TROUBLES_IN_A_RUN: u64 = 14;
const MESSAGE_TAKES_MS: u64 = 4_000;

#[derive(Debug)]
pub struct SyncWorld {
    rng: Rng,
    now: u64,
    /// Cluster time, which stands still without a leader, and goes back with the servers.
    clock: Time,
    state: State,
    leader: LeaderTerm,
    /// Until then the servers have no leader.
    leader_returns_at: Option<u64>,
    /// Each with the time at which it goes on.
    operations: Vec<(u64, Operation)>,
    agents: Vec<Agent>,
    /// The log up to the last commit that the client has seen succeed.
    acknowledged: Log,
    earlier_state: Option<State>,
    entries: u64,
    seen: Seen<Trouble>,
    trace: Trace,
}

#[derive(Debug)]
struct Agent {
    host: Host,
    postgres: Postgres,
    /// Its containers reach no other host. `host.condition` is about the servers.
    is_isolated: bool,
    /// When its present fault ends.
    heals_at: u64,
    boot: u64,
    table: EndpointTable,
    statuses: BTreeMap<TaskId, TaskStatus>,
    seen_revision: Revision,
    /// The revision of the last assignments that its session was sent.
    instructed: Option<Revision>,
    /// Each with the time of its arrival.
    inbox: Vec<(u64, AssignmentSet)>,
    outbox: Vec<(u64, NodeConditions)>,
}

impl Agent {
    fn new(id: NodeId) -> Agent {
        let (postgres, table, statuses, instructed, inbox, outbox) = Default::default();
        let (host, is_isolated, heals_at, boot, seen_revision) = (Host::new(id), false, 0, 1, Revision(0));
        Agent { host, postgres, is_isolated, heals_at, boot, table, statuses, seen_revision, instructed, inbox, outbox }
    }

    fn end_session(&mut self) {
        (self.instructed, self.inbox, self.outbox) = Default::default();
    }
}

impl Simulated for SyncWorld {
    type Trouble = Trouble;
    const SEEDS: &'static str = "databases with a follower";
    const OPTION: &'static str = "--sync ";
    const BIG: usize = 40;

    fn told(seed: u64) -> String {
        format!("seed {seed}")
    }

    fn of(seed: u64, trace: Trace) -> SyncWorld {
        SyncWorld {
            rng: Rng::new(seed),
            now: 0,
            clock: Time(0),
            state: State::empty(),
            leader: LeaderTerm::begin(&State::empty(), Time(0)),
            leader_returns_at: None,
            operations: Vec::new(),
            agents: (1..=3).map(|id| Agent::new(NodeId(id))).collect(),
            acknowledged: Log::new(),
            earlier_state: None,
            entries: 0,
            seen: Seen::default(),
            trace,
        }
    }

    fn live(&mut self) -> Result<u64, String> {
        self.commit(Command::Bootstrap { cluster: ClusterId(7), ranges: Ranges::default() });
        self.commit(Command::RaiseVersion { to: STATE_VERSION });
        self.elect(true);
        (1..=3).for_each(|id| _ = self.commit(Command::RegisterNode { info: node_info(NodeId(id)) }));
        self.apply_file(true, 0);
        for _ in 0..TROUBLES_IN_A_RUN {
            let ticks = if self.rng.chance(400) { self.rng.range(0, 12) } else { self.rng.range(20, 60) };
            self.pass(ticks * TICK_MS)?;
            self.trouble()?;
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

fn node_info(id: NodeId) -> NodeInfo {
    let mut info = capable_node(id);
    info.features.extend([FEATURE_COPY_CHECKS, FEATURE_MARKS, FEATURE_SYNC].map(str::to_owned));
    info
}

/// Removes the messages that have arrived, and returns them in the order of their arrival.
fn arrived<T>(queue: &mut Vec<(u64, T)>, now: u64) -> Vec<T> {
    queue.sort_by_key(|(at, _)| *at);
    let count = queue.partition_point(|(at, _)| *at <= now);
    queue.drain(..count).map(|(_, message)| message).collect()
}

impl SyncWorld {
    /// Returns whether the command was accepted.
    fn commit(&mut self, command: Command) -> bool {
        let seen = self.state.events_made();
        let stamped = Stamped { at: self.clock, wall: self.wall(), request: None, by: None, command };
        let outcome = apply(&mut self.state, &stamped);
        self.entries += 1;
        for (_, event) in self.state.events_after(seen) {
            self.trace.say(self.now, format_args!("{} {}: {}", event.subject, event.kind, event.message));
        }
        if let Outcome::Rejected(why) = &outcome {
            self.say(format_args!("refused: {why}"));
        }
        !matches!(outcome, Outcome::Rejected(_))
    }

    /// A leadership begins, and all sessions with it.
    fn elect(&mut self, is_cold: bool) {
        (self.clock, self.leader_returns_at) = (self.state.clock(), None);
        self.leader = LeaderTerm::begin(&self.state, self.clock);
        self.operations.clear();
        self.agents.iter_mut().for_each(Agent::end_session);
        let id = self.rng.range(1, u64::MAX - 1);
        lineage::begin(&self.state, id, is_cold).into_iter().for_each(|command| _ = self.commit(command));
    }

    fn pass(&mut self, ms: u64) -> Result<(), String> {
        (0..ms / TICK_MS).try_for_each(|_| self.tick())
    }

    fn tick(&mut self) -> Result<(), String> {
        self.now += TICK_MS;
        self.heal();
        if self.leader_returns_at.is_none() {
            self.clock = self.clock.after_ms(TICK_MS);
            while let Some(command) = self.leader.pending_step(&self.state, self.clock) {
                self.commit(command);
            }
            let plan = self.leader.round(&self.state, self.clock).plan;
            if !plan.is_empty() {
                self.commit(Command::ApplyPlan { plan });
                self.leader.proposed([], self.clock);
            }
            self.lead_copies();
        }
        for at in 0..self.agents.len() {
            let has_session = self.take_heartbeat(at);
            if self.agents[at].host.condition != Condition::PoweredOff {
                self.run_agent(at);
            }
            if has_session {
                self.report(at);
            } else {
                self.agents[at].end_session();
            }
        }
        self.run_databases()?;
        self.check_tick()
    }

    /// Returns whether the agent has a session.
    fn take_heartbeat(&mut self, at: usize) -> bool {
        let (agent, node) = (&self.agents[at], self.agents[at].host.id);
        if agent.host.condition != Condition::Connected || self.leader_returns_at.is_some() {
            return false;
        }
        if let Some(set) = agent.host.set.as_ref().filter(|_| self.is_witness_awaited(node)) {
            let report =
                adoption::report(&self.state, node_info(node), set, &agent.table, &agent.statuses, &BTreeMap::new());
            report.into_iter().for_each(|command| _ = self.commit(command));
            return false;
        } else if self.state.recovery().is_some_and(|it| !it.is_paused() && it.ahead.contains_key(&node)) {
            return false;
        }
        let assigned = agent.host.set.as_ref().map_or(Revision(0), |set| set.revision);
        let seen = [assigned, agent.table.revision, agent.seen_revision];
        if !self.is_boot_known(agent) {
            let machine = Some(Machine { boot: agent.boot, board: node.0, interfaces: vec![node.0] });
            self.commit(Command::NoteClaim { node, machine, address: None, verdict: ClaimVerdict::Admit });
        }
        lineage::report(&self.state, node, &seen).into_iter().for_each(|command| _ = self.commit(command));
        if self.is_witness_awaited(node) {
            self.leader.take(LeaseEvent::Closed(node), self.clock);
            return false;
        }
        self.leader.take(LeaseEvent::Heard(node), self.clock);
        let (agent, revision) = (&mut self.agents[at], self.state.revision());
        agent.seen_revision = revision;
        if agent.instructed.map_or_else(|| lineage::may_instruct(&self.state, node), |sent| revision > sent) {
            let set = assignments(&self.state, node, SessionId(1)).expect("the node is registered");
            agent.inbox.push((self.now + self.rng.skewed(0, MESSAGE_TAKES_MS), set));
            (agent.instructed, agent.table) = (Some(revision), endpoints(&self.state));
        }
        true
    }

    fn is_witness_awaited(&self, node: NodeId) -> bool {
        self.state.recovery().is_some_and(|recovery| recovery.awaits_witness(node))
    }

    fn is_boot_known(&self, agent: &Agent) -> bool {
        self.state.node(agent.host.id).and_then(|node| node.machine.as_ref()).is_some_and(|it| it.boot == agent.boot)
    }

    fn run_agent(&mut self, at: usize) {
        let (now, wall) = (Time(self.now), self.wall());
        let Agent { host, statuses, inbox, postgres, .. } = &mut self.agents[at];
        for set in arrived(inbox, self.now) {
            if host.set.as_ref().is_none_or(|own| set.revision > own.revision) {
                host.accept(set);
            }
        }
        for _ in 0..2 {
            host.decide(now, wall).into_iter().for_each(|action| _ = host.act(action, now, wall));
        }
        statuses.extend(host.statuses.clone());
        postgres.keep(host, self.now, &mut self.rng);
    }

    fn report(&mut self, at: usize) {
        let Agent { host, postgres, outbox, .. } = &mut self.agents[at];
        host.scan();
        let (node, reports) = (host.id, Vec::from_iter(std::mem::take(&mut host.statuses)));
        let mut conditions = NodeConditions { sync: postgres.reports.clone(), ..host.conditions() };
        sync::admit_reports(&self.state, node, &mut conditions.sync);
        let last = outbox.last().map(|(_, sent)| sent).or(self.state.node(node).map(|known| &known.conditions));
        if last != Some(&conditions) {
            outbox.push((self.now + self.rng.skewed(0, MESSAGE_TAKES_MS), conditions));
        }
        let (inventory, late) = (host.inventory.take(), arrived(outbox, self.now));
        if !reports.is_empty() {
            self.commit(Command::ReportStatuses { node, reports });
        }
        if let Some(inventory) = inventory.filter(|new| self.state.inventory(node).is_none_or(|old| **old != *new)) {
            self.commit(Command::ReportInventory { node, inventory: Box::new(inventory) });
        }
        for conditions in late {
            self.say(format_args!("{node} reports {:?}", Vec::from_iter(conditions.sync.values().map(|it| it.stage))));
            self.commit(Command::ReportConditions { node, conditions });
        }
    }

    /// The record that the service uses.
    fn volume(&self) -> Option<Arc<Volume>> {
        self.state.volumes().find(|volume| volume.is_live()).cloned()
    }

    fn agent(&mut self, node: NodeId) -> &mut Agent {
        &mut self.agents[node.0 as usize - 1]
    }

    fn wall(&self) -> Wall {
        Wall(1_800_000_000_000 + self.now)
    }

    fn say(&mut self, what: Arguments<'_>) {
        self.trace.say(self.now, what);
    }
}
