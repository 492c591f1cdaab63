//! Finds a route or a page that hangs: it used to answer promptly, and now keeps its clients waiting.
//!
//! Stalled requests alone prove nothing. Long polls end that way, and any visitor can ask for something slow and hang
//! up. So they count only on pages that have answered promptly, and only while the successes have all but ceased. Then
//! either several clients must be waiting, or nobody else gets a page and many of the usual successes are missing.

use proto_model::load::{PathStalls, RouteResponses, is_page};
use proto_model::revision::Time;
use proto_model::route::traffic::ClientSet;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::path::{PATH_SILENCE_MS, REMEMBERED_MS, WORKED};
use super::paths::{NEWCOMERS, PATHS_REMEMBERED_MAX};
use super::tally::{Outcomes, Tally, is_plain};
use super::window::INTERVAL_MS;
use crate::model::FailedRequests;

/// One client may have both an IPv4 and an IPv6 address.
const SEVERAL_CLIENTS: u32 = 3;
/// The baseline is halved when it has this many successes, over this time. It is short, so that it follows a site into
/// the night.
const BASELINE: (u64, u64) = (40, 120_000);
/// A page answers promptly if it has this many successes for each stalled request.
const PROMPT: u64 = 5;
/// A hang goes on while both the stalled requests and the usual successes are this many times its successes.
const CEASED: u64 = 4;
/// A hang has ended after this many successes, and this time, without a client that waits.
const RECOVERED: (u64, u64) = (3, 10_000);

/// How much must have hung.
#[derive(Debug, Clone, Copy)]
struct Evidence {
    intervals: usize,
    stalled: u64,
    /// The usual successes that must be missing, unless several clients wait.
    missing: u64,
}

/// About 40 seconds, as for other failures.
const FOR_INCIDENT: Evidence = Evidence { intervals: 8, stalled: 3, missing: 60 };
/// Updates are rare, so chance has fewer tries in them. The third interval lets a new task warm up.
const FOR_REGRESSION: Evidence = Evidence { intervals: 3, stalled: 2, missing: 15 };

#[derive(Debug, Default)]
pub(super) struct HangWatch {
    /// All pages together, with only the stalls of the prompt ones.
    route: History,
    paths: BTreeMap<String, History>,
    /// When a client last waited in a hang that has been recognised.
    pub(super) last_failure: Option<Time>,
}

/// What the route or one page has had in one report.
#[derive(Debug, Clone, Copy)]
struct Reading {
    at: Time,
    /// The one that is being rolled out.
    release: Option<u64>,
    /// The stalled requests are the failures.
    own: Outcomes,
    waiting: ClientSet,
    /// Those who have got any page of the route.
    served: ClientSet,
}

#[derive(Debug, Default)]
struct History {
    baseline: Outcomes,
    baseline_ms: u64,
    last: Option<Time>,
    hang: Option<Box<Hang>>,
}

/// The time since a client was first kept waiting, for as long as successes are missing.
#[derive(Debug, Default)]
struct Hang {
    since: Time,
    release: Option<u64>,
    own: Outcomes,
    waiting: ClientSet,
    /// The intervals in which clients waited, and when the last one began.
    intervals: (usize, Time),
    /// When a client last waited, and the successes since then.
    last_wait: (Time, u64),
    is_incident: bool,
    is_regression: bool,
}

impl Hang {
    fn add(&mut self, now: &Reading) {
        self.own = self.own.plus(now.own);
        self.waiting.add(now.waiting);
        self.last_wait.1 += now.own.succeeded;
        if now.waiting.count() > 0 {
            self.last_wait = (now.at, 0);
            if self.intervals.0 == 0 || now.at.since_ms(self.intervals.1) >= INTERVAL_MS {
                self.intervals = (self.intervals.0 + 1, now.at);
            }
        }
    }

    fn is_recognised(&self) -> bool {
        self.is_incident || self.is_regression
    }

    fn has_several_clients(&self) -> bool {
        self.waiting.count() >= SEVERAL_CLIENTS
    }

    fn has(&self, needed: Evidence, usual_successes: u64) -> bool {
        self.intervals.0 >= needed.intervals
            && self.own.failed >= needed.stalled
            && (self.has_several_clients() || usual_successes >= needed.missing)
    }

    /// One slow request before an update must not hide what the new release does.
    fn is_stray(&self, now: &Reading) -> bool {
        now.release.is_some_and(|release| self.release != Some(release))
            && self.own.failed < FOR_REGRESSION.stalled
            && now.at.since_ms(self.last_wait.0) >= RECOVERED.1
    }
}

impl History {
    /// For a hang that an earlier leader has found.
    fn hanging(stalled: u64, now: Time) -> History {
        let own = Outcomes { succeeded: 0, failed: stalled.clamp(1, u32::MAX.into()) };
        let hang = Hang { since: now, own, last_wait: (now, 0), is_incident: true, ..Hang::default() };
        History { last: Some(now), hang: Some(Box::new(hang)), ..History::default() }
    }

