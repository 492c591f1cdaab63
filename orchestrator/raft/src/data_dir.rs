//! The data directory, and the lock that keeps other processes out of it.
//!
//! Opened by `opening`; held by everything that has files open there.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::oneshot;

use super::error::RaftError;
use crate::disk;

pub(super) const LOCK_FILE: &str = "lock";

/// A data directory that this process alone uses.
#[derive(Debug)]
pub(super) struct DataDir {
    pub(super) path: PathBuf,
    /// Released by the system when the last descriptor goes, however the process ends.
    _lock: File,
}

/// Shared by everything with open files. Dropping the last reference unlocks the directory and signals shutdown.
#[derive(Debug)]
pub(super) struct DirectoryLock {
    _dir: DataDir,
    _closed: oneshot::Sender<()>,
}

impl DataDir {
    /// Shares the lock; the receiver resolves when nobody holds it any more.
    pub(super) fn share(self) -> (Arc<DirectoryLock>, oneshot::Receiver<()>) {
        let (closed, on_close) = oneshot::channel();
        (Arc::new(DirectoryLock { _dir: self, _closed: closed }), on_close)
    }

    /// Creates the directory if needed and locks it.
    pub(super) fn claim(path: &Path) -> Result<DataDir, RaftError> {
        disk::create_private_dir(path).map_err(RaftError::io("create", path))?;
        let lock_path = path.join(LOCK_FILE);
        let lock = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&lock_path)
            .map_err(RaftError::io("open", &lock_path))?;
        match lock.try_lock() {
            Ok(()) => Ok(DataDir { path: path.to_owned(), _lock: lock }),
            Err(fs::TryLockError::WouldBlock) => Err(RaftError::InUse { dir: path.to_owned() }),
            Err(fs::TryLockError::Error(source)) => Err(RaftError::Io { action: "lock", path: lock_path, source }),
        }
    }

    pub(super) fn log_dir(&self) -> PathBuf {
        self.path.join("raft")
    }

    pub(super) fn snapshot_dir(&self) -> PathBuf {
        self.path.join("snapshots")
    }
}
