//! Node leases, renewed by heartbeats. Kept only in the leader's memory, never in the Raft log.
//!
//! Pure: `now` is an argument. The leader's task owns it; `reconcile` reads it.

use proto_model::id::NodeId;
use proto_model::limits::{HEARTBEAT_MS, LEASE_MS};
use proto_model::revision::Time;
use std::collections::BTreeMap;

use crate::model::node::CLOSED_GRACE_MS;
use crate::state::State;

/// Extra lease time that a new leader gives every node to reconnect.
pub const RECONNECT_ALLOWANCE_MS: u64 = 10_000;

/// The lease of each node. Once a lease has been found expired, only a heartbeat can renew it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Leases {
    by_node: BTreeMap<NodeId, Lease>,
    /// When the leases were last checked for expiry.
    checked_at: Time,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Lease {
    expires_at: Time,
    /// The node's last heartbeat, or else the start of its first lease.
    last_contact: Time,
}

// === impl Leases ===

impl Leases {
    /// A new leader's leases: every node that is up gets one, with extra time to reconnect.
    pub fn new_term(state: &State, now: Time) -> Leases {
        let mut leases = Leases { checked_at: now, ..Leases::default() };
        leases.sync_nodes(state, now);
        leases
    }

    /// Grants a first lease to nodes that are up and have none, and drops the leases of removed nodes.
    pub fn sync_nodes(&mut self, state: &State, now: Time) {
        // A late witness has no session until it is adopted, and then needs time to connect like a new node.
        let late = state.recovery().filter(|recovery| recovery.has_witnesses() && !recovery.is_paused());
        for node in late.into_iter().flat_map(|recovery| recovery.ahead.keys()).filter(|node| !state.is_node_up(**node))
        {
            self.by_node.remove(node);
        }
        for removed in state.removed_nodes() {
            self.by_node.remove(removed);
        }
        let first = Lease { expires_at: now.after_ms(LEASE_MS + RECONNECT_ALLOWANCE_MS), last_contact: now };
        for node in state.nodes().filter(|node| node.is_up()) {
            self.by_node.entry(node.info.id).or_insert(first);
        }
    }

    /// Renews a node's lease on a heartbeat.
    pub fn renew(&mut self, node: NodeId, now: Time) {
        self.by_node.insert(node, Lease { expires_at: now.after_ms(LEASE_MS), last_contact: now });
    }

    /// Grants a grace period when a connection closes, since the agent may be restarting. An expired lease is not
    /// revived, because a dead host's connection also closes eventually.
    pub fn connection_closed(&mut self, node: NodeId, now: Time) {
        if let Some(lease) = self.by_node.get_mut(&node).filter(|lease| lease.expires_at > self.checked_at) {
            lease.expires_at = now.after_ms(CLOSED_GRACE_MS);
        }
    }

    /// Ends the first lease of a term that `began` then, unless the node has renewed it since.
    pub fn withdraw_allowance(&mut self, node: NodeId, began: Time, now: Time) {
        let first_expiry = began.after_ms(LEASE_MS + RECONNECT_ALLOWANCE_MS);
        if let Some(lease) = self.by_node.get_mut(&node).filter(|lease| lease.expires_at == first_expiry) {
            lease.expires_at = now;
        }
    }

    /// Call before checking for expiry. If the leader's loop is more than a heartbeat late, it may have missed
    /// heartbeats itself, so all leases that were valid at the last check are extended.
    pub fn observe_loop(&mut self, now: Time, expected: Time) {
        if now.since_ms(expected) > HEARTBEAT_MS {
            for lease in self.by_node.values_mut().filter(|lease| lease.expires_at > self.checked_at) {
                lease.expires_at = lease.expires_at.max(now.after_ms(LEASE_MS));
            }
        }
        self.checked_at = now;
    }

    /// Whether the node has an unexpired lease.
    pub fn is_valid(&self, node: NodeId, now: Time) -> bool {
        self.by_node.get(&node).is_some_and(|lease| now < lease.expires_at)
    }

    /// Whether the node has sent nothing for the length of a lease. It may still have one, to reconnect or to restart.
    pub fn is_overdue(&self, node: NodeId, now: Time) -> bool {
        self.by_node.get(&node).is_none_or(|lease| now.since_ms(lease.last_contact) >= LEASE_MS)
    }

    /// When the node's lease expires.
    pub fn expires_at(&self, node: NodeId) -> Option<Time> {
        self.by_node.get(&node).map(|lease| lease.expires_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(1);

    #[test]
    fn a_lease_lasts_from_the_last_heartbeat() {
        let mut leases = Leases::default();
        assert!(!leases.is_valid(NODE, Time(0)));
        leases.renew(NODE, Time(1_000));
        assert!(leases.is_valid(NODE, Time(1_000 + LEASE_MS - 1)));
        assert!(!leases.is_valid(NODE, Time(1_000 + LEASE_MS)));
    }

    #[test]
    fn a_closed_connection_is_not_silence() {
        let mut leases = Leases::default();
        leases.renew(NODE, Time(0));
        leases.connection_closed(NODE, Time(100));
        assert!(leases.is_valid(NODE, Time(100 + LEASE_MS)));
        assert_eq!([LEASE_MS - 1, LEASE_MS].map(|ms| leases.is_overdue(NODE, Time(ms))), [false, true]);
        assert!(!leases.is_valid(NODE, Time(100 + CLOSED_GRACE_MS)));
        leases.renew(NODE, Time(200));
        assert_eq!(leases.expires_at(NODE), Some(Time(200 + LEASE_MS)), "a heartbeat takes the usual lease up again");
    }

    #[test]
    fn a_late_loop_renews_before_it_judges() {
        let mut leases = Leases::default();
        leases.renew(NODE, Time(0));
        leases.observe_loop(Time(60_000), Time(1_000));
        assert!(leases.is_valid(NODE, Time(60_000)));
        leases.observe_loop(Time(63_000), Time(62_900));
        assert!(!leases.is_valid(NODE, Time(63_000)), "a punctual loop judges");
    }

    #[test]
    fn nothing_but_its_own_word_renews_what_ran_out() {
        let mut leases = Leases::default();
        leases.renew(NODE, Time(0));
        leases.observe_loop(Time(LEASE_MS), Time(LEASE_MS));
        leases.connection_closed(NODE, Time(5_000));
        assert!(!leases.is_valid(NODE, Time(5_000)), "somebody gave the connection of a dead host up");
        leases.observe_loop(Time(60_000), Time(6_000));
        assert!(!leases.is_valid(NODE, Time(60_000)), "its silence is older than the loop's");
        leases.connection_closed(NodeId(2), Time(60_000));
        assert!(!leases.is_valid(NodeId(2), Time(60_000)), "of one that was never heard in this term");
        leases.renew(NODE, Time(60_100));
        assert!(leases.is_valid(NODE, Time(60_200)));
        leases.connection_closed(NODE, Time(60_300));
        assert!(leases.is_valid(NODE, Time(60_300 + LEASE_MS)), "its agent restarts");
    }

    #[test]
    fn a_connection_that_closed_while_the_loop_stood_still_was_kept() {
        let mut leases = Leases::default();
        leases.renew(NODE, Time(0));
        leases.observe_loop(Time(1_000), Time(1_000));
        leases.connection_closed(NODE, Time(60_000));
        assert!(leases.is_valid(NODE, Time(60_000 + LEASE_MS)));
    }
}
