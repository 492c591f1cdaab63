//! The steps from one index to the next. They depend on nothing else, so they are the same after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Result;

use crate::index::{Block, Entry, Id, Index, split};
use crate::space::PAGE_BYTES;

/// A generous size for a directory entry with the longest name.
const NAME_BYTES: u64 = 1024;
/// For the file system's own bookkeeping.
const SLACK_BYTES: u64 = 256 << 10;

/// An inode of the copy that stays, but changes or gets another path.
pub struct Patch<'a> {
    pub old_path: &'a [u8],
    pub old: &'a Entry,
    pub new: &'a Entry,
}

impl Patch<'_> {
    pub fn blocks(&self) -> impl Iterator<Item = &Block> {
        self.new.blocks.iter().filter(|block| !self.old.has(block))
    }

    /// The disk space that writing a block may take.
    pub fn growth(&self, offset: u64, overwrites_in_place: bool) -> u64 {
        let len = self.new.len_at(offset);
        let is_allocated = self.old.hash_at(offset).is_some() && self.old.len_at(offset) >= len;
        if overwrites_in_place && is_allocated { 0 } else { len.next_multiple_of(PAGE_BYTES) }
    }
}

#[derive(Default)]
pub struct Plan<'a> {
    /// The entries whose staged file becomes the inode, each with one of its paths.
    pub fresh: BTreeMap<Id, &'a [u8]>,
    pub patches: BTreeMap<Id, Patch<'a>>,
    pub removed: Vec<&'a [u8]>,
    /// Parents come first. Each path replaces whatever is there.
    pub created: Vec<(&'a [u8], Id)>,
    /// The directories whose metadata changes, or is disturbed by the other steps.
    pub dirs: BTreeMap<&'a [u8], &'a Entry>,
}

impl<'a> Plan<'a> {
    pub fn new(old: &'a Index, new: &'a Index) -> Result<Self> {
        let (mut plan, mut dirs, mut patched) = (Self::default(), BTreeSet::new(), BTreeSet::new());
        for (path, &id) in &new.paths {
            let entry = new.entry(id)?;
            let stays = if entry.kind().is_dir() {
                dirs.extend((old.at(path) != Some(entry)).then_some(&**path));
                old.has_dir(path)
            } else if let Some(before) = old.entries.get(&id).filter(|before| is_reusable(before, entry)) {
                let stays = old.paths.get(path) == Some(&id);
                patched.extend((!stays || **before != *entry).then_some(id));
                stays
            } else {
                plan.fresh.insert(id, path);
                false
            };
            if !stays {
                plan.created.push((path, id));
                dirs.insert(split(path).0);
            }
        }
        for (path, &id) in &old.paths {
            if patched.remove(&id) {
                plan.patches.insert(id, Patch { old_path: path, old: old.entry(id)?, new: new.entry(id)? });
            }
            if !new.paths.contains_key(path) {
                plan.removed.push(path);
                dirs.insert(split(path).0);
            }
        }
        let with_entry = |path| Some((path, new.at(path).filter(|entry| entry.kind().is_dir())?));
        plan.dirs = dirs.into_iter().filter_map(with_entry).collect();
        Ok(plan)
    }

    /// The most disk space that the apply takes beyond what the stage holds.
    pub fn growth(&self, overwrites_in_place: bool) -> u64 {
        let of_patch = |patch: &Patch<'_>| {
            let blocks: u64 = patch.blocks().map(|block| patch.growth(block.0, overwrites_in_place)).sum();
            // New blocks and new holes also need extents.
            PAGE_BYTES + blocks + blocks / 100 + patch.new.holes_since(patch.old).count() as u64 * 64
        };
        let paths = self.created.len() as u64 * NAME_BYTES + self.dirs.len() as u64 * 2 * PAGE_BYTES;
        SLACK_BYTES + paths + self.patches.values().map(of_patch).sum::<u64>()
    }
}

/// A symlink or a device node cannot be changed in place.
fn is_reusable(old: &Entry, new: &Entry) -> bool {
    (old.kind(), old.block_bytes, old.attributes.rdev) == (new.kind(), new.block_bytes, new.attributes.rdev)
        && old.target == new.target
}
