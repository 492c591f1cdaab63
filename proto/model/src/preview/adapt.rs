//! Turns a project's spec into that of a preview, and says what it has changed. A second pass changes nothing.
//!
//! It removes only what a preview works without. The rest, such as a host path, is left for `rules` to refuse.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use super::hosts::{self, RenamedHosts};
use super::rules::{NO_PROXY_LABEL, is_proxy_label, login_place};
use super::{PreviewTerms, link, volume_name};
use crate::duration::age;
use crate::id::ServiceName;
use crate::needs::{Permission, asks_of_deployer};
use crate::route::rule::ANY_HOST;
use crate::route::{HeaderChanges, Middleware, Route, RouteScheme};
use crate::spec::{
    HealthCheck, HealthSpec, NetworkAttachment, Probe, ProjectSpec, ScaleSpec, ServiceMode, ServiceSpec, VolumeSpec,
    scaling_problems,
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Adaptation {
    /// One sentence for each change.
    pub changes: Vec<String>,
    pub hosts: RenamedHosts,
}

pub fn adapt(spec: &mut ProjectSpec, terms: &PreviewTerms) -> Adaptation {
    let mut changes = Vec::new();
    for (name, service) in spec.services.iter_mut().filter(|_| terms.login.is_some()) {
        if service.routes.extract_if(.., |route| route.scheme == RouteScheme::Passthrough).count() > 0 {
            changes
                .push(format!("{name}: its routes with TLS passthrough are dropped, because they cannot have a login"));
        }
    }
    changes.extend(link::add_route(spec, terms));
    let hosts = hosts::rename(spec, terms);
    changes.extend(hosts.0.iter().map(|(claim, host)| match claim.as_str() {
        ANY_HOST => format!("routes without a host get {host}"),
        claim => format!("host {} becomes {host}", claim.trim_start_matches('~')),
    }));
    let mut networks = BTreeSet::new();
    for (name, service) in &mut spec.services {
        let own = [of_replicas(service), of_network(name, service, &mut networks), of_container(service, &hosts)];
        let routes = service.routes.iter_mut().flat_map(|route| of_route(route, terms, &hosts));
        let all = own.into_iter().flatten().chain(BTreeSet::from_iter(routes));
        changes.extend(all.map(|change| format!("{name}: {change}")));
    }
    changes.extend(networks.iter().map(|key| format!("network {key} is private to the preview")));
    changes.extend(enable_scale_to_zero(spec, terms));
    changes.extend(spec.volumes.iter_mut().filter_map(|(key, volume)| of_volume(key, volume, terms)));
    changes.extend(take(&mut spec.copies).keys().map(|key| format!("volume {key} gets no backups or standby copies")));
    Adaptation { changes, hosts }
}

/// The sentences that apply.
fn said<const N: usize>(changes: [(bool, &str); N]) -> Vec<String> {
    changes.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
}

fn of_replicas(service: &mut ServiceSpec) -> Vec<String> {
    let is_global = take(&mut service.mode) == ServiceMode::Global;
    let has_several = is_global || service.replicas_max() > 1;
    service.replicas = if is_global { 1 } else { service.replicas.min(1) };
    let sleeping = service.scale.take().filter(|scale| scale.min == 0);
    service.scale = sleeping.map(|scale| ScaleSpec { max: 1, idle_ms: scale.idle_ms, ..ScaleSpec::default() });
    service.shared_storage.clear();
    let (schedules, every_node) =
        service.job.as_mut().map(|job| (take(&mut job.schedules), take(&mut job.every_node))).unwrap_or_default();
    said([
        (has_several || every_node, "it runs once"),
        (service.canary.take().is_some(), "it gets rolling updates"),
        (service.auto_update.take().is_some(), "`auto_update` is ignored"),
        (take(&mut service.failover) != Default::default(), "`on_lost` and `lost_after` are ignored"),
        (!schedules.is_empty(), "its schedules are off"),
    ])
}

/// Adds the keys of the networks that it makes private to `networks`.
fn of_network(name: &ServiceName, service: &mut ServiceSpec, networks: &mut BTreeSet<String>) -> Vec<String> {
    let mut has_address = false;
    for (key, on) in &mut service.connectivity.get_or_insert_default().networks {
        networks.extend((on.name.is_some() || on.external).then(|| key.clone()));
        has_address |= on.subnet.is_some() || on.ipv4_address.is_some();
        *on = NetworkAttachment { internal: on.internal, ..NetworkAttachment::default() };
    }
    let container = Arc::make_mut(&mut service.container);
    has_address |= container.mac_address.take().is_some();
    let container_name = container.container_name.take().map(|text| text.to_ascii_lowercase());
    // Other services may know it by that name.
    if let Some(alias) = container_name.as_ref().filter(|alias| name.in_dns() != **alias) {
        let default = service.networks.is_empty().then(|| "default".to_owned());
        for key in service.networks.iter().cloned().chain(default) {
            service.aliases.entry(key).or_default().insert(alias.clone());
        }
    }
    said([
        (!take(&mut service.ports).is_empty(), "its ports are not published"),
        (has_address, "its fixed addresses are dropped"),
        (container_name.is_some(), "its `container_name` is only a name in the preview's DNS"),
    ])
}

fn of_container(service: &mut ServiceSpec, hosts: &RenamedHosts) -> Vec<String> {
    let container = Arc::make_mut(&mut service.container);
    // A proxy of the team's own would send production's requests here.
    for labels in [&mut container.labels, &mut service.labels] {
        labels.retain(|key, _| !is_proxy_label(key));
    }
    container.labels.insert(NO_PROXY_LABEL.0.to_owned(), NO_PROXY_LABEL.1.to_owned());
    let logs_remotely = asks_of_deployer(container).iter().any(|(needed, _)| *needed == Permission::RemoteLogging);
    if logs_remotely {
        container.logging = Default::default();
    }
    let renamed = rename_hosts(service, hosts).join(", ");
    said([
        (logs_remotely, "its logs stay on the node"),
        (!renamed.is_empty(), &format!("the preview's hosts are used in {renamed}")),
    ])
}

/// Returns the variables and the keys of the Compose file that it has changed.
fn rename_hosts(service: &mut ServiceSpec, hosts: &RenamedHosts) -> Vec<String> {
    let container = Arc::make_mut(&mut service.container);
    let variables = container.environment.iter_mut();
    let mut renamed = Vec::from_iter(variables.filter_map(|(key, value)| hosts.rename_in(value).then(|| key.clone())));
    let mut rename = |key: &str, texts: Vec<&mut String>| {
        let changed = texts.into_iter().map(|text| usize::from(hosts.rename_in(text))).sum::<usize>();
        renamed.extend((changed > 0).then(|| format!("`{key}`")));
    };
    rename("command", container.command.iter_mut().flatten().collect());
    rename("entrypoint", container.entrypoint.iter_mut().flatten().collect());
    rename("labels", container.labels.values_mut().chain(service.labels.values_mut()).collect());
    for (key, hooks) in [("post_start", &mut container.hooks.post_start), ("pre_stop", &mut container.hooks.pre_stop)] {
        let texts = hooks.iter_mut().flat_map(|hook| hook.command.iter_mut().chain(hook.environment.values_mut()));
        rename(key, texts.collect());
    }
    if let HealthSpec::Check(HealthCheck { probe: Probe::Exec { argv }, .. }) = &mut service.health {
        rename("healthcheck", argv.iter_mut().collect());
    }
    renamed
}

fn of_route(route: &mut Route, terms: &PreviewTerms, hosts: &RenamedHosts) -> Vec<String> {
    route.domains.clear();
    for middleware in &mut route.middlewares {
        match middleware {
            Middleware::Redirect(redirect) => {
                let mut pattern = redirect.pattern.replace("\\.", ".");
                if hosts.rename_in(&mut pattern) {
                    redirect.pattern = pattern;
                }
                hosts.rename_in(&mut redirect.replacement);
            }
            Middleware::Cors(cors) => cors.origins.iter_mut().for_each(|origin| _ = hosts.rename_in(origin)),
            Middleware::Headers(set) => {
                set.request.values_mut().chain(set.response.values_mut()).for_each(|value| _ = hosts.rename_in(value));
            }
            _ => {}
        }
    }
    let response = [("X-Robots-Tag".to_owned(), "noindex".to_owned())].into();
    let no_index = Middleware::Headers(HeaderChanges { response, ..HeaderChanges::default() });
    let is_first_pass = route.scheme != RouteScheme::Passthrough && !route.middlewares.contains(&no_index);
    // Only the servers know their steps, and leave these out whenever they send the route to the nodes.
    let has_named = route.named_middlewares().any(|name| terms.login.as_deref() != Some(name));
    if is_first_pass {
        route.middlewares.push(no_index);
    }
    let (place, login) = (login_place(route), terms.login.clone().map(Middleware::Named));
    let login = login.filter(|login| route.middlewares.get(place) != Some(login));
    let changes = said([
        (!take(&mut route.certificate).is_empty(), "its own certificate is not used"),
        (login.is_some(), "its routes ask for the previews' login"),
        (is_first_pass && has_named, "it gets no request headers from named middlewares"),
    ]);
    route.middlewares.splice(place..place, login);
    changes
}

/// Scales each service with a route to zero while it is idle, unless something would keep it from waking.
fn enable_scale_to_zero(spec: &mut ProjectSpec, terms: &PreviewTerms) -> Vec<String> {
    let (scale, mut changed) =
        (Some(ScaleSpec { max: 1, idle_ms: Some(terms.idle_ms), ..ScaleSpec::default() }), Vec::new());
    for (name, service) in spec.services.iter_mut().filter(|(_, s)| s.replicas > 0 && !s.routes.is_empty()) {
        if service.scale != scale {
            changed.push((name.clone(), std::mem::replace(&mut service.scale, scale.clone())));
        }
    }
    let mut awake = BTreeSet::from_iter(spec.services.values().flat_map(|service| service.affinity.beside.clone()));
    let problems = scaling_problems(spec).into_iter().filter(|problem| problem.key.starts_with("scale"));
    awake.extend(problems.map(|problem| problem.service));
    let mut changes = Vec::new();
    for (name, earlier) in changed {
        match spec.services.get_mut(&name).filter(|_| awake.contains(&name)) {
            Some(service) => service.scale = earlier,
            None => changes.push(format!("{name}: it sleeps after {} without use", age(terms.idle_ms))),
        }
    }
    changes
}

fn of_volume(key: &str, volume: &mut VolumeSpec, terms: &PreviewTerms) -> Option<String> {
    let docker_name = Some(volume_name(&terms.project, terms.id, key));
    let is_named = volume.docker_name.is_some() && volume.docker_name != docker_name;
    let is_other = is_named || volume.external || volume.driver.is_some() || !volume.driver_opts.is_empty();
    *volume =
        VolumeSpec { docker_name, labels: take(&mut volume.labels), seed: volume.seed.take(), ..Default::default() };
    is_other.then(|| format!("volume {key} is a local volume that is private to the preview"))
}
