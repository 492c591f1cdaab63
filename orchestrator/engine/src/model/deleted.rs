//! A volume that was deleted, and whose data its node keeps for a while under another name.
//!
//! Its time runs in cluster time, which neither jumps nor advances without a leader. A restored State has an earlier
//! cluster time, so nothing expires early. The other name has the deletion's revision, and is never used again.

use proto_model::id::{NodeId, ProjectName, Slot};
use proto_model::revision::{Revision, Time, Wall};
use serde::{Deserialize, Serialize};

use super::is_default;
use super::volume::{Volume, VolumeKey};

const HOUR_MS: u64 = 3_600_000;
pub const KEEP_DELETED_DEFAULT_MS: u64 = 48 * HOUR_MS;
pub const KEEP_DELETED_MAX_MS: u64 = 30 * 24 * HOUR_MS;
/// The deleted volumes that one project keeps. Its newest deletion is kept whole, however large it is.
pub const DELETED_VOLUMES_MAX: usize = 50;
/// A longer name is shortened in `kept_as`, which is the name of a directory.
pub const STEM_MAX_BYTES: usize = 200;
/// A volume that is being recovered does not expire for so long.
pub const RECOVERY_MS: u64 = HOUR_MS;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeletedVolume {
    /// The name in Docker of the volume that has the data.
    pub kept_as: String,
    pub was: FormerVolume,
    /// The same for the volumes that were deleted together.
    pub deletion: Revision,
    pub deleted_at: Wall,
    pub phase: DeletedPhase,
    /// When older ones were purged to make room for this one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub displaced_at: Option<Time>,
    /// The record to make when its node reports it back in place, so that a recovery needs no leader to finish it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub returns_as: Option<FormerVolume>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeletedPhase {
    /// Its node has not reported that it has set the data aside. The time begins then.
    Pending {
        keep_ms: u64,
    },
    Kept {
        until: Time,
    },
    /// Its node is asked to destroy it.
    Purging,
    /// Docker has refused that. It stays until an admin removes it, so that no purge waits for its chance.
    Refused,
}

/// What a recovery restores of a volume's record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerVolume {
    pub key: VolumeKey,
    pub docker_name: String,
    pub abandoned: bool,
    pub is_primary: bool,
    pub last_slot: Option<Slot>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SetAsideChange {
    Configure {
        keep_deleted_ms: u64,
    },
    /// The leader is about to carry out `copies::recover::steps` for this volume.
    Recover {
        project: ProjectName,
        docker_name: String,
        node: NodeId,
    },
    /// These are in place, and have replaced no copy that was in use.
    Recovered {
        volumes: Vec<FormerVolume>,
    },
}

impl DeletedVolume {
    pub fn node(&self) -> NodeId {
        self.was.key.node
    }

    pub fn project(&self) -> &ProjectName {
        &self.was.key.project
    }

    /// The same for the volumes that return and expire together. A copy that was abandoned is on its own.
    pub fn whole(&self) -> Option<(&ProjectName, Revision)> {
        (!self.was.abandoned && self.phase != DeletedPhase::Purging).then(|| (self.project(), self.deletion))
    }

    pub fn until(&self) -> Option<Time> {
        match self.phase {
            DeletedPhase::Kept { until } => Some(until),
            _ => None,
        }
    }

    pub fn is_pending(&self) -> bool {
        matches!(self.phase, DeletedPhase::Pending { .. })
    }

    pub fn is_recoverable(&self) -> bool {
        matches!(self.phase, DeletedPhase::Kept { .. } | DeletedPhase::Refused)
    }
}

impl From<&Volume> for FormerVolume {
    fn from(volume: &Volume) -> FormerVolume {
        let Volume { key, docker_name, abandoned, is_primary, last_slot, .. } = volume.clone();
        FormerVolume { key, docker_name, abandoned, is_primary, last_slot }
    }
}
