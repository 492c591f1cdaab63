//! Searches one container's log, a block in each step: first its chunks, and then the rest in Docker's files.
//!
//! Its place is the number of the next line. So if Docker deletes files under a slow reader, it continues in the
//! chunks that were written meanwhile.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

use agent_export::{Cursor, LogFiles};

use crate::block::{BLOCK_BYTES, Block, Decoder, Period, StoredBlock};
use crate::gap::{Cause, Gap, period_of};
use crate::manifest::{Chunk, Manifest};
use crate::query::{Matches, Query};
use crate::writer::TURN_BYTES;

pub struct Reader {
    /// `PROJECT/SERVICE.SLOT`.
    pub source: String,
    pub task: u64,
    pub matches: Matches,
    /// For the caller to take.
    pub gaps: Vec<Gap>,
    /// The model of its gaps.
    gap: Gap,
    dir: Box<Path>,
    place: Place,
    next_line: u64,
    /// About the time of the last line that it has looked at.
    reached_ns: u64,
    /// Docker has older lines than the archive, so only its files are read, and lines are numbered from their start.
    skips_chunks: bool,
}

enum Place {
    Unknown,
    /// At the block that begins with `line`.
    Chunk {
        chunk: Chunk,
        offset: u64,
        line: u64,
    },
    Docker(Box<DockerLogPosition>),
    End,
}

struct DockerLogPosition {
    files: LogFiles,
    cursor: Cursor,
    since_ns: u64,
    line: u64,
    /// How much it has read in a row that is later than the period.
    late_bytes: u64,
}

impl Reader {
    /// `is_followed` says whether `Query::followed_from_ns` applies.
    pub fn open(dir: Box<Path>, query: &Query, is_followed: bool, block: &mut Block) -> io::Result<Reader> {
        let (manifest, mut period) = (Manifest::load(&dir)?, query.period());
        if let Some(from_ns) = query.followed_from_ns.filter(|_| is_followed) {
            period.to = period.to.min(from_ns.saturating_sub(1));
        }
        let docker_from_ns = older_in_docker(&manifest, query.since_ns);
        let missing = Period { from: 0, to: docker_from_ns.map_or(u64::MAX, |from| from.saturating_sub(1)) };
        let clip = |gap: &Gap| Some(Gap { period: gap.period.within(missing)?, ..gap.clone() });
        let mut reader = Reader {
            source: manifest.origin.to_string(),
            task: manifest.task,
            matches: Matches::within(period),
            gaps: manifest.gaps.iter().filter_map(clip).collect(),
            gap: manifest.gap(period, Cause::Damaged),
            dir,
            place: Place::Unknown,
            next_line: if docker_from_ns.is_some() { 0 } else { first_line(&manifest) },
            reached_ns: 0,
            skips_chunks: docker_from_ns.is_some(),
        };
        if let Some(tail) = query.tail {
            reader.next_line = reader.next_line.max(reader.count_lines(&manifest, query, block)?.saturating_sub(tail));
        }
        reader.place = reader.locate(&manifest);
        Ok(reader)
    }

    fn count_lines(&self, manifest: &Manifest, query: &Query, block: &mut Block) -> io::Result<u64> {
        let Some(mut place) = self.in_docker(manifest) else { return Ok(manifest.lines) };
        while place.read(block, BLOCK_BYTES, query.now_ns)? {}
        Ok(place.line)
    }

    /// No line that it has yet to return is earlier; `None` at the end.
    pub fn next_time(&self) -> Option<u64> {
        let waiting = self.matches.lines.front().map(|line| line.at_unix_ns);
        waiting.or((!matches!(self.place, Place::End)).then_some(self.reached_ns))
    }

    /// Adds about `room` bytes to `matches` at most.
    pub fn step(&mut self, query: &Query, decoder: &mut Decoder, room: usize) {
        let next = match std::mem::replace(&mut self.place, Place::End) {
            Place::Unknown => Manifest::load(&self.dir).map(|manifest| self.locate(&manifest)),
            Place::Chunk { chunk, offset, line } => {
                Ok(self.read_chunk(chunk, offset, line, query, decoder, room).unwrap_or_else(|error| {
                    self.record_gap_until(chunk.period.to, cause_of(&error));
                    self.next_line = chunk.end_line();
                    Place::Unknown
                }))
            }
            Place::Docker(place) => self.read_docker(place, query, &mut decoder.block, room),
            Place::End => return,
        };
        match next {
            Ok(place) => self.place = place,
            Err(error) => self.record_gap_until(query.now_ns, cause_of(&error)),
        }
    }

    fn locate(&mut self, manifest: &Manifest) -> Place {
        if !self.skips_chunks {
            if self.next_line < first_line(manifest) {
                let until_ns = manifest.chunks.first().map_or(manifest.latest_ns, |chunk| chunk.period.from);
                self.record_gap_until(until_ns, Cause::Overtaken);
            }
            let is_next = |chunk: &&Chunk| {
                chunk.end_line() > self.next_line && chunk.period.within(self.matches.period).is_some()
            };
            if let Some(&chunk) = manifest.chunks.iter().find(is_next) {
                self.reached_ns = chunk.period.from;
                return Place::Chunk { chunk, offset: 0, line: chunk.first_line };
            }
            (self.next_line, self.reached_ns) = (self.next_line.max(manifest.lines), manifest.latest_ns);
        }
        self.in_docker(manifest).map_or(Place::End, Place::Docker)
    }

