//! Repeats the deletion of each project of the backup whose name the nodes know as that of a later project.
//!
//! The later one is then adopted like any that was created after the backup. Otherwise its deployers would get the
//! releases and the stored values of another team. No data is touched.

use proto_model::id::ProjectName;
use proto_model::preview::group_of;
use proto_model::revision::Uid;
use std::collections::{BTreeMap, BTreeSet};

use crate::adoption::RECREATED;
use crate::apply::{alerts, predecessor, preview};
use crate::model::{EventKind, Recovery, Volume};
use crate::state::State;

/// A node that was away during a deletion still reports the predecessor's tasks, which must not join the later project.
/// Nor does a late node replace a project that has been applied since the first adoption.
pub(super) fn drop_tasks_of_namesakes(state: &State, recovery: &mut Recovery) {
    let found = recovery.found.clone();
    let mut reports = Vec::from_iter(&found);
    reports.retain(|(_, task)| task.assignment.fingerprints.project != Uid::default());
    reports.sort_by_key(|((node, _), _)| recovery.ahead.get(node).copied());
    let mut newest = BTreeMap::new();
    newest.extend(reports.iter().map(|(_, it)| (&it.assignment.service.project, it.assignment.fingerprints.project)));
    for (key, task) in reports {
        let name = &task.assignment.service.project;
        // A project that was created since the restore may be the late node's, applied once more.
        let adopted = state.project(name).filter(|own| !recovery.is_paused() && own.uid.epoch < state.epoch());
        let wanted = match adopted {
            Some(own) if Some(own.modified) > recovery.resumed => own.uid,
            Some(own) => own.uid.max(newest[name]),
            None => newest[name],
        };
        let reported = task.assignment.fingerprints.project;
        if reported < wanted || adopted.is_some() && reported != wanted {
            recovery.found.remove(key);
        }
    }
}

/// A preview that the same project has opened again has no predecessor.
pub(super) fn forget_predecessors(state: &mut State, recovery: &Recovery) {
    let mut later = Vec::from_iter(recovery.found.values().map(|task| &task.assignment));
    later.retain(|task| state.project(&task.service.project).is_some_and(|own| own.uid < task.fingerprints.project));
    // A project that was applied after the servers went back is no predecessor, whatever its id.
    let settled = recovery.settled_after().filter(|_| recovery.has_witnesses());
    later.retain(|task| {
        settled.is_none_or(|at| state.project(&task.service.project).is_some_and(|own| own.modified <= at))
    });
    let names = BTreeSet::from_iter(later.iter().map(|task| &task.service.project));
    later.retain(|task| match (state.preview(&task.service.project), &task.fingerprints.preview) {
        (Some(known), Some((parent, _))) => known.parent != *parent || names.contains(parent),
        _ => true,
    });
    BTreeSet::from_iter(later.iter().map(|task| &task.service.project))
        .into_iter()
        .for_each(|name| forget(state, name));
}

fn forget(state: &mut State, name: &ProjectName) {
    if state.preview(name).is_some() {
        preview::forget(state, name);
    }
    let before = state.clone();
    for service in before.services_of(name) {
        before.tasks_of(&service.key).for_each(|task| state.remove_task(task.id));
        state.services.remove(&service.key);
        alerts::forget_failures(state, &service.key);
    }
    // A standby copy stays, because it may be all that is left of a volume that the later project has taken over. It
    // may as well hold the predecessor's data, so it counts as outdated, and only an admin can promote it.
    for volume in before.volumes_in(name) {
        let (backups, restore_tests, restored_from) = Default::default();
        let content = if volume.standby.last_good.is_some() { state.uid() } else { volume.content };
        state.insert_volume(Volume { backups, restore_tests, restored_from, content, ..(**volume).clone() });
    }
    state.projects.remove(name);
    predecessor::end(state, name);
    let group = group_of(name).ok().filter(|group| before.project(group).is_none());
    for owner in group.iter().chain([name]) {
        let Some(mut settings) = state.settings_of(Some(owner)).cloned() else { continue };
        (settings.variables, settings.variable_changes, settings.secrets, settings.logins) = Default::default();
        state.put_settings(Some(owner), settings);
    }
    state.record(name, EventKind::ProjectRemoved, RECREATED.to_owned());
}
