//! Reads the records of a log, page by page. It checks no checksums, because PostgreSQL does that in a replay.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::ops::ControlFlow;

use super::layout::Layout;

const PAGE_BYTES: u64 = 8 << 10;
const RECORD_HEADER_BYTES: usize = 24;
/// Enough of a record to hold the time of a commit.
const HEAD_BYTES: usize = 64;
const POSTGRES_EPOCH_UNIX_US: i64 = 946_684_800_000_000;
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

#[derive(Debug, Clone, Copy)]
pub struct Record {
    pub lsn: u64,
    /// The position of the record that was written before it.
    pub previous: u64,
    pub kind: Kind,
}

/// Times are Unix times in microseconds.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    /// A commit or an abort.
    End(i64),
    Prepare(i64),
    /// A change that no rollback undoes.
    Lasting,
    Other,
}

/// Gives `take` each whole record that begins at `from` or later and ends by `end`, until it breaks.
pub fn read(
    layout: &Layout,
    (from, end): (u64, u64),
    open: impl Fn(&str) -> io::Result<File>,
    mut take: impl FnMut(Record) -> ControlFlow<()>,
) -> io::Result<ControlFlow<()>> {
    let (mut pages, mut page, mut at) = (Pages::default(), vec![0; PAGE_BYTES as usize], from - from % PAGE_BYTES);
    for segment in layout.segments(from, end) {
        let (mut file, start) = (BufReader::with_capacity(256 << 10, open(&segment.name)?), layout.segment_start(at));
        file.seek(SeekFrom::Start(at - start))?;
        while at < start + segment.bytes {
            let page = &mut page[..PAGE_BYTES.min(end - at) as usize];
            file.read_exact(page)?;
            if pages.add(at, page).into_iter().filter(|record| record.lsn >= from).try_for_each(&mut take).is_break() {
                return Ok(ControlFlow::Break(()));
            }
            at += PAGE_BYTES;
        }
    }
    Ok(ControlFlow::Continue(()))
}

#[derive(Debug, Default)]
pub(super) struct Pages {
    /// The position and the first bytes of a record that continues on the next page.
    unfinished: Option<(u64, Vec<u8>)>,
    finished: Vec<Record>,
}

impl Pages {
    /// The records that end on the page with the position `at`.
    pub(super) fn add(&mut self, at: u64, page: &[u8]) -> Vec<Record> {
        self.split(at, page);
        std::mem::take(&mut self.finished)
    }

    fn split(&mut self, at: u64, page: &[u8]) -> Option<()> {
        let (flags, unfinished) = (u16::from_ne_bytes(field(page, 2)?), self.unfinished.take());
        // The pages after an early switch to the next segment are empty.
        (u64::from_ne_bytes(field(page, 8)?) == at).then_some(())?;
        let mut offset = if flags & HAS_LONG_HEADER == 0 { 24 } else { 40 };
        if flags & CONTINUES_RECORD != 0 {
            offset = self.add_part(unfinished, page, offset, u32::from_ne_bytes(field(page, 16)?) as usize);
        }
        loop {
            let bytes = u32::from_ne_bytes(field(page, offset)?) as usize;
            (bytes >= RECORD_HEADER_BYTES).then_some(())?;
            offset = self.add_part(Some((at + offset as u64, Vec::new())), page, offset, bytes);
        }
    }

    /// The last `bytes` of `record` begin at `offset`. Returns the offset of the next record.
    fn add_part(&mut self, record: Option<(u64, Vec<u8>)>, page: &[u8], offset: usize, bytes: usize) -> usize {
        if let Some((lsn, mut head)) = record {
            let part = page.get(offset..).unwrap_or_default();
            head.extend_from_slice(&part[..part.len().min(bytes).min(HEAD_BYTES - head.len())]);
            if bytes > part.len() {
                self.unfinished = Some((lsn, head));
            } else {
                self.finished.extend(parse(lsn, &head));
            }
        }
        (offset + bytes).next_multiple_of(8)
    }
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

fn parse(lsn: u64, head: &[u8]) -> Option<Record> {
    let [info, manager] = field(head, 16)?;
    let kind = match (manager, info & 0x70) {
        (TRANSACTION, end) if ENDS.contains(&end) => Kind::End(time_of(head, 0)?),
        (TRANSACTION, PREPARE) => Kind::Prepare(time_of(head, PREPARED_AT_OFFSET)?),
        (DATABASE, _) | (HEAP, UPDATE_IN_PLACE) => Kind::Lasting,
        _ => Kind::Other,
    };
    Some(Record { lsn, previous: u64::from_ne_bytes(field(head, 8)?), kind })
}

/// The time at this offset of the record's data. Optional headers, and the length of the data, come before the data.
fn time_of(head: &[u8], in_data: usize) -> Option<i64> {
    let mut offset = RECORD_HEADER_BYTES;
    let data = loop {
        match head.get(offset)? {
            252 => offset += 5,
            253 => offset += 3,
            254 => break offset + 5,
            255 => break offset + 2,
            _ => return None,
        }
    };
    Some(i64::from_ne_bytes(field(head, data + in_data)?).saturating_add(POSTGRES_EPOCH_UNIX_US))
}

pub fn microseconds(ms: u64) -> i64 {
    i64::try_from(ms).unwrap_or(i64::MAX).saturating_mul(1_000)
}
