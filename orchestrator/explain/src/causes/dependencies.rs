//! Finds the dependencies that are down while a service runs, whether or not anything of it has failed yet.

use proto_model::revision::Time;

use super::{Cause, Evidence, Kind};
use crate::counts;
use orchestrator_engine::model::Service;
use orchestrator_engine::outages::{dependencies, is_down, sibling};
use orchestrator_engine::state::State;

/// Those that have no such dependency themselves come first, since they can explain the others.
pub(super) fn down(state: &State, service: &Service, now: Time) -> Vec<Cause> {
    let needed = dependencies(state, service);
    if needed.is_empty() || !service.is_active() || counts(state, service).ready == 0 {
        return Vec::new();
    }
    // A request wakes a sleeping service, and a job has no tasks between its runs.
    let is_missing = |other: &&Service| {
        let is_scaled_away = other.replicas() == 0 && !other.is_global() && !other.is_asleep();
        other.spec.job.is_none() && (is_scaled_away || is_down(state, other, now))
    };
    let down = Vec::from_iter(needed.iter().filter_map(|name| sibling(state, service, name)).filter(is_missing));
    let is_effect = |one: &Service| {
        let needed = dependencies(state, one);
        down.iter().any(|other| needed.contains(&other.key.service))
    };
    let mut ordered = down.clone();
    ordered.sort_by_cached_key(|one| is_effect(one));
    let cause =
        |one: &Service| Cause { kind: Kind::Dependency(one.key.service.clone()), evidence: Evidence::Coincidence };
    ordered.into_iter().map(cause).collect()
}
