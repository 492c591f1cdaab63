//! Sets deleted volumes aside, purges them, and prepares their recovery.
//!
//! # Guarantees
//! - Data is purged only at its expiry, by an admin, or past `DELETED_VOLUMES_MAX`, and never before it was set aside.
//! - An entry ends only when its node reports that the volume is gone, or is removed. Without an entry nothing expires.

use proto_model::command;
use proto_model::digest::short_hash;
use proto_model::duration::age;
use proto_model::id::{NodeId, ProjectName};
use proto_model::inventory::DELETED;
use proto_model::revision::{Revision, Time};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::edit::{forget, update};
use super::records::follow_manifest;
use crate::apply::{Refused, done};
use crate::copies::recover::{self, Source};
use crate::model::deleted::{
    DELETED_VOLUMES_MAX, DeletedPhase, DeletedVolume, FormerVolume, KEEP_DELETED_DEFAULT_MS, KEEP_DELETED_MAX_MS,
    RECOVERY_MS, STEM_MAX_BYTES, SetAsideChange,
};
use crate::model::{EventKind, EventSubject, Reachability, Volume, VolumeKey};
use crate::outcome::{Outcome, Rejection};
use crate::reason::Reason;
use crate::state::State;

fn matching(state: &State, is_meant: impl Fn(&DeletedVolume) -> bool) -> Vec<Arc<DeletedVolume>> {
    state.deleted_volumes().filter(|deleted| is_meant(deleted)).cloned().collect()
}

pub(super) fn pending(state: &State, volume: &Volume) -> Option<Arc<DeletedVolume>> {
    let is_of = |one: &DeletedVolume| one.node() == volume.key.node && one.was.docker_name == volume.docker_name;
    matching(state, |one| one.is_pending() && is_of(one)).pop()
}

fn enter(state: &mut State, deleted: &DeletedVolume, phase: DeletedPhase) {
    state.put_deleted(DeletedVolume { phase, ..deleted.clone() });
}

/// The cluster's own, because a later project of that name must not learn of its predecessor's volumes.
fn announce(state: &mut State, deleted: &DeletedVolume, kind: EventKind, what: &str) {
    let (host, name) = (state.node_name(deleted.node()), &deleted.kept_as);
    let message = format!("the deleted volume {} ({name}) {what}", deleted.was.key.title());
    state.record(EventSubject::cluster(host), kind, message);
}

/// Called when an operator's deletion makes the volume `removing`.
pub(in crate::apply) fn keep(state: &mut State, volume: &Volume) {
    let Some(keep_ms) = state.time_to_keep(volume).filter(|_| pending(state, volume).is_none()) else { return };
    let name = &volume.docker_name;
    let stem = if name.len() <= STEM_MAX_BYTES { name.clone() } else { format!("{name:.100}-{}", short_hash(name)) };
    // A file may have named such a volume in advance, to get another project's data.
    let is_taken = |name: &str| {
        state.records_of(name).next().is_some()
            || state.found(volume.key.node, name).is_some()
            || state.deleted_volume(volume.key.node, name).is_some()
            || state.services().any(|service| service.mounts(name) || service.would_mount_after_rollback(name))
    };
    let mut kept_as = format!("{stem}{DELETED}{}", state.revision.0);
    for number in 2_u64.. {
        if !is_taken(&kept_as) {
            break;
        }
        kept_as = format!("{stem}{DELETED}{}-{number}", state.revision.0);
    }
    // A large project's volumes are removed by several plans.
    let project = state.project(&volume.key.project).filter(|project| project.deletion.is_some());
    let deletion = project.map_or(state.revision, |project| project.modified);
    let (was, phase) = (volume.into(), DeletedPhase::Pending { keep_ms });
    let (deleted_at, displaced_at, returns_as) = (state.wall, None, None);
    state.put_deleted(DeletedVolume { kept_as, was, deletion, deleted_at, phase, displaced_at, returns_as });
}

/// The node has removed the volume. It has kept nothing of one that was missing, or is not a plain directory.
pub(in crate::apply) fn follow_removal(state: &mut State, volume: &Volume) {
    let Some(deleted) = pending(state, volume) else { return };
    let DeletedPhase::Pending { keep_ms } = deleted.phase else { return };
    if is_gone(state, &deleted) {
        return state.drop_deleted(&deleted);
    }
    let displaced_at = make_room(state, &deleted).then_some(state.clock);
    let phase = DeletedPhase::Kept { until: state.clock.after_ms(keep_ms) };
    state.put_deleted(DeletedVolume { phase, displaced_at, ..(*deleted).clone() });
    let host = state.node_name(deleted.node());
    let message = format!(
        "the deleted data is kept on {host} for {}; an admin can bring it back with `{}`",
        age(keep_ms),
        command!("ctl volume recover {}/{} --node {}", deleted.project(), deleted.kept_as, host)
    );
    state.record(&volume.key, EventKind::VolumeSetAside, message);
}

