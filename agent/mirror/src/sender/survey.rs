//! Walks the sources, gives each inode the id of an entry, and decides which inodes must be read.
//!
//! The choice of an id only affects how much is sent: an inode that is not trusted is compared block by block.

use std::collections::HashSet;
use std::io::{Error, ErrorKind, Result};
use std::sync::atomic::AtomicBool;
use std::time::SystemTime;

use super::activity::Activity;
use super::blocks::CHUNK_BYTES;
use super::state::{Origin, Seen, State, find};
use crate::arena::{Arena, At};
use crate::codec::{Decoder, checksum};
use crate::error::{Context, if_present, poll};
use crate::index::{Entry, Id, MAX_BLOCK_BYTES, MIN_BLOCK_BYTES, is_segment};
use crate::inode::{Inode, Stat};
use crate::pass::Source;
use crate::paths::Paths;
use crate::walk::{check_count, walk};

/// New files get the block size that divides all sources into about this many blocks: 16 KiB up to 8 GiB.
const TARGET_BLOCKS: u64 = 1 << 19;
/// A file that grows past this many blocks is sent again in larger ones.
const MAX_FILE_BLOCKS: u64 = 4 * TARGET_BLOCKS;

/// Stands for an id until `match_by_path` has chosen it.
const NO_ID: Id = Id::MAX;

/// An open source.
pub struct Root<'a> {
    pub source: &'a Source,
    pub dir: Inode,
    name_hash: u64,
}

impl<'a> Root<'a> {
    pub fn open_all(sources: &'a [Source]) -> Result<Vec<Self>> {
        let mut names = HashSet::new();
        let open = |source: &'a Source| {
            let name = source.name.as_bytes();
            if !is_segment(name) || !names.insert(name) {
                let text =
                    format!("Wherry tried to copy {:?} twice or under an invalid name; report this bug", source.name);
                return Err(Error::new(ErrorKind::InvalidInput, text));
            }
            Ok(Self { source, dir: Inode::dir(&source.dir)?, name_hash: u128::from_le_bytes(checksum(name)) as u64 })
        };
        sources.iter().map(open).collect()
    }

    /// A volume that was removed during the pass looks empty, and must not replace its copy.
    pub fn check_in_place(&self) -> Result<()> {
        if Inode::dir(&self.source.dir)?.stat()?.identity == self.dir.stat()?.identity {
            return Ok(());
        }
        Err(Error::other("the directory was replaced during the copy; try again")).cannot("copy", &self.source.dir)
    }
}

/// An inode that must be read.
#[derive(Clone, Copy)]
pub struct Pending {
    /// In `Survey::paths`.
    position: u32,
    root: u32,
    stat: At,
    /// Several threads share its chunks.
    pub is_large: bool,
}

/// What the walk has found of a pending inode.
pub struct Found<'a> {
    pub root: &'a Root<'a>,
    pub path: &'a [u8],
    pub id: Id,
    pub origin: Origin,
    pub stat: Stat,
}

/// Of an unchanged inode it keeps only the path.
pub struct Survey<'a> {
    pub started: SystemTime,
    roots: &'a [Root<'a>],
    /// In the order of the walk.
    paths: Paths,
    stats: Arena,
    /// For each of `State::seen`, whether the inode is still there and keeps its entry.
    is_kept: Vec<bool>,
    /// The other inodes, sorted by origin.
    added: Vec<Seen>,
    pub to_read: Vec<Pending>,
    /// The directories that the walk has not entered, each with its root and its position in `paths`.
    deferred: Vec<(usize, usize)>,
    pub allocated_bytes: u64,
    /// For new entries.
    pub block_bytes: u64,
    next_id: Id,
}

