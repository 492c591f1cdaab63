//! Finds a route or a page that hangs: it used to answer promptly, and now keeps its clients waiting.
//!
//! Stalled requests alone prove nothing. Long polls end that way, and any visitor can ask for something slow and hang
//! up. So they count only on pages that have answered promptly, and only while the successes have all but ceased. Then
//! either several clients must be waiting, or nobody else gets a page and many of the usual successes are missing.
//!
//! A long poll answers promptly too while it has much to tell. So if other pages are served, or if a page has answered
//! late before, its clients must also give up, or wait longer than a poll is held.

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
/// A long poll is taken to be held for at least a minute and a report, and for at most the gateway's usual timeout.
const POLL_MS: (u64, u64) = (65_000, 300_000);
/// A single request that waits this long, while nobody is served, is more than a cold cache.
const ONE_STALL_MS: u64 = 35_000;
/// An answer after this time shows that a page holds its clients.
const HELD_MS: u64 = 15_000;
/// When a long poll goes quiet, all its clients stall at once, which is in fewer intervals than this.
const STALLING_INTERVALS: usize = 3;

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
    /// How long it last held its clients before it answered them.
    held_ms: Option<u64>,
    hang: Option<Box<Hang>>,
    /// Its service has been stopped since `last`.
    was_suspended: bool,
}

/// The time since a client was first kept waiting, for as long as successes are missing.
#[derive(Debug, Default)]
struct Hang {
    since: Time,
    /// Unlike `since`, this stays when the count starts again.
    first_wait: Time,
    release: Option<u64>,
    own: Outcomes,
    waiting: ClientSet,
    /// Somebody has got a page of the route in the meantime.
    has_served: bool,
    /// The intervals in which clients waited, and when the last one began.
    intervals: (usize, Time),
    /// The same for those in which further requests stalled.
    stalling: (usize, Time),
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
        // The first reports also cover the time before the hang.
        self.has_served |= now.served.count() > 0 && now.at.since_ms(self.first_wait) >= INTERVAL_MS;
        if now.waiting.count() > 0 {
            self.last_wait = (now.at, 0);
            count_interval(&mut self.intervals, now.at);
        }
        if now.own.failed > 0 {
            count_interval(&mut self.stalling, now.at);
        }
    }

    /// A request stalls only once, so clients that stall again and again have given up in between.
    fn have_clients_given_up(&self) -> bool {
        self.stalling.0 >= STALLING_INTERVALS && self.own.failed > self.waiting.count().into()
    }

    fn may_be_poll(&self, held_ms: Option<u64>, now: Time) -> bool {
        let longest_ms = (held_ms.unwrap_or(0) * 3 / 2).clamp(POLL_MS.0, POLL_MS.1);
        (self.has_served || held_ms.is_some())
            && !self.have_clients_given_up()
            && now.since_ms(self.first_wait) <= longest_ms
    }

    /// How long its clients have waited, if this report shows that they stayed and got a late answer.
    fn answered_after_ms(&self, now: &Reading) -> Option<u64> {
        let is_answered = now.own.succeeded > 0 && self.waiting.0 & now.served.0 != 0;
        let have_stayed = self.is_present(now.at) && !self.have_clients_given_up();
        Some(now.at.since_ms(self.first_wait)).filter(|ms| is_answered && have_stayed && *ms >= HELD_MS)
    }

    fn is_present(&self, now: Time) -> bool {
        now.since_ms(self.last_wait.0) < RECOVERED.1
    }

    fn is_recognised(&self) -> bool {
        self.is_incident || self.is_regression
    }

    fn has_several_clients(&self) -> bool {
        self.waiting.count() >= SEVERAL_CLIENTS
    }

    fn has(&self, needed: Evidence, usual_successes: u64) -> bool {
        let are_missing = usual_successes >= needed.missing;
        // One patient caller stalls only once, however many requests it would have made. So does one slow request.
        let has_lasted = self.last_wait.0.since_ms(self.first_wait) >= ONE_STALL_MS;
        let is_total = are_missing && has_lasted && !self.has_served && self.own.succeeded == 0;
        self.intervals.0 >= needed.intervals
            && self.own.failed >= if is_total { 1 } else { needed.stalled }
            && (self.has_several_clients() || are_missing)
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
        let hang = Hang { since: now, first_wait: now, own, last_wait: (now, 0), is_incident: true, ..Hang::default() };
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
        let was_suspended = std::mem::take(&mut self.was_suspended);
        let ms = self.last.replace(now.at).filter(|_| !was_suspended).map_or(INTERVAL_MS, |last| now.at.since_ms(last));
        if self.hang.is_none() {
            self.baseline_ms += ms;
            if may_hang && now.waiting.count() > 0 && now.own.succeeded * CEASED <= now.own.failed {
                let hang = Hang { since: now.at, first_wait: now.at, release: now.release, ..Hang::default() };
                self.hang = Some(Box::new(hang));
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
            self.held_ms = hang.answered_after_ms(now).or(self.held_ms);
            self.end_hang();
        } else if others_are_served {
            // The count starts again, but the clients are kept: on a page that hangs, more of them will come.
            self.baseline_ms += now.at.since_ms(hang.since);
            (hang.since, hang.intervals.0) = (now.at, 0);
        } else if now.waiting.count() > 0 && !hang.may_be_poll(self.held_ms, now.at) {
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
            if is_prompt && (history.held_ms.is_none() || history.is_recognised()) {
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
        // Only a page can be a long poll.
        self.route.held_ms = None;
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

    pub(super) fn suspend(&mut self) {
        for history in self.paths.values_mut().chain([&mut self.route]) {
            (history.hang, history.was_suspended) = (None, true);
        }
        self.last_failure = None;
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
        let is_new = |one: &History| one.hang.as_ref().is_some_and(|hang| hang.release == Some(release));
        self.paths.values().any(|one| one.held_ms.is_none() && is_new(one))
    }

    /// The pages that keep clients waiting now, even if that is no proof of a hang.
    pub(super) fn suspicion(&self, now: Time) -> Option<Tally> {
        let is_suspect = |one: &History, hang: &Hang| {
            let has_lasted = one.held_ms.is_none() && hang.intervals.0 >= FOR_REGRESSION.intervals;
            (has_lasted || hang.is_recognised()) && hang.own.failed > 0 && hang.last_wait.1 == 0 && hang.is_present(now)
        };
        let paths = BTreeMap::from_iter(self.paths.iter().filter_map(|(path, one)| {
            Some((path.clone(), one.hang.as_deref().filter(|hang| is_suspect(one, hang))?.own))
        }));
        (!paths.is_empty()).then(|| Tally::of_hang(Outcomes::sum(paths.values().copied()), paths))
    }

    /// Forgets what has begun to hang during a release that was rolled back.
    pub(super) fn forget(&mut self, release: u64) {
        for one in self.paths.values_mut().chain([&mut self.route]) {
            one.hang.take_if(|hang| hang.release == Some(release));
        }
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

fn count_interval((count, last): &mut (usize, Time), now: Time) {
    if *count == 0 || now.since_ms(*last) >= INTERVAL_MS {
        (*count, *last) = (*count + 1, now);
    }
}

/// Only while nothing has succeeded since a client last waited.
fn is_regression_of(hang: &Hang, release: u64) -> bool {
    hang.is_regression && hang.release == Some(release) && hang.last_wait.1 == 0
}