/// Purges whole deletions, so that no recovery brings back a part of one. Returns whether it has purged any.
fn make_room(state: &mut State, new: &DeletedVolume) -> bool {
    let mut kept = matching(state, |one| one.project() == new.project() && one.until().is_some());
    kept.sort_by_key(|one| one.deletion);
    let excess = (kept.len() + 1).saturating_sub(DELETED_VOLUMES_MAX);
    let last: Option<Revision> = excess.checked_sub(1).map(|index| kept[index].deletion);
    kept.retain(|one| Some(one.deletion) <= last && one.deletion < new.deletion);
    let why = format!("is purged early, because a project keeps at most {DELETED_VOLUMES_MAX} deleted volumes");
    kept.iter().for_each(|one| purge(state, one, &why));
    !kept.is_empty()
}

fn purge(state: &mut State, deleted: &DeletedVolume, why: &str) {
    enter(state, deleted, DeletedPhase::Purging);
    announce(state, deleted, EventKind::VolumePurged, why);
}

pub(in crate::apply) fn expire(state: &mut State, node: NodeId, name: &str, reason: &Reason) -> Result<(), Refused> {
    let deleted = state.deleted_volume(node, name).cloned().ok_or("it no longer exists")?;
    deleted.until().filter(|until| *until <= state.clock).ok_or("it has not expired")?;
    purge(state, &deleted, &format!("is purged: {reason}"));
    Ok(())
}

/// An admin's `ctl volume remove` of a deleted volume.
pub(super) fn purge_now(state: &mut State, deleted: &DeletedVolume) -> Result<(), String> {
    let (node, name) = (deleted.node(), &deleted.kept_as);
    if deleted.is_pending() || !state.is_node_up(node) {
        return Err("cannot be removed while its node is lost, or has not finished the deletion".to_owned());
    } else if let Some(user) = state.found(node, name).and_then(|found| found.users.first()) {
        return Err(format!("is mounted by the container `{}`; remove that container first", user.name));
    } else if state.node(node).is_some_and(|node| node.conditions.kept_volumes.contains(name)) {
        return Err("cannot be removed yet, because Docker has just refused that; try again".to_owned());
    } else if deleted.phase != DeletedPhase::Purging {
        purge(state, deleted, "is purged at an admin's request");
    }
    Ok(())
}

fn is_gone(state: &State, deleted: &DeletedVolume) -> bool {
    state.inventory(deleted.node()).is_some_and(|inventory| inventory.lacks(&deleted.kept_as))
}

pub(super) fn follow_inventory(state: &mut State, node: NodeId) {
    for deleted in matching(state, |one| one.node() == node && !one.is_pending() && is_gone(state, one)) {
        state.drop_deleted(&deleted);
        let is_back = |to: &FormerVolume| deleted.is_recoverable() && state.found(node, &to.docker_name).is_some();
        if let Some(to) = deleted.returns_as.clone().filter(is_back) {
            finish_recovery(state, &[to]);
        }
    }
}

/// Docker has refused to remove the volumes of these names.
pub(super) fn follow_refusals(state: &mut State, node: NodeId, names: &[String]) {
    for deleted in matching(state, |one| !names.is_empty() && one.node() == node) {
        if deleted.is_pending() && names.contains(&deleted.was.docker_name) {
            state.drop_deleted(&deleted);
        } else if deleted.phase == DeletedPhase::Purging && names.contains(&deleted.kept_as) {
            enter(state, &deleted, DeletedPhase::Refused);
            let what = "was not purged, because a container mounts it; it stays until an admin removes it";
            announce(state, &deleted, EventKind::VolumeKept, what);
        }
    }
}

pub(in crate::apply) fn forget_on(state: &mut State, node: NodeId) {
    if let Some(Reachability::Down { since, .. }) = state.node(node).map(|node| node.reachability) {
        follow_return(state, node, since);
    }
    for deleted in matching(state, |one| one.node() == node) {
        state.drop_deleted(&deleted);
        announce(state, &deleted, EventKind::VolumeForgotten, "stays on the node, which was removed");
    }
}

/// No deletion with a part on the node could be recovered while it was lost, so that time does not count.
pub(in crate::apply) fn follow_return(state: &mut State, node: NodeId, lost_since: Time) {
    let here = matching(state, |one| one.node() == node);
    let wholes = BTreeSet::from_iter(here.iter().filter_map(|one| one.whole()));
    for deleted in matching(state, |one| one.node() == node || one.whole().is_some_and(|it| wholes.contains(&it))) {
        if let Some(until) = deleted.until() {
            enter(state, &deleted, DeletedPhase::Kept { until: until.after_ms(state.clock.since_ms(lost_since)) });
        }
    }
}

/// State has gone back. It does not know how far a node has got with these, so their time begins again.
pub(in crate::apply) fn distrust(state: &mut State) {
    let keep_ms = state.keep_deleted_ms().unwrap_or_default().max(KEEP_DELETED_DEFAULT_MS);
    let phase = DeletedPhase::Kept { until: state.clock.after_ms(keep_ms) };
    matching(state, |one| !one.is_recoverable()).iter().for_each(|deleted| enter(state, deleted, phase));
}

