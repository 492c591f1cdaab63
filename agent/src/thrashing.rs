//! Notices that the host stalls for lack of memory, and has the kernel's OOM killer end that.
//!
//! The kernel kills a process only when it can free no page at all. While it can still drop the pages of running
//! programs and read them again, the host may stall for many minutes, with every container on it.

use std::fs::read_to_string;

use crate::history::kernel::sum;

/// The kernel counts the pages that the `MemoryMin=` of Wherry's units spares as available. This is their sum.
const SPARED_BYTES: u64 = 256 << 20;
/// The share of the last ten seconds in which some process waited for memory.
const STALLED_PERCENT: f64 = 40.0;
/// Checks in a row. Each has waited for Docker in vain.
const CHECKS: u32 = 2;
/// If Docker still hangs after so many kills, further ones are unlikely to help.
const KILLS_MAX: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Thrashing {
    checks: u32,
    /// Since the engine last answered.
    kills: u32,
}

impl Thrashing {
    /// Returns whether memory is why the engine hangs. While it answers, an operator can still stop a container.
    pub(crate) fn check(&mut self, engine_hangs: bool) -> bool {
        let read = |path| read_to_string(path).unwrap_or_default();
        let is_thrashing = engine_hangs && is_exhausted(&read("/proc/meminfo"), &read("/proc/pressure/memory"));
        // Without its unit, the agent may be on a laptop, where the largest process is somebody's work.
        if self.is_kill_due(engine_hangs, is_thrashing) && std::env::var_os("NOTIFY_SOCKET").is_some() {
            match std::fs::write("/proc/sysrq-trigger", "f") {
                Ok(()) => tracing::warn!("the host stalls for lack of memory; asked the kernel to kill a process"),
                Err(error) => tracing::warn!(%error, "the host stalls for lack of memory; cannot call the OOM killer"),
            }
        }
        is_thrashing
    }

    fn is_kill_due(&mut self, engine_hangs: bool, is_thrashing: bool) -> bool {
        self.checks = if is_thrashing { self.checks % CHECKS + 1 } else { 0 };
        let is_due = self.checks == CHECKS && self.kills < KILLS_MAX;
        self.kills = if engine_hangs { self.kills + u32::from(is_due) } else { 0 };
        is_due
    }
}

/// Pressure alone is no proof: a container that is at its own limit causes it too.
fn is_exhausted(meminfo: &str, pressure: &str) -> bool {
    let bytes = |key| sum(meminfo, key) << 10;
    let stalled = pressure.strip_prefix("some avg10=").and_then(|rest| rest.split(' ').next()?.parse::<f64>().ok());
    // A small host often has little left.
    bytes("MemAvailable:") + bytes("SwapFree:") < SPARED_BYTES.min(bytes("MemTotal:") / 8)
        && stalled.is_some_and(|percent| percent >= STALLED_PERCENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_exhausted_when_little_is_left_and_processes_wait_for_it() {
        let exhausted = |available_mib: u64, swap_mib: u64, percent: &str| {
            is_exhausted(
                &format!(
                    "MemTotal: 4194304 kB\nMemAvailable:  {} kB\nSwapFree: {} kB\n",
                    available_mib << 10,
                    swap_mib << 10
                ),
                &format!("some avg10={percent} avg60=0.19 avg300=0.04 total=1\nfull avg10=0.00 avg60=0.00\n"),
            )
        };
        assert!(exhausted(0, 0, "75.67") && exhausted(255, 0, "40.00"));
        assert!(!exhausted(0, 0, "39.99"), "a full host that works");
        assert!(!exhausted(256, 0, "99.00"), "a container at its own limit");
        assert!(!exhausted(0, 1_024, "99.00"), "a host that swaps");
        let (small, stalled) =
            (|mib: u64| format!("MemTotal: 524288 kB\nMemAvailable: {} kB\n", mib << 10), "some avg10=99.00");
        assert!(is_exhausted(&small(63), stalled) && !is_exhausted(&small(64), stalled));
        assert!(!is_exhausted(&small(0), ""), "a kernel that does not measure pressure");
        assert!(!is_exhausted("", stalled));
    }

    #[test]
    fn each_kill_needs_its_own_checks_in_a_row() {
        let mut thrashing = Thrashing::default();
        let kills = [true, false, true, true, true, true, false].map(|seen| thrashing.is_kill_due(true, seen));
        assert_eq!(kills, [false, false, false, true, false, true, false]);
    }

    #[test]
    fn kills_end_until_the_engine_has_answered_again() {
        let mut thrashing = Thrashing::default();
        for _ in 0..2 {
            assert_eq!((0..100).filter(|_| thrashing.is_kill_due(true, true)).count(), KILLS_MAX as usize);
            assert!(!thrashing.is_kill_due(false, false));
        }
    }
}
