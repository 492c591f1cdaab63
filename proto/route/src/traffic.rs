//! Requests by folded path: counted by gateways, kept by agents, and added up by servers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// Stands for all paths beyond a limit. No path looks like it.
pub const OTHER_PATHS: &str = "(other)";
/// Eight for each doubling, so the middle of one is within 7 % of its times. The last, at 18 minutes, has no end.
pub const LATENCY_BUCKETS: usize = 184;
/// Further statuses of a path are counted as 400 or 500.
pub const STATUSES_MAX: usize = 12;
/// What nginx and Traefik record for a client that left before the response.
pub const CLIENT_CLOSED: u16 = 499;
/// The width of the first buckets.
const LATENCY_UNIT_US: u64 = 32;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestCounts {
    pub requests: u64,
    /// Only those from 400.
    pub statuses: BTreeMap<u16, u64>,
    /// The sum of the times until a response began.
    pub duration_us: u64,
    /// The requests by `latency_bucket`. It may end early.
    pub latency: Vec<u64>,
    /// The requests that a task has kept waiting for long. One that still waits is not yet among `requests`.
    #[serde(default)]
    pub stalled: u64,
    /// Those who got a status below 400, and those who were kept waiting. The history keeps neither.
    #[serde(default)]
    pub served_clients: ClientSet,
    #[serde(default)]
    pub waiting_clients: ClientSet,
}

/// Tells one client from several without keeping addresses: each client sets one of 64 bits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientSet(pub u64);

impl ClientSet {
    /// An IPv6 client is its /64 network, in which it can choose any address.
    #[inline]
    pub fn of(client: IpAddr) -> ClientSet {
        let number = match client.to_canonical() {
            IpAddr::V4(address) => u64::from(address.to_bits()),
            IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
        };
        ClientSet(1 << (number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 58))
    }

    #[inline]
    pub fn add(&mut self, other: ClientSet) {
        self.0 |= other.0;
    }

    /// There were at least so many clients.
    pub fn count(self) -> u32 {
        self.0.count_ones()
    }

    pub fn includes(self, other: ClientSet) -> bool {
        other.0 & !self.0 == 0
    }
}

/// The requests of one route in some period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteTraffic {
    pub paths: BTreeMap<String, RequestCounts>,
    /// The responses of tasks with status 503 and `Retry-After`. The history does not keep this count.
    #[serde(default)]
    pub retry_after: u64,
}

/// How many paths may be told apart.
#[derive(Debug, Clone, Copy)]
pub struct PathLimits {
    pub route: usize,
    pub project: usize,
    pub sum: usize,
}

impl PathLimits {
    /// The limit for each route of a project, given the project of every route. Projects get equal shares.
    pub fn shares<P: Ord>(self, projects: impl IntoIterator<Item = P>) -> BTreeMap<P, usize> {
        let mut routes = BTreeMap::<P, usize>::new();
        projects.into_iter().for_each(|project| *routes.entry(project).or_default() += 1);
        let of_project = self.project.min(self.sum / routes.len().max(1));
        routes.into_iter().map(|(project, count)| (project, self.route.min(of_project / count))).collect()
    }
}

#[inline]
pub fn latency_bucket(duration_us: u64) -> usize {
    let units = duration_us / LATENCY_UNIT_US;
    let shift = (units | 8).ilog2() - 3;
    (shift as usize * 8 + (units >> shift) as usize).min(LATENCY_BUCKETS - 1)
}

fn bucket_start_us(bucket: usize) -> u64 {
    let shift = (bucket / 8).saturating_sub(1);
    (((bucket - shift * 8) as u64) << shift) * LATENCY_UNIT_US
}

/// Whether the request was turned away, as most of a scanner's are.
#[inline]
pub fn is_refusal(status: u16) -> bool {
    (400..CLIENT_CLOSED).contains(&status)
}

impl RequestCounts {
    /// Allocates only for a new status, or for the longest time so far.
    #[inline]
    pub fn count(&mut self, status: u16, duration_us: u64) {
        self.requests += 1;
        self.duration_us = self.duration_us.saturating_add(duration_us);
        let bucket = latency_bucket(duration_us);
        self.make_buckets(bucket + 1);
        self.latency[bucket] += 1;
        if status >= 400 {
            self.add_status(status, 1);
        }
    }

