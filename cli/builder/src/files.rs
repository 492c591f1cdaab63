//! Lists and reads a build context for BuildKit's file sync protocol.
//!
//! Entries are reported as owned by root; devices are skipped, and sockets become empty files; modes, times, links and
//! extended attributes are preserved. Does blocking I/O. Called by `session`.

use super::ignore::Ignore;
use super::sources::Sources;
use bollard_buildkit_proto::fsutil::types::Stat;
use shipping::platform::{attributes, extended_attributes, with_slashes};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// Bits of Go's `os.FileMode`, which BuildKit uses.
const DIRECTORY: u32 = 1 << 31;
const SYMLINK: u32 = 1 << 27;
const NAMED_PIPE: u32 = 1 << 25;
const SETUID: u32 = 1 << 23;
const SETGID: u32 = 1 << 22;
const STICKY: u32 = 1 << 20;

/// File types in a Unix mode.
const S_IFMT: u32 = 0o170_000;
const S_IFIFO: u32 = 0o010_000;
const S_IFSOCK: u32 = 0o140_000;

/// Files to send: a directory on disk, in-memory files, or both.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tree {
    pub root: Option<PathBuf>,
    /// In-memory files by relative path. Ignore patterns do not apply to them.
    pub texts: BTreeMap<String, Vec<u8>>,
}

/// Which part of a tree is wanted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileSelection {
    pub ignore: Ignore,
    /// Only what is at or below these paths, which may have wildcards; empty: all.
    pub paths: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum BuildFilesError {
    #[error("{path} cannot be read: {cause}; exclude it in .dockerignore if it is not needed")]
    Read { path: PathBuf, cause: io::Error },
    #[error(
        "the build context is larger than {} GiB (the limit was reached at {at}); use .dockerignore to exclude \
         files that the image does not need",
        proto_model::limits::BUILD_CONTEXT_MAX_BYTES >> 30
    )]
    TooLarge { at: String },
    /// BuildKit closed the stream.
    #[error("the Docker Engine stopped accepting the build context files")]
    Gone,
}

/// One walk through a tree.
struct Walk<'a> {
    tree: &'a Tree,
    ignore: &'a Ignore,
    sources: Sources,
    /// Directories whose entry is sent only once an entry inside them is.
    pending: Vec<Stat>,
    /// The first path seen for each hard-linked file, by device and inode.
    linked: BTreeMap<(u64, u64), String>,
    send: &'a mut dyn FnMut(Stat) -> Result<(), BuildFilesError>,
}

// === impl Tree ===

impl Tree {
    /// Calls `send` for each selected entry, sorted by name, parents before children.
    pub fn walk(
        &self,
        wanted: &FileSelection,
        send: &mut dyn FnMut(Stat) -> Result<(), BuildFilesError>,
    ) -> Result<(), BuildFilesError> {
        let (ignore, sources) = (&wanted.ignore, Sources::of(&self.on_disk(""), &wanted.paths));
        let mut walk = Walk { tree: self, ignore, sources, pending: Vec::new(), linked: BTreeMap::new(), send };
        walk.directory("")
    }

    /// The content of a file, in parts of at most `part` bytes.
    pub fn read(
        &self,
        path: &str,
        part: usize,
        send: &mut dyn FnMut(Vec<u8>) -> Result<(), BuildFilesError>,
    ) -> Result<(), BuildFilesError> {
        if let Some(text) = self.texts.get(path) {
            return text.chunks(part).try_for_each(|part| send(part.to_vec()));
        }
        let unreadable = |cause| self.unreadable(path, cause);
        if !fs::symlink_metadata(self.on_disk(path)).map_err(unreadable)?.is_file() {
            return Ok(());
        }
        let mut file = fs::File::open(self.on_disk(path)).map_err(unreadable)?;
        loop {
            let mut bytes = Vec::with_capacity(part);
            file.by_ref().take(part as u64).read_to_end(&mut bytes).map_err(unreadable)?;
            if bytes.is_empty() {
                return Ok(());
            }
            send(bytes)?;
        }
    }

