//! How much of Docker's disk the build cache may take.

use std::path::Path;

/// More than the tenth below which a node reports that its disk is filling up, so the cache goes before anybody is called.
const RESERVE_PERCENT: u64 = 20;
const RESERVE_MAX_BYTES: u64 = 75 << 30;
/// A build that fails with less than this free, or than a twentieth of a small disk, has probably filled it.
const FULL_MAX_BYTES: u64 = 512 << 20;

#[derive(Debug, Clone, Copy)]
pub(super) struct Disk {
    pub size_bytes: u64,
    pub free_bytes: u64,
}

impl Disk {
    pub(super) fn of(dir: &Path) -> Option<Disk> {
        let disk = rustix::fs::statvfs(dir).ok()?;
        Some(Disk { size_bytes: disk.f_blocks * disk.f_frsize, free_bytes: disk.f_bavail * disk.f_frsize })
    }

    fn reserve_bytes(self) -> u64 {
        (self.size_bytes / 100 * RESERVE_PERCENT).min(RESERVE_MAX_BYTES)
    }

    pub(super) fn is_short(self) -> bool {
        self.free_bytes < self.reserve_bytes()
    }

    pub(super) fn is_full(self) -> bool {
        self.free_bytes < (self.size_bytes / 20).min(FULL_MAX_BYTES)
    }

    /// The cache gets at most half of what would be free without it, beyond the reserve. The rest is for the next build.
    pub(super) fn room_for_cache(self, cache_bytes: u64) -> u64 {
        (self.free_bytes + cache_bytes).saturating_sub(self.reserve_bytes()) / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_gives_way_to_whatever_else_fills_the_disk() {
        let room = |others: u64, cache: u64| {
            Disk { size_bytes: 1_000, free_bytes: 1_000 - others - cache }.room_for_cache(cache)
        };
        assert_eq!([room(0, 0), room(0, 900), room(600, 100), room(850, 100)], [400, 400, 100, 0]);
    }
}
