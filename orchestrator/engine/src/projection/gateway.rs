//! Projection: which routes the gateway serves, on which ports, and where it gives way to a proxy of the user's.

use proto_model::gateway::{CertificateSource, GatewayTable, ServiceRoute};
use proto_model::id::ServiceKey;
use proto_model::identity::pem;
use proto_model::route::{
    AcmeSettings, Entrypoints, ForwardAuth, GatewaySettings, LocalDns, Route, RouteScheme, is_label_proxy,
};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::local_hosts::local_hosts;
use super::{console, zone};
use crate::model::{Service, Task};
use crate::networking::networks::{self, aliases};
use crate::networking::preview_routes;
use crate::networking::routes::{Obstacles, hosts_of, publishes, routes, stand_ins};
use crate::state::State;

pub fn table(state: &State) -> GatewayTable {
    let (obstacles, gateway) = (Obstacles::of(state), state.gateway());
    let stand_ins = stand_ins(state);
    let standing_in = state.services().filter(|old| old.is_standing_in());
    let hosts = BTreeMap::from_iter(standing_in.map(|old| (&old.key, hosts_of(&old.spec))));
    let waits = |key: &ServiceKey, route: &Route| {
        let Some(all) = stand_ins.get(key) else { return false };
        route
            .claims()
            .iter()
            .any(|host| all.iter().any(|old| hosts.get(&old.key).is_some_and(|own| own.contains(host))))
    };
    let ours = routes(state).filter(|(_, route)| !route.from_labels || obstacles.labels.is_none());
    let ours = Vec::from_iter(ours.filter(|(key, route)| !waits(key, route)));
    let (health_port, zone) = (gateway.settings.health_port.unwrap_or(0), zone::public_zone(state));
    if ours.iter().all(|(_, route)| obstacles.to(route).is_some()) {
        return GatewayTable { health_port, zone, ..GatewayTable::default() };
    }
    let needs_tls =
        ours.iter().any(|(_, route)| route.on_ports(&gateway.settings.entrypoints).scheme != RouteScheme::Http);
    let managed = gateway
        .certificates
        .iter()
        .map(|(name, c)| (name.clone(), vec![c.content.chain.0.clone(), c.content.key.0.clone()]));
    let own = ours.iter().filter_map(|(key, route)| {
        Some((
            route.own_certificate(key.project.as_str())?,
            route.certificate.iter().map(|s| s.digest.clone()).collect(),
        ))
    });
    let wanted = crate::networking::certificates::wanted(state);
    let certificates = BTreeMap::from_iter(managed.filter(|(name, _)| wanted.contains(name)).chain(own));
    let served = Vec::from_iter(ours.into_iter().map(|(key, route)| service_route(state, key, route)));
    let console_servers = gateway.console.as_ref().and_then(|_| console::servers(state)).unwrap_or_default().1;
    let console_ca = gateway.console.as_ref().and(state.authority()).map(|ca| pem(&ca.certificate));
    GatewayTable {
        console_servers: console_servers.iter().map(ToString::to_string).collect(),
        console_ca: console_ca.unwrap_or_default(),
        middleware_fingerprints: super::fingerprints::of_middlewares(state),
        local_hosts: local_hosts(gateway, served.iter().filter(|served| obstacles.to(&served.route).is_none())),
        settings: GatewaySettings {
            http_port: gateway.settings.http_port.filter(|_| obstacles.http.is_none()),
            https_port: gateway.settings.https_port.filter(|_| obstacles.https.is_none() && needs_tls),
            health_port: None,
            zone: None,
            acme: AcmeSettings::default(),
            local_dns: LocalDns::default(),
            entrypoints: Entrypoints::default(),
            ..gateway.settings.clone()
        },
        health_port,
        zone,
        routes: served,
        certificates: certificates.into_iter().map(|(name, blobs)| CertificateSource { name, blobs }).collect(),
        challenges: gateway.certificates.values().filter_map(|c| c.order.as_ref()?.challenge.clone()).collect(),
    }
}

