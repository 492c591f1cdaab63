//! Removes a directory tree of any depth, which a user's program may have made.
//!
//! `std::fs::remove_dir_all` takes a stack frame and a descriptor for each level, so a deep tree aborts the process.

use std::ffi::CString;
use std::io::Result;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{self as sys, AtFlags, Mode, OFlags};
use rustix::io::Errno;

use crate::error::{ensure, if_present};

const DIRECTORY: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// A directory on the way down, which has only its subdirectories left.
struct Level {
    identity: (u64, u64),
    subdirectories: Vec<CString>,
}

/// Follows no symlink in the tree. It is no error if nothing is at the path.
pub fn remove_tree(path: &Path) -> Result<()> {
    let mut dir = match sys::open(path, DIRECTORY, Mode::empty()) {
        Err(Errno::NOENT) => return Ok(()),
        Err(Errno::NOTDIR | Errno::LOOP) => return if_present(sys::unlink(path)).map(drop),
        other => other?,
    };
    let (mut level, mut above) = (remove_files(&dir)?, Vec::new());
    loop {
        if let Some(name) = level.subdirectories.pop() {
            let Some(below) = if_present(sys::openat(&dir, &name, DIRECTORY, Mode::empty()))? else { continue };
            dir = below;
            above.push((std::mem::replace(&mut level, remove_files(&dir)?), name));
        } else if let Some((parent, name)) = above.pop() {
            (dir, level) = (sys::openat(&dir, c"..", DIRECTORY, Mode::empty())?, parent);
            ensure(identity(&dir)? == level.identity, "a directory was moved while it was being removed")?;
            if_present(sys::unlinkat(&dir, &name, AtFlags::REMOVEDIR))?;
        } else {
            return if_present(sys::rmdir(path)).map(drop);
        }
    }
}

fn remove_files(dir: &OwnedFd) -> Result<Level> {
    let mut subdirectories = Vec::new();
    for entry in sys::Dir::read_from(dir)? {
        let name = entry?.file_name().to_owned();
        if matches!(name.to_bytes(), b"." | b"..") {
            continue;
        }
        match sys::unlinkat(dir, &name, AtFlags::empty()) {
            Err(Errno::ISDIR) => subdirectories.push(name),
            other => _ = if_present(other)?,
        }
    }
    Ok(Level { identity: identity(dir)?, subdirectories })
}

fn identity(dir: &OwnedFd) -> Result<(u64, u64)> {
    Ok(sys::fstat(dir).map(|status| (status.st_dev, status.st_ino))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_very_deep_tree_is_removed_and_what_its_links_lead_to_is_not() {
        let (home, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        std::fs::write(outside.path().join("kept"), "").unwrap();
        let mut dir = sys::open(home.path(), DIRECTORY, Mode::empty()).unwrap();
        for _ in 0..5_000 {
            for name in ["down", "beside"] {
                sys::mkdirat(&dir, name, Mode::RWXU).unwrap();
            }
            sys::symlinkat(outside.path(), &dir, "link").unwrap();
            dir = sys::openat(&dir, "down", DIRECTORY, Mode::empty()).unwrap();
        }
        let names = ["down", "link", "absent"].map(|name| home.path().join(name));
        let remove = move || names.iter().try_for_each(|path| remove_tree(path));
        std::thread::Builder::new().stack_size(128 << 10).spawn(remove).unwrap().join().unwrap().unwrap();
        let left = Vec::from_iter(std::fs::read_dir(home.path()).unwrap().map(|entry| entry.unwrap().file_name()));
        assert_eq!(left, ["beside"]);
        assert!(outside.path().join("kept").exists());
    }
}
