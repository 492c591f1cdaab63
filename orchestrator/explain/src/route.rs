//! The state of a route, for `ctl get routes` and `ctl why HOST`.

use proto_model::command;
use proto_model::compat::causes::GatewaySubject;
use proto_model::id::{ProjectName, ServiceKey};
use proto_model::revision::Wall;
use proto_model::route::{ForwardAuth, Route, wildcard_of};
use proto_model::states::RouteState;
use proto_model::zone::is_in_zone;
use std::collections::{BTreeMap, BTreeSet};

use super::gateway_ports::{blocked_challenge, needs_http, remedy};
use super::{Next, causes};
use orchestrator_engine::model::gateway::ManagedCertificate;
use orchestrator_engine::networking::certificates::{directory, hosts_with_secret, is_kept_from_staging, valid_in_ms};
use orchestrator_engine::networking::routes::{Obstacle, Obstacles, ShownService, routes};
use orchestrator_engine::networking::zone::is_undelegated;
use orchestrator_engine::outages::time_of;
use orchestrator_engine::state::State;
use orchestrator_engine::words::span;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteVerdict {
    pub state: RouteState,
    pub cause: String,
    pub next: String,
}

/// What the verdict on one route needs to know of the others.
#[derive(Debug)]
pub struct AllRoutes<'a> {
    obstacles: Obstacles,
    hosts_with_secret: BTreeSet<String>,
    /// Projects may share a host while another proxy reads their labels, and still do when it is gone.
    by_host: BTreeMap<String, BTreeSet<&'a ServiceKey>>,
    /// Whether a service that takes the gateway's port or labels is named only to routes of its own project.
    pub hides_foreign_publishers: bool,
}

impl<'a> AllRoutes<'a> {
    pub fn of(state: &'a State) -> AllRoutes<'a> {
        let (obstacles, mut by_host) = (Obstacles::of(state), BTreeMap::<_, BTreeSet<_>>::new());
        for (key, route) in routes(state).filter(|(_, route)| obstacles.to(route).is_none()) {
            route.claims().into_iter().for_each(|host| _ = by_host.entry(host).or_default().insert(key));
        }
        AllRoutes { obstacles, hosts_with_secret: hosts_with_secret(state), by_host, hides_foreign_publishers: false }
    }

    /// The route's names whose certificates the cluster gets.
    pub fn managed_names(&self, route: &Route) -> Vec<String> {
        route.certificate_names().into_iter().filter(|name| !self.hosts_with_secret.contains(name)).collect()
    }

    fn inactive(&self, key: &ServiceKey, obstacle: &Obstacle) -> RouteVerdict {
        let project = self.hides_foreign_publishers.then_some(&key.project);
        let remedy = match obstacle {
            Obstacle::Published { by, .. } => remedy(ShownService::within(by, project)),
            Obstacle::LabelProxy(_) => {
                "an admin can run `ctl gateway settings labels=on`; that proxy must then give up ports 80 and 443"
            }
            Obstacle::SettingOff(_) => "an admin must change that setting; see `ctl gateway settings`",
        };
        verdict(
            RouteState::Inactive,
            &obstacle.describe(project),
            &format!("to let the gateway serve the route, {remedy}"),
        )
    }

    fn challenge_port(&self, state: &State, key: &ServiceKey, names: &[String]) -> Option<RouteVerdict> {
        let Some(Obstacle::Published { port, by }) = &self.obstacles.http else { return None };
        let name = names.iter().find(|name| needs_http(state, name))?;
        let service = ShownService::within(by, self.hides_foreign_publishers.then_some(&key.project));
        let (cause, remedy) = (blocked_challenge(service, *port, name), remedy(service));
        let next = format!(
            "{remedy}, wait 15 seconds, then run `ctl gateway retry`. If the service must keep the port, an admin \
             can instead run `ctl gateway settings acme-challenge=tls-alpn-01`"
        );
        Some(verdict(RouteState::Degraded, &cause, &next))
    }

    fn conflict(&self, key: &ServiceKey, route: &Route) -> Option<RouteVerdict> {
        route.claims().iter().find_map(|host| {
            let other = self.by_host.get(host)?.iter().find(|other| other.project != key.project)?;
            let cause = format!("{other} has a route for {host} too, and a host name can belong to only one project");
            Some(verdict(
                RouteState::Degraded,
                &cause,
                "nothing changes until both services are in the same project, or one of them uses another host name",
            ))
        })
    }
}

fn verdict(state: RouteState, cause: &str, next: &str) -> RouteVerdict {
    RouteVerdict { state, cause: cause.to_owned(), next: next.to_owned() }
}

pub fn ready_tasks(state: &State, key: &ServiceKey) -> usize {
    state
        .tasks_of(key)
        .filter(|t| t.is_wanted() && t.status.is_ready() && state.node(t.node).is_some_and(|n| n.is_up()))
        .count()
}

/// The certificate that nodes present for a name.
pub fn certificate<'a>(state: &'a State, name: &str) -> Option<&'a ManagedCertificate> {
    let all = &state.gateway().certificates;
    all.get(name).or_else(|| all.get(&wildcard_of(name)?))
}

