//! Remembers which pages of a route have worked, so that one that breaks is found while the route as a whole works.

use proto_model::load::{RouteResponses, is_page};
use proto_model::revision::Time;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::path::{PathHistory, Reading};
use super::tally::{Outcomes, Tally, is_plain};

/// Of one route. A path takes about 200 bytes.
pub const PATHS_REMEMBERED_MAX: usize = 128;
/// The places of paths that have not yet been seen to work. So a crawler's paths replace only one another.
pub(super) const NEWCOMERS: usize = 32;

#[derive(Debug, Default)]
pub(super) struct PathWatch {
    paths: BTreeMap<String, PathHistory>,
    /// All successes of the route so far.
    successes: u64,
    /// When a broken path last failed.
    pub(super) last_failure: Option<Time>,
}

impl PathWatch {
    /// Takes over the broken paths of an incident that an earlier leader has begun.
    pub(super) fn resume(&mut self, broken: &[String], now: Time) {
        let now = Reading { at: now, successes: self.successes, ..Reading::default() };
        self.paths.extend(broken.iter().map(|path| (path.clone(), PathHistory::broken(now))));
    }

    /// `tally` is that of `report`.
    pub(super) fn add(
        &mut self,
        report: &RouteResponses,
        tally: &Tally,
        threshold: u64,
        release: Option<u64>,
        at: Time,
    ) {
        let before = Reading { at, successes: self.successes, threshold, release };
        self.successes += u64::from(report.succeeded);
        let now = Reading { successes: self.successes, ..before };
        for one in report.paths.iter().take(PATHS_REMEMBERED_MAX) {
            if one.succeeded > 0 && !self.paths.contains_key(&one.path) && is_plain(&one.path) && is_page(&one.path) {
                self.paths.insert(one.path.clone(), PathHistory::new(before));
            }
            let Some(history) = self.paths.get_mut(&one.path) else { continue };
            history.add(Outcomes { succeeded: one.succeeded.into(), failed: one.failed.into() }, tally, now);
            if history.fails_now() {
                self.last_failure = Some(at);
            }
        }
        if self.paths.len() > PATHS_REMEMBERED_MAX {
            self.trim();
        }
    }

    fn trim(&mut self) {
        let mut kept = Vec::from_iter(std::mem::take(&mut self.paths));
        kept.sort_by_key(|(_, one)| Reverse((one.is_broken(), one.has_worked(), one.last_response())));
        let mut newcomers = kept.split_off(PATHS_REMEMBERED_MAX - NEWCOMERS);
        newcomers.retain(|(_, one)| !one.has_worked());
        newcomers.sort_by_key(|(_, one)| Reverse(one.successes()));
        self.paths.extend(kept.into_iter().chain(newcomers.into_iter().take(NEWCOMERS)));
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.paths.retain(|_, history| history.expire(now));
    }

    pub(super) fn suspend(&mut self) {
        self.paths.values_mut().for_each(PathHistory::suspend);
        self.last_failure = None;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    pub(super) fn is_broken(&self, path: &str) -> bool {
        self.paths.get(path).is_some_and(PathHistory::is_broken)
    }

    /// If some paths have been broken for long enough: since when, and their responses since then.
    pub(super) fn failure(&self) -> Option<(Time, Tally)> {
        self.sum(PathHistory::is_incident)
    }

    /// The responses of the paths that have broken during this release.
    pub(super) fn regression(&self, release: u64) -> Option<Tally> {
        self.sum(|one| one.fails_now() && one.has_failed_since(release)).map(|(_, tally)| tally)
    }

    /// Whether more responses may show that a path has broken during this release.
    pub(super) fn may_show_regression(&self, release: u64) -> bool {
        self.paths.values().any(|one| one.has_failed_since(release))
    }

    fn sum(&self, is_wanted: impl Fn(&PathHistory) -> bool) -> Option<(Time, Tally)> {
        let wanted = self.paths.iter().filter(|(_, one)| is_wanted(one));
        wanted.filter_map(|(path, one)| one.failure(path)).reduce(|(first, mut sum), (since, tally)| {
            sum.add(&tally);
            (first.min(since), sum)
        })
    }
}
