//! `network_mode`: no network, the host's, or another service's. Called by `service`, once the other keys are lowered.

use std::sync::Arc;

use proto_model::id::ServiceName;
use proto_model::spec::{Dependency, DependencyCondition, UpdateOrder};

use super::super::tree::{Mark, shorten};
use super::model::{Declared, Service};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

pub fn lower(cx: &mut Context<'_>, keys: &mut Fields<'_>, declared: &Declared<'_>, service: &mut Service) {
    let Some(field) = keys.take("network_mode") else { return of_builtin_network(cx, service) };
    if keys.has("networks") {
        cx.problem(
            field.at,
            format!("`{}` and `networks` cannot be used together", field.path),
            "remove one of the conflicting settings",
        );
    }
    let Some(text) = cx.filled_text(&field) else { return };
    let unsupported = |why: &str| format!("`{}: {}` is not supported: {why}", field.path, shorten(text));
    match (text, text.split_once(':')) {
        ("none", _) => {
            for key in ["ports", "expose"].into_iter().filter(|key| keys.has(key)) {
                cx.problem(
                    field.at,
                    format!("`{}: none` disables networking, so `{key}` cannot be used", field.path),
                    "remove one of the conflicting settings",
                );
            }
            Arc::make_mut(&mut service.spec.container).isolation.no_network = true;
        }
        ("bridge" | "default", _) => {
            let text =
                format!("`{}: {text}` has no effect: the service is on the project's default network", field.path);
            cx.notice(NoticeKind::NoEffect, field.at, text);
        }
        ("host", _) => of_host(cx, field.at, service),
        (_, Some(("service", owner))) => of_service(cx, keys, &field, owner, declared, service),
        (_, Some(("container", name))) if let Some(owner) = declared.containers.get(name) => {
            cx.notice(NoticeKind::Reinterpreted, field.at, format!("`{}` is treated as `service:{owner}`", field.path));
            of_service(cx, keys, &field, owner, declared, service);
        }
        (_, Some(("container", _))) => {
            cx.problem(
                field.node.at,
                unsupported("no service of this project has that `container_name`"),
                "write `service:NAME`, where NAME is a service of this project",
            );
        }
        _ => cx.problem(field.node.at, unsupported("there is no such mode"), "use `none`, `host` or `service:NAME`"),
    }
}

/// Swarm has no `network_mode`: a stack joins Docker's networks `host` and `none` as external ones.
fn of_builtin_network(cx: &mut Context<'_>, service: &mut Service) {
    let Some(connectivity) = &mut service.spec.connectivity else { return };
    let mut names = connectivity.networks.values().filter_map(|on| on.name.clone());
    let Some(builtin) = names.find(|name| name == "host" || name == "none") else { return };
    if service.spec.networks.len() > 1 || builtin == "none" && !service.ports.is_empty() {
        let other = if service.spec.networks.len() > 1 { "other networks" } else { "`ports`" };
        let message =
            format!("`{}` is on the network `{builtin}`, which cannot be combined with {other}", service.name);
        return cx.problem(service.at, message, "remove one of the conflicting settings");
    }
    connectivity.networks.clear();
    service.spec.aliases.clear();
    service.spec.networks = ["default".to_owned()].into();
    match builtin.as_str() {
        "host" => of_host(cx, service.at, service),
        _ => Arc::make_mut(&mut service.spec.container).isolation.no_network = true,
    }
}

fn of_host(cx: &mut Context<'_>, at: Mark, service: &mut Service) {
    if !service.ports.is_empty() {
        let text = "`ports` has no effect with host networking: the program binds the host's ports itself";
        cx.notice(NoticeKind::NoEffect, at, text);
        service.ports.clear();
        service.spec.ports.clear();
    }
    if service.spec.replicas > 1 && service.spec.placement.max_per_node != 1 {
        let text = "with host networking, replicas on the same node share the host's ports; if the replicas listen \
         on a port, set `max_replicas_per_node: 1` under `deploy.placement`";
        cx.notice(NoticeKind::LikelyMistake, at, text);
    }
    Arc::make_mut(&mut service.spec.container).isolation.host_network = true;
    stop_first(service);
}

fn of_service(
    cx: &mut Context<'_>,
    keys: &Fields<'_>,
    field: &Field<'_>,
    owner: &str,
    declared: &Declared<'_>,
    service: &mut Service,
) {
    let Some(name) = owner.parse::<ServiceName>().ok().filter(|_| declared.services.contains(owner)) else {
        return cx.undefined(
            field.node.at,
            "service",
            owner,
            "specify a service of this project",
            declared.services.iter().copied(),
        );
    };
    // Docker refuses these, too.
    for key in
        ["ports", "hostname", "dns", "extra_hosts", "links", "mac_address"].into_iter().filter(|key| keys.has(key))
    {
        let message = format!("`{key}` cannot be used together with `{}: service:{owner}`", field.path);
        cx.problem(field.at, message, &format!("move this key to the service `{owner}`"));
    }
    // A new container of the owner has a new network namespace.
    let started = Dependency { condition: DependencyCondition::Started, required: true, restart: true };
    service.spec.depends_on.entry(name.clone()).or_insert(started).restart = true;
    service.dependencies.entry(name.clone()).or_insert(field.at);
    Arc::make_mut(&mut service.spec.container).isolation.network_of = Some(name);
    stop_first(service);
}

/// Defaults updates and rollbacks to stop-first: in a shared network namespace, old and new would bind the same ports.
fn stop_first(service: &mut Service) {
    for order in [&mut service.spec.update.order, &mut service.spec.rollback.order] {
        order.get_or_insert(UpdateOrder::StopFirst);
    }
}
