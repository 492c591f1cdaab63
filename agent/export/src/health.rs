//! One export's problems and losses on this node, and how often they are reported.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

use proto_model::export::ExportStatus;
use proto_model::revision::Wall;
use proto_model::sync::Mutex;

use crate::cursor::unix_ns;

/// A receiver's restart is not worth a report.
const PROBLEM_AFTER: Duration = Duration::from_secs(5);
/// A sender that has nothing more to send never learns that its problem is over. This outlasts any backoff.
const PROBLEM_EXPIRES: Duration = Duration::from_secs(360);
/// Shorter than the delay of the alert, which a single rejection must not raise.
const REJECTION_EXPIRES: Duration = Duration::from_secs(60);
const NEWS_EVERY: Duration = Duration::from_secs(10);
const DETAILS_EVERY: Duration = Duration::from_secs(60);

/// Clones share their content.
#[derive(Debug, Clone)]
pub struct Health(Arc<Mutex<Findings>>);

#[derive(Debug)]
struct Findings {
    losses: ExportStatus,
    problems: BTreeMap<&'static str, Problem>,
}

#[derive(Debug)]
struct Problem {
    text: String,
    first: Instant,
    until: Instant,
}

impl Health {
    pub fn new(since: Wall) -> Health {
        let losses = ExportStatus { since, ..ExportStatus::default() };
        Health(Arc::new(Mutex::new(Findings { losses, problems: BTreeMap::new() })))
    }

    /// Sets the problem of one topic, such as a signal. An empty text clears it.
    pub fn report(&self, topic: &'static str, text: &str) {
        self.report_for(PROBLEM_EXPIRES, topic, text);
    }

    /// The same for a request that is not repeated.
    pub(crate) fn report_rejection(&self, topic: &'static str, text: &str) {
        self.report_for(REJECTION_EXPIRES, topic, text);
    }

    fn report_for(&self, duration: Duration, topic: &'static str, text: &str) {
        let (now, problems) = (Instant::now(), &mut self.findings().problems);
        let before = problems.remove(topic).filter(|problem| now < problem.until);
        if !text.is_empty() {
            problems.insert(
                topic,
                Problem { text: text.to_owned(), first: before.map_or(now, |it| it.first), until: now + duration },
            );
        }
    }

    pub fn status(&self, now: Instant) -> ExportStatus {
        let findings = self.findings();
        let lasts = |problem: &&Problem| now - problem.first >= PROBLEM_AFTER && now < problem.until;
        let problem = findings.problems.values().find(lasts).map(|problem| problem.text.clone());
        ExportStatus { problem: problem.unwrap_or_default(), ..findings.losses.clone() }
    }

    /// `records` is `None` if their number is unknown.
    pub(crate) fn count_loss(&self, records: Option<u64>, what: String) {
        let losses = &mut self.findings().losses;
        losses.lost_records += records.unwrap_or(0);
        losses.gaps += u64::from(records.is_none());
        (losses.last_loss, losses.last_loss_at) = (what, Wall(unix_ns(SystemTime::now()) / 1_000_000));
    }

    pub(crate) fn losses(&self) -> ExportStatus {
        self.findings().losses.clone()
    }

    pub(crate) fn restore(&self, losses: ExportStatus) {
        self.findings().losses = losses;
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.0.lock()
    }
}

/// Limits how often a status changes, because each change is written to the servers' log.
#[derive(Debug, Default)]
pub struct StatusPace {
    reported: Option<ExportStatus>,
    changed: Option<Instant>,
}

impl StatusPace {
    /// What to report now; `None` while all is well.
    pub fn next(&mut self, status: ExportStatus, now: Instant) -> Option<ExportStatus> {
        let gist = |status: &ExportStatus| (status.problem.is_empty(), status.last_loss.is_empty());
        let status = Some(status).filter(|status| gist(status) != (true, true));
        let is_news = status.as_ref().map(gist) != self.reported.as_ref().map(gist);
        let wait = if is_news { NEWS_EVERY } else { DETAILS_EVERY };
        if status != self.reported && self.changed.is_none_or(|at| now - at >= wait) {
            (self.reported, self.changed) = (status, Some(now));
        }
        self.reported.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_shows_only_while_it_lasts() {
        let (health, before) = (Health::new(Wall(1)), Instant::now());
        health.report("logs", "down");
        let times = [before, Instant::now() + PROBLEM_AFTER, Instant::now() + PROBLEM_EXPIRES];
        assert_eq!(times.map(|at| health.status(at).problem), ["", "down", ""]);
        health.report("logs", "");
        assert_eq!(health.status(times[1]).problem, "");
        health.report_rejection("logs", "400");
        assert_eq!(
            [PROBLEM_AFTER, REJECTION_EXPIRES].map(|after| health.status(Instant::now() + after).problem),
            ["400", ""]
        );
    }

    #[test]
    fn steady_losses_change_the_report_once_a_minute() {
        let (health, mut pace, start) = (Health::new(Wall(1)), StatusPace::default(), Instant::now());
        assert_eq!(pace.next(health.losses(), start), None);
        let mut reports = Vec::from_iter((0..150).map(|second| {
            health.count_loss(None, "rotated".to_owned());
            pace.next(health.losses(), start + Duration::from_secs(second)).unwrap().gaps
        }));
        reports.dedup();
        assert_eq!(reports, [1, 61, 121]);
    }
}
