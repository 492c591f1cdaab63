//! Follows one container's log across rotations, joins the pieces of long lines, and notices what is missing.
//!
//! It stops only between lines, so a position is all that must be remembered.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::batch::LINE_MAX_BYTES;
use crate::entry::{Entry, Parsed};
use crate::multiline::OpenRecords;
use crate::segment::{self, Entries, Position, SEGMENTS_MAX, Segment};
use crate::sink::LineSink;
use crate::source::LogFiles;

/// How much is read in one turn, even if all of it is skipped.
const TURN_MAX_BYTES: usize = 4 << 20;
/// Further damage widens the last gap.
const GAPS_MAX: usize = 16;
/// How long the start of a line waits for its end.
const JOIN_WITHIN_NS: u64 = 5_000_000_000;
/// The times of files usually lag by up to one tick of the kernel.
const TICK_NS: u64 = 10_000_000;
/// They lag by up to seven ticks of 4 ms while a virtual machine's timekeeping CPU is stalled. Wherever too short a
/// lag would hide a loss, this one is assumed.
const LAG_MAX_NS: u64 = 30_000_000;
/// Docker needs more than a tick to write this much.
const TICK_MAX_BYTES: u64 = 900_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    Rotated,
    Damaged(Damage),
}

/// The times of the intact entries on both sides of damaged bytes, as far as the cursor has read them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Damage {
    pub after_ns: Option<u64>,
    pub before_ns: Option<u64>,
}

#[derive(Default)]
pub struct Cursor {
    /// `None` until the log has an entry.
    pub position: Option<Position>,
    /// What it has passed over, for the caller to take.
    pub gaps: Vec<Gap>,
    /// Kept open, so that it can be read to its end after Docker has deleted it.
    segment: Option<Segment>,
    /// Kept between turns only for a compressed file, in which seeking is slow.
    entries: Option<Entries>,
    /// The time of the last intact entry that it has passed.
    latest_ns: Option<u64>,
}

impl std::fmt::Debug for Cursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cursor").field("position", &self.position).finish_non_exhaustive()
    }
}

impl Cursor {
    pub fn at(position: Option<Position>) -> Cursor {
        Cursor { position, ..Cursor::default() }
    }

    /// Whether its open file is the one that Docker writes to; `None` if there is no such file.
    pub fn is_in_newest(&self, files: &LogFiles) -> Option<bool> {
        let newest = files.path.metadata().ok()?;
        Some(self.segment.as_ref().map_or(newest.len() == 0, |segment| segment.start.inode == newest.ino()))
    }

    pub fn is_at_end_of_file(&self) -> bool {
        let Some(position) = self.position else { return true };
        let plain = self.segment.as_ref().filter(|segment| !segment.is_compressed);
        plain.is_some_and(|segment| segment.file.metadata().is_ok_and(|file| file.len() == position.offset))
    }

    /// What is left of its open file; `None` if the file was truncated.
    pub fn unread_bytes(&self) -> Option<u64> {
        let Some((segment, position)) = self.segment.as_ref().zip(self.position) else { return Some(0) };
        segment.file.metadata().ok()?.len().checked_sub(position.offset)
    }

    /// Opens the file of its position, or else the oldest that is left.
    pub fn open(&mut self, files: &LogFiles, since_ns: u64) -> io::Result<()> {
        if self.segment.is_some() {
            return Ok(());
        }
        let segments = segment::list(files)?;
        let Some(oldest) = segments.first() else { return Ok(()) };
        let Some(position) = self.position else { return self.begin(&segments, files, since_ns) };
        match segment::find(&segments, position).map(|index| &segments[index]) {
            Some(found) if found.still_holds(position.offset)? => self.enter(found, position.offset),
            // A power cut took its end, and new lines may be anywhere.
            Some(shortened) => self.enter(shortened, 0),
            None => {
                self.gaps.push(Gap::Rotated);
                self.enter(oldest, 0);
            }
        }
        Ok(())
    }

