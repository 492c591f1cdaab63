//! Private files, and archives from containers.
//!
//! A new file inherits the access control list of its directory. Within the user's profile, that admits only the user,
//! the system and administrators.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Read};
use std::path::Path;

/// Windows takes a file of such a name for a device, whatever its extension.
const DEVICES: [&str; 6] = ["CON", "CONIN$", "CONOUT$", "PRN", "AUX", "NUL"];

/// Options for writing a file that is as private as its directory.
pub fn private_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    options
}

pub fn private_directory() -> DirBuilder {
    DirBuilder::new()
}

/// A warning if `private_file` cannot keep others from reading the file at this path.
pub fn privacy_warning(file: &Path) -> Option<String> {
    let profile = std::env::home_dir().and_then(|home| home.canonicalize().ok());
    let is_in_profile = profile.zip(file.canonicalize().ok()).is_some_and(|(profile, file)| file.starts_with(profile));
    let text = "is outside your user profile, so anyone who can read its directory can read the file";
    (!is_in_profile).then(|| format!("{} {text}", file.display()))
}

/// A read-only directory can be changed already.
pub fn make_writable(_: &Path) -> io::Result<()> {
    Ok(())
}

/// A directory cannot be opened as a file; NTFS journals a rename.
pub fn sync_directory(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Unpacks an archive into an empty directory. Refuses names that would mean something else here than in the container.
pub fn unpack(archive: &mut tar::Archive<impl Read>, into: &Path) -> io::Result<()> {
    // Names that differ only in case are one file.
    archive.set_overwrite(false);
    for entry in archive.entries()? {
        let mut entry = entry?;
        let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
        let refused = |why: &str| {
            io::Error::other(format!("{path:?} {why}; use `-` as the destination to get a tar archive instead"))
        };
        if !path.split('/').all(is_file_name) {
            return Err(refused("is not a valid file name on Windows"));
        }
        let is_link = entry.header().entry_type().is_symlink();
        entry.unpack_in(into).map_err(|error| match is_link {
            true => {
                refused("is a symbolic link that cannot be created (enable Developer Mode in Windows to allow links)")
            }
            false => error,
        })?;
    }
    Ok(())
}

fn is_file_name(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end().to_ascii_uppercase();
    let is_port = matches!(stem.as_bytes(), [b'C', b'O', b'M', b'1'..=b'9'] | [b'L', b'P', b'T', b'1'..=b'9']);
    let has_reserved = name.contains(|c: char| c < ' ' || r#"\:*?"<>|"#.contains(c));
    name == "." || !(is_port || has_reserved || DEVICES.contains(&stem.as_str()) || name.ends_with(['.', ' ']))
}
