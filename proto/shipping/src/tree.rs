//! A file or directory as an upload: a tar archive whose one top-level entry is `content`.
//!
//! Links are stored as links and never followed, so nothing outside the directory is read. In a container they lead
//! where they would in a bind mount. Sockets and devices are left out. All of this blocks.

use proto_model::limits::{UPLOAD_ENTRIES_MAX, UPLOAD_MAX_BYTES};
use std::cell::Cell;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::path::{Component, Path, PathBuf};

use crate::layer::{self, Hashing};
use crate::platform::{attributes, with_slashes};

const ROOT: &str = "content";
/// Up to this size a fingerprint covers the files' bytes; above it, only their names and sizes.
const FINGERPRINT_MAX_BYTES: u64 = 64 << 20;
/// The most that headers and padding add to an archive, for each entry.
const ENTRY_OVERHEAD_BYTES: u64 = 12 * 1024;

/// The entries at and below one path, sorted, parents first.
#[derive(Debug, Clone, Default)]
pub struct Tree {
    root: PathBuf,
    /// By relative path. One without metadata is an empty directory that anyone may write to.
    entries: Vec<(PathBuf, Option<Metadata>)>,
    /// Replaces the owner and mode of the top entry.
    top: Option<Ownership>,
    /// Of all files together.
    pub bytes: u64,
    pub files: usize,
    /// The links that lead out of it.
    pub outward_links: Vec<PathBuf>,
}

/// The owner and mode of a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ownership {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

/// Which attributes of the files an archive keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// The executable bit; and the owner and mode of what is private. Every checkout then gives the same archive.
    Little,
    /// Owners and modes, for a copy that a container writes to.
    Owners,
    /// Also modification times, for data.
    All,
}

impl Tree {
    /// Lists `root`. The directories in `hollow`, given by relative paths, count as empty.
    ///
    /// # Errors
    /// `FileTooLarge` as soon as a limit is passed.
    pub fn list(root: &Path, hollow: &[PathBuf]) -> io::Result<Tree> {
        let mut tree = Tree { root: root.to_owned(), ..Tree::default() };
        let mut next = vec![(PathBuf::new(), fs::metadata(root).map_err(at(root))?)];
        while let Some((path, metadata)) = next.pop() {
            let whole = tree.on_disk(&path);
            if metadata.is_dir() && !hollow.contains(&path) {
                let mut below = Vec::new();
                for entry in fs::read_dir(&whole).map_err(at(&whole))?.take(UPLOAD_ENTRIES_MAX + 1) {
                    let entry = entry.map_err(at(&whole))?;
                    below.push((path.join(entry.file_name()), entry.metadata().map_err(at(&entry.path()))?));
                }
                below.sort_by(|a, b| b.0.cmp(&a.0));
                next.extend(below.into_iter().filter(|(_, m)| m.is_dir() || m.is_file() || m.is_symlink()));
            } else if metadata.is_symlink() && leads_out(&path, &fs::read_link(&whole).map_err(at(&whole))?) {
                tree.outward_links.push(path.clone());
            } else if metadata.is_file() {
                (tree.bytes, tree.files) = (tree.bytes + metadata.len(), tree.files + 1);
            }
            tree.entries.push((path, Some(metadata)));
            if tree.bytes > UPLOAD_MAX_BYTES || tree.entries.len() > UPLOAD_ENTRIES_MAX {
                let why = format!(
                    "the upload is larger than {} GiB or has more than {UPLOAD_ENTRIES_MAX} files",
                    UPLOAD_MAX_BYTES >> 30
                );
                return Err(io::Error::new(io::ErrorKind::FileTooLarge, why));
            }
        }
        Ok(tree)
    }

    /// A directory without files, that anyone may write to.
    pub fn empty() -> Tree {
        Tree { entries: vec![(PathBuf::new(), None)], ..Tree::default() }
    }

    /// Gives the top entry this owner and mode, if any.
    #[must_use]
    pub fn owned(self, top: Option<Ownership>) -> Tree {
        Tree { top, ..self }
    }