    fn begin(&mut self, segments: &[Segment], files: &LogFiles, since_ns: u64) -> io::Result<()> {
        if let Some(segment) = segments.iter().rfind(|segment| (1..since_ns).contains(&segment.start.head.at_unix_ns)) {
            let file = segment.file.metadata()?;
            let is_all_older = !segment.is_compressed && unix_ns(file.modified()?) + LAG_MAX_NS < since_ns;
            self.enter(segment, if is_all_older { file.len() } else { 0 });
            return Ok(());
        }
        // The first file is created before the container starts, and each later one when its first line is there.
        let oldest = &segments[0];
        let created = oldest.file.metadata()?.created().map(unix_ns);
        let is_first = created.map_or(files.max_files == 1, |at| at + LAG_MAX_NS < oldest.start.head.at_unix_ns);
        if !is_first && segments.len() >= files.max_files.min(SEGMENTS_MAX) {
            self.gaps.push(Gap::Rotated);
        }
        self.enter(oldest, 0);
        Ok(())
    }

    fn enter(&mut self, segment: &Segment, offset: u64) {
        (self.position, self.segment) = (Some(Position { offset, ..segment.start }), Some(segment.clone()));
        self.entries = None;
    }

    /// Like `open`, and also if its file was truncated.
    fn reopen(&mut self, files: &LogFiles, since_ns: u64) -> io::Result<()> {
        if let Some((segment, position)) = self.segment.as_ref().zip(self.position)
            && !segment.still_holds(position.offset)?
        {
            self.segment = None;
        }
        self.open(files, since_ns)
    }

    /// The earliest time that its next line can have; `None` at the end of the log.
    pub fn next_at_ns(&mut self, files: &LogFiles, since_ns: u64) -> io::Result<Option<u64>> {
        self.reopen(files, since_ns)?;
        let next = self.peek(files);
        if !matches!(next, Ok(Some(_))) || self.segment.as_ref().is_some_and(|segment| !segment.is_compressed) {
            self.entries = None;
        }
        Ok(next?.map(|parsed| parsed.entry.map_or(0, |entry| entry.at_unix_ns).max(since_ns)))
    }

    /// Adds lines from `since_ns` on to the batch, and returns whether more are waiting. If the log `may_grow`, an
    /// unfinished line is left for a later turn.
    pub fn read(
        &mut self,
        files: &LogFiles,
        since_ns: u64,
        may_grow: bool,
        batch: &mut impl LineSink,
    ) -> io::Result<bool> {
        self.reopen(files, since_ns)?;
        let (mut unfinished, mut before_unfinished, mut bytes_read) = (Unfinished::default(), None, 0);
        let mut records = OpenRecords::default();
        let more = loop {
            let Parsed { bytes, entry } = match self.peek(files) {
                Ok(Some(parsed)) => parsed,
                end => break end.map(|_| false),
            };
            if let (Some(entry), Some(Gap::Damaged(damage))) = (&entry, self.gaps.last_mut()) {
                damage.before_ns.get_or_insert(entry.at_unix_ns);
            }
            let is_joined = entry.as_ref().is_some_and(|entry| records.close_before(entry, batch));
            let is_done = bytes_read >= TURN_MAX_BYTES || entry.as_ref().is_some_and(|it| !batch.takes(it.at_unix_ns));
            if is_done && (unfinished.began_ns().is_none() && !is_joined || batch.is_overfull()) {
                break Ok(true);
            }
            self.latest_ns = entry.as_ref().map(|entry| entry.at_unix_ns).or(self.latest_ns);
            match entry {
                Some(entry) if entry.at_unix_ns < since_ns => {}
                Some(entry) => {
                    if entry.continues {
                        records.close(batch);
                    }
                    if entry.continues && unfinished.began_ns().is_none() {
                        before_unfinished = Some((self.position, self.segment.clone(), self.gaps.len(), batch.mark()));
                    }
                    if let Some(line) = unfinished.add(entry) {
                        records.add(line, batch);
                    }
                }
                None => self.note_damage(),
            }
            self.consume(bytes);
            bytes_read += bytes;
        };
        records.close(batch);
        // No later line will complete that entry, and so reveal the damage.
        let is_at_end = !may_grow && matches!(more, Ok(false));
        if let Some(bytes) = self.entries.as_ref().filter(|_| is_at_end).and_then(|entries| entries.zeroed_end()) {
            self.note_damage();
            self.consume(bytes);
        }
        let is_recent = |at: u64| at.abs_diff(unix_ns(SystemTime::now())) < JOIN_WITHIN_NS;
        let waits = may_grow && matches!(more, Ok(false)) && unfinished.began_ns().is_some_and(is_recent);
        if let Some((position, segment, gaps, mark)) = before_unfinished.filter(|_| waits) {
            (self.position, self.segment) = (position, segment);
            self.gaps.truncate(gaps);
            batch.rewind(mark);
        } else {
            unfinished.flush(batch);
        }
        if !matches!(more, Ok(true)) || self.segment.as_ref().is_some_and(|segment| !segment.is_compressed) {
            self.entries = None;
        }
        more
    }

