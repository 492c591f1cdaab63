//! When an unchanged ctime proves that a file need not be read again. All of these must have held for the last read:
//!
//! - The order was stat, sync, read. A write through `mmap` sets the times only if its page is clean, which the sync
//!   ensures. Nothing is synced in a pause, so what is read there is read again in the next pass.
//! - The ctime was old. Two writes within a clock tick get the same time, and a write sets the time before it moves
//!   its data. We assume that no direct write or page fault stalls for longer than [`QUIET`]. Buffered writes may:
//!   they hold the inode's lock, for which the reader's `lseek` or `read` waits.
//! - The file system is known to work this way. tmpfs, overlays and network file systems do not.
//! - The host has not booted since. A crash can keep a write and lose its ctime.

use std::io::Result;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::index::Time;
use crate::inode::{BTRFS, EXT4, Inode, XFS};

/// Tests use little more than a tick, or they would never get to skip a file.
pub const QUIET: Duration = Duration::from_millis(if cfg!(test) { 25 } else { 1000 });

/// `now` must have been taken before the stat.
pub fn is_old((seconds, nanos): Time, now: SystemTime) -> bool {
    // ext4 with small inodes rounds down to whole seconds.
    let latest = Duration::new(seconds.max(0) as u64 + u64::from(nanos == 0), nanos);
    now.duration_since(UNIX_EPOCH).is_ok_and(|now| latest + QUIET < now)
}

pub fn has_reliable_times(inode: &Inode) -> Result<bool> {
    Ok(matches!(inode.file_system()?, EXT4 | XFS | BTRFS))
}

pub fn boot_id() -> Result<Vec<u8>> {
    std::fs::read("/proc/sys/kernel/random/boot_id")
}
