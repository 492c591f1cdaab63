//! Where the writers have been at work during a pass. In a large source, only those directories are read in the pause.

use std::collections::HashSet;

/// A round that reads more inodes tells nothing of where the writers are, and a pause could not look at all of them.
pub const ACTIVE_MAX: usize = if cfg!(test) { 64 } else { 20_000 };

/// The paths that were written, and all directories above them.
#[derive(Default)]
pub struct Activity(HashSet<Box<[u8]>>);

impl Activity {
    pub fn add(&mut self, mut path: &[u8]) {
        while self.0.len() < 4 * ACTIVE_MAX
            && self.0.insert(path.into())
            && let Some(end) = path.iter().rposition(|byte| *byte == b'/')
        {
            path = &path[..end];
        }
    }

    pub fn reaches(&self, path: &[u8]) -> bool {
        self.0.contains(path)
    }
}
