//! Keeps copies out of the disk space that is reserved for the services.

use std::io::{Error, ErrorKind, Result};
use std::path::{Path, PathBuf};

use crate::error::{Context, if_present};

const RESERVE_PERCENT: u64 = 5;
const MAX_RESERVE_BYTES: u64 = 1 << 30;
/// Others write too, so the free space is measured again after this much.
const CREDIT_BYTES: u64 = 1 << 20;
/// The unit in which file systems allocate.
pub const PAGE_BYTES: u64 = 4096;

/// The bytes that may still be written on the file system of `path` before its reserve for the services is touched.
/// The reserve is 5 %, and at most 1 GiB. The path need not exist yet.
pub fn spare_bytes(path: &Path) -> Result<u64> {
    let nearest = path.ancestors().find_map(|dir| if_present(rustix::fs::statvfs(dir)).transpose());
    let disk = nearest.unwrap_or(Err(ErrorKind::NotFound.into())).cannot("measure the free space of", path)?;
    let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / 100 * RESERVE_PERCENT).min(MAX_RESERVE_BYTES);
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize).saturating_sub(reserve))
}

pub struct Budget {
    dir: PathBuf,
    credit: u64,
}

impl Budget {
    pub fn new(dir: &Path) -> Self {
        Self { dir: dir.into(), credit: 0 }
    }

    /// Is called before `bytes` are written.
    pub fn spend(&mut self, bytes: u64) -> Result<()> {
        let bytes = bytes.next_multiple_of(PAGE_BYTES);
        if bytes > self.credit {
            self.credit = spare_bytes(&self.dir)?.min(bytes.max(CREDIT_BYTES));
        }
        self.credit = self.credit.checked_sub(bytes).ok_or_else(|| {
            let text = format!("the disk that holds {} is too full for the copy; free some space", self.dir.display());
            Error::new(ErrorKind::StorageFull, text)
        })?;
        Ok(())
    }
}
