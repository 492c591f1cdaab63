//! Local files to and from tar, for `ctl cp`. All calls block.
//!
//! An archive from a container is not trusted. It is unpacked in a private directory and moved into place only when it is
//! complete. Links are copied as links and never written through; set-user-ID bits are dropped.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use shipping::platform::attributes;
use tar::{Archive, Builder, Header};

use crate::platform::files;

/// A directory beside the destination, removed when dropped.
#[derive(Debug)]
pub struct Staging(PathBuf);

/// Writes `source` as an archive whose root is `name`; with an empty name, only what is in it. Returns the sockets,
/// devices and pipes, which are left out.
pub fn pack(source: &Path, name: &Path, keep_owners: bool, out: impl Write) -> io::Result<Vec<PathBuf>> {
    let (mut tar, mut skipped) = (Builder::new(out), Vec::new());
    let mut left = vec![(source.to_owned(), name.to_owned())];
    while let Some((path, name)) = left.pop() {
        let kind = fs::symlink_metadata(&path).map_err(at(&path))?.file_type();
        if !(kind.is_dir() || kind.is_file() || kind.is_symlink()) {
            skipped.push(path);
            continue;
        }
        if !name.as_os_str().is_empty() {
            append(&mut tar, &path, &name, keep_owners).map_err(at(&path))?;
        }
        if kind.is_dir() {
            for entry in fs::read_dir(&path).map_err(at(&path))? {
                let entry = entry?;
                left.push((entry.path(), name.join(entry.file_name())));
            }
        }
    }
    tar.into_inner()?.flush()?;
    Ok(skipped)
}

fn append(tar: &mut Builder<impl Write>, path: &Path, name: &Path, keep_owners: bool) -> io::Result<()> {
    let (metadata, mut header) = (fs::symlink_metadata(path)?, Header::new_gnu());
    header.set_metadata(&metadata);
    let mode = attributes(&metadata).mode;
    header.set_mode(if keep_owners { mode } else { mode & 0o1777 });
    if !keep_owners {
        header.set_uid(0);
        header.set_gid(0);
    }
    if metadata.is_symlink() {
        return tar.append_link(&mut header, name, fs::read_link(path)?);
    }
    if metadata.is_dir() {
        return tar.append_data(&mut header, name, io::empty());
    }
    let mut content = io::BufReader::with_capacity(proto::streams::CHUNK_BYTES, File::open(path)?).take(metadata.len());
    tar.append_data(&mut header, name, &mut content)?;
    if content.limit() == 0 { Ok(()) } else { Err(io::Error::other("the file shrank while it was being read")) }
}

fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

impl Staging {
    /// On the file system of `target`, so that moving is a rename.
    pub fn near(target: &Path) -> io::Result<Staging> {
        let parent = target.parent().filter(|_| target.is_symlink() || !target.is_dir()).unwrap_or(target);
        let path = parent.join(format!(".ctl-cp-{:08x}", getrandom::u32().unwrap_or_else(|_| std::process::id())));
        files::private_directory().create(&path).map_err(at(parent))?;
        Ok(Staging(path))
    }

    /// Reads `tar` to its end, and returns the archive's one root.
    pub fn unpack(&self, tar: impl Read, keep_owners: bool) -> io::Result<PathBuf> {
        let mut archive = Archive::new(tar);
        archive.set_preserve_ownerships(keep_owners);
        files::unpack(&mut archive, &self.0).map_err(|error| {
            // The outer messages name only paths in the staging directory.
            let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |cause| cause.source());
            io::Error::new(error.kind(), causes.last().map(ToString::to_string).unwrap_or_default())
        })?;
        io::copy(&mut archive.into_inner(), &mut io::sink())?;
        match fs::read_dir(&self.0)?.take(2).collect::<io::Result<Vec<_>>>()?.as_slice() {
            [root] => Ok(root.path()),
            _ => Err(io::Error::other("the node did not send the requested file or directory; try again")),
        }
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // Only root can empty a read-only directory.
        let mut left = vec![self.0.clone()];
        while let Some(dir) = left.pop() {
            let _ = files::make_writable(&dir);
            let entries = fs::read_dir(dir).into_iter().flatten().flatten();
            left.extend(entries.filter(|e| e.file_type().is_ok_and(|kind| kind.is_dir())).map(|e| e.path()));
        }
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Moves `from` to `to`. Directories are merged; files and links are replaced.
pub fn merge(from: &Path, to: &Path) -> io::Result<()> {
    let (new, old) = (fs::symlink_metadata(from)?, fs::symlink_metadata(to).ok());
    if old.as_ref().is_some_and(|old| !(old.is_file() || old.is_dir() || old.is_symlink())) {
        return Err(at(to)(io::Error::other("cannot overwrite a device, pipe or socket")));
    }
    if !new.is_dir() {
        return fs::rename(from, to).map_err(at(to));
    }
    // Moving a directory, or something out of it, needs the right to write to it.
    files::make_writable(from)?;
    if !old.is_some_and(|old| old.is_dir()) {
        return fs::rename(from, to).and_then(|()| fs::set_permissions(to, new.permissions())).map_err(at(to));
    }
    fs::read_dir(from)?.try_for_each(|entry| entry.and_then(|entry| merge(&entry.path(), &to.join(entry.file_name()))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_written_through_a_link() {
        let (dir, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let path = |name: &str| dir.path().join(name);
        std::os::unix::fs::symlink(outside.path(), path("link")).unwrap();
        fs::create_dir(path("real")).unwrap();
        fs::write(path("real/file"), "x").unwrap();

        let mut tar = Builder::new(Vec::new());
        append(&mut tar, &path("link"), Path::new("root/out"), false).unwrap();
        append(&mut tar, &path("real/file"), Path::new("root/out/file"), false).unwrap();
        let tar = tar.into_inner().unwrap();
        assert!(Staging::near(&path("copy")).unwrap().unpack(&tar[..], false).is_err(), "a link in the archive");
        assert!(merge(&path("real"), &path("link")).is_err(), "a link from an earlier copy");

        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2, "no staging directory is left");
    }
}
