//! The rules before `INVENTORIES`, which identified a volume by its key in the manifest. Logs are replayed with them.

use proto_model::id::NodeId;

use super::edit::{abandon, reuse, update};
use crate::command::VolumeAction;
use crate::model::{Service, Volume, VolumeKey};
use crate::state::State;

pub(super) fn check(state: &State, key: &VolumeKey, action: VolumeAction) -> Result<(), &'static str> {
    use VolumeAction::{Abandon, Lock, MoveTo, Remove};
    let volume = state.volume(key).ok_or("does not exist; `ctl volume list` shows the volumes")?;
    let (is_up, is_locked) = (state.is_node_up(key.node), volume.locked_until.is_some());
    Err(match action {
        _ if volume.external => "is external: Wherry does not manage it",
        Abandon if is_up => "is not lost, so it cannot be abandoned: its node is responding",
        Remove if state.is_volume_used(volume) => "is in use: delete its service first, or scale it to 0",
        Remove if is_locked => "is being copied: wait for the copy to finish",
        Lock if !is_up => "cannot be reached: its node is lost",
        Lock if volume.removing => "is being removed",
        Lock if key.slot().is_some() => "is anonymous: give it a name in the Compose file",
        MoveTo(_) if !is_locked => "may have changed while it was being copied: move the volume again",
        MoveTo(_) if volume.abandoned => "is an abandoned copy",
        MoveTo(node) if node == key.node || !state.is_node_up(node) => "can only move to another node that is up",
        _ => return Ok(()),
    })
}

/// Adoption may have chosen the wrong copy, and an operator corrects it by removing all but one. If that one stayed
/// abandoned, its service would start empty on any node.
pub(super) fn remove(state: &mut State, key: &VolumeKey) {
    update(state, key, |volume| volume.removing = true);
    let left = Vec::from_iter(state.volumes_named(&key.project, &key.name).filter(|copy| !copy.removing).cloned());
    if let [last] = &left[..]
        && last.abandoned
        && state.is_node_up(last.key.node)
        && state.recovery().is_some()
    {
        reuse(state, &last.key);
    }
}

pub(super) fn record(state: &mut State, service: &Service, node: NodeId) {
    for (name, spec) in &service.volumes {
        let key = VolumeKey { project: service.key.project.clone(), name: name.clone(), node };
        if state.volumes.get(&key).is_none_or(|volume| volume.removing) {
            let docker_name = spec.name_in_docker(&key.project, name);
            state.insert_volume(Volume { external: spec.external, ..state.new_volume(key, docker_name) });
        }
    }
}

pub(super) fn follow_task(state: &mut State, service: &Service, node: NodeId) {
    let named = service.volumes.keys().flat_map(|name| state.volumes_named(&service.key.project, name));
    for volume in named.filter(|volume| !volume.external).cloned().collect::<Vec<_>>() {
        if volume.key.node == node && volume.abandoned {
            reuse(state, &volume.key);
        } else if volume.key.node != node && !volume.abandoned && !state.pins_tasks(&volume, &service.spec) {
            abandon(state, &volume.key);
        }
    }
}
