//! What operators do to one copy of a volume: abandon, remove, lock, move, or choose it.

use proto_model::command;
use proto_model::id::NodeId;
use proto_model::inventory::{Found, describe, is_path};
use std::sync::Arc;

use super::edit::{abandon, forget, new_record, replace_content, retry_blocked, update};
use super::records::follow_manifest;
use super::{by_key, deleted};
use crate::apply::{Refused, completions, done};
use crate::command::VolumeAction;
use crate::copies::Group;
use crate::copies::host_path::steps_to_volume;
use crate::copies::standby::would_be_wasted;
use crate::model::copies::CopyKind;
use crate::model::volume::title;
use crate::model::{EventKind, Volume, VolumeKey};
use crate::outcome::{Outcome, Rejection};
use crate::reason::Reason;
use crate::state::{CONTENTS, State};

/// How long a lock lasts unless it is prolonged.
const LOCK_MS: u64 = 30_000;

pub(in crate::apply) fn change(state: &mut State, key: &VolumeKey, action: VolumeAction) -> Outcome {
    if let Some(name) = key.data_name().filter(|name| state.is_name_of_deleted(name)) {
        return change_deleted(state, key, name, action);
    }
    let checked = match state.has_inventories() {
        true => record(state, key, action).and_then(|volume| {
            // An archive is about to be restored, and the next pass would copy it over the standby copy.
            let is_replaced =
                action == VolumeAction::Lock && state.is_missing(&volume) && !volume.is_outdated(CopyKind::Standby);
            would_be_wasted(state, &volume).filter(|_| is_replaced).map_or(Ok(()), Err)?;
            check(state, &volume, action).map(|()| volume)
        }),
        false => by_key::check(state, key, action).map(|()| (*state.volumes[key]).clone()).map_err(str::to_owned),
    };
    let volume = match checked {
        Ok(volume) => volume,
        Err(why) => {
            let why = format!("volume {} on {} {why}", key.title(), state.node_name(key.node));
            return Outcome::Rejected(Rejection::WrongState(why));
        }
    };
    state.insert_volume(volume.clone());
    let until = state.clock.after_ms(LOCK_MS);
    match action {
        VolumeAction::Abandon => abandon(state, key),
        VolumeAction::Remove if !state.has_inventories() => by_key::remove(state, key),
        VolumeAction::Remove | VolumeAction::ForceRemove => remove(state, &volume),
        VolumeAction::Lock => update(state, key, |volume| volume.locked_until = Some(until)),
        VolumeAction::Unlock => update(state, key, |volume| volume.locked_until = None),
        VolumeAction::MoveTo(node) => {
            // ctl has written an archive there, which need not be of this volume.
            let moved = move_to(state, key, node);
            replace_content(state, &moved);
        }
        VolumeAction::MoveUnchangedTo(node) => {
            let moved = move_to(state, key, node);
            completions::follow_copy(state, &volume, &moved, state.revision);
        }
        VolumeAction::Use if volume.is_reverted && volume.is_live() => {
            // The volumes of a service are from one moment, so the choice is for all of them.
            let together = Group::of_one(&volume).with_companions(state);
            together.volumes().iter().filter(|one| one.is_reverted).for_each(|one| choose(state, one, false));
        }
        VolumeAction::Use | VolumeAction::UseEmpty => choose(state, &volume, action == VolumeAction::UseEmpty),
    }
    follow_manifest(state, &key.project);
    done(state, true)
}

/// A deleted volume never gets a record, so no task can be given it.
fn change_deleted(state: &mut State, key: &VolumeKey, name: &str, action: VolumeAction) -> Outcome {
    let host = state.node_name(key.node);
    let result = match state.deleted_volume(key.node, name).filter(|one| *one.project() == key.project).cloned() {
        None => Err("does not exist; `ctl volume list` shows the volumes".to_owned()),
        Some(one) if matches!(action, VolumeAction::Remove | VolumeAction::ForceRemove) => {
            deleted::purge_now(state, &one)
        }
        Some(_) => Err(format!(
            "is deleted; bring it back with `{}`",
            command!("ctl volume recover {}/{} --node {}", key.project, name, host)
        )),
    };
    match result {
        Ok(()) => done(state, true),
        Err(why) => Outcome::Rejected(Rejection::WrongState(format!("volume {}/{name} on {host} {why}", key.project))),
    }
}

