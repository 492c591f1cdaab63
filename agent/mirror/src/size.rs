//! Tells before a pass whether it will need much memory, so that callers can run few of those at once.
//!
//! That depends on the number of files. The amount of data matters little, because blocks grow with it.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Result};
use std::path::Path;
use std::sync::atomic::AtomicBool;

use crate::index::Index;
use crate::inode::{Inode, Stat};
use crate::pass::Source;
use crate::walk::walk;

const SMALL_PATHS: usize = 30_000;
const SMALL_PATH_BYTES: usize = 100 * SMALL_PATHS;
/// Holds the hashes of a terabyte.
const SMALL_INDEX_BYTES: u64 = 32 << 20;
/// Enough for `Index::count_paths`.
const START_BYTES: u64 = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Size {
    Small,
    Large,
}

impl Size {
    /// Of the index in a mirror's root or in a sender's state. `None` if there is none.
    pub fn of_saved(dir: &Path) -> Option<Self> {
        let files = fs::read_dir(dir).ok()?.flatten();
        let indexes = files.filter(|file| file.file_name().as_encoded_bytes().starts_with(b"index"));
        indexes.filter_map(|file| Self::of_index(&file.path()).ok()).max()
    }

    /// Lists the sources only until they prove to be large. Errors are left for the pass to report.
    pub fn of_sources(sources: &[Source], state: &Path) -> Self {
        if Self::of_saved(state) == Some(Self::Large) {
            return Self::Large;
        }
        let (mut paths, mut bytes, mut size) = (0, 0, Self::Small);
        let mut count = |path: &[u8], _: Stat| -> Result<()> {
            (paths, bytes) = (paths + 1, bytes + path.len());
            if paths <= SMALL_PATHS && bytes <= SMALL_PATH_BYTES {
                return Ok(());
            }
            size = Self::Large;
            Err(ErrorKind::FileTooLarge.into())
        };
        _ = sources.iter().try_for_each(|source| {
            let mut visit = |path: &[u8], stat| count(path, stat).map(|()| !source.excludes(path));
            walk(&Inode::dir(&source.dir)?, source.name.as_bytes(), &mut visit, &AtomicBool::new(false))
        });
        size
    }

    fn of_index(path: &Path) -> Result<Self> {
        let (file, mut start) = (File::open(path)?, Vec::new());
        (&file).take(START_BYTES).read_to_end(&mut start)?;
        let is_small = file.metadata()?.len() <= SMALL_INDEX_BYTES && Index::count_paths(&start)? <= SMALL_PATHS;
        Ok(if is_small { Self::Small } else { Self::Large })
    }
}
