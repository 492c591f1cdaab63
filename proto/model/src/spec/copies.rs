//! Which copies are made of a named volume: a standby copy on another node, and backups outside the cluster.

use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

use super::job::Cron;
use crate::id::ServiceName;

pub const STANDBY_EVERY_DEFAULT_MS: u64 = 60_000;
pub const STANDBY_EVERY_MS: RangeInclusive<u64> = 1_000..=86_400_000;
pub const MAX_PAUSE_DEFAULT_MS: u64 = 1_000;
pub const MAX_PAUSE_MS: RangeInclusive<u64> = 100..=60_000;
/// From an hour to 90 days.
pub const WAL_KEEP_MS: RangeInclusive<u64> = 3_600_000..=90 * 86_400_000;
pub const BACKUP_HOOK_DEFAULT_MS: u64 = 3_600_000;
/// Of `before`, and of `after`.
pub const BACKUP_HOOKS_MAX: usize = 16;
/// For one volume. Each file's path is compared with each of them.
pub const BACKUP_EXCLUDES_MAX: usize = 64;
const EXCLUDE_MAX_BYTES: usize = 1024;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct CopyPolicy {
    pub standby: Option<StandbyPolicy>,
    pub backup: Option<BackupPolicy>,
    /// How long the volume's writers may be paused for one copy; `None` means `MAX_PAUSE_DEFAULT_MS`.
    pub max_pause_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StandbyPolicy {
    pub every_ms: u64,
    /// An older copy is not promoted automatically; `None` means three intervals.
    pub max_age_ms: Option<u64>,
    /// A follower keeps the copy current, and a commit waits until the follower has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync: Option<SyncKind>,
}

/// The database whose replication keeps a standby copy in sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SyncKind {
    Postgres,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct BackupPolicy {
    pub schedule: Cron,
    /// The name of a backup target.
    pub target: String,
    pub keep: Retention,
    /// Run before the copy is taken. If one fails, so does the backup.
    pub before: Vec<BackupHook>,
    /// Run after the copy was taken or has failed, and before the upload.
    pub after: Vec<BackupHook>,
    /// Paths in the volume that are left out. See `is_path_in_volume`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exclude: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<RestoreTest>,
    /// PostgreSQL's write-ahead log is shipped too, and kept so that any moment of this period can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wal_keep_ms: Option<u64>,
}

/// When the newest snapshot is restored into a scratch directory, to prove that it can be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreTest {
    pub schedule: Cron,
    /// Runs on the restored data, in a container like its service's that has no network.
    pub check: Option<BackupHook>,
}

/// How many snapshots are kept, as in `restic forget`. If all are 0, all snapshots are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Retention {
    pub last: u32,
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
    pub yearly: u32,
}

/// A command that runs in a container of a service which mounts the volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupHook {
    pub service: ServiceName,
    pub command: Vec<String>,
    pub user: Option<String>,
    /// `None` means `BACKUP_HOOK_DEFAULT_MS`.
    pub timeout_ms: Option<u64>,
}

impl CopyPolicy {
    pub fn sync(&self) -> Option<SyncKind> {
        self.standby?.sync
    }

    pub fn needs_postgres(&self) -> bool {
        self.sync().is_some() || self.wal_keep_ms().is_some()
    }

    pub fn wal_keep_ms(&self) -> Option<u64> {
        self.backup.as_ref()?.wal_keep_ms
    }
}

impl BackupPolicy {
    /// All commands, with the check of a restore test.
    pub fn hooks(&self) -> impl Iterator<Item = &BackupHook> {
        self.before.iter().chain(&self.after).chain(self.test.iter().flat_map(|test| &test.check))
    }
}

impl StandbyPolicy {
    pub fn max_age_ms(&self) -> u64 {
        self.max_age_ms.unwrap_or(self.every_ms.saturating_mul(3))
    }
}

/// Whether `exclude` can have this: a relative path in its shortest form, and not what looks like a pattern.
pub fn is_path_in_volume(path: &str) -> bool {
    path.len() <= EXCLUDE_MAX_BYTES
        && !path.contains(['*', '?', '\0'])
        && path.split('/').all(|segment| !["", ".", ".."].contains(&segment))
}
