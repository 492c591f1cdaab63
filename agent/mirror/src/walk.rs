//! Lists a tree that may change meanwhile.

use std::io::{Error, Result};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use rustix::fs::{OFlags, RawDir};

use crate::error::{Context, if_present, poll};
use crate::index::{MAX_DEPTH, MAX_PATH_BYTES, MAX_PATHS, as_path, segments};
use crate::inode::{Inode, Stat};

const LISTING_BUFFER_BYTES: usize = 32 << 10;

pub struct Found {
    pub path: Arc<[u8]>,
    pub stat: Stat,
}

/// Appends everything below `dir`, whose own path is `prefix`, except sockets. Directories precede their content.
pub fn walk(dir: &Inode, prefix: &[u8], found: &mut Vec<Found>, cancel: &AtomicBool) -> Result<()> {
    let mut path = if prefix.is_empty() { Vec::new() } else { [prefix, b"/"].concat() };
    let (start, depth) = (path.len(), segments(&path).count());
    for name in names(dir, cancel).cannot("list", as_path(prefix))? {
        poll(cancel)?;
        path.truncate(start);
        path.extend(&name);
        let Some((stat, child)) = if_present(look(dir, &name)).cannot("inspect", as_path(&path))? else { continue };
        if stat.attributes.kind().is_socket() {
            continue;
        }
        check_count(found.len()).and_then(|()| check_path(&path, depth)).cannot("copy", as_path(&path))?;
        found.push(Found { path: path[..].into(), stat });
        if let Some(child) = child {
            walk(&child, &path, found, cancel)?;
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

fn names(dir: &Inode, cancel: &AtomicBool) -> Result<Vec<Vec<u8>>> {
    let mut names = Vec::new();
    let mut buffer = Vec::with_capacity(LISTING_BUFFER_BYTES);
    let mut listing = RawDir::new(dir.open(OFlags::RDONLY)?, buffer.spare_capacity_mut());
    // A directory that was removed meanwhile is "not found".
    while let Some(entry) = if_present(listing.next().transpose())?.flatten() {
        poll(cancel)?;
        let name = entry.file_name().to_bytes().to_vec();
        if name != b"." && name != b".." {
            check_count(names.len())?;
            names.push(name);
        }
    }
    // A name that is replaced during the listing can appear twice.
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

fn check_count(count: usize) -> Result<()> {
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
