//! A temporary directory that is removed even if something was mounted in it.
//!
//! An agent mounts a tmpfs for secrets in its data directory, and leaves it when it stops, because its containers go on.

use std::path::Path;

use rustix::mount::{UnmountFlags, unmount};

#[derive(Debug)]
pub struct Scratch(tempfile::TempDir);

impl Scratch {
    /// In the system's directory for temporary files.
    #[expect(clippy::new_without_default, reason = "it makes a directory")]
    pub fn new() -> Scratch {
        Scratch::below(&std::env::temp_dir())
    }

    pub fn below(parent: &Path) -> Scratch {
        Scratch(tempfile::tempdir_in(parent).expect("a temporary directory"))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        unmount_below(self.path());
    }
}

/// Detaches every mount in a directory, the latest first.
pub fn unmount_below(dir: &Path) {
    let table = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let points = table.lines().rev().filter_map(|line| line.split(' ').nth(4));
    for point in points.filter(|point| Path::new(point).starts_with(dir)) {
        // It may have gone with the mount that it is in.
        let _ = unmount(point, UnmountFlags::DETACH);
    }
}
