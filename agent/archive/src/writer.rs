//! Compresses one container's log into chunks, a bounded amount in each turn.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent_export::{Cursor, LogFiles, save_to_spool};

use crate::block::{BLOCK_BYTES, Block};
use crate::gap::{Cause, period_of};
use crate::manifest::{Chunk, Manifest, SPOOL};

/// A turn is due when Docker has written this much, so that little is left for a removal or a search.
pub const TURN_BYTES: u64 = 4 << 20;
/// Space is freed in chunks.
const CHUNK_BYTES: u64 = 1 << 20;
const SPOOL_WITHIN: Duration = Duration::from_secs(2);
/// What a container's directory, its manifest and its last partly used page count for.
pub const OVERHEAD_BYTES: u64 = 16 << 10;

pub struct Writer {
    dir: PathBuf,
    files: LogFiles,
    cursor: Cursor,
    /// The last turn left lines, or failed.
    pub is_behind: bool,
    /// The container is gone, and all is archived.
    pub is_closed: bool,
    /// For the caller to take.
    pub written_bytes: u64,
}

impl Writer {
    /// `None` if the log is closed.
    pub fn resume(dir: &Path, manifest: &Manifest) -> Option<Writer> {
        Some(Writer {
            dir: dir.to_owned(),
            files: manifest.files.clone()?,
            cursor: Cursor::at(manifest.position),
            is_behind: manifest.is_spooled,
            is_closed: false,
            written_bytes: 0,
        })
    }

    /// Also opens Docker's file, which can then be read after Docker has deleted it.
    pub fn is_due(&mut self) -> io::Result<bool> {
        if self.is_closed || self.is_behind {
            return Ok(!self.is_closed);
        }
        match self.cursor.is_in_newest(&self.files) {
            None => return Ok(self.files.is_removed()),
            Some(false) => self.cursor.open(&self.files, 0)?,
            Some(true) => {}
        }
        Ok(self.cursor.is_in_newest(&self.files) == Some(false)
            || !self.cursor.gaps.is_empty()
            || self.cursor.unread_bytes().is_none_or(|bytes| bytes >= TURN_BYTES))
    }

    pub fn archive_new_lines(&mut self, now_ns: u64) -> io::Result<()> {
        self.commit(|writer, manifest| {
            let is_removed = writer.files.is_removed();
            writer.compress(manifest, !(is_removed || manifest.is_saved), now_ns)?;
            if is_removed && !writer.is_behind {
                let is_whole = manifest.is_saved || manifest.position.is_some() && writer.cursor.is_at_end_of_file();
                if !is_whole {
                    manifest.record_gap_until(now_ns, Cause::Unsaved);
                }
                manifest.files = None;
                writer.written_bytes += OVERHEAD_BYTES;
            }
            Ok(())
        })
    }

    /// Before a removal: takes one turn, and links or copies what is left for later turns.
    pub fn save(&mut self, now_ns: u64) -> io::Result<()> {
        self.commit(|writer, manifest| {
            manifest.is_saved = !writer.files.is_removed() || manifest.is_saved;
            writer.compress(manifest, false, now_ns)?;
            if let Some(position) = manifest.position.filter(|_| writer.is_behind && !manifest.is_spooled) {
                let spool = writer.dir.join(SPOOL);
                // A crash may have left one.
                let _ = fs::remove_dir_all(&spool);
                let saved = save_to_spool(&writer.files, position, &spool, u64::MAX, Instant::now() + SPOOL_WITHIN);
                // With nothing in the spool, the cursor still has its open file.
                manifest.is_spooled = saved.from.is_some();
                if saved.shortfall.is_some() {
                    manifest.record_gap_until(saved.from.map_or(now_ns, |from| from.head.at_unix_ns), Cause::Unsaved);
                    manifest.position = saved.from.or(manifest.position);
                }
            }
            Ok(())
        })
    }

    /// Changes the manifest. After an error, the next turn begins again from what is on disk.
    fn commit(&mut self, change: impl FnOnce(&mut Writer, &mut Manifest) -> io::Result<()>) -> io::Result<()> {
        let before = Manifest::load(&self.dir)?;
        if self.cursor.position.is_none() {
            self.cursor = Cursor::at(before.position);
        }
        let mut manifest = before.clone();
        let changed = change(self, &mut manifest);
        if let Err(error) = changed.and_then(|()| if manifest == before { Ok(()) } else { manifest.store(&self.dir) }) {
            (self.cursor, self.is_behind) = (Cursor::default(), true);
            return Err(error);
        }
        if manifest.is_spooled != before.is_spooled {
            self.cursor = Cursor::at(manifest.position);
        }
        if !manifest.is_spooled {
            let _ = fs::remove_dir_all(self.dir.join(SPOOL));
        }
        self.is_closed = manifest.files.is_none();
        Ok(())
    }

    fn compress(&mut self, manifest: &mut Manifest, may_grow: bool, now_ns: u64) -> io::Result<()> {
        let Some(files) = manifest.rest(&self.dir) else { return Ok(()) };
        let (mut block, lines_before) = (Block::default(), manifest.lines);
        for _ in 0..TURN_BYTES / BLOCK_BYTES as u64 {
            block.reset(BLOCK_BYTES);
            self.is_behind = self.cursor.read(&files, 0, may_grow, &mut block)?;
            let has_lines = block.summary.lines > 0;
            for gap in self.cursor.gaps.drain(..) {
                let period = period_of(gap, manifest.latest_ns, block.summary, now_ns);
                manifest.gap(period, gap.into()).add_to(&mut manifest.gaps);
            }
            if has_lines {
                self.append(manifest, &block)?;
            }
            if !self.is_behind {
                break;
            }
        }
        manifest.position = self.cursor.position;
        manifest.is_spooled &= self.is_behind;
        let mut grown = manifest.chunks.iter().filter(|chunk| chunk.end_line() > lines_before);
        grown.try_for_each(|chunk| File::open(chunk.path(&self.dir))?.sync_all())
    }

    fn append(&mut self, manifest: &mut Manifest, block: &Block) -> io::Result<()> {
        let (period, lines, encoded) = (block.summary.period, block.summary.lines, block.encode()?);
        let has_room = |last: &mut Chunk| {
            last.bytes < CHUNK_BYTES && last.period.with(period).is_short() && last.path(&self.dir).exists()
        };
        let new = Chunk { first_line: manifest.lines, period, ..Chunk::default() };
        let chunk = manifest.chunks.pop_if(has_room).unwrap_or(new);
        let file = File::options().write(true).create(true).truncate(false).open(chunk.path(&self.dir))?;
        let bytes = chunk.bytes + encoded.len() as u64;
        file.write_all_at(&encoded, chunk.bytes)?;
        file.set_len(bytes)?;
        manifest.chunks.push(Chunk { lines: chunk.lines + lines, period: chunk.period.with(period), bytes, ..chunk });
        (manifest.lines, manifest.latest_ns) = (manifest.lines + lines, period.to);
        self.written_bytes += encoded.len() as u64;
        Ok(())
    }
}
