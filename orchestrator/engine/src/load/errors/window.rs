//! The recent responses of one route across all nodes, and whether they mean that the route fails.
//!
//! The window holds the last intervals in which there were requests: a minute of a busy route, and more of a quiet one.
//! All shares and thresholds are in thousandths.

use proto_model::revision::Time;
use std::collections::BTreeMap;

use super::tally::{Outcomes, Tally};

/// A little less than the time between two reports of a node.
pub(super) const INTERVAL_MS: u64 = 4_500;
/// The window has at least this many intervals, and this many responses, unless they are too old.
pub(super) const INTERVALS: usize = 12;
const RESPONSES: u64 = 50;
const FORGOTTEN_AFTER_MS: u64 = 900_000;
/// The paths that are remembered to have worked.
const WORKING_PATHS: usize = 32;
/// A scanner asks for a path less often than this.
pub(super) const REPEATED: u64 = 3;
/// A route has recovered when this many failures were to be expected, and have not come.
const SPARED_FAILURES: u64 = 15;
/// A page with this many failures, and this share of the requests for pages, is the main one even if it never worked.
const DOMINANT: (u64, u64) = (100, 900);
/// The responses before an update that its own are compared with.
const BASELINE_RESPONSES: u64 = 20;

/// How much must have failed.
#[derive(Debug, Clone, Copy)]
struct Evidence {
    failures: u64,
    intervals: usize,
}

/// About 40 seconds, which is longer than a failover or a restart.
const FOR_INCIDENT: Evidence = Evidence { failures: 10, intervals: 8 };
/// On a quiet site, eight visits in a row sometimes go to the one URL that is broken.
const FOR_ONE_PATH: Evidence = Evidence { failures: 10, intervals: INTERVALS };
const FOR_REGRESSION: Evidence = Evidence { failures: 5, intervals: 2 };
const TO_GO_ON: Evidence = Evidence { failures: 1, intervals: 1 };

#[derive(Debug, Clone)]
struct Interval {
    at: Time,
    tally: Tally,
}

#[derive(Debug, Clone, Default)]
pub(super) struct RouteWindow {
    pub(super) threshold: u64,
    /// Static files and health checks are left out.
    has_only_pages: bool,
    /// Oldest first.
    intervals: Vec<Interval>,
    /// When each path last had only successes.
    worked: BTreeMap<String, Time>,
    /// Since when each path of the window has had failures in every report.
    failing: BTreeMap<String, Time>,
    /// The page that got two thirds of the requests while the route last worked, such as an API's only endpoint. It is
    /// never taken for one broken URL among healthy ones.
    pub(super) main_page: Option<String>,
    /// When the latest update began to get requests, and the share that failed before.
    update: (Time, u64),
}

impl RouteWindow {
    pub(super) fn of_pages() -> RouteWindow {
        RouteWindow { has_only_pages: true, ..RouteWindow::default() }
    }

    pub(super) fn add(&mut self, tally: &Tally, now: Time) {
        self.expire(now);
        let is_over = |last: &Interval| now.since_ms(last.at) >= INTERVAL_MS || last.at < self.update.0;
        if tally.all.total() > 0 && self.intervals.last().is_none_or(is_over) {
            self.note_main_page();
            while self.intervals.len() >= INTERVALS && outcomes(&self.intervals[1..]).total() >= RESPONSES {
                self.intervals.remove(0);
            }
            self.failing.retain(|path, _| self.intervals.iter().any(|one| one.tally.paths.contains_key(path)));
            self.intervals.push(Interval { at: now, tally: Tally::default() });
        }
        self.note_paths(tally, now);
        if let Some(last) = self.intervals.last_mut() {
            last.tally.add(tally);
            last.tally.trim();
        }
    }

    fn note_main_page(&mut self) {
        let (all, is_working) = (outcomes(&self.intervals), self.last_failing_interval().is_none());
        if !self.has_only_pages || all.total() < RESPONSES {
            return;
        }
        let of = |path: &str| Outcomes::sum(self.intervals.iter().filter_map(|one| one.tally.paths.get(path).copied()));
        let is_most = |requests: u64| requests * 3 >= all.total() * 2;
        let is_main = |path: &&String| match is_working {
            true => is_most(of(path).succeeded),
            false => of(path).failed >= DOMINANT.0.max(all.total() * DOMINANT.1 / 1000),
        };
        // While it fails, visitors may ask for it less often, so it takes more to lose the rank than to gain it.
        let stays = |path: &&String| !is_working && !is_most(all.succeeded.saturating_sub(of(path).succeeded));
        let latest = self.intervals.last().into_iter().flat_map(|interval| interval.tally.paths.keys());
        let known = self.main_page.iter();
        self.main_page = known.clone().chain(latest).find(is_main).or(known.clone().find(stays)).cloned();
    }

