//! What the cluster remembers of standby copies and backups: when, where and how large, and never the data.

use proto_model::compat::versions::{CONTENTS, LAST_DAY, OWN_SNAPSHOTS, REVERTED_NODES, SCHEDULES};
use proto_model::id::{BlobDigest, NodeId, ProjectName};
use proto_model::revision::{Revision, Time, Uid, Wall};
use proto_model::spec::{Cron, Retention};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The outcomes of one kind of copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CopyLog {
    pub last_good: Option<GoodCopy>,
    /// Set while the latest attempt has failed.
    pub failure: Option<CopyFailure>,
    /// A promotion or move has begun to install the standby copy, so its node may no longer have it. The record stays,
    /// because a promotion can be repeated.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub is_used_up: bool,
    /// The `Volume::content` that `last_good` holds.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub content: Uid,
    /// The standby copy's node has reported that it lacks the copy. The record stays, as a disk may only be unmounted.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub is_missing: bool,
    /// The standby copy has data that the volume lost when it was reverted, so no pass may overwrite it. Since State
    /// version 13.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub is_newer: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GoodCopy {
    pub place: CopyPlace,
    /// The moment whose data it has, on both clocks.
    pub taken: Time,
    pub taken_at: Wall,
    pub bytes: u64,
    pub pause_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum CopyPlace {
    Mirror(Mirror),
    /// The name of a backup target.
    Target(String),
}

/// A directory of an agent with a copy of some volumes, all from one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mirror {
    pub node: NodeId,
    pub name: String,
    /// The revision at which the copy was begun.
    pub generation: Revision,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CopyFailure {
    pub cause: String,
    pub at: Time,
    pub in_a_row: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyKind {
    Standby,
    Backup,
    /// Its `GoodCopy` tells when the test passed or found the snapshot empty, and the size of the snapshot.
    RestoreTest,
}

/// A restic repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BackupTarget {
    /// Without a password, for display.
    pub location: String,
    /// A sealed blob with the whole location, the password and the keys.
    pub repository: BlobDigest,
    /// The projects that may use it. Empty means all.
    pub projects: BTreeSet<ProjectName>,
    /// When the cluster's state is saved there.
    pub state_schedule: Option<Cron>,
    pub state_keep: Retention,
    pub state_backups: CopyLog,
    pub created_at: Wall,
}

/// Records of one project on one node. Their keys may change meanwhile, so they are named as in Docker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeSet {
    pub project: ProjectName,
    pub node: NodeId,
    pub volumes: Vec<(String, Uid)>,
    /// The `Volume::content` of those whose content has ever been replaced, from before the work on them began.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub contents: BTreeMap<String, Uid>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum CopyChange {
    PutTarget {
        name: String,
        target: Box<BackupTarget>,
        replace: bool,
    },
    RemoveTarget {
        name: String,
    },
    /// Lets `keep` delete the snapshots from before the cluster was restored.
    AdoptSnapshots,
    /// From the leader, as are the following. `warnings` become events.
    Copied {
        set: VolumeSet,
        kind: CopyKind,
        outcome: Result<GoodCopy, String>,
        warnings: Vec<String>,
    },
    StateSaved {
        target: String,
        outcome: Result<GoodCopy, String>,
        warnings: Vec<String>,
    },
    /// The standby copy is no longer wanted.
    DropStandby {
        set: VolumeSet,
    },
    /// Stops the volumes' tasks. With `prolong`, it is refused unless they have been locked all along.
    Lock {
        set: VolumeSet,
        prolong: bool,
    },
    Unlock {
        set: VolumeSet,
    },
    /// The mirror has been installed on its node, and tasks use it from now on.
    Switch {
        set: VolumeSet,
        to: Mirror,
        cause: SwitchCause,
        /// The new volumes that keep what that node had under these names.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        previous: Vec<String>,
    },
    /// Their standby copy is about to be installed.
    UseUpStandby {
        set: VolumeSet,
    },
    /// Their content is about to be replaced where they are. It is said beforehand, since nobody may hear the outcome.
    Replace {
        set: VolumeSet,
        /// The new content comes from their own backups. If those have the present content too, no backup is due ahead
        /// of the schedule: after a failed restore, it would make the unwanted data the newest snapshot.
        #[serde(default, skip_serializing_if = "super::is_default")]
        is_from_backups: bool,
    },
    /// The replacement that gave them the content `announced` has certainly not happened, so they still have the
    /// `contents` of the set. It is ignored for a volume that has been replaced again.
    KeepContent {
        set: VolumeSet,
        announced: Uid,
    },
    /// What the mirror's node has reported. It is ignored if the volumes have a newer standby copy by now.
    StandbyReported {
        set: VolumeSet,
        mirror: Mirror,
        is_missing: bool,
    },
    /// An operator has asked for a backup of the `contents` of the set, and so vouches for them.
    ConfirmContent {
        set: VolumeSet,
    },
    /// An admin has restored this snapshot of an earlier project into them.
    RestoredFrom {
        set: VolumeSet,
        snapshot: String,
    },
    /// Their node has reported these marks, by the names in Docker.
    Marked {
        set: VolumeSet,
        marks: BTreeMap<String, u64>,
    },
    /// Their node has older data than it had. `newer` is their standby copy, if that has some of what they have lost.
    Reverted {
        set: VolumeSet,
        newer: Option<Mirror>,
    },
    /// Their directories were replaced from outside, perhaps with older data.
    Doubted {
        set: VolumeSet,
    },
    /// Their newer standby copy has become the volumes `previous` on its node. There are none if the copy is lost.
    StandbySetAside {
        set: VolumeSet,
        previous: Vec<String>,
    },
    /// About the write-ahead log of the set's one volume. It is ignored if the content has been replaced since.
    Wal {
        set: VolumeSet,
        change: super::wal::WalChange,
    },
    /// A step for the one volume of the set. It is refused unless `round` is still that of its record.
    Sync {
        set: VolumeSet,
        round: u64,
        step: super::sync::SyncStep,
    },
    /// A standby copy that State had forgotten has become the volumes `previous` on `node`.
    ForgottenSetAside {
        node: NodeId,
        project: Option<ProjectName>,
        previous: Vec<String>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SwitchCause {
    Move,
    Promotion,
    /// From a snapshot of these volumes.
    Restore,
    /// From a snapshot of other volumes, or of another cluster.
    Import,
}

impl CopyChange {
    /// Whether it only records the outcome of comparing marks.
    pub fn is_comparison(&self) -> bool {
        matches!(self, CopyChange::Marked { .. } | CopyChange::Reverted { .. } | CopyChange::Doubted { .. })
    }

    /// The oldest version of State that has this change.
    pub fn version(&self) -> u32 {
        match self {
            CopyChange::Copied { kind: CopyKind::RestoreTest, .. }
            | CopyChange::Switch { cause: SwitchCause::Import, .. }
            | CopyChange::AdoptSnapshots
            | CopyChange::Replace { .. }
            | CopyChange::KeepContent { .. }
            | CopyChange::StandbyReported { .. } => CONTENTS,
            CopyChange::Wal { .. } => proto_model::compat::versions::WAL_ARCHIVE,
            CopyChange::ConfirmContent { .. } | CopyChange::RestoredFrom { .. } => OWN_SNAPSHOTS,
            CopyChange::Marked { .. }
            | CopyChange::Reverted { .. }
            | CopyChange::Doubted { .. }
            | CopyChange::StandbySetAside { .. }
            | CopyChange::ForgottenSetAside { .. } => REVERTED_NODES,
            CopyChange::Sync { .. } => proto_model::compat::versions::SYNC_STANDBY,
            CopyChange::PutTarget { target, .. } if target.state_schedule.iter().any(Cron::has_last_day) => LAST_DAY,
            // A set has `contents` only if State has them.
            _ => SCHEDULES,
        }
    }
}

impl CopyLog {
    pub fn mirror(&self) -> Option<&Mirror> {
        match &self.last_good.as_ref()?.place {
            CopyPlace::Mirror(mirror) => Some(mirror),
            CopyPlace::Target(_) => None,
        }
    }

    /// The same, unless its node lacks it.
    pub fn present_mirror(&self) -> Option<&Mirror> {
        self.mirror().filter(|_| !self.is_missing)
    }
}

impl Mirror {
    /// Whether both are one directory, of whatever generation.
    pub fn is_at(&self, other: &Mirror) -> bool {
        (self.node, &self.name) == (other.node, &other.name)
    }
}

impl GoodCopy {
    /// Whether it is a snapshot without a file that has any data. The size tells that for those of every version.
    pub fn is_empty_snapshot(&self) -> bool {
        self.bytes == 0 && matches!(self.place, CopyPlace::Target(_))
    }

    /// Cluster time stands still without a leader, and wall time may be set back, so the larger age counts.
    pub fn age_ms(&self, now: Time, wall: Wall) -> u64 {
        now.since_ms(self.taken).max(wall.0.saturating_sub(self.taken_at.0))
    }
}

impl CopyKind {
    pub const ALL: [CopyKind; 3] = [CopyKind::Standby, CopyKind::Backup, CopyKind::RestoreTest];

    pub fn as_str(self) -> &'static str {
        match self {
            CopyKind::Standby => "standby",
            CopyKind::Backup => "backup",
            CopyKind::RestoreTest => "restore-test",
        }
    }
}
