//! What operators do to volumes, and what becomes of those that a task leaves behind on a lost node.

use proto_model::id::{NodeId, Slot};
use std::sync::Arc;

use super::{Refused, done};
use crate::command::VolumeAction;
use crate::model::{Service, Volume, VolumeKey};
use crate::outcome::{Outcome, Rejection};
use crate::reason::Reason;
use crate::state::State;

/// How long a lock lasts unless it is prolonged.
const LOCK_MS: u64 = 30_000;

pub(super) fn change(state: &mut State, key: &VolumeKey, action: VolumeAction) -> Outcome {
    if let Err(why) = check(state, key, action) {
        let why = format!("volume {} on {} {why}", subject(key), state.node_name(key.node));
        return Outcome::Rejected(Rejection::WrongState(why));
    }
    let until = state.clock.after_ms(LOCK_MS);
    match action {
        VolumeAction::Abandon => abandon(state, key),
        VolumeAction::Remove => remove(state, key),
        VolumeAction::Lock => update(state, key, |volume| volume.locked_until = Some(until)),
        VolumeAction::Unlock => update(state, key, |volume| volume.locked_until = None),
        VolumeAction::MoveTo(node) => {
            update(state, key, |volume| volume.locked_until = None);
            let copy = Volume { key: VolumeKey { node, ..key.clone() }, ..(*state.volumes[key]).clone() };
            state.volumes.insert(copy.key.clone(), Arc::new(copy));
            state.record(subject(key), "volume-moved", format!("to {}", state.node_name(node)));
            abandon(state, key);
        }
    }
    done(state, true)
}

fn check(state: &State, key: &VolumeKey, action: VolumeAction) -> Result<(), &'static str> {
    use VolumeAction::{Abandon, Lock, MoveTo, Remove};
    let volume = state.volume(key).ok_or("does not exist; `ctl volume list` shows the volumes")?;
    let (is_up, is_locked) = (state.is_node_up(key.node), volume.locked_until.is_some());
    Err(match action {
        _ if volume.external => "is external: Wherry does not manage it",
        Abandon if is_up => "is not lost: its node answers",
        Remove if state.is_volume_used(volume) => "is in use: delete its service first, or scale it to 0",
        Remove if is_locked => "is being copied: wait for that",
        Lock if !is_up => "cannot be reached: its node is lost",
        Lock if volume.removing => "is being removed",
        Lock if key.slot().is_some() => "has no name: give it one in the Compose file",
        MoveTo(_) if !is_locked => "is not locked, so the copy may be out of date: move it again",
        MoveTo(_) if volume.abandoned => "is an abandoned copy",
        MoveTo(node) if node == key.node || !state.is_node_up(node) => "can only move to another node that is up",
        _ => return Ok(()),
    })
}

fn subject(key: &VolumeKey) -> String {
    format!("{}/{}", key.project, key.name)
}

fn update(state: &mut State, key: &VolumeKey, change: impl FnOnce(&mut Volume)) {
    if let Some(volume) = state.volumes.get_mut(key).map(Arc::make_mut) {
        change(volume);
        volume.modified = state.revision;
    }
}

fn abandon(state: &mut State, key: &VolumeKey) {
    update(state, key, |volume| volume.abandoned = true);
    let (name, node) = (subject(key), state.node_name(key.node));
    let message =
        format!("the copy on {node} is kept but not used; `ctl volume remove {name} --node {node}` deletes it");
    state.record(name, "volume-abandoned", message);
}

/// Adoption may have chosen the wrong copy, and an operator corrects it by removing all but one. If that one stayed
/// abandoned, its service would start empty on any node.
fn remove(state: &mut State, key: &VolumeKey) {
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

fn reuse(state: &mut State, key: &VolumeKey) {
    update(state, key, |volume| volume.abandoned = false);
    let message = format!("the earlier copy on {} is used again", state.node_name(key.node));
    state.record(subject(key), "volume-reused", message);
}

/// A task is created on `node`: the volumes there are the slot's from now on, and those that it leaves are abandoned.
pub(super) fn follow_task(state: &mut State, service: &Service, slot: Slot, node: NodeId) {
    let named = service.volumes.keys().flat_map(|name| state.volumes_named(&service.key.project, name));
    let all = named.chain(state.volumes_of_slot(&service.key, slot)).filter(|v| !v.external);
    let changes = |v: &&Arc<Volume>| {
        if v.key.node == node { v.abandoned } else { !v.abandoned && !state.pins_tasks(v, &service.spec) }
    };
    for key in all.filter(changes).map(|v| v.key.clone()).collect::<Vec<_>>() {
        if key.node == node {
            reuse(state, &key);
        } else {
            abandon(state, &key);
        }
    }
}

pub(super) fn end_lock(state: &mut State, key: &VolumeKey, reason: &Reason) -> Result<(), Refused> {
    state
        .volume(key)
        .and_then(|v| v.locked_until)
        .filter(|end| *end <= state.clock)
        .ok_or("its lock has not expired")?;
    update(state, key, |volume| volume.locked_until = None);
    state.record(subject(key), "volume-unlocked", reason.to_string());
    Ok(())
}
