//! The files of one container's log. Docker renames, compresses, truncates and deletes them while they are read, so
//! each is known by its first entry, which holds a time in nanoseconds.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, ErrorKind, Read};
use std::os::unix::fs::{DirEntryExt, FileExt, MetadataExt};
use std::path::PathBuf;
use std::sync::Arc;

use flate2::bufread::GzDecoder;
use serde::{Deserialize, Serialize};

use crate::entry::{Format, Parsed};
use crate::source::LogFiles;

/// Older files count as rotated away.
pub const SEGMENTS_MAX: usize = 256;
const READ_BYTES: usize = 8 << 10;
const LIST_ATTEMPTS: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub head: FirstEntry,
    /// Only breaks ties: the pieces of a long line have one time, and can be equal.
    pub inode: u64,
    /// In uncompressed bytes.
    pub offset: u64,
}

/// A file's first entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstEntry {
    pub at_unix_ns: u64,
    pub bytes: u64,
    checksum: u32,
}

#[derive(Clone)]
pub struct Segment {
    pub file: Arc<File>,
    /// As it was when the file was opened.
    pub path: PathBuf,
    pub start: Position,
    pub is_compressed: bool,
    format: Format,
}

impl Segment {
    /// `None` while it holds no whole entry.
    fn open(path: PathBuf, format: Format) -> io::Result<Option<Segment>> {
        let file = Arc::new(File::open(&path)?);
        let is_compressed = path.extension().is_some_and(|extension| extension == "gz");
        let Some(head) = Entries::new(&file, format, is_compressed, 0)?.head()? else { return Ok(None) };
        let start = Position { head, inode: file.metadata()?.ino(), offset: 0 };
        Ok(Some(Segment { file, path, start, is_compressed, format }))
    }

    pub fn entries_from(&self, offset: u64) -> io::Result<Entries> {
        Entries::new(&self.file, self.format, self.is_compressed, offset)
    }

    /// Whether the file still begins as it did, and reaches this far.
    pub fn still_holds(&self, offset: u64) -> io::Result<bool> {
        Ok(self.is_compressed
            || self.file.metadata()?.len() >= offset && self.entries_from(0)?.head()? == Some(self.start.head))
    }
}

/// Oldest first.
pub fn list(files: &LogFiles) -> io::Result<Vec<Segment>> {
    for _ in 0..LIST_ATTEMPTS {
        let before = names(files)?;
        let paths = before.values().take(SEGMENTS_MAX).rev().map(|(path, _)| path.clone());
        let opened = paths.filter_map(|path| Segment::open(path, files.format).transpose()).collect();
        if names(files)? == before {
            return opened;
        }
    }
    Err(io::Error::other("the log rotates too fast to be read; raise the logging option `max-size`"))
}

/// Path and inode by the number in the name.
fn names(files: &LogFiles) -> io::Result<BTreeMap<u32, (PathBuf, u64)>> {
    let (mut names, base) = (BTreeMap::new(), files.path.file_name().unwrap_or_default().to_string_lossy());
    let dir = match std::fs::read_dir(files.path.parent().unwrap_or(&files.path)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(names),
        dir => dir?,
    };
    for file in dir {
        let file = file?;
        let name = file.file_name();
        let Some(suffix) = name.to_str().and_then(|name| name.strip_prefix(&*base)) else { continue };
        let number = if suffix.is_empty() { Ok(0) } else { suffix.trim_end_matches(".gz").trim_matches('.').parse() };
        // A compressed file is incomplete while the plain one exists.
        if let Ok(number) = number
            && !(suffix.ends_with(".gz") && names.contains_key(&number))
        {
            names.insert(number, (file.path(), file.ino()));
        }
    }
    Ok(names)
}

/// The index of the segment that a position is in.
pub fn find(segments: &[Segment], position: Position) -> Option<usize> {
    let same_file = segments.iter().position(|segment| segment.start == Position { offset: 0, ..position });
    same_file.or_else(|| segments.iter().position(|segment| segment.start.head == position.head))
}

/// Reads a segment's entries in order.
pub struct Entries {
    input: Box<dyn Read + Send>,
    format: Format,
    buffer: Vec<u8>,
    consumed: usize,
    is_broken: bool,
}

impl Entries {
    fn new(file: &Arc<File>, format: Format, is_compressed: bool, offset: u64) -> io::Result<Entries> {
        let from = |offset| ReadAt { file: file.clone(), offset };
        let (input, skip): (Box<dyn Read + Send>, _) = match is_compressed {
            true => (Box::new(GzDecoder::new(BufReader::new(from(0)))), offset),
            false => (Box::new(from(offset)), 0),
        };
        let mut entries = Entries { input, format, buffer: Vec::new(), consumed: 0, is_broken: false };
        let skipped = io::copy(&mut entries.input.by_ref().take(skip), &mut io::sink());
        entries.note_damage(skipped.err())?;
        Ok(entries)
    }

    /// The next entry, until it is consumed; `None` at the end.
    pub fn peek(&mut self) -> io::Result<Option<Parsed>> {
        loop {
            if let Some(parsed) = self.format.parse(&self.buffer[self.consumed..]) {
                return Ok(Some(parsed));
            }
            self.buffer.drain(..std::mem::take(&mut self.consumed));
            let had = self.buffer.len();
            if !self.is_broken {
                self.buffer.resize(had + READ_BYTES, 0);
                let read = self.input.read(&mut self.buffer[had..]);
                self.buffer.truncate(had + read.as_ref().unwrap_or(&0));
                self.note_damage(read.err())?;
            }
            if self.buffer.len() == had {
                return Ok(None);
            }
        }
    }

    pub fn consume(&mut self, bytes: usize) {
        self.consumed += bytes;
    }

    /// At the end: whether that came in the middle of an entry.
    pub fn is_cut_short(&self) -> bool {
        self.is_broken || self.consumed < self.buffer.len()
    }

    /// At the end: the length of an unfinished entry that ends in zeros, as a power cut leaves it.
    pub fn zeroed_end(&self) -> Option<usize> {
        let rest = &self.buffer[self.consumed..];
        (matches!(self.format, Format::Json) && rest.last() == Some(&0)).then_some(rest.len())
    }

    /// An error of the system may pass. Invalid gzip will not, so it ends the file.
    fn note_damage(&mut self, error: Option<io::Error>) -> io::Result<()> {
        self.is_broken |= error.is_some();
        error.filter(|error| error.raw_os_error().is_some()).map_or(Ok(()), Err)
    }

    fn head(mut self) -> io::Result<Option<FirstEntry>> {
        let first = self.peek()?;
        let is_damaged = self.is_broken || self.zeroed_end().is_some();
        let first = first.or(is_damaged.then_some(Parsed { bytes: 0, entry: None }));
        Ok(first.map(|Parsed { bytes, entry }| FirstEntry {
            at_unix_ns: entry.map_or(0, |entry| entry.at_unix_ns),
            bytes: bytes as u64,
            checksum: crc32fast::hash(&self.buffer[..bytes]),
        }))
    }
}

struct ReadAt {
    file: Arc<File>,
    offset: u64,
}

impl Read for ReadAt {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read_at(buffer, self.offset).inspect(|bytes| self.offset += *bytes as u64)
    }
}