impl<'a> Survey<'a> {
    /// With `active`, it enters no unchanged directory outside of that, and is whole only after `confirm_deferred`.
    pub fn take(roots: &'a [Root<'a>], state: &State, active: Option<&Activity>, cancel: &AtomicBool) -> Result<Self> {
        let mut survey = Self {
            started: SystemTime::now(),
            roots,
            paths: Paths::with_capacity(state.index.paths.len()),
            stats: Arena::default(),
            is_kept: vec![false; state.seen.len()],
            added: Vec::new(),
            to_read: Vec::new(),
            deferred: Vec::new(),
            allocated_bytes: 0,
            block_bytes: 0,
            next_id: state.next_id,
        };
        let mut bytes = 0_u64;
        for (number, root) in roots.iter().enumerate() {
            let mut visit = |path: &[u8], stat: Stat| {
                let is_excluded = root.source.excludes(path);
                if is_excluded && !stat.attributes.kind().is_dir() {
                    return Ok(false);
                }
                bytes = bytes.saturating_add(stat.allocated_bytes);
                let is_idle = active.is_some_and(|active| stat.attributes.kind().is_dir() && !active.reaches(path));
                let is_deferred = is_idle && !is_excluded && survey.unchanged(state, number, path, &stat).is_some();
                survey.deferred.extend(is_deferred.then_some((number, survey.paths.len())));
                survey.match_by_inode(state, number, path, &stat).map(|()| !is_excluded && !is_deferred)
            };
            let name = root.source.name.as_bytes();
            if visit(name, root.dir.stat().cannot("inspect", &root.source.dir)?)? {
                walk(&root.dir, name, &mut visit, cancel)?;
            }
        }
        if active.is_some() {
            bytes = state.allocated_bytes;
        }
        survey.allocated_bytes = bytes;
        survey.block_bytes = (bytes / TARGET_BLOCKS).next_power_of_two().clamp(MIN_BLOCK_BYTES, MAX_BLOCK_BYTES);
        poll(cancel)?;
        survey.match_by_path(state).map(|()| survey)
    }

    /// Walks the deferred directories, while the writers run again. What has not changed from before the pause until now
    /// was the same during the pause. Returns a path of which that cannot be said.
    pub fn confirm_deferred(&mut self, state: &State, cancel: &AtomicBool) -> Result<Option<Vec<u8>>> {
        // A new file may have taken over the entry of a hard link that the pause has not seen.
        let taken = HashSet::<Id>::from_iter(self.added.iter().map(|seen| seen.id));
        for (number, position) in std::mem::take(&mut self.deferred) {
            let (root, dir) = (&self.roots[number], self.paths.nth(position).0.to_vec());
            let Some(inode) = if_present(root.dir.below(&dir[root.source.name.len()..]))? else { return Ok(Some(dir)) };
            if !inode.stat()?.attributes.kind().is_dir() {
                return Ok(Some(dir));
            }
            let (before, mut changed) = (self.paths.len(), None);
            let mut visit = |path: &[u8], stat: Stat| {
                let is_excluded = root.source.excludes(path);
                if changed.is_some() || is_excluded && !stat.attributes.kind().is_dir() {
                    return Ok(false);
                }
                let Some(at) =
                    self.unchanged(state, number, path, &stat).filter(|at| !taken.contains(&state.seen[*at].id))
                else {
                    changed = Some(path.to_vec());
                    return Ok(false);
                };
                self.is_kept[at] = true;
                self.paths.push(path, state.seen[at].id).map(|_| !is_excluded)
            };
            walk(&inode, &dir, &mut visit, cancel)?;
            // A file may be removed after its directory was found unchanged.
            if changed.is_some() || self.paths.len() - before != state.index.paths.count_below(&dir) {
                return Ok(changed.or(Some(dir)));
            }
        }
        Ok(None)
    }

    /// The place in `State::seen` of an inode that the copy has at this path, and that need not be read. It may have been
    /// read already, by another path.
    fn unchanged(&self, state: &State, root: usize, path: &[u8], stat: &Stat) -> Option<usize> {
        let at = find(&state.seen, Origin::of(self.roots[root].name_hash, stat.identity))?;
        let (seen, entry) = (&state.seen[at], state.index.entries.without_blocks(state.seen[at].id)?);
        let is_same = self.is_kept[at] || seen.trusts(stat.ctime) && entry.attributes == stat.attributes;
        (is_same && state.index.paths.get(path) == Some(seen.id)).then_some(at)
    }

    pub fn found(&self, pending: Pending) -> Result<Found<'_>> {
        let (root, (path, id)) = (&self.roots[pending.root as usize], self.paths.nth(pending.position as usize));
        let stat = Stat::decode(&mut Decoder(self.stats.get(pending.stat)))?;
        Ok(Found { root, path, id, origin: Origin::of(root.name_hash, stat.identity), stat })
    }

    pub fn path(&self, pending: Pending) -> &[u8] {
        self.paths.nth(pending.position as usize).0
    }

    pub fn into_paths(self) -> Paths {
        self.paths
    }

    /// Makes the state know the inodes that were found, and no others.
    pub fn hand_over_inodes(&mut self, state: &mut State) {
        let mut is_kept = std::mem::take(&mut self.is_kept).into_iter();
        state.seen.retain(|_| is_kept.next() == Some(true));
        let mut added = std::mem::take(&mut self.added);
        state.is_seen_saved &= added.is_empty();
        if state.seen.is_empty() {
            state.seen = added;
        } else if !added.is_empty() {
            state.seen.reserve_exact(added.len());
            state.seen.append(&mut added);
            state.seen.sort_unstable_by_key(|seen| seen.origin);
        }
        (state.next_id, state.allocated_bytes) = (self.next_id, self.allocated_bytes);
    }

    /// Follows renames. An unknown inode gets `NO_ID`.
    fn match_by_inode(&mut self, state: &State, root: usize, path: &[u8], stat: &Stat) -> Result<()> {
        check_count(self.paths.len())?;
        state.check_list(self.paths.bytes() + path.len())?;
        let known = find(&state.seen, Origin::of(self.roots[root].name_hash, stat.identity))
            .and_then(|at| Some((at, state.index.entries.without_blocks(state.seen[at].id)?)))
            .filter(|(_, entry)| fits(entry, stat));
        let position = self.paths.push(path, known.as_ref().map_or(NO_ID, |(at, _)| state.seen[*at].id))?;
        if let Some((at, entry)) = known {
            let is_unchanged = state.seen[at].trusts(stat.ctime) && entry.attributes == stat.attributes;
            if std::mem::replace(&mut self.is_kept[at], true) || is_unchanged {
                return Ok(());
            }
        }
        let mut encoded = Vec::with_capacity(128);
        stat.encode(&mut encoded);
        let (is_large, stat) = (stat.attributes.size > CHUNK_BYTES, self.stats.push(&encoded)?);
        self.to_read.push(Pending { position: position as u32, root: root as u32, stat, is_large });
        Ok(())
    }

    /// Finds the entry of a file that was replaced by a similar one, and all entries after the state was lost.
    fn match_by_path(&mut self, state: &State) -> Result<()> {
        let is_unknown = |pending: &&Pending| self.paths.nth(pending.position as usize).1 == NO_ID;
        let mut added = Vec::with_capacity(self.to_read.iter().filter(is_unknown).count());
        for pending in self.to_read.iter().filter(is_unknown) {
            added.push(Seen::new(self.found(*pending)?.origin, NO_ID, None));
        }
        if added.is_empty() {
            return Ok(());
        }
        added.sort_unstable_by_key(|seen| seen.origin);
        added.dedup();
        let kept = state.seen.iter().zip(&self.is_kept).filter(|(_, is_kept)| **is_kept);
        let mut kept = Vec::from_iter(kept.map(|(seen, _)| seen.id));
        kept.sort_unstable();
        let (mut taken, mut count) = (HashSet::new(), 0);
        for next in 0..self.to_read.len() {
            let pending = self.to_read[next];
            let Found { path, id, origin, stat, .. } = self.found(pending)?;
            if let Some(at) = find(&added, origin).filter(|_| id == NO_ID) {
                // Another path may lead to the same inode.
                let other = find(&state.seen, origin).filter(|at| self.is_kept[*at]).map(|at| state.seen[at].id);
                if let Some(id) = other.or(Some(added[at].id).filter(|id| *id != NO_ID)) {
                    self.paths.set_id(pending.position as usize, id);
                    continue;
                }
                let is_free = |id: &Id| {
                    state.index.entries.without_blocks(*id).is_some_and(|entry| fits(&entry, &stat))
                        && kept.binary_search(id).is_err()
                        && taken.insert(*id)
                };
                added[at].id = state.index.paths.get(path).filter(is_free).unwrap_or(self.next_id);
                self.next_id = self.next_id.max(added[at].id + 1);
                self.paths.set_id(pending.position as usize, added[at].id);
            }
            self.to_read[count] = pending;
            count += 1;
        }
        self.to_read.truncate(count);
        added.retain(|seen| seen.id != NO_ID);
        self.added = added;
        Ok(())
    }
}

fn fits(entry: &Entry, stat: &Stat) -> bool {
    let is_outgrown = entry.block_bytes < MAX_BLOCK_BYTES && stat.allocated_bytes / entry.block_bytes > MAX_FILE_BLOCKS;
    entry.kind() == stat.attributes.kind() && !is_outgrown
}
