//! The steps from one index to the next. They depend on nothing else, so they are the same after a crash.

use std::collections::BTreeSet;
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
    pub old: Entry,
    pub new: Entry,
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

/// Holds positions in the lists of paths, which take less memory than what they stand for.
pub struct Plan<'a> {
    old: &'a Index,
    new: &'a Index,
    /// In `new`, one for each entry, sorted by id.
    fresh: Vec<u32>,
    /// In `old`, one for each entry, sorted by id.
    patches: Vec<u32>,
    /// In `old`.
    removed: Vec<u32>,
    /// In `new`.
    created: Vec<u32>,
    /// In `new`.
    dirs: BTreeSet<u32>,
}

impl<'a> Plan<'a> {
    pub fn new(old: &'a Index, new: &'a Index) -> Result<Self> {
        let (mut fresh, mut patches, mut removed, mut created) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let (mut dirs, mut patched, mut last_parent) = (BTreeSet::new(), BTreeSet::new(), &b""[..]);
        let mut parent_of = |path: &'a [u8]| {
            let parent = split(path).0;
            let is_other = std::mem::replace(&mut last_parent, parent) != parent;
            is_other.then(|| new.paths.position(parent).filter(|_| new.has_dir(parent))).flatten().map(|at| at as u32)
        };
        for (position, (path, id, old_id)) in (0_u32..).zip(new.paths.ids_in(&old.paths)) {
            let entry = new.without_blocks(id)?;
            let stays = if entry.kind().is_dir() {
                let before = old_id.and_then(|id| old.entries.without_blocks(id));
                dirs.extend((before.as_ref() != Some(&entry)).then_some(position));
                before.is_some_and(|before| before.kind().is_dir())
            } else if old.entries.without_blocks(id).is_some_and(|before| is_reusable(&before, &entry)) {
                let stays = old_id == Some(id);
                patched.extend((!stays || old.entries.encoded(id) != new.entries.encoded(id)).then_some(id));
                stays
            } else {
                fresh.push(position);
                false
            };
            if !stays {
                created.push(position);
                dirs.extend(parent_of(path));
            }
        }
        for (position, (path, id, new_id)) in (0_u32..).zip(old.paths.ids_in(&new.paths)) {
            patches.extend(patched.remove(&id).then_some(position));
            if new_id.is_none() {
                removed.push(position);
                dirs.extend(parent_of(path));
            }
        }
        fresh.sort_by_key(|at| new.paths.nth(*at as usize).1);
        fresh.dedup_by_key(|at| new.paths.nth(*at as usize).1);
        patches.sort_by_key(|at| old.paths.nth(*at as usize).1);
        Ok(Self { old, new, fresh, patches, removed, created, dirs })
    }

    /// The entries whose staged file becomes the inode, each with one of its paths.
    pub fn fresh(&self) -> impl Iterator<Item = (&[u8], Id)> {
        self.fresh.iter().map(|at| self.new.paths.nth(*at as usize))
    }

    pub fn is_fresh(&self, id: Id) -> bool {
        self.fresh.binary_search_by_key(&id, |at| self.new.paths.nth(*at as usize).1).is_ok()
    }

    pub fn patches(&self) -> impl Iterator<Item = Result<(Id, Patch<'_>)>> {
        self.patches.iter().map(|at| {
            let (old_path, id) = self.old.paths.nth(*at as usize);
            Ok((id, Patch { old_path, old: self.old.entry(id)?, new: self.new.entry(id)? }))
        })
    }

    pub fn removed(&self) -> impl Iterator<Item = &[u8]> {
        self.removed.iter().map(|at| self.old.paths.nth(*at as usize).0)
    }

    /// Parents come first. Each path replaces whatever is there.
    pub fn created(&self) -> impl Iterator<Item = (&[u8], Id)> {
        self.created.iter().map(|at| self.new.paths.nth(*at as usize))
    }

    /// The directories whose metadata changes, or is disturbed by the other steps.
    pub fn dirs(&self) -> impl Iterator<Item = (&[u8], Id)> {
        self.dirs.iter().map(|at| self.new.paths.nth(*at as usize))
    }

    /// The most disk space that the apply takes beyond what the stage holds.
    pub fn growth(&self, overwrites_in_place: bool) -> Result<u64> {
        let mut bytes = SLACK_BYTES + self.created.len() as u64 * NAME_BYTES + self.dirs.len() as u64 * 2 * PAGE_BYTES;
        for patch in self.patches() {
            let (_, patch) = patch?;
            let blocks: u64 = patch.blocks().map(|block| patch.growth(block.0, overwrites_in_place)).sum();
            // New blocks and new holes also need extents.
            bytes += PAGE_BYTES + blocks + blocks / 100 + patch.new.holes_since(&patch.old).count() as u64 * 64;
        }
        Ok(bytes)
    }
}

/// A symlink or a device node cannot be changed in place.
fn is_reusable(old: &Entry, new: &Entry) -> bool {
    (old.kind(), old.block_bytes, old.attributes.rdev) == (new.kind(), new.block_bytes, new.attributes.rdev)
        && old.target == new.target
}