    pub fn add(&mut self, other: &RequestCounts) {
        self.requests = self.requests.saturating_add(other.requests);
        self.duration_us = self.duration_us.saturating_add(other.duration_us);
        self.stalled = self.stalled.saturating_add(other.stalled);
        self.served_clients.add(other.served_clients);
        self.waiting_clients.add(other.waiting_clients);
        other.statuses.iter().for_each(|(status, count)| self.add_status(*status, *count));
        self.make_buckets(other.latency.len().min(LATENCY_BUCKETS));
        self.latency.iter_mut().zip(&other.latency).for_each(|(sum, count)| *sum = sum.saturating_add(*count));
    }

    /// Keeps its memory.
    pub fn reset(&mut self) {
        (self.requests, self.duration_us, self.stalled) = (0, 0, 0);
        (self.served_clients, self.waiting_clients) = Default::default();
        while self.statuses.pop_last().is_some() {}
        self.latency.clear();
    }

    /// The responses with a status from 500.
    pub fn errors(&self) -> u64 {
        sum(self.statuses.range(500..).map(|(_, count)| count))
    }

    /// The time within which so many percent of the responses began.
    pub fn percentile_us(&self, percent: u64) -> Option<u64> {
        let (rank, mut seen) = (sum(&self.latency).saturating_mul(percent).div_ceil(100).max(1), 0_u64);
        let bucket = self.latency.iter().take(LATENCY_BUCKETS).position(|count| {
            seen = seen.saturating_add(*count);
            seen >= rank
        })?;
        Some((bucket_start_us(bucket) + bucket_start_us(bucket + 1)) / 2)
    }

    /// The requests that neither failed nor were turned away.
    fn served(&self) -> u64 {
        let others = self.statuses.iter().filter(|(status, _)| **status != CLIENT_CLOSED);
        self.requests.saturating_sub(sum(others.map(|(_, count)| count)))
    }

    #[inline]
    fn make_buckets(&mut self, length: usize) {
        if length > self.latency.len() {
            self.latency.reserve_exact(length.next_multiple_of(8) - self.latency.len());
            self.latency.resize(length, 0);
        }
    }

    fn add_status(&mut self, status: u16, count: u64) {
        let fits = self.statuses.len() < STATUSES_MAX || self.statuses.contains_key(&status);
        let sum = self.statuses.entry(if fits { status } else { status.min(500) / 100 * 100 }).or_default();
        *sum = sum.saturating_add(count);
    }
}

fn sum<'a>(counts: impl IntoIterator<Item = &'a u64>) -> u64 {
    counts.into_iter().fold(0, |sum, count| sum.saturating_add(*count))
}

impl RouteTraffic {
    pub fn total(&self) -> RequestCounts {
        let mut total = RequestCounts::default();
        self.paths.values().for_each(|counts| total.add(counts));
        total
    }

    pub fn add(&mut self, other: &RouteTraffic) {
        other.paths.iter().for_each(|(path, counts)| self.add_path(path, counts));
        self.retry_after = self.retry_after.saturating_add(other.retry_after);
    }

    pub fn add_path(&mut self, path: &str, counts: &RequestCounts) {
        self.paths.entry(path.to_owned()).or_default().add(counts);
    }