/// The gravest thing that is wrong with it, or else what is worth knowing about its service.
pub fn route_verdict(state: &State, all: &AllRoutes<'_>, key: &ServiceKey, route: &Route, now: Wall) -> RouteVerdict {
    let asleep = || {
        let cause = "the route's service is sleeping (scaled to zero)";
        is_asleep(state, key).then(|| verdict(RouteState::Ready, cause, "the next request wakes the service"))
    };
    fault(state, all, key, route, now)
        .or_else(|| of_dependency(state, key, now))
        .or_else(asleep)
        .unwrap_or_else(|| verdict(RouteState::Ready, "", &Next::Nothing.to_string()))
}

fn fault(state: &State, all: &AllRoutes<'_>, key: &ServiceKey, route: &Route, now: Wall) -> Option<RouteVerdict> {
    if let Some(obstacle) = all.obstacles.to(route) {
        return Some(all.inactive(key, obstacle));
    } else if let Some(why) = &route.refused {
        return Some(verdict(
            RouteState::Refused,
            why,
            "requests get 503 until the service's routing labels are corrected and applied",
        ));
    }
    let (written, route) = (route, &*state.gateway().resolve(route));
    if let Some(why) = &route.refused {
        let remedy = state.gateway().remedy(written);
        let next = format!(
            "requests get 503 until this is fixed. If the route has a mistake, correct it and apply. Otherwise, an \
             admin must run {remedy}"
        );
        return Some(verdict(RouteState::Refused, why, &next));
    } else if let Some(service) = state.service(key).filter(|service| service.is_stopped()) {
        let next = format!("requests get 503; {}", super::stopped::why(state, service).next);
        return Some(verdict(RouteState::Stopped, &super::stopped::reason(state, service), &next));
    } else if state.service(key).is_some_and(|one| one.replicas() == 0 && !one.is_global() && !one.is_asleep()) {
        let next = format!("requests get 503; to serve them, run `{}`", command!("ctl scale {}=1", key));
        return Some(verdict(RouteState::Stopped, &format!("{key} is scaled to 0 replicas"), &next));
    }
    let unready = |key: &ServiceKey| {
        let next = format!("requests get 503; see `{}`", command!("ctl why {}", key));
        (ready_tasks(state, key) == 0 && !is_asleep(state, key))
            .then(|| verdict(RouteState::Unavailable, &format!("no task of {key} is ready"), &next))
    };
    let of_auth = |auth: &ForwardAuth| {
        let unready = |service| unready(service).or_else(|| of_auth_port(state, service, auth.port()?));
        if let Some(service) = state.gateway().auth_service(&auth.url) {
            let cause = format!(
                "the route's imported middleware authenticates requests with {service}, which no longer exists"
            );
            let next = "requests get 503 until that service is applied again. If another service has replaced it, \
                 import the middleware again with `--replace`";
            return if state.service(service).is_some() {
                unready(service)
            } else {
                Some(verdict(RouteState::Unavailable, &cause, next))
            };
        }
        let (cause, next) = match orchestrator_engine::projection::gateway::auth_candidates(state, key, auth)[..] {
            [] => (
                "the forward-auth URL does not point to a service in this project or on a shared network".to_owned(),
                "requests get 503 until the URL points to such a service; check the URL and the services' networks",
            ),
            [first, .., last] if first.project != last.project => (
                format!("the forward-auth URL matches both {first} and {last}"),
                "requests get 503 until the forward-auth URL includes the project name, as in \
                 http://SERVICE.PROJECT:PORT/",
            ),
            [service, ..] => return unready(service),
        };
        Some(verdict(RouteState::Unavailable, &cause, next))
    };
    let found = unready(key)
        .filter(|_| route.port != 0 || route.port_from_image)
        .or_else(|| route.forward_auths().find_map(of_auth));
    let names = if all.obstacles.https.is_none() { all.managed_names(route) } else { Vec::new() };
    found
        .or_else(|| of_image(state, key).filter(|_| route.port == 0 && route.port_from_image))
        .or_else(|| all.conflict(key, route))
        .or_else(|| of_port(state, key, route))
        .or_else(|| of_nodes(state, key, route))
        .or_else(|| {
            super::incidents::of_route(state, key, route)
                .map(|(cause, next)| verdict(RouteState::Degraded, &cause, &next))
        })
        .or_else(|| all.challenge_port(state, key, &names))
        .or_else(|| names.iter().find_map(|name| of_certificate(state, name, now)))
}

