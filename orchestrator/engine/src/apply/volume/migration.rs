//! Takes over the records of State 10, once, when the version is raised. No task changes, and no data is deleted.

use proto_model::id::ProjectName;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::edit::update;
use super::grants;
use super::records::{follow_manifest, note_user, record_need};
use crate::model::{EventKind, Grantee, Task, Tie, Volume};
use crate::state::State;

pub(in crate::apply) fn migrate(state: &mut State) {
    let before = state.clone();
    before.projects().for_each(|project| follow_manifest(state, &project.name));
    drop_tries_of_external_volumes(state);
    share_what_is_shared(state);
    for task in before.tasks() {
        record_data(state, task);
    }
    mark_never_created(state);
    withdraw_removals(state);
    announce_new_ties(state);
}

fn has_had_container(task: &Task) -> bool {
    task.was_ready || task.has_container()
}

/// State 10 recorded an external volume on each node that a task was tried on. The inventories will find the real one.
fn drop_tries_of_external_volumes(state: &mut State) {
    let is_a_try = |volume: &&Arc<Volume>| volume.external && !state.tasks_using(volume).any(|t| has_had_container(t));
    for volume in state.volumes().filter(is_a_try).cloned().collect::<Vec<_>>() {
        state.remove_volume(&volume.key);
    }
}

/// A volume that several projects mount goes on working. On each node, the project that had it first owns it.
fn share_what_is_shared(state: &mut State) {
    let mut users: BTreeMap<String, BTreeSet<ProjectName>> = BTreeMap::new();
    for service in state.services() {
        for (key, volume) in &service.volumes {
            let project = &service.key.project;
            users.entry(volume.name_in_docker(project, key)).or_default().insert(project.clone());
        }
    }
    for (name, projects) in users {
        let mut records: Vec<Arc<Volume>> = state.records_of(&name).cloned().collect();
        records.sort_by_key(|volume| (!volume.is_live(), volume.external, volume.uid.created));
        let (mut owners, mut guests) = (BTreeMap::new(), BTreeSet::new());
        for volume in &records {
            if *owners.entry(volume.key.node).or_insert(&volume.key.project) != &volume.key.project {
                guests.extend(volume.is_live().then_some(&volume.key.project));
                state.remove_volume(&volume.key);
            }
        }
        let is_shared = projects.len() > 1 || owners.values().any(|owner| !projects.contains(*owner));
        let is_guest = |project: &ProjectName| guests.contains(project) || owners.values().all(|own| *own != project);
        for project in projects.iter().filter(|project| is_shared && is_guest(project)) {
            grants::set(state, &name, &Grantee::Project(project.clone()), true);
        }
    }
}

/// State 10 had no records of host paths, and kept a volume's first name in Docker when the manifest changed it.
fn record_data(state: &mut State, task: &Task) {
    for need in state.needs_of_task(task).iter().filter(|need| !need.external || has_had_container(task)) {
        if let Some(key) = record_need(state, &task.service.project, need, task.node) {
            update(state, &key, |volume| volume.is_new = !has_had_container(task));
        }
        if let Some(service) = state.service(&task.service).filter(|_| task.is_wanted()).cloned() {
            note_user(state, &service, task.slot, need, task.node);
        }
    }
}

/// State 10 recorded a volume with its first task, which may never have got a container, as when its image is missing.
fn mark_never_created(state: &mut State) {
    let before = state.clone();
    for volume in before.volumes().filter(|volume| !volume.external && volume.key.slot().is_none()) {
        if before.is_volume_used(volume) && !before.tasks_using(volume).any(|task| has_had_container(task)) {
            update(state, &volume.key, |volume| volume.is_new = true);
        }
    }
}

/// State 10 let a removal wait until the volume was free, also if a service had it under another key.
fn withdraw_removals(state: &mut State) {
    let is_needed = |volume: &&Arc<Volume>| {
        let is_spare = state.copies(&volume.key.project, &volume.docker_name).iter().any(|copy| copy.is_live());
        volume.removing && (state.is_volume_used(volume) || !is_spare && state.service_naming(volume).is_some())
    };
    for volume in state.volumes().filter(is_needed).cloned().collect::<Vec<_>>() {
        update(state, &volume.key, |volume| volume.removing = false);
        let message = "the pending removal of the volume was cancelled, because a service mounts it".to_owned();
        state.record(&volume.key, EventKind::VolumeKept, message);
    }
}

fn announce_new_ties(state: &mut State) {
    let before = state.clone();
    for service in before.services().filter(|s| !s.is_global() && !s.removing && s.spec.failover.on_lost.is_none()) {
        let needs = Vec::from_iter(before.needs(service).into_iter().filter(|need| need.tie == Tie::Node));
        let was_tied = needs.iter().any(|need| !need.is_path() && !need.external);
        if let Some(need) = needs.first().filter(|_| !was_tied) {
            let message = format!(
                "the service no longer starts on another node when its node is lost, because it uses {need}. If \
                 every node has that same data (as with NFS), set `x-wherry: {{shared_storage: [{}]}}`",
                need.key
            );
            state.record(&service.key, EventKind::FailoverChanged, message);
        }
    }
}
