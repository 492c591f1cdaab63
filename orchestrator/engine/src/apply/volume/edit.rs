//! The small changes to a record that the other modules here are made of, with their events.

use proto_model::assignment::Desired;
use proto_model::compat::causes::Cause;
use proto_model::compat::versions::{CONTENTS, DELETED_VOLUMES, OWN_SNAPSHOTS};
use proto_model::id::NodeId;
use proto_model::inventory::Found;
use std::sync::Arc;

use crate::model::{EventKind, EventSubject, Task, Volume, VolumeKey};
use crate::state::State;

pub(super) fn update(state: &mut State, key: &VolumeKey, change: impl FnOnce(&mut Volume)) {
    if let Some(volume) = state.volumes.get_mut(key).map(Arc::make_mut) {
        change(volume);
        volume.modified = state.revision;
    }
}

/// A record of what the key's node has under this name, or will create.
pub(super) fn new_record(state: &State, key: VolumeKey, name: &str) -> Volume {
    let found = state.found(key.node, name);
    let (is_new, labelled) = (found.is_none(), found.is_some_and(|found| found.labelled));
    let directory_id = found.map_or(0, Found::id_with_files);
    let volume = state.new_volume(key, name.to_owned());
    let is_backed_up = state.copy_policy(&volume).is_some_and(|policy| policy.backup.is_some());
    let has_data = found.is_some_and(|found| !found.is_empty);
    // A snapshot may have been restored into it before its project was applied.
    let is_unconfirmed = has_data && !volume.is_path() && state.version() >= OWN_SNAPSHOTS;
    Volume { is_new, labelled, directory_id, has_inherited_data: is_backed_up && has_data, is_unconfirmed, ..volume }
}

/// From now on the volume's copies are of other data. Earlier failures must not delay the new copies.
pub(super) fn replace_content(state: &mut State, key: &VolumeKey) {
    let content = state.uid();
    if state.version() >= CONTENTS {
        update(state, key, |volume| (volume.content, volume.standby.failure, volume.mark) = (content, None, 0));
    }
    if state.version() >= OWN_SNAPSHOTS {
        update(state, key, |volume| (volume.is_unconfirmed, volume.restored_from) = (true, String::new()));
    }
}

pub(super) fn abandon(state: &mut State, key: &VolumeKey) {
    let at = (state.version() >= DELETED_VOLUMES).then_some(state.wall);
    update(state, key, |volume| (volume.abandoned, volume.abandoned_at, volume.is_primary) = (true, at, false));
    let message = format!("the copy on {} is kept but not used; see `ctl volume list`", state.node_name(key.node));
    state.record(key, EventKind::VolumeAbandoned, message);
}

pub(super) fn reuse(state: &mut State, key: &VolumeKey) {
    update(state, key, |volume| volume.abandoned = false);
    let message = format!("the earlier copy on {} is used again", state.node_name(key.node));
    state.record(key, EventKind::VolumeReused, message);
}

/// Drops a record. What an admin has allowed ends with the last copy, so that the next owner does not inherit it.
pub(in crate::apply) fn forget(state: &mut State, key: &VolumeKey) -> Option<Arc<Volume>> {
    let volume = state.remove_volume(key)?;
    let name = &volume.docker_name;
    let is_over = |state: &State| state.records_of(name).next().is_none() && state.service_naming(&volume).is_none();
    if state.grants(name).is_some() && is_over(state) {
        state.volume_grants.remove(name);
    }
    Some(volume)
}

/// Replaces the tasks that a node has refused to start on this data, so that they do not sit out their backoff.
pub(super) fn retry_blocked(state: &mut State, node: NodeId, name: &str) {
    let is_blocked = |task: &&Arc<Task>| {
        let mounts = task.mounts(name) || state.slot_volumes(task).values().any(|own| own == name);
        task.status.cause() == Cause::DataBlocked && task.status.retry_at.is_some() && mounts
    };
    let tasks = state.tasks_on(node).filter(is_blocked).cloned().collect();
    replace_tasks(state, tasks, "the task's data is now available");
}

/// Stops tasks whose containers do not run. `reconcile` then fills their slots.
pub(in crate::apply) fn replace_tasks(state: &mut State, tasks: Vec<Arc<Task>>, why: &str) {
    for task in tasks.into_iter().filter(|task| task.is_wanted()) {
        state.record(
            EventSubject::slot(&task.service, task.slot),
            EventKind::TaskStopping,
            format!("the task is being replaced: {why}"),
        );
        let stopping = Task { desired: Desired::Stop, modified: state.revision, ..(*task).clone() };
        state.tasks.insert(task.id, Arc::new(stopping));
    }
}
