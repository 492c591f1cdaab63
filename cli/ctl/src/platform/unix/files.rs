//! Files that only their owner may read, and archives from containers.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Options for writing a file that only its owner may read.
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(0o600);
    options
}

pub fn private_directory() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(0o700);
    builder
}

/// A warning if `private_file` cannot keep others from reading a file at this path.
pub fn privacy_warning(_: &Path) -> Option<String> {
    None
}

/// Lets the owner, and nobody else, change what is in a directory.
pub fn make_writable(dir: &Path) -> io::Result<()> {
    fs::set_permissions(dir, Permissions::from_mode(0o700))
}

/// Makes a rename in this directory durable.
pub fn sync_directory(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Unpacks an archive into an empty directory.
pub fn unpack(archive: &mut tar::Archive<impl Read>, into: &Path) -> io::Result<()> {
    // On macOS, names that differ only in case are usually one file.
    archive.set_overwrite(cfg!(target_os = "linux"));
    archive.unpack(into)
}
