//! Converts one service. Simple keys are handled here, the others in sibling modules.
//!
//! Checks that involve several services are in `across`. Called by `lower`.

use std::sync::Arc;

use proto_model::id::ServiceName;
use proto_model::limits::{DRAIN_DEFAULT_MS, STOP_GRACE_DEFAULT_MS};
use proto_model::spec::{Connectivity, ContainerSpec, ServiceSpec};
use proto_model::syntax::is_signal;
use proto_model::template::is_host_name;

use super::super::tree::{Mark, Node, Value};
use super::model::Service;
use super::{
    Declared, blobs, build, depends, deploy, environment, extension, health, hooks, images, is_docker_name, isolation,
    kernel, keys, naming, network_mode, networks, ports, pre_start, restart, routes, scaling, update, volumes,
    volumes_from,
};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

/// Converts one service. `None` if its name is invalid or it is not a map; errors go to `cx`.
pub fn service(cx: &mut Context<'_>, name: &str, field: &Field<'_>, declared: &Declared<'_>) -> Option<Service> {
    let name = checked_name(cx, name, field.at)?;
    let empty = Node::new(field.at, Value::Map(Vec::new()));
    let node = if field.node.value == Value::Null { &empty } else { field.node };
    let mut keys = cx.map(&Field { path: field.path.clone(), at: field.at, node })?;
    for (key, text) in [
        ("attach", "`attach` has no effect on a cluster: use `ctl logs -f` to follow the output"),
        ("develop", "`develop` is used only by Docker Compose: Wherry does not watch files"),
        ("cpu_count", "`cpu_count` has no effect: it applies only to Windows containers; use `cpus` instead"),
        ("cpu_percent", "`cpu_percent` has no effect: it applies only to Windows containers; use `cpus` instead"),
    ] {
        if let Some(field) = keys.take(key) {
            cx.notice(NoticeKind::NoEffect, field.at, text);
        }
    }
    let (image, build_field) = images::image(cx, &mut keys, &name, declared);
    let mut build = build_field.and_then(|field| build::build(cx, &field, &image, declared));
    let container = container(cx, &mut keys, image, declared);
    if let Some(build) = &mut build {
        build.platform = container.platform.clone().or(build.platform.take());
    }
    let mut deploy = deploy::deploy(cx, &mut keys);
    let kernel = kernel::kernel(cx, &mut keys, &mut deploy);
    let own = extension::extension(cx, &mut keys);
    if let Some(field) = &own.update {
        update::own(cx, field, &mut deploy.updates);
    }
    let (scale, monitor) = own.scale.and_then(|field| scaling::scale(cx, &field)).unzip();
    if let Some(scale) = scale.as_ref().filter(|_| deploy.replicas == 1) {
        deploy.replicas = scale.min.max(1);
    }
    let drain_ms = own.drain.and_then(|f| cx.duration_ms(&f));
    let depends_on = depends::depends_on(cx, &mut keys, declared);
    let restart = restart::restart(cx, &mut keys, deploy.restart, deploy.job_mode_at);
    let container_name_at = keys.take_filled("container_name").map(|f| f.at);
    naming::external_links(cx, &mut keys);
    let volumes_from = volumes_from::volumes_from(cx, &mut keys, declared);
    let pre_start = pre_start::steps(cx, &mut keys);
    let ports = ports::ports(cx, &mut keys);
    let joined = networks::joined(cx, &mut keys, declared);
    let mac_address = networks::mac_address(cx, &mut keys, joined.mac_address, &mut deploy);
    let mut isolation = container.isolation;
    isolation.device_requests.append(&mut deploy.devices);
    let container = ContainerSpec { limits: deploy.limits, kernel, isolation, mac_address, ..container };
    let mut linked = Vec::new();
    let mut spec = ServiceSpec {
        container: Arc::new(container),
        replicas: deploy.replicas,
        mode: deploy.mode,
        restart: restart.map(|(policy, _)| policy).unwrap_or_default(),
        health: health::health(cx, &mut keys, own.health),
        ports: ports.iter().map(|(port, _)| port.clone()).collect(),
        expose: ports::expose(cx, &mut keys),
        depends_on: depends_on.iter().map(|(name, (dependency, _))| (name.clone(), *dependency)).collect(),
        reservations: deploy.reservations,
        placement: deploy.placement,
        labels: deploy.labels,
        update: deploy.updates.update,
        rollback: deploy.updates.rollback,
        drain_ms: drain_ms.unwrap_or(DRAIN_DEFAULT_MS),
        drain_fixed: drain_ms == Some(DRAIN_DEFAULT_MS),
        overlap_updates: !deploy.updates.is_configured,
        overlap_writers: deploy.updates.overlap,
        failover: own.failover,
        shared_storage: Default::default(),
        routes: Vec::new(),
        job: None,
        scale,
        canary: deploy.updates.canary,
        auto_update: own.auto_update,
        affinity: own.placement.map(|field| scaling::affinity(cx, &field, declared)).unwrap_or_default(),
        discovery: Default::default(),
        links: naming::links(cx, &mut keys, declared, &mut linked),
        connectivity: Some(Connectivity { endpoint_mode: deploy.endpoint_mode, networks: joined.settings }),
        networks: joined.names.keys().cloned().collect(),
        aliases: joined.names.into_iter().filter(|(_, aliases)| !aliases.is_empty()).collect(),
    };
    if let Some(field) = &own.shared_storage {
        spec.shared_storage = extension::shared_storage(cx, field, &spec.container.mounts);
    }
    spec.routes = own.http.map(|field| routes::routes(cx, &field, &spec, declared)).unwrap_or_default();
    update::say_forced(cx, deploy.updates.start_first_at, &spec);
    let dependencies = depends_on.into_iter().map(|(name, (_, at))| (name, at)).collect();
    let restart_at = restart.map(|(_, at)| at);
    let mut service = Service {
        name,
        at: field.at,
        spec,
        build,
        ports,
        dependencies,
        monitor: monitor.flatten(),
        restart_at,
        container_name_at,
        volumes_from,
        linked,
        pre_start,
        addresses: joined.addresses,
        ignores_scheduler_labels: own.ignores_scheduler_labels,
    };
    network_mode::lower(cx, &mut keys, declared, &mut service);
    keys.finish(cx, keys::SERVICE);
    Some(service)
}

