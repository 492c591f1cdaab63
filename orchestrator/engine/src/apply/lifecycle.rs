//! `ctl stop`, `start` and `restart`. Only a restart makes a release.

use proto_model::compat::causes::lacks_host_path;
use proto_model::compat::versions::{HOST_PATH_RETRIES, OUTAGES};
use proto_model::id::{ProjectName, ServiceKey, ServiceName};
use std::collections::BTreeSet;
use std::sync::Arc;

use super::release::admit_and_put;
use super::{refusal, rollout};
use crate::model::{EventKind, Task};
use crate::model::{Lifecycle, LifecycleAction, Origin, Stop};
use crate::outcome::{Outcome, Rejection, ServiceChange};
use crate::state::State;

type Names = BTreeSet<ServiceName>;

pub(super) fn change(state: &mut State, name: &ProjectName, services: &Names, action: LifecycleAction) -> Outcome {
    let project = match state.projects.get(name).cloned() {
        None => return Outcome::Rejected(Rejection::NoProject(name.clone())),
        Some(project) if project.deletion.is_some() => return Outcome::Rejected(Rejection::Deleting(name.clone())),
        Some(project) => project,
    };
    let known = &project.spec().services;
    if let Some(unknown) = services.iter().find(|service| !known.contains_key(*service)) {
        let key = key(name, unknown);
        let is_one_off = state.service(&key).is_some_and(|service| service.is_one_off());
        return if is_one_off { refusal::one_off(&key) } else { Outcome::Rejected(Rejection::NoService(key)) };
    }
    let named: Names = if services.is_empty() { known.keys().cloned().collect() } else { services.clone() };
    let (revision, release) = (state.revision, project.release);
    let unchanged = Outcome::Project { revision, release, changed: false, services: Vec::new(), notices: Vec::new() };
    match action {
        LifecycleAction::Stop => switch(state, name, &named, Lifecycle::Stopped, unchanged),
        LifecycleAction::Start => {
            let mut outcome = start_with_dependencies(state, name, named.clone(), unchanged);
            for woken in named.iter().filter(|service| super::scaling::wake(state, &key(name, service))) {
                note_update(&mut outcome, woken);
            }
            start_containers(state, name, &named, outcome)
        }
        LifecycleAction::Restart => {
            let keys = Vec::from_iter(named.iter().map(|service| key(name, service)));
            let mut tasks = keys.iter().flat_map(|key| state.tasks_of(key));
            if let Some(why) = tasks.find_map(|task| crate::admission::data::blocked_restart(state, task)) {
                return Outcome::Rejected(Rejection::WrongState(why));
            }
            drop(tasks);
            let origin = Origin::Restarted { services: named.iter().cloned().collect() };
            let spec = (**project.spec()).clone();
            let outcome = admit_and_put(state, Some(&project), spec, origin, &mut Default::default());
            start_with_dependencies(state, name, named, outcome)
        }
    }
}

/// Starts the stopped ones among `names` and their dependencies, unless `outcome` is a refusal, and adds them to it.
pub(super) fn start_with_dependencies(
    state: &mut State,
    project: &ProjectName,
    mut names: Names,
    outcome: Outcome,
) -> Outcome {
    let mut left: Vec<ServiceName> = names.iter().cloned().collect();
    while let Some(name) = left.pop() {
        let needed = state.service(&key(project, &name)).into_iter().flat_map(|s| s.spec.depends_on.keys());
        left.extend(needed.filter(|needed| names.insert((*needed).clone())).cloned());
    }
    names.retain(|name| state.service(&key(project, name)).is_some_and(|service| service.is_stopped()));
    switch(state, project, &names, Lifecycle::Started, outcome)
}

/// Replaces the tasks of these services whose containers somebody has stopped, and those that wait for another try at
/// their image or a host path, unless `outcome` is a refusal.
pub(super) fn start_containers(
    state: &mut State,
    project: &ProjectName,
    names: &Names,
    mut outcome: Outcome,
) -> Outcome {
    if state.has_inventories() && matches!(outcome, Outcome::Project { .. }) {
        let services = state.services_of(project).filter(|service| names.contains(&service.key.service));
        let tasks = services.flat_map(|service| state.tasks_of(&service.key));
        let (unmounted, tasks): (Vec<_>, Vec<_>) = tasks.cloned().partition(|task| {
            state.version() >= HOST_PATH_RETRIES && !task.has_container() && lacks_host_path(&task.status.message)
        });
        super::volume::replace_tasks(state, unmounted, "a host path was missing, and an operator asked to try again");
        let is_stuck = |task: &&Arc<Task>| task.is_wanted() && (task.is_stopped_from_outside() || task.lacks_image());
        let (waiting, stopped): (Vec<_>, Vec<_>) =
            tasks.iter().filter(is_stuck).cloned().partition(|task| task.lacks_image());
        super::volume::replace_tasks(state, waiting, "its image was missing, and an operator asked to try again");
        stopped.iter().for_each(|task| note_update(&mut outcome, &task.service.service));
        super::volume::replace_tasks(state, stopped, "an operator started the service");
    }
    outcome
}

fn switch(state: &mut State, project: &ProjectName, names: &Names, to: Lifecycle, mut outcome: Outcome) -> Outcome {
    if !matches!(outcome, Outcome::Project { .. }) {
        return outcome;
    }
    for name in names {
        let key = key(project, name);
        let Some(service) = state.services.get_mut(&key).filter(|service| service.lifecycle != to) else { continue };
        let service = Arc::make_mut(service);
        (service.lifecycle, service.modified) = (to, state.revision);
        if to == Lifecycle::Stopped {
            service.last_stop = (state.version >= OUTAGES).then_some(Stop { since: state.clock, until: None });
        } else {
            let open = service.last_stop.filter(|stop| stop.until.is_none());
            service.last_stop = open.map(|stop| Stop { until: Some(state.clock), ..stop });
            service.maintenance.clear();
            // Services that start together do so in the order of `depends_on`.
            service.gates.retain(|dependency, _| !names.contains(dependency));
        }
        let kind = if to == Lifecycle::Stopped { EventKind::ServiceStopped } else { EventKind::ServiceStarted };
        state.record(&key, kind, String::new());
        if to == Lifecycle::Started && state.has_inventories() {
            rollout::retry_failed(state, &key);
        }
        note_update(&mut outcome, name);
    }
    outcome
}

pub(super) fn note_update(outcome: &mut Outcome, name: &ServiceName) {
    let Outcome::Project { changed, services, .. } = outcome else { return };
    *changed = true;
    match services.iter_mut().find(|(listed, _)| listed == name) {
        Some((_, change @ ServiceChange::Unchanged)) => *change = ServiceChange::Updated,
        Some(_) => {}
        None => services.push((name.clone(), ServiceChange::Updated)),
    }
}

fn key(project: &ProjectName, service: &ServiceName) -> ServiceKey {
    ServiceKey { project: project.clone(), service: service.clone() }
}
