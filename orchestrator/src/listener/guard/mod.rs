//! The listener's admission and eviction policy for connections.
//!
//! Pure: time since the listener started is an argument, and evictions are returned to the caller to carry out. Called
//! by the accept loop and by connections, under one lock.
//!
//! # Guarantees
//!
//! - There are three independent quotas: pending handshakes, unauthenticated clients and known peers (verified
//!   certificate). A known peer is rejected only when the quota of known peers is full.
//! - When the handshake quota is full, the oldest handshake of the address with the most is evicted. So a client that
//!   completes its handshake quickly gets in, even from an address that floods the listener.
//! - A peer with a certificate is never evicted.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use super::limits::Limits;

/// Identifies a connection. Increases with arrival order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

/// The key for per-address limits: an IPv4 address, or an IPv6 /64, because one host can use all of its /64.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SourceAddress(IpAddr);

/// The limit that caused a connection to be rejected or evicted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Limit {
    /// Pending handshakes in total.
    Handshakes,
    /// Pending handshakes from one address.
    HandshakesPerAddress,
    /// Connections without a certificate in total.
    Unauthenticated,
    /// Connections without a certificate from one address.
    UnauthenticatedPerAddress,
    /// Connections of any kind from one address.
    PerAddress,
    /// Connections with a certificate in total.
    Known,
}

/// A connection to evict, and the limit that caused it. Dropping `end` closes it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Evicted<F> {
    pub(super) end: F,
    pub(super) limit: Limit,
}

/// The guard's decision on a connection that has completed its handshake.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admitted<F> {
    /// Admitted, possibly by evicting another connection.
    Stays(Option<Evicted<F>>),
    Refused(Limit),
    /// The connection was already evicted during its handshake.
    Gone,
}

/// Which timeout expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Due {
    Handshake,
    Idle,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConnectionPhase {
    Handshake { until: Duration },
    Unauthenticated { heard: Duration },
    Known,
}

#[derive(Debug)]
struct Entry<F> {
    origin: SourceAddress,
    phase: ConnectionPhase,
    end: F,
}

/// The connections from one address. Anonymous ones are ordered by last activity.
#[derive(Debug, Default)]
struct Held {
    handshakes: BTreeSet<Ticket>,
    unauthenticated: BTreeSet<(Duration, Ticket)>,
    known: usize,
}

/// All connections of one listener. `F` is a handle that closes its connection when dropped.
#[derive(Debug)]
pub(super) struct Guard<F> {
    limits: Limits,
    last: u64,
    entries: BTreeMap<Ticket, Entry<F>>,
    origins: BTreeMap<SourceAddress, Held>,
    handshakes: BTreeSet<Ticket>,
    unauthenticated: BTreeSet<(Duration, Ticket)>,
    known: usize,
}

/// The number of open connections by kind.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Open {
    pub handshakes: usize,
    /// Connections without a certificate.
    pub unauthenticated: usize,
    /// Connections with a verified certificate.
    pub known: usize,
}

// === impl SourceAddress ===

impl From<IpAddr> for SourceAddress {
    fn from(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(v4) => SourceAddress(v4.into()),
            IpAddr::V6(v6) => {
                let [a, b, c, d, ..] = v6.segments();
                SourceAddress(Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0).into())
            }
        }
    }
}

// === impl Limit ===

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Limit::Handshakes => "handshakes in total",
            Limit::HandshakesPerAddress => "handshakes of one address",
            Limit::Unauthenticated => "total connections without a client certificate",
            Limit::UnauthenticatedPerAddress => "connections per address without a client certificate",
            Limit::PerAddress => "connections of one address",
            Limit::Known => "total connections with a client certificate",
        })
    }
}

// === impl Held ===

impl Held {
    fn count(&self) -> usize {
        self.handshakes.len() + self.unauthenticated.len() + self.known
    }
}

// === impl Guard ===

impl<F> Guard<F> {
    pub(super) fn new(limits: Limits) -> Self {
        Guard {
            limits,
            last: 0,
            entries: BTreeMap::new(),
            origins: BTreeMap::new(),
            handshakes: BTreeSet::new(),
            unauthenticated: BTreeSet::new(),
            known: 0,
        }
    }

