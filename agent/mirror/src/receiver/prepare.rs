//! Does everything that the file system might refuse before the commit, while the pass can still be dropped.

use std::io::{Error, Result};

use rustix::fs::{self as sys, AtFlags, FallocateFlags, FileType, Mode, OFlags};
use rustix::io::Errno;

use super::audit::has_content_of;
use super::plan::{Patch, Plan};
use super::store::{BALLAST, PROBES, Store, crash_point, pinned, staged};
use crate::error::Context;
use crate::index::{Entry, Id, Index, as_path, split};
use crate::inode::{EXT4, Inode, Stat, TMPFS, create_private_dir, private_file};
use crate::space::{Budget, PAGE_BYTES};

pub fn prepare(store: &Store, plan: &Plan<'_>, new: &Index) -> Result<()> {
    let (data, mut budget) = (store.data()?, Budget::new(&store.root));
    create_private_dir(&store.root.join(PROBES))?;
    for (path, id) in plan.fresh() {
        budget.spend(PAGE_BYTES)?;
        create(store, &staged(id), &new.without_blocks(id)?).cannot("stage", as_path(path))?;
    }
    for patch in plan.patches() {
        let (id, patch) = patch?;
        budget.spend(PAGE_BYTES)?;
        pin(store, &data, id, &patch).cannot("stage", as_path(patch.old_path))?;
    }
    for (i, (path, id)) in plan.dirs().enumerate() {
        budget.spend(2 * PAGE_BYTES)?;
        create(store, &format!("{PROBES}/dir-{i}"), &new.without_blocks(id)?).cannot("stage", as_path(path))?;
    }
    let bytes = plan.growth(overwrites_in_place(store)?)?;
    budget.spend(bytes)?;
    match sys::fallocate(private_file(&store.root.join(BALLAST), OFlags::empty())?, FallocateFlags::empty(), 0, bytes) {
        // Such a file system cannot promise space, so the check above has to do.
        Err(Errno::NOTSUP) => Ok(()),
        other => other.cannot("reserve space in", &store.root),
    }
}

pub fn overwrites_in_place(store: &Store) -> Result<bool> {
    Ok(matches!(store.dir.file_system()?, EXT4 | TMPFS))
}

/// A regular file keeps the blocks that were staged under this name.
fn create(store: &Store, name: &str, entry: &Entry) -> Result<()> {
    match entry.kind() {
        FileType::RegularFile => drop(private_file(&store.root.join(name), OFlags::empty())?),
        FileType::Directory => sys::mkdirat(&store.dir, name, Mode::RWXU)?,
        FileType::Symlink => sys::symlinkat(&entry.target[..], &store.dir, name)?,
        kind => sys::mknodat(&store.dir, name, kind, Mode::empty(), entry.attributes.rdev)?,
    }
    store.dir.below(name)?.set_metadata(entry)
}

fn pin(store: &Store, data: &Inode, id: Id, patch: &Patch<'_>) -> Result<()> {
    crash_point();
    let (parent, name) = split(patch.old_path);
    sys::linkat(data.below(parent)?, name, &store.dir, pinned(id), AtFlags::empty())?;
    // The apply sets size and mtime, which would hide such a change for good.
    if !has_content_of(&Stat::at(&store.dir, pinned(id).as_bytes())?.attributes, &patch.old.attributes) {
        return Err(Error::other("another process changed the copy of the volume; copying again will repair it"));
    }
    if patch.old == patch.new { Ok(()) } else { create(store, &format!("{PROBES}/{id}"), &patch.new) }
}
