//! Validates the sender's changes, stores their blocks, and builds the next index. It does not touch the copy.

use std::collections::HashMap;
use std::fs::File;
use std::io::Result;
use std::os::unix::fs::FileExt;

use rustix::fs::OFlags;

use super::journal::Journal;
use super::store::{STAGE, Store, staged};
use crate::codec::{Decoder, Hash};
use crate::error::{Context, ensure};
use crate::index::{Entries, Entry, Id, Index, MAX_BLOCK_BYTES, MAX_FILE_BYTES, MAX_PATHS, is_path};
use crate::inode::{create_private_dir, private_file, punch};
use crate::link::Change;
use crate::paths::Edits;
use crate::space::Budget;

/// A round adds its entries before it forgets those of the last.
const MAX_ENTRIES: usize = 2 * MAX_PATHS;

struct Arrival {
    offset: u64,
    /// 0 for a hole.
    len: u64,
    hash: Hash,
}

pub struct Stage<'a> {
    store: &'a Store,
    base: &'a Index,
    paths: Edits,
    entries: Entries,
    journal: Journal,
    /// Blocks whose entry has not come yet.
    arrivals: HashMap<Id, Vec<Arrival>>,
    last_file: Option<(Id, File)>,
    budget: Budget,
}

impl<'a> Stage<'a> {
    pub fn new(store: &'a Store, base: &'a Index) -> Result<Self> {
        create_private_dir(&store.root.join(STAGE))?;
        Ok(Self {
            store,
            base,
            paths: Edits::of(base.paths.clone()),
            entries: base.entries.clone(),
            journal: Journal::create(store)?,
            arrivals: HashMap::new(),
            last_file: None,
            budget: Budget::new(&store.root),
        })
    }

    pub fn accept(&mut self, batch: &[u8]) -> Result<()> {
        let mut d = Decoder(batch);
        while !d.0.is_empty() {
            match Change::decode(&mut d)? {
                Change::Block(id, offset, bytes) => self.block(id, offset, bytes)?,
                Change::Entry(id, entry) => self.entry(id, entry.into_owned())?,
                Change::Forget(id) => self.forget(id)?,
                Change::Link(id, path) => {
                    ensure(is_path(path), "a path is malformed")?;
                    self.paths.link(path, id)?;
                }
                Change::Unlink(id, path) => self.paths.unlink(path, id)?,
            }
        }
        let entries = self.entries.len().max(self.arrivals.len());
        ensure(self.paths.merged_len() <= MAX_PATHS && entries <= MAX_ENTRIES, "there are too many files")
    }

    pub fn finish(self) -> Result<(Index, Journal)> {
        ensure(self.arrivals.is_empty(), "a data block belongs to no known file")?;
        let index = Index { secret: self.base.secret.clone(), paths: self.paths.finish()?, entries: self.entries };
        ensure(index.paths.len() <= MAX_PATHS, "there are too many files").map(|()| (index, self.journal))
    }

    fn write(&mut self, id: Id, change: impl FnOnce(&File) -> Result<()>) -> Result<()> {
        let file = match self.last_file.take() {
            Some((last, file)) if last == id => file,
            _ => private_file(&self.store.root.join(staged(id)), OFlags::empty())?,
        };
        change(&self.last_file.insert((id, file)).1).cannot("stage a file in", &self.store.root)
    }

    fn block(&mut self, id: Id, offset: u64, bytes: &[u8]) -> Result<()> {
        let len = bytes.len() as u64;
        ensure(len <= MAX_BLOCK_BYTES && offset <= MAX_FILE_BYTES - len, "a block is out of range")?;
        self.budget.spend(len)?;
        if self.base.entries.contains(id) {
            self.journal.write(id, offset, bytes).cannot("write the journal in", &self.store.root)?;
        } else {
            self.write(id, |file| file.write_all_at(bytes, offset))?;
        }
        let arrival = Arrival { offset, len, hash: self.base.secret.hash(bytes)? };
        self.arrivals.entry(id).or_insert_with(|| Vec::with_capacity(1)).push(arrival);
        Ok(())
    }

    fn entry(&mut self, id: Id, mut entry: Entry) -> Result<()> {
        let mut arrivals = self.arrivals.remove(&id).unwrap_or_default();
        arrivals.sort_unstable_by_key(|arrival| arrival.offset);
        ensure(arrivals.is_sorted_by(|a, b| a.offset < b.offset), "a data block was received twice")?;
        if let Some(old) = self.entries.get(id) {
            inherit(&mut entry, &old, &arrivals)?;
        } else {
            ensure(!self.base.entries.contains(id), "a file that was removed from the index was received again")?;
        }
        for Arrival { offset, len, hash } in arrivals {
            let expected = entry.len_at(offset);
            let fits = offset % entry.block_bytes == 0 && expected > 0 && (len == 0 || len == expected);
            ensure(fits, "a data block does not match the size of its file")?;
            match len {
                0 => self.write(id, |file| punch(file, offset, expected))?,
                _ => entry.blocks.push((offset, hash)),
            }
        }
        if entry.kind().is_file() {
            // For a file that the copy has, this only proves, before the commit, that the size is possible.
            self.write(id, |file| file.set_len(entry.attributes.size))?;
        }
        entry.blocks.sort_by_key(|block| block.0);
        self.entries.insert(id, &entry)
    }

    fn forget(&mut self, id: Id) -> Result<()> {
        self.entries.remove(id);
        self.arrivals.remove(&id);
        self.last_file = None;
        self.store.remove(&staged(id))
    }
}

/// Takes over the blocks that were neither replaced nor cut off.
fn inherit(entry: &mut Entry, old: &Entry, arrivals: &[Arrival]) -> Result<()> {
    ensure(
        old.kind() == entry.kind() && old.block_bytes == entry.block_bytes,
        "an entry in the file index changed its file type",
    )?;
    for &(offset, hash) in &old.blocks {
        if offset < entry.attributes.size && arrivals.binary_search_by_key(&offset, |a| a.offset).is_err() {
            ensure(old.len_at(offset) == entry.len_at(offset), "the last block of a file is missing")?;
            entry.blocks.push((offset, hash));
        }
    }
    Ok(())
}
