//! Looks at the relative paths of a Compose file on this machine.

use std::path::{Path, PathBuf};

use compose::Loaded;
use proto::spec::{MountSource, is_file};
use shipping::platform::attributes;
use shipping::tree::Ownership;

/// Files that only keep an empty directory in Git, or that macOS leaves behind.
const PLACEHOLDERS: [&str; 5] = [".gitkeep", ".gitignore", ".keep", ".placeholder", ".DS_Store"];
/// The endings of files that programs keep their data in.
const DATA_ENDINGS: [&str; 6] = [".db", ".sqlite", ".sqlite3", ".rdb", ".log", "acme.json"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelativePath {
    /// Such as `./data` or `../shared`. It is the same in every checkout.
    pub key: String,
    pub absolute: PathBuf,
    pub kind: Kind,
    /// Some service mounts it without `:ro`.
    pub is_written: bool,
    /// It is reached through a link that leads out of the project's directory.
    pub leads_to: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Compose would create a directory.
    Missing,
    /// It is named like a file, or must not be created.
    MissingFile,
    EmptyDirectory,
    /// It has content, or cannot be read.
    Directory,
    File,
    /// A file that is named like a database.
    DataFile,
    /// A socket, pipe or device.
    Special,
}

/// Parents come before what is in them.
pub fn all(loaded: &Loaded) -> Vec<RelativePath> {
    let mounts = Vec::from_iter(loaded.spec.services.values().flat_map(|service| &service.container.mounts));
    let real_dir = loaded.dir.canonicalize().unwrap_or_else(|_| loaded.dir.clone());
    let one = |text: &String| {
        let mut own = mounts.iter().filter(|m| matches!(&m.source, MountSource::Bind { path, .. } if path == text));
        let absolute = PathBuf::from(text);
        let is_inside = absolute.starts_with(&loaded.dir);
        RelativePath {
            key: key(&loaded.dir, &absolute),
            kind: kind(&absolute, is_file(text) || own.clone().any(|mount| mount.needed_on_host().is_some())),
            is_written: own.any(|mount| !mount.read_only),
            leads_to: absolute.canonicalize().ok().filter(|real| is_inside && !real.starts_with(&real_dir)),
            absolute,
        }
    };
    let mut all = Vec::from_iter(loaded.relative_paths.iter().map(one));
    all.sort_by(|a, b| a.absolute.cmp(&b.absolute));
    all
}

fn kind(path: &Path, must_exist: bool) -> Kind {
    let is_empty = || {
        let is_placeholder = |entry: std::fs::DirEntry| PLACEHOLDERS.iter().any(|name| entry.file_name() == *name);
        std::fs::read_dir(path).is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(is_placeholder)))
    };
    match std::fs::metadata(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Kind::Directory,
        Err(_) if must_exist => Kind::MissingFile,
        Err(_) => Kind::Missing,
        Ok(found) if found.is_dir() && is_empty() => Kind::EmptyDirectory,
        Ok(found) if found.is_dir() => Kind::Directory,
        Ok(found) if !found.is_file() => Kind::Special,
        Ok(_) if is_named_like_data(path) => Kind::DataFile,
        Ok(_) => Kind::File,
    }
}

pub fn is_named_like_data(file: &Path) -> bool {
    DATA_ENDINGS.iter().any(|ending| file.to_string_lossy().ends_with(ending))
}

/// Only on Linux do a path's owner and mode mean something to a container; Docker Desktop lets every user in.
pub fn ownership(path: &Path) -> Option<Ownership> {
    let found = attributes(&std::fs::metadata(path).ok().filter(|_| cfg!(target_os = "linux"))?);
    Some(Ownership { uid: found.uid, gid: found.gid, mode: found.mode & 0o1777 })
}

/// An absolute path as seen from the project's directory.
pub fn key(dir: &Path, path: &Path) -> String {
    let shared = dir.iter().zip(path).take_while(|(a, b)| a == b).count();
    let up = dir.iter().skip(shared).map(|_| "..".into());
    let start = (shared == dir.iter().count()).then(|| ".".into());
    let parts = start.into_iter().chain(up).chain(path.iter().skip(shared).map(|part| part.to_string_lossy()));
    Vec::from_iter(parts).join("/")
}

/// The absolute path that a key, or any other spelling of it, means.
pub fn absolute(dir: &Path, key: &str) -> PathBuf {
    compose::absolute(dir, Path::new(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_does_not_depend_on_the_checkout() {
        let dir = Path::new("/home/ada/shop");
        for (path, expected) in
            [("/home/ada/shop", "."), ("/home/ada/shop/a/b", "./a/b"), ("/home/files", "../../files")]
        {
            assert_eq!(key(dir, Path::new(path)), expected);
            assert_eq!(absolute(dir, expected), Path::new(path));
        }
    }
}
