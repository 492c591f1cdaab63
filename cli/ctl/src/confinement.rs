//! Keeps the ctl that runs a tool of `ctl mcp` from reading files outside one directory.
//!
//! # Guarantees
//! The assistant may have written the Compose file. Whatever that file names must be below the directory once symbolic
//! links are resolved, and a refusal does not tell whether a file outside it exists.
//!
//! # Caveats
//! A path is checked before it is opened. A process that replaces a link in between can read the file by itself.

use std::path::{Component, Path, PathBuf};

use compose::{Loaded, ReadError, Sources};
use proto::build::{BuildContext, BuildSpec, Dockerfile};

use crate::confined_builds;
use crate::exit::Failure;

/// `ctl mcp` sets it to the directory, without links.
pub const ROOT_VARIABLE: &str = "WHERRY_MCP_ROOT";
const OUTSIDE: &str = "it is outside the directory that the assistant may read";

fn root() -> Option<PathBuf> {
    std::env::var_os(ROOT_VARIABLE).map(PathBuf::from)
}

/// Whether this process runs a tool.
pub fn is_on() -> bool {
    root().is_some()
}

pub fn allows(path: &Path) -> bool {
    root().is_none_or(|root| is_below(&root, path))
}

/// A path that is written as one outside is not looked at. One that does not exist is judged by its longest part that does.
fn is_below(root: &Path, path: &Path) -> bool {
    let (path, mut written) = (root.join(path), PathBuf::new());
    for part in path.components() {
        match part {
            Component::ParentDir if written == root || !written.starts_with(root) => return false,
            Component::ParentDir => drop(written.pop()),
            part => written.push(part),
        }
    }
    let existing = written.starts_with(root).then(|| path.ancestors().find(|part| part.symlink_metadata().is_ok()));
    existing.flatten().is_some_and(|part| {
        let goes_up = path.components().skip(part.components().count()).any(|it| it == Component::ParentDir);
        let (real, real_root) = (part.canonicalize(), root.canonicalize());
        !goes_up && real.is_ok_and(|real| real_root.is_ok_and(|root| real.starts_with(root)))
    })
}

/// The file system, as far as this process may read it.
#[derive(Debug, Clone, Copy)]
pub struct Disk;

impl Sources for Disk {
    fn read(&self, path: &Path, max_bytes: usize) -> Result<Vec<u8>, ReadError> {
        if allows(path) { compose::Disk.read(path, max_bytes) } else { Err(ReadError::Other(OUTSIDE.to_owned())) }
    }
}

/// Refuses what only uploads and builds would read, and confines the builds as those of a Git source.
pub fn confine(loaded: &mut Loaded) -> Result<(), Failure> {
    let Some(root) = root() else { return Ok(()) };
    let paths = loaded.relative_paths.iter().map(PathBuf::from).chain(loaded.builds.values().flat_map(read_by));
    if let Some(path) = paths.into_iter().find(|path| !is_below(&root, path)) {
        let why = format!("{} cannot be used: {OUTSIDE}", path.display());
        return Err(Failure::refused(why).hint("ask the user to run `ctl apply`"));
    }
    let project = loaded.spec.name.clone();
    confined_builds::all(loaded, &project, "an assistant")
}

/// The paths whose links a build follows.
fn read_by(build: &BuildSpec) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for context in build.contexts.values().chain([&build.context]) {
        if let BuildContext::Directory(dir) = context {
            paths.extend([dir.clone(), dir.join(".dockerignore")]);
        }
    }
    if let Dockerfile::Path(file) = &build.dockerfile {
        let file = if let BuildContext::Directory(dir) = &build.context { dir.join(file) } else { file.clone() };
        for file in [file.clone(), file.with_file_name("dockerfile")] {
            paths.extend([file.clone(), file.with_added_extension("dockerignore")]);
        }
    }
    paths
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn neither_links_nor_missing_directories_lead_outside() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap().join("shop");
        std::fs::create_dir_all(root.join("web")).unwrap();
        std::os::unix::fs::symlink(dir.path(), root.join("up")).unwrap();
        std::os::unix::fs::symlink("/missing", root.join("dangling")).unwrap();
        for inside in [".", "web/new/file", "web/../.env", "up/shop/web"] {
            assert!(is_below(&root, Path::new(inside)), "{inside}");
        }
        for outside in
            ["..", "../shop2/a", "/etc/hostname", "up/missing", "up/..", "missing/../../a", "dangling", "../shop/web"]
        {
            assert!(!is_below(&root, Path::new(outside)), "{outside}");
        }
    }
}