    fn on_disk(&self, path: &str) -> PathBuf {
        self.root.as_deref().unwrap_or(Path::new("/nonexistent")).join(path)
    }

    fn unreadable(&self, path: &str, cause: io::Error) -> BuildFilesError {
        BuildFilesError::Read { path: self.on_disk(path), cause }
    }

    /// The names in a directory, including in-memory files.
    fn names(&self, inside: &str) -> Result<BTreeSet<String>, BuildFilesError> {
        let below = if inside.is_empty() { String::new() } else { format!("{inside}/") };
        let of_texts = self.texts.keys().filter_map(|path| path.strip_prefix(&below)?.split('/').next());
        let mut names: BTreeSet<String> = of_texts.map(str::to_owned).collect();
        if self.root.is_none() || !names.is_empty() && !self.on_disk(inside).is_dir() {
            return Ok(names);
        }
        let failed = |cause| self.unreadable(inside, cause);
        for entry in fs::read_dir(self.on_disk(inside)).map_err(failed)? {
            names.insert(entry.map_err(failed)?.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    }
}

// === impl Walk ===

impl Walk<'_> {
    fn directory(&mut self, inside: &str) -> Result<(), BuildFilesError> {
        let names = match self.tree.names(inside) {
            Err(BuildFilesError::Read { cause, .. }) if self.is_ignorable_error(inside, &cause) => return Ok(()),
            names => names?,
        };
        for name in names {
            let path = if inside.is_empty() { name } else { format!("{inside}/{name}") };
            self.entry(path)?;
        }
        Ok(())
    }

    /// What was only searched for wanted entries may be unreadable, and a running program may delete its files.
    fn is_ignorable_error(&self, path: &str, cause: &io::Error) -> bool {
        match cause.kind() {
            _ if path.is_empty() => false,
            io::ErrorKind::PermissionDenied => self.ignore.ignores(path) || !self.sources.contain(path),
            kind => kind == io::ErrorKind::NotFound,
        }
    }

    fn entry(&mut self, path: String) -> Result<(), BuildFilesError> {
        if let Some(text) = self.tree.texts.get(&path) {
            let size = i64::try_from(text.len()).unwrap_or(i64::MAX);
            // BuildKit keeps its copy of a file whose size and time are the same.
            let mod_time = i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_nanos()).unwrap_or_default();
            return self.tell(Stat { path, mode: 0o644, size, mod_time, ..Stat::default() });
        }
        let has_texts = self.tree.texts.keys().any(|text| text.strip_prefix(&path).is_some_and(|r| r.starts_with('/')));
        let is_wanted = self.sources.contain(&path) || self.sources.are_reached_through(&path);
        let is_ignored = self.ignore.ignores(&path);
        // Do not even stat ignored entries: they may be unreadable on purpose.
        let is_of_no_use = !is_wanted || is_ignored && !self.ignore.may_reinclude_inside(&path);
        if is_of_no_use && !has_texts {
            return Ok(());
        }
        let metadata = match fs::symlink_metadata(self.tree.on_disk(&path)) {
            Ok(metadata) => metadata,
            Err(_) if has_texts => return self.below(Stat { path, mode: DIRECTORY | 0o755, ..Stat::default() }),
            Err(_) if !is_ignored && path.contains(char::REPLACEMENT_CHARACTER) => {
                return Err(self.tree.unreadable(&path, io::Error::other("its name is not UTF-8")));
            }
            Err(cause) if self.is_ignorable_error(&path, &cause) => return Ok(()),
            Err(cause) => return Err(self.tree.unreadable(&path, cause)),
        };
        let is_told = is_wanted && !is_ignored;
        let xattrs = extended_attributes(&self.tree.on_disk(&path)).into_iter().collect();
        let stat = Stat { path, mode: mode(&metadata), mod_time: modified(&metadata), xattrs, ..Stat::default() };
        if metadata.is_dir() {
            if is_told {
                self.tell(stat.clone())?;
                return self.directory(&stat.path);
            }
            return self.below(stat);
        }
        if !is_told {
            return Ok(());
        }
        if metadata.is_symlink() {
            let target = fs::read_link(self.tree.on_disk(&stat.path));
            let target = target.map_err(|cause| self.tree.unreadable(&stat.path, cause))?;
            return self.tell(Stat { linkname: with_slashes(&target), ..stat });
        }
        if metadata.is_file() || matches!(attributes(&metadata).mode & S_IFMT, S_IFIFO | S_IFSOCK) {
            return self.file(stat, &metadata);
        }
        Ok(())
    }

