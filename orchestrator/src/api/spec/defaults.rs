//! Fills what a request leaves out with the defaults of a Compose file.

use proto::convert::WireEnum;
use proto::limits::{
    HEALTH_INTERVAL_DEFAULT_MS, HEALTH_RETRIES_DEFAULT, HEALTH_START_INTERVAL_DEFAULT_MS, HEALTH_TIMEOUT_DEFAULT_MS,
    STOP_GRACE_DEFAULT_MS,
};
use proto::spec::{
    CANARY_EACH_DEFAULT_MS, DependencyCondition, PortMode, Protocol, PullPolicy, RestartPolicy, UpdateSpec,
};
use proto::v1;
use proto::v1::health_check::Probe;
use proto::v1::health_spec::{FromImage, Source};

/// Returns notices about zeros that keep their meaning and may not be meant.
pub(in crate::api) fn fill_defaults(project: &mut v1::ProjectSpec) -> Vec<String> {
    let mut notices = Vec::new();
    for (name, service) in &mut project.services {
        or(&mut service.replicas, service.replica_count.unwrap_or_default());
        fill_scaling(service);
        if !is_written_out(service) {
            let has_no_count = service.replicas == 0 && service.replica_count.is_none();
            if has_no_count && service.job.is_none() && service.mode() != v1::ServiceMode::Global {
                notices.push(format!("service `{name}` has 0 replicas, so nothing runs; set `replica_count`"));
            }
            service.container.get_or_insert_default().stop_grace_ms.get_or_insert(STOP_GRACE_DEFAULT_MS);
            service.update.iter_mut().chain(&mut service.rollback).for_each(fill_update);
            if service.update.is_some_and(|update| update.parallelism.is_none()) {
                notices.push(format!(
                    "service `{name}` updates all replicas at once; to update one at a time, \
                    set `update.parallelism` to 1"
                ));
            }
        }
        fill_service(service);
    }
    notices
}

/// ctl writes every part of a service. That of the first release cannot send a 0, so what it leaves out is one.
fn is_written_out(service: &v1::ServiceSpec) -> bool {
    let has_updates =
        [service.update, service.rollback].iter().all(|part| part.is_some_and(|part| part.on_failure != 0));
    has_updates && service.mode != 0 && service.placement.is_some() && service.drain_ms.is_some()
}

/// For a field whose zero is no valid value.
fn or<T: Default + PartialEq>(field: &mut T, default: impl Into<T>) {
    if *field == T::default() {
        *field = default.into();
    }
}

fn fill_scaling(service: &mut v1::ServiceSpec) {
    if let Some(scale) = &mut service.scale {
        or(&mut service.replicas, (*scale.min.get_or_insert(1)).max(1));
        scale.metric.iter_mut().for_each(|metric| or(&mut metric.path, "/metrics"));
    }
    service.canary.iter_mut().for_each(|canary| or(&mut canary.each_ms, CANARY_EACH_DEFAULT_MS));
}

fn fill_update(update: &mut v1::UpdateSpec) {
    let usual = UpdateSpec::default();
    // The first release needed both, and documented a parallelism of 0, which is not sent, as "all".
    if update.on_failure == 0 || update.deadline_ms == 0 {
        update.parallelism.get_or_insert(usual.parallelism);
    }
    update.monitor_ms.get_or_insert(usual.monitor_ms);
    or(&mut update.on_failure, usual.on_failure.number());
    or(&mut update.deadline_ms, usual.deadline_ms);
}

fn fill_service(service: &mut v1::ServiceSpec) {
    let container = service.container.get_or_insert_default();
    or(&mut container.pull, PullPolicy::default().number());
    container.limits.get_or_insert_default();
    service.reservations.get_or_insert_default();
    or(service.restart.get_or_insert_default(), &RestartPolicy::UnlessComplete {});
    if let Source::Check(check) =
        service.health.get_or_insert_default().source.get_or_insert(Source::FromImage(FromImage {}))
    {
        or(&mut check.interval_ms, HEALTH_INTERVAL_DEFAULT_MS);
        or(&mut check.timeout_ms, HEALTH_TIMEOUT_DEFAULT_MS);
        or(&mut check.retries, HEALTH_RETRIES_DEFAULT);
        or(&mut check.start_interval_ms, HEALTH_START_INTERVAL_DEFAULT_MS);
        if let Some(Probe::Http(http)) = &mut check.probe {
            or(&mut http.path, "/");
        }
    }
    for port in &mut service.ports {
        or(&mut port.protocol, Protocol::default().number());
        or(&mut port.mode, PortMode::default().number());
    }
    service.expose.iter_mut().for_each(|port| or(&mut port.protocol, Protocol::default().number()));
    service.depends_on.values_mut().for_each(|how| or(&mut how.condition, DependencyCondition::Started.number()));
}
