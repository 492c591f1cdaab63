//! Node leases, renewed by heartbeats. Kept only in the leader's memory, never in the Raft log.
//!
//! Pure: `now` is an argument. The leader's task owns it; `reconcile` reads it.

use proto::id::NodeId;
use proto::limits::{HEARTBEAT_MS, LEASE_MS};
use proto::revision::Time;
use std::collections::BTreeMap;

use super::model::node::CLOSED_GRACE_MS;
use super::state::State;

/// Extra lease time that a new leader gives every node to reconnect.
pub const RECONNECT_ALLOWANCE_MS: u64 = 10_000;

/// The lease expiry of each node. Once a lease has been found expired, only a heartbeat can renew it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Leases {
    until: BTreeMap<NodeId, Time>,
    /// The last heartbeat of each node, or else the start of its first lease.
    last_contact: BTreeMap<NodeId, Time>,
    /// When the leases were last checked for expiry.
    judged_at: Time,
}

// === impl Leases ===

impl Leases {
    /// A new leader's leases: every node that is up gets one, with extra time to reconnect.
    pub fn new_term(state: &State, now: Time) -> Leases {
        let mut leases = Leases { judged_at: now, ..Leases::default() };
        leases.meet(state, now);
        leases
    }

    /// Grants a first lease to nodes that are up and have none, and drops the leases of removed nodes.
    pub fn meet(&mut self, state: &State, now: Time) {
        for removed in state.removed_nodes() {
            self.until.remove(removed);
            self.last_contact.remove(removed);
        }
        for node in state.nodes().filter(|node| node.is_up()) {
            self.until.entry(node.info.id).or_insert(now.after_ms(LEASE_MS + RECONNECT_ALLOWANCE_MS));
            self.last_contact.entry(node.info.id).or_insert(now);
        }
    }

    /// Renews a node's lease on a heartbeat.
    pub fn heard(&mut self, node: NodeId, now: Time) {
        let until = self.until.entry(node).or_insert(now);
        *until = now.after_ms(LEASE_MS);
        self.last_contact.insert(node, now);
    }

    /// Grants a grace period when a connection closes, since the agent may be restarting. An expired lease is not
    /// revived, because a dead host's connection also closes eventually.
    pub fn closed(&mut self, node: NodeId, now: Time) {
        if let Some(until) = self.until.get_mut(&node).filter(|until| **until > self.judged_at) {
            *until = now.after_ms(CLOSED_GRACE_MS);
        }
    }

    /// Ends the first lease of a term that `began` then, unless the node has been heard since.
    pub fn withdraw_allowance(&mut self, node: NodeId, began: Time, now: Time) {
        if self.ends(node) == Some(began.after_ms(LEASE_MS + RECONNECT_ALLOWANCE_MS)) {
            self.until.insert(node, now);
        }
    }

    /// Call before checking for expiry. If the leader's loop is more than a heartbeat late, it may have missed
    /// heartbeats itself, so all leases that were valid at the last check are extended.
    pub fn observe_loop(&mut self, now: Time, expected: Time) {
        if now.since_ms(expected) > HEARTBEAT_MS {
            for until in self.until.values_mut().filter(|until| **until > self.judged_at) {
                *until = (*until).max(now.after_ms(LEASE_MS));
            }
        }
        self.judged_at = now;
    }

    /// Whether the node has an unexpired lease.
    pub fn is_kept(&self, node: NodeId, now: Time) -> bool {
        self.until.get(&node).is_some_and(|until| now < *until)
    }

    /// Whether it has sent nothing for the length of a lease. It may still have one, to reconnect or to restart.
    pub fn is_overdue(&self, node: NodeId, now: Time) -> bool {
        self.last_contact.get(&node).is_none_or(|last| now.since_ms(*last) >= LEASE_MS)
    }

    /// When the node's lease expires.
    pub fn ends(&self, node: NodeId) -> Option<Time> {
        self.until.get(&node).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);

    #[test]
    fn a_lease_lasts_from_the_last_heartbeat() {
        let mut leases = Leases::default();
        assert!(!leases.is_kept(NODE, Time(0)));
        leases.heard(NODE, Time(1_000));
        assert!(leases.is_kept(NODE, Time(1_000 + LEASE_MS - 1)));
        assert!(!leases.is_kept(NODE, Time(1_000 + LEASE_MS)));
    }

    #[test]
    fn a_closed_connection_is_not_silence() {
        let mut leases = Leases::default();
        leases.heard(NODE, Time(0));
        leases.closed(NODE, Time(100));
        assert!(leases.is_kept(NODE, Time(100 + LEASE_MS)));
        assert_eq!([LEASE_MS - 1, LEASE_MS].map(|ms| leases.is_overdue(NODE, Time(ms))), [false, true]);
        assert!(!leases.is_kept(NODE, Time(100 + CLOSED_GRACE_MS)));
        leases.heard(NODE, Time(200));
        assert_eq!(leases.ends(NODE), Some(Time(200 + LEASE_MS)), "a heartbeat takes the usual lease up again");
    }

    #[test]
    fn a_late_loop_renews_before_it_judges() {
        let mut leases = Leases::default();
        leases.heard(NODE, Time(0));
        leases.observe_loop(Time(60_000), Time(1_000));
        assert!(leases.is_kept(NODE, Time(60_000)));
        leases.observe_loop(Time(63_000), Time(62_900));
        assert!(!leases.is_kept(NODE, Time(63_000)), "a punctual loop judges");
    }

    #[test]
    fn nothing_but_its_own_word_renews_what_ran_out() {
        let mut leases = Leases::default();
        leases.heard(NODE, Time(0));
        leases.observe_loop(Time(LEASE_MS), Time(LEASE_MS));
        leases.closed(NODE, Time(5_000));
        assert!(!leases.is_kept(NODE, Time(5_000)), "somebody gave the connection of a dead host up");
        leases.observe_loop(Time(60_000), Time(6_000));
        assert!(!leases.is_kept(NODE, Time(60_000)), "its silence is older than the loop's");
        leases.closed(NodeId(2), Time(60_000));
        assert!(!leases.is_kept(NodeId(2), Time(60_000)), "of one that was never heard in this term");
        leases.heard(NODE, Time(60_100));
        assert!(leases.is_kept(NODE, Time(60_200)));
        leases.closed(NODE, Time(60_300));
        assert!(leases.is_kept(NODE, Time(60_300 + LEASE_MS)), "its agent restarts");
    }

    #[test]
    fn a_connection_that_closed_while_the_loop_stood_still_was_kept() {
        let mut leases = Leases::default();
        leases.heard(NODE, Time(0));
        leases.observe_loop(Time(1_000), Time(1_000));
        leases.closed(NODE, Time(60_000));
        assert!(leases.is_kept(NODE, Time(60_000 + LEASE_MS)));
    }
}