    fn in_docker(&self, manifest: &Manifest) -> Option<Box<DockerLogPosition>> {
        let (position, since_ns, line) = match self.skips_chunks {
            true => (None, self.matches.period.from, 0),
            false => (manifest.position, 0, manifest.lines),
        };
        Some(Box::new(DockerLogPosition {
            files: manifest.rest(&self.dir)?,
            cursor: Cursor::at(position),
            since_ns,
            line,
            late_bytes: 0,
        }))
    }

    fn read_chunk(
        &mut self,
        chunk: Chunk,
        offset: u64,
        line: u64,
        query: &Query,
        decoder: &mut Decoder,
        room: usize,
    ) -> io::Result<Place> {
        let stored = StoredBlock::at(File::open(chunk.path(&self.dir))?, offset)?;
        let (summary, pattern, skip) = (stored.summary, query.pattern.as_ref(), self.next_line.saturating_sub(line));
        self.reached_ns = summary.period.from;
        if skip < summary.lines
            && summary.period.within(self.matches.period).is_some()
            && decoder.decode(&stored, |text| self.matches.may_be_in(summary, text, pattern))?
        {
            self.next_line = line + self.matches.take(&decoder.block, skip, pattern, room);
            if self.next_line < line + summary.lines {
                return Ok(Place::Chunk { chunk, offset, line });
            }
        }
        if stored.end < chunk.bytes {
            return Ok(Place::Chunk { chunk, offset: stored.end, line: line + summary.lines });
        }
        self.next_line = chunk.end_line();
        Ok(Place::Unknown)
    }

    fn read_docker(
        &mut self,
        mut place: Box<DockerLogPosition>,
        query: &Query,
        block: &mut Block,
        room: usize,
    ) -> io::Result<Place> {
        let (skip, end_ns) = (self.next_line.saturating_sub(place.line), self.matches.period.to.min(query.now_ns));
        // A short line takes several times its length in `matches`.
        let more = place.read(block, room / 4, end_ns);
        let is_disturbed = !place.cursor.gaps.is_empty() || !matches!(more, Ok(true));
        if is_disturbed && !self.skips_chunks {
            let manifest = Manifest::load(&self.dir)?;
            if manifest.lines > self.next_line || manifest.rest(&self.dir).as_ref() != Some(&place.files) {
                self.gaps.extend(manifest.gaps.iter().cloned());
                return Ok(self.locate(&manifest));
            }
        } else if is_disturbed && place.files.is_removed() {
            self.record_gap_until(query.now_ns, Cause::Overtaken);
        }
        let more = more?;
        // Why the lines before Docker's are missing is in the manifest.
        let is_known = self.skips_chunks && self.next_line == skip;
        for gap in place.cursor.gaps.drain(..).filter(|gap| !is_known || Cause::from(*gap) != Cause::Rotated) {
            let period = period_of(gap, self.reached_ns, block.summary, query.now_ns);
            self.gaps.push(Gap { period, cause: gap.into(), ..self.gap.clone() });
        }
        self.matches.take(block, skip, query.pattern.as_ref(), usize::MAX);
        self.next_line = self.next_line.max(place.line);
        self.reached_ns = self.reached_ns.max(block.summary.period.from);
        Ok(if more { Place::Docker(place) } else { Place::End })
    }

    fn record_gap_until(&mut self, to: u64, cause: Cause) {
        self.gaps.push(Gap { period: Period::at(self.reached_ns).with(Period::at(to)), cause, ..self.gap.clone() });
    }
}

impl DockerLogPosition {
    /// Returns whether more lines until `end_ns` may follow. They follow later ones if the clock was set back, so it
    /// reads on for as much as a writer leaves in Docker's files.
    fn read(&mut self, block: &mut Block, bytes: usize, end_ns: u64) -> io::Result<bool> {
        block.reset(bytes);
        let more = self.cursor.read(&self.files, self.since_ns, false, block)?;
        self.line += block.summary.lines;
        self.late_bytes = if block.summary.period.from > end_ns { self.late_bytes + block.bytes() as u64 } else { 0 };
        Ok(more && self.late_bytes < TURN_BYTES)
    }
}

fn first_line(manifest: &Manifest) -> u64 {
    manifest.chunks.first().map_or(manifest.lines, |chunk| chunk.first_line)
}

/// The time of Docker's oldest line, if it has lines of the period that were deleted from the archive.
fn older_in_docker(manifest: &Manifest, since_ns: u64) -> Option<u64> {
    let archive_from_ns = manifest.chunks.first().map_or(manifest.latest_ns + 1, |chunk| chunk.period.from);
    if first_line(manifest) == 0 || since_ns >= archive_from_ns || manifest.is_spooled {
        return None;
    }
    let mut cursor = Cursor::default();
    cursor.open(manifest.files.as_ref()?, 0).ok()?;
    Some(cursor.position?.head.at_unix_ns).filter(|from_ns| *from_ns < archive_from_ns)
}

pub fn cause_of(error: &io::Error) -> Cause {
    if error.kind() == ErrorKind::NotFound { Cause::Overtaken } else { Cause::Damaged }
}
