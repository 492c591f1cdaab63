//! The two clocks of an agent: monotonic for decisions, wall for display.
//!
//! Never used by the engine, which gets both as arguments.

use proto::revision::{Time, Wall};
use proto::sync::Mutex;
use proto::wall_clock::{DOUBTED_FOR_MS, SteadyRun};
use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// The monotonic clock starts at one year, so that times before the process started can be represented.
const BEGIN_MS: u64 = 365 * 24 * 3_600_000;

/// A monotonic clock and a wall clock. Follows Tokio's paused time in tests.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    started: Instant,
    simulated: Option<Wall>,
}

impl Clock {
    pub fn real() -> Clock {
        Clock { started: Instant::now(), simulated: None }
    }

    /// A wall clock that begins at `wall` and moves with Tokio's time.
    pub fn simulated(wall: Wall) -> Clock {
        Clock { started: Instant::now(), simulated: Some(wall) }
    }

    /// Milliseconds on a clock that never jumps.
    pub fn now(&self) -> Time {
        Time(BEGIN_MS + self.elapsed_ms())
    }

    /// Milliseconds since 1970.
    pub fn wall(&self) -> Wall {
        match self.simulated {
            Some(base) => Wall(base.0 + self.elapsed_ms()),
            None => Wall(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as u64)),
        }
    }

    /// Converts a monotonic time to a Tokio `Instant`.
    pub fn instant(&self, at: Time) -> Instant {
        self.started + Duration::from_millis(at.0.saturating_sub(BEGIN_MS))
    }

    fn elapsed_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }
}

/// Whether anything may be deleted for its age. The clock may have been wrong since the start, so that counts as a jump.
pub fn is_wall_trusted() -> bool {
    static RUN: LazyLock<(Clock, Mutex<SteadyRun>)> = LazyLock::new(|| (Clock::real(), Mutex::default()));
    let (clock, run) = &*RUN;
    run.lock().observe(clock.now(), clock.wall()) >= DOUBTED_FOR_MS
}
