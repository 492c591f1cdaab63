//! Atomic file writes and directory operations that survive a power failure.
//!
//! Never retries a failed sync: the disk's contents are then unknown. Used by `raft`, `pki` and `server/joining`.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Suffix of a file that is still being written.
pub const UNFINISHED: &str = ".tmp";

/// Durably creates a directory and its parents with mode 0700. Succeeds if it already exists.
pub fn create_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    match dir.parent() {
        Some(parent) if parent != Path::new("") => sync_dir(parent),
        _ => Ok(()),
    }
}

/// Makes the entries of a directory durable.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Makes later reads of a file show what is on the disk. After a failed sync Linux keeps the pages that it could not
/// write, marked as clean; after a kill they may still be dirty.
pub fn drop_cached_pages(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    file.sync_all()?;
    Ok(rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?)
}

/// Atomically replaces `dir/name`: writes a temporary file, syncs it, renames it, and syncs the directory.
pub fn write_whole(dir: &Path, name: &str, content: &[u8]) -> io::Result<PathBuf> {
    let unfinished = dir.join(format!("{name}{UNFINISHED}"));
    let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&unfinished)?;
    file.write_all(content)?;
    file.sync_all()?;
    let path = dir.join(name);
    fs::rename(&unfinished, &path)?;
    sync_dir(dir)?;
    Ok(path)
}

/// The names in a directory, sorted; names that are not UTF-8 are not ours and are left out.
pub fn names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        if let Ok(name) = entry?.file_name().into_string() {
            names.push(name);
        }
    }
    names.sort();
    Ok(names)
}

/// The first of `numbered(1)`, `numbered(2)` and so on that does not exist.
pub fn unused_path(numbered: impl Fn(u32) -> PathBuf) -> PathBuf {
    (1..).map(numbered).find(|path| !path.exists()).unwrap_or_default()
}