    fn note_paths(&mut self, tally: &Tally, now: Time) {
        for (path, outcomes) in &tally.paths {
            if outcomes.failed == 0 {
                self.worked.insert(path.clone(), now);
                self.failing.remove(path);
            } else if tally.all.failed > 0 {
                self.failing.entry(path.clone()).or_insert(now);
            }
        }
        while self.worked.len() > WORKING_PATHS
            && let Some(oldest) = self.worked.iter().min_by_key(|(_, at)| **at).map(|(path, _)| path.clone())
        {
            self.worked.remove(&oldest);
        }
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.intervals.retain(|interval| now.since_ms(interval.at) < FORGOTTEN_AFTER_MS);
        self.worked.retain(|_, at| now.since_ms(*at) < FORGOTTEN_AFTER_MS);
    }

    /// The failures of an incident that has ended must not begin the next one.
    pub(super) fn forget_failures(&mut self) {
        let last = self.intervals.iter().rposition(|interval| interval.tally.all.failed > 0);
        self.intervals.drain(..last.map_or(0, |last| last + 1));
    }

    pub(super) fn last_response(&self) -> Option<Time> {
        self.intervals.last().map(|interval| interval.at)
    }

    /// The last interval in which a notable share failed.
    pub(super) fn last_failing_interval(&self) -> Option<Time> {
        self.intervals.iter().rfind(|one| one.tally.all.share() >= self.threshold / 2).map(|one| one.at)
    }

    /// If the route fails: since when, and its responses since then.
    pub(super) fn failure(&self) -> Option<(Time, Tally)> {
        let found = self.failure_of_all_paths()?;
        // Its failures would put the start too early, and make a short outage look like a long one.
        match self.long_broken_path(&found.1) {
            Some(path) => self.without(path).failure_of_all_paths(),
            None => Some(found),
        }
    }

    /// The one path that has failed since before this window, while others worked.
    fn long_broken_path(&self, sum: &Tally) -> Option<&String> {
        let first = self.intervals.first()?.at;
        let mut old = self.failing.iter().filter(|(_, since)| **since < first).map(|(path, _)| path);
        let path = old.next().filter(|_| old.next().is_none())?;
        self.other_paths_work(path, sum).then_some(path)
    }

    fn without(&self, path: &str) -> RouteWindow {
        let mut rest = self.clone();
        rest.intervals.iter_mut().for_each(|interval| interval.tally.remove(path));
        rest.intervals.retain(|interval| interval.tally.all.total() > 0);
        rest
    }

    fn failure_of_all_paths(&self) -> Option<(Time, Tally)> {
        let since_onset = self.since_onset();
        let tally = self.tally_if_failing(since_onset, self.threshold, FOR_INCIDENT).filter(|_| self.fails_now())?;
        if self.may_be_one_of_several(&tally) {
            self.tally_if_failing(since_onset, self.threshold, FOR_ONE_PATH)?;
        }
        Some((since_onset.first()?.at, tally))
    }

    /// Whether only one path fails, and several others worked when they were last requested.
    fn may_be_one_of_several(&self, sum: &Tally) -> bool {
        sum.worst_path().is_some_and(|(worst, own)| {
            sum.all.failed.saturating_sub(own.failed) < REPEATED
                && self.main_page.as_ref() != Some(worst)
                && self.worked.keys().filter(|path| *path != worst).count() >= 2
        })
    }

    fn fails_now(&self) -> bool {
        self.last_failing_interval() == self.last_response()
    }

    /// The end of the window in which failures most exceed half their mean share. A stray earlier one is left out.
    fn since_onset(&self) -> &[Interval] {
        let level = outcomes(&self.intervals).share() / 2;
        let ends = (0..self.intervals.len()).map(|first| &self.intervals[first..]);
        let excess = |sum: Outcomes| (sum.failed * 1000).saturating_sub(sum.total() * level);
        ends.max_by_key(|end| excess(outcomes(end))).unwrap_or_default()
    }

    /// Whether a route that has failed with this share is shown to work again.
    pub(super) fn has_recovered(&self, share: u64) -> bool {
        let clean = self.intervals.rsplit(|one| one.tally.all.share() >= self.threshold / 4).next().unwrap_or_default();
        let expected_failures = outcomes(clean).total() * share / 1000;
        clean.len() >= 3 && expected_failures >= SPARED_FAILURES
            || self.intervals.len() >= INTERVALS
                && self.tally_if_failing(&self.intervals, self.threshold / 4, TO_GO_ON).is_none()
    }

    pub(super) fn begin_update(&mut self, now: Time) {
        self.expire(now);
        let mut ends = (0..self.intervals.len()).rev().map(|first| outcomes(&self.intervals[first..]));
        // Errors that began just before the update are not its fault either.
        let enough = ends.find(|sum| sum.total() >= BASELINE_RESPONSES || sum.failed >= REPEATED);
        self.update = (now, enough.unwrap_or_else(|| outcomes(&self.intervals)).share());
    }

    /// Counts the same update again. Its own failures so far must not become the share before it.
    pub(super) fn resume_update(&mut self, now: Time) {
        self.update.0 = now;
    }