    /// Moves all but `limit` paths to `OTHER_PATHS`. The most failing, the busiest and the most time-consuming paths
    /// are chosen in turn. Paths that were only refused get the places that remain.
    pub fn keep(&mut self, limit: usize) {
        if self.paths.len() - usize::from(self.paths.contains_key(OTHER_PATHS)) <= limit {
            return;
        }
        let mut other = self.paths.remove(OTHER_PATHS).unwrap_or_default();
        let ranked = |measure: fn(&RequestCounts) -> u64| {
            let measured = self.paths.values().map(measure).enumerate().filter(|(_, value)| *value > 0);
            let mut places = Vec::from_iter(measured);
            places.sort_by_key(|(_, value)| Reverse(*value));
            places
        };
        let time = ranked(|counts| if counts.served() > 0 { counts.duration_us } else { 0 });
        let failing = ranked(|counts| counts.errors().saturating_add(counts.stalled));
        let rankings = [failing, ranked(RequestCounts::served), time];
        let in_turn = (0..limit).flat_map(|rank| rankings.iter().filter_map(move |ranking| ranking.get(rank).copied()));
        let mut kept = BTreeSet::new();
        for (place, _) in in_turn.chain(ranked(|counts| counts.requests)) {
            if kept.len() < limit {
                kept.insert(place);
            }
        }
        for (place, (path, counts)) in std::mem::take(&mut self.paths).into_iter().enumerate() {
            if kept.contains(&place) {
                self.paths.insert(path, counts);
            } else {
                other.add(&counts);
            }
        }
        self.paths.insert(OTHER_PATHS.to_owned(), other);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counts(requests: u64, status: u16, duration_us: u64) -> RequestCounts {
        let mut counts = RequestCounts::default();
        (0..requests).for_each(|_| counts.count(status, duration_us));
        counts
    }

    #[test]
    fn a_percentile_is_within_7_percent() {
        for us in std::iter::successors(Some(256), |us| Some(us + us / 50)).take_while(|us| *us < 1_000_000_000) {
            let told = counts(1, 200, us).percentile_us(95).unwrap();
            assert!(told.abs_diff(us) * 100 <= us * 7, "{us} is told as {told}");
        }
        let mut mixed = counts(95, 200, 24_000);
        mixed.add(&counts(5, 200, 1_300_000));
        assert_eq!([50, 95, 99].map(|percent| mixed.percentile_us(percent).unwrap() / 1000), [23, 23, 1245]);
        assert_eq!(counts(1, 200, u64::MAX).latency.len(), LATENCY_BUCKETS);
        assert_eq!(RequestCounts::default().percentile_us(50), None);
    }

    #[test]
    fn a_client_is_an_ipv4_address_or_an_ipv6_network() {
        let count = |addresses: &[&str]| {
            let mut all = ClientSet::default();
            addresses.iter().for_each(|address| all.add(ClientSet::of(address.parse().unwrap())));
            all.count()
        };
        assert_eq!(count(&["192.0.2.1", "192.0.2.2", "192.0.2.3", "::ffff:192.0.2.3"]), 3);
        assert_eq!(count(&["2001:db8::1", "2001:db8::ffff:2", "2001:db8:0:1::1"]), 2);
    }

    #[test]
    fn statuses_beyond_the_limit_keep_their_class() {
        let mut all = RequestCounts::default();
        (401..1000).for_each(|status| all.count(status, 0));
        assert_eq!((all.statuses.len(), all.errors()), (STATUSES_MAX + 2, 500));
    }

    #[test]
    fn failing_busy_and_slow_paths_outlast_a_scan() {
        for (status, repeats) in [(404, 100), (200, 1), (500, 1)] {
            let mut traffic = RouteTraffic::default();
            (0..500).for_each(|n| traffic.add_path(&format!("/a{n}"), &counts(repeats, status, 1_000)));
            traffic.add_path("/busy", &counts(50, 200, 1_000));
            traffic.add_path("/failing", &counts(2, 503, 1_000));
            traffic.add_path("/slow", &counts(1, 200, 9_000_000));
            let total = traffic.total();
            traffic.keep(3);
            assert_eq!(Vec::from_iter(traffic.paths.keys()), [OTHER_PATHS, "/busy", "/failing", "/slow"]);
            assert_eq!(traffic.total(), total);
        }
    }

    #[test]
    fn a_project_with_many_routes_takes_nothing_from_another() {
        let limits = PathLimits { route: 10, project: 40, sum: 100 };
        assert_eq!(limits.shares([0; 20].into_iter().chain([1])), [(0, 2), (1, 10)].into());
        assert_eq!(limits.shares(0..25).values().sum::<usize>(), 100);
    }
}
