//! The logic of one round of the leader's loop: update node leases, compute a plan, and choose when to wake next.
//!
//! Pure: `now` is an argument, nothing is sent. Called by `leader` and by the simulator.

use proto::id::{NodeId, ServerId};
use proto::limits::{HEARTBEAT_MS, LEASE_MS};
use proto::revision::Time;
use std::collections::BTreeSet;

use crate::engine::liveness::lease::RECONNECT_ALLOWANCE_MS;
use crate::engine::model::RecoveryStep;
use crate::engine::plan::Change;
use crate::engine::reconcile::{Worklist, next_deadline_listed, reconcile_listed};
use crate::engine::{Command, Leases, Plan, STATE_VERSION, State};

/// Pause after a plan of which nothing was accepted or whose outcome is unknown, in milliseconds.
pub const PAUSE_MS: u64 = 50;
/// Longest sleep, in milliseconds: bounds what a missed wake-up could cost.
pub const SLEEP_MAX_MS: u64 = 1_000;

/// An event on an agent's connection, sent by the dispatcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseEvent {
    /// A heartbeat arrived from the node.
    Heard(NodeId),
    /// The node's connection closed.
    Closed(NodeId),
    /// The server on the node's host has not answered since the election, nor has the host refused a connection.
    HostGone(NodeId),
}

/// The leader's in-memory state for one term: node leases, and timestamps for detecting its own stalls.
#[derive(Debug, Clone)]
pub struct LeaderTerm {
    leases: Leases,
    work: Worklist,
    began: Time,
    /// When the next round is due.
    expected: Time,
    /// When the last plan was made.
    proposed: Time,
    /// Added to each lease that a heartbeat renews.
    slack_ms: u64,
    /// The nodes that were up when the term began, and have not been heard since.
    unheard: BTreeSet<NodeId>,
    /// The last plan has marked a node as down.
    has_lost_node: bool,
}

#[derive(Debug)]
pub struct Round {
    /// The plan to propose, if not empty. Lists unschedulable slots in either case.
    pub plan: Plan,
    /// Time until the next round if the plan is empty and no event arrives.
    pub sleep_ms: u64,
}

/// The command that raises State to the newest version all servers support, if it is older. For this server (`own`) the
/// binary's version counts, because its entry in State may predate an upgrade.
pub fn raised(state: &State, own: ServerId) -> Option<Command> {
    let others = state.servers().filter(|s| s.info.id != own).map(|s| s.info.understands);
    let to = others.min().unwrap_or(STATE_VERSION).min(STATE_VERSION);
    let is_earlier = state.version() < to && state.cluster().is_some();
    is_earlier.then_some(Command::RaiseVersion { to })
}

// === impl LeaderTerm ===

impl LeaderTerm {
    pub fn begin(state: &State, now: Time) -> LeaderTerm {
        LeaderTerm {
            leases: Leases::new_term(state, now),
            work: Worklist::new(state),
            began: now,
            expected: now,
            proposed: now,
            slack_ms: 0,
            unheard: state.nodes().filter(|node| node.is_up()).map(|node| node.info.id).collect(),
            has_lost_node: false,
        }
    }

    /// Lengthens the nodes' leases, for test clusters.
    pub fn with_slack(self, slack_ms: u64) -> LeaderTerm {
        LeaderTerm { slack_ms, ..self }
    }

    /// What to propose before the next round, for the sake of `engine::lineage`.
    pub fn pending_step(&mut self, state: &State, now: Time) -> Option<Command> {
        let has_waited = now.since_ms(self.began) >= LEASE_MS + RECONNECT_ALLOWANCE_MS;
        let ends_wait = || has_waited || self.unheard.iter().all(|node| !self.leases.is_valid(*node, now));
        let step = if state.lineage().awaits_nodes && ends_wait() {
            RecoveryStep::EndWait
        } else if std::mem::take(&mut self.has_lost_node) && state.version() >= proto::compat::versions::LINEAGE {
            RecoveryStep::SkipIds
        } else {
            return None;
        };
        Some(Command::Recover { step })
    }

