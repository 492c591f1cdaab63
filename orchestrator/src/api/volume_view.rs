//! A volume or host path as the API shows it: its record, joined with its node's inventory.

use proto::id::{NodeId, ProjectName};
use proto::inventory::Found;
use proto::revision::Wall;
use proto::states::VolumeState;
use proto::v1;
use std::collections::BTreeSet;

use super::schedule_views::copy_status;
use crate::engine::State;
use crate::engine::model::Volume;
use crate::engine::model::copies::CopyKind;
use crate::engine::model::deleted::DeletedVolume;
use crate::explain::{copies, set_aside};

pub(super) fn volume_view(state: &State, volume: &Volume, wall: Wall) -> v1::Volume {
    let (key, slot) = (&volume.key, volume.key.slot());
    let tasks = Vec::from_iter(state.tasks_using(volume));
    let word = match (volume.removing, tasks.is_empty()) {
        (true, _) => VolumeState::Removing,
        _ if volume.locked_until.is_some() => VolumeState::Locked,
        _ if state.is_missing(volume) && !volume.abandoned => VolumeState::Missing,
        _ if volume.abandoned => VolumeState::Abandoned,
        _ if volume.is_reverted => VolumeState::Reverted,
        (false, false) => VolumeState::InUse,
        (false, true) => VolumeState::Idle,
    };
    let services: BTreeSet<String> = tasks.iter().map(|task| task.service.to_string()).collect();
    v1::Volume {
        project: key.project.to_string(),
        name: key.name.clone(),
        state: word.to_string(),
        created_at_unix_ms: volume.created_at.0,
        content: volume.content_id().to_string(),
        mounted: tasks.iter().any(|task| !task.is_complete()),
        service: slot.as_ref().map(|(service, ..)| service.into()),
        slot: slot.as_ref().map_or(0, |(_, slot, _)| slot.0),
        path: slot.map(|(.., path)| path.to_owned()).unwrap_or_default(),
        owner: key.project.to_string(),
        services: services.into_iter().collect(),
        kept: state.outlives_deletion(volume),
        primary: state.is_primary_among_others(volume),
        needed: state.services_of(&key.project).any(|s| !s.removing && s.mounts(&volume.docker_name)),
        standby: copies::status(state, volume, CopyKind::Standby, wall).map(copy_status),
        backup: copies::status(state, volume, CopyKind::Backup, wall).map(copy_status),
        restore_test: copies::status(state, volume, CopyKind::RestoreTest, wall).map(copy_status),
        wal: crate::explain::wal::status(state, volume).map(|status| v1::CopyStatus {
            taken_at_unix_ms: status.until.map(|until| until.0),
            problem: status.problem().unwrap_or_default(),
            place: status.target,
            ..Default::default()
        }),
        set_aside: set_aside_view(state, &key.project, key.node, &volume.docker_name),
        ..shared_fields(state, key.node, &volume.docker_name)
    }
}

pub(super) fn deleted_view(state: &State, deleted: &DeletedVolume) -> v1::Volume {
    let (project, node, name) = (deleted.project(), deleted.node(), &deleted.kept_as);
    v1::Volume {
        project: project.to_string(),
        name: name.clone(),
        state: if deleted.is_recoverable() { VolumeState::Deleted } else { VolumeState::Removing }.to_string(),
        created_at_unix_ms: deleted.deleted_at.0,
        owner: project.to_string(),
        kept: true,
        set_aside: set_aside_view(state, project, node, name),
        ..shared_fields(state, node, name)
    }
}

fn set_aside_view(state: &State, project: &ProjectName, node: NodeId, name: &str) -> Option<v1::SetAside> {
    set_aside::of(state, project, node, name).map(|data| v1::SetAside {
        kind: data.kind.to_string(),
        was: data.was,
        since_unix_ms: data.since.map(|at| at.0),
        until_unix_ms: data.until.map(|at| at.0),
        recover_command: data.recover.to_string(),
        remove_command: data.remove.to_string(),
    })
}

/// A volume that only its node knows of.
pub(super) fn unmanaged_view(state: &State, node: NodeId, name: &str, found: &Found) -> v1::Volume {
    let owner = match found.compose_project.as_str() {
        "" => found.project.clone(),
        project => format!("compose:{project}"),
    };
    v1::Volume {
        project: found.project.clone(),
        name: name.to_owned(),
        state: VolumeState::Unmanaged.to_string(),
        created_at_unix_ms: found.created_at.unwrap_or_default().0,
        owner,
        kept: true,
        set_aside: found.project.parse().ok().and_then(|project| set_aside_view(state, &project, node, name)),
        ..shared_fields(state, node, name)
    }
}

fn shared_fields(state: &State, node: NodeId, name: &str) -> v1::Volume {
    let grants = state.grants(name).cloned().unwrap_or_default();
    v1::Volume {
        node: node.to_string(),
        docker_name: name.to_owned(),
        foreign_users: state.found(node, name).iter().flat_map(|found| &found.users).map(Into::into).collect(),
        shared_with: grants.projects.iter().map(ToString::to_string).collect(),
        allowed_writers: grants.writers.into_iter().collect(),
        ..v1::Volume::default()
    }
}