    fn has_worked(&self) -> bool {
        self.baseline.succeeded >= WORKED.0 && self.baseline_ms >= WORKED.1
    }

    fn is_prompt(&self) -> bool {
        self.hang.is_some() || self.has_worked() && self.baseline.failed * PROMPT <= self.baseline.succeeded
    }

    fn is_recognised(&self) -> bool {
        self.hang.as_deref().is_some_and(Hang::is_recognised)
    }

    fn add(&mut self, now: &Reading, may_hang: bool) {
        self.expire(now.at);
        if self.hang.as_ref().is_some_and(|hang| !hang.is_recognised() && hang.is_stray(now)) {
            self.end_hang();
        }
        // Its first report covers some time too.
        let ms = self.last.replace(now.at).map_or(INTERVAL_MS, |last| now.at.since_ms(last));
        if self.hang.is_none() {
            self.baseline_ms += ms;
            if may_hang && now.waiting.count() > 0 && now.own.succeeded * CEASED <= now.own.failed {
                self.hang = Some(Box::new(Hang { since: now.at, release: now.release, ..Hang::default() }));
            }
        }
        match &mut self.hang {
            Some(hang) => hang.add(now),
            None => self.baseline = self.baseline.plus(now.own),
        }
        self.judge(now);
        if self.hang.is_none() && self.baseline.total() >= BASELINE.0 && self.baseline_ms >= BASELINE.1 {
            self.baseline = Outcomes { succeeded: self.baseline.succeeded / 2, failed: self.baseline.failed / 2 };
            self.baseline_ms /= 2;
        }
    }

    fn judge(&mut self, now: &Reading) {
        let Some(hang) = &mut self.hang else { return };
        let usual = self.baseline.succeeded.saturating_mul(now.at.since_ms(hang.since)) / self.baseline_ms.max(1);
        let successes_go_on = hang.own.succeeded * CEASED > hang.own.failed
            || !hang.is_recognised() && hang.intervals.0 > 1 && hang.own.succeeded * CEASED > usual;
        let has_recovered = hang.last_wait.1 >= RECOVERED.0 && now.at.since_ms(hang.last_wait.0) >= RECOVERED.1;
        let others_are_served =
            !hang.is_recognised() && !hang.has_several_clients() && !hang.waiting.includes(now.served);
        if successes_go_on || has_recovered || others_are_served && now.own.succeeded > 0 {
            self.end_hang();
        } else if others_are_served {
            // The count starts again, but the clients are kept: on a page that hangs, more of them will come.
            self.baseline_ms += now.at.since_ms(hang.since);
            (hang.since, hang.intervals.0) = (now.at, 0);
        } else if now.waiting.count() > 0 {
            hang.is_incident |= hang.has(FOR_INCIDENT, usual);
            hang.is_regression |= hang.release.is_some() && hang.has(FOR_REGRESSION, usual);
        }
    }

    /// The time in which it hung says nothing about its usual traffic.
    fn end_hang(&mut self) {
        if let Some(hang) = self.hang.take().filter(|hang| !hang.is_recognised()) {
            self.baseline = self.baseline.plus(hang.own);
            self.baseline_ms += self.last.map_or(0, |last| last.since_ms(hang.since));
        }
    }

    /// Returns whether it is still worth remembering.
    fn expire(&mut self, now: Time) -> bool {
        if self.hang.as_ref().is_some_and(|hang| now.since_ms(hang.last_wait.0) >= PATH_SILENCE_MS) {
            self.end_hang();
        }
        let remembered_ms = if self.has_worked() { REMEMBERED_MS.0 } else { REMEMBERED_MS.1 };
        self.last.is_some_and(|last| now.since_ms(last) < remembered_ms)
    }
}

impl HangWatch {
    /// Takes over an incident that an earlier leader has begun.
    pub(super) fn resume(&mut self, open: &FailedRequests, now: Time) {
        let each = open.failed / open.paths.len().max(1) as u64;
        self.paths.extend(open.paths.iter().map(|path| (path.clone(), History::hanging(each, now))));
        if !open.is_of_paths {
            self.route = History::hanging(open.failed, now);
        }
    }