/// The record of a copy, or a new one for a copy that only its node's inventory has.
fn record(state: &State, key: &VolumeKey, action: VolumeAction) -> Result<Volume, String> {
    const UNKNOWN: &str = "does not exist; `ctl volume list` shows the volumes";
    if let Some(volume) = state.volume(key) {
        return Ok((**volume).clone());
    }
    let name = key.data_name().filter(|_| state.node(key.node).is_some()).ok_or(UNKNOWN)?;
    let copies = state.copies(&key.project, name);
    let is_named = state.services_of(&key.project).any(|service| service.mounts(name));
    let is_meant = is_named || !copies.is_empty();
    let is_in_the_way = |v: &&Arc<Volume>| state.is_closed_to(&key.project, v) && (v.key.node == key.node || !is_meant);
    let shared = copies.iter().copied().find(|copy| copy.key.project != key.project);
    if let Some(other) = shared.or_else(|| state.records_of(name).find(is_in_the_way)) {
        return Err(format!("belongs to another project; refer to it as {}", other.key.title()));
    }
    let mounting = || state.services().filter(|service| !is_path(name) && service.mounts(name));
    if let Some(other) = mounting().next().filter(|_| mounting().all(|service| service.key.project != key.project)) {
        return Err(format!("belongs to another project; refer to it as {}", title(&other.key.project, name)));
    }
    let chooses = matches!(action, VolumeAction::Use | VolumeAction::UseEmpty);
    match state.found(key.node, name) {
        _ if chooses && (is_meant || state.found_on(name).next().is_some()) => {}
        Some(found) if found.project == key.project.as_str() => {}
        Some(_) => return Err("was not created or used by this project; manage it with `docker volume`".into()),
        None => return Err(UNKNOWN.into()),
    }
    let external = copies.iter().any(|copy| copy.external);
    Ok(Volume { abandoned: true, external, ..new_record(state, key.clone(), name) })
}

pub(super) fn check(state: &State, volume: &Volume, action: VolumeAction) -> Result<(), String> {
    use VolumeAction::{Abandon, ForceRemove, Lock, MoveTo, Remove, Unlock, Use, UseEmpty};
    let key = &volume.key;
    let copies = state.copies(&key.project, &volume.docker_name);
    let copy_on = |node| state.record_on(&key.project, &volume.docker_name, node);
    Err(match action {
        Remove | ForceRemove => return check_removal(state, volume, action == ForceRemove),
        Unlock => return Ok(()),
        VolumeAction::MoveUnchangedTo(node) => return check(state, volume, MoveTo(node)),
        _ if volume.removing => "is being removed",
        Use | UseEmpty
            if (action == UseEmpty || state.is_missing(volume))
                && let Some(why) = copies.iter().find_map(|copy| would_be_wasted(state, copy)) =>
        {
            return Err(why);
        }
        Use | UseEmpty => return check_choice(state, volume, action == UseEmpty),
        Abandon if state.is_node_up(key.node) => "is not lost, so it cannot be abandoned: its node is responding",
        Abandon if let Some(why) = would_be_wasted(state, volume) => return Err(why),
        Lock | MoveTo(_) if volume.external => "is external: Wherry does not copy it",
        Lock if let Some(steps) = steps_to_volume(state, volume).filter(|_| state.version() >= CONTENTS) => {
            return Err(format!(
                "is a host path, which Wherry does not copy. To move it, stop its services, copy the files yourself, \
                 and select the new copy with `ctl volume use`. {steps}"
            ));
        }
        Lock | MoveTo(_) if volume.is_path() => {
            "is a host path, which Wherry does not copy. Stop its services, and copy the files yourself. If you are \
             moving them, then select the new copy with `ctl volume use`"
        }
        Lock if key.slot().is_some() => {
            let name = &volume.docker_name;
            return Err(format!(
                "is anonymous, so it cannot be copied. First mount it as a named volume with `name: {name}`, which \
                 keeps its data"
            ));
        }
        MoveTo(_) if volume.locked_until.is_none() => {
            "may have changed while it was being copied: move the volume again"
        }
        MoveTo(_) if volume.abandoned && copies.iter().any(|copy| copy.is_live()) => "is an abandoned copy",
        MoveTo(node) if node == key.node || !state.is_node_up(node) => "can only move to another node that is up",
        MoveTo(node) if copy_on(node).is_some_and(|v| v.removing) => {
            "cannot move yet: an old copy is being removed from the destination node; try again afterwards"
        }
        MoveTo(node) if copy_on(node).is_some_and(|v| state.is_closed_to(&key.project, v)) => {
            "cannot move to a node where another project has a volume of that name"
        }
        Abandon | Lock | MoveTo(_) => return Ok(()),
    }
    .to_owned())
}

