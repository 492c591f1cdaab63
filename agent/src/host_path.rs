//! Whether a path on this host exists and has data. These calls block for as long as the file system does.

use proto::inventory::Content;
use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

#[derive(Debug, Clone, Copy)]
pub struct Look {
    pub content: Content,
    pub directory_id: u64,
}

impl Look {
    pub const UNKNOWN: Look = Look { content: Content::Data, directory_id: 0 };
}

pub fn look_at(path: &Path) -> Look {
    let metadata = match std::fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Look { content: Content::Absent, directory_id: 0 };
        }
        Err(_) => return Look::UNKNOWN,
    };
    // A new file system has `lost+found`.
    let has_no_files =
        || std::fs::read_dir(path).is_ok_and(|mut all| all.all(|e| e.is_ok_and(|e| e.file_name() == "lost+found")));
    let is_empty = if metadata.is_dir() { has_no_files() } else { metadata.len() == 0 };
    Look { content: if is_empty { Content::Empty } else { Content::Data }, directory_id: directory_id(&metadata) }
}

/// The time of birth, since inode numbers are reused and device numbers change at a reboot. Without one, the inode. All
/// files have the same id, because programs replace a file whenever they write it.
fn directory_id(metadata: &Metadata) -> u64 {
    let born = metadata.created().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let born = born.and_then(|born| u64::try_from(born.as_micros()).ok()).filter(|born| *born != 0);
    if metadata.is_dir() { born.unwrap_or_else(|| metadata.ino()) } else { 1 }
}
