//! What the spec of a preview may never have, whoever applies it and whatever a node allows.
//!
//! The engine checks this while it applies the log, so a rule may change only with the State version.

use super::{PreviewTerms, hosts, volume_name};
use crate::artifact::is_shipped_name;
use crate::needs::{asks, asks_of_deployer};
use crate::route::{Middleware, Route, RouteScheme, is_label_proxy};
use crate::spec::{ContainerSpec, NetworkAttachment, ProjectSpec, ServiceMode, ServiceSpec, VolumeSpec};

/// It also overrules the labels of the image.
pub(super) const NO_PROXY_LABEL: (&str, &str) = ("traefik.enable", "false");

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The path in the Compose file.
    pub field: String,
    pub message: String,
}

impl Violation {
    pub const HINT: &str = "change it for previews in compose.preview.yaml, which is merged into the Compose file";
}

pub fn violations(spec: &ProjectSpec, terms: &PreviewTerms) -> Vec<Violation> {
    let mut all = Vec::new();
    let mut add = |field, what: &str| all.push(Violation { field, message: format!("a preview cannot have {what}") });
    for (name, service) in &spec.services {
        let needs = [asks(&service.container, &spec.volumes, &[]), asks_of_deployer(&service.container)].concat();
        let needs = needs.iter().map(|(_, what)| what.as_str());
        needs.for_each(|what| add(format!("services.{name}"), what));
        of_service(service, terms).for_each(|what| add(format!("services.{name}"), what));
    }
    for (key, volume) in &spec.volumes {
        let (docker_name, VolumeSpec { labels, seed, .. }) =
            (Some(volume_name(&terms.project, terms.id, key)), volume.clone());
        if *volume != (VolumeSpec { docker_name, labels, seed, ..VolumeSpec::default() }) {
            add(format!("volumes.{key}"), "a volume that is not its own");
        }
    }
    spec.copies.keys().for_each(|key| add(format!("volumes.{key}"), "backups or standby copies"));
    all
}

fn of_service(service: &ServiceSpec, terms: &PreviewTerms) -> impl Iterator<Item = &'static str> {
    let container = &service.container;
    let is_private =
        |on: &NetworkAttachment| *on == NetworkAttachment { internal: on.internal, ..NetworkAttachment::default() };
    let mounts_shipped = container.mounted_images().any(|image| is_shipped_name(image));
    let mut labels = container.labels.iter().chain(&service.labels);
    let is_for_proxy = |(key, value): (&String, &String)| is_proxy_label(key) && (&**key, &**value) != NO_PROXY_LABEL;
    let has_other_host = |route: &Route| {
        !route.claims().iter().all(|claim| hosts::is_own(claim, terms))
            || !route.domains.is_empty()
            || !route.certificate.is_empty()
    };
    let lacks_login = |route: &Route| {
        let first = route.middlewares.get(login_place(route)).filter(|_| route.scheme != RouteScheme::Passthrough);
        terms.login.as_ref().is_some_and(|login| !matches!(first, Some(Middleware::Named(name)) if name == login))
    };
    let rules = [
        (service.replicas_max() > 1 || service.mode == ServiceMode::Global, "more than one replica of a service"),
        (service.job.as_ref().is_some_and(|job| job.every_node || !job.schedules.is_empty()), "scheduled jobs"),
        (!service.ports.is_empty(), "published ports"),
        (!service.connectivity.as_ref().is_some_and(|c| c.networks.values().all(is_private)), "a shared network"),
        (container.container_name.is_some() || container.mac_address.is_some(), "a fixed container name or address"),
        (is_shipped_name(&container.image) || mounts_shipped, "an image that was shipped for a project"),
        (is_label_proxy(&container.image), "a reverse proxy that reads the labels of containers"),
        (labels.any(is_for_proxy), "labels for a reverse proxy"),
        (service.routes.iter().any(has_other_host), "a route or certificate for another host than its own"),
        (service.routes.iter().any(lacks_login), "a route without the previews' login"),
    ];
    rules.into_iter().filter(|(is_broken, _)| *is_broken).map(|(_, what)| what)
}

/// Whether it has the label that `adapt` gives to every container.
pub fn is_adapted(container: &ContainerSpec) -> bool {
    container.labels.get(NO_PROXY_LABEL.0).is_some_and(|value| value == NO_PROXY_LABEL.1)
}

pub(super) fn is_proxy_label(key: &str) -> bool {
    let first = key.split(['.', '_']).next().unwrap_or_default();
    ["traefik", "caddy"].iter().any(|proxy| first.eq_ignore_ascii_case(proxy))
}

/// Only a redirect to HTTPS comes before the login, so that no password is sent in the clear for it.
pub fn login_place(route: &Route) -> usize {
    usize::from(matches!(route.middlewares.first(), Some(Middleware::RedirectToHttps(_))))
}
