//! `deploy` and `scale`: replicas, resource limits and reservations (Compose Deploy Specification).
//!
//! Called by `service`.

use std::collections::BTreeMap;

use proto_model::limits::MEMORY_MIN_BYTES;
use proto_model::limits::REPLICAS_MAX;
use proto_model::spec::{DeviceRequest, EndpointMode, Limits, PlacementSpec, Reservations, RestartPolicy, ServiceMode};

use super::super::tree::{Mark, Value};
use super::super::words;
use super::update::{self, Updates};
use super::{devices, keys, placement, restart};
use crate::context::{Context, Field, Fields};
use crate::notice_kind::NoticeKind;

/// The parsed `deploy` and `scale` keys.
#[derive(Debug, Default)]
pub struct Deploy {
    pub replicas: u32,
    pub mode: ServiceMode,
    /// Where `mode` names one of Swarm's job modes.
    pub job_mode_at: Option<Mark>,
    pub limits: Limits,
    pub reservations: Reservations,
    /// Devices allocated by a Docker device driver, such as GPUs.
    pub devices: Vec<DeviceRequest>,
    pub placement: PlacementSpec,
    /// Labels of the service, not of its containers.
    pub labels: BTreeMap<String, String>,
    /// `restart_policy` and its source position.
    pub restart: Option<(RestartPolicy, Mark)>,
    pub updates: Updates,
    pub endpoint_mode: EndpointMode,
}

pub fn deploy(cx: &mut Context<'_>, service: &mut Fields<'_>) -> Deploy {
    let mut deploy = Deploy { replicas: 1, ..Deploy::default() };
    let scale = service.take("scale");
    let scaled = scale.as_ref().and_then(|f| replicas(cx, f));
    let mut written = None;
    if let Some(field) = service.take("deploy")
        && let Some(mut keys) = cx.map(&field)
    {
        let count = keys.take("replicas");
        written = count.as_ref().and_then(|f| replicas(cx, f));
        mode(cx, &mut keys, &mut deploy);
        if deploy.mode == ServiceMode::Global {
            for field in count.iter().chain(&scale) {
                let message =
                    format!("`{}` conflicts with `mode: global`, which runs one container per node", field.path);
                cx.problem(field.at, message, "remove this key, or use `mode: replicated`");
            }
        }
        if let Some(field) = keys.take("resources") {
            resources(cx, &field, &mut deploy);
        }
        deploy.placement =
            keys.take("placement").map(|f| placement::placement(cx, &f, deploy.mode)).unwrap_or_default();
        deploy.labels = keys.take("labels").map(|f| cx.labels(&f)).unwrap_or_default();
        deploy.restart =
            keys.take("restart_policy").and_then(|f| restart::policy(cx, &f, deploy.job_mode_at.is_some()));
        deploy.endpoint_mode = endpoint_mode(cx, &mut keys);
        deploy.updates = update::updates(cx, &mut keys);
        keys.finish(cx, keys::DEPLOY);
    }
    if let (Some(a), Some(b), Some(field)) = (scaled, written, &scale)
        && a != b
    {
        let message = format!("`scale` is {a}, but `deploy.replicas` is {b}");
        cx.problem(field.at, message, "remove `scale`, and keep `deploy.replicas`");
    }
    deploy.replicas = written.or(scaled).unwrap_or(1);
    deploy
}

fn replicas(cx: &mut Context<'_>, field: &Field<'_>) -> Option<u32> {
    u32::try_from(cx.whole(field, 0, REPLICAS_MAX.into())?).ok()
}

fn mode(cx: &mut Context<'_>, keys: &mut Fields<'_>, deploy: &mut Deploy) {
    let Some(field) = keys.take("mode") else { return };
    match cx.text(&field) {
        Some("global") => deploy.mode = ServiceMode::Global,
        Some("replicated") | None => {}
        Some(job @ ("global-job" | "replicated-job")) => {
            let meaning = "that the service runs to completion; it runs again when its definition changes or its node \
                 is removed";
            cx.notice(NoticeKind::Reinterpreted, field.at, format!("`{}: {job}` means {meaning}", field.path));
            deploy.mode = if job == "global-job" { ServiceMode::Global } else { ServiceMode::Replicated };
            deploy.job_mode_at = Some(field.at);
        }
        Some(other) => {
            let message = format!("`{}`: `{}` is not a valid mode", field.path, super::super::tree::shorten(other));
            cx.problem(field.at, message, "use `replicated` or `global`");
        }
    }
}