/// A removal is accepted only if it can be carried out now.
fn check_removal(state: &State, volume: &Volume, force: bool) -> Result<(), String> {
    let (key, name) = (&volume.key, &volume.docker_name);
    if let Some(task) = state.tasks_using(volume).next() {
        return Err(format!("is in use by {}: delete that service first", task.service));
    }
    if volume.locked_until.is_some() {
        return Err("is being copied: wait for the copy to finish".into());
    }
    let is_spare = volume.abandoned && state.copies(&key.project, name).iter().any(|copy| copy.is_live());
    if let Some(service) = state.service_naming(volume).filter(|_| !is_spare && !force) {
        return Err(format!(
            "holds the data of {}, whose Compose file refers to it; --force deletes the volume anyway, and the \
             service loses that data",
            service.key
        ));
    }
    if is_only_forgotten(state, volume) {
        return Ok(());
    }
    if volume.external {
        return Err("is external: Wherry does not remove it".into());
    }
    if !state.is_node_up(key.node) {
        return Err("cannot be removed while its node is lost".into());
    }
    if state.time_to_keep(volume).is_some() && state.is_volume_lost(volume) {
        would_be_wasted(state, volume).map_or(Ok(()), Err)?;
    }
    if let Some(user) = state.found(key.node, name).and_then(|found| found.users.first()) {
        return Err(format!(
            "is mounted by the container `{}`, which Wherry does not manage; remove that container first",
            user.name
        ));
    }
    if state.node(key.node).is_some_and(|node| node.conditions.kept_volumes.contains(name)) {
        return Err("cannot be removed yet, because Docker has just refused the previous attempt; check that no \
                    container mounts the volume, then try again"
            .into());
    }
    Ok(())
}

/// Whether a removal only drops the record: a host path's files are never deleted, nor is an external volume.
fn is_only_forgotten(state: &State, volume: &Volume) -> bool {
    volume.is_path() || volume.external && (volume.abandoned || state.is_missing(volume))
}

fn remove(state: &mut State, volume: &Volume) {
    if is_only_forgotten(state, volume) {
        forget(state, &volume.key);
        state.record(&volume.key, EventKind::VolumeForgotten, format!("on {}", state.node_name(volume.key.node)));
    } else {
        if !volume.removing {
            deleted::keep(state, volume);
        }
        update(state, &volume.key, |volume| (volume.removing, volume.removal_refused) = (true, false));
    }
}

fn check_choice(state: &State, volume: &Volume, empty: bool) -> Result<(), String> {
    let (key, name) = (&volume.key, &volume.docker_name);
    let inventory = state.inventory(key.node).filter(|_| state.is_node_up(key.node));
    let inventory = inventory.ok_or(
        "cannot be chosen: its node is lost, or its agent is too old to report volumes; check the node with `ctl get \
         nodes`",
    )?;
    let may_be_unlisted = (is_path(name) || inventory.unlisted > 0) && !inventory.lacks(name);
    match inventory.found.get(name) {
        None if !empty && !may_be_unlisted => {
            return Err("does not exist; `ctl volume list` shows the copies, and --empty starts without data".into());
        }
        None if empty && volume.external => {
            return Err(format!(
                "is external, so Wherry does not create it; run `{}` there",
                command!("docker volume create {}", name)
            ));
        }
        Some(found) if empty && !found.is_empty => return Err("has data; omit --empty to use that data".into()),
        _ => {}
    }
    for copy in state.copies(&key.project, name) {
        if copy.locked_until.is_some() {
            return Err("is being copied: wait for the copy to finish".into());
        }
        let user = state.tasks_using(copy).next().filter(|_| copy.key != *key && state.is_node_up(copy.key.node));
        if let Some(task) = user {
            let (service, node) = (&task.service, state.node_name(copy.key.node));
            return Err(format!(
                "cannot be chosen while {service} uses the copy on {node}; run `{}`",
                command!("ctl stop {}", service)
            ));
        }
    }
    Ok(())
}