    /// A directory that has only this file, since a volume cannot be a file.
    #[must_use]
    pub fn within_directory(mut self) -> Tree {
        let name = PathBuf::from(self.root.file_name().unwrap_or_default());
        self.root.pop();
        self.entries.iter_mut().for_each(|(path, _)| path.clone_from(&name));
        self.with_directories(&[PathBuf::new()])
    }

    /// Adds the directories, given by relative paths, that it lacks: something is mounted at them, or from them.
    #[must_use]
    pub fn with_directories(mut self, paths: &[PathBuf]) -> Tree {
        for path in paths.iter().flat_map(|path| path.ancestors()) {
            if let Err(place) = self.entries.binary_search_by(|(known, _)| known.as_path().cmp(path)) {
                self.entries.insert(place, (path.to_owned(), None));
            }
        }
        self
    }

    pub fn contains(&self, path: &str) -> bool {
        self.entries.iter().any(|(known, _)| known == Path::new(path))
    }

    /// A hash that changes with the names and contents of its files, but not with their times or owners.
    pub fn fingerprint(&self) -> io::Result<String> {
        let mut hash = Hashing::new(io::sink());
        for (path, metadata) in self.entries.iter().filter_map(|(path, m)| Some((path, m.as_ref()?))) {
            if metadata.is_file() {
                write!(hash, "{}\0{}\0", with_slashes(path), metadata.len())?;
            }
            if metadata.is_file() && self.bytes <= FINGERPRINT_MAX_BYTES {
                let whole = self.on_disk(path);
                io::copy(&mut File::open(&whole).map_err(at(&whole))?, &mut hash)?;
            }
        }
        Ok(layer::short(&hash.finish().1).to_owned())
    }

    /// The relative paths of its regular files, in the archive's order.
    pub(crate) fn regular_files(&self) -> impl Iterator<Item = (&Path, &Metadata)> {
        self.entries.iter().filter_map(|(path, m)| Some((path.as_path(), m.as_ref().filter(|m| m.is_file())?)))
    }

    /// Writes the compressed archive, and returns the digest of the uncompressed one.
    pub fn pack(&self, keep: Keep, out: &mut dyn Write) -> io::Result<String> {
        let mut archive = tar::Builder::new(Hashing::new(layer::compressor(out)?));
        for (path, metadata) in &self.entries {
            let (name, whole) = (Path::new(ROOT).iter().chain(path).collect::<PathBuf>(), self.on_disk(path));
            let mut header = header(metadata.as_ref(), keep);
            if let Some(top) = self.top.filter(|_| path.as_os_str().is_empty()) {
                header.set_uid(top.uid.into());
                header.set_gid(top.gid.into());
                header.set_mode(top.mode);
            }
            let appended = match metadata {
                Some(link) if link.is_symlink() => archive.append_link(&mut header, name, fs::read_link(&whole)?),
                Some(file) if file.is_file() => File::open(&whole)
                    .and_then(|opened| {
                        archive.append_data(&mut header, name, (&opened).take(file.len())).and(opened.metadata())
                    })
                    .and_then(|after| unchanged(file, &after)),
                _ => archive.append_data(&mut header, name, io::empty()),
            };
            appended.map_err(at(&whole))?;
        }
        let (compressor, digest, _) = archive.into_inner()?.finish();
        compressor.finish().map(|_| digest)
    }

    pub(crate) fn on_disk(&self, path: &Path) -> PathBuf {
        self.root.iter().chain(path).collect()
    }
}

fn header(metadata: Option<&Metadata>, keep: Keep) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    let (kind, size) = match metadata {
        Some(file) if file.is_file() => (tar::EntryType::Regular, file.len()),
        Some(link) if link.is_symlink() => (tar::EntryType::Symlink, 0),
        _ => (tar::EntryType::Directory, 0),
    };
    let attributes = metadata.map(attributes);
    let (mode, uid, gid) = match attributes {
        None => (0o777, 0, 0),
        Some(public) if keep == Keep::Little && public.mode & 0o004 != 0 => {
            (if public.mode & 0o100 == 0 { 0o644 } else { 0o755 }, 0, 0)
        }
        Some(other) => (other.mode & 0o1777, other.uid, other.gid),
    };
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(mode);
    header.set_uid(uid.into());
    header.set_gid(gid.into());
    header.set_mtime(attributes.filter(|_| keep == Keep::All).and_then(|a| u64::try_from(a.mtime).ok()).unwrap_or(0));
    header
}