    /// Admits a new connection to the handshake phase, evicting an older handshake if necessary.
    pub(super) fn arrive(
        &mut self,
        origin: SourceAddress,
        end: F,
        now: Duration,
    ) -> Result<(Ticket, Option<Evicted<F>>), Limit> {
        let evicted = self.admit_handshake(origin)?;
        let evicted = evicted.and_then(|(ticket, limit)| Some(Evicted { end: self.leave(ticket)?, limit }));
        self.last += 1;
        let ticket = Ticket(self.last);
        let phase = ConnectionPhase::Handshake { until: now + self.limits.handshake_deadline };
        self.entries.insert(ticket, Entry { origin, phase, end });
        self.list(ticket, origin, phase);
        Ok((ticket, evicted))
    }

    /// After the handshake, moves a connection to the quota for peers with (`is_known`) or without a certificate.
    pub(super) fn finish_handshake(&mut self, ticket: Ticket, is_known: bool, now: Duration) -> Admitted<F> {
        let Some(entry) = self.entries.get(&ticket) else { return Admitted::Gone };
        let (origin, phase) = (entry.origin, entry.phase);
        let room = if is_known { self.admit_known() } else { self.admit_unauthenticated(origin, now) };
        let evicted = match room {
            Ok(evicted) => evicted.and_then(|(ticket, limit)| Some(Evicted { end: self.leave(ticket)?, limit })),
            Err(limit) => {
                self.leave(ticket);
                return Admitted::Refused(limit);
            }
        };
        self.unlist(ticket, origin, phase);
        let phase = if is_known { ConnectionPhase::Known } else { ConnectionPhase::Unauthenticated { heard: now } };
        if let Some(entry) = self.entries.get_mut(&ticket) {
            entry.phase = phase;
        }
        self.list(ticket, origin, phase);
        Admitted::Stays(evicted)
    }

    /// Picks the handshake to evict for a new one, if a limit is reached.
    fn admit_handshake(&self, origin: SourceAddress) -> Result<Option<(Ticket, Limit)>, Limit> {
        let oldest = |held: Option<&Held>| held.and_then(|held| held.handshakes.first().copied());
        let own = self.origins.get(&origin);
        let (handshakes, all) = own.map_or((0, 0), |held| (held.handshakes.len(), held.count()));
        let (leaves, limit) = if handshakes >= self.limits.handshakes_per_address {
            (oldest(own), Limit::HandshakesPerAddress)
        } else if all >= self.limits.per_address {
            // Never evict an established connection for a handshake that may not complete.
            (oldest(own), Limit::PerAddress)
        } else if self.handshakes.len() >= self.limits.handshakes {
            let age = |held: &&Held| (held.handshakes.len(), Reverse(held.handshakes.first().copied()));
            (oldest(self.origins.values().max_by_key(age)), Limit::Handshakes)
        } else {
            return Ok(None);
        };
        leaves.map(|ticket| Some((ticket, limit))).ok_or(limit)
    }

    fn admit_known(&self) -> Result<Option<(Ticket, Limit)>, Limit> {
        if self.known < self.limits.reserved() { Ok(None) } else { Err(Limit::Known) }
    }

    /// Picks the anonymous connection to evict for a new one, if a limit is reached.
    fn admit_unauthenticated(&self, origin: SourceAddress, now: Duration) -> Result<Option<(Ticket, Limit)>, Limit> {
        let is_long = |heard: Duration| now.saturating_sub(heard) >= self.limits.unauthenticated_evictable_after;
        let own = self.origins.get(&origin).map_or(0, |held| held.unauthenticated.len());
        if own >= self.limits.unauthenticated_per_address {
            let quietest = self.origins.get(&origin).and_then(|held| held.unauthenticated.first());
            return match quietest {
                Some(&(heard, ticket)) if is_long(heard) => Ok(Some((ticket, Limit::UnauthenticatedPerAddress))),
                _ => Err(Limit::UnauthenticatedPerAddress),
            };
        }
        if self.unauthenticated.len() < self.limits.unauthenticated {
            return Ok(None);
        }
        let silence = |held: &&Held| (held.unauthenticated.len(), Reverse(held.unauthenticated.first().copied()));
        let most = self.origins.values().max_by_key(silence);
        let quietest = most.and_then(|held| Some((held.unauthenticated.len(), *held.unauthenticated.first()?)));
        match quietest {
            // Evict from the address with the most connections, if the newcomer's address would still have fewer.
            Some((count, (heard, ticket))) if count > own + 1 || is_long(heard) => {
                Ok(Some((ticket, Limit::Unauthenticated)))
            }
            _ => Err(Limit::Unauthenticated),
        }
    }

