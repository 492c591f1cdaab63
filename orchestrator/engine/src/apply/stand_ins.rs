//! Lets a removed service keep serving its hosts and published ports until the new services that take them are ready.
//!
//! `reconcile/removal` decides when that is. Only the services of one release stand in at a time, so a project never
//! runs more than two releases.

use proto_model::compat::versions::RENAMES;
use proto_model::id::{ProjectName, ServiceKey, ServiceName};
use proto_model::route::memory_of;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::Service;
use crate::networking::routes::{ROUTES_MAX_BYTES, hosts_of, routes, shared_port, weight};
use crate::outcome::ServiceChange;
use crate::state::State;

/// For a project whose services were just put, with these changes.
pub(super) fn choose(state: &mut State, project: &ProjectName, changes: &BTreeMap<ServiceName, ServiceChange>) {
    let removing = Vec::from_iter(state.services_of(project).filter(|s| s.removing).cloned());
    if state.version < RENAMES || removing.is_empty() {
        return;
    }
    let has_changed = |service: &Service, how| changes.get(&service.key.service) == Some(&how);
    let hosts = BTreeMap::from_iter(state.services_of(project).map(|s| (s.key.service.clone(), hosts_of(&s.spec))));
    let takes_from = |new: &Service, old: &Service| {
        hosts.get(&new.key.service).zip(hosts.get(&old.key.service)).is_some_and(|(new, old)| !new.is_disjoint(old))
            || new.spec.ports.iter().any(|port| shared_port(port, &old.spec).is_some())
    };
    let successors = |state: &State, old: &Service| {
        let is_new = |s: &Service| has_changed(s, ServiceChange::Created) || old.successors.contains(&s.key.service);
        let new = state.services_of(project).filter(|s| !s.removing && is_new(s) && takes_from(s, old));
        new.map(|service| service.key.service.clone()).collect()
    };
    for old in removing.iter().filter(|old| old.is_standing_in()) {
        set(state, &old.key, successors(state, old));
    }
    if !state.services_of(project).any(|service| service.is_standing_in()) {
        for old in removing.iter().filter(|old| has_changed(old, ServiceChange::Removed)) {
            if can_stand_in(state, old) {
                set(state, &old.key, successors(state, old));
            }
        }
    }
    let is_any = state.services_of(project).any(|service| service.is_standing_in());
    if is_any && (would_deadlock(state, &removing) || !routes_fit(state, project)) {
        removing.iter().for_each(|old| _ = end(state, &old.key));
    }
}

/// Returns whether the service stood in.
pub(super) fn end(state: &mut State, key: &ServiceKey) -> bool {
    set(state, key, BTreeSet::new())
}

fn set(state: &mut State, key: &ServiceKey, successors: BTreeSet<ServiceName>) -> bool {
    let Some(service) = state.service(key).filter(|service| service.successors != successors) else { return false };
    let service = Service { successors, modified: state.revision, ..(**service).clone() };
    state.services.insert(key.clone(), Arc::new(service));
    true
}

fn can_stand_in(state: &State, old: &Service) -> bool {
    state.tasks_of(&old.key).any(|task| task.is_wanted() && task.status.is_ready()) && can_overlap(state, old)
}

/// Whether a service that replaces this one can start while it runs.
fn can_overlap(state: &State, old: &Service) -> bool {
    state.stop_first(old).is_none() && !state.needs(old).iter().any(|need| need.is_exclusive())
}

/// A removed database stops after its removed dependants, whose successors may be waiting for its successor.
fn would_deadlock(state: &State, removing: &[Arc<Service>]) -> bool {
    let is_awaited = |old: &Service| removing.iter().any(|other| other.spec.depends_on.contains_key(&old.key.service));
    removing.iter().any(|old| is_awaited(old) && !can_overlap(state, old))
}

/// Admission has counted only the routes of the new release.
fn routes_fit(state: &State, project: &ProjectName) -> bool {
    let own = routes(state).filter(|(key, _)| key.project == *project).map(|(_, route)| state.gateway().resolve(route));
    weight(state.gateway(), routes(state).map(|(_, route)| route), ROUTES_MAX_BYTES) <= ROUTES_MAX_BYTES
        && memory_of(own).is_ok()
}
