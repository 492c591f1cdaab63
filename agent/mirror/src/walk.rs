//! Lists a tree that may change meanwhile.

use std::io::{Error, Result};
use std::sync::atomic::AtomicBool;

use rustix::fs::{OFlags, RawDir};

use crate::error::{Context, if_present, poll};
use crate::index::{MAX_DEPTH, MAX_PATH_BYTES, MAX_PATHS, as_path, segments};
use crate::inode::{Inode, Stat};

const LISTING_BUFFER_BYTES: usize = 32 << 10;

/// Takes the path of each inode that is found, and returns whether to enter it if it is a directory.
type Visit<'a> = &'a mut dyn FnMut(&[u8], Stat) -> Result<bool>;

/// Visits everything below `dir`, whose own path is `prefix`, except sockets. Directories precede their content.
pub fn walk(dir: &Inode, prefix: &[u8], visit: Visit<'_>, cancel: &AtomicBool) -> Result<()> {
    let mut path = if prefix.is_empty() { Vec::new() } else { [prefix, b"/"].concat() };
    let (start, depth) = (path.len(), segments(&path).count());
    let (bytes, names) = names(dir, cancel).cannot("list", as_path(prefix))?;
    for name in names {
        let name = name_in(&bytes, name);
        poll(cancel)?;
        path.truncate(start);
        path.extend_from_slice(name);
        let Some((stat, child)) = if_present(look(dir, name)).cannot("inspect", as_path(&path))? else { continue };
        if stat.attributes.kind().is_socket() {
            continue;
        }
        let enters = check_path(&path, depth).and_then(|()| visit(&path, stat)).cannot("copy", as_path(&path))?;
        if let Some(child) = child.filter(|_| enters) {
            walk(&child, &path, visit, cancel)?;
        }
    }
    Ok(())
}

/// Also opens the inode if it is a directory.
fn look(dir: &Inode, name: &[u8]) -> Result<(Stat, Option<Inode>)> {
    let stat = Stat::at(dir, name)?;
    if !stat.attributes.kind().is_dir() {
        return Ok((stat, None));
    }
    // By now the name may be something else.
    let child = dir.below(name)?;
    let stat = child.stat()?;
    Ok((stat, stat.attributes.kind().is_dir().then_some(child)))
}

/// The start and the end of a name among the bytes of all.
type Name = (u32, u32);

fn name_in(bytes: &[u8], (start, end): Name) -> &[u8] {
    &bytes[start as usize..end as usize]
}

fn names(dir: &Inode, cancel: &AtomicBool) -> Result<(Vec<u8>, Vec<Name>)> {
    let (mut bytes, mut names) = (Vec::new(), Vec::new());
    let mut buffer = Vec::with_capacity(LISTING_BUFFER_BYTES);
    let mut listing = RawDir::new(dir.open(OFlags::RDONLY)?, buffer.spare_capacity_mut());
    // A directory that was removed meanwhile is "not found".
    while let Some(entry) = if_present(listing.next().transpose())?.flatten() {
        poll(cancel)?;
        let name = entry.file_name().to_bytes();
        if name != b"." && name != b".." {
            check_count(names.len())?;
            names.push((bytes.len() as u32, (bytes.len() + name.len()) as u32));
            bytes.extend_from_slice(name);
        }
    }
    // A name that is replaced during the listing can appear twice.
    names.sort_unstable_by_key(|name| name_in(&bytes, *name));
    names.dedup_by_key(|name| name_in(&bytes, *name));
    Ok((bytes, names))
}

pub fn check_count(count: usize) -> Result<()> {
    if count < MAX_PATHS {
        return Ok(());
    }
    Err(Error::other(format!(
        "a volume copy can contain at most {MAX_PATHS} files; remove some files, or use shared storage"
    )))
}

fn check_path(path: &[u8], depth: usize) -> Result<()> {
    if depth <= MAX_DEPTH && path.len() <= MAX_PATH_BYTES {
        return Ok(());
    }
    Err(Error::other(format!("a path may have at most {MAX_DEPTH} levels and {MAX_PATH_BYTES} bytes; shorten it")))
}
