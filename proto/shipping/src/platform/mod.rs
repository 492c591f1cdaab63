//! What differs between Unix and Windows when files are read and a Docker Engine is reached.
//!
//! `unix` and `windows` export the same names. Used by this crate, the builder and ctl.

use std::path::{MAIN_SEPARATOR, Path};

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;

/// A file's attributes as a Linux container gets them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attributes {
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    /// The modification time, in seconds since 1970.
    pub mtime: i64,
    pub mtime_nanos: i64,
    /// Device and inode, if the file has several hard links.
    pub hard_link: Option<(u64, u64)>,
}

/// A path of this machine with `/` as its separator, as archives and containers need it.
pub fn with_slashes(path: &Path) -> String {
    path.to_string_lossy().replace(MAIN_SEPARATOR, "/")
}