    /// Runs one reconcile round. After proposing a non-empty plan, call `proposed` and start the next round at once.
    pub fn round(&mut self, state: &State, now: Time) -> Round {
        self.leases.observe_loop(now, self.expected);
        self.leases.sync_nodes(state, now);
        self.work.advance(state);
        let is_waiting = state.lineage().awaits_nodes;
        let plan = if is_waiting { Plan::default() } else { reconcile_listed(&self.work, &self.leases, now) };
        self.has_lost_node |= plan.changes.iter().any(|planned| matches!(planned.change, Change::MarkDown { .. }));
        self.proposed = now;
        let deadline = if plan.is_empty() { next_deadline_listed(&self.work, &self.leases, now) } else { None };
        let sleep_ms = deadline.map_or(SLEEP_MAX_MS, |d| d.since_ms(now)).clamp(1, SLEEP_MAX_MS);
        self.expected = now.after_ms(sleep_ms);
        Round { plan, sleep_ms }
    }

    /// Call when a proposal has finished or timed out. `held` are the lease events queued in the meantime.
    ///
    /// Heartbeats normally keep arriving while a proposal waits for the disk. But a long wait may mean that this
    /// process was stalled and received none, so it is checked like a late round.
    pub fn proposed(&mut self, held: impl IntoIterator<Item = LeaseEvent>, now: Time) {
        self.leases.observe_loop(now, self.proposed.after_ms(HEARTBEAT_MS));
        held.into_iter().for_each(|event| self.take(event, now));
        self.expected = now;
    }

    /// Updates a node's lease from a connection event.
    pub fn take(&mut self, event: LeaseEvent, now: Time) {
        match event {
            LeaseEvent::Heard(node) => {
                self.unheard.remove(&node);
                self.leases.renew(node, now.after_ms(self.slack_ms));
            }
            LeaseEvent::Closed(node) => self.leases.connection_closed(node, now),
            LeaseEvent::HostGone(node) => self.leases.withdraw_allowance(node, self.began, now),
        }
    }

    pub fn leases(&self) -> &Leases {
        &self.leases
    }
}

// === impl LeaseEvent ===

impl LeaseEvent {
    /// Whether the event needs an immediate round: it may change whether a node is up, or end the wait for the nodes.
    pub fn wakes(self, state: &State) -> bool {
        matches!(self, LeaseEvent::Heard(node) if state.node(node).is_none_or(|n| !n.is_up()))
            || matches!(self, LeaseEvent::HostGone(_))
            || state.lineage().awaits_nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::limits::LEASE_MS;

    const NODE: NodeId = NodeId(1);

    fn heard_at(now: Time) -> LeaderTerm {
        let mut term = LeaderTerm::begin(&State::empty(), now);
        term.take(LeaseEvent::Heard(NODE), now);
        term
    }

    #[test]
    fn a_round_without_a_plan_sleeps_a_second_at_most() {
        let round = heard_at(Time(0)).round(&State::empty(), Time(0));
        assert!(round.plan.is_empty());
        assert_eq!(round.sleep_ms, SLEEP_MAX_MS);
    }

    #[test]
    fn a_server_that_stood_still_while_it_proposed_believes_no_silence() {
        let mut term = heard_at(Time(0));
        term.round(&State::empty(), Time(100));
        term.proposed([], Time(60_000));
        assert!(term.leases().is_valid(NODE, Time(60_000)));
        assert!(!term.leases().is_valid(NODE, Time(60_000 + LEASE_MS)));
    }

    #[test]
    fn a_proposal_of_usual_length_renews_nothing() {
        let mut term = heard_at(Time(0));
        for at in [0, 1_000, 2_000, 2_500] {
            term.round(&State::empty(), Time(at));
        }
        term.proposed([], Time(3_000));
        assert!(!term.leases().is_valid(NODE, Time(3_000)));
    }

    #[test]
    fn what_was_told_during_a_proposal_counts_from_its_end() {
        let mut term = heard_at(Time(0));
        term.round(&State::empty(), Time(2_500));
        term.proposed([LeaseEvent::Heard(NODE)], Time(3_000));
        assert!(term.leases().is_valid(NODE, Time(3_000 + LEASE_MS - 1)));
    }
}
