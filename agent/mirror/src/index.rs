//! The description of a copy, which is the same on both ends: paths, inodes and block hashes.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{Error, Result};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::FileType;
use twox_hash::XxHash3_128;

use crate::arena::{Arena, At};
use crate::codec::{Decoder, Encode, FILE_HEADER, Hash, Record};
use crate::error::{Context, ensure, invalid};
pub use crate::paths::Id;
use crate::paths::Paths;

pub const MAX_PATHS: usize = 2_000_000;
/// For the paths of a copy, and again for its attributes. With `MAX_PATHS`, it bounds the memory of a pass, apart from
/// about 20 bytes for each block of data.
pub const MAX_LIST_BYTES: usize = if cfg!(test) { 4 << 20 } else { 256 << 20 };
/// The bytes of replaced entries that are never worth freeing.
const GARBAGE_BYTES: usize = if cfg!(test) { 0 } else { 1 << 20 };
/// A walk holds one descriptor for each level.
pub const MAX_DEPTH: usize = 128;
pub const MAX_PATH_BYTES: usize = 4096;
const MAX_NAME_BYTES: usize = 255;
/// Below the 65 000 of ext4, because the stage holds one more link.
const MAX_LINKS: usize = 60_000;
pub const MAX_FILE_BYTES: u64 = i64::MAX as u64;
pub const MIN_BLOCK_BYTES: u64 = 16 << 10;
pub const MAX_BLOCK_BYTES: u64 = 1 << 20;
const SECRET_BYTES: usize = 192;

pub static ZEROS: [u8; MIN_BLOCK_BYTES as usize] = [0; _];

/// Seconds and nanoseconds since 1970.
pub type Time = (i64, u32);
/// Offset and hash.
pub type Block = (u64, Hash);
/// Names and values, sorted by name.
pub type Xattrs = Vec<(Vec<u8>, Vec<u8>)>;

#[derive(Clone, PartialEq)]
pub struct Secret([u8; SECRET_BYTES]);

impl Secret {
    pub fn hash(&self, block: &[u8]) -> Result<Hash> {
        XxHash3_128::oneshot_with_secret(&self.0, block).map(u128::to_le_bytes).map_err(Error::other)
    }
}

/// The part of `stat` that is copied.
#[derive(Clone, Copy, Default, PartialEq)]
pub struct Attributes {
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub mtime: Time,
    /// 0 except for regular files.
    pub size: u64,
    pub rdev: u64,
}

impl Attributes {
    pub fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }
}

/// One inode of the copy.
#[derive(Clone, Default, PartialEq)]
pub struct Entry {
    pub attributes: Attributes,
    pub xattrs: Xattrs,
    /// Where a symlink points.
    pub target: Vec<u8>,
    /// Never changes for an id, and neither does the kind.
    pub block_bytes: u64,
    /// Sorted by offset. Blocks of zeros are absent.
    pub blocks: Vec<Block>,
}

impl Entry {
    pub fn kind(&self) -> FileType {
        self.attributes.kind()
    }

    pub fn hash_at(&self, offset: u64) -> Option<Hash> {
        self.blocks.binary_search_by_key(&offset, |block| block.0).ok().map(|i| self.blocks[i].1)
    }

    pub fn has(&self, block: &Block) -> bool {
        self.hash_at(block.0) == Some(block.1)
    }

    pub fn len_at(&self, offset: u64) -> u64 {
        self.attributes.size.saturating_sub(offset).min(self.block_bytes)
    }

    /// The offsets at which `old` has data and this entry has zeros.
    pub fn holes_since(&self, old: &Self) -> impl Iterator<Item = u64> {
        old.blocks.iter().map(|block| block.0).filter(|&at| at < self.attributes.size && self.hash_at(at).is_none())
    }

    /// Roughly the length of its encoding without the blocks.
    pub fn attribute_bytes(&self) -> usize {
        let xattrs: usize = self.xattrs.iter().map(|(name, value)| name.len() + value.len()).sum();
        32 + self.target.len() + xattrs
    }

    fn decode_with_blocks(d: &mut Decoder<'_>) -> Result<Self> {
        let entry = Self::decode(d)?;
        Ok(Self { blocks: d.list(|d| Ok((d.number()?, d.array()?)))?, ..entry })
    }

