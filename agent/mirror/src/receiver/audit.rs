//! Compares the copy with its index by `stat`, to notice changes from outside.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io::Result;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::error::Context;
use crate::index::{Attributes, Id, Index, Time, as_path, split};
use crate::inode::Inode;
use crate::walk::{Found, walk};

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
        let (mut audit, count) = (Self::default(), index.paths.len());
        let mut found = Vec::with_capacity(count);
        walk(data, b"", &mut found, &AtomicBool::new(false))?;
        found.sort_by(|a, b| a.path.cmp(&b.path));
        let mut found = found.into_iter().peekable();
        let (mut inodes, mut ids) = (HashMap::new(), HashMap::new());
        let has_hard_links = index.paths.len() > index.entries.len();
        for (path, &id) in &index.paths {
            while let Some(extra) = found.next_if(|found| found.path < *path) {
                audit.extra.push(extra.path);
            }
            let wanted = &index.entry(id)?.attributes;
            let present = found.next_if(|found| found.path == *path);
            let Some(Found { stat, .. }) = present.filter(|found| has_content_of(&found.stat.attributes, wanted))
            else {
                audit.lost.insert(id);
                continue;
            };
            // A patch must reach all paths of its entry, and no others.
            let number = stat.identity.number;
            if !wanted.kind().is_dir()
                && (has_hard_links || stat.links > 1)
                && (*inodes.entry(id).or_insert(number) != number || *ids.entry(number).or_insert(id) != id)
            {
                audit.lost.insert(id);
            } else if !has_metadata_of(&stat.attributes, wanted) {
                audit.drifted.insert(path.clone());
            }
        }
        audit.extra.extend(found.map(|found| found.path));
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
            data.below(path).and_then(|inode| inode.set_metadata(entry)).cannot("repair", as_path(path))?;
        }
        Ok(())
    }

    /// Takes what is lost out of the index, so that the sender sends it again.
    pub fn trim(&self, index: &mut Index) {
        for (path, id) in std::mem::take(&mut index.paths) {
            let parent = split(&path).0;
            if !self.lost.contains(&id) && (parent.is_empty() || index.paths.contains_key(parent)) {
                index.paths.insert(path, id);
            }
        }
        let linked: HashSet<Id> = index.paths.values().copied().collect();
        index.entries.retain(|id, _| linked.contains(id));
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
