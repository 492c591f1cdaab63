//! Measures for how long a count has stood still, to the second.

use std::time::Duration;

#[derive(Debug, Default)]
pub struct Stall {
    seen: u64,
    quiet: Duration,
}

impl Stall {
    pub const TICK: Duration = Duration::from_secs(1);

    pub fn tick(&mut self, count: u64) -> Duration {
        self.quiet =
            if std::mem::replace(&mut self.seen, count) == count { self.quiet + Self::TICK } else { Duration::ZERO };
        self.quiet
    }
}