pub(in crate::apply) fn change(state: &mut State, change: &SetAsideChange) -> Outcome {
    let changed = match change {
        SetAsideChange::Configure { keep_deleted_ms: ms } if *ms > KEEP_DELETED_MAX_MS => {
            Err(format!("keep-deleted must be at most {}", age(KEEP_DELETED_MAX_MS)))
        }
        SetAsideChange::Configure { keep_deleted_ms: ms } => {
            Ok(state.settings.keep_deleted_ms.replace(*ms) != Some(*ms))
        }
        SetAsideChange::Recover { project, docker_name, node } => prepare_recovery(state, project, docker_name, *node),
        SetAsideChange::Recovered { volumes } => Ok(finish_recovery(state, volumes)),
    };
    changed.map_or_else(|why| Outcome::Rejected(Rejection::WrongState(why)), |changed| done(state, changed))
}

fn prepare_recovery(state: &mut State, project: &ProjectName, name: &str, node: NodeId) -> Result<bool, String> {
    for step in recover::steps(state, project, name, node)? {
        if state.project(project).is_none() {
            for kept in step.replaced.iter().flat_map(|group| group.volumes()) {
                update(state, &kept.key, |volume| volume.awaits_project = true);
            }
        }
        for Source { from, to } in &step.sources {
            if let Some(mut deleted) = state.deleted_volume(step.node, from).map(|one| (**one).clone()) {
                if let DeletedPhase::Kept { until } = &mut deleted.phase {
                    *until = state.clock.after_ms(RECOVERY_MS).max(*until);
                }
                deleted.returns_as = step.replaced.is_none().then(|| to.clone());
                state.put_deleted(deleted);
            }
            if *from != to.docker_name {
                // A backup to a file has made a record of it.
                forget(state, &VolumeKey::unnamed(project, from, step.node));
            }
            // If the leader dies before the services have moved, the data is an abandoned copy, and has a holder.
            if step.replaced.is_some() && state.record_on(project, &to.docker_name, step.node).is_none() {
                let is_new = state.found(step.node, &to.docker_name).is_none();
                record(state, &FormerVolume { abandoned: true, ..to.clone() }, is_new);
            }
            let message = format!("the data in {from} on {} is being recovered", state.node_name(step.node));
            state.record(&to.key, EventKind::VolumeChosen, message);
        }
    }
    Ok(true)
}

/// A copy that a task has taken into use meanwhile stays in use.
fn finish_recovery(state: &mut State, volumes: &[FormerVolume]) -> bool {
    let before = state.clone();
    for to in volumes.iter().filter(|to| before.node(to.key.node).is_some()) {
        let (project, name) = (&to.key.project, &to.docker_name);
        let is_taken = |other: &Arc<Volume>| {
            other.key.project != *project || other.external || other.key.node == to.key.node && !other.abandoned
        };
        if before.records_of(name).any(|other| is_taken(other) || other.removing) {
            continue;
        }
        // The copies that the same recovery has brought back on other nodes are unconfirmed.
        let abandoned = to.abandoned || before.records_of(name).any(|other| other.is_live() && !other.is_unconfirmed);
        record(state, &FormerVolume { abandoned, ..to.clone() }, false);
        follow_manifest(state, project);
    }
    true
}

fn record(state: &mut State, to: &FormerVolume, is_new: bool) {
    if let Some(earlier) = state.record_on(&to.key.project, &to.docker_name, to.key.node).cloned() {
        state.remove_volume(&earlier.key);
    }
    if let Some(other) = state.remove_volume(&to.key) {
        let key = VolumeKey::unnamed(&to.key.project, &other.docker_name, to.key.node);
        state.insert_volume(Volume { key, ..(*other).clone() });
    }
    state.insert_volume(Volume {
        abandoned: to.abandoned,
        abandoned_at: to.abandoned.then_some(state.wall),
        is_primary: to.is_primary && !to.abandoned,
        last_slot: to.last_slot,
        is_new,
        labelled: state.found(to.key.node, &to.docker_name).is_some_and(|found| found.labelled),
        has_inherited_data: true,
        is_unconfirmed: true,
        awaits_project: state.project(&to.key.project).is_none(),
        ..state.new_volume(to.key.clone(), to.docker_name.clone())
    });
}

/// The call, project, object and detail of an audit record.
pub(in crate::apply) fn describe(change: &SetAsideChange) -> Option<(&'static str, &str, String, String)> {
    match change {
        SetAsideChange::Configure { keep_deleted_ms } => {
            Some(("ConfigureCluster", "", "cluster".to_owned(), format!("keep-deleted {}", age(*keep_deleted_ms))))
        }
        SetAsideChange::Recover { project, docker_name, node } => {
            Some(("RecoverVolume", project.as_str(), format!("volume/{docker_name:.300}"), format!("on node {node}")))
        }
        SetAsideChange::Recovered { .. } => None,
    }
}