/// The cause and next step for a project's first route on which every request fails. Labels may be meant for another proxy.
pub(super) fn first_unserved(state: &State, project: &ProjectName) -> Option<(String, Next)> {
    let mut own =
        state.services_of(project).flat_map(|it| it.spec.routes.iter().map(|route| (&it.key, route))).peekable();
    own.peek()?;
    // What is left out here makes a route degraded at most.
    let (obstacles, hosts_with_secret, by_host) = (Obstacles::of(state), BTreeSet::new(), BTreeMap::new());
    let all = AllRoutes { obstacles, hosts_with_secret, by_host, hides_foreign_publishers: true };
    own.find_map(|(key, route)| {
        let RouteVerdict { state: word, cause, next } = fault(state, &all, key, route, state.wall())?;
        let is_unserved = matches!(word, RouteState::Unavailable | RouteState::Refused)
            || word == RouteState::Inactive && !route.from_labels;
        is_unserved.then(|| (format!("the route to {} is {word}: {cause}", key.service), next.into()))
    })
}

fn is_asleep(state: &State, key: &ServiceKey) -> bool {
    state.service(key).is_some_and(|service| service.is_asleep())
}

/// The gateway still passes requests on, so the route is ready until they are seen to fail.
fn of_dependency(state: &State, key: &ServiceKey, now: Wall) -> Option<RouteVerdict> {
    let service = state.service(key)?;
    let causes = causes::rank(state, service, state.clock().max(time_of(state, now)));
    let (cause, next) = causes.iter().find_map(|cause| causes::words::of_dependency(state, service, cause))?;
    Some(verdict(RouteState::Ready, &format!("{key} runs, but {cause}"), &next))
}

fn of_port(state: &State, key: &ServiceKey, route: &Route) -> Option<RouteVerdict> {
    let closed =
        super::ports::closed_in(state, key, Some(orchestrator_engine::projection::gateway::port(state, key, route)));
    let word = if closed.len() < ready_tasks(state, key) { RouteState::Degraded } else { RouteState::Unavailable };
    Some(verdict(word, closed.first()?, super::ports::REMEDY))
}

