//! Admits routes: each is valid, and a host belongs to one project.

use proto_model::compat::versions::KNOWN_NOTICES;
use proto_model::duplicate_routes::{duplicates, without};
use proto_model::id::{ServiceKey, ServiceName};
use proto_model::node::FEATURE_GATEWAY_BUDGET;
use proto_model::route::rule::ANY_HOST;
use proto_model::route::{LabelRoutes, ROUTES_PER_SERVICE_MAX, Route, is_label_proxy, is_local_name};
use proto_model::spec::ProjectSpec;
use std::collections::{BTreeMap, BTreeSet};

use super::problem;
use crate::networking::routes::{Obstacles, ROUTES_MAX_BYTES, publishes, routes, weight};
use crate::outcome::FieldProblem;
use crate::state::{ISOLATION, State};

fn routes_of(spec: &ProjectSpec) -> impl Iterator<Item = (&ServiceName, &Route)> {
    spec.services.iter().flat_map(|(name, service)| service.routes.iter().map(move |route| (name, route)))
}

pub(super) fn field(service: &ServiceName, route: &Route) -> String {
    format!("services.{service}.{}", if route.from_labels { "labels" } else { "x-wherry.http" })
}

pub(super) fn admit(state: &State, spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    problems.extend(taken_port(state, spec).or_else(|| taken_labels(state, spec)));
    if let Some(problem) = taken_by_console(state, spec) {
        return problems.push(problem);
    }
    if routes_of(spec).next().is_none() {
        return;
    }
    let others = routes(state).filter(|(key, _)| key.project != spec.name).map(|(_, route)| route);
    let all = others.chain(routes_of(spec).map(|(_, route)| route));
    if weight(state.gateway(), all, ROUTES_MAX_BYTES) > ROUTES_MAX_BYTES {
        return problems.push(problem(
            "services",
            "the cluster's routes would be larger than 1 MiB",
            "use fewer routes; a wildcard host such as `*.example.com` can replace many",
        ));
    }
    let (mut names, mut conditions) = (BTreeSet::new(), BTreeMap::new());
    for (service, route) in routes_of(spec) {
        let twin = conditions.insert((&route.rule, route.priority, route.scheme.as_str()), service);
        let fault = match (route.check(), twin) {
            (Err(why), _) => why,
            _ if spec.services[service].routes.len() > ROUTES_PER_SERVICE_MAX => {
                let message = format!("a service can have at most {ROUTES_PER_SERVICE_MAX} routes");
                return problems.push(problem(&field(service, route), &message, "list several hosts in one route"));
            }
            _ if !names.insert((service, &route.name)) => {
                "the route name is used twice; rename one of the routes".to_owned()
            }
            (_, Some(other)) if !route.from_labels => {
                format!("`{other}` has a route for the same requests; change the host or path of one route")
            }
            _ => continue,
        };
        problems.push(problem(&field(service, route), &format!("route `{:.128}`: {fault}", route.name), ""));
    }
    taken_hosts(state, spec, problems);
}

/// A pair that the `present` release has stays accepted, so that its project can still be deployed.
pub(crate) fn admit_duplicates(present: Option<&ProjectSpec>, spec: &ProjectSpec) -> Vec<FieldProblem> {
    let known = present.map(duplicates).unwrap_or_default();
    let new = without(duplicates(spec), &known).into_iter().filter(|pair| !pair.is_from_labels);
    new.map(|pair| {
        let ([other, service], name) = (pair.services, &pair.route.name);
        let message = format!("route `{name:.128}`: `{other}` has a route for the same requests to {}", pair.host);
        problem(&field(service, pair.route), &message, "change the host or path of one route")
    })
    .collect()
}

fn taken_hosts(state: &State, spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    let reads_labels = Obstacles::of(state).labels.is_none();
    let claims = |route: &Route| if reads_labels || !route.from_labels { route.claims() } else { Vec::new() };
    let mut owners: BTreeMap<String, &ServiceKey> = BTreeMap::new();
    for (key, route) in routes(state).filter(|(key, _)| key.project != spec.name) {
        owners.extend(claims(route).into_iter().map(|claim| (claim, key)));
    }
    for (service, route) in routes_of(spec) {
        for (claim, owner) in claims(route).iter().filter_map(|claim| owners.remove_entry(claim)) {
            let message = match claim.as_str() {
                ANY_HOST => format!(
                    "`{owner}` already has a route without a host name, and only one project can have such a \
                     catch-all route"
                ),
                host => format!("host {host} belongs to `{owner}`"),
            };
            let hint = match route.from_labels {
                true => {
                    "choose another host name. If all routing labels in the cluster are meant for your own proxy, an \
                     admin can make Wherry ignore them with `ctl gateway settings labels=off`"
                }
                false if claim == ANY_HOST => "set `host` for this route",
                false => "choose another host name for this route; only services of the same project can share one",
            };
            problems.push(problem(&field(service, route), &message, hint));
        }
    }
}

/// Any page under the console's host could read its sessions. Labels count even while they are left to another proxy.
fn taken_by_console(state: &State, spec: &ProjectSpec) -> Option<FieldProblem> {
    let console = state.gateway().console.as_ref()?;
    if spec.name == console.service.project {
        return Some(problem("name", "the web console uses this project name", "choose another name for the project"));
    }
    let (service, route) = routes_of(spec).find(|(_, route)| route.claims().contains(&console.host))?;
    let message = format!("host {} belongs to the console", console.host);
    Some(problem(&field(service, route), &message, "choose another host"))
}