/// False only if `table` is the same for both, apart from the services of forward auth. Costs what has changed.
pub fn may_differ(before: &State, after: &State) -> bool {
    let ports = [after.gateway().settings.http_port, after.gateway().settings.https_port];
    let share = |service: Option<&Arc<Service>>| {
        let taken = |s: &Service| ports.map(|port| port.is_some_and(|port| publishes(&s.spec, port)));
        let routes = service.filter(|s| !s.removing).map(|s| s.spec.routes.clone()).unwrap_or_default();
        let successors = service.map(|s| s.successors.clone()).unwrap_or_default();
        (routes, successors, service.map(|s| (taken(s), is_label_proxy(&s.spec.container.image))).unwrap_or_default())
    };
    before.gateway() != after.gateway()
        || zone::nodes_may_differ(before, after)
        || after.gateway().console.is_some() && !before.servers().eq(after.servers())
        || State::services_changed(before, after).any(|[old, new]| share(old) != share(new))
}

/// The service that a forward-auth URL of `from` names. None does if several projects have the name.
pub fn auth_service<'a>(state: &'a State, from: &ServiceKey, auth: &ForwardAuth) -> Option<&'a ServiceKey> {
    let candidates = auth_candidates(state, from, auth);
    candidates.first().copied().filter(|_| !is_ambiguous(&candidates))
}

/// The services that the URL could name: in the project of `from`, or else as `SERVICE.PROJECT` or by their name alone
/// on a network that both are on.
pub fn auth_candidates<'a>(state: &'a State, from: &ServiceKey, auth: &ForwardAuth) -> Vec<&'a ServiceKey> {
    let (Some(name), Some(asking)) = (auth.service_name(), state.service(from)) else { return Vec::new() };
    if let Some(own) = state.services_of(&asking.key.project).find(|s| is_named(s, &name)) {
        return vec![&own.key];
    }
    let shared = networks::of(state, asking);
    let is_near = |s: &&Service| networks::names(state, s).iter().any(|(network, _)| shared.contains_key(network));
    services_named(state, &name).filter(is_near).map(|service| &service.key).collect()
}

/// The lasting services of any project that have this name, or are meant by it as `SERVICE.PROJECT`.
pub(crate) fn services_named<'a>(state: &'a State, name: &str) -> impl Iterator<Item = &'a Service> {
    let qualified =
        name.rsplit_once('.').filter(|(_, project)| state.services().any(|s| s.key.project.as_str() == *project));
    let is_meant = move |s: &&Service| match qualified {
        Some((service, project)) => s.key.project.as_str() == project && is_named(s, service),
        None => is_named(s, name),
    };
    state.services().map(|service| &**service).filter(|s| !s.removing && !s.is_one_off()).filter(is_meant)
}

fn is_named(service: &Service, name: &str) -> bool {
    service.key.service.in_dns() == name || aliases(service).contains(name)
}

pub fn is_ambiguous(candidates: &[&ServiceKey]) -> bool {
    candidates.iter().any(|key| key.project != candidates[0].project)
}

pub(crate) fn service_route(state: &State, key: &ServiceKey, route: &Route) -> ServiceRoute {
    let resolved = if state.gateway().is_console(key) {
        console::served(route)
    } else {
        preview_routes::resolve(state, &key.project, route).into_owned()
    };
    let service_of = |auth: &ForwardAuth| {
        let service = state.gateway().auth_service(&auth.url).or_else(|| auth_service(state, key, auth));
        Some((auth.url.clone(), service?.clone()))
    };
    ServiceRoute {
        service: key.clone(),
        auth_services: resolved.forward_auths().filter_map(service_of).collect(),
        route: Route { port: port(state, key, &resolved), error_percent: None, ..resolved },
    }
}

/// The container's port; 0 if the route needs none, or it is not known.
pub fn port(state: &State, key: &ServiceKey, route: &Route) -> u16 {
    if state.gateway().is_console(key) {
        return console::servers(state).map_or(0, |(port, _)| port);
    }
    let of_image = state.gateway().image_ports.get(key).filter(|_| route.port_from_image);
    of_image.map(|known| known.port).into_iter().chain([route.port]).filter(|port| *port > 0).min().unwrap_or(0)
}

/// A ready task of each service whose routes need a port that its present image has not been asked for.
pub fn unknown_ports(state: &State) -> Vec<Arc<Task>> {
    let is_known =
        |s: &Service| state.gateway().image_ports.get(&s.key).is_some_and(|known| known.spec_hash == s.spec_hash);
    let open = state.services().filter(|s| s.spec.routes.iter().any(|route| route.port_from_image) && !is_known(s));
    let can_report_image =
        |task: &Task| task.status.is_ready() && state.node(task.node).is_some_and(|node| node.is_up());
    open.filter_map(|s| {
        state.tasks_of(&s.key).find(|task| task.spec_hash == s.spec_hash && can_report_image(task)).cloned()
    })
    .collect()
}
