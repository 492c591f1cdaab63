//! Compares the copy with its index by `stat`, to notice changes from outside.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io::Result;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::error::Context;
use crate::index::{Attributes, Id, Index, Time, as_path, split};
use crate::inode::{Inode, Stat};
use crate::paths::Paths;
use crate::walk::{check_count, walk};

#[derive(Default)]
pub struct Audit {
    /// The entries that only the sender can restore.
    lost: HashSet<Id>,
    /// The paths that are not in the index.
    extra: Vec<Arc<[u8]>>,
    /// The paths whose metadata must be set again.
    drifted: BTreeSet<Arc<[u8]>>,
}

impl Audit {
    pub fn take(data: &Inode, index: &Index) -> Result<Self> {
        let (mut audit, mut is_intact) = (Self::default(), vec![false; index.paths.len()]);
        let shared = match index.paths.len() > index.entries.len() {
            true => index.paths.sorted_ids().windows(2).filter(|ids| ids[0] == ids[1]).map(|ids| ids[0]).collect(),
            false => HashSet::new(),
        };
        let (mut inodes, mut ids, mut next) = (HashMap::new(), HashMap::new(), 0);
        let mut visit = |path: &[u8], stat: Stat| -> Result<()> {
            // The walk has nearly the order of the index.
            let guess = Some(next).filter(|at| *at < index.paths.len() && index.paths.nth(*at).0 == path);
            let Some(position) = guess.or_else(|| index.paths.position(path)) else {
                return check_count(audit.extra.len()).map(|()| audit.extra.push(path.into()));
            };
            next = position + 1;
            let (id, number) = (index.paths.nth(position).1, stat.identity.number);
            let wanted = &index.without_blocks(id)?.attributes;
            // A patch must reach all paths of its entry, and no others.
            is_intact[position] = has_content_of(&stat.attributes, wanted)
                && (wanted.kind().is_dir()
                    || stat.links <= 1 && !shared.contains(&id)
                    || *inodes.entry(id).or_insert(number) == number && *ids.entry(number).or_insert(id) == id);
            if is_intact[position] && !has_metadata_of(&stat.attributes, wanted) {
                audit.drifted.insert(path.into());
            }
            Ok(())
        };
        walk(data, b"", &mut |path, stat| Result::map(visit(path, stat), |()| true), &AtomicBool::new(false))?;
        audit.lost =
            index.paths.iter().zip(is_intact).filter(|(_, is_intact)| !is_intact).map(|((_, id), _)| id).collect();
        Ok(audit)
    }

    pub fn is_whole(&self) -> bool {
        self.lost.is_empty()
    }

    /// Repairs what needs no sender.
    pub fn tidy(mut self, data: &Inode, index: &Index) -> Result<()> {
        for path in &self.extra {
            data.remove(path).cannot("remove", as_path(path))?;
            self.drifted.insert(split(path).0.into());
        }
        for (path, entry) in self.drifted.iter().filter_map(|path| Some((path, index.at(path)?))) {
            data.below(path).and_then(|inode| inode.set_metadata(&entry)).cannot("repair", as_path(path))?;
        }
        Ok(())
    }

    /// Takes what is lost out of the index, so that the sender sends it again.
    pub fn trim(&self, index: &mut Index) -> Result<()> {
        let mut kept = Paths::with_capacity(index.paths.len());
        for (path, id) in index.paths.iter() {
            let parent = split(path).0;
            if !self.lost.contains(&id) && (parent.is_empty() || kept.position(parent).is_some()) {
                kept.push(path, id)?;
            }
        }
        index.paths = kept;
        index.forget_unlinked();
        Ok(())
    }
}

pub fn has_content_of(found: &Attributes, wanted: &Attributes) -> bool {
    (found.kind(), found.size, found.rdev) == (wanted.kind(), wanted.size, wanted.rdev)
        && (wanted.kind().is_dir() || is_stored_as(wanted.mtime, found.mtime))
}

fn has_metadata_of(found: &Attributes, wanted: &Attributes) -> bool {
    (found.mode, found.uid, found.gid) == (wanted.mode, wanted.uid, wanted.gid)
        && is_stored_as(wanted.mtime, found.mtime)
}

/// A file system may drop the nanoseconds, and clamp times that do not fit into 32 bits.
fn is_stored_as(wanted: Time, found: Time) -> bool {
    let clamp = |seconds: i64| seconds.clamp(i32::MIN.into(), i32::MAX.into());
    found == wanted || (found.1 == 0 && clamp(found.0) == clamp(wanted.0))
}
