//! `network_mode`: no network, the host's, or another service's. Called by `service`, once the other keys are lowered.

use std::sync::Arc;

use proto_model::id::ServiceName;
use proto_model::spec::{Dependency, DependencyCondition, UpdateOrder};

use super::super::tree::shorten;
use super::model::{Declared, Service};
use crate::context::{Context, Field, Fields};

pub fn lower(cx: &mut Context<'_>, keys: &mut Fields<'_>, declared: &Declared<'_>, service: &mut Service) {
    let Some(field) = keys.take("network_mode") else { return };
    if keys.has("networks") {
        cx.problem(field.at, format!("`{}` and `networks` exclude each other", field.path), "keep one of them");
    }
    let Some(text) = cx.filled_text(&field) else { return };
    let unsupported = |why: &str| format!("`{}: {}` is not supported: {why}", field.path, shorten(text));
    match (text, text.split_once(':')) {
        ("none", _) => {
            for key in ["ports", "expose"].into_iter().filter(|key| keys.has(key)) {
                cx.problem(field.at, format!("`{}: none` leaves nothing for `{key}`", field.path), "keep one of them");
            }
            Arc::make_mut(&mut service.spec.container).isolation.no_network = true;
        }
        ("bridge" | "default", _) => {
            cx.notice(
                field.at,
                format!("`{}: {text}` has no effect: the service is on the project's default network", field.path),
            );
        }
        ("host", _) => of_host(cx, &field, service),
        (_, Some(("service", owner))) => of_service(cx, keys, &field, owner, declared, service),
        (_, Some(("container", _))) => {
            cx.problem(
                field.node.at,
                unsupported("containers are replaced, and may be on other nodes"),
                "write `service:NAME`",
            );
        }
        _ => cx.problem(field.node.at, unsupported("there is no such mode"), "write none, host or service:NAME"),
    }
}

fn of_host(cx: &mut Context<'_>, field: &Field<'_>, service: &mut Service) {
    if !service.ports.is_empty() {
        cx.notice(
            field.at,
            format!("`ports` has no effect beside `{}: host`: the program binds the host's ports itself", field.path),
        );
        service.ports.clear();
        service.spec.ports.clear();
    }
    if service.spec.replicas > 1 && service.spec.placement.max_per_node != 1 {
        cx.notice(
            field.at,
            "replicas on one node share the host's ports; if they listen, write `max_replicas_per_node: 1`",
        );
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
            "name a service of this project",
            declared.services.iter().copied(),
        );
    };
    // Docker refuses these, too.
    for key in
        ["ports", "hostname", "dns", "extra_hosts", "links", "mac_address"].into_iter().filter(|key| keys.has(key))
    {
        let message = format!("`{key}` cannot be set beside `{}: service:{owner}`", field.path);
        cx.problem(field.at, message, &format!("move it to `{owner}`"));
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
