//! A rate limit for each client, by the generic cell rate algorithm. Time is an argument.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use proto_route::RateLimit;

use crate::limits::client_key;
use crate::lock::locked;

/// Further clients share one limit until there is room.
const CLIENTS_MAX: usize = 65_536;
const FORGET_EVERY: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct RateLimiter {
    interval: Duration,
    tolerance: Duration,
    start: Instant,
    clients: Mutex<Clients>,
}

/// Times count from the limiter's start.
#[derive(Debug, Default)]
struct Clients {
    /// When each has its whole burst again.
    full_at: HashMap<IpAddr, Duration>,
    forget_at: Duration,
}

impl RateLimiter {
    pub fn new(limit: &RateLimit, start: Instant) -> RateLimiter {
        let interval = Duration::from_millis(limit.period_ms) / limit.average.max(1);
        RateLimiter {
            interval,
            tolerance: interval.saturating_mul(limit.burst.saturating_sub(1)),
            start,
            clients: Mutex::default(),
        }
    }

    /// Counts a request, or says how long its client must wait.
    pub fn wait(&self, client: IpAddr, now: Instant) -> Option<Duration> {
        self.charge(client, now, self.interval)
    }

    /// The same without counting.
    pub fn pending_wait(&self, client: IpAddr, now: Instant) -> Option<Duration> {
        self.charge(client, now, Duration::ZERO)
    }

    fn charge(&self, client: IpAddr, now: Instant, cost: Duration) -> Option<Duration> {
        let (now, key, mut clients) =
            (now.saturating_duration_since(self.start), client_key(client), locked(&self.clients));
        if now >= clients.forget_at {
            clients.full_at.retain(|_, at| *at > now);
            clients.forget_at = now + FORGET_EVERY;
        }
        let has_room = clients.full_at.len() < CLIENTS_MAX || clients.full_at.contains_key(&key);
        let full_at = clients.full_at.entry(if has_room { key } else { Ipv4Addr::UNSPECIFIED.into() }).or_default();
        let wait = full_at.saturating_sub(now).saturating_sub(self.tolerance);
        if wait.is_zero() {
            *full_at = now.max(*full_at).saturating_add(cost);
        }
        (!wait.is_zero()).then_some(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_passes_and_then_the_average() {
        let start = Instant::now();
        let limiter = RateLimiter::new(&RateLimit { average: 10, period_ms: 1_000, burst: 2 }, start);
        let wait = |client: &str, ms| {
            limiter.wait(client.parse().unwrap(), start + Duration::from_millis(ms)).map(|w| w.as_millis())
        };
        assert_eq!(
            [0, 0, 0, 60, 100, 100].map(|ms| wait("fd00::1", ms)),
            [None, None, Some(100), Some(40), None, Some(100)]
        );
        assert_eq!((wait("fd00::2", 100), wait("fd01::1", 100)), (Some(100), None));
    }
}
