//! A volume on a node: either a project's named volume or a slot's anonymous volume.

use proto_model::id::{NodeId, ProjectName, ServiceKey, ServiceName, Slot};
use proto_model::revision::{Revision, Time, Uid, Wall};
use serde::{Deserialize, Serialize};

use super::is_default;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VolumeKey {
    pub project: ProjectName,
    /// The name in the manifest, or `SERVICE.SLOT:PATH` for an anonymous volume.
    pub name: String,
    pub node: NodeId,
}

impl VolumeKey {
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
    /// Its name in Docker.
    pub docker_name: String,
    /// Declared `external`: managed outside Wherry and never removed.
    pub external: bool,
    /// Its removal was asked for.
    pub removing: bool,
    /// Its services went on without it. It is kept, and ties nothing to its node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub abandoned: bool,
    /// It is being copied: no task may have it. The lock ends by itself, in case the operator's ctl has died.
    #[serde(default, skip_serializing_if = "is_default")]
    pub locked_until: Option<Time>,
    pub created_at: Wall,
    /// Last revision that changed it.
    pub modified: Revision,
}
