//! Applies a committed pass. It can start over after any part of it has reached the disk, because it reads only from
//! the stage, and the stage keeps a link to every inode that gets a path.

use std::fs::File;
use std::io::Result;
use std::os::unix::fs::FileExt;

use rustix::fs::{AtFlags, Mode, OFlags, linkat, mkdirat};

use super::audit::Audit;
use super::journal::Journal;
use super::plan::{Patch, Plan};
use super::prepare::overwrites_in_place;
use super::store::{BALLAST, COMMIT_MARK, HEAD, PROBES, Store, Version, crash_point, pinned, staged};
use crate::error::{Context, ensure};
use crate::index::{Id, Index, Secret, as_path, split};
use crate::inode::{Inode, punch};

/// How far the release of reserved space runs ahead of its use.
const RELEASE_BYTES: u64 = 4 << 20;

pub fn apply(store: &Store, plan: &Plan<'_>, old: &Version, new: &Index) -> Result<()> {
    let data = store.data()?;
    let mut ballast = Ballast::open(store, plan).cannot("open", store.root.join(BALLAST))?;
    let journal = Journal::load(store).cannot("read the journal in", &store.root)?;
    store.remove(PROBES)?;
    for patch in plan.patches() {
        let (id, patch) = patch?;
        if patch.old != patch.new {
            update(store, &journal, id, &patch, &new.secret, &mut ballast).cannot("update", as_path(patch.old_path))?;
        }
    }
    ballast.release(u64::MAX)?;
    for path in plan.removed() {
        crash_point();
        data.remove(path).cannot("remove", as_path(path))?;
    }
    for (path, id) in plan.created() {
        let inode = if plan.is_fresh(id) { staged(id) } else { pinned(id) };
        let inode = (!new.without_blocks(id)?.kind().is_dir()).then_some(inode);
        create(store, &data, path, inode).cannot("create", as_path(path))?;
    }
    for (path, id) in plan.dirs() {
        let entry = &new.without_blocks(id)?;
        crash_point();
        data.below(path).and_then(|dir| dir.set_metadata(entry)).cannot("update", as_path(path))?;
    }
    if old.stamp.is_none() {
        // The remains of a damaged copy were kept until now, since they are better than nothing.
        Audit::take(&data, new)?.tidy(&data, new)?;
    }
    store.sync_everything()?;
    store.rename(COMMIT_MARK, HEAD)
}

fn update(
    store: &Store,
    journal: &Journal,
    id: Id,
    patch: &Patch<'_>,
    secret: &Secret,
    ballast: &mut Ballast,
) -> Result<()> {
    let (inode, new) = (store.dir.below(pinned(id))?, &patch.new);
    if new.kind().is_file() {
        let file = inode.open(OFlags::WRONLY)?;
        file.set_len(new.attributes.size)?;
        new.holes_since(&patch.old).try_for_each(|offset| punch(&file, offset, new.len_at(offset)))?;
        let mut bytes = Vec::new();
        for &(offset, hash) in patch.blocks() {
            crash_point();
            bytes.resize(new.len_at(offset) as usize, 0);
            journal.read(id, offset, &mut bytes)?;
            ensure(secret.hash(&bytes)? == hash, "a block of the journal is damaged")?;
            ballast.release(patch.growth(offset, ballast.overwrites_in_place))?;
            file.write_all_at(&bytes, offset)?;
        }
    }
    crash_point();
    inode.set_metadata(new)
}

/// Links an inode of the stage to the path, or makes a directory there.
fn create(store: &Store, data: &Inode, path: &[u8], inode: Option<String>) -> Result<()> {
    let (parent, name) = split(path);
    let parent = data.below(parent)?;
    parent.remove(name)?;
    crash_point();
    Ok(match inode {
        Some(inode) => linkat(&store.dir, inode, &parent, name, AtFlags::empty()),
        None => mkdirat(&parent, name, Mode::RWXU),
    }?)
}

/// Gives reserved space back bit by bit, so that the rest is still there after a crash.
struct Ballast {
    file: File,
    held: u64,
    needed: u64,
    overwrites_in_place: bool,
}

impl Ballast {
    fn open(store: &Store, plan: &Plan<'_>) -> Result<Self> {
        let file = store.dir.below(BALLAST)?.open(OFlags::WRONLY)?;
        let (held, overwrites_in_place) = (file.metadata()?.len(), overwrites_in_place(store)?);
        let mut ballast = Self { file, held, needed: plan.growth(overwrites_in_place)?, overwrites_in_place };
        ballast.release(RELEASE_BYTES).map(|()| ballast)
    }

    fn release(&mut self, bytes: u64) -> Result<()> {
        self.needed = self.needed.saturating_sub(bytes);
        if self.held > self.needed {
            self.held = self.needed.saturating_sub(RELEASE_BYTES);
            self.file.set_len(self.held)?;
        }
        Ok(())
    }
}
