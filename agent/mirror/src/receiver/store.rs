//! The files of a mirror.
//!
//! | name | content |
//! |---|---|
//! | `data/` | the copy |
//! | `head` | the digest of the copy's index, and its stamp if it is whole |
//! | `commit` | the next `head`; while it exists, `data/` is between the two |
//! | `index-DIGEST` | an index |
//! | `stage/` | what the pass in progress has brought |

use std::fs::{self, File};
use std::io::{Result, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{OFlags, syncfs};

use crate::codec::{Encode, Hash, Record};
use crate::error::{Context, ensure, if_present};
use crate::index::{Id, Index};
use crate::inode::{Inode, create_private_dir, private_file};
use crate::pass::Stamp;
use crate::space::Budget;

pub const DATA: &str = "data";
pub const HEAD: &str = "head";
pub const COMMIT_MARK: &str = "commit";
pub const STAGE: &str = "stage";
/// Holds the disk space that the apply needs.
pub const BALLAST: &str = "stage/ballast";
/// Holds the inodes that the apply needs, on which metadata was tried out.
pub const PROBES: &str = "stage/probes";
pub const JOURNAL: &str = "stage/journal";
pub const JOURNAL_SLOTS: &str = "stage/journal-slots";
const TEMPORARY: &str = "temporary";
const INDEX_PREFIX: &str = "index-";

#[cfg(test)]
thread_local!(pub static STEPS_UNTIL_CRASH: std::cell::Cell<usize> = const { std::cell::Cell::new(usize::MAX) });

/// Marks a step at which tests crash the receiver. No destructor touches the disk, so unwinding is like a kill.
pub fn crash_point() {
    #[cfg(test)]
    if STEPS_UNTIL_CRASH.replace(STEPS_UNTIL_CRASH.get().wrapping_sub(1)) == 0 {
        std::panic::resume_unwind(Box::new("crash"));
    }
}

/// A new inode.
pub fn staged(id: Id) -> String {
    format!("{STAGE}/{id}")
}

/// A hard link to an inode of the copy, by which the apply finds it whichever of its paths exist.
pub fn pinned(id: Id) -> String {
    format!("{STAGE}/{id}.pin")
}

fn index_name(digest: Hash) -> String {
    format!("{INDEX_PREFIX}{:032x}", u128::from_be_bytes(digest))
}

/// What `head` or `commit` describes.
pub struct Version {
    pub index: Index,
    pub digest: Hash,
    /// `None` if the copy is not whole. Then the index lists the intact part, and `data/` may hold more.
    pub stamp: Option<Stamp>,
}

pub struct Store {
    pub root: PathBuf,
    pub dir: Inode,
    /// Opened before anything is written, because `syncfs` reports the write errors since then.
    file: File,
}

impl Store {
    pub fn open(root: &Path) -> Result<Self> {
        let dir = Inode::dir(root)?;
        Ok(Self { root: root.into(), file: dir.open(OFlags::RDONLY).cannot("open", root)?, dir })
    }

    pub fn data(&self) -> Result<Inode> {
        create_private_dir(&self.root.join(DATA))?;
        Inode::dir(&self.root.join(DATA))
    }

    /// The stamp of a mark, without its index.
    pub fn stamp(&self, mark: &str) -> Result<Option<Stamp>> {
        Ok(self.read_mark(mark)?.and_then(|(_, stamp)| stamp))
    }

    fn read_mark(&self, mark: &str) -> Result<Option<(Hash, Option<Stamp>)>> {
        let path = self.root.join(mark);
        let Some(bytes) = if_present(fs::read(&path)).cannot("read", &path)? else { return Ok(None) };
        let (mut d, _) = Record::open(&bytes).cannot("read", &path)?;
        let digest = d.array()?;
        Ok(Some((digest, if d.0.is_empty() { None } else { Some(d.stamp()?) })))
    }

    pub fn load(&self, mark: &str) -> Result<Option<Version>> {
        let Some((digest, stamp)) = self.read_mark(mark)? else { return Ok(None) };
        let path = self.root.join(index_name(digest));
        let (index, actual) = fs::read(&path).and_then(|bytes| Index::decode(&bytes)).cannot("read", &path)?;
        ensure(actual == digest, "the file index does not have the expected checksum").cannot("read", &path)?;
        Ok(Some(Version { index, digest, stamp }))
    }

    pub fn save_index(&self, index: &Record) -> Result<()> {
        Budget::new(&self.root).spend(index.bytes.len() as u64)?;
        self.replace(&index_name(index.digest), index)
    }

    pub fn save_mark(&self, mark: &str, version: &Version) -> Result<()> {
        let record = Record::new(|out| {
            out.extend(version.digest);
            if let Some(stamp) = &version.stamp {
                out.stamp(stamp);
            }
        });
        self.replace(mark, &record)
    }

    fn replace(&self, name: &str, record: &Record) -> Result<()> {
        let mut file = private_file(&self.root.join(TEMPORARY), OFlags::TRUNC)?;
        file.write_all(&record.bytes).and_then(|()| file.sync_all()).cannot("write", self.root.join(name))?;
        self.rename(TEMPORARY, name)
    }

    pub fn rename(&self, from: &str, to: &str) -> Result<()> {
        crash_point();
        fs::rename(self.root.join(from), self.root.join(to)).cannot("write", self.root.join(to))?;
        crash_point();
        self.sync_marks()
    }

    pub fn remove(&self, name: &str) -> Result<()> {
        crash_point();
        self.dir.remove(name).cannot("remove", self.root.join(name))
    }

    pub fn sync_marks(&self) -> Result<()> {
        self.file.sync_all().cannot("sync", &self.root)
    }

    pub fn sync_everything(&self) -> Result<()> {
        crash_point();
        syncfs(&self.file).cannot("sync", &self.root)
    }

    /// Removes what `head` does not need, unless a commit is still to be applied.
    pub fn sweep(&self) -> Result<()> {
        if if_present(self.dir.below(COMMIT_MARK))?.is_some() {
            return Ok(());
        }
        // A commit mark must not come back after a power cut, when its stage is gone.
        self.sync_marks()?;
        let head = if_present(fs::read(self.root.join(HEAD))).cannot("read", self.root.join(HEAD))?;
        let needed = head.map(|bytes| Record::open(&bytes)?.0.array().map(index_name)).transpose()?;
        for file in fs::read_dir(&self.root).cannot("list", &self.root)? {
            let name = file?.file_name();
            if name.as_bytes().starts_with(INDEX_PREFIX.as_bytes()) && name.to_str() != needed.as_deref() {
                self.remove(&name.to_string_lossy())?;
            }
        }
        self.remove(TEMPORARY)?;
        self.remove(STAGE)
    }
}
