//! Finds where a replay must stop earlier than PostgreSQL would stop it.
//!
//! Given a time, PostgreSQL replays everything up to the first later commit. `DROP DATABASE` marks its database as
//! invalid and deletes its files before it commits, so a replay to just before that command would lack the database.
//! Nothing after the last commit is needed, so the replay can stop at the first change that no rollback undoes.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;

use super::chain::Manifest;

const PAGE_BYTES: usize = 8 << 10;
const RECORD_HEADER_BYTES: usize = 24;
/// Enough of a record to hold the time of a commit.
const HEAD_BYTES: usize = 64;
const POSTGRES_EPOCH_UNIX_MS: i64 = 946_684_800_000;
// The flags of a page.
const CONTINUES_RECORD: u16 = 1;
const HAS_LONG_HEADER: u16 = 2;
// Resource managers and their operations, which are the same in every version from 13 on.
const TRANSACTION: u8 = 1;
const DATABASE: u8 = 4;
const HEAP: u8 = 10;
const PREPARE: u8 = 0x10;
const PREPARED_AT_OFFSET: usize = 16;
/// Commit and abort, each also of a prepared transaction.
const ENDS: [u8; 4] = [0x00, 0x20, 0x30, 0x40];
const UPDATE_IN_PLACE: u8 = 0x70;

/// Reads a log page by page. It checks no checksums, because PostgreSQL does that in the replay.
#[derive(Debug, Default)]
pub(super) struct Search {
    until_us: i64,
    /// Earlier records are not replayed.
    from: u64,
    /// The position of the last whole record.
    previous: u64,
    /// The position and the first bytes of a record that continues on the next page.
    unfinished: Option<(u64, Vec<u8>)>,
    /// The first lasting change since the last commit.
    pub(super) found: Option<u64>,
    pub(super) has_passed: bool,
}

/// The position of the record before which to stop, if the time is not enough. Reads `log` from `from` on.
pub fn early_stop(log: &Path, from: u64, last: &Manifest, until_unix_ms: u64) -> io::Result<Option<u64>> {
    let (mut search, mut page) = (Search::new(from, until_unix_ms), vec![0; PAGE_BYTES]);
    let mut at = last.layout.segment_start(from);
    for segment in last.layout.segments(from, last.end) {
        let mut file = BufReader::with_capacity(1 << 20, File::open(log.join(segment.name))?);
        for _ in 0..last.layout.segment_bytes() / PAGE_BYTES as u64 {
            file.read_exact(&mut page)?;
            search.add_page(at, &page);
            at += PAGE_BYTES as u64;
            if search.has_passed {
                return Ok(search.found);
            }
        }
    }
    Err(io::Error::other("the log has no commit after that time, so a part of it is damaged; choose an earlier time"))
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

impl Search {
    pub(super) fn new(from: u64, until_unix_ms: u64) -> Search {
        Search {
            from,
            until_us: (until_unix_ms as i64 - POSTGRES_EPOCH_UNIX_MS).saturating_mul(1_000),
            ..Search::default()
        }
    }

    /// `at` is the page's position.
    pub(super) fn add_page(&mut self, at: u64, page: &[u8]) -> Option<()> {
        let (flags, unfinished) = (u16::from_ne_bytes(field(page, 2)?), self.unfinished.take());
        // The pages after an early switch to the next segment are empty.
        (u64::from_ne_bytes(field(page, 8)?) == at).then_some(())?;
        let mut offset = if flags & HAS_LONG_HEADER == 0 { 24 } else { 40 };
        if flags & CONTINUES_RECORD != 0 {
            offset = self.add_part(unfinished, page, offset, u32::from_ne_bytes(field(page, 16)?) as usize);
        }
        while !self.has_passed {
            let bytes = u32::from_ne_bytes(field(page, offset)?) as usize;
            (bytes >= RECORD_HEADER_BYTES).then_some(())?;
            offset = self.add_part(Some((at + offset as u64, Vec::new())), page, offset, bytes);
        }
        Some(())
    }

    /// The last `bytes` of `record` begin at `offset`. Returns the offset of the next record.
    fn add_part(&mut self, record: Option<(u64, Vec<u8>)>, page: &[u8], offset: usize, bytes: usize) -> usize {
        if let Some((lsn, mut head)) = record {
            head.extend(page.iter().skip(offset).take(bytes.min(HEAD_BYTES - head.len())));
            if offset + bytes > page.len() {
                self.unfinished = Some((lsn, head));
            } else {
                self.add_record(lsn, &head);
            }
        }
        (offset + bytes).next_multiple_of(8)
    }

    fn add_record(&mut self, lsn: u64, head: &[u8]) -> Option<()> {
        (lsn >= self.from).then_some(())?;
        // Commits may be missing here. With the time as its target, PostgreSQL gets this far, and fails.
        if u64::from_ne_bytes(field(head, 8)?) != std::mem::replace(&mut self.previous, lsn) {
            self.found = None;
        }
        let [info, manager] = field(head, 16)?;
        match (manager, info & 0x70) {
            (TRANSACTION, end) if ENDS.contains(&end) && time_of(head, 0)? > self.until_us => self.has_passed = true,
            (TRANSACTION, end) if ENDS.contains(&end) => self.found = None,
            (TRANSACTION, PREPARE) if time_of(head, PREPARED_AT_OFFSET)? <= self.until_us => self.found = None,
            (DATABASE, _) | (HEAP, UPDATE_IN_PLACE) => self.found = self.found.or(Some(lsn)),
            _ => {}
        }
        Some(())
    }
}

/// The time at this offset of the record's data. Optional headers, and the length of the data, come before the data.
fn time_of(head: &[u8], in_data: usize) -> Option<i64> {
    let mut offset = RECORD_HEADER_BYTES;
    loop {
        match head.get(offset)? {
            252 => offset += 5,
            253 => offset += 3,
            254 => return field(head, offset + 5 + in_data).map(i64::from_ne_bytes),
            255 => return field(head, offset + 2 + in_data).map(i64::from_ne_bytes),
            _ => return None,
        }
    }
}
