//! How many containers are created or started at once: more for as long as the host has a processor to spare.

use std::time::Duration;

use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout};

/// Always allowed: one works while the other waits for the disk or the kernel.
const AT_LEAST: usize = 2;
/// Beyond this, Docker's own locks are the limit.
const AT_MOST: usize = 16;
/// Time for the previous start to show in the load.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// One more begins after this wait on a busy host too, so that calls that hang do not hold up all others.
const STALLED_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct StartLimit {
    /// Held by the first in line.
    line: Mutex<()>,
    base: Semaphore,
    extra: Semaphore,
    has_room: fn() -> bool,
}

impl StartLimit {
    pub(super) fn new(has_room: fn() -> bool) -> StartLimit {
        let (base, extra) = (Semaphore::new(AT_LEAST), Semaphore::new(AT_MOST - AT_LEAST));
        StartLimit { line: Mutex::new(()), base, extra, has_room }
    }

    pub(super) async fn acquire(&self) -> SemaphorePermit<'_> {
        let (_first, since) = (self.line.lock().await, Instant::now());
        loop {
            if let Ok(Ok(permit)) = timeout(LOOK_EVERY, self.base.acquire()).await {
                return permit;
            }
            if (since.elapsed() >= STALLED_AFTER || (self.has_room)())
                && let Ok(permit) = self.extra.try_acquire()
            {
                return permit;
            }
        }
    }
}

/// Whether fewer threads want to run than there are processors, not counting the one that asks.
pub(super) fn has_idle_processor() -> bool {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let runnable = load.split([' ', '/']).nth(3).and_then(|count| count.parse().ok());
    runnable.zip(rustix::thread::sched_getaffinity(None).ok()).is_none_or(|(runnable, cpus)| cpus.count() >= runnable)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn admitted(has_room: fn() -> bool, within_ms: u64) -> usize {
        let (limit, end) = (StartLimit::new(has_room), Instant::now() + Duration::from_millis(within_ms));
        let mut permits = Vec::new();
        while let Ok(permit) = tokio::time::timeout_at(end, limit.acquire()).await {
            permits.push(permit);
        }
        permits.len()
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_host_starts_many_and_a_busy_one_few_unless_they_hang() {
        assert_eq!(admitted(|| true, 500).await, AT_MOST);
        assert_eq!(admitted(|| false, 500).await, AT_LEAST);
        assert_eq!(admitted(|| false, 3_500).await, AT_LEAST + 3);
    }
}
