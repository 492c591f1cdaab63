//! The cluster's record of one copy of some data: a named volume, a slot's anonymous volume, or a host path.
//!
//! The identity of a copy is `docker_name` on its node. The key is only what operators call it, and follows the
//! manifest. A record says what was decided about a copy; whether it exists is in the node's inventory.

use proto_model::id::{NodeId, ProjectName, ServiceKey, ServiceName, Slot};
use proto_model::inventory::is_path;
use proto_model::revision::{Epoch, Revision, Time, Uid, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use super::copies::{CopyKind, CopyLog};
use super::is_default;
use super::sync::{Follower, SyncPhase, SyncRecord};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeKey {
    pub project: ProjectName,
    /// The name in the manifest; `SERVICE.SLOT:PATH` for an anonymous volume; a host path; or `@NAME` with the name in
    /// Docker, if the manifest has no name for it.
    pub name: String,
    pub node: NodeId,
}

impl VolumeKey {
    /// The key of data that the manifest has no name for.
    pub fn unnamed(project: &ProjectName, name: &str, node: NodeId) -> VolumeKey {
        let name = if is_path(name) { name.to_owned() } else { format!("@{name}") };
        VolumeKey { project: project.clone(), name, node }
    }

    /// The name of the data, if the key is one of `unnamed`.
    pub fn data_name(&self) -> Option<&str> {
        self.name.strip_prefix('@').or(Some(self.name.as_str()).filter(|name| is_path(name)))
    }

    /// What operators call it.
    pub fn title(&self) -> String {
        title(&self.project, &self.name)
    }

    /// The name prefix of a slot's anonymous volumes. Manifest names cannot contain a colon, so they never collide.
    pub fn prefix(service: &ServiceName, slot: Slot) -> String {
        format!("{service}.{slot}:")
    }

    /// The key of a slot's anonymous volume mounted at `path`.
    pub fn of_slot(service: &ServiceKey, slot: Slot, path: &str, node: NodeId) -> VolumeKey {
        let name = format!("{}{path}", VolumeKey::prefix(&service.service, slot));
        VolumeKey { project: service.project.clone(), name, node }
    }

    /// The service, slot and mount path of an anonymous volume; `None` for a named one.
    pub fn slot(&self) -> Option<(ServiceKey, Slot, &str)> {
        let (of, path) = self.name.split_once(':')?;
        let (service, slot) = of.rsplit_once('.')?;
        let service = ServiceKey { project: self.project.clone(), service: service.parse().ok()? };
        Some((service, Slot(slot.parse().ok()?), path))
    }
}

/// A volume. It outlives its project unless its removal is asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Volume {
    pub key: VolumeKey,
    pub uid: Uid,
    /// Its name in Docker, or the host path.
    pub docker_name: String,
    /// Declared `external`: managed outside Wherry and never removed.
    pub external: bool,
    /// Its removal was asked for.
    pub removing: bool,
    /// Its services went on without it. It is kept, and ties nothing to its node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub abandoned: bool,
    /// When it was last abandoned. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub abandoned_at: Option<Wall>,
    /// It is being copied: no task may have it. The lock ends by itself, in case the operator's ctl has died.
    #[serde(default, skip_serializing_if = "is_default")]
    pub locked_until: Option<Time>,
    /// Its node has not had it yet, and may create it. Otherwise a task never starts without it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_new: bool,
    /// Its node has reported it with labels.
    #[serde(default, skip_serializing_if = "is_default")]
    pub labelled: bool,
    /// Of a host path: the `Found::directory_id` that it had when it was last reported with files.
    #[serde(default, skip_serializing_if = "is_default")]
    pub directory_id: u64,
    /// Docker refused to remove it, and the removal is not tried again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub removal_refused: bool,
    /// Of a service with a copy on each of several nodes: the slot that had this one last. After scaling down, the copies
    /// of the remaining slots count.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_slot: Option<Slot>,
    /// The copy of the services that have only one. A global service may mount the same name on all other nodes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_primary: bool,
    /// Changes when its content is replaced: by a restore, a promotion or `ctl volume use`. See `content_id`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub content: Uid,
    #[serde(default, skip_serializing_if = "is_default")]
    pub standby: Box<CopyLog>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub backups: Box<CopyLog>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub restore_tests: Box<CopyLog>,
    /// Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wal: Box<super::wal::WalLog>,
    /// Of a volume with backups: its data was restored, or is older than this record. So it has not started empty.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_inherited_data: bool,
    /// Its data came from elsewhere, and no operator has asked for a backup of it since. It may still be waiting to be
    /// scrubbed, so its snapshots seed no previews. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_unconfirmed: bool,
    /// It was recovered for a project that has not been applied again yet, and has a holder. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub awaits_project: bool,
    /// The epoch in which an operator has last confirmed its data. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub confirmed_in: Epoch,
    /// The id of an earlier project's snapshot, if an admin has restored its content from one. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restored_from: String,
    /// The highest mark that its node has reported for this content; see `copies::reverted`. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mark: u64,
    /// Its node has older data than it had, and no operator has chosen how to go on. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_reverted: bool,
    /// With `is_reverted`: its mark proves nothing, but its files may have been put back. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_in_doubt: bool,
    /// Set while it is to have a follower, and until its database has been released. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub sync: Option<Box<SyncRecord>>,
    pub created_at: Wall,
    /// Last revision that changed it.
    pub modified: Revision,
}

impl Volume {
    pub fn copy_log(&self, kind: CopyKind) -> &CopyLog {
        match kind {
            CopyKind::Standby => &self.standby,
            CopyKind::Backup => &self.backups,
            CopyKind::RestoreTest => &self.restore_tests,
        }
    }

    pub fn sync_phase(&self) -> SyncPhase {
        self.sync.as_ref().map_or(SyncPhase::Alone, |record| record.phase)
    }

    pub fn follower(&self) -> Option<&Follower> {
        self.sync.as_ref()?.follower.as_ref()
    }

    /// Identifies what it holds. Writes and moves do not change that.
    pub fn content_id(&self) -> Uid {
        self.uid.max(self.content)
    }

    /// Whether the last good copy of this kind holds content that has been replaced since.
    pub fn is_outdated(&self, kind: CopyKind) -> bool {
        let log = self.copy_log(kind);
        log.last_good.is_some() && log.content != self.content
    }

    pub fn is_path(&self) -> bool {
        is_path(&self.docker_name)
    }

    /// The records of external volumes and host paths only say where somebody else's data is.
    pub fn is_own(&self) -> bool {
        !self.external && !self.is_path()
    }

    /// Whether tasks are meant to use this copy.
    pub fn is_live(&self) -> bool {
        !self.abandoned && !self.removing
    }
}

/// `PROJECT/NAME`, or `PROJECT:/PATH` for a host path.
pub fn title(project: &ProjectName, name: &str) -> String {
    format!("{project}{}{name}", if is_path(name) { ':' } else { '/' })
}

/// What an admin has allowed for all copies of a volume or host path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct VolumeGrants {
    /// The owner, while `projects` has any. Those may have records too, so the records no longer tell.
    #[serde(default, skip_serializing_if = "is_default")]
    pub owner: Option<ProjectName>,
    /// Projects that may mount it although it is not theirs.
    pub projects: BTreeSet<ProjectName>,
    /// Names of foreign containers that may write to it beside tasks.
    pub writers: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Grantee {
    Project(ProjectName),
    Writer(String),
}
