//! Decides when a leader that is cut off pauses its appends.
//!
//! Its appends may still arrive, although the responses come too late or not at all. The followers then elect nobody
//! else until it is silent. Started by `opening`, and read by `network`.

use std::sync::Arc;
use std::time::Duration;

use openraft::{BasicNode, RaftMetrics};
use proto::sync::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::options::Timing;
use super::quorum::QuorumContact;

/// A leader pauses when it has been cut off for this long, at once or in parts.
const TOLERATED: Duration = Duration::from_secs(2);
/// It takes this many seconds of contact to make up for one without.
const RECOVERY_FACTOR: u32 = 10;
/// By so much a pause exceeds the longest election timeout.
const MARGIN_MS: u64 = 100;

/// Until when this server sends no appends. Clones share the value.
#[derive(Debug, Clone, Default)]
pub(super) struct Pause(Arc<Mutex<Option<Instant>>>);

// === impl Pause ===

impl Pause {
    pub(super) fn is_on(&self) -> bool {
        self.0.lock().is_some_and(|until| Instant::now() < until)
    }

    /// Follows openraft's metrics until openraft stops.
    pub(super) async fn follow(self, mut metrics: watch::Receiver<RaftMetrics<u64, BasicNode>>, timing: Timing) {
        let length = Duration::from_millis(timing.patience_max_ms + MARGIN_MS);
        let mut isolation = Isolation::new(Instant::now());
        while metrics.borrow().running_state.is_ok() && metrics.changed().await.is_ok() {
            let (contact, now) = (QuorumContact::of(&metrics.borrow_and_update()), Instant::now());
            match contact {
                QuorumContact::Recent => isolation.observe(true, now, length),
                QuorumContact::Awaited | QuorumContact::Lost => isolation.observe(false, now, length),
                QuorumContact::NotNeeded => isolation = Isolation::new(now),
            }
            *self.0.lock() = isolation.paused_until;
        }
    }
}

/// Adds up how long a leader has been cut off since its last pause.
#[derive(Debug)]
struct Isolation {
    total: Duration,
    observed: Instant,
    had_quorum: bool,
    paused_until: Option<Instant>,
}

// === impl Isolation ===

impl Isolation {
    fn new(now: Instant) -> Isolation {
        Isolation { total: Duration::ZERO, observed: now, had_quorum: true, paused_until: None }
    }

    fn observe(&mut self, has_quorum: bool, now: Instant, pause: Duration) {
        let since = self.paused_until.map_or(self.observed, |until| until.max(self.observed));
        let passed = now.saturating_duration_since(since);
        self.total = match self.had_quorum {
            true => self.total.saturating_sub(passed / RECOVERY_FACTOR),
            false => self.total + passed,
        };
        (self.observed, self.had_quorum) = (now, has_quorum);
        if !has_quorum && self.total >= TOLERATED {
            (self.total, self.paused_until) = (Duration::ZERO, Some(now + pause));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which pauses begin within a minute.
    fn pauses(has_quorum: impl Fn(u64) -> bool) -> Vec<u64> {
        let start = Instant::now();
        let mut isolation = Isolation::new(start);
        let begins = |&second: &u64| {
            let before = isolation.paused_until;
            isolation.observe(has_quorum(second), start + Duration::from_secs(second), Duration::from_secs(1));
            isolation.paused_until != before
        };
        (0..60).filter(begins).collect()
    }

    #[test]
    fn a_leader_that_stays_cut_off_tries_again_between_its_pauses() {
        assert_eq!(pauses(|second| second > 9), [2, 5, 8]);
    }

    #[test]
    fn frequent_cuts_add_up_and_rare_ones_do_not() {
        assert_eq!(pauses(|second| second % 3 != 0).first(), Some(&9));
        assert!(pauses(|second| second % 12 != 0).is_empty());
    }
}
