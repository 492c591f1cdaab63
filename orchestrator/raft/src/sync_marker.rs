//! A small file next to the Raft log that records the last synced entry and vote, to detect lost writes.
//!
//! redb may treat a corrupt last transaction as a torn write and roll it back. Bit rot, or a disk that drops synced
//! writes, would then silently lose acknowledged entries. So a log that ends before its marker is refused.
//!
//! The marker is written after each sync but is not synced itself, so it may be behind the log, never ahead. Before the
//! log is truncated, the marker is lowered and synced. A corrupt marker is ignored. Called by `log_store`.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use proto::sync::Mutex;

use super::record::{Position, VoteRecord};
use crate::disk;

const FILE: &str = "mark";
const FORMAT: u8 = 1;
/// Much smaller than a disk sector, so that the write is atomic.
const BYTES: usize = 56;

/// The last log entry and vote known to have been synced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct SyncedPosition {
    pub(super) last: Option<Position>,
    pub(super) vote: Option<VoteRecord>,
}

#[derive(Debug)]
pub(super) struct SyncMarker {
    file: File,
    reached: Mutex<SyncedPosition>,
}

// === impl SyncMarker ===

impl SyncMarker {
    /// Opens or creates the marker file. Also returns its content, if present and valid. Blocks.
    pub(super) fn open(dir: &Path) -> io::Result<(SyncMarker, Option<SyncedPosition>)> {
        let path = dir.join(FILE);
        let file = File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(&path)?;
        let mut bytes = Vec::new();
        io::Read::read_to_end(&mut io::Read::take(&file, BYTES as u64 + 1), &mut bytes)?;
        let found = decode(&bytes);
        if found.is_none() && !bytes.is_empty() {
            tracing::warn!(
                path = %path.display(),
                "recreating a damaged bookkeeping file, which holds no cluster data; no action is needed"
            );
        }
        let mark = SyncMarker { file, reached: Mutex::new(found.unwrap_or_default()) };
        Ok((mark, found))
    }

    /// Durably sets the marker to the position of a log that was just verified. Blocks.
    pub(super) fn begin(&self, dir: &Path, reached: SyncedPosition) -> io::Result<()> {
        self.write(reached)?;
        self.file.sync_all()?;
        disk::sync_dir(dir)
    }

    /// Records that the log was synced up to `last`. Blocks.
    pub(super) fn set_last(&self, last: Position) -> io::Result<()> {
        let reached = SyncedPosition { last: Some(last), ..*self.reached.lock() };
        self.write(reached)
    }

    /// Records that `vote` was synced. Blocks.
    pub(super) fn set_vote(&self, vote: VoteRecord) -> io::Result<()> {
        let reached = SyncedPosition { vote: Some(vote), ..*self.reached.lock() };
        self.write(reached)
    }

    /// Call before truncating the log at `since`, so that the shorter log is not mistaken for data loss. Blocks.
    pub(super) fn lower(&self, since: u64) -> io::Result<()> {
        let reached = *self.reached.lock();
        match reached.last {
            Some(last) if last.index >= since => {
                self.write(SyncedPosition { last: None, ..reached })?;
                self.file.sync_data()
            }
            _ => Ok(()),
        }
    }

    fn write(&self, reached: SyncedPosition) -> io::Result<()> {
        self.file.write_all_at(&encode(reached), 0)?;
        *self.reached.lock() = reached;
        Ok(())
    }
}

impl SyncedPosition {
    /// Describes what the log has lost compared with this position, if anything. `term_at` looks up an entry's term.
    pub(super) fn missing(
        &self,
        last: Option<Position>,
        vote: Option<VoteRecord>,
        term_at: impl Fn(u64) -> Option<u64>,
    ) -> Option<String> {
        if let Some(synced) = self.last {
            let ends = last.map_or("it is empty".to_owned(), |last| format!("it ends at entry {}", last.index));
            if last.is_none_or(|last| last.index < synced.index) {
                return Some(format!("{ends}, but entry {} had been synced to disk", synced.index));
            }
            if let Some(term) = term_at(synced.index).filter(|term| *term != synced.term) {
                let (index, was) = (synced.index, synced.term);
                return Some(format!(
                    "its entry {index} is not the one that had been synced to disk (election term {term} \
                     instead of {was})"
                ));
            }
        }
        let synced = self.vote?;
        match vote {
            Some(vote) if vote.is_at_least(&synced) => None,
            _ => Some(format!(
                "the server's vote in leader election {} is missing, although it had been synced to disk",
                synced.term()
            )),
        }
    }
}

