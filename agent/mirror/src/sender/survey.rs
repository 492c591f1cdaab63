//! Walks the sources, gives each inode the id of an entry, and decides which inodes must be read.
//!
//! The choice of an id only affects how much is sent: an inode that is not trusted is compared block by block.

use std::collections::{HashMap, HashSet};
use std::io::{Error, ErrorKind, Result};
use std::sync::atomic::AtomicBool;
use std::time::SystemTime;

use super::state::{Origin, Seen, State};
use crate::codec::checksum;
use crate::error::{Context, poll};
use crate::index::{Entry, Id, MAX_BLOCK_BYTES, MIN_BLOCK_BYTES, is_segment};
use crate::inode::{Inode, Stat};
use crate::pass::Source;
use crate::walk::{Found, walk};

/// New files get the block size that divides all sources into about this many blocks: 16 KiB up to 8 GiB.
const TARGET_BLOCKS: u64 = 1 << 19;
/// A file that grows past this many blocks is sent again in larger ones.
const MAX_FILE_BLOCKS: u64 = 4 * TARGET_BLOCKS;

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

pub struct Survey<'a> {
    pub started: SystemTime,
    pub found: Vec<Found>,
    /// The source of each of `found`.
    pub roots: Vec<&'a Root<'a>>,
    pub seen: HashMap<Origin, Seen>,
    /// The entry of each of `found`.
    pub ids: Vec<Id>,
    /// Positions in `found`, one for each inode that must be read.
    pub to_read: Vec<(usize, Id)>,
    /// For new entries.
    pub block_bytes: u64,
    pub next_id: Id,
}

impl<'a> Survey<'a> {
    pub fn take(sources: &'a [Root<'a>], state: &State, cancel: &AtomicBool) -> Result<Self> {
        let started = SystemTime::now();
        let (mut found, mut roots) = (Vec::with_capacity(state.index.paths.len()), Vec::new());
        for root in sources {
            let name = root.source.name.as_bytes();
            found.push(Found { path: name.into(), stat: root.dir.stat().cannot("inspect", &root.source.dir)? });
            walk(&root.dir, name, &mut found, cancel)?;
            roots.resize(found.len(), root);
        }
        let bytes = found.iter().map(|found| found.stat.allocated_bytes).fold(0, u64::saturating_add);
        let block_bytes = (bytes / TARGET_BLOCKS).next_power_of_two().clamp(MIN_BLOCK_BYTES, MAX_BLOCK_BYTES);
        let (seen, ids) = (HashMap::with_capacity(found.len()), vec![0; found.len()]);
        let mut survey =
            Self { started, found, roots, seen, ids, to_read: Vec::new(), block_bytes, next_id: state.next_id };
        let unknown = survey.match_by_inode(state);
        poll(cancel)?;
        if !unknown.is_empty() {
            survey.match_by_path(state, unknown);
        }
        Ok(survey)
    }

    pub fn origin(&self, i: usize) -> Origin {
        (self.roots[i].name_hash, self.found[i].stat.identity)
    }

    /// Follows renames. Returns the positions of the unknown inodes.
    fn match_by_inode(&mut self, state: &State) -> Vec<usize> {
        let mut unknown = Vec::new();
        for (i, Found { stat, .. }) in self.found.iter().enumerate() {
            let origin = self.origin(i);
            let known = state.seen.get(&origin).and_then(|seen| Some((seen, state.index.entries.get(&seen.id)?)));
            let Some((seen, entry)) = known.filter(|(_, entry)| fits(entry, stat)) else {
                unknown.push(i);
                continue;
            };
            self.ids[i] = seen.id;
            let is_unchanged = seen.trusted_ctime == Some(stat.ctime) && entry.attributes == stat.attributes;
            if self.seen.insert(origin, *seen).is_none() && !is_unchanged {
                self.to_read.push((i, seen.id));
            }
        }
        unknown
    }

    /// Finds the entry of a file that was replaced by a similar one, and all entries after the state was lost.
    fn match_by_path(&mut self, state: &State, unknown: Vec<usize>) {
        let mut taken: HashSet<Id> = self.seen.values().map(|seen| seen.id).collect();
        for i in unknown {
            let (origin, Found { path, stat }) = (self.origin(i), &self.found[i]);
            if let Some(seen) = self.seen.get(&origin) {
                self.ids[i] = seen.id;
                continue;
            }
            let id = match state.index.paths.get(path) {
                Some(&id) if state.index.entry(id).is_ok_and(|entry| fits(entry, stat)) && taken.insert(id) => id,
                _ => {
                    self.next_id += 1;
                    self.next_id - 1
                }
            };
            self.seen.insert(origin, Seen { id, trusted_ctime: None });
            self.ids[i] = id;
            self.to_read.push((i, id));
        }
    }
}

fn fits(entry: &Entry, stat: &Stat) -> bool {
    let is_outgrown = entry.block_bytes < MAX_BLOCK_BYTES && stat.allocated_bytes / entry.block_bytes > MAX_FILE_BLOCKS;
    entry.kind() == stat.attributes.kind() && !is_outgrown
}