    pub(super) fn add(&mut self, report: &RouteResponses, release: Option<u64>, at: Time) {
        let (own, waiting, served) = (Outcomes::default(), ClientSet::default(), ClientSet(report.served_clients));
        let idle = Reading { at, release, own, waiting, served };
        let mut readings = BTreeMap::new();
        for one in report.paths.iter().take(PATHS_REMEMBERED_MAX).filter(|one| one.succeeded > 0) {
            if !self.paths.contains_key(&one.path) && is_plain(&one.path) && is_page(&one.path) {
                self.paths.insert(one.path.clone(), History::default());
            }
            readings.entry(&one.path).or_insert(idle).own.succeeded = one.succeeded.into();
        }
        for PathStalls { path, count, clients } in report.stalls.iter().take(PATHS_REMEMBERED_MAX) {
            let reading = readings.entry(path).or_insert(idle);
            (reading.own.failed, reading.waiting) = ((*count).into(), ClientSet(*clients));
        }
        let mut of_route = Reading { own: Outcomes { succeeded: report.pages_succeeded.into(), failed: 0 }, ..idle };
        for (path, history) in &mut self.paths {
            // Other clients' pages matter also in a report that lacks this one.
            let Some(reading) = readings.get(path).or(history.hang.as_ref().map(|_| &idle)) else { continue };
            let is_prompt = history.is_prompt();
            history.add(reading, is_prompt);
            if is_prompt {
                of_route.own.failed += reading.own.failed;
                of_route.waiting.add(reading.waiting);
            }
            if reading.waiting.count() > 0 && history.is_recognised() {
                self.last_failure = Some(at);
            }
        }
        self.add_to_route(&of_route);
        if self.paths.len() > PATHS_REMEMBERED_MAX {
            self.trim();
        }
    }

    fn add_to_route(&mut self, now: &Reading) {
        let has_hung = self.route.is_recognised();
        self.route.add(now, true);
        if self.route.is_recognised() && now.waiting.count() > 0 {
            self.last_failure = Some(now.at);
        } else if has_hung && !self.route.is_recognised() {
            // Otherwise a rare page would keep the incident open until somebody asks for it.
            let is_past = |hang: &Hang| now.at.since_ms(hang.last_wait.0) >= INTERVAL_MS || now.waiting.count() == 0;
            self.paths.values_mut().for_each(|one| _ = one.hang.take_if(|hang| is_past(hang)));
        }
    }

    fn trim(&mut self) {
        let mut kept = Vec::from_iter(std::mem::take(&mut self.paths));
        kept.sort_by_key(|(_, one)| Reverse((one.is_recognised(), one.has_worked(), one.last)));
        let mut newcomers = kept.split_off(PATHS_REMEMBERED_MAX - NEWCOMERS);
        newcomers.retain(|(_, one)| !one.has_worked());
        newcomers.sort_by_key(|(_, one)| Reverse((one.baseline.succeeded, one.last)));
        self.paths.extend(kept.into_iter().chain(newcomers.into_iter().take(NEWCOMERS)));
    }

    pub(super) fn expire(&mut self, now: Time) {
        self.route.expire(now);
        self.paths.retain(|_, history| history.expire(now));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// If the route hangs: since when, and its requests since then.
    pub(super) fn failure(&self) -> Option<(Time, Tally)> {
        self.of_route(|hang| hang.is_incident)
    }

    pub(super) fn failure_of_paths(&self) -> Option<(Time, Tally)> {
        self.of_paths(|hang| hang.is_incident)
    }

    /// The route's requests, if it has begun to hang during this release.
    pub(super) fn regression(&self, release: u64) -> Option<Tally> {
        self.of_route(|hang| is_regression_of(hang, release)).map(|(_, tally)| tally)
    }

    pub(super) fn regression_of_paths(&self, release: u64) -> Option<Tally> {
        self.of_paths(|hang| is_regression_of(hang, release)).map(|(_, tally)| tally)
    }

    /// Whether more reports may show that something has begun to hang during this release.
    pub(super) fn may_show_regression(&self, release: u64) -> bool {
        self.hanging_paths().any(|(_, hang)| hang.release == Some(release))
    }

    fn hanging_paths(&self) -> impl Iterator<Item = (&String, &Hang)> {
        self.paths.iter().filter_map(|(path, one)| Some((path, one.hang.as_deref()?)))
    }

    fn of_route(&self, is_wanted: impl Fn(&Hang) -> bool) -> Option<(Time, Tally)> {
        let hang = self.route.hang.as_deref().filter(|hang| is_wanted(hang))?;
        let paths = self.hanging_paths().map(|(path, hang)| (path.clone(), hang.own));
        Some((hang.since, Tally::of_hang(hang.own, paths.collect())))
    }

    fn of_paths(&self, is_wanted: impl Fn(&Hang) -> bool) -> Option<(Time, Tally)> {
        let wanted = Vec::from_iter(self.hanging_paths().filter(|(_, hang)| is_wanted(hang)));
        let since = wanted.iter().map(|(_, hang)| hang.since).min()?;
        let paths = BTreeMap::from_iter(wanted.into_iter().map(|(path, hang)| (path.clone(), hang.own)));
        Some((since, Tally::of_hang(Outcomes::sum(paths.values().copied()), paths)))
    }
}

/// Only while nothing has succeeded since a client last waited.
fn is_regression_of(hang: &Hang, release: u64) -> bool {
    hang.is_regression && hang.release == Some(release) && hang.last_wait.1 == 0
}
