//! A directory in a project's volume, which a container may change at any moment.
//!
//! The agent is root, so nothing here follows a symlink or opens anything but a regular file. Everything blocks.

use rustix::fs::{Mode, OFlags, openat};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

const READ_MAX_BYTES: u64 = 1 << 20;
const DIRECTORY: OFlags = OFlags::DIRECTORY.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

#[derive(Debug)]
pub struct Dir(File);

impl Dir {
    /// No container may be able to change `path` itself.
    pub fn open(path: &Path) -> io::Result<Dir> {
        Ok(Dir(rustix::fs::open(path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?.into()))
    }

    /// An empty path is this directory.
    pub fn dir(&self, path: &str) -> io::Result<Dir> {
        let below = |dir: Dir, name| Ok(Dir(openat(&dir.0, plain(name)?, DIRECTORY, Mode::empty())?.into()));
        path.split('/').filter(|name| !name.is_empty()).try_fold(Dir(self.0.try_clone()?), below)
    }

    pub fn file(&self, path: &str) -> io::Result<File> {
        self.regular(path, fs::OpenOptions::new().read(true))
    }

    fn regular(&self, path: &str, options: &fs::OpenOptions) -> io::Result<File> {
        let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
        // Opening a device or a FIFO has effects, so its kind is checked first.
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let found = File::from(openat(&self.dir(parent)?.0, plain(name)?, flags, Mode::empty())?);
        if !found.metadata()?.is_file() {
            return Err(io::Error::other(format!("{path} is not a regular file")));
        }
        options.open(path_of(&found))
    }

    pub fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        match self.file(path)?.take(READ_MAX_BYTES + 1).read_to_end(&mut bytes)? as u64 {
            ..=READ_MAX_BYTES => Ok(bytes),
            _ => Err(io::Error::other(format!("{path} is larger than 1 MiB"))),
        }
    }

    /// Leaves out names that are not UTF-8.
    pub fn names(&self) -> io::Result<Vec<String>> {
        let name = |entry: io::Result<fs::DirEntry>| entry.map(|entry| entry.file_name().into_string().ok());
        fs::read_dir(self.path())?.filter_map(|entry| name(entry).transpose()).collect()
    }

    /// Those among its first `entries_max` entries.
    pub fn subdirectories(&self, entries_max: usize) -> io::Result<impl Iterator<Item = String> + use<>> {
        let entries = fs::read_dir(self.path())?.take(entries_max).flatten();
        let directories = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        Ok(directories.filter_map(|entry| entry.file_name().into_string().ok()))
    }

    /// The ids of the user and the group, on the host.
    pub fn owner(&self) -> io::Result<(u32, u32)> {
        self.0.metadata().map(|metadata| (metadata.uid(), metadata.gid()))
    }

    /// Changes the owner of the directory, and of the regular files in it.
    pub fn give_to(&self, (user, group): (u32, u32)) -> io::Result<()> {
        let files = self.names()?.into_iter().filter_map(|name| self.file(&name).ok());
        files.chain([self.0.try_clone()?]).try_for_each(|file| fchown(&file, Some(user), Some(group)))
    }

    /// Replaces the file in one step, durably. Only the directory's owner can read it.
    pub fn write(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        self.write_as(name, bytes, self.owner()?, 0o600)
    }

    pub fn write_as(&self, name: &str, bytes: &[u8], (user, group): (u32, u32), mode: u32) -> io::Result<()> {
        let beside = format!("{}.wherry-new", plain(name)?);
        agent_mirror::remove_tree(&self.path().join(&beside))?;
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut file = File::from(openat(&self.0, &beside, flags, Mode::RUSR)?);
        file.write_all(bytes)?;
        fchown(&file, Some(user), Some(group))?;
        rustix::fs::fchmod(&file, Mode::from_raw_mode(mode))?;
        file.sync_all()?;
        rustix::fs::renameat(&self.0, &beside, &self.0, name)?;
        self.sync()
    }

    /// Writes in place, because replacing a file would detach what a container has mounted on it.
    pub fn append(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let mut file = self.regular(name, fs::OpenOptions::new().append(true))?;
        file.write_all(bytes).and_then(|()| file.sync_all())
    }

    /// Removes a file or a tree, if it is there.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        agent_mirror::remove_tree(&self.path().join(plain(name)?)).and_then(|()| self.sync())
    }

    pub fn move_to(&self, name: &str, other: &Dir) -> io::Result<()> {
        rustix::fs::renameat(&self.0, plain(name)?, &other.0, name)?;
        other.sync().and_then(|()| self.sync())
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_all()
    }

    /// Valid in this process, for as long as `self` exists.
    pub fn path(&self) -> PathBuf {
        path_of(&self.0)
    }
}

fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

fn plain(name: &str) -> io::Result<&str> {
    let is_plain = !["", ".", ".."].contains(&name) && !name.contains('/');
    is_plain.then_some(name).ok_or_else(|| io::Error::other(format!("`{name}` is not a file name")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn nothing_outside_the_directory_is_read_or_changed() {
        let (inside, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let secret = outside.path().join("secret");
        fs::write(&secret, "kept").unwrap();
        symlink(outside.path(), inside.path().join("dir")).unwrap();
        for name in ["file", "new.wherry-new"] {
            symlink(&secret, inside.path().join(name)).unwrap();
        }
        let dir = Dir::open(inside.path()).unwrap();
        rustix::fs::mkfifoat(&dir.0, "fifo", Mode::RWXU).unwrap();
        assert!(["file", "dir/secret", "fifo", "../x"].iter().all(|path| dir.read(path).is_err()));
        assert!(dir.append("file", b"x").is_err() && dir.dir("..").is_err());
        for name in ["file", "new"] {
            dir.write(name, b"own").and_then(|()| dir.append(name, b"!")).unwrap();
            assert_eq!(dir.read(name).unwrap(), b"own!");
        }
        dir.remove("dir").unwrap();
        assert_eq!(fs::read_to_string(secret).unwrap(), "kept");
    }
}