    /// Encodes everything but the blocks.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let Attributes { mode, uid, gid, mtime, size, rdev } = self.attributes;
        out.number(mode.into()).number(uid.into()).number(gid.into()).number(mtime.0 as u64).number(mtime.1.into());
        out.number(size).number(rdev).number(self.block_bytes).string(&self.target).number(self.xattrs.len() as u64);
        for (name, value) in &self.xattrs {
            out.string(name).string(value);
        }
    }

    pub fn decode(d: &mut Decoder<'_>) -> Result<Self> {
        let (mode, uid, gid) = (d.number::<u16>()?.into(), d.number()?, d.number()?);
        let mtime = (d.number::<u64>()? as i64, d.number()?);
        let attributes = Attributes { mode, uid, gid, mtime, size: d.number()?, rdev: d.number()? };
        let (kind, block_bytes) = (attributes.kind(), d.number::<u64>()?);
        ensure(!matches!(kind, FileType::Socket | FileType::Unknown), "a file type is unknown")?;
        ensure(uid != u32::MAX && gid != u32::MAX && mtime.1 < 1_000_000_000, "an owner or time is out of range")?;
        ensure(attributes.size <= if kind.is_file() { MAX_FILE_BYTES } else { 0 }, "a size is out of range")?;
        let is_in_range = (MIN_BLOCK_BYTES..=MAX_BLOCK_BYTES).contains(&block_bytes);
        ensure(is_in_range && block_bytes.is_power_of_two(), "a block size is out of range")?;
        let target = d.string()?.to_vec();
        let xattrs = d.list(|d| Ok((d.string()?.to_vec(), d.string()?.to_vec())))?;
        Ok(Self { attributes, xattrs, target, block_bytes, blocks: Vec::new() })
    }
}

/// The entries by id, kept in their encoding.
#[derive(Clone, Default)]
pub struct Entries {
    arena: Arena,
    places: BTreeMap<Id, At>,
    /// Without those that were replaced or removed.
    bytes: usize,
    /// The part of `bytes` that is not block hashes. Only that has a limit: the hashes grow with the data.
    attribute_bytes: usize,
}

impl Entries {
    pub fn len(&self) -> usize {
        self.places.len()
    }

    pub fn attribute_bytes(&self) -> usize {
        self.attribute_bytes
    }

    pub fn contains(&self, id: Id) -> bool {
        self.places.contains_key(&id)
    }

    pub fn ids(&self) -> impl DoubleEndedIterator<Item = Id> {
        self.places.keys().copied()
    }

    /// Equal entries have equal encodings.
    pub fn encoded(&self, id: Id) -> Option<&[u8]> {
        self.places.get(&id).map(|at| self.arena.get(*at))
    }

    pub fn get(&self, id: Id) -> Option<Entry> {
        Entry::decode_with_blocks(&mut Decoder(self.encoded(id)?)).ok()
    }

    pub fn without_blocks(&self, id: Id) -> Option<Entry> {
        Entry::decode(&mut Decoder(self.encoded(id)?)).ok()
    }

    pub fn insert(&mut self, id: Id, entry: &Entry) -> Result<()> {
        let mut out = Vec::with_capacity(2 * entry.attribute_bytes() + 24 * entry.blocks.len());
        entry.encode(&mut out);
        // Otherwise the entry would seem to be absent later.
        Entry::decode(&mut Decoder(&out))?;
        out.number(entry.blocks.len() as u64);
        for (offset, hash) in &entry.blocks {
            out.number(*offset).extend_from_slice(hash);
        }
        self.push(id, &out)?;
        if self.arena.bytes() - self.bytes > GARBAGE_BYTES + self.bytes / 2 {
            let old = std::mem::take(&mut self.arena);
            for at in self.places.values_mut() {
                *at = self.arena.push(old.get(*at))?;
            }
        }
        Ok(())
    }

    pub fn remove(&mut self, id: Id) {
        if let Some(encoded) = self.places.remove(&id).map(|at| self.arena.get(at)) {
            self.bytes -= encoded.len();
            self.attribute_bytes -= attribute_bytes(encoded);
        }
    }

    fn push(&mut self, id: Id, encoded: &[u8]) -> Result<()> {
        let at = self.arena.push(encoded)?;
        self.remove(id);
        self.places.insert(id, at);
        self.bytes += encoded.len();
        self.attribute_bytes += attribute_bytes(encoded);
        Ok(())
    }
}

fn attribute_bytes(encoded: &[u8]) -> usize {
    let mut rest = Decoder(encoded);
    Entry::decode(&mut rest).map_or(0, |_| encoded.len() - rest.0.len())
}

pub struct Index {
    pub secret: Secret,
    /// A path starts with the name of its source.
    pub paths: Paths,
    pub entries: Entries,
}

impl Index {
    pub fn empty() -> Result<Self> {
        let mut secret = [0; SECRET_BYTES];
        getrandom::fill(&mut secret).map_err(|e| Error::other(format!("cannot get random bytes: {e}")))?;
        Ok(Self { secret: Secret(secret), paths: Paths::default(), entries: Entries::default() })
    }

    pub fn entry(&self, id: Id) -> Result<Entry> {
        self.entries.get(id).ok_or_else(no_entry)
    }

    pub fn without_blocks(&self, id: Id) -> Result<Entry> {
        self.entries.without_blocks(id).ok_or_else(no_entry)
    }

    /// Without its blocks.
    pub fn at(&self, path: &[u8]) -> Option<Entry> {
        self.entries.without_blocks(self.paths.get(path)?)
    }

    pub fn has_dir(&self, path: &[u8]) -> bool {
        self.at(path).is_some_and(|entry| entry.kind().is_dir())
    }

