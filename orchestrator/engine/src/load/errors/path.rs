//! The history of one path, and whether it is broken: it has worked, and failures have replaced its successes.
//!
//! Failures alone prove nothing, since any visitor can add them with a bad query or id. But no visitor can take away
//! the successes of others. So a path is broken only when so many of its usual successes are missing that chance cannot
//! explain it, both for the time that has passed and for the route's other traffic. The first holds against a flood of
//! other requests, and the second against a quiet night or a gateway that is away.

use proto_model::revision::Time;

use super::tally::{Outcomes, Tally};
use super::window::{INTERVAL_MS, INTERVALS, REPEATED};

/// A path has worked when it has had this many successes, over this time.
pub(super) const WORKED: (u64, u64) = (10, 15_000);
/// The baseline is halved when it has this many successes, over this time.
const BASELINE: (u64, u64) = (1_000, 600_000);
/// How long a path that is not requested is remembered, if it has worked and if not.
pub(super) const REMEMBERED_MS: (u64, u64) = (7 * 86_400_000, 3_600_000);
/// Failures are forgotten this long after the last one.
pub(super) const PATH_SILENCE_MS: u64 = 600_000;
/// A broken path has had at least this many.
const FAILURES: u64 = 5;
/// The logarithm of the likelihood ratio that a broken path needs, which is about the number of missing successes.
const EVIDENCE: f64 = 20.0;
/// Updates are rare, so chance has fewer tries in them.
const EVIDENCE_IN_UPDATE: f64 = 12.0;
/// A path has recovered when this many failures were to be expected, over this time, and have not come.
const SPARED: (u64, u64) = (10, 10_000);

#[derive(Debug, Clone, Copy, Default)]
struct Period {
    ms: u64,
    own: Outcomes,
    /// The successes of the route's other paths.
    others: u64,
}

/// A route at the time of a report.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Reading {
    pub(super) at: Time,
    /// All its successes so far.
    pub(super) successes: u64,
    /// In thousandths.
    pub(super) threshold: u64,
    /// The one that is being rolled out.
    pub(super) release: Option<u64>,
}

#[derive(Debug)]
pub(super) struct PathHistory {
    baseline: Period,
    /// Of the last report with this path.
    last: Reading,
    run: Option<Box<FailureRun>>,
    /// Its service has been stopped since `last`, so the time in between says nothing about its traffic.
    was_suspended: bool,
}

/// The time since a failure, for as long as successes are missing.
#[derive(Debug, Default)]
struct FailureRun {
    since: Time,
    release: Option<u64>,
    period: Period,
    /// Only for the statuses.
    failures: Tally,
    /// The intervals with failures, and when the last one began.
    intervals: (usize, Time),
    /// The end of `period` that has had no notable failures.
    clean: Period,
    is_broken: bool,
}

impl Period {
    fn add(&mut self, other: Period) {
        *self = Period { ms: self.ms + other.ms, own: self.own.plus(other.own), others: self.others + other.others };
    }

    fn halve(&mut self) {
        let own = Outcomes { succeeded: self.own.succeeded / 2, failed: self.own.failed / 2 };
        *self = Period { ms: self.ms / 2, own, others: self.others / 2 };
    }

    /// How sure it is that successes have become rarer than in `baseline`; `None` unless a third of them are missing.
    fn evidence_of_drop(&self, baseline: &Period) -> Option<f64> {
        let (before, after) = (baseline.own.succeeded as f64, self.own.succeeded as f64);
        let by = |earlier: u64, later: u64| {
            let (earlier, later) = (earlier as f64, later as f64);
            (3.0 * after * earlier < 2.0 * before * later)
                .then(|| log_likelihood_ratio([before, earlier, after, later]))
        };
        Some(by(baseline.ms, self.ms)?.min(by(baseline.others, self.others)?))
    }
}

/// Half the statistic of a G-test on the rows `a b` and `c d`.
fn log_likelihood_ratio([a, b, c, d]: [f64; 4]) -> f64 {
    let sum = |counts: &[f64]| counts.iter().filter(|n| **n > 0.0).map(|n| n * n.ln()).sum::<f64>();
    sum(&[a, b, c, d, a + b + c + d]) - sum(&[a + b, c + d, a + c, b + d])
}

impl FailureRun {
    fn add(&mut self, period: Period, report: &Tally, now: Reading) {
        self.period.add(period);
        if period.own.failed == 0 || period.own.share() < now.threshold / 4 {
            return self.clean.add(period);
        }
        self.clean = Period::default();
        self.failures.add_statuses(report, period.own.failed);
        if self.intervals.0 == 0 || now.at.since_ms(self.intervals.1) >= INTERVAL_MS {
            self.intervals = (self.intervals.0 + 1, now.at);
        }
    }

    /// The responses until the last notable failure.
    fn outcomes(&self) -> Outcomes {
        let (all, clean) = (self.period.own, self.clean.own);
        Outcomes { succeeded: all.succeeded - clean.succeeded, failed: all.failed - clean.failed }
    }

    /// The failures that the clean end would have had at the earlier share.
    fn spared(&self) -> u64 {
        let share = Some(self.outcomes()).filter(|all| all.failed > 0).map_or(1000, Outcomes::share);
        self.clean.own.total() * share / 1000
    }
}

