//! `pre_start`: init containers that run to completion, in order, before the service starts.
//!
//! Each step becomes a run-once service, `SERVICE-pre-start-N`, which inherits the service's container settings unless
//! it overrides them. Called by `lower`.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto_model::id::ServiceName;
use proto_model::spec::{ContainerSpec, Dependency, DependencyCondition, HealthSpec, RestartPolicy, ServiceSpec};

use super::super::tree::Mark;
use super::model::{Service, Step};
use super::{hooks, keys};
use crate::context::{Context, Field, Fields};

pub fn steps(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> Vec<Step> {
    let items = keys.take("pre_start").and_then(|field| cx.list(&field)).unwrap_or_default();
    items.iter().filter_map(|item| step(cx, item)).collect()
}

fn step(cx: &mut Context<'_>, item: &Field<'_>) -> Option<Step> {
    let mut keys = cx.map(item)?;
    let image = keys.take("image").and_then(|f| cx.filled_text(&f).map(str::to_owned));
    let entrypoint = keys.take("entrypoint").and_then(|f| cx.command(&f));
    let hook = hooks::one(cx, &mut keys);
    if let Some(field) = keys.take("per_replica")
        && cx.boolean(&field) == Some(true)
    {
        let message = format!("`{}: true` is not supported", field.path);
        cx.problem(field.at, message, "remove this key: a `pre_start` step runs once for the whole service");
    }
    keys.finish(cx, keys::PRE_START);
    Some(Step { hook, image, entrypoint, at: item.at })
}

/// Adds one service per step. Each depends on the previous step and on the original service's dependencies.
pub fn add(cx: &mut Context<'_>, services: &mut Vec<Service>) {
    let mut added = Vec::new();
    for service in services.iter_mut().filter(|s| !s.pre_start.is_empty()) {
        let (waits, places) = (service.spec.depends_on.clone(), service.dependencies.clone());
        let mut last: Option<(ServiceName, Mark)> = None;
        for (number, step) in (1..).zip(std::mem::take(&mut service.pre_start)) {
            let written = format!("{}-pre-start-{number}", service.name);
            let Ok(name) = written.parse::<ServiceName>() else {
                cx.problem(
                    step.at,
                    format!("the name `{written}`, which is generated for this `pre_start` step, is too long"),
                    "give the service a shorter name",
                );
                continue;
            };
            let (mut depends_on, mut dependencies) = (waits.clone(), places.clone());
            if let Some((earlier, at)) = &last {
                depends_on.insert(earlier.clone(), completed());
                dependencies.insert(earlier.clone(), *at);
            }
            let build = service.build.clone().filter(|_| step.image.is_none());
            last = Some((name.clone(), step.at));
            let spec = spec(&service.spec, &step, depends_on);
            added.push(Service { dependencies, ..Service::implied(name, step.at, spec, build) });
        }
        if let Some((name, at)) = last {
            service.spec.depends_on.insert(name.clone(), completed());
            service.dependencies.insert(name, at);
        }
    }
    services.extend(added);
}

fn completed() -> Dependency {
    Dependency { condition: DependencyCondition::Completed, required: true, restart: false }
}

fn spec(of: &ServiceSpec, step: &Step, depends_on: BTreeMap<ServiceName, Dependency>) -> ServiceSpec {
    let mut container = ContainerSpec {
        hostname: None,
        container_name: None,
        mac_address: None,
        hooks: Default::default(),
        ..(*of.container).clone()
    };
    if let Some(image) = &step.image {
        container.image.clone_from(image);
    }
    if step.entrypoint.is_some() {
        container.entrypoint.clone_from(&step.entrypoint);
    }
    if !step.hook.command.is_empty() {
        container.command = Some(step.hook.command.clone());
    }
    if step.hook.user.is_some() {
        container.user.clone_from(&step.hook.user);
    }
    if step.hook.working_dir.is_some() {
        container.working_dir.clone_from(&step.hook.working_dir);
    }
    container.environment.extend(step.hook.environment.clone());
    container.isolation.privileged |= step.hook.privileged;
    let mut connectivity = of.connectivity.clone();
    connectivity.iter_mut().flat_map(|c| c.networks.values_mut()).for_each(|on| on.ipv4_address = None);
    ServiceSpec {
        container: Arc::new(container),
        restart: RestartPolicy::No,
        health: HealthSpec::Disabled,
        placement: of.placement.clone(),
        networks: of.networks.clone(),
        connectivity,
        depends_on,
        ..ServiceSpec::default()
    }
}
