//! A liveness counter that distinguishes a hung worker loop from an idle one.
//!
//! The worker increments it at least every ten seconds; `program` reads it for systemd's watchdog.

use std::sync::Arc;
use tokio::sync::watch;

/// Counts iterations of the worker loop.
#[derive(Debug, Clone)]
pub struct Watchdog(Arc<watch::Sender<u64>>);

impl Default for Watchdog {
    fn default() -> Self {
        Watchdog(Arc::new(watch::channel(0).0))
    }
}

impl Watchdog {
    pub fn beat(&self) {
        self.0.send_modify(|turns| *turns += 1);
    }

    pub fn count(&self) -> u64 {
        *self.0.borrow()
    }

    /// Waits until the count exceeds `seen`.
    pub async fn beyond(&self, seen: u64) {
        // Cannot fail: `self` owns the sender.
        let _ = self.0.subscribe().wait_for(|turns| *turns > seen).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn a_loop_that_stands_still_is_noticed() {
        let watchdog = Watchdog::default();
        watchdog.beat();
        watchdog.beyond(0).await;
        let seen = watchdog.count();
        let waits = tokio::time::timeout(Duration::from_secs(3_600), watchdog.beyond(seen));
        assert!(waits.await.is_err(), "nothing turned");
        watchdog.beat();
        watchdog.beyond(seen).await;
    }
}
