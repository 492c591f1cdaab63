//! Monotonic and wall clocks behind a trait, so that a simulation can replace them.
//!
//! All timestamps in the log come from here; only sync latency (`meter`) is measured with the system clock directly.

use std::fmt::Debug;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use proto::revision::Wall;

pub trait Clock: Debug + Send + Sync + 'static {
    /// Milliseconds since some moment of this process; never goes back.
    fn monotonic_ms(&self) -> u64;
    /// Milliseconds since 1970 in UTC; may jump.
    fn wall(&self) -> Wall;
}

#[derive(Debug)]
pub struct SystemClock {
    origin: Instant,
}

impl Default for SystemClock {
    fn default() -> Self {
        SystemClock { origin: Instant::now() }
    }
}

impl Clock for SystemClock {
    fn monotonic_ms(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
    fn wall(&self) -> Wall {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Wall(u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX))
    }
}