fn choose(state: &mut State, chosen: &Volume, empty: bool) {
    let (key, name) = (&chosen.key, &chosen.docker_name);
    let is_other_data = empty || chosen.abandoned || chosen.is_reverted || state.is_missing(chosen);
    if is_other_data {
        replace_content(state, key);
    }
    if state.copies(&key.project, name).iter().any(|copy| copy.backups.last_good.is_some() || copy.has_inherited_data)
        && is_other_data
    {
        // These are other data, whose snapshots must not push out those of the lost ones.
        let uid = state.uid();
        let has_data = !state.is_missing(chosen) && state.found(key.node, name).is_some_and(|found| !found.is_empty);
        update(state, key, |volume| {
            (volume.uid, volume.has_inherited_data) = (uid, has_data);
            (volume.backups, volume.restore_tests) = Default::default();
        });
    }
    let others = state.copies(&key.project, name).into_iter().filter(|copy| copy.key != *key && copy.is_live());
    for other in others.map(|copy| copy.key.clone()).collect::<Vec<_>>() {
        abandon(state, &other);
    }
    let found = state.found(key.node, name);
    let (is_new, labelled) = (empty && found.is_none(), found.is_some_and(|found| found.labelled));
    let directory_id = found.map_or(0, Found::id_with_files);
    update(state, key, |volume| {
        (volume.abandoned, volume.is_primary, volume.is_new) = (false, true, is_new);
        (volume.labelled, volume.directory_id) = (labelled, directory_id);
        (volume.is_reverted, volume.is_in_doubt) = (false, false);
    });
    let which = if empty { "an empty" } else { "the" };
    let message = format!("{which} {} on {} is used from now on", describe(name), state.node_name(key.node));
    state.record(key, EventKind::VolumeChosen, message);
    retry_blocked(state, key.node, name);
}

/// Returns the key of the new record.
pub(super) fn move_to(state: &mut State, key: &VolumeKey, node: NodeId) -> VolumeKey {
    update(state, key, |volume| volume.locked_until = None);
    let source = (*state.volumes[key]).clone();
    let earlier = state.record_on(&key.project, &source.docker_name, node).filter(|_| state.has_inventories());
    let earlier = earlier.map(|volume| volume.key.clone());
    // A guest's copy that is overwritten leaves no record, or the guest could delete the owner's data.
    let stays =
        |k: &VolumeKey| k.project == key.project || state.recorded_owner(&source.docker_name) == Some(&k.project);
    let target = earlier.clone().filter(stays).unwrap_or_else(|| VolumeKey { node, ..key.clone() });
    if let Some(earlier) = earlier {
        state.remove_volume(&earlier);
    }
    state.insert_volume(Volume {
        key: target.clone(),
        abandoned: false,
        is_new: false,
        labelled: false,
        standby: Box::default(),
        sync: None,
        mark: 0,
        is_reverted: false,
        is_in_doubt: false,
        ..source
    });
    state.record(key, EventKind::VolumeMoved, format!("to {}", state.node_name(node)));
    abandon(state, key);
    target
}

pub(in crate::apply) fn end_lock(state: &mut State, key: &VolumeKey, reason: &Reason) -> Result<(), Refused> {
    let end = state.volume(key).and_then(|volume| volume.locked_until);
    end.filter(|end| *end <= state.clock).ok_or("its lock has not expired")?;
    update(state, key, |volume| volume.locked_until = None);
    state.record(key, EventKind::VolumeUnlocked, reason.to_string());
    Ok(())
}
