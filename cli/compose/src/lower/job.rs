//! Top-level `jobs`. A job is lowered as a service without replicas; this module reads the keys that differ.
//!
//! Called by `lower`, and by `scheduler_labels` for the jobs that labels define.

use std::collections::BTreeSet;
use std::sync::Arc;

use proto_model::spec::{
    DependencyCondition, HealthSpec, JOB_RETRIES_MAX, JobSpec, Mount, RestartPolicy, ServiceMode, ServiceSpec,
};

use super::model::{Declared, Service};
use super::{extension, keys, placement, service, triggers};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;
use crate::tree::{Node, Value};

const IN_COMMAND: &str = "run this step as part of the job's `command`";
const BY_NAME: &str = "connect to the service by its name, on a network that the job and the service share";

/// The keys of a service that a job cannot have, each with a hint.
pub const SERVICE_ONLY: &[(&str, &str)] = &[
    ("attach", "remove this key: `ctl run` and `ctl logs` show the job's output"),
    ("container_name", "remove this key: each run of a job gets its own container"),
    (
        "deploy",
        "set limits with `cpus` and `mem_limit`, and choose nodes with `placement` or `every_node` under \
         `x-wherry`",
    ),
    ("develop", "remove this key"),
    ("extends", "to reuse settings, use a YAML anchor, as in `<<: *app`"),
    ("external_links", BY_NAME),
    ("links", BY_NAME),
    ("ports", "remove this key: only services can publish ports"),
    ("post_start", IN_COMMAND),
    ("pre_start", "define the step as a separate job, and list that job in `depends_on`"),
    ("pre_stop", IN_COMMAND),
    ("provider", "write `image` or `build`"),
    ("restart", "write `x-wherry: {retries: 3}` to repeat a failed run"),
    ("scale", "remove this key: each run of a job uses exactly one container"),
];

pub fn job(cx: &mut Context<'_>, name: &str, field: &Field<'_>, declared: &Declared<'_>) -> Option<Service> {
    let mut keys = cx.map(field)?;
    report_service_keys(cx, &mut keys);
    if field.node.child("triggers").is_none_or(|node| node.value == Value::Null) {
        cx.problem(field.at, format!("`{}` has no `triggers`", field.path), triggers::HINT);
    }
    let mut job = keys.take("triggers").map(|f| triggers::triggers(cx, &f)).unwrap_or_default();
    let own = keys.take("x-wherry").and_then(|f| cx.map(&f));
    let shared = field.node.entries().iter().filter(|entry| !keys.asked.contains(&entry.key.as_str()));
    let shared = Node::new(field.node.at, Value::Map(shared.cloned().collect()));
    let mut service = service::service(cx, name, &Field { node: &shared, ..field.clone() }, declared)?;
    if let Some(own) = own {
        settings(cx, own, &mut job, &mut service.spec);
    }
    if let Some(networks) = keys.take("networks").filter(|_| has_alias_or_address(&service.spec)) {
        let text = format!("`{}`: `aliases` and `ipv4_address` have no effect on a job", networks.path);
        cx.notice(NoticeKind::IgnoredSetting, networks.at, text);
    }
    convert(&mut service, job);
    Some(service)
}

fn report_service_keys(cx: &mut Context<'_>, keys: &mut Fields<'_>) {
    for (key, hint) in SERVICE_ONLY {
        // An empty list undoes what an anchor has brought.
        if let Some(field) = keys.take(key).filter(|field| field.node.value != Value::List(Vec::new())) {
            cx.problem(field.at, format!("`{}` cannot be set on a job", field.path), hint);
        }
    }
    if let Some(field) = keys.take("healthcheck") {
        cx.no_effect(NoticeKind::NoEffect, &field, "the exit code determines whether a job succeeded");
    }
}

