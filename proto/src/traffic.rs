//! Request counts on the wire, and the limits that agents and servers share when they add them up.

use crate::route::traffic::{LATENCY_BUCKETS, PathLimits, RequestCounts, RouteTraffic};
use crate::v1;

/// For how long nodes keep usage and requests.
pub const HISTORY_KEPT_MS: u64 = 14 * 86_400_000;
pub const PATHS_IN_RESPONSE: PathLimits = PathLimits { route: 100, project: 1_000, sum: 2_000 };
/// Higher, so that a path can gather counts before it is ranked.
pub const PATHS_WHILE_ADDING: PathLimits = PathLimits { route: 500, project: 2_000, sum: 4_000 };

/// Cuts each route, given with its project, to its share.
pub fn keep_within<'a>(limits: PathLimits, routes: impl Iterator<Item = (&'a String, &'a mut RouteTraffic)>) {
    let routes = Vec::from_iter(routes);
    let shares = limits.shares(routes.iter().map(|(project, _)| *project));
    routes.into_iter().for_each(|(project, traffic)| traffic.keep(shares[&project]));
}

impl v1::RequestCounts {
    /// For disks and servers, where it is added to others.
    pub fn with_histogram(counts: &RequestCounts) -> v1::RequestCounts {
        let first = counts.latency.iter().take_while(|count| **count == 0).count();
        v1::RequestCounts { first_bucket: first as u32, buckets: counts.latency[first..].to_vec(), ..sums(counts) }
    }

    /// For callers of the API.
    pub fn with_percentiles(counts: &RequestCounts) -> v1::RequestCounts {
        let [p50_us, p95_us, p99_us] = [50, 95, 99].map(|percent| counts.percentile_us(percent).unwrap_or(0));
        v1::RequestCounts { errors: counts.errors(), p50_us, p95_us, p99_us, ..sums(counts) }
    }
}

fn sums(counts: &RequestCounts) -> v1::RequestCounts {
    let statuses = counts.statuses.iter().map(|(status, count)| (u32::from(*status), *count)).collect();
    let RequestCounts { requests, duration_us, stalled, .. } = *counts;
    v1::RequestCounts { requests, duration_us, stalled, statuses, ..Default::default() }
}

pub fn counts_from(wire: Option<v1::RequestCounts>) -> RequestCounts {
    let wire = wire.unwrap_or_default();
    RequestCounts {
        requests: wire.requests,
        statuses: wire.statuses.into_iter().map(|(status, count)| (status as u16, count)).collect(),
        duration_us: wire.duration_us,
        latency: std::iter::repeat_n(0, wire.first_bucket as usize).chain(wire.buckets).take(LATENCY_BUCKETS).collect(),
        stalled: wire.stalled,
        ..RequestCounts::default()
    }
}

impl v1::GetUsageRequest {
    /// Whether a version that answers without `kept_ms` has left something out.
    pub fn needs_long_history(&self) -> bool {
        self.paths || self.chart || self.span_ms > 86_400_000
    }

    /// The period of `paths` and `chart`.
    pub fn period(&self, now_ms: u64) -> std::ops::Range<u64> {
        let until = if self.until_unix_ms == 0 { now_ms + 1 } else { self.until_unix_ms.min(now_ms + 1) };
        let since = if self.since_unix_ms == 0 { until.saturating_sub(self.span_ms) } else { self.since_unix_ms };
        since.max(now_ms.saturating_sub(HISTORY_KEPT_MS)).min(until)..until
    }
}
