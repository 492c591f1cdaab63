//! Counts a route's requests by folded path, in a bounded table for each worker, until the agent takes the counts.
//!
//! In a full table, a new path replaces the least used one, whose counts go to `OTHER_PATHS`. So totals are exact, and
//! the paths of a scan replace one another. Paths that were only refused go first, and never replace any others.
//! Failing and served paths can each claim half of the table.

mod fold;
#[cfg(test)]
mod tests;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use http::header::RETRY_AFTER;
use http::{Response, StatusCode};
use proto_route::traffic::{ClientSet, OTHER_PATHS, PathLimits, RequestCounts, RouteTraffic, is_refusal};
use serde::{Deserialize, Serialize};

use crate::workers::PerWorker;
pub use fold::FoldedPath;

/// For each worker. A path takes about 1 KiB.
pub const PATH_LIMITS: PathLimits = PathLimits { route: 100, project: 1_000, sum: 3_000 };

/// The requests of one route since the last reading.
#[derive(Debug, Serialize, Deserialize)]
pub struct RouteReading {
    /// As in `RouteConfig::service`.
    pub service: String,
    pub route: String,
    /// How long ago the first of them was counted.
    pub age: Duration,
    pub traffic: RouteTraffic,
}

#[derive(Debug, Default)]
pub struct PathCounters {
    /// The route's share of `PATH_LIMITS`.
    limit: AtomicUsize,
    tables: PerWorker<Option<Box<PathTable>>>,
    retry_after: AtomicU64,
}

#[derive(Debug, Default)]
struct PathTable {
    rows: Vec<Row>,
    other: RequestCounts,
    first_at: Option<Instant>,
    /// Counts requests, to tell which row was used last.
    clock: u64,
}

/// Small, because rows are searched one by one.
#[derive(Debug)]
struct Row {
    hash: u32,
    /// The highest among its requests.
    outcome: Outcome,
    /// Halved at each reading. The row is dropped when none are left.
    hits: u64,
    used_at: u64,
    counted: Box<(FoldedPath, RequestCounts)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    Refused,
    Served,
    Failed,
}

impl PathCounters {
    pub fn set_limit(&self, limit: usize) {
        self.limit.store(limit, Relaxed);
    }

    pub fn count(&self, path: &FoldedPath, client: ClientSet, status: u16, duration: Duration) {
        let outcome = match status {
            500.. => Outcome::Failed,
            _ if is_refusal(status) => Outcome::Refused,
            _ => Outcome::Served,
        };
        self.edit(path, outcome, |counts| {
            counts.count(status, duration.as_micros() as u64);
            if status < 400 {
                counts.served_clients.add(client);
            }
        });
    }

    /// For a request that a task keeps waiting. `stalls` holds at most once for each request.
    pub fn count_waiting(&self, path: &FoldedPath, client: ClientSet, stalls: bool) {
        self.edit(path, Outcome::Served, |counts| {
            counts.waiting_clients.add(client);
            counts.stalled += u64::from(stalls);
        });
    }

    fn edit(&self, path: &FoldedPath, outcome: Outcome, change: impl FnOnce(&mut RequestCounts)) {
        let mut table = self.tables.own();
        let table = table.get_or_insert_default();
        table.first_at.get_or_insert_with(Instant::now);
        change(table.counts_of(path, outcome, self.limit.load(Relaxed)));
    }

    /// Notes whether a task asks its client to come back later. Only for a task's response, not the gateway's own.
    pub fn count_retry_after<B>(&self, response: &Response<B>) {
        if response.status() == StatusCode::SERVICE_UNAVAILABLE && response.headers().contains_key(RETRY_AFTER) {
            self.retry_after.fetch_add(1, Relaxed);
        }
    }

    /// What was counted since the last call, if anything, and the age of the oldest count.
    pub fn take(&self) -> Option<(Duration, RouteTraffic)> {
        let (mut traffic, mut age, limit) = (RouteTraffic::default(), None, self.limit.load(Relaxed));
        for mut slot in self.tables.all() {
            let Some(table) = slot.as_mut() else { continue };
            age = age.max(table.first_at.take().map(|at| at.elapsed()));
            table.drain_into(&mut traffic);
            table.rows.truncate(limit);
            if table.rows.is_empty() {
                *slot = None;
            }
        }
        traffic.keep(limit);
        let age = age?;
        traffic.retry_after = self.retry_after.swap(0, Relaxed);
        Some((age, traffic))
    }
}

impl PathTable {
    fn counts_of(&mut self, path: &FoldedPath, outcome: Outcome, limit: usize) -> &mut RequestCounts {
        let bytes = path.as_bytes();
        let hash = bytes.iter().fold(0_u32, |hash, byte| hash.rotate_left(5) ^ u32::from(*byte));
        let known = self.rows.iter().position(|row| row.hash == hash && row.counted.0.as_bytes() == bytes);
        let Some(place) = known.or_else(|| self.admit(path, hash, outcome, limit)) else { return &mut self.other };
        self.clock += 1;
        let row = &mut self.rows[place];
        (row.outcome, row.hits, row.used_at) = (row.outcome.max(outcome), row.hits + 1, self.clock);
        &mut row.counted.1
    }

    fn admit(&mut self, path: &FoldedPath, hash: u32, outcome: Outcome, limit: usize) -> Option<usize> {
        if self.rows.len() < limit {
            let counted = Box::new((path.clone(), RequestCounts::default()));
            self.rows.push(Row { hash, outcome, hits: 0, used_at: 0, counted });
            return Some(self.rows.len() - 1);
        }
        let place = self.row_to_evict(outcome)?;
        let row = &mut self.rows[place];
        self.other.add(&row.counted.1);
        row.counted.1.reset();
        (row.hash, row.outcome, row.hits, row.counted.0) = (hash, outcome, 0, path.clone());
        Some(place)
    }

    fn row_to_evict(&self, new: Outcome) -> Option<usize> {
        let count = |outcome| self.rows.iter().filter(|row| row.outcome == outcome).count();
        let giver = if new == Outcome::Refused || count(Outcome::Refused) > 0 {
            Outcome::Refused
        } else if count(Outcome::Failed) + usize::from(new == Outcome::Failed) > self.rows.len().div_ceil(2) {
            Outcome::Failed
        } else {
            Outcome::Served
        };
        let rows = self.rows.iter().enumerate().filter(|(_, row)| row.outcome == giver);
        rows.min_by_key(|(_, row)| (row.hits, row.used_at)).map(|(place, _)| place)
    }

    fn drain_into(&mut self, traffic: &mut RouteTraffic) {
        let mut drain = |path: &str, counts: &mut RequestCounts| {
            if counts.requests > 0 || counts.waiting_clients.count() > 0 {
                traffic.add_path(path, counts);
                counts.reset();
            }
        };
        drain(OTHER_PATHS, &mut self.other);
        self.rows.retain(|row| row.hits > 0);
        for row in &mut self.rows {
            let (path, counts) = &mut *row.counted;
            if counts.errors() == 0 {
                row.outcome = row.outcome.min(Outcome::Served);
            }
            row.hits /= 2;
            drain(path.as_str(), counts);
        }
    }
}
