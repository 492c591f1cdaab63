//! Applies what a node reports of its data. A record that disagrees with the report is announced, and never dropped.

use proto_model::id::NodeId;
use proto_model::inventory::{Found, Inventory, describe};
use std::sync::Arc;

use super::deleted;
use super::edit::{retry_blocked, update};
use crate::apply::done;
use crate::model::{EventKind, Volume};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

pub(in crate::apply) fn report(state: &mut State, node: NodeId, inventory: &Inventory) -> Outcome {
    if state.node(node).is_none() {
        return Outcome::Rejected(Rejection::NoNode(node));
    }
    if state.inventory(node).is_some_and(|known| **known == *inventory) {
        return done(state, false);
    }
    let before = state.clone();
    state.inventories.insert(node, Arc::new(inventory.clone()));
    for volume in before.volumes().filter(|volume| volume.key.node == node && !volume.removing) {
        let found = inventory.found.get(&volume.docker_name);
        if let Some(found) = found.filter(|found| volume.is_new || found.labelled && !volume.labelled) {
            update(state, &volume.key, |volume| (volume.is_new, volume.labelled) = (false, found.labelled));
        }
        if let Some(id) = found.map(Found::id_with_files).filter(|id| ![0, volume.directory_id].contains(id)) {
            update(state, &volume.key, |volume| volume.directory_id = id);
        }
        announce(state, &before, volume);
    }
    deleted::follow_inventory(state, node);
    done(state, true)
}

fn announce(state: &mut State, before: &State, volume: &Volume) {
    let (node, name) = (volume.key.node, &volume.docker_name);
    let (what, host) = (describe(name), state.node_name(node));
    let (was_missing, is_missing) = (before.is_missing(volume), state.is_missing(volume));
    if is_missing && !was_missing {
        state.record(&volume.key, EventKind::VolumeMissing, format!("{host} no longer has {what}"));
    }
    let (had_writer, writer) = (before.foreign_writer(node, name).is_some(), state.foreign_writer(node, name));
    let is_free = writer.is_none() && !is_missing;
    let mut writers = state.tasks_using(volume).flat_map(|task| state.needs_of_task(task));
    let is_exclusive = !had_writer && writers.any(|need| need.name == *name && need.is_exclusive());
    drop(writers);
    if let Some(container) = writer.filter(|_| is_exclusive) {
        let message =
            format!("the container `{container}` on {host}, which Wherry does not manage, can write to {what}");
        state.record(&volume.key, EventKind::VolumeForeignWriter, message);
    }
    if is_free && (had_writer || was_missing) {
        retry_blocked(state, node, name);
    }
}

/// Withdraws the removals that Docker has refused, so that none waits for its chance.
pub(in crate::apply) fn keep_refused(state: &mut State, node: NodeId, names: &[String]) {
    let records = names.iter().flat_map(|name| state.records_of(name));
    for volume in records.filter(|volume| volume.key.node == node && volume.removing).cloned().collect::<Vec<_>>() {
        update(state, &volume.key, |volume| (volume.removing, volume.removal_refused) = (false, true));
        let message =
            format!("the volume was not removed from {}, because a container mounts it", state.node_name(node));
        let or = deleted::pending(state, &volume).map_or("", |_| ", or its directory cannot be set aside");
        state.record(&volume.key, EventKind::VolumeKept, message + or);
    }
    deleted::follow_refusals(state, node, names);
}
