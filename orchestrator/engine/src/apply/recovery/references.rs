//! Turns the routes that nodes serve back into those of a spec, and finds the named middlewares that are outdated.
//!
//! Nodes have the steps of a named middleware in its place. A route gets its reference back where the restored definition
//! gives the same steps. Otherwise it keeps the steps, and is recorded as detached.
//!
//! # Guarantees
//! The steps of a route never become a definition: a deployer may have written them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::id::ServiceKey;
use proto_model::preview::login_place;
use proto_model::route::{Middleware, Route, RouteScheme};

use super::service::take_routes;
use crate::model::gateway::GatewayState;
use crate::model::{FoundGateway, Loss, Recovery};
use crate::projection::gateway::service_route;
use crate::state::State;

/// The steps that nodes get for each name.
type Definitions<'a> = BTreeMap<&'a str, Vec<Middleware>>;

/// `before` is State without what the nodes have reported.
pub(super) fn restore(state: &mut State, before: &State, recovery: &mut Recovery) {
    let found = recovery.gateway.take();
    for (key, routes) in found.iter().flat_map(|found| &found.routes) {
        take_served(state, key, routes);
    }
    let fingerprints = found.as_deref().map_or(&[][..], |found: &FoundGateway| &found.middleware_fingerprints);
    let mut definitions = definitions(before.gateway());
    if recovery.is_paused() {
        let mut outdated = contradicted(state, before, &definitions);
        if !fingerprints.is_empty() {
            // State 12 did not record when a middleware was changed.
            outdated.retain(|name| before.gateway().middlewares.get(name).is_some_and(|own| own.changed.0 == 0));
            outdated.extend(unreported(before.gateway(), fingerprints));
        }
        Arc::make_mut(&mut state.gateway).outdated_middlewares.extend(outdated);
    }
    definitions.retain(|name, _| state.gateway().outdated_in(&referring_to(name)).is_none());
    let has_named = !fingerprints.is_empty() || !before.gateway().middlewares.is_empty();
    let now = state.clone();
    for [old, new] in State::services_changed(before, &now) {
        let known = old.map_or(&[][..], |old| &old.spec.routes);
        let Some(service) = new.filter(|new| new.spec.routes != known) else { continue };
        let mut routes = service.spec.routes.clone();
        for route in routes.iter_mut().filter(|route| !known.contains(route)) {
            let known = known.iter().find(|known| known.name == route.name);
            *route = as_written(&now, &service.key, known, route, &definitions);
            if is_detached(known, route, has_named) {
                recovery.losses.entry(service.key.clone()).or_default().detached.insert(Loss::mark(route));
            }
        }
        edit_routes(state, &service.key, routes);
    }
}

fn edit_routes(state: &mut State, key: &ServiceKey, routes: Vec<Route>) {
    if let Some(service) = state.services.get_mut(key).filter(|own| own.spec.routes != routes).map(Arc::make_mut) {
        (Arc::make_mut(&mut service.spec).routes, service.modified) = (routes, state.revision);
    }
}

/// A service without tasks keeps its hosts and ports, like its container, and takes only the steps.
fn take_served(state: &mut State, key: &ServiceKey, served: &[Route]) {
    let Some(mut routes) = state.service(key).map(|service| service.spec.routes.clone()) else { return };
    if state.tasks_of(key).any(|task| task.is_wanted()) {
        take_routes(state, &mut routes, served);
    } else {
        for route in &mut routes {
            if let Some(found) = served.iter().find(|found| found.name == route.name && found.refused.is_none()) {
                route.middlewares.clone_from(&found.middlewares);
            }
        }
    }
    edit_routes(state, key, routes);
}

fn referring_to(name: &str) -> Route {
    Route { port_from_image: true, middlewares: vec![Middleware::Named(name.to_owned())], ..Route::default() }
}

fn definitions(gateway: &GatewayState) -> Definitions<'_> {
    let steps = |name: &str| gateway.with_middlewares(&referring_to(name)).middlewares.clone();
    gateway.middlewares.keys().map(|name| (name.as_str(), steps(name))).filter(|(_, steps)| !steps.is_empty()).collect()
}

fn unreported(gateway: &GatewayState, fingerprints: &[u64]) -> Vec<String> {
    gateway.middlewares.keys().filter(|name| !fingerprints.contains(&gateway.fingerprint_of(name))).cloned().collect()
}

