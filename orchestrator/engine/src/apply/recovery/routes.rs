//! Settles who has a host after an adoption. A backup may bring back the route of a service that has since given its
//! host to another, and the gateway would send the requests to the one that is gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::id::ServiceKey;
use proto_model::route::Route;
use proto_model::route::rule::Rule;

use crate::networking::routes::{Obstacles, routes};
use crate::state::State;

/// Drops each route that clashes with a route of a service that has the better claim. `adopted` are the services that
/// nodes have just reported.
pub(super) fn drop_superseded(state: &mut State, before: &State, adopted: &BTreeSet<&ServiceKey>) {
    let (now, obstacles) = (state.clone(), Obstacles::of(state));
    // What runs wins. Of two that run, nodes know better than a backup, but not better than a cluster that has resumed.
    let claim = |key: &ServiceKey| {
        let runs = now.tasks_of(key).any(|task| task.is_wanted());
        (runs, runs && adopted.contains(key) == now.is_paused())
    };
    // Routes that were admitted side by side stay so.
    let is_known = |key: &ServiceKey, route: &Route| before.service(key).is_some_and(|s| s.spec.routes.contains(route));
    let mut by_host: BTreeMap<String, Vec<(&ServiceKey, &Route)>> = BTreeMap::new();
    for (key, route) in routes(&now).filter(|(_, route)| obstacles.to(route).is_none()) {
        route.claims().into_iter().for_each(|host| by_host.entry(host).or_default().push((key, route)));
    }
    for rivals in by_host.values() {
        let loses = |(key, route): &&(&ServiceKey, &Route)| {
            let takes_it = |(other, theirs): &(&ServiceKey, &Route)| {
                claim(other) > claim(key)
                    && !(is_known(key, route) && is_known(other, theirs))
                    && (other.project != key.project || same_requests(route, theirs, claim(key).0))
            };
            rivals.iter().any(takes_it)
        };
        for (key, route) in rivals.iter().filter(loses) {
            if let Some(service) = state.services.get_mut(*key).map(Arc::make_mut) {
                Arc::make_mut(&mut service.spec).routes.retain(|own| own != *route);
                service.modified = now.revision();
            }
        }
    }
}

/// Services of one project share a host by their paths, or by finer rules.
fn same_requests(route: &Route, other: &Route, runs: bool) -> bool {
    let paths = |route: &Route| route.rule.parse().ok().map(|rule: Rule| rule.paths().join(" "));
    route.scheme == other.scheme
        && ((&route.rule, route.priority) == (&other.rule, other.priority) || !runs && paths(route) == paths(other))
}
