//! Adds up the disk space that the files in a directory use.

use proto::v1;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Stays on one file system and follows no links. It does not enter the directories in `apart`.
pub(crate) fn size(root: &Path, apart: &BTreeSet<PathBuf>, until: Instant) -> Option<v1::DataSize> {
    let metadata = std::fs::metadata(root).ok()?;
    if !metadata.is_dir() {
        return Some(v1::DataSize { bytes: metadata.blocks() * BLOCK_BYTES, partial: false });
    }
    let (mut size, mut open) = (v1::DataSize::default(), vec![std::fs::read_dir(root).ok()?]);
    while let Some(directory) = open.last_mut() {
        if Instant::now() >= until {
            return Some(v1::DataSize { partial: true, ..size });
        }
        let Some(Ok(entry)) = directory.next() else {
            open.pop();
            continue;
        };
        let Some(own) = entry.metadata().ok().filter(|own| own.dev() == metadata.dev()) else { continue };
        size.bytes += own.blocks() * BLOCK_BYTES;
        if own.is_dir() && !apart.contains(&entry.path()) {
            std::fs::read_dir(entry.path()).map_or_else(|_| size.partial = true, |inner| open.push(inner));
        }
    }
    Some(size)
}