/// Where fingerprints do not tell: the middlewares whose steps are gone from a route, and in no route that runs.
fn contradicted(state: &State, before: &State, definitions: &Definitions<'_>) -> Vec<String> {
    let (mut gone, mut served) = (BTreeSet::new(), BTreeSet::new());
    for (old, new) in before.services().filter_map(|old| Some((old, state.service(&old.key)?))) {
        let runs = state.tasks_of(&new.key).any(|task| task.is_wanted());
        for known in &old.spec.routes {
            let Some(found) = new.spec.routes.iter().find(|found| found.name == known.name) else { continue };
            for name in before.gateway().expand(&known.middlewares).names {
                let Some(steps) = definitions.get(name.as_str()) else { continue };
                if found != known && !found.middlewares.windows(steps.len()).any(|own| own == steps) {
                    gone.insert(name);
                } else if runs {
                    served.insert(name);
                }
            }
        }
    }
    gone.difference(&served).map(|name| (*name).clone()).collect()
}

/// The route that would be served as `found`. What nodes are not told comes from `known`, the backup's route.
fn as_written(
    state: &State,
    key: &ServiceKey,
    known: Option<&Route>,
    found: &Route,
    definitions: &Definitions<'_>,
) -> Route {
    let login = state.preview_terms(&key.project).and_then(|terms| terms.login);
    let expected = login.as_deref().into_iter().chain(known.into_iter().flat_map(Route::named_middlewares)).collect();
    let mut route = Route { middlewares: with_references(found, known, expected, definitions), ..found.clone() };
    if let Some(known) = known {
        let served = service_route(state, key, known).route;
        if served == *found {
            return known.clone();
        }
        route.error_percent = known.error_percent;
        if served.scheme == found.scheme && found.entrypoints.is_empty() && served.refused.is_none() {
            (route.scheme, route.entrypoints) = (known.scheme, known.entrypoints.clone());
        }
        if (served.port, served.port_from_image) == (found.port, found.port_from_image) {
            route.port = known.port;
        }
    }
    // No alert would tell that a preview has stopped following its login.
    let (place, login) = (login_place(&route), login.map(Middleware::Named));
    let can_ask = route.scheme != RouteScheme::Passthrough && route.refused.is_none();
    let lacking = login.filter(|login| can_ask && route.middlewares.get(place) != Some(login));
    route.middlewares.splice(place..place, lacking);
    route
}

/// Besides the `expected` names, it refers only to a login or an allow list that nothing else could be.
fn with_references(
    found: &Route,
    known: Option<&Route>,
    mut expected: Vec<&str>,
    definitions: &Definitions<'_>,
) -> Vec<Middleware> {
    let (mut written, mut rest) = (Vec::new(), &found.middlewares[..]);
    while let Some(step) = rest.first() {
        let own = expected.iter().position(|name| definitions.get(name).is_some_and(|steps| rest.starts_with(steps)));
        let name = own.map(|at| expected.remove(at)).or_else(|| {
            let fitting = definitions.iter().filter(|(_, steps)| rest.starts_with(steps) && steps.iter().any(is_guard));
            let longest = fitting.clone().map(|(_, steps)| steps.len()).max()?;
            let names = Vec::from_iter(fitting.filter(|(_, steps)| steps.len() == longest).map(|(name, _)| *name));
            if let [only] = names[..] { (!is_inline(known, step)).then_some(only) } else { None }
        });
        written.push(name.map_or_else(|| step.clone(), |name| Middleware::Named(name.to_owned())));
        rest = &rest[name.map_or(1, |name| definitions[name].len())..];
    }
    written
}

fn is_inline(known: Option<&Route>, step: &Middleware) -> bool {
    known.is_some_and(|known| known.middlewares.contains(step))
}

fn is_guard(step: &Middleware) -> bool {
    matches!(step, Middleware::Allow(_) | Middleware::BasicAuth(_) | Middleware::ForwardAuth(_))
}

/// Whether it has steps that may have come from a named middleware.
fn is_detached(known: Option<&Route>, route: &Route, has_named: bool) -> bool {
    let mut references = known.into_iter().flat_map(Route::named_middlewares);
    let has_lost_one = references.any(|name| route.named_middlewares().all(|own| own != name));
    let mut new = route.middlewares.iter().filter(|s| !matches!(s, Middleware::Named(_)) && !is_inline(known, s));
    new.any(|step| has_lost_one || has_named && is_guard(step))
}
