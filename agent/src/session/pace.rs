//! A session's timers: when to send a status batch, when to resend it, and when to drop a silent server.
//!
//! Pure: `now` is an argument, in milliseconds since the connection began. Called by the session and the simulator.

use proto::revision::Time;

/// Time between batches, so that a burst becomes one log entry, in milliseconds.
const BATCH_EVERY_MS: u64 = 20;
/// Time after which an unacknowledged batch is sent again, in milliseconds.
const RESEND_AFTER_MS: u64 = 5_000;
/// Reconnect if the server sends nothing, not even heartbeat replies, for this long.
const SILENCE_MAX_MS: u64 = 6_000;
/// The same if there is another server to go to: one unanswered heartbeat, so that the node's lease outlasts the change.
const FAIL_OVER_AFTER_MS: u64 = 1_500;

/// When heartbeats and reports of one connection are due.
#[derive(Debug, Clone)]
pub struct Pace {
    heard: Time,
    has_table: bool,
    batch_at: Time,
    sent_at: Option<Time>,
}

/// What to do at a heartbeat tick.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Beat {
    /// Disconnect: the server has been silent for too long.
    Leave,
    /// Requeue the batch in flight: its acknowledgement is overdue.
    PutBack,
    /// Just send the heartbeat.
    Go,
}

// === impl Pace ===

impl Pace {
    pub fn new(now: Time) -> Pace {
        Pace { heard: now, has_table: false, batch_at: now, sent_at: None }
    }

    /// Records that a message arrived from the server.
    pub fn heard(&mut self, now: Time) {
        self.heard = now;
    }

    /// Checks the timeouts. Call at each heartbeat tick.
    pub fn beat(&mut self, now: Time) -> Beat {
        if now.since_ms(self.heard) > SILENCE_MAX_MS {
            return Beat::Leave;
        }
        if self.sent_at.is_some_and(|at| now.since_ms(at) > RESEND_AFTER_MS) {
            self.sent_at = None;
            return Beat::PutBack;
        }
        Beat::Go
    }

    /// Records that the endpoint table has arrived.
    pub fn got_table(&mut self) {
        self.has_table = true;
    }

    /// Whether to try another server, if there is one. Not while the first messages of a connection, which are large,
    /// may still be on their way.
    pub fn should_fail_over(&self, now: Time) -> bool {
        (self.has_table || self.heard.0 >= proto::limits::HEARTBEAT_MS) && now.since_ms(self.heard) > FAIL_OVER_AFTER_MS
    }

    /// When the next batch may be sent; `None` while one is in flight.
    pub fn batch_at(&self) -> Option<Time> {
        self.sent_at.is_none().then_some(self.batch_at)
    }

    /// Records that a batch was sent.
    pub fn sent(&mut self, now: Time) {
        self.batch_at = now.after_ms(BATCH_EVERY_MS);
        self.sent_at = Some(now);
    }

    /// Records that the server committed the batch in flight.
    pub fn acknowledged(&mut self) {
        self.sent_at = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_batch_travels_and_the_next_rests_a_little() {
        let mut pace = Pace::new(Time(0));
        assert_eq!(pace.batch_at(), Some(Time(0)));
        pace.sent(Time(7));
        assert_eq!(pace.batch_at(), None);
        pace.acknowledged();
        assert_eq!(pace.batch_at(), Some(Time(27)));
    }

    #[test]
    fn an_overdue_batch_is_put_back_once() {
        let mut pace = Pace::new(Time(0));
        pace.sent(Time(0));
        pace.heard(Time(5_000));
        assert_eq!(pace.beat(Time(5_000)), Beat::Go);
        assert_eq!(pace.beat(Time(5_001)), Beat::PutBack);
        assert_eq!(pace.beat(Time(5_002)), Beat::Go);
    }

    #[test]
    fn a_silent_server_is_left() {
        let mut pace = Pace::new(Time(0));
        assert_eq!([6_000, 6_001].map(|at| pace.beat(Time(at))), [Beat::Go, Beat::Leave]);
        pace.heard(Time(6_001));
        assert_eq!(pace.beat(Time(6_002)), Beat::Go);
    }
}