    /// Removes the entries that have no path, and returns their ids.
    pub fn forget_unlinked(&mut self) -> Vec<Id> {
        let linked = self.paths.sorted_ids();
        let unlinked = Vec::from_iter(self.entries.ids().filter(|id| linked.binary_search(id).is_err()));
        unlinked.iter().for_each(|id| self.entries.remove(*id));
        unlinked
    }

    pub fn encode(&self) -> Record {
        Record::new(|out| {
            // Growing would hold the bytes twice for a moment.
            out.reserve(1024 + self.paths.bytes() + self.entries.bytes + 12 * (self.paths.len() + self.entries.len()));
            out.extend(self.secret.0);
            out.number(self.paths.len() as u64);
            for (path, id) in self.paths.iter() {
                out.string(path).number(id);
            }
            out.number(self.entries.len() as u64);
            for (id, at) in &self.entries.places {
                out.number(*id).extend_from_slice(self.entries.arena.get(*at));
            }
        })
    }

    /// From the start of an encoded index, which is not verified.
    pub fn count_paths(start: &[u8]) -> Result<usize> {
        Decoder(start.get(FILE_HEADER.len() + SECRET_BYTES..).unwrap_or_default()).number()
    }

    /// Returns the index and its digest.
    pub fn decode(bytes: &[u8]) -> Result<(Self, Hash)> {
        let (mut d, digest) = Record::open(bytes)?;
        let (secret, count) = (Secret(d.array()?), d.number::<usize>()?);
        let (mut paths, mut entries) = (Paths::with_capacity(count.min(MAX_PATHS)), Entries::default());
        let mut previous: &[u8] = &[];
        for _ in 0..count {
            let path = d.string()?;
            ensure(std::mem::replace(&mut previous, path) < path, "the paths in the file index are out of order")?;
            paths.push(path, d.number()?)?;
        }
        for _ in 0..d.number::<usize>()? {
            // Half of the range stays free for new ids.
            let (id, start) = (d.number::<i64>()? as Id, d.0);
            Entry::decode_with_blocks(&mut d)?;
            entries.push(id, &start[..start.len() - d.0.len()])?;
        }
        Ok((Self { secret, paths, entries }, digest))
    }

    /// Checks that the paths form a tree that can be created.
    pub fn validate(&self) -> Result<()> {
        let mut known_dir: &[u8] = &[];
        for (path, id) in self.paths.iter() {
            let parent = split(path).0;
            let has_parent = match parent {
                [] => self.without_blocks(id)?.kind().is_dir(),
                _ => parent == known_dir || self.has_dir(parent),
            };
            ensure(has_parent, "a path has no parent directory")?;
            known_dir = parent;
        }
        let mut ids = self.paths.sorted_ids();
        if let Some(links) = ids.chunk_by(|a, b| a == b).find(|links| links.len() > MAX_LINKS) {
            let path = self.paths.iter().find(|(_, id)| *id == links[0]).unwrap_or_default().0;
            let text = format!("the file has more than {MAX_LINKS} hard links; remove some of the links");
            return Err(Error::other(text)).cannot("copy", as_path(path));
        }
        ids.dedup();
        ensure(ids.into_iter().eq(self.entries.ids()), "the paths and the entries of the file index do not match")
    }
}

fn no_entry() -> Error {
    invalid("a path has no entry in the file index")
}

pub fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

pub fn segments(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|&byte| byte == b'/')
}

/// The parent, which is empty at the top, and the last segment.
pub fn split(path: &[u8]) -> (&[u8], &[u8]) {
    path.iter().rposition(|&byte| byte == b'/').map_or((&[], path), |i| (&path[..i], &path[i + 1..]))
}

pub fn is_segment(name: &[u8]) -> bool {
    !matches!(name, b"" | b"." | b"..") && name.len() <= MAX_NAME_BYTES && !name.contains(&0) && !name.contains(&b'/')
}

pub fn is_path(path: &[u8]) -> bool {
    path.len() <= MAX_PATH_BYTES && segments(path).count() <= MAX_DEPTH && segments(path).all(is_segment)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_hashes_do_not_count_towards_the_limit_on_attributes() {
        let attributes = Attributes { mode: 0o100_644, uid: 0, gid: 0, mtime: (0, 0), size: 1 << 40, rdev: 0 };
        let blocks = (0..MAX_LIST_BYTES as u64 / 16).map(|at| (at * MIN_BLOCK_BYTES, Default::default())).collect();
        let entry = Entry { attributes, xattrs: Vec::new(), target: Vec::new(), block_bytes: MIN_BLOCK_BYTES, blocks };
        let mut entries = Entries::default();
        (0..2).for_each(|_| entries.insert(1, &entry).unwrap());
        assert!(entries.bytes > MAX_LIST_BYTES && entries.attribute_bytes() < 32 && entry.attribute_bytes() <= 32);
        entries.remove(1);
        assert_eq!((entries.bytes, entries.attribute_bytes()), (0, 0));
    }
}
