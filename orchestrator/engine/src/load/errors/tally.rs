//! Adds up the responses of routes.

use proto_model::load::{REPORTED_PATHS_MAX, RouteResponses, is_page};
use proto_model::route::traffic::CLIENT_CLOSED;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::model::FailedRequests;

/// The statuses and the paths that an incident names.
const NAMED: usize = 3;
pub const ROUTES_NAMED_MAX: usize = 10;
const PATH_CHARS: usize = 100;

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Outcomes {
    pub(super) succeeded: u64,
    pub(super) failed: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Tally {
    pub(super) all: Outcomes,
    pub(super) client_errors: u64,
    statuses: BTreeMap<u32, u64>,
    /// Those among `statuses` that the app has sent as 503 with `Retry-After`.
    retry_after: u64,
    /// Only the most frequent ones.
    pub(super) paths: BTreeMap<String, Outcomes>,
}

impl Outcomes {
    pub(super) fn plus(self, other: Outcomes) -> Outcomes {
        Outcomes { succeeded: self.succeeded + other.succeeded, failed: self.failed + other.failed }
    }

    pub(super) fn sum(all: impl Iterator<Item = Outcomes>) -> Outcomes {
        all.fold(Outcomes::default(), Outcomes::plus)
    }

    pub(super) fn total(self) -> u64 {
        self.succeeded + self.failed
    }

    /// The share of failures, in thousandths.
    pub(super) fn share(self) -> u64 {
        self.failed * 1000 / self.total().max(1)
    }
}

impl Tally {
    pub(super) fn of(report: &RouteResponses) -> Tally {
        let failures = report.failures.iter().filter(|one| (500..1000).contains(&one.status));
        let statuses = BTreeMap::from_iter(failures.map(|one| (one.status, u64::from(one.count))));
        let paths = report.paths.iter().take(REPORTED_PATHS_MAX).map(|one| {
            let plain = one.path.chars().map(|c| if is_shown(c) { c } else { '_' });
            (plain.take(PATH_CHARS).collect(), Outcomes { succeeded: one.succeeded.into(), failed: one.failed.into() })
        });
        Tally {
            all: Outcomes { succeeded: report.succeeded.into(), failed: statuses.values().sum() },
            client_errors: report.client_errors.into(),
            statuses,
            retry_after: report.retry_after.into(),
            paths: paths.collect(),
        }
    }

    /// Without static files and health checks. The statuses are those of all paths.
    pub(super) fn of_pages(report: &RouteResponses) -> Tally {
        let mut tally = Tally::of(report);
        tally.all = Outcomes { succeeded: report.pages_succeeded.into(), failed: report.pages_failed.into() };
        tally.paths.retain(|path, _| is_page(path));
        tally
    }

    /// The failures are requests that got no answer.
    pub(super) fn of_hang(all: Outcomes, paths: BTreeMap<String, Outcomes>) -> Tally {
        Tally { all, statuses: BTreeMap::from([(CLIENT_CLOSED.into(), all.failed)]), paths, ..Tally::default() }
    }

    pub(super) fn add(&mut self, other: &Tally) {
        self.all = self.all.plus(other.all);
        self.client_errors += other.client_errors;
        self.add_statuses(other, u64::MAX);
        for (path, outcomes) in &other.paths {
            match self.paths.get_mut(path) {
                Some(known) => *known = known.plus(*outcomes),
                None => _ = self.paths.insert(path.clone(), *outcomes),
            }
        }
    }

    /// Reports have no statuses by path. So for a path, each status counts at most as often as the path has failed.
    pub(super) fn add_statuses(&mut self, other: &Tally, at_most: u64) {
        for (status, count) in &other.statuses {
            *self.statuses.entry(*status).or_default() += at_most.min(*count);
        }
        self.retry_after += at_most.min(other.retry_after);
    }

    /// The statuses stay those of all paths.
    pub(super) fn remove(&mut self, path: &str) {
        let own = self.paths.remove(path).unwrap_or_default();
        self.all.succeeded = self.all.succeeded.saturating_sub(own.succeeded);
        self.all.failed = self.all.failed.saturating_sub(own.failed);
    }

    /// The one with the most failures.
    pub(super) fn worst_path(&self) -> Option<(&String, &Outcomes)> {
        self.paths.iter().max_by_key(|(_, outcomes)| outcomes.failed)
    }

    /// Keeps the busiest paths, so that the size does not depend on the number of nodes.
    pub(super) fn trim(&mut self) {
        if self.paths.len() > 2 * REPORTED_PATHS_MAX {
            let mut paths = Vec::from_iter(std::mem::take(&mut self.paths));
            paths.sort_by_key(|(_, outcomes)| Reverse(outcomes.total()));
            self.paths.extend(paths.into_iter().take(2 * REPORTED_PATHS_MAX));
        }
    }
}

/// Any visitor chooses a path, and messages put commands between backticks.
fn is_shown(c: char) -> bool {
    c.is_ascii_graphic() && c != '`'
}

/// Whether a path can be shown as it is, as all that a gateway has folded can.
pub(super) fn is_plain(path: &str) -> bool {
    path.len() <= PATH_CHARS && path.chars().all(is_shown)
}

/// The sum of these routes; `None` if there are none.
pub(super) fn figures<'a>(routes: impl Iterator<Item = (&'a String, Tally)>) -> Option<FailedRequests> {
    let (mut names, mut sum) = (Vec::new(), Tally::default());
    for (name, tally) in routes {
        names.push(name.clone());
        sum.add(&tally);
    }
    names.truncate(ROUTES_NAMED_MAX);
    (!names.is_empty()).then(|| FailedRequests {
        routes: names,
        failed: sum.all.failed,
        requests: sum.all.total(),
        is_of_paths: false,
        counted_under: None,
        has_retry_after: sum.retry_after * 2 > sum.statuses.values().sum::<u64>(),
        statuses: most_frequent(sum.statuses.into_iter()),
        paths: most_frequent(sum.paths.into_iter().map(|(path, outcomes)| (path, outcomes.failed))),
    })
}

fn most_frequent<T>(counts: impl Iterator<Item = (T, u64)>) -> Vec<T> {
    let mut counts = Vec::from_iter(counts.filter(|(_, count)| *count > 0));
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts.into_iter().take(NAMED).map(|(item, _)| item).collect()
}