    /// Resets an anonymous connection's idle timer.
    pub(super) fn heard(&mut self, ticket: Ticket, now: Duration) {
        let Some(entry) = self.entries.get_mut(&ticket) else { return };
        let (origin, before) = (entry.origin, entry.phase);
        if let ConnectionPhase::Unauthenticated { .. } = before {
            let phase = ConnectionPhase::Unauthenticated { heard: now };
            entry.phase = phase;
            self.unlist(ticket, origin, before);
            self.list(ticket, origin, phase);
        }
    }

    /// Removes a connection and returns its close handle; `None` if it was already removed.
    pub(super) fn leave(&mut self, ticket: Ticket) -> Option<F> {
        let entry = self.entries.remove(&ticket)?;
        self.unlist(ticket, entry.origin, entry.phase);
        Some(entry.end)
    }

    /// Removes and returns the connection that timed out first. Call repeatedly until it returns `None`.
    pub(super) fn due(&mut self, now: Duration) -> Option<(F, Due)> {
        let (ticket, at, due) = self.first_due()?;
        if at > now {
            return None;
        }
        Some((self.leave(ticket)?, due))
    }

    /// When the next handshake or idle timeout expires.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.first_due().map(|(_, at, _)| at)
    }

    fn first_due(&self) -> Option<(Ticket, Duration, Due)> {
        // All handshakes have the same timeout, so the oldest expires first.
        let handshake = self.handshakes.first().and_then(|ticket| match self.entries.get(ticket)?.phase {
            ConnectionPhase::Handshake { until } => Some((*ticket, until, Due::Handshake)),
            _ => None,
        });
        let idle = self
            .unauthenticated
            .first()
            .map(|&(heard, ticket)| (ticket, heard + self.limits.unauthenticated_idle, Due::Idle));
        [handshake, idle].into_iter().flatten().min_by_key(|(_, at, _)| *at)
    }

    /// Frees a file descriptor by evicting the oldest handshake, or else the longest-idle anonymous connection.
    pub(super) fn shed(&mut self) -> Option<F> {
        let oldest = self.handshakes.first().copied();
        let ticket = oldest.or_else(|| self.unauthenticated.first().map(|&(_, ticket)| ticket))?;
        self.leave(ticket)
    }

    /// Removes all pending handshakes, for shutdown.
    pub(super) fn end_handshakes(&mut self) -> Vec<F> {
        let tickets: Vec<Ticket> = self.handshakes.iter().copied().collect();
        tickets.into_iter().filter_map(|ticket| self.leave(ticket)).collect()
    }

    pub(super) fn open(&self) -> Open {
        Open { handshakes: self.handshakes.len(), unauthenticated: self.unauthenticated.len(), known: self.known }
    }

    fn list(&mut self, ticket: Ticket, origin: SourceAddress, phase: ConnectionPhase) {
        let held = self.origins.entry(origin).or_default();
        match phase {
            ConnectionPhase::Handshake { .. } => {
                held.handshakes.insert(ticket);
                self.handshakes.insert(ticket);
            }
            ConnectionPhase::Unauthenticated { heard } => {
                held.unauthenticated.insert((heard, ticket));
                self.unauthenticated.insert((heard, ticket));
            }
            ConnectionPhase::Known => {
                held.known += 1;
                self.known += 1;
            }
        }
    }

    fn unlist(&mut self, ticket: Ticket, origin: SourceAddress, phase: ConnectionPhase) {
        let Some(held) = self.origins.get_mut(&origin) else { return };
        match phase {
            ConnectionPhase::Handshake { .. } => {
                held.handshakes.remove(&ticket);
                self.handshakes.remove(&ticket);
            }
            ConnectionPhase::Unauthenticated { heard } => {
                held.unauthenticated.remove(&(heard, ticket));
                self.unauthenticated.remove(&(heard, ticket));
            }
            ConnectionPhase::Known => {
                held.known -= 1;
                self.known -= 1;
            }
        }
        // Drop the entry of an address with no connections, to keep memory bounded.
        if held.count() == 0 {
            self.origins.remove(&origin);
        }
    }
}

#[cfg(test)]
mod tests;