    /// Forgets the responses of the latest update, which had been rolled back by `until`.
    pub(super) fn forget_update(&mut self, until: Time) {
        self.intervals.retain(|interval| !(self.update.0..=until).contains(&interval.at));
    }

    /// The responses since the update began, if the route fails now, however it did before.
    pub(super) fn failure_since_update(&self) -> Option<Tally> {
        self.failing_since_update(self.threshold)
    }

    fn since_update(&self) -> &[Interval] {
        &self.intervals[self.intervals.partition_point(|interval| interval.at < self.update.0)..]
    }

    fn regression_threshold(&self) -> u64 {
        self.threshold + self.update.1 * 3 / 2
    }

    /// The responses since the update began, if far more of them fail than before.
    pub(super) fn regression(&self) -> Option<Tally> {
        self.failing_since_update(self.regression_threshold())
    }

    fn failing_since_update(&self, threshold: u64) -> Option<Tally> {
        self.tally_if_failing(self.since_update(), threshold, FOR_REGRESSION)
            .filter(|_| self.fails_now() && !self.known_paths_still_work())
    }

    /// Whether the paths that are known to have worked still do since the update. Any visitor can ask for others, which
    /// may always have been broken.
    fn known_paths_still_work(&self) -> bool {
        let paths = self.since_update().iter().skip(1).flat_map(|interval| &interval.tally.paths);
        let known = paths.filter(|(path, own)| own.succeeded > 0 || self.worked.contains_key(*path));
        let known = Outcomes::sum(known.map(|(_, own)| *own));
        known.succeeded > 0 && known.share() < self.threshold / 2
    }

    /// Whether more responses may show a rise.
    pub(super) fn may_show_regression(&self) -> bool {
        outcomes(self.since_update()).share() >= self.update.1 + self.threshold / 4
    }

    /// Whether there are enough responses since the update began. The first interval also has earlier ones.
    pub(super) fn has_enough_responses_since_update(&self) -> bool {
        outcomes(self.since_update().get(1..).unwrap_or_default()).total() >= BASELINE_RESPONSES
    }

    /// The sum of the intervals, if it shows that the route fails.
    fn tally_if_failing(&self, intervals: &[Interval], threshold: u64, needed: Evidence) -> Option<Tally> {
        let all = outcomes(intervals);
        // The share during the typical failure. Stray failures around a short outage are far below it.
        let typical =
            intervals.iter().map(|one| one.tally.all.failed * one.tally.all.share()).sum::<u64>() / all.failed.max(1);
        let bad = intervals.iter().filter(|one| one.tally.all.share() >= typical / 2);
        if all.failed < needed.failures || all.share() < threshold || bad.count() < needed.intervals {
            return None;
        }
        let mut sum = Tally::default();
        intervals.iter().for_each(|interval| sum.add(&interval.tally));
        (!self.are_failures_isolated(&sum, threshold, needed)).then_some(sum)
    }

    /// Whether the route as a whole works although this path fails.
    fn other_paths_work(&self, path: &String, sum: &Tally) -> bool {
        let own = sum.paths.get(path).copied().unwrap_or_default();
        // A path that last worked before the failures began may be broken too. A single one may be a health check's.
        let began = self.failing.get(path).map_or(Time(0), |since| since.after_ms(INTERVAL_MS));
        let still_working = self.worked.iter().filter(|(other, at)| *other != path && **at > began).count();
        let other_successes = sum.all.succeeded.saturating_sub(own.succeeded);
        let enough = if self.has_only_pages { 1 } else { 2 };
        let others_work = still_working >= enough || other_successes * 4 >= sum.all.total();
        others_work && self.main_page.as_ref() != Some(path)
    }

    /// Whether one broken path among healthy ones, or the paths that a scanner has made up, explain the failures.
    fn are_failures_isolated(&self, sum: &Tally, threshold: u64, needed: Evidence) -> bool {
        let Some((worst, _)) = sum.worst_path() else { return false };
        let others_work = self.other_paths_work(worst, sum);
        let is_scanned = sum.client_errors > sum.all.failed;
        let is_real = |path: &String, own: &Outcomes| {
            // Folding makes one path of many that a scanner has made up.
            let may_be_many = is_scanned && own.succeeded == 0 && path.starts_with("/:id");
            own.total() >= REPEATED && !may_be_many || self.worked.contains_key(path)
        };
        let counted = sum.paths.iter().filter(|(path, own)| is_real(path, own) && !(others_work && *path == worst));
        let rest = Outcomes::sum(counted.map(|(_, outcomes)| *outcomes));
        (others_work || is_scanned) && (rest.failed < needed.failures * 3 / 4 || rest.share() < threshold * 3 / 4)
    }
}

fn outcomes(intervals: &[Interval]) -> Outcomes {
    Outcomes::sum(intervals.iter().map(|interval| interval.tally.all))
}
