//! The result of one check of a host or a cluster, as `ctl doctor` prints it.

use serde::{Deserialize, Serialize};
use std::str::FromStr;

use crate::states::states;
use crate::wall_clock::describe_difference;

/// A clock that is off by more than this confuses logs and schedules.
const CLOCK_WARNING_MS: u64 = 5_000;
/// Version 0.4.0 backdates certificates by an hour. From half of that on, a refusal is near.
const CLOCK_ERROR_MS: u64 = 1_800_000;
pub const SYSTEM_CHECK: &str = "system";
/// A server is not at the address at which the other hosts expect it.
pub const SERVER_ADDRESS_CHECK: &str = "server-address";
/// Two processes have the identity of one server.
pub const SERVER_CLONE_CHECK: &str = "server-clone";

states! {
    Level {
        Ok = "ok",
        /// Wherry works, but something that users may rely on does not.
        Warning = "warning",
        /// Wherry does not work here.
        Error = "error",
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// A stable word, such as `docker` or `firewall`.
    pub check: String,
    pub level: Level,
    pub message: String,
    /// What to do, in words.
    pub remedy: String,
    /// A shell command for root on that host which solves the problem.
    pub command: String,
}

impl Finding {
    pub fn new(check: &str, level: Level, message: impl Into<String>) -> Finding {
        Finding {
            check: check.to_owned(),
            level,
            message: message.into(),
            remedy: String::new(),
            command: String::new(),
        }
    }

    #[must_use]
    pub fn remedy(self, remedy: impl Into<String>) -> Finding {
        Finding { remedy: remedy.into(), ..self }
    }

    #[must_use]
    pub fn command(self, command: impl Into<String>) -> Finding {
        Finding { command: command.into(), ..self }
    }

    /// Whether it says that nothing starts Wherry when the host boots.
    pub fn is_about_boot(&self) -> bool {
        self.check == SYSTEM_CHECK && self.level != Level::Ok
    }

    /// Judges a clock that is `offset_ms` ahead of that of `reference`.
    pub fn of_clock(offset_ms: i64, reference: &str) -> Finding {
        let level = match offset_ms.unsigned_abs() {
            ..=CLOCK_WARNING_MS => {
                return Finding::new("clock", Level::Ok, format!("its clock agrees with {reference}"));
            }
            CLOCK_ERROR_MS.. => Level::Error,
            _ => Level::Warning,
        };
        let (seconds, way) = (offset_ms.unsigned_abs() / 1_000, if offset_ms > 0 { "ahead of" } else { "behind" });
        let difference =
            if level == Level::Error { describe_difference(offset_ms) } else { format!("{seconds} s {way}") };
        Finding::new("clock", level, format!("its clock is {difference} {reference}"))
            .remedy("synchronise the clock that is wrong, for example with `timedatectl set-ntp true`")
    }
}

/// The least offset that explains a clock which showed `theirs` between `before` and `after` on ours.
pub fn clock_offset_ms(theirs: u64, before: u64, after: u64) -> i64 {
    theirs.checked_signed_diff(theirs.min(after).max(before)).unwrap_or(i64::MAX)
}

impl FromStr for Level {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Level, Self::Err> {
        Level::parse(text).ok_or("no such level")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_answer_is_not_taken_for_a_wrong_clock() {
        let judged = |theirs| Finding::of_clock(clock_offset_ms(theirs, 4_000_000, 4_060_000), "ours");
        assert_eq!(judged(4_030_000).level, Level::Ok);
        assert_eq!(judged(4_070_000).message, "its clock is 10 s ahead of ours");
        assert_eq!((judged(0).level, judged(0).message.as_str()), (Level::Error, "its clock is 1h7m behind ours"));
    }
}
