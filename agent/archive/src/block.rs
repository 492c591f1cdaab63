//! Lines that are compressed together. A chunk is a sequence of blocks, and a valid zstd file of plain text.
//!
//! A block is two frames. The first, which other programs skip, has a header and each line's time and stream. The
//! second has only the text, so that it can be searched without being split into lines.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;

use agent_export::{Entry, LineSink};
use serde::{Deserialize, Serialize};
use zstd::bulk::{Compressor, Decompressor};

pub const BLOCK_BYTES: usize = 256 << 10;
pub const DAY_NS: u64 = 86_400 * 1_000_000_000;
/// No part of an undamaged block is larger.
const PART_MAX_BYTES: usize = 2 << 20;
const SKIPPABLE_FRAME: u64 = 0x184d_2a50;
const HEADER_BYTES: usize = 48;
/// The time since the line before, and the flags.
const STAMP_BYTES: usize = 9;
const STDERR: u8 = 1;
const CONTINUES: u8 = 2;

/// Both ends are included, in nanoseconds since 1970.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    pub from: u64,
    pub to: u64,
}

impl Period {
    pub fn at(moment: u64) -> Period {
        Period { from: moment, to: moment }
    }

    pub fn with(self, other: Period) -> Period {
        Period { from: self.from.min(other.from), to: self.to.max(other.to) }
    }

    pub fn within(self, other: Period) -> Option<Period> {
        Some(Period { from: self.from.max(other.from), to: self.to.min(other.to) }).filter(|both| both.from <= both.to)
    }

    /// Lines expire together, so they are stored together only if they are close in time.
    pub fn is_short(self) -> bool {
        self.to - self.from <= DAY_NS
    }
}

#[derive(Clone, Copy, Default)]
pub struct Summary {
    pub period: Period,
    pub lines: u64,
    /// Some line is continued by a later one.
    pub has_pieces: bool,
}

#[derive(Default)]
pub struct Block {
    pub summary: Summary,
    /// Each line ends with a line feed.
    pub text: Vec<u8>,
    stamps: Vec<u8>,
    previous_ns: u64,
    full_bytes: usize,
}

pub struct Stamp {
    pub at_unix_ns: u64,
    pub stderr: bool,
    pub continues: bool,
}

impl Block {
    pub fn reset(&mut self, full_bytes: usize) {
        self.rewind(Default::default());
        self.full_bytes = full_bytes;
    }

    pub fn bytes(&self) -> usize {
        self.text.len() + self.stamps.len()
    }

    /// Each line's stamp, and the offset of its line feed.
    pub fn lines(&self) -> impl Iterator<Item = (Stamp, usize)> {
        let stamps = self.stamps.as_chunks::<STAMP_BYTES>().0.iter().scan(0_u64, |at, &[delta @ .., flags]| {
            *at = at.wrapping_add(u64::from_le_bytes(delta));
            Some(Stamp { at_unix_ns: *at, stderr: flags & STDERR != 0, continues: flags & CONTINUES != 0 })
        });
        stamps.zip(memchr::memchr_iter(b'\n', &self.text))
    }

    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let mut compressor = Compressor::new(1)?;
        compressor.include_checksum(true)?;
        let (stamps, text) = (compressor.compress(&self.stamps)?, compressor.compress(&self.text)?);
        let Summary { period, lines, has_pieces } = self.summary;
        let frame = SKIPPABLE_FRAME | (((HEADER_BYTES - 8 + stamps.len()) as u64) << 32);
        let header = [frame, period.from, period.to, lines, has_pieces.into(), text.len() as u64].map(u64::to_le_bytes);
        Ok([header.as_flattened(), &stamps[..], &text[..]].concat())
    }
}

impl LineSink for Block {
    type Mark = (Summary, usize, u64);

    fn takes(&self, at_unix_ns: u64) -> bool {
        self.summary.lines == 0
            || self.bytes() < self.full_bytes && self.summary.period.with(Period::at(at_unix_ns)).is_short()
    }

    fn is_overfull(&self) -> bool {
        self.bytes() >= 2 * BLOCK_BYTES
    }

    fn add(&mut self, Entry { at_unix_ns, stderr, text, continues }: Entry) {
        let (summary, moment) = (&mut self.summary, Period::at(at_unix_ns));
        summary.period = if summary.lines == 0 { moment } else { summary.period.with(moment) };
        summary.lines += 1;
        summary.has_pieces |= continues;
        // Docker writes no line feed within an entry. One in a damaged file must not shift the later stamps.
        self.text.extend(text.iter().map(|byte| if *byte == b'\n' { b' ' } else { *byte }));
        self.text.push(b'\n');
        self.stamps.extend(at_unix_ns.wrapping_sub(self.previous_ns).to_le_bytes());
        self.stamps.push(u8::from(stderr) * STDERR + u8::from(continues) * CONTINUES);
        self.previous_ns = at_unix_ns;
    }

    fn mark(&self) -> Self::Mark {
        (self.summary, self.text.len(), self.previous_ns)
    }

    fn rewind(&mut self, (summary, text_bytes, previous_ns): Self::Mark) {
        (self.summary, self.previous_ns) = (summary, previous_ns);
        self.text.truncate(text_bytes);
        self.stamps.truncate(summary.lines as usize * STAMP_BYTES);
    }
}

/// A block in a chunk, of which only the header was read.
pub struct StoredBlock {
    pub summary: Summary,
    pub end: u64,
    file: File,
    stamps_at: u64,
    text_at: u64,
}

impl StoredBlock {
    pub fn at(file: File, offset: u64) -> io::Result<StoredBlock> {
        let mut header = [[0; 8]; HEADER_BYTES / 8];
        file.read_exact_at(header.as_flattened_mut(), offset)?;
        let [frame, from, to, lines, has_pieces, text_bytes] = header.map(u64::from_le_bytes);
        let (stamps_at, text_at) = (offset + HEADER_BYTES as u64, offset + 8 + (frame >> 32));
        let is_sane = [frame >> 32, lines, text_bytes].iter().all(|size| (1..=PART_MAX_BYTES as u64).contains(size));
        if frame & 0xffff_ffff != SKIPPABLE_FRAME || !is_sane || text_at < stamps_at {
            return Err(ErrorKind::InvalidData.into());
        }
        let summary = Summary { period: Period { from, to }, lines, has_pieces: has_pieces != 0 };
        Ok(StoredBlock { summary, end: text_at + text_bytes, file, stamps_at, text_at })
    }
}

/// The buffers that all logs of a search share.
#[derive(Default)]
pub struct Decoder {
    pub block: Block,
    compressed: Vec<u8>,
    context: Decompressor<'static>,
}

impl Decoder {
    /// Fills `block` and returns true, unless `is_wanted` refuses its text.
    pub fn decode(&mut self, stored: &StoredBlock, is_wanted: impl FnOnce(&[u8]) -> bool) -> io::Result<bool> {
        let Decoder { block, compressed, context } = self;
        let mut read = |from: u64, to: u64, part: &mut Vec<u8>| {
            compressed.resize((to - from) as usize, 0);
            stored.file.read_exact_at(compressed, from)?;
            part.clear();
            part.reserve(PART_MAX_BYTES);
            context.decompress_to_buffer(&compressed[..], part)
        };
        block.summary = stored.summary;
        read(stored.text_at, stored.end, &mut block.text)?;
        if !is_wanted(&block.text) {
            return Ok(false);
        }
        read(stored.stamps_at, stored.text_at, &mut block.stamps).map(|_| true)
    }
}
