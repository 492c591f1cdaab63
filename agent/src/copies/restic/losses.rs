//! Finds what an old restic would not bring back as it is.

use proto::restic::{HOW_TO_UPGRADE, RAW_LINKS_SINCE, SPARSE_SINCE, Version};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// A mirror stores blocks of zeros as holes too, so smaller ones may only be a database's preallocated log.
const HOLES_MIN_BYTES: u64 = 128 << 20;
const STAT_BLOCK_BYTES: u64 = 512;

/// A warning for the first file of each kind below `root`. Blocks.
pub fn warnings(root: &Path, version: Version) -> io::Result<Vec<String>> {
    let (mut link, mut sparse): (Option<PathBuf>, Option<PathBuf>) = (None, None);
    let mut dirs = Vec::from_iter((version < RAW_LINKS_SINCE).then(|| root.to_owned()));
    while let Some(dir) = dirs.pop() {
        // A path that is too long for this is no reason to fail the backup.
        for entry in fs::read_dir(dir).into_iter().flatten() {
            let entry = entry?;
            let (kind, path) = (entry.file_type()?, entry.path());
            let has_holes =
                |file: fs::Metadata| file.len().saturating_sub(file.blocks() * STAT_BLOCK_BYTES) >= HOLES_MIN_BYTES;
            if kind.is_dir() {
                dirs.push(path);
            } else if kind.is_symlink() && fs::read_link(&path).is_ok_and(|target| target.to_str().is_none()) {
                link.get_or_insert(path);
            } else if kind.is_file() && version < SPARSE_SINCE && entry.metadata().is_ok_and(has_holes) {
                sparse.get_or_insert(path);
            }
        }
    }
    let warning = |path: Option<PathBuf>, loss: &str, (major, minor): Version| {
        let path = path?;
        Some(format!(
            "restic {}.{} {loss}, such as {:?}. Version {major}.{minor} and later do not; {HOW_TO_UPGRADE}",
            version.0,
            version.1,
            path.strip_prefix(root).unwrap_or(&path)
        ))
    };
    let link = warning(link, "corrupts symbolic links whose targets are not UTF-8", RAW_LINKS_SINCE);
    Ok(link.into_iter().chain(warning(sparse, "restores sparse files at their full size", SPARSE_SINCE)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    use std::os::unix::fs::symlink;

    #[test]
    fn each_version_is_warned_of_what_it_loses() {
        let root = tempfile::tempdir().unwrap();
        let (dir, said) = (root.path().join("d"), |minor| warnings(root.path(), (0, minor)).unwrap());
        fs::create_dir(&dir).unwrap();
        symlink("café", dir.join("plain")).unwrap();
        fs::File::create(dir.join("log")).unwrap().set_len(16 << 20).unwrap();
        assert_eq!(said(14), [""; 0]);
        symlink(OsStr::from_bytes(b"caf\xe9"), dir.join("link")).unwrap();
        fs::File::create(dir.join("disk.img")).unwrap().set_len(200 << 20).unwrap();
        assert_eq!([14, 15, 16].map(|minor| said(minor).len()), [2, 1, 0]);
        assert!(said(14)[0].contains("\"d/link\"") && said(14)[1].contains("\"d/disk.img\""));
    }
}
