//! Tells whether a volume's `_data` was replaced from outside, for example by a copy from an older backup.
//!
//! No container can replace the directory that it mounts. The mark's file names that directory after the number, and
//! also itself: if both have changed, Docker's whole directory was copied, which loses nothing.

use proto::digest::hash_u64;
use std::fs::{File, Metadata, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

/// Beside `_data`.
pub const MARK_FILE: &str = "wherry-mark";
/// The length of the line with the number.
const NUMBER_BYTES: u64 = 21;
const NO_IDS: &str = "0000000000000000 0000000000000000\n";

/// Inode numbers alone are reused.
fn id(metadata: &Metadata) -> u64 {
    hash_u64(&(metadata.ino(), metadata.created().ok()))
}

/// The second line of the mark's file, for the directory that is there now.
pub fn ids(mark: &File, data: &Path) -> String {
    let ids = mark.metadata().and_then(|mark| Ok((id(&mark), id(&data.metadata()?))));
    ids.map_or(NO_IDS.to_owned(), |(mark, data)| format!("{mark:016x} {data:016x}\n"))
}

pub fn is_replaced(mark: &File, data: &Path) -> bool {
    let (mut then, now) = ([0; NO_IDS.len()], ids(mark, data));
    let is_same_file = mark.read_exact_at(&mut then, NUMBER_BYTES).is_ok() && then[..16] == now.as_bytes()[..16];
    is_same_file && now != NO_IDS && then != now.as_bytes()
}

/// For a directory that Wherry itself is about to replace. Keep the result until then, so that no mark is raised.
/// A failure costs at most a needless question.
pub fn release(data: &Path) -> Option<File> {
    let path = data.ends_with("_data").then(|| data.with_file_name(MARK_FILE))?;
    let file = OpenOptions::new().write(true).open(path).ok()?;
    file.lock().ok()?;
    if file.metadata().ok()?.len() > NUMBER_BYTES {
        file.write_all_at(NO_IDS.as_bytes(), NUMBER_BYTES).and_then(|()| file.sync_all()).ok()?;
    }
    Some(file)
}
