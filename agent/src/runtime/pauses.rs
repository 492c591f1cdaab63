//! Tells whether containers of this node are paused for the copy of a volume. Docker does not know of these pauses.
//!
//! It does not say which containers, because a check also fails if it needs a paused neighbour.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How often something is repeated because of pauses. After that its failure counts, so that a hung service is noticed.
const REPEATS_MAX: usize = 3;

#[derive(Debug, Default)]
pub struct Pauses {
    /// The containers for which a copy has its turn, each with the latest end of its pause once that has begun.
    turns: watch::Sender<BTreeMap<String, Option<Instant>>>,
    /// When the last pause has ended, or will end at the latest.
    end: watch::Sender<Option<Instant>>,
}

/// The right to pause some containers, so that no copy thaws the containers of another.
#[derive(Debug)]
pub struct PauseTurn<'a> {
    pauses: &'a Pauses,
    containers: Vec<String>,
}

impl Pauses {
    /// Waits only for the copies that pause one of the same containers.
    pub async fn turn(&self, containers: Vec<String>) -> PauseTurn<'_> {
        let mut changes = self.turns.subscribe();
        let take = |turns: &mut BTreeMap<String, _>| {
            let are_free = containers.iter().all(|id| !turns.contains_key(id));
            turns.extend(containers.iter().filter(|_| are_free).map(|id| (id.clone(), None)));
            are_free
        };
        while !self.turns.send_if_modified(take) {
            let _ = changes.changed().await;
        }
        PauseTurn { pauses: self, containers }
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
        let own = Some(Instant::now() + at_most);
        self.pauses.turns.send_modify(|turns| {
            turns.extend(self.containers.iter().map(|id| (id.clone(), own)));
            self.pauses.end.send_modify(|end| *end = own.max(*end));
        });
    }
}

impl Drop for PauseTurn<'_> {
    fn drop(&mut self) {
        self.pauses.turns.send_modify(|turns| {
            turns.retain(|id, _| !self.containers.contains(id));
            let of_others = turns.values().copied().max().flatten();
            self.pauses.end.send_modify(|end| *end = of_others.or(end.map(|end| end.min(Instant::now()))));
        });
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
        let turn = pauses.turn(vec!["db".to_owned()]).await;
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
                let turn = pauses.turn(vec!["db".to_owned()]).await;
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

    #[tokio::test(start_paused = true)]
    async fn a_copy_waits_only_for_those_of_its_own_containers() {
        let pauses = Pauses::default();
        let turn =
            |ids: [&str; 2]| tokio::time::timeout(Duration::from_secs(1), pauses.turn(ids.map(str::to_owned).into()));
        let first = turn(["a", "b"]).await.unwrap();
        assert!(turn(["c", "d"]).await.is_ok() && turn(["c", "b"]).await.is_err());
        assert!(tokio::join!(turn(["c", "b"]), async { drop(first) }).0.is_ok());
    }
}