/// Half of an old file and half of a new one would be a corrupt database.
pub(crate) fn unchanged(before: &Metadata, after: &Metadata) -> io::Result<()> {
    match (before.len(), before.modified()?) == (after.len(), after.modified()?) {
        true => Ok(()),
        false => Err(io::Error::other("the file changed while it was being read; stop the program that writes to it")),
    }
}

fn leads_out(link: &Path, target: &Path) -> bool {
    let step = |depth: usize, part| match part {
        Component::Normal(_) => Some(depth + 1),
        Component::CurDir => Some(depth),
        Component::ParentDir => depth.checked_sub(1),
        Component::RootDir | Component::Prefix(_) => None,
    };
    target.components().try_fold(link.components().count() - 1, step).is_none()
}

pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// All that may come between the contents of two entries. The tar reader keeps long names and extensions in memory.
const HEADERS_MAX_BYTES: u64 = 64 << 10;

/// Reads no more than is `left`.
struct Rationed<'a, R> {
    inner: R,
    left: &'a Cell<u64>,
}

impl<R: Read> Read for Rationed<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.left.get() == 0 && !buffer.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the upload is malformed (the header of an archive entry is too long)",
            ));
        }
        let count = (&mut self.inner).take(self.left.get()).read(buffer)?;
        self.left.set(self.left.get() - count as u64);
        Ok(count)
    }
}