    fn file(&mut self, stat: Stat, metadata: &Metadata) -> Result<(), BuildFilesError> {
        if let Some(identity) = attributes(metadata).hard_link {
            if let Some(first) = self.linked.get(&identity) {
                return self.tell(Stat { linkname: first.clone(), ..stat });
            }
            self.linked.insert(identity, stat.path.clone());
        }
        self.tell(Stat { size: i64::try_from(metadata.len()).unwrap_or(i64::MAX), ..stat })
    }

    /// Walks a directory, deferring its own entry until an entry inside it is sent.
    fn below(&mut self, directory: Stat) -> Result<(), BuildFilesError> {
        let (path, above) = (directory.path.clone(), self.pending.len());
        self.pending.push(directory);
        self.directory(&path)?;
        self.pending.truncate(above);
        Ok(())
    }

    fn tell(&mut self, stat: Stat) -> Result<(), BuildFilesError> {
        std::mem::take(&mut self.pending).into_iter().chain([stat]).try_for_each(&mut *self.send)
    }
}

fn mode(metadata: &Metadata) -> u32 {
    let mode = attributes(metadata).mode;
    let bit = |of: u32, means: u32| if mode & of == 0 { 0 } else { means };
    let kind = match metadata.file_type() {
        kind if kind.is_dir() => DIRECTORY,
        kind if kind.is_symlink() => SYMLINK,
        _ if mode & S_IFMT == S_IFIFO => NAMED_PIPE,
        _ => 0,
    };
    kind | mode & 0o777 | bit(0o4000, SETUID) | bit(0o2000, SETGID) | bit(0o1000, STICKY)
}

