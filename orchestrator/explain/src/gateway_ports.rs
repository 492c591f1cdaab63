//! Explains what a route loses when a service publishes one of the gateway's ports.
//!
//! The gateway releases such a port on purpose, because the service may be the user's own proxy. These texts are not
//! part of a command's outcome, so they do not affect log replay.

use std::collections::BTreeSet;

use proto_model::id::ServiceKey;
use proto_model::route::{ChallengeKind, LabelRoutes, Route, is_label_proxy, wildcard_of};
use proto_model::spec::ProjectSpec;

use orchestrator_engine::networking::certificates::{covers_hosts, directory};
use orchestrator_engine::networking::routes::{Obstacles, ShownService, publishes};
use orchestrator_engine::state::State;

/// How to free the port.
pub(super) fn remedy(service: ShownService<'_>) -> &'static str {
    match service {
        ShownService::Foreign => "ask an admin to remove that port from the service's `ports`",
        ShownService::Named(_) => "remove that port from the service's `ports` and run `ctl apply`",
    }
}

/// Whether the certificate for `name` is ordered and renewed through the HTTP port.
pub(super) fn needs_http(state: &State, name: &str) -> bool {
    let gateway = state.gateway();
    let is_issued = |name: &str| gateway.certificates.get(name).is_some_and(|own| own.directory.is_some());
    let is_covered = !is_issued(name) && wildcard_of(name).is_some_and(|wildcard| covers_hosts(gateway, &wildcard));
    gateway.settings.acme.challenge == ChallengeKind::Http
        && directory(&gateway.settings.acme, name).is_some()
        && !name.starts_with('*')
        && !is_covered
}

pub(super) fn blocked_challenge(service: ShownService<'_>, port: u16, name: &str) -> String {
    format!("{service} publishes port {port}, which the gateway needs for the certificate of {name}")
}

/// The warning for a project that is about to be applied. Admission already reports routes that are not served at all.
pub fn notice(state: &State, spec: &ProjectSpec) -> Option<String> {
    let settings = &state.gateway().settings;
    // `Obstacles` would still see the ports of the project's previous release.
    let publisher = |port: u16| {
        let own = spec.services.iter().find(|(_, service)| publishes(service, port));
        own.map(|(name, _)| ServiceKey { project: spec.name.clone(), service: name.clone() }).or_else(|| {
            state.services().find(|s| s.key.project != spec.name && publishes(&s.spec, port)).map(|s| s.key.clone())
        })
    };
    let port = settings.http_port?;
    let taken_by = publisher(port)?;
    if publisher(settings.https_port?).is_some() {
        return None;
    }
    let has_proxy = spec.services.values().any(|service| is_label_proxy(&service.container.image));
    let reads_labels = settings.labels == LabelRoutes::On || (!has_proxy && Obstacles::of(state).labels.is_none());
    let routes = || spec.services.values().flat_map(|service| &service.routes);
    let with_secret =
        BTreeSet::from_iter(routes().filter(|route| !route.certificate.is_empty()).flat_map(Route::claims));
    let name = routes()
        .filter(|route| reads_labels || !route.from_labels)
        .flat_map(|route| route.on_ports(&settings.entrypoints).certificate_names())
        .find(|name| needs_http(state, name) && !with_secret.contains(name))?;
    let service = ShownService::within(&taken_by, Some(&spec.name));
    let (cause, remedy) = (blocked_challenge(service, port, &name), remedy(service));
    Some(format!("{cause}; {remedy}. Until then, the gateway does not redirect HTTP to HTTPS"))
}
