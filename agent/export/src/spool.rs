//! Saves the unsent files of a log before Docker deletes them. They keep their names and offsets, so a cursor reads on.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Instant;

use crate::segment::{self, Position, Segment};
use crate::source::LogFiles;

/// The spool leaves this much of the disk free, or a twentieth if that is less.
const FREE_MIN_BYTES: u64 = 1 << 30;
/// This much is copied whatever the deadline.
const COPY_STEP_BYTES: u64 = 4 << 20;

#[derive(Debug, Default)]
pub struct Saved {
    pub bytes: u64,
    /// Where the saved part begins.
    pub from: Option<Position>,
    /// Why an older part was not saved.
    pub shortfall: Option<io::Error>,
}

/// Saves the log from `position` on in `dir`, newest file first, as far as `room` bytes and the deadline allow.
pub fn save(files: &LogFiles, position: Position, dir: &Path, room: u64, deadline: Instant) -> Saved {
    let mut saved = Saved::default();
    let mut save_all = || {
        let segments = segment::list(files)?;
        if segments.is_empty() {
            return Err(io::Error::other("the log file no longer existed"));
        }
        let current = segment::find(&segments, position);
        for (index, segment) in segments.iter().enumerate().skip(current.unwrap_or(0)).rev() {
            let offset = if Some(index) == current && !segment.is_compressed { position.offset } else { 0 };
            if saved.bytes > 0 || offset < segment.file.metadata()?.len() {
                saved.bytes += save_segment(segment, offset, dir, room - saved.bytes, deadline)?;
                saved.from = Some(Position { offset, ..segment.start });
            }
        }
        Ok(())
    };
    saved.shortfall = save_all().err();
    saved
}

/// Returns the bytes that it occupies. A hard link takes no time, but also keeps the part that was sent.
fn save_segment(segment: &Segment, offset: u64, dir: &Path, room: u64, deadline: Instant) -> io::Result<u64> {
    fs::create_dir_all(dir)?;
    let disk = rustix::fs::statvfs(dir)?;
    let free = (disk.f_bavail * disk.f_frsize).saturating_sub(FREE_MIN_BYTES.min(disk.f_blocks * disk.f_frsize / 20));
    let (length, target) = (segment.file.metadata()?.len(), dir.join(segment.path.file_name().unwrap_or_default()));
    let (head, unsent) = (segment.start.head.bytes.min(offset), length.saturating_sub(offset));
    if head + unsent > room.min(free) {
        return Err(io::Error::other(if free < room {
            "the disk was nearly full"
        } else {
            "the export's disk buffer was full"
        }));
    }
    let is_worth_a_link = length <= room.min(free) && (offset == 0 || unsent > COPY_STEP_BYTES);
    if is_worth_a_link && fs::hard_link(&segment.path, &target).is_ok() {
        if target.metadata()?.ino() == segment.start.inode {
            return Ok(length);
        }
        fs::remove_file(&target)?;
    }
    // A file that exists already could be a link to Docker's own.
    let copy = File::create_new(&target)?;
    let copied =
        [0..head, offset..length].into_iter().try_for_each(|part| copy_part(&segment.file, &copy, part, deadline));
    copied.and_then(|()| copy.set_len(length)).inspect_err(|_| drop(fs::remove_file(&target)))?;
    Ok(head + unsent)
}

fn copy_part(mut from: &File, mut to: &File, part: Range<u64>, deadline: Instant) -> io::Result<()> {
    from.seek(SeekFrom::Start(part.start))?;
    to.seek(SeekFrom::Start(part.start))?;
    for at in part.clone().step_by(COPY_STEP_BYTES as usize) {
        if at > part.start && Instant::now() > deadline {
            return Err(io::Error::other("copying the log to the export's disk buffer took too long"));
        }
        io::copy(&mut from.take(COPY_STEP_BYTES.min(part.end - at)), &mut to)?;
    }
    Ok(())
}
