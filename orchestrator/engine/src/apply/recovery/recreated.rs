//! Repeats the deletion of each project of the backup whose name the nodes know as that of a later project.
//!
//! The later one is then adopted like any that was created after the backup. Otherwise its deployers would get the
//! releases and the stored values of another team. No data is touched.

use proto_model::id::ProjectName;
use proto_model::preview::group_of;
use std::collections::BTreeSet;

use crate::adoption::RECREATED;
use crate::apply::{alerts, predecessor};
use crate::model::{EventKind, Recovery, Volume};
use crate::state::State;

/// A preview's record says by itself whether it was opened again.
pub(super) fn forget_predecessors(state: &mut State, recovery: &Recovery) {
    let reported = recovery.found.values().map(|task| &task.assignment);
    let recreated = reported.filter(|task| {
        let name = &task.service.project;
        state.preview(name).is_none() && state.project(name).is_some_and(|own| own.uid < task.fingerprints.project)
    });
    let names = BTreeSet::from_iter(recreated.map(|task| task.service.project.clone()));
    names.iter().for_each(|name| forget(state, name));
}

fn forget(state: &mut State, name: &ProjectName) {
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