fn encode(reached: SyncedPosition) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    bytes[0] = FORMAT;
    if let Some(last) = reached.last {
        bytes[1] = 1;
        put(&mut bytes, 4, last.term);
        put(&mut bytes, 12, last.server);
        put(&mut bytes, 20, last.index);
    }
    if let Some(vote) = reached.vote {
        bytes[2] = 1 + u8::from(vote.is_committed());
        put(&mut bytes, 28, vote.term());
        put(&mut bytes, 36, vote.server());
    }
    let sum = crc32fast::hash(&bytes[..BYTES - 4]);
    bytes[BYTES - 4..].copy_from_slice(&sum.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<SyncedPosition> {
    let bytes: &[u8; BYTES] = bytes.try_into().ok()?;
    let sum = u32::from_le_bytes(bytes[BYTES - 4..].try_into().ok()?);
    if bytes[0] != FORMAT || sum != crc32fast::hash(&bytes[..BYTES - 4]) {
        return None;
    }
    let last = Position { term: get(bytes, 4), server: get(bytes, 12), index: get(bytes, 20) };
    let vote = VoteRecord::new(get(bytes, 28), get(bytes, 36), bytes[2] == 2);
    Some(SyncedPosition { last: (bytes[1] == 1).then_some(last), vote: (bytes[2] > 0).then_some(vote) })
}

fn put(bytes: &mut [u8; BYTES], at: usize, number: u64) {
    bytes[at..at + 8].copy_from_slice(&number.to_le_bytes());
}

fn get(bytes: &[u8; BYTES], at: usize) -> u64 {
    let mut number = [0; 8];
    number.copy_from_slice(&bytes[at..at + 8]);
    u64::from_le_bytes(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(term: u64, index: u64) -> Position {
        Position { term, server: 7, index }
    }

    #[test]
    fn what_is_written_is_read_and_one_bit_less_is_none() {
        let reached = SyncedPosition { last: Some(at(3, 9)), vote: Some(VoteRecord::new(4, 8, true)) };
        let bytes = encode(reached);
        assert_eq!(decode(&bytes), Some(reached));
        assert_eq!(decode(&encode(SyncedPosition::default())), Some(SyncedPosition::default()));
        for bit in 0..BYTES * 8 {
            let mut rotten = bytes;
            rotten[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&rotten), None, "bit {bit}");
        }
        assert_eq!(decode(&bytes[1..]), None);
    }

    #[test]
    fn a_log_that_falls_short_is_told_of() {
        let reached = SyncedPosition { last: Some(at(3, 9)), vote: Some(VoteRecord::new(4, 8, false)) };
        let same = |_| Some(3);
        let vote = Some(VoteRecord::new(4, 8, true));
        assert_eq!(reached.missing(Some(at(3, 9)), vote, same), None);
        assert_eq!(reached.missing(Some(at(5, 20)), Some(VoteRecord::new(5, 1, false)), same), None);
        assert_eq!(reached.missing(Some(at(3, 9)), Some(VoteRecord::new(4, 9, false)), same), None, "a second vote");
        // The marked entry was purged, so a snapshot covers it.
        assert_eq!(reached.missing(Some(at(5, 20)), vote, |_| None), None);
        let missing = |last, vote| reached.missing(last, vote, same).unwrap();
        assert_eq!(missing(Some(at(3, 8)), vote), "it ends at entry 8, but entry 9 had been synced to disk");
        assert_eq!(missing(None, vote), "it is empty, but entry 9 had been synced to disk");
        let older = "the server's vote in leader election 4 is missing, although it had been synced to disk";
        for vote in [None, Some(VoteRecord::new(3, 8, true)), Some(VoteRecord::new(4, 7, true))] {
            assert_eq!(missing(Some(at(3, 9)), vote), older);
        }
        let other = reached.missing(Some(at(4, 9)), vote, |_| Some(4)).unwrap();
        assert_eq!(other, "its entry 9 is not the one that had been synced to disk (election term 4 instead of 3)");
    }

    #[test]
    fn a_mark_is_lowered_before_the_log_is_cut() {
        let dir = tempfile::tempdir().unwrap();
        let (mark, found) = SyncMarker::open(dir.path()).unwrap();
        assert_eq!(found, None);
        mark.begin(dir.path(), SyncedPosition::default()).unwrap();
        mark.set_last(at(3, 9)).unwrap();
        mark.lower(10).unwrap();
        assert_eq!(SyncMarker::open(dir.path()).unwrap().1.unwrap().last, Some(at(3, 9)));
        mark.lower(9).unwrap();
        assert_eq!(SyncMarker::open(dir.path()).unwrap().1.unwrap().last, None);
    }
}