fn of_auth_port(state: &State, service: &ServiceKey, port: u16) -> Option<RouteVerdict> {
    let is_closed = super::ports::closed_in(state, service, Some(port)).len() >= ready_tasks(state, service).max(1);
    let cause = format!("forward auth connects to port {port} of {service}, but nothing listens on that port");
    is_closed.then(|| {
        verdict(
            RouteState::Unavailable,
            &cause,
            "requests get 502 until the forward-auth service listens on that port, or the address is corrected",
        )
    })
}

fn of_image(state: &State, key: &ServiceKey) -> Option<RouteVerdict> {
    let Some(known) = state.gateway().image_ports.get(key) else {
        return Some(verdict(
            RouteState::Pending,
            "the image's port is not known yet",
            "the port will be read from the image automatically",
        ));
    };
    let cause = "the image exposes no TCP port; set the port in the route, or under `expose:`";
    (known.port == 0).then(|| verdict(RouteState::Unavailable, cause, "requests get 503"))
}

/// A node reports one problem a line. One about a certificate concerns only the routes that use it, and one about a
/// service only its project.
fn of_nodes(state: &State, key: &ServiceKey, route: &Route) -> Option<RouteVerdict> {
    let names =
        Vec::from_iter(route.certificate_names().into_iter().chain(route.own_certificate(key.project.as_str())));
    let concerns = |line: &&str| match GatewaySubject::of(line) {
        GatewaySubject::Certificate(about) => names.iter().any(|name| name == about),
        GatewaySubject::Project(project) => project == key.project.as_str(),
        GatewaySubject::AllRoutes => true,
    };
    state.nodes().filter(|node| node.is_up()).find_map(|node| {
        let cause =
            format!("on node {}, {}", node.info.hostname, node.conditions.gateway_problem.lines().find(concerns)?);
        Some(verdict(RouteState::Degraded, &cause, "the node serves the route as soon as the problem is fixed"))
    })
}

fn of_certificate(state: &State, name: &str, now: Wall) -> Option<RouteVerdict> {
    let Some(current) = certificate(state, name) else {
        return Some(verdict(
            RouteState::Pending,
            &format!("{name} has no certificate yet"),
            "a certificate will be issued automatically",
        ));
    };
    if let Some(ms) = valid_in_ms(current, now) {
        let cause = format!(
            "the certificate for {name} is not valid for another {}, because the leader's clock was ahead when it was \
             issued, or is behind now",
            span(ms)
        );
        return Some(verdict(RouteState::Degraded, &cause, "a new certificate will be issued automatically"));
    }
    let wanted = directory(&state.gateway().settings.acme, name)?;
    if is_kept_from_staging(wanted, current) {
        let cause = format!("the certificate for {name} is kept, but not renewed, while `acme` is letsencrypt-staging");
        return Some(verdict(
            RouteState::Degraded,
            &cause,
            "nothing changes until you run `ctl gateway settings acme=letsencrypt`",
        ));
    }
    let is_renewal = current.directory.as_ref() == Some(wanted);
    let Some(failure) = &current.failure else {
        let cause = format!("the certificate for {name} is being ordered from {wanted}");
        return (!is_renewal)
            .then(|| verdict(RouteState::Pending, &cause, "the certificate is served as soon as it is issued"));
    };
    let cause = format!("ordering the certificate for {name} failed: {}", failure.message);
    let wait = span(failure.retry_at.0.saturating_sub(now.0));
    let mut next = format!("the certificate is requested again in {wait}; to retry now, run `ctl gateway retry`");
    if state.gateway().settings.zone.as_ref().is_some_and(|zone| is_in_zone(name, zone)) && is_undelegated(state) {
        next = format!("the zone is not delegated yet, so {}. Otherwise, {next}", super::zone::CREATE_RECORDS);
    }
    Some(verdict(if is_renewal { RouteState::Degraded } else { RouteState::Pending }, &cause, &next))
}
