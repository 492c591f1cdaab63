//! Which times it may really be while the leader's wall clock is doubted.

use proto_model::revision::{Time, Wall};
use proto_model::wall_clock::{DOUBTED_FOR_MS, jump_ms};

use super::State;
use crate::model::clocks::{ClockJump, Clocks};

/// A jump stays an alert for at least so long, even if the clock returns at once.
const JUMP_SHOWN_MS: u64 = 120_000;

impl State {
    pub fn clocks(&self) -> &Clocks {
        &self.clocks
    }

    /// `wall` without a jump forward that is still doubted. Whatever deletes by age goes by this time.
    pub fn earliest(&self, wall: Wall) -> Wall {
        Wall(wall.0.saturating_sub(self.doubted_ms().max(0).unsigned_abs()))
    }

    /// The same for a decision that `apply` does not check again, since the log may not show a jump yet.
    pub fn earliest_at(&self, now: Time, wall: Wall) -> Wall {
        Wall(wall.0.saturating_sub(self.jumped_ms(now, wall).max(0).unsigned_abs()))
    }

    /// The sum of the jumps that are doubted, and of one that the log does not show yet.
    pub fn jumped_ms(&self, now: Time, wall: Wall) -> i64 {
        self.doubted_ms().saturating_add(self.unseen_jump_ms(now, wall).unwrap_or(0))
    }

    /// `wall` without a jump back that is still doubted, or not in the log yet. A preview's lifetime starts then.
    pub fn latest(&self, wall: Wall) -> Wall {
        Wall(wall.max(self.wall).0.saturating_add(self.doubted_ms().min(0).unsigned_abs()))
    }

    /// A jump since the last command. A wall time of 0 means that there is none yet.
    pub fn unseen_jump_ms(&self, now: Time, wall: Wall) -> Option<i64> {
        jump_ms((self.clock, self.wall), (now, wall)).filter(|_| self.wall.min(wall) != Wall(0))
    }

    /// Whether a doubt has lasted long enough to end. It stays while half of the hosts contradict the leader.
    pub fn has_doubt_lasted(&self, now: Time) -> bool {
        self.clocks.doubt.is_some_and(|doubt| now.since_ms(doubt.at) >= DOUBTED_FOR_MS) && !self.is_clock_contradicted()
    }

    /// The proven jump, while it is recent or the clock has not returned from it.
    pub fn present_jump(&self, now: Time) -> Option<ClockJump> {
        let lasts = |jump: &ClockJump| {
            self.clocks.doubt.is_some_and(|doubt| doubt.at <= jump.at && doubt.by_ms.signum() == jump.by_ms.signum())
        };
        self.clocks.proven.filter(|jump| lasts(jump) || now.since_ms(jump.at) < JUMP_SHOWN_MS)
    }

    /// Whether at least half of the nodes that are up have another time than the leader.
    pub fn is_clock_contradicted(&self) -> bool {
        let differing = self.clocks.differences.len();
        differing > 0 && differing * 2 >= self.nodes().filter(|node| node.is_up()).count()
    }

    fn doubted_ms(&self) -> i64 {
        self.clocks.doubt.map_or(0, |doubt| doubt.by_ms)
    }
}
