//! The directory that a task's container has at `agent_postgres::settings::DIRECTORY`, and an operator's release.

use agent_postgres::Dir;
use agent_postgres::settings::{FILE, PASSWORD_FILE, Settings};
use proto::id::TaskId;
use proto::replication::{RELEASE_DIR, RELEASED_DIR, SyncDuty, SyncRole};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::files::Files;
use crate::task_paths::DATABASE_SETTINGS;

/// Has the name in Docker of the database's volume.
const VOLUME_FILE: &str = "volume";

/// It is on disk, so that a server starts after a reboot without a leader, and it is removed with its task.
#[derive(Debug, Clone)]
pub struct SettingsDir(pub PathBuf);

impl SettingsDir {
    pub fn of(files: &Files, task: TaskId) -> SettingsDir {
        SettingsDir(files.task_dir(task).join(DATABASE_SETTINGS))
    }

    pub fn exists(&self) -> bool {
        self.0.exists()
    }

    /// On the host, the directory above it admits only root.
    pub fn create(&self) -> io::Result<()> {
        fs::create_dir_all(&self.0).and_then(|()| fs::set_permissions(&self.0, Permissions::from_mode(0o755)))
    }

    /// Returns whether the file has changed. Blocks.
    pub fn write(&self, settings: &Settings) -> io::Result<bool> {
        let turn = File::open(&self.0)?;
        turn.lock()?;
        let dir = Dir::open(&self.0)?;
        if dir.read(FILE).is_ok_and(|present| present == settings.text.as_bytes()) {
            return Ok(false);
        }
        dir.write_as(FILE, settings.text.as_bytes(), dir.owner()?, 0o644).map(|()| true)
    }

    pub fn write_volume(&self, name: &str) -> io::Result<()> {
        let dir = Dir::open(&self.0)?;
        dir.write_as(VOLUME_FILE, name.as_bytes(), dir.owner()?, 0o644)
    }

    pub fn volume(&self) -> Option<String> {
        String::from_utf8(Dir::open(&self.0).and_then(|dir| dir.read(VOLUME_FILE)).ok()?).ok()
    }

    pub fn has_password(&self) -> bool {
        self.0.join(PASSWORD_FILE).exists()
    }

    /// It opens only the data of which this disk has a copy already. Blocks.
    pub fn write_password(&self, password: &[u8], owner: (u32, u32)) -> io::Result<()> {
        Dir::open(&self.0)?.write_as(PASSWORD_FILE, &[b"*:*:*:*:", password].concat(), owner, 0o600)
    }
}

/// Whether `ctl cluster release-commits` was run in the duty's round.
pub fn is_released(data_dir: &Path, duty: &SyncDuty) -> bool {
    let round = || fs::read_to_string(data_dir.join(RELEASE_DIR).join(&duty.volume));
    duty.role == SyncRole::Wait && round().is_ok_and(|round| round == duty.round.to_string())
}

/// Tells that command that it has had its effect.
pub fn confirm_release(data_dir: &Path, duty: &SyncDuty) -> io::Result<()> {
    let dir = data_dir.join(RELEASED_DIR);
    fs::create_dir_all(&dir).and_then(|()| fs::write(dir.join(&duty.volume), duty.round.to_string()))
}

/// For when the servers have ended the round. After a restore of the servers, its number may be used again.
pub fn forget_release(data_dir: &Path, duty: &SyncDuty) {
    for dir in [RELEASE_DIR, RELEASED_DIR] {
        let _ = fs::remove_file(data_dir.join(dir).join(&duty.volume));
    }
}

pub fn free_bytes(dir: &Path) -> u64 {
    rustix::fs::statvfs(dir).map_or(0, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> Result<T, String> {
    let done = tokio::task::spawn_blocking(work).await.map_err(io::Error::from).and_then(|done| done);
    done.map_err(|error| format!("cannot change the database's settings: {error}"))
}
