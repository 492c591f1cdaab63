//! The pause before the next attempt to connect to a server. Pure: the caller adds the jitter and waits.

use std::time::Duration;

const FIRST: Duration = Duration::from_millis(100);
const MAX: Duration = Duration::from_secs(2);

/// Doubles with each attempt that fails, and separately with each session in a row that ends soon.
#[derive(Debug)]
pub(super) struct Backoff {
    after_attempt: Duration,
    after_session: Duration,
}

impl Backoff {
    pub(super) fn new() -> Backoff {
        Backoff { after_attempt: FIRST, after_session: FIRST }
    }

    /// The pause after an attempt that took so long, and in which no server welcomed the agent.
    pub(super) fn after_attempt(&mut self, took: Duration) -> Duration {
        if took > MAX {
            self.after_attempt = FIRST;
        }
        double(&mut self.after_attempt)
    }

    /// The pause after a session. The attempts before it no longer count: the node's lease is running out now, and
    /// would not outlast the longest pause.
    pub(super) fn after_session(&mut self, lasted: Duration) -> Duration {
        if lasted > MAX {
            self.after_session = FIRST;
        }
        let pause = double(&mut self.after_session);
        self.after_attempt = self.after_session;
        pause
    }
}

/// Returns the value from before.
fn double(pause: &mut Duration) -> Duration {
    std::mem::replace(pause, (*pause * 2).min(MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_millis(1_500);

    #[test]
    fn a_short_session_after_an_outage_is_followed_by_the_first_pause() {
        let mut backoff = Backoff::new();
        let pauses = [(); 7].map(|()| backoff.after_attempt(Duration::ZERO).as_millis());
        assert_eq!(pauses, [100, 200, 400, 800, 1_600, 2_000, 2_000]);
        assert_eq!(backoff.after_session(SOON), FIRST);
        assert_eq!(backoff.after_attempt(Duration::ZERO), 2 * FIRST);
    }

    /// As when two hosts have a copy of one data directory, and each takes the other's session.
    #[test]
    fn sessions_that_keep_ending_soon_are_opened_less_and_less_often() {
        let mut backoff = Backoff::new();
        let pauses = [(); 7].map(|()| backoff.after_session(SOON).as_millis());
        assert_eq!(pauses, [100, 200, 400, 800, 1_600, 2_000, 2_000]);
        assert_eq!(backoff.after_session(2 * MAX), FIRST);
    }
}
