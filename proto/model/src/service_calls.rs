//! The calls that tasks make: what nodes count, and what they report to the leader.
//!
//! Reports never enter the log. Each covers the time since the one before.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::Ipv4Addr;

use crate::id::{ServiceKey, TaskId};
use crate::spec::Protocol;
use crate::states::states;

pub const REPORT_EVERY_MS: u64 = 5_000;
pub const NAME_MAX_BYTES: usize = 253;

states! {
    CalleeKind {
        /// A service of the caller's project.
        Service = "service",
        /// A service of another project, on a network that the caller is on.
        Shared = "shared",
        /// Anything else: the name that the caller has looked up, a node's name, or an address.
        Outside = "outside",
        /// A name that did not resolve.
        Unresolved = "unresolved",
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Destination {
    pub kind: CalleeKind,
    pub name: String,
    /// 0 for a name that did not resolve.
    pub port: u16,
    pub protocol: Protocol,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CallCounts {
    /// Attempts to connect, repeated ones included. For a name that did not resolve, the queries.
    pub opened: u64,
    /// The TCP connections that were accepted.
    pub answered: u64,
    pub refused: u64,
    pub sent_packets: u64,
    pub sent_bytes: u64,
    /// Without refusals.
    pub received_packets: u64,
    pub received_bytes: u64,
}

/// What one node has seen of a service's tasks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceCalls {
    pub service: ServiceKey,
    pub calls: Vec<TaskCall>,
    /// It has more destinations than the node counts.
    pub is_crowded: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskCall {
    pub task: TaskId,
    pub destination: Destination,
    pub counts: CallCounts,
    /// Replies may have gone uncounted, so their absence proves nothing.
    pub is_partial: bool,
    /// The address, if the egress restriction refuses it.
    pub blocked: Option<Ipv4Addr>,
}

impl CalleeKind {
    /// How many destinations of this kind are kept for a service. Each kind has its own number, so that a crawler's
    /// destinations cannot displace its database.
    pub fn kept(self) -> usize {
        match self {
            CalleeKind::Service => 64,
            CalleeKind::Outside => 32,
            CalleeKind::Shared | CalleeKind::Unresolved => 16,
        }
    }
}

impl Destination {
    pub fn unresolved(name: String) -> Destination {
        Destination { kind: CalleeKind::Unresolved, name, port: 0, protocol: Protocol::Tcp }
    }

    /// Names come from containers, and are printed to terminals.
    pub fn is_printable(&self) -> bool {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte);
        (1..=NAME_MAX_BYTES).contains(&self.name.len()) && self.name.bytes().all(is_plain)
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.kind, self.protocol) {
            (CalleeKind::Unresolved, _) => write!(f, "{}", self.name),
            (_, Protocol::Tcp) => write!(f, "{}:{}", self.name, self.port),
            (_, Protocol::Udp) => write!(f, "{}:{}/udp", self.name, self.port),
        }
    }
}

impl std::ops::AddAssign for CallCounts {
    fn add_assign(&mut self, more: CallCounts) {
        self.opened = self.opened.saturating_add(more.opened);
        self.answered = self.answered.saturating_add(more.answered);
        self.refused = self.refused.saturating_add(more.refused);
        self.sent_packets = self.sent_packets.saturating_add(more.sent_packets);
        self.sent_bytes = self.sent_bytes.saturating_add(more.sent_bytes);
        self.received_packets = self.received_packets.saturating_add(more.received_packets);
        self.received_bytes = self.received_bytes.saturating_add(more.received_bytes);
    }
}

/// Whether `asked` may be a typing mistake for `known`, and by how many edits. Short names differ too easily.
pub fn misspelling(asked: &str, known: &str) -> Option<usize> {
    let edits = strsim::osa_distance(asked, known);
    let is_swap = edits == 1 && asked.len() == 2 && asked.bytes().rev().eq(known.bytes());
    (is_swap || edits <= (asked.len().max(known.len()) / 3).min(2)).then_some(edits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelling_is_near_for_its_length() {
        for (asked, known) in [("redsi", "redis"), ("bd", "db"), ("dbb", "db"), ("postgresql", "postgres")] {
            assert!(misspelling(asked, known).is_some(), "{asked}");
        }
        for (asked, known) in [("mq", "db"), ("da", "db"), ("statsd", "store"), ("web", "db")] {
            assert_eq!(misspelling(asked, known), None, "{asked}");
        }
    }
}