/// Other projects' routes for public names. Labels count once ACME is on: before, they may be waiting for their proxy.
fn public_routes<'a>(state: &'a State, spec: &ProjectSpec) -> impl Iterator<Item = (&'a ServiceKey, &'a Route)> {
    let counts_labels = state.gateway().settings.acme.directory.is_some() && Obstacles::of(state).labels.is_none();
    routes(state).filter(move |(key, route)| {
        key.project != spec.name
            && (counts_labels || !route.from_labels)
            && (state.gateway().is_console(key) || !route.claims().iter().all(|host| is_local_name(host)))
    })
}

/// A proxy that reads labels would end the gateway's routes from labels.
fn taken_labels(state: &State, spec: &ProjectSpec) -> Option<FieldProblem> {
    let (proxy, _) = spec.services.iter().find(|(_, service)| is_label_proxy(&service.container.image))?;
    let gives_way = state.gateway().settings.labels == LabelRoutes::Auto;
    let (user, _) = public_routes(state, spec).find(|(_, route)| gives_way && route.from_labels)?;
    Some(problem(
        &format!("services.{proxy}.image"),
        &format!("this proxy reads routing labels, but Wherry's gateway already serves `{user}` from such labels"),
        "choose which one serves these routes: run `ctl gateway settings labels=on` for the gateway, or use \
         `labels=off` for your proxy",
    ))
}

/// The gateway gives its ports up to a service, but not while it serves a public site of another project.
fn taken_port(state: &State, spec: &ProjectSpec) -> Option<FieldProblem> {
    let settings = &state.gateway().settings;
    let (port, service) = [settings.http_port, settings.https_port].into_iter().flatten().find_map(|port| {
        let (name, _) = spec.services.iter().find(|(_, service)| publishes(service, port))?;
        (!state.services().any(|service| publishes(&service.spec, port))).then_some((port, name))
    })?;
    let (user, _) = public_routes(state, spec).next()?;
    let message = format!("port {port} is used by the gateway for `{user}`");
    Some(problem(
        &format!("services.{service}.ports"),
        &message,
        "add a route with `x-wherry: {http: {host: NAME}}` instead, or publish another port",
    ))
}

/// For a project that was just applied.
pub(crate) fn notices(before: &State, after: &State, spec: &ProjectSpec) -> BTreeSet<String> {
    if routes_of(spec).next().is_none() && !crate::projection::gateway::may_differ(before, after) {
        return BTreeSet::new();
    }
    let (earlier, now) = (Obstacles::of(before), Obstacles::of(after));
    let notice = |(key, route): (&ServiceKey, &Route)| match (now.to(route), key.project == spec.name) {
        (_, true) if !spec.services.contains_key(&key.service) => None,
        (Some(why), is_own) if is_own || earlier.to(route).is_none() => {
            Some(format!("the gateway does not serve {key}: {}", why.describe(Some(&spec.name))))
        }
        _ => None,
    };
    let is_new = routes_of(spec).any(|(_, route)| after.gateway().resolve(route).needs_new_agents());
    let outdated = after.nodes().find(|node| is_new && !node.info.features.contains(FEATURE_GATEWAY_BUDGET));
    let outdated = outdated.map(|node| {
        format!("node {} ignores `backend_tls` and `copy_cookies`; upgrade the agent there", node.info.hostname)
    });
    let lacking = routes_of(spec).filter(|(_, route)| route.refused.is_none() && now.to(route).is_none());
    let lacking = lacking.filter_map(|(service, route)| {
        let why = after.gateway().resolve(route).refused.clone()?;
        let remedy = after.gateway().remedy(route);
        Some(format!(
            "route `{}` of `{service}` returns 503: {why}; to update the definitions from your Traefik \
             configuration, an admin can run {remedy}",
            route.name
        ))
    });
    let untrusted = (after.version() < KNOWN_NOTICES).then(|| local_ca_notice(after, spec)).flatten();
    let others = outdated.into_iter().chain(lacking).chain(untrusted).chain(opened_early(before, after, spec));
    routes(after).filter_map(notice).chain(others).collect()
}

/// If a served route of the project has a public name, for which no trusted certificate will be ordered.
pub(crate) fn local_ca_notice(state: &State, spec: &ProjectSpec) -> Option<String> {
    if state.gateway().settings.acme.directory.is_some() || routes_of(spec).next().is_none() {
        return None;
    }
    let obstacles = Obstacles::of(state);
    let is_own = |key: &ServiceKey| key.project == spec.name && spec.services.contains_key(&key.service);
    let is_public = |route: &Route| !route.certificate_names().iter().all(|name| is_local_name(name));
    routes(state).any(|(key, route)| is_own(key) && obstacles.to(route).is_none() && is_public(route)).then(|| {
        "certificates are issued by the cluster's local CA, which browsers do not trust; to get trusted \
         certificates, run `ctl gateway settings acme=letsencrypt` once"
            .to_owned()
    })
}

/// Routes change at once, but containers one by one. A release may drop a login because its new image has its own.
fn opened_early(before: &State, after: &State, spec: &ProjectSpec) -> Option<String> {
    let is_protected = Route::may_restrict_access;
    after.services_of(&spec.name).filter(|_| after.version() >= ISOLATION).find_map(|now| {
        let was = before.service(&now.key).filter(|was| was.spec_hash != now.spec_hash)?;
        let had_protection =
            |route: &&Route| was.spec.routes.iter().any(|old| old.rule == route.rule && is_protected(old));
        let route = now
            .spec
            .routes
            .iter()
            .filter(|route| route.refused.is_none() && !is_protected(route))
            .find(had_protection)?;
        Some(format!(
            "route `{}` of `{}` loses its login or allowlist immediately, while the old containers still serve \
             requests. If they must stay protected, keep the login or allowlist in the file until the update has \
             finished",
            route.name, now.key.service
        ))
    })
}