fn checked_name(cx: &mut Context<'_>, name: &str, at: Mark) -> Option<ServiceName> {
    match name.parse() {
        Ok(name) => Some(name),
        Err(e) => {
            let fitting: String =
                name.chars().map(|c| if c.is_ascii_alphanumeric() || "_.".contains(c) { c } else { '-' }).collect();
            let hint = match fitting.parse::<ServiceName>() {
                Ok(fitting) => format!("write `{fitting}`"),
                Err(_) => String::new(),
            };
            cx.problem(at, e.to_string(), &hint);
            None
        }
    }
}

fn container(cx: &mut Context<'_>, keys: &mut Fields<'_>, image: String, declared: &Declared<'_>) -> ContainerSpec {
    let mut mounts = volumes::mounts(cx, keys, declared);
    mounts.extend(volumes::api_socket(cx, keys));
    let user = keys
        .take_filled("user")
        .and_then(|f| cx.text_of_form(&f, "UID, UID:GID or names", |t| !t.contains(char::is_whitespace)));
    let files = blobs::files(cx, keys, declared, &mounts, user.as_deref());
    let (environment, unset_environment) = environment::environment(cx, keys);
    let init = keys.take("init").and_then(|f| cx.boolean(&f));
    ContainerSpec {
        image,
        image_id: String::new(),
        pull: images::pull_policy(cx, keys),
        platform: keys.take_filled("platform").and_then(|f| images::platform(cx, &f)),
        command: keys.take("command").and_then(|f| cx.command(&f)),
        entrypoint: keys.take("entrypoint").and_then(|f| cx.command(&f)),
        environment,
        unset_environment,
        labels: environment::labels(cx, keys),
        hostname: keys.take_filled("hostname").and_then(|f| cx.text_of_form(&f, "a host name", is_host_name)),
        container_name: keys
            .take_filled("container_name")
            .and_then(|f| cx.text_of_form(&f, "a container's name", is_docker_name)),
        user,
        working_dir: keys
            .take_filled("working_dir")
            .and_then(|f| cx.text_of_form(&f, "an absolute path", |t| t.starts_with('/'))),
        stop_grace_ms: keys
            .take_filled("stop_grace_period")
            .and_then(|f| cx.duration_ms(&f))
            .unwrap_or(STOP_GRACE_DEFAULT_MS),
        stop_signal: keys
            .take_filled("stop_signal")
            .and_then(|f| cx.text_of_form(&f, "a signal such as SIGTERM", is_signal)),
        init: init == Some(true),
        no_init: init == Some(false),
        read_only: keys.take("read_only").and_then(|f| cx.boolean(&f)).unwrap_or_default(),
        tmpfs: volumes::memory(cx, keys, &mounts),
        mounts: mounts.into_iter().map(|(mount, _)| mount).collect(),
        files,
        tty: keys.take("tty").and_then(|f| cx.boolean(&f)).unwrap_or_default(),
        stdin_open: keys.take("stdin_open").and_then(|f| cx.boolean(&f)).unwrap_or_default(),
        isolation: isolation::isolation(cx, keys),
        naming: naming::naming(cx, keys),
        logging: naming::logging(cx, keys),
        annotations: keys.take("annotations").map(|f| cx.labels(&f)).unwrap_or_default(),
        hooks: hooks::hooks(cx, keys),
        ..ContainerSpec::default()
    }
}
