//! Writes a file that only its owner can read, and that is there whole or not at all, also after a power cut.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use crate::platform::files;

/// Makes the file's directory too, if it is missing.
pub fn write_with_directory(path: &Path, content: &[u8]) -> io::Result<()> {
    files::private_directory().recursive(true).create(path.parent().unwrap_or(path))?;
    write(path, content)
}

pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    let unfinished = path.with_added_extension(format!("{}.tmp", std::process::id()));
    let mut file = files::private_file().create_new(true).open(&unfinished)?;
    let written = file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&unfinished, path));
    written.inspect_err(|_| drop(fs::remove_file(&unfinished)))?;
    files::sync_directory(path.parent().unwrap_or(path))
}
