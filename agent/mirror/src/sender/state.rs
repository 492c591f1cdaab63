//! What the sender remembers. It is only a cache with checksums, so it is neither synced nor replaced atomically.

use std::fs;
use std::io::{Error, Result, Write};
use std::path::Path;

use rustix::fs::OFlags;

use super::trust::boot_id;
use crate::codec::{Decoder, Encode, Hash, Record, checksum};
use crate::error::ensure;
use crate::index::{Id, Index, MAX_LIST_BYTES, Time};
use crate::inode::{Identity, create_private_dir, private_file};
use crate::link::{DIGEST, FETCH, INDEX, Link};
use crate::space::Budget;

const INDEX_FILE: &str = "index";
const SEEN_FILE: &str = "seen";
/// Opens `SEEN_FILE`, where earlier versions have a digest. Each takes the other's file for an outdated one.
const SEEN_FORMAT: &[u8] = b"2";
const MAX_INDEX_BYTES: usize = 2 << 30;

/// An inode's number, and a hash of the rest of its identity and of its source: two sources share no inode in a copy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin(u64, u64);

impl Origin {
    pub fn of(source_hash: u64, Identity { device, number, birth }: Identity) -> Self {
        let parts = [source_hash.to_le_bytes(), device.to_le_bytes(), birth.to_le_bytes()];
        Self(number, u128::from_le_bytes(checksum(parts.as_flattened())) as u64)
    }
}

#[derive(Clone, Copy, PartialEq)]
pub struct Seen {
    pub origin: Origin,
    pub id: Id,
    /// While the inode has this ctime, it equals its entry. In nanoseconds since 1970; 0 if no ctime is trusted.
    trusted_ctime: u64,
}

impl Seen {
    pub fn new(origin: Origin, id: Id, trusted_ctime: Option<Time>) -> Self {
        Self { origin, id, trusted_ctime: trusted_ctime.and_then(nanoseconds).unwrap_or(0) }
    }

    pub fn is_trusted(&self) -> bool {
        self.trusted_ctime != 0
    }

    pub fn trusts(&self, ctime: Time) -> bool {
        self.trusted_ctime != 0 && nanoseconds(ctime) == Some(self.trusted_ctime)
    }
}

fn nanoseconds((seconds, nanos): Time) -> Option<u64> {
    u64::try_from(seconds).ok()?.checked_mul(1_000_000_000)?.checked_add(nanos.into())
}

/// The position of an inode in a list that is sorted by origin.
pub fn find(seen: &[Seen], origin: Origin) -> Option<usize> {
    seen.binary_search_by(|seen| seen.origin.cmp(&origin)).ok()
}

pub struct State {
    /// The receiver's index, with everything that was sent since.
    pub index: Index,
    /// Sorted by origin.
    pub seen: Vec<Seen>,
    pub next_id: Id,
    /// Of the sources in the last round.
    pub allocated_bytes: u64,
    pub is_seen_saved: bool,
    /// For the paths, and again for the attributes of the entries.
    pub max_list_bytes: usize,
    saved_digest: Option<Hash>,
}

impl State {
    /// Arrives at the receiver's index, whatever is in `dir`.
    pub fn agree(dir: &Path, link: &Link<'_>) -> Result<Self> {
        let saved = fs::read(dir.join(INDEX_FILE)).and_then(|bytes| Index::decode(&bytes)).ok();
        let saved_digest = saved.as_ref().map(|saved| saved.1);
        let mut seen = saved_digest.and_then(|digest| load_seen(dir, digest).ok()).unwrap_or_default();
        let wanted: Hash = Decoder(&link.expect(DIGEST)?).array()?;
        let index = match saved {
            Some((index, digest)) if digest == wanted => index,
            Some((stale, _)) => {
                let index = fetch(link)?;
                let is_same =
                    |id| stale.secret == index.secret && stale.entries.encoded(id) == index.entries.encoded(id);
                seen.retain(|seen| is_same(seen.id));
                index
            }
            None => fetch(link)?,
        };
        let next_id = index.entries.ids().next_back().map_or(0, |id| id + 1);
        // A copy that an earlier version has let grow past the limit is still renewed.
        let max_list_bytes = MAX_LIST_BYTES.max(index.paths.bytes()).max(index.entries.attribute_bytes());
        Ok(Self { index, seen, next_id, allocated_bytes: 0, is_seen_saved: true, max_list_bytes, saved_digest })
    }

    pub fn check_list(&self, bytes: usize) -> Result<()> {
        if bytes <= self.max_list_bytes {
            return Ok(());
        }
        Err(Error::other(format!(
            "the paths or the attributes of the files in one volume copy may take at most {} MiB; remove some files, \
             or use shared storage",
            MAX_LIST_BYTES >> 20
        )))
    }

    pub fn save(self, dir: &Path, index: Record) -> Result<()> {
        drop(self.index);
        if self.saved_digest != Some(index.digest) {
            write(dir, INDEX_FILE, &index)?;
        } else if self.is_seen_saved {
            return Ok(());
        }
        drop(index.bytes);
        let boot = boot_id()?;
        let seen = Record::new(|out| {
            out.string(SEEN_FORMAT).string(&index.digest).string(&boot).number(self.seen.len() as u64);
            for Seen { origin, id, trusted_ctime } in self.seen {
                out.number(origin.0).number(origin.1).number(id).number(trusted_ctime);
            }
        });
        write(dir, SEEN_FILE, &seen)
    }
}

fn load_seen(dir: &Path, digest: Hash) -> Result<Vec<Seen>> {
    let bytes = fs::read(dir.join(SEEN_FILE))?;
    let (mut d, _) = Record::open(&bytes)?;
    let is_current = d.string()? == SEEN_FORMAT && d.string()? == digest && d.string()? == boot_id()?;
    ensure(is_current, "the saved file timestamps are out of date")?;
    d.list(|d| Ok(Seen { origin: Origin(d.number()?, d.number()?), id: d.number()?, trusted_ctime: d.number()? }))
}

fn fetch(link: &Link<'_>) -> Result<Index> {
    link.send(FETCH, &[])?;
    let mut bytes = Vec::new();
    loop {
        let part = link.expect(INDEX)?;
        if part.is_empty() {
            return Ok(Index::decode(&bytes)?.0);
        }
        bytes.extend(part);
        ensure(bytes.len() <= MAX_INDEX_BYTES, "the file index is too large")?;
    }
}

fn write(dir: &Path, name: &str, record: &Record) -> Result<()> {
    Budget::new(dir).spend(record.bytes.len() as u64)?;
    create_private_dir(dir)?;
    let path = dir.join(name);
    private_file(&path, OFlags::TRUNC)?.write_all(&record.bytes).inspect_err(|_| _ = fs::remove_file(&path))
}
