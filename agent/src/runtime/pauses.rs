//! Tells whether containers of this node are paused for the copy of a volume. Docker does not know of these pauses.
//!
//! It does not say which containers, because a check also fails if it needs a paused neighbour.

use std::time::Duration;
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::time::{Instant, timeout_at};

/// How often something is repeated because of pauses. After that its failure counts, so that a hung service is noticed.
const REPEATS_MAX: usize = 3;

#[derive(Debug, Default)]
pub struct Pauses {
    turn: Mutex<()>,
    /// When the last pause has ended, or will end at the latest.
    end: watch::Sender<Option<Instant>>,
}

/// The right to pause containers. There is only one, so that no copy thaws the containers of another.
#[derive(Debug)]
pub struct PauseTurn<'a> {
    pauses: &'a Pauses,
    _turn: MutexGuard<'a, ()>,
}

impl Pauses {
    pub async fn turn(&self) -> PauseTurn<'_> {
        PauseTurn { pauses: self, _turn: self.turn.lock().await }
    }

    /// Runs `attempt`. If it fails and has overlapped a pause, runs it again after the pause.
    pub async fn repeat<T, F: Future<Output = T>>(&self, attempt: impl Fn() -> F, has_failed: fn(&T) -> bool) -> T {
        for _ in 0..REPEATS_MAX {
            let begun = Instant::now();
            let outcome = attempt().await;
            let mut ends = self.end.subscribe();
            let overlapped = ends.borrow_and_update().filter(|end| *end > begun);
            let Some(end) = overlapped.filter(|_| has_failed(&outcome)) else { return outcome };
            let _ = timeout_at(end, ends.changed()).await;
        }
        attempt().await
    }
}

impl PauseTurn<'_> {
    /// Announces a pause that lasts until this is dropped.
    pub fn begin(&self, at_most: Duration) {
        self.pauses.end.send_replace(Some(Instant::now() + at_most));
    }
}

impl Drop for PauseTurn<'_> {
    fn drop(&mut self) {
        self.pauses.end.send_modify(|end| *end = end.map(|end| end.min(Instant::now())));
    }
}

/// Whether this output of a command is runc's refusal to start it in a paused container.
pub fn is_refusal(output: &str) -> bool {
    output.contains("cannot exec in a paused container")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use tokio::time::sleep;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_failure_during_a_pause_is_repeated_after_it() {
        let (pauses, is_paused) = (Pauses::default(), Cell::new(true));
        let turn = pauses.turn().await;
        turn.begin(10 * SECOND);
        let resume = async {
            sleep(SECOND).await;
            is_paused.set(false);
            drop(turn);
        };
        let (failed, ()) = tokio::join!(pauses.repeat(|| async { is_paused.get() }, |failed| *failed), resume);
        assert!(!failed);
    }

    #[tokio::test(start_paused = true)]
    async fn repeats_are_bounded_and_need_a_pause() {
        let pauses = Pauses::default();
        for (is_paused, expected) in [(true, REPEATS_MAX + 1), (false, 1)] {
            let attempts = Cell::new(0);
            let attempt = || async {
                let turn = pauses.turn().await;
                if is_paused {
                    turn.begin(SECOND);
                }
                sleep(SECOND).await;
                attempts.set(attempts.get() + 1);
            };
            pauses.repeat(attempt, |()| true).await;
            assert_eq!(attempts.get(), expected);
        }
    }
}
