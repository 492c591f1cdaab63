//! Writes the host's files so that after a power cut each is whole, with either its old or its new content.

use std::fs::{DirBuilder, File, Permissions};
use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;

use crate::exit::{Failure, cannot};
use crate::process::file_id;

/// Directories that are missing are made. They are private if the file is.
pub fn write(path: &Path, mut content: impl Read, mode: u32) -> Result<(), Failure> {
    let dir = path.parent().unwrap_or(Path::new("/"));
    let mut steps = || {
        make_dir(dir, if mode & 0o044 == 0 { 0o700 } else { 0o755 })?;
        let mut beside = tempfile::Builder::new().prefix(".wherry-").tempfile_in(dir)?;
        io::copy(&mut content, beside.as_file_mut())?;
        beside.as_file().set_permissions(Permissions::from_mode(mode))?;
        beside.as_file().sync_all()?;
        // Closed before it has its name: a program that is open for writing cannot be run.
        beside.into_temp_path().persist(path)?;
        File::open(dir)?.sync_all()
    };
    steps().map_err(cannot("write", path))
}

fn make_dir(dir: &Path, mode: u32) -> io::Result<()> {
    let Some(parent) = dir.parent().filter(|_| !dir.is_dir()) else { return Ok(()) };
    make_dir(parent, mode)?;
    DirBuilder::new().mode(mode).create(dir)?;
    // The umask may have taken bits away.
    std::fs::set_permissions(dir, Permissions::from_mode(mode))?;
    File::open(parent)?.sync_all()
}

pub fn copy_program(from: &Path, to: &Path) -> Result<(), Failure> {
    write(to, File::open(from).map_err(cannot("read", from))?, 0o755)
}

/// A file that is absent already is no error.
pub fn remove(path: &Path) -> Result<(), Failure> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(cannot("remove", path)(error)),
        _ => Ok(()),
    }
}

/// False if either cannot be read.
pub fn have_same_content(one: &Path, other: &Path) -> bool {
    let compare = || -> io::Result<bool> {
        let (mut one, mut other) = (BufReader::with_capacity(1 << 20, File::open(one)?), File::open(other)?);
        if one.get_ref().metadata()?.len() != other.metadata()?.len() {
            return Ok(false);
        }
        let mut theirs = Vec::new();
        loop {
            let ours = one.fill_buf()?;
            theirs.resize(ours.len(), 0);
            other.read_exact(&mut theirs)?;
            if ours.is_empty() || ours != theirs {
                return Ok(ours.is_empty());
            }
            one.consume(theirs.len());
        }
    };
    file_id(one).is_some_and(|id| Some(id) == file_id(other)) || compare().unwrap_or(false)
}
