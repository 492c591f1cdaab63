//! Describes trees without the code under test, and edits them at random.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::hash::{DefaultHasher, Hasher};
use std::io::Result;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{self as sys, FileType, Mode, XattrFlags};

/// One line for each path.
pub type Tree = BTreeSet<String>;

pub fn tree(roots: impl Iterator<Item = PathBuf>) -> Tree {
    let mut lines = Tree::new();
    for root in roots {
        let mut first_names = HashMap::new();
        for path in paths(&root) {
            let (m, name) = (path.symlink_metadata().unwrap(), path.strip_prefix(root.parent().unwrap()).unwrap());
            let first_name = first_names.entry(m.ino()).or_insert(name.to_owned());
            let mut content = DefaultHasher::new();
            if m.is_file() {
                content.write(&fs::read(&path).unwrap());
            }
            let stat = (m.mode(), m.uid(), m.gid(), m.mtime(), m.mtime_nsec(), m.rdev(), m.nlink());
            lines.insert(format!(
                "{:?}",
                (name, first_name, stat, content.finish(), path.read_link().ok(), xattrs(&path))
            ));
        }
    }
    lines
}

fn paths(path: &Path) -> BTreeSet<PathBuf> {
    let mut all = BTreeSet::from([path.to_owned()]);
    if path.symlink_metadata().unwrap().is_dir() {
        all.extend(fs::read_dir(path).unwrap().flat_map(|entry| paths(&entry.unwrap().path())));
    }
    all
}

fn xattrs(path: &Path) -> BTreeSet<(Vec<u8>, Vec<u8>)> {
    let (mut names, mut value) = ([0; 1024], [0; 1024]);
    let len = sys::llistxattr(path, &mut names).unwrap();
    let with_value = |name: &[u8]| {
        let len = sys::lgetxattr(path, name, &mut value).unwrap();
        (name.to_vec(), value[..len].to_vec())
    };
    names[..len].split(|&byte| byte == 0).filter(|name| !name.is_empty()).map(with_value).collect()
}

pub fn write_at(path: &Path, offset: u64, bytes: &[u8]) {
    File::options().write(true).open(path).unwrap().write_all_at(bytes, offset).unwrap();
}

pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (self.0 >> 33) as usize % limit
    }

    /// Often at the edge of a block.
    fn size(&mut self) -> usize {
        self.below(5) * 16384 + [0, 1, 16383, self.below(16384)][self.below(4)]
    }

    fn bytes(&mut self) -> Vec<u8> {
        // Few values make blocks become zeros, and change back to what they were.
        vec![self.below(3) as u8; self.size()]
    }

    pub fn edit(&mut self, root: &Path, count: usize) {
        // Some edits are impossible, such as moving a directory into itself.
        (0..count).for_each(|_| _ = self.try_edit(root));
    }

    fn try_edit(&mut self, root: &Path) -> Result<()> {
        let all = Vec::from_iter(paths(root));
        let dirs: Vec<_> = all.iter().filter(|path| path.is_dir()).collect();
        let name: &[u8] = [&b"x"[..], b"x.y", b"y", b"\xff\n", b"z"][self.below(5)];
        let (old, new) = (&all[self.below(all.len())], dirs[self.below(dirs.len())].join(OsStr::from_bytes(name)));
        let open = || File::options().write(true).open(old);
        match self.below(26) {
            0..=3 => File::create_new(new)?.write_all_at(&self.bytes(), 0),
            4 | 5 => fs::create_dir(new),
            6 => symlink(format!("nowhere/{}", self.below(2)), new),
            7 => Ok(sys::mknodat(sys::CWD, new, FileType::Fifo, Mode::RUSR, 0)?),
            8 => fs::hard_link(old, new),
            9 | 10 => fs::rename(old, new),
            11 => Ok(sys::renameat_with(sys::CWD, old, sys::CWD, new, sys::RenameFlags::EXCHANGE)?),
            12 | 13 if old != root => fs::remove_file(old).or_else(|_| fs::remove_dir_all(old)),
            14 => lchown(old, Some(self.below(3) as u32), Some(self.below(3) as u32)),
            15 => fs::set_permissions(old, Permissions::from_mode(self.below(0o10000) as u32)),
            16 => Ok(sys::lsetxattr(old, "trusted.x", name, XattrFlags::empty())?),
            17 => Ok(sys::lremovexattr(old, "trusted.x")?),
            18..=20 if old.is_file() => open()?.set_len(self.size() as u64),
            _ if old.is_file() => open()?.write_all_at(&self.bytes(), self.size() as u64),
            _ => Ok(()),
        }
    }
}
