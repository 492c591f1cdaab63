//! Limits the full answers over UDP, whose clients' addresses may be forged to aim them at somebody else. Pure.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// In a second, for one /24. A resolver needs three answers for each name in a TTL.
pub const ANSWERS_PER_NETWORK_MAX: u32 = 100;
/// In a second, for all networks.
pub const ANSWERS_MAX: u32 = 5_000;
/// Networks share the counters, so that forged addresses cannot make them grow.
const COUNTERS: usize = 4_096;
const PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct RateLimit {
    hasher: RandomState,
    counters: Vec<u32>,
    total: u32,
    since: Instant,
}

/// What is common to the addresses of one /24. The zone is served over IPv4 only.
pub(super) fn network_of(client: IpAddr) -> u32 {
    match client {
        IpAddr::V4(address) => address.to_bits() >> 8,
        IpAddr::V6(_) => u32::MAX,
    }
}

impl RateLimit {
    pub(super) fn new(now: Instant) -> RateLimit {
        RateLimit { hasher: RandomState::new(), counters: vec![0; COUNTERS], total: 0, since: now }
    }

    /// Counts the answer if the client may have it.
    pub(super) fn allows(&mut self, client: IpAddr, now: Instant) -> bool {
        if now.duration_since(self.since) >= PERIOD {
            self.counters.fill(0);
            (self.total, self.since) = (0, now);
        }
        let counter = &mut self.counters[self.hasher.hash_one(network_of(client)) as usize % COUNTERS];
        let has_room = *counter < ANSWERS_PER_NETWORK_MAX && self.total < ANSWERS_MAX;
        *counter += u32::from(has_room);
        self.total += u32::from(has_room);
        has_room
    }
}
