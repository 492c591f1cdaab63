//! When a wall clock counts as having jumped, and for how long it is then doubted. Servers and agents judge alike.

use crate::duration::age;
use crate::revision::{Time, Wall};

/// A smaller step is a correction by NTP, or the difference between two servers.
pub const JUMP_MIN_MS: u64 = 300_000;
/// A clock that has run for so long since its last jump is taken to be right.
pub const DOUBTED_FOR_MS: u64 = 3_600_000;

/// How much further the wall clock has moved between two readings than a steady clock, if that is a jump.
pub fn jump_ms((then, earlier): (Time, Wall), (now, wall): (Time, Wall)) -> Option<i64> {
    difference_ms(wall, Wall(earlier.0.saturating_add(now.since_ms(then))))
}

/// How far `wall` is ahead of `other`, if the difference is as large as a jump.
pub fn difference_ms(wall: Wall, other: Wall) -> Option<i64> {
    let size = i64::try_from(wall.0.abs_diff(other.0)).unwrap_or(i64::MAX);
    (size.unsigned_abs() >= JUMP_MIN_MS).then_some(if wall > other { size } else { -size })
}

/// Such as `forward by 30m`. It rounds to minutes, so that the delay of a measurement does not show.
pub fn describe_jump(ms: i64) -> String {
    format!("{} by {}", if ms > 0 { "forward" } else { "back" }, rounded(ms))
}

/// Such as `30m ahead of`.
pub fn describe_difference(ms: i64) -> String {
    format!("{} {}", rounded(ms), if ms > 0 { "ahead of" } else { "behind" })
}

fn rounded(ms: i64) -> String {
    age(ms.unsigned_abs().saturating_add(30_000) / 60_000 * 60_000)
}

/// For a process that cannot know whether its clock was right before it started.
#[derive(Debug, Clone, Copy, Default)]
pub struct SteadyRun {
    last: Option<(Time, Wall)>,
    since: Time,
}

impl SteadyRun {
    /// Takes a reading, and returns the time since the last jump, or else since the first reading.
    pub fn observe(&mut self, now: Time, wall: Wall) -> u64 {
        if self.last.replace((now, wall)).is_none_or(|last| jump_ms(last, (now, wall)).is_some()) {
            self.since = now;
        }
        now.since_ms(self.since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_step_is_no_jump_and_a_jump_starts_the_run_again() {
        let (mut run, day) = (SteadyRun::default(), 86_400_000);
        let readings = [day, day + 9 + JUMP_MIN_MS, day + 19 + 2 * JUMP_MIN_MS, day + 29 + 2 * JUMP_MIN_MS, day, day];
        let runs = Vec::from_iter((0..).zip(readings).map(|(n, wall)| run.observe(Time(5 + n * 10), Wall(wall))));
        assert_eq!(runs, [0, 10, 0, 10, 0, 10]);
        assert_eq!(difference_ms(Wall(0), Wall(u64::MAX)), Some(-i64::MAX));
    }
}
