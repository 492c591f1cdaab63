//! The description of a copy, which is the same on both ends: paths, inodes and block hashes.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::io::{Error, Result};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;

use rustix::fs::FileType;
use twox_hash::XxHash3_128;

use crate::codec::{Decoder, Encode, Hash, Record};
use crate::error::{Context, ensure, invalid};

pub const MAX_PATHS: usize = 2_000_000;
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

/// The number of an entry. It survives renames, and hard links share it.
pub type Id = u64;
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

#[derive(Clone)]
pub struct Index {
    pub secret: Secret,
    /// A path starts with the name of its source. A directory sorts before its content.
    pub paths: BTreeMap<Arc<[u8]>, Id>,
    pub entries: BTreeMap<Id, Arc<Entry>>,
}

impl Index {
    pub fn empty() -> Result<Self> {
        let mut secret = [0; SECRET_BYTES];
        getrandom::fill(&mut secret).map_err(|e| Error::other(format!("cannot get random bytes: {e}")))?;
        Ok(Self { secret: Secret(secret), paths: BTreeMap::new(), entries: BTreeMap::new() })
    }

    pub fn entry(&self, id: Id) -> Result<&Entry> {
        self.entries.get(&id).map(|entry| &**entry).ok_or_else(|| invalid("a path has no entry in the file index"))
    }

    pub fn at(&self, path: &[u8]) -> Option<&Entry> {
        self.entries.get(self.paths.get(path)?).map(|entry| &**entry)
    }

    pub fn has_dir(&self, path: &[u8]) -> bool {
        self.at(path).is_some_and(|entry| entry.kind().is_dir())
    }

    pub fn encode(&self) -> Record {
        Record::new(|out| {
            out.extend(self.secret.0);
            out.number(self.paths.len() as u64);
            for (path, id) in &self.paths {
                out.string(path).number(*id);
            }
            out.number(self.entries.len() as u64);
            for (id, entry) in &self.entries {
                entry.encode(out.number(*id));
                out.number(entry.blocks.len() as u64);
                for (offset, hash) in &entry.blocks {
                    out.number(*offset).extend(hash);
                }
            }
        })
    }

    /// Returns the index and its digest.
    pub fn decode(bytes: &[u8]) -> Result<(Self, Hash)> {
        let (mut d, digest) = Record::open(bytes)?;
        let secret = Secret(d.array()?);
        let paths = d.list(|d| Ok((d.string()?.into(), d.number()?)))?.into_iter().collect();
        let entries = d.list(|d| {
            // Half of the range stays free for new ids.
            let (id, mut entry) = (d.number::<i64>()? as Id, Entry::decode(d)?);
            entry.blocks = d.list(|d| Ok((d.number()?, d.array()?)))?;
            Ok((id, Arc::new(entry)))
        })?;
        Ok((Self { secret, paths, entries: entries.into_iter().collect() }, digest))
    }

    /// Checks that the paths form a tree that can be created.
    pub fn validate(&self) -> Result<()> {
        let mut links = HashMap::<Id, usize>::with_capacity(self.entries.len());
        for (path, id) in &self.paths {
            let is_dir = self.entry(*id)?.kind().is_dir();
            let parent = split(path).0;
            ensure(if parent.is_empty() { is_dir } else { self.has_dir(parent) }, "a path has no parent directory")?;
            let count = links.entry(*id).or_default();
            *count += 1;
            if *count > MAX_LINKS {
                let text = format!("the file has more than {MAX_LINKS} hard links; remove some of the links");
                return Err(Error::other(text)).cannot("copy", as_path(path));
            }
        }
        ensure(links.len() == self.entries.len(), "an entry in the file index has no path")
    }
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