/// In nanoseconds.
fn modified(metadata: &Metadata) -> i64 {
    let attributes = attributes(metadata);
    attributes.mtime.saturating_mul(1_000_000_000).saturating_add(attributes.mtime_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    fn directory(files: &[(&str, &str)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        dir
    }

    fn stats(tree: &Tree, ignore: &str, paths: &[&str]) -> Vec<Stat> {
        let wanted = FileSelection {
            ignore: Ignore::parse(ignore).unwrap(),
            paths: paths.iter().map(|path| (*path).to_owned()).collect(),
        };
        let mut stats = Vec::new();
        tree.walk(&wanted, &mut |stat| {
            stats.push(stat);
            Ok(())
        })
        .unwrap();
        stats
    }

    fn names(dir: &tempfile::TempDir, ignore: &str, paths: &[&str]) -> String {
        let tree = Tree { root: Some(dir.path().to_owned()), ..Tree::default() };
        let names: Vec<String> = stats(&tree, ignore, paths).into_iter().map(|stat| stat.path).collect();
        names.join(" ")
    }

    #[test]
    fn what_is_wanted_comes_in_order_after_what_it_is_in() {
        let dir = directory(&[("a/b/x", ""), ("a/b/y.log", ""), ("a-b", ""), ("a.c", ""), ("top", "")]);
        for (ignore, paths, expect) in [
            ("", &[][..], "a a/b a/b/x a/b/y.log a-b a.c top"),
            ("**/*.log", &[], "a a/b a/b/x a-b a.c top"),
            ("*\n!a/b\na/b/*.log", &[], "a a/b a/b/x"),
            ("a", &[], "a-b a.c top"),
            ("", &["a/b/x", "top"], "a a/b a/b/x top"),
            ("", &["a"], "a a/b a/b/x a/b/y.log"),
            ("*", &["a"], ""),
            ("", &["nowhere"], ""),
        ] {
            let mut sorted: Vec<&str> = expect.split(' ').collect();
            sorted.sort_by_key(|path| path.split('/').map(str::to_owned).collect::<Vec<_>>());
            assert_eq!(names(&dir, ignore, paths), sorted.join(" "), "{ignore:?} {paths:?}");
        }
    }

    #[test]
    fn links_and_wildcards_select_what_they_lead_to() {
        let dir = directory(&[("real/x", ""), ("other", "")]);
        std::os::unix::fs::symlink("real", dir.path().join("link")).unwrap();
        assert_eq!(names(&dir, "", &["link/x"]), "link real real/x");
        std::os::unix::fs::symlink("../../other", dir.path().join("real/up.txt")).unwrap();
        std::os::unix::fs::symlink("/loop", dir.path().join("loop")).unwrap();
        assert_eq!(names(&dir, "", &["real/*.txt"]), "other real real/up.txt");
        assert_eq!(names(&dir, "", &["oth*", "loop/x"]), "loop other");
    }

    #[test]
    fn an_ignored_directory_is_not_even_read() {
        let dir = directory(&[("big/a", "")]);
        fs::set_permissions(dir.path().join("big"), fs::Permissions::from_mode(0o000)).unwrap();
        std::os::unix::fs::symlink("x", dir.path().join("fine")).unwrap();
        assert_eq!(names(&dir, "big", &[]), "fine");
        fs::set_permissions(dir.path().join("big"), fs::Permissions::from_mode(0o755)).unwrap();
    }

    #[test]
    fn kinds_modes_and_links_stay() {
        let dir = directory(&[("a", "123"), ("d/x", "")]);
        fs::set_permissions(dir.path().join("a"), fs::Permissions::from_mode(0o4755)).unwrap();
        fs::hard_link(dir.path().join("a"), dir.path().join("b")).unwrap();
        std::os::unix::fs::symlink("../nowhere", dir.path().join("c")).unwrap();
        let tree = Tree { root: Some(dir.path().to_owned()), ..Tree::default() };
        let seen: Vec<_> = stats(&tree, "", &[]).into_iter().map(|s| (s.path, s.mode, s.size, s.linkname)).collect();
        let expect = [
            ("a", SETUID | 0o755, 3, ""),
            ("b", SETUID | 0o755, 0, "a"),
            ("c", SYMLINK | 0o777, 0, "../nowhere"),
            ("d", DIRECTORY | 0o755, 0, ""),
            ("d/x", 0o644, 0, ""),
        ];
        assert_eq!(seen, expect.map(|(path, mode, size, link)| (path.to_owned(), mode, size, link.to_owned())));
    }

    #[test]
    fn texts_are_sent_whatever_is_ignored() {
        let dir = directory(&[("a/x", "")]);
        let texts = BTreeMap::from([(".texts/1/EOF".to_owned(), b"hello".to_vec())]);
        let tree = Tree { root: Some(dir.path().to_owned()), texts };
        let seen: Vec<String> = stats(&tree, "*", &["a"]).into_iter().map(|s| s.path).collect();
        assert_eq!(seen, [".texts", ".texts/1", ".texts/1/EOF"]);
        let mut parts = Vec::new();
        tree.read(".texts/1/EOF", 3, &mut |part| {
            parts.push(part);
            Ok(())
        })
        .unwrap();
        assert_eq!(parts, [b"hel".to_vec(), b"lo".to_vec()]);
    }
}