/// Unpacks an uncompressed archive into the empty directory `into`, and returns the path of its content.
///
/// The archive comes from a project's deployer, and root unpacks it. Nothing is written outside `into`, and the content
/// itself is no link, which Docker would follow on the host when it mounts it.
pub fn unpack(archive: &mut dyn Read, into: &Path) -> io::Result<PathBuf> {
    let left = Cell::new(HEADERS_MAX_BYTES);
    let inner = archive.take(UPLOAD_MAX_BYTES + UPLOAD_ENTRIES_MAX as u64 * ENTRY_OVERHEAD_BYTES);
    let mut archive = tar::Archive::new(Rationed { inner, left: &left });
    archive.set_preserve_ownerships(true);
    archive.set_preserve_permissions(true);
    archive.set_mask(0o6000);
    let (disk, refused) = (File::open(into)?, |why: &str| io::Error::new(io::ErrorKind::InvalidData, why));
    for (count, entry) in archive.entries()?.enumerate() {
        let mut entry = entry?;
        let kind = entry.header().entry_type();
        if count > 2 * UPLOAD_ENTRIES_MAX || !(kind.is_file() || kind.is_dir() || kind.is_symlink()) {
            return Err(refused(
                "the archive has too many entries, or has an entry that is not a file, directory or link",
            ));
        }
        layer::require_room(&disk, entry.size())?;
        // Web servers tell versions of a file apart by its time, so one without a time gets the present.
        entry.set_preserve_mtime(entry.header().mtime()? != 0);
        left.set(entry.size());
        entry.unpack_in(into)?;
        left.set(HEADERS_MAX_BYTES);
    }
    let content = into.join(ROOT);
    match fs::symlink_metadata(&content).is_ok_and(|found| !found.is_symlink()) {
        true => Ok(content),
        false => Err(refused("the upload is malformed: the archive has no file or directory `content`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

    fn sample(mode: u32) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("db")).unwrap();
        for (name, mode) in [("index.html", mode), ("run", mode | 0o111), ("db/rows", mode), ("", 0o755), ("db", 0o755)]
        {
            let path = dir.path().join(name);
            if !path.exists() {
                fs::write(&path, name).unwrap();
            }
            fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
        }
        symlink("/etc/passwd", dir.path().join("out")).unwrap();
        symlink("../run", dir.path().join("db/in")).unwrap();
        dir
    }

    fn unpacked(tree: &Tree) -> (tempfile::TempDir, PathBuf) {
        let (mut bytes, into) = (Vec::new(), tempfile::tempdir().unwrap());
        let digest = tree.pack(Keep::Little, &mut bytes).unwrap();
        layer::verify(&mut &bytes[..], &digest, &mut io::sink()).unwrap();
        let content = unpack(&mut layer::decompressed(&bytes[..]).unwrap(), into.path()).unwrap();
        (into, content)
    }

    #[test]
    fn a_name_is_not_read_into_memory_whatever_its_length() {
        let (mut archive, mut header) = (tar::Builder::new(Vec::new()), tar::Header::new_gnu());
        header.set_size(0);
        archive.append_data(&mut header, "n".repeat(1 << 20), io::empty()).unwrap();
        let error = unpack(&mut &archive.into_inner().unwrap()[..], tempfile::tempdir().unwrap().path()).unwrap_err();
        assert!(error.to_string().contains("header of an archive entry is too long"), "{error}");
    }

    #[test]
    fn every_checkout_gives_the_same_archive() {
        let digest = |dir: &Path| Tree::list(dir, &[]).unwrap().pack(Keep::Little, &mut io::sink()).unwrap();
        let (one, other) = (sample(0o644), sample(0o664));
        File::open(other.path().join("run")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        assert_eq!(digest(one.path()), digest(other.path()));
        let before = Tree::list(one.path(), &[]).unwrap().fingerprint().unwrap();
        fs::write(one.path().join("run"), "nur").unwrap();
        assert_ne!(digest(one.path()), digest(other.path()));
        assert_ne!(Tree::list(one.path(), &[]).unwrap().fingerprint().unwrap(), before);
    }

    #[test]
    fn files_come_back_and_links_stay_links() {
        let dir = sample(0o644);
        assert_eq!(Tree::list(dir.path(), &[]).unwrap().outward_links, [Path::new("out")]);
        let tree = Tree::list(dir.path(), &["db".into()]).unwrap().with_directories(&["a/b".into()]);
        let (_kept, content) = unpacked(&tree);
        assert_eq!(fs::read_to_string(content.join("index.html")).unwrap(), "index.html");
        assert_eq!(fs::metadata(content.join("run")).unwrap().mode() & 0o777, 0o755);
        assert_eq!(fs::read_link(content.join("out")).unwrap(), Path::new("/etc/passwd"));
        assert!(content.join("a/b").is_dir() && content.join("db").is_dir() && !content.join("db/rows").exists());
        let (_kept, file) = unpacked(&Tree::list(&dir.path().join("run"), &[]).unwrap());
        assert_eq!(fs::read_to_string(file).unwrap(), "run");
    }

    #[test]
    fn an_archive_reaches_nothing_outside_its_directory() {
        let outside = tempfile::tempdir().unwrap();
        for (link, file) in [("content", None), ("content/link", Some("content/link/planted"))] {
            let mut archive = tar::Builder::new(Vec::new());
            let mut header = header(None, Keep::Little);
            header.set_entry_type(tar::EntryType::Symlink);
            archive.append_link(&mut header, link, outside.path()).unwrap();
            header.set_entry_type(tar::EntryType::Regular);
            file.iter().for_each(|path| archive.append_data(&mut header, path, io::empty()).unwrap());
            let into = tempfile::tempdir().unwrap();
            assert!(unpack(&mut &archive.into_inner().unwrap()[..], into.path()).is_err(), "{link}");
        }
        assert_eq!(fs::read_dir(outside.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_directory_past_the_limit_is_refused_without_being_read() {
        let dir = tempfile::tempdir().unwrap();
        File::create(dir.path().join("sparse")).unwrap().set_len(UPLOAD_MAX_BYTES + 1).unwrap();
        assert_eq!(Tree::list(dir.path(), &[]).unwrap_err().kind(), io::ErrorKind::FileTooLarge);
    }
}
