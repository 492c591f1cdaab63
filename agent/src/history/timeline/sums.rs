//! Measurements, added up for each service and interval. Pure.

use proto::route::traffic::{PathLimits, RequestCounts, RouteTraffic};
use proto::traffic::{PATHS_WHILE_ADDING, keep_within};
use proto::v1;
use std::collections::BTreeMap;

/// Whose measurements, and of which time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Interval {
    pub project: String,
    pub service: String,
    pub at_ms: u64,
    pub span_ms: u64,
}

#[derive(Debug, Clone, Default)]
pub struct Measured {
    /// The time of the first measurement, which tells a project from an earlier one of its name.
    pub first_ms: u64,
    pub cpu_us: u64,
    /// The time in which `cpu_us` was used.
    pub sampled_ms: u64,
    /// The peak.
    pub memory_bytes: u64,
    pub requests: RequestCounts,
    pub routes: BTreeMap<String, RouteTraffic>,
}

#[derive(Debug, Default)]
pub struct Sums {
    pub intervals: BTreeMap<Interval, Measured>,
    /// Since the paths were last cut to their limits.
    paths_added: usize,
}

impl Interval {
    pub fn end_ms(&self) -> u64 {
        self.at_ms.saturating_add(self.span_ms)
    }

    /// The interval of at least `span_ms` that holds this one.
    pub fn widened(self, span_ms: u64) -> Interval {
        let span_ms = span_ms.max(self.span_ms);
        Interval { at_ms: self.at_ms - self.at_ms % span_ms, span_ms, ..self }
    }
}

impl Measured {
    /// Without their service.
    pub fn path_rows(&self) -> impl Iterator<Item = v1::PathTraffic> {
        self.routes.iter().flat_map(|(route, traffic)| {
            traffic.paths.iter().map(move |(path, counts)| v1::PathTraffic {
                service: None,
                route: route.clone(),
                path: path.clone(),
                counts: Some(v1::RequestCounts::with_histogram(counts)),
            })
        })
    }
}

impl Sums {
    pub fn add(&mut self, interval: Interval, measured: &Measured) {
        let sum = self.intervals.entry(interval).or_insert(Measured { first_ms: u64::MAX, ..Measured::default() });
        sum.first_ms = sum.first_ms.min(measured.first_ms);
        sum.cpu_us += measured.cpu_us;
        sum.sampled_ms += measured.sampled_ms;
        sum.memory_bytes = sum.memory_bytes.max(measured.memory_bytes);
        sum.requests.add(&measured.requests);
        for (route, traffic) in &measured.routes {
            sum.routes.entry(route.clone()).or_default().add(traffic);
            self.paths_added += traffic.paths.len();
        }
        if self.paths_added > PATHS_WHILE_ADDING.project {
            self.keep(PATHS_WHILE_ADDING);
        }
    }

    pub fn keep(&mut self, limits: PathLimits) {
        self.paths_added = 0;
        let routes = self.intervals.iter_mut().flat_map(|(interval, measured)| {
            measured.routes.values_mut().map(move |traffic| (&interval.project, traffic))
        });
        keep_within(limits, routes);
    }

    pub fn take_ended(&mut self, by_ms: u64) -> Sums {
        let (ended, open) = std::mem::take(&mut self.intervals).into_iter().partition(|(of, _)| of.end_ms() <= by_ms);
        self.intervals = open;
        Sums { intervals: ended, paths_added: 0 }
    }
}