    /// Records that the bytes at its position are damaged.
    pub(crate) fn note_damage(&mut self) {
        let is_full = self.gaps.len() >= GAPS_MAX;
        match self.gaps.last_mut() {
            Some(Gap::Damaged(damage)) if is_full || damage.before_ns.is_none() => damage.before_ns = None,
            _ => self.gaps.push(Gap::Damaged(Damage { after_ns: self.latest_ns, before_ns: None })),
        }
    }

    fn consume(&mut self, bytes: usize) {
        if let Some((entries, position)) = self.entries.as_mut().zip(self.position.as_mut()) {
            entries.consume(bytes);
            position.offset += bytes as u64;
        }
    }

    fn peek(&mut self, files: &LogFiles) -> io::Result<Option<Parsed>> {
        while let Some((segment, position)) = self.segment.as_ref().zip(self.position) {
            let entries = match &mut self.entries {
                Some(entries) => entries,
                none => none.insert(segment.entries_from(position.offset)?),
            };
            if let Some(parsed) = entries.peek()? {
                return Ok(Some(parsed));
            }
            if files.path.metadata().is_ok_and(|newest| newest.ino() == position.inode) {
                break;
            }
            // Docker may have added to it between our read and the rotation.
            if let Some(parsed) = entries.peek()? {
                return Ok(Some(parsed));
            }
            let segments = segment::list(files)?;
            // Another plain file that begins the same way continues a long line.
            let is_own = |found: &Segment| found.is_compressed || found.start == segment.start;
            let index = segment::find(&segments, position).filter(|index| is_own(&segments[*index]));
            let Some(next) = segments.get(index.map_or(0, |index| index + 1)) else { break };
            if index.is_none() && !(files.max_files == 1 && next.path == files.path && has_replaced(next, segment)?) {
                self.gaps.push(Gap::Rotated);
            } else if entries.is_cut_short() {
                self.note_damage();
            }
            self.enter(next, 0);
        }
        Ok(None)
    }
}

/// For a log of one file: whether Docker deleted `old` in order to write the first line of `new`.
fn has_replaced(new: &Segment, old: &Segment) -> io::Result<bool> {
    let old = old.file.metadata()?;
    let deleted_ns = old.ctime().unsigned_abs() * 1_000_000_000 + old.ctime_nsec().unsigned_abs();
    Ok(new.start.head.at_unix_ns <= deleted_ns + if old.len() >= TICK_MAX_BYTES { TICK_NS } else { 0 })
}

pub fn unix_ns(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64
}

/// The lines of stdout and stderr whose last piece has not come yet.
#[derive(Default)]
struct Unfinished([Option<Entry>; 2]);

impl Unfinished {
    fn began_ns(&self) -> Option<u64> {
        self.0.iter().flatten().map(|line| line.at_unix_ns).min()
    }

    /// Returns the line that the entry ends.
    fn add(&mut self, mut entry: Entry) -> Option<Entry> {
        let slot = &mut self.0[usize::from(entry.stderr)];
        if let Some(mut line) = slot.take() {
            line.text.append(&mut entry.text);
            entry = Entry { continues: entry.continues, ..line };
        }
        if entry.continues && entry.text.len() < LINE_MAX_BYTES {
            *slot = Some(entry);
            return None;
        }
        Some(entry)
    }

    fn flush(self, batch: &mut impl LineSink) {
        self.0.into_iter().flatten().for_each(|line| batch.add(line));
    }
}
