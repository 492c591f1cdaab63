//! What an adoption has left to decide: it stops an apply, or an apply settles it.

use std::sync::Arc;

use imbl::OrdMap;
use proto_model::id::{ProjectName, ServiceKey};
use proto_model::spec::{ProjectSpec, Retention};

use crate::adoption::{outdated_middleware, unconfirmed_values};
use crate::model::{FoundTask, Loss, ProjectSettings, Recovery, Service};
use crate::outcome::Rejection;
use crate::projection::fingerprints;
use crate::state::State;

/// The apply would bring back a value, or a user, that was replaced after the backup.
pub(super) fn refuse_put(state: &State, spec: &ProjectSpec) -> Option<Rejection> {
    let mut routes = spec.services.values().flat_map(|service| &service.routes);
    let middleware = routes.find_map(|route| state.gateway().outdated_in(route)).map(|name| outdated_middleware(&name));
    let doubt = unconfirmed_values(state, &spec.name).or(middleware)?;
    Some(Rejection::WrongState(format!("nothing was applied, because {doubt}")))
}

/// For an apply that was accepted.
pub(super) fn note_applied(state: &mut State, spec: &ProjectSpec) {
    let owner = state.settings_owner(&spec.name).clone();
    if let Some(settings) = state.settings_of(Some(&owner)).filter(|own| !own.outdated_secrets.is_empty()) {
        // Those secrets have been replaced or removed.
        state.put_settings(Some(&owner), ProjectSettings { outdated_secrets: Default::default(), ..settings.clone() });
    }
    for (name, service) in &spec.services {
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let Some(recovery) = state.recovery.as_mut().filter(|own| own.losses.contains_key(&key)) else { continue };
        let losses = &mut Arc::make_mut(recovery).losses;
        let mut detached = losses.remove(&key).unwrap_or_default().detached;
        // The file itself has these steps.
        service.routes.iter().for_each(|route| _ = detached.remove(&Loss::mark(route)));
        if !detached.is_empty() {
            losses.insert(key, Loss { has_old_settings: false, detached });
        }
    }
}

/// For a service that has followed the nodes. `newest` is the newest report of it.
pub(super) fn note_old_settings(state: &State, recovery: &mut Recovery, newest: &FoundTask) {
    let (key, reported) = (&newest.assignment.service, newest.assignment.fingerprints.settings);
    let differs = |service: &Service| match reported {
        // An old agent cannot tell, and a shorter `keep` is the one setting that would destroy something.
        0 => service.volumes.keys().any(|volume| has_retention(state, &key.project, volume)),
        _ => fingerprints::of_settings(state, service) != reported,
    };
    if state.service(key).is_some_and(|service| !service.is_one_off() && differs(service)) {
        recovery.losses.entry(key.clone()).or_default().has_old_settings = true;
    }
}

fn has_retention(state: &State, project: &ProjectName, volume: &str) -> bool {
    let backup = state.project(project).and_then(|own| own.spec().copies.get(volume)?.backup.as_ref());
    backup.is_some_and(|backup| backup.keep != Retention::default())
}

/// The losses that still hold when State is restored again.
pub(super) fn lasting_losses(state: &State) -> OrdMap<ServiceKey, Loss> {
    let losses = state.recovery().into_iter().flat_map(|recovery| &recovery.losses);
    let lasting = losses.filter_map(|(key, loss)| {
        let detached = loss.detached_routes(&state.service(key)?.spec).map(Loss::mark).collect();
        Some((key.clone(), Loss { detached, ..*loss })).filter(|(_, loss)| *loss != Loss::default())
    });
    lasting.collect()
}

/// For the first adoption. No node can tell whether `keep` has changed for a volume whose services have no tasks.
pub(super) fn note_unknown_retention(state: &State, recovery: &mut Recovery) {
    for project in state.projects() {
        for key in project.spec().copies.keys().filter(|key| has_retention(state, &project.name, key)) {
            let users = || state.services_of(&project.name).filter(|s| !s.is_one_off() && s.volumes.contains_key(key));
            if users().all(|service| state.tasks_of(&service.key).next().is_none()) {
                users().for_each(|service| {
                    recovery.losses.entry(service.key.clone()).or_default().has_old_settings = true
                });
            }
        }
    }
}