impl PathHistory {
    pub(super) fn new(last: Reading) -> PathHistory {
        // Its first report covers some time too.
        let baseline = Period { ms: INTERVAL_MS, ..Period::default() };
        PathHistory { baseline, last, run: None, was_suspended: false }
    }

    /// For a path that an earlier leader has found broken.
    pub(super) fn broken(now: Reading) -> PathHistory {
        let run =
            FailureRun { since: now.at, intervals: (INTERVALS, now.at), is_broken: true, ..FailureRun::default() };
        PathHistory { run: Some(Box::new(run)), ..PathHistory::new(now) }
    }

    /// `own` is this path's part of `report`.
    pub(super) fn add(&mut self, own: Outcomes, report: &Tally, now: Reading) {
        self.expire(now.at);
        let last = std::mem::replace(&mut self.last, now);
        let others = (now.successes - last.successes).saturating_sub(own.succeeded);
        let ms = if std::mem::take(&mut self.was_suspended) { INTERVAL_MS } else { now.at.since_ms(last.at) };
        let period = Period { ms, own, others };
        // A stray failure, or one that has been fixed, must not hide what a new release does.
        let is_past = |run: &FailureRun| run.spared() >= REPEATED || !run.is_broken && run.period.own.failed < REPEATED;
        if now.release.is_some() && now.release != last.release && self.run.as_deref().is_some_and(is_past) {
            self.end_run();
        }
        let has_worked = self.has_worked();
        match &mut self.run {
            Some(run) => run.add(period, report, now),
            None if own.share() >= now.threshold && has_worked => {
                // The successes of this report may have come before its failures.
                self.baseline.add(Period { own: Outcomes { failed: 0, ..own }, ..period });
                let mut run = FailureRun { since: now.at, release: now.release, ..FailureRun::default() };
                run.add(Period { own: Outcomes { succeeded: 0, ..own }, ..Period::default() }, report, now);
                self.run = Some(Box::new(run));
            }
            None => self.baseline.add(period),
        }
        self.judge(now.threshold);
        if self.baseline.own.succeeded >= BASELINE.0 && self.baseline.ms >= BASELINE.1 {
            self.baseline.halve();
        }
    }

    fn judge(&mut self, threshold: u64) {
        let has_baseline = self.has_worked();
        let Some(run) = &mut self.run else { return };
        let (own, evidence) = (run.period.own, run.period.evidence_of_drop(&self.baseline));
        let successes_go_on = has_baseline && own.succeeded > 0 && evidence.is_none();
        let is_over = match run.is_broken {
            true => run.spared() >= SPARED.0 && run.clean.ms >= SPARED.1,
            false => own.share() < (threshold + self.baseline.own.share() * 3 / 2).min(1000),
        };
        if successes_go_on || is_over {
            return self.end_run();
        }
        let needed = if run.release.is_some() { EVIDENCE_IN_UPDATE } else { EVIDENCE };
        let has_failed = run.clean.own.total() == 0 && own.failed >= FAILURES && run.intervals.0 >= 2;
        run.is_broken |= has_failed && evidence.is_some_and(|evidence| evidence >= needed);
    }

    /// The time in which a path was broken says nothing about its usual traffic.
    fn end_run(&mut self) {
        if let Some(run) = self.run.take().filter(|run| !run.is_broken) {
            self.baseline.add(run.period);
        }
    }

    pub(super) fn suspend(&mut self) {
        (self.run, self.was_suspended) = (None, true);
    }

    /// Returns whether the path is still worth remembering.
    pub(super) fn expire(&mut self, now: Time) -> bool {
        if self.run.as_ref().is_some_and(|run| now.since_ms(run.intervals.1) >= PATH_SILENCE_MS) {
            self.end_run();
        }
        now.since_ms(self.last.at) < if self.has_worked() { REMEMBERED_MS.0 } else { REMEMBERED_MS.1 }
    }

    pub(super) fn has_worked(&self) -> bool {
        self.baseline.own.succeeded >= WORKED.0 && self.baseline.ms >= WORKED.1
    }

    pub(super) fn successes(&self) -> u64 {
        self.baseline.own.succeeded
    }

    pub(super) fn last_response(&self) -> Time {
        self.last.at
    }

    pub(super) fn is_broken(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.is_broken)
    }

    /// Whether it is broken, and the last report has shown that again.
    pub(super) fn fails_now(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.is_broken && run.clean.own.total() == 0)
    }

    /// Whether its present failures began during that release.
    pub(super) fn has_failed_since(&self, release: u64) -> bool {
        self.run.as_ref().is_some_and(|run| run.release == Some(release))
    }

    /// Whether it has been broken for long enough to be an incident.
    pub(super) fn is_incident(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.is_broken && run.intervals.0 >= INTERVALS)
    }

    /// Since when it has had failures, and its responses since then.
    pub(super) fn failure(&self, path: &str) -> Option<(Time, Tally)> {
        let run = self.run.as_ref().filter(|run| run.outcomes().failed > 0)?;
        let mut tally = run.failures.clone();
        tally.all = run.outcomes();
        tally.paths.insert(path.to_owned(), tally.all);
        Some((run.since, tally))
    }
}