/// Reads a job's `x-wherry`.
fn settings(cx: &mut Context<'_>, mut keys: Fields<'_>, job: &mut JobSpec, spec: &mut ServiceSpec) {
    job.timeout_ms = keys.take_filled("timeout").and_then(|f| cx.timeout_ms(&f));
    job.retries = keys.take_filled("retries").and_then(|f| cx.count(&f, JOB_RETRIES_MAX)).unwrap_or_default();
    job.every_node = keys.take("every_node").and_then(|f| cx.boolean(&f)).unwrap_or_default();
    spec.failover = extension::failover(cx, &mut keys);
    if let Some(field) = keys.take("placement") {
        spec.placement = placement::placement(cx, &field, ServiceMode::Replicated);
    }
    if let Some(field) = keys.take("shared_storage") {
        spec.shared_storage = extension::shared_storage(cx, &field, &spec.container.mounts);
    }
    keys.finish(cx, keys::JOB_X_WHERRY);
}

fn has_alias_or_address(spec: &ServiceSpec) -> bool {
    let mut networks = spec.connectivity.iter().flat_map(|c| c.networks.values());
    !spec.aliases.is_empty() || networks.any(|on| on.ipv4_address.is_some())
}

pub fn named_volume(spec: &ServiceSpec) -> Option<&str> {
    spec.container.mounts.iter().find_map(Mount::volume)
}

/// Makes a job of a service that has neither ports nor routes.
pub fn convert(service: &mut Service, job: JobSpec) {
    let spec = &mut service.spec;
    (spec.job, spec.overlap_updates, spec.overlap_writers) = (Some(job), false, false);
    (spec.replicas, spec.mode) = (0, ServiceMode::Replicated);
    (spec.restart, spec.health) = (RestartPolicy::No, HealthSpec::Disabled);
    (spec.update, spec.rollback) = Default::default();
    spec.aliases.clear();
    spec.connectivity.iter_mut().flat_map(|c| c.networks.values_mut()).for_each(|on| on.ipv4_address = None);
    Arc::make_mut(&mut spec.container).container_name = None;
    service.restart_at = Some(service.at);
}

/// Checks who depends on jobs, and makes those dependencies wait for success.
pub fn check_dependents(cx: &mut Context<'_>, services: &mut [Service]) {
    let jobs: BTreeSet<_> = services.iter().filter(|s| s.spec.job.is_some()).map(|s| s.name.clone()).collect();
    for Service { name, spec, dependencies, .. } in services {
        for (job, at) in dependencies.iter().filter(|(other, _)| jobs.contains(*other)) {
            let Some(dependency) = spec.depends_on.get_mut(job) else { continue };
            if spec.container.isolation.network_of.as_ref() == Some(job) {
                cx.problem(
                    *at,
                    format!("`{name}` cannot use the network of the job `{job}`"),
                    "specify a service instead of a job",
                );
            } else if spec.job.is_none() {
                let hint = format!("make `{job}` a service, and write `condition: service_completed_successfully`");
                cx.problem(*at, format!("the service `{name}` cannot depend on the job `{job}`"), &hint);
            } else if dependency.condition == DependencyCondition::Healthy {
                let message = format!("`{name}` waits for `{job}` to be healthy, but a job has no health check");
                cx.problem(*at, message, "write `condition: service_completed_successfully`");
            }
            dependency.condition = DependencyCondition::Completed;
        }
    }
}

/// Refuses `every_node` with a named volume. It runs late, because `volumes_from` can bring one.
pub fn check_volumes(cx: &mut Context<'_>, services: &[Service], section: Option<&Field<'_>>) {
    for Service { name, at, spec, .. } in
        services.iter().filter(|s| s.spec.job.as_ref().is_some_and(|job| job.every_node))
    {
        let Some(volume) = named_volume(spec) else { continue };
        let key = section.and_then(|jobs| jobs.node.child(name.as_str())?.child("x-wherry")?.get("every_node"));
        let message = format!("`{name}` cannot run on every node, because it mounts the named volume `{volume}`");
        cx.problem(
            key.map_or(*at, |key| key.at),
            message,
            "remove `every_node`; if the job must run on every node, replace the volume with a host path instead",
        );
    }
}