fn endpoint_mode(cx: &mut Context<'_>, keys: &mut Fields<'_>) -> EndpointMode {
    let Some(field) = keys.take("endpoint_mode") else { return EndpointMode::Vip };
    match cx.text(&field) {
        Some("dnsrr") => return EndpointMode::Dnsrr,
        Some("vip") | None => {}
        Some(_) => cx.mismatch(&field, "vip or dnsrr"),
    }
    EndpointMode::Vip
}

fn resources(cx: &mut Context<'_>, field: &Field<'_>, deploy: &mut Deploy) {
    let Some(mut keys) = cx.map(field) else { return };
    if let Some(field) = keys.take("limits")
        && let Some(mut keys) = cx.map(&field)
    {
        deploy.limits.cpu_millis = keys.take("cpus").filter(|f| !is_zero(f)).and_then(|f| cpus(cx, &f));
        deploy.limits.memory_bytes =
            keys.take("memory").filter(|f| !is_zero(f)).and_then(|f| memory(cx, &f, MEMORY_MIN_BYTES));
        deploy.limits.pids = keys.take("pids").and_then(|f| pids(cx, &f));
        keys.finish(cx, keys::LIMITS);
    }
    if let Some(field) = keys.take("reservations")
        && let Some(mut keys) = cx.map(&field)
    {
        deploy.reservations.cpu_millis =
            keys.take("cpus").filter(|f| !is_zero(f)).and_then(|f| cpus(cx, &f)).unwrap_or_default();
        deploy.reservations.memory_bytes = keys.take("memory").and_then(|f| memory(cx, &f, 0)).unwrap_or_default();
        deploy.devices = keys.take("devices").map(|f| devices::reserved(cx, &f)).unwrap_or_default();
        keys.finish(cx, keys::RESERVATIONS);
        let exceeds = |set_aside: u64, limit: Option<u64>| limit.is_some_and(|limit| set_aside > limit);
        if exceeds(deploy.reservations.memory_bytes, deploy.limits.memory_bytes) {
            cx.problem(
                field.at,
                format!("`{}` reserves more memory than the limit allows", field.path),
                "lower the reservation, or raise the limit",
            );
        }
        if exceeds(deploy.reservations.cpu_millis, deploy.limits.cpu_millis) {
            cx.problem(
                field.at,
                format!("`{}` reserves more CPUs than the limit allows", field.path),
                "lower the reservation, or raise the limit",
            );
        }
    }
    keys.finish(cx, &[]);
}

/// In Docker, 0 means unlimited. It may be written as `0.0` or `0m` too.
pub fn is_zero(field: &Field<'_>) -> bool {
    let is_nothing = |text: &str| words::bytes(text).is_ok() && !text.bytes().any(|byte| matches!(byte, b'1'..=b'9'));
    matches!(&field.node.value, Value::Scalar(scalar) if is_nothing(&scalar.text))
}

/// Parses a CPU count into millicores.
pub fn cpus(cx: &mut Context<'_>, field: &Field<'_>) -> Option<u64> {
    cx.word(field, "a number of CPUs", |s| words::cpu_millis(&s.text))
}

/// A number of bytes, at least `min`.
pub fn memory(cx: &mut Context<'_>, field: &Field<'_>, min: u64) -> Option<u64> {
    let bytes = cx.word(field, "a number of bytes", |s| words::bytes(&s.text))?;
    if bytes < min {
        let message = format!("`{}` is below {} MiB, the minimum that Docker accepts", field.path, min >> 20);
        cx.problem(field.node.at, message, "use a larger value, such as `64m`");
        return None;
    }
    Some(bytes)
}

/// Parses a limit on processes and threads; 0 and -1 mean unlimited.
pub fn pids(cx: &mut Context<'_>, field: &Field<'_>) -> Option<i64> {
    let pids = cx.whole(field, -1, i64::from(u32::MAX))?;
    (pids > 0).then_some(pids)
}
