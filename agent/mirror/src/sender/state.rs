//! What the sender remembers. It is only a cache with checksums, so it is neither synced nor replaced atomically.

use std::collections::HashMap;
use std::fs;
use std::io::{Result, Write};
use std::path::Path;

use rustix::fs::OFlags;

use super::trust::boot_id;
use crate::codec::{Decoder, Encode, Hash, Record};
use crate::error::ensure;
use crate::index::{Id, Index, Time};
use crate::inode::{Identity, create_private_dir, private_file};
use crate::link::{DIGEST, FETCH, INDEX, Link};
use crate::space::Budget;

const INDEX_FILE: &str = "index";
const SEEN_FILE: &str = "seen";
const MAX_INDEX_BYTES: usize = 2 << 30;

/// An inode, with a hash of its source's name: the copies of two sources share no inode.
pub type Origin = (u64, Identity);

#[derive(Clone, Copy, PartialEq)]
pub struct Seen {
    pub id: Id,
    /// While the inode has this ctime, it equals its entry.
    pub trusted_ctime: Option<Time>,
}

pub struct State {
    /// The receiver's index, with everything that was sent since.
    pub index: Index,
    pub seen: HashMap<Origin, Seen>,
    pub next_id: Id,
    pub is_seen_saved: bool,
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
                let is_same = |id| stale.secret == index.secret && stale.entries.get(&id) == index.entries.get(&id);
                seen.retain(|_, seen| is_same(seen.id));
                index
            }
            None => fetch(link)?,
        };
        let next_id = index.entries.last_key_value().map_or(0, |(id, _)| id + 1);
        Ok(Self { index, seen, next_id, is_seen_saved: true, saved_digest })
    }

    pub fn save(&self, dir: &Path, index: &Record) -> Result<()> {
        if self.saved_digest != Some(index.digest) {
            write(dir, INDEX_FILE, index)?;
        } else if self.is_seen_saved {
            return Ok(());
        }
        let boot = boot_id()?;
        let seen = Record::new(|out| {
            out.string(&index.digest).string(&boot).number(self.seen.len() as u64);
            for ((source, identity), seen) in &self.seen {
                out.number(*source).number(identity.device).number(identity.number).number(identity.birth);
                out.number(seen.id).number(seen.trusted_ctime.is_some().into());
                if let Some((seconds, nanos)) = seen.trusted_ctime {
                    out.number(seconds as u64).number(nanos.into());
                }
            }
        });
        write(dir, SEEN_FILE, &seen)
    }
}

fn load_seen(dir: &Path, digest: Hash) -> Result<HashMap<Origin, Seen>> {
    let bytes = fs::read(dir.join(SEEN_FILE))?;
    let (mut d, _) = Record::open(&bytes)?;
    ensure(d.string()? == digest && d.string()? == boot_id()?, "the saved file timestamps are out of date")?;
    let seen = d.list(|d| {
        let origin = (d.number()?, Identity { device: d.number()?, number: d.number()?, birth: d.number()? });
        let id = d.number()?;
        let trusted_ctime = if d.number::<u8>()? == 1 { Some((d.number::<u64>()? as i64, d.number()?)) } else { None };
        Ok((origin, Seen { id, trusted_ctime }))
    })?;
    Ok(seen.into_iter().collect())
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
