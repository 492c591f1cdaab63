//! Sends the usage that `ctl top` shows as OTLP metrics. Nothing is buffered: the next sample of a counter includes all.

use std::time::Duration;

use agent_export::{Destination, Origin};
use proto::export::Signal;
use proto::id::TaskId;
use proto::v1::{UsageSample, UsageSeries};
use proto_otlp::metrics::{Metric, MetricsRequest, Point, ResourceMetrics};
use proto_otlp::{Backoff, KeyValue, Message, Outcome};

use crate::history::{Sampler, kernel};
use crate::runtime::translate;

const SEND_EVERY: Duration = Duration::from_secs(30);
/// CloudWatch takes 1 000 points in a request.
const RESOURCES_MAX: usize = 100;

pub async fn send(mut destination: Destination, sampler: Sampler) {
    let mut backoff = Backoff::default();
    loop {
        let mut retry = None;
        for series in sampler.of_kernel().await.series.chunks(RESOURCES_MAX) {
            let resources = Vec::from_iter(series.iter().filter_map(|it| resource(it, &destination, &sampler)));
            let body = MetricsRequest { resources }.encode_to_vec();
            if !body.is_empty()
                && let Outcome::Retry { after, .. } = destination.send(Signal::Metrics, &body).await
            {
                retry = Some(backoff.after_failure(after));
                // Unless the receiver asks for a pause, a request that fails does not hold up the other containers'.
                if after.is_some() {
                    break;
                }
            }
        }
        if retry.is_none() {
            backoff.reset();
        }
        tokio::time::sleep(retry.unwrap_or(SEND_EVERY)).await;
    }
}

/// `None` if the export does not cover it. Only an export for the whole cluster gets the node's own usage.
fn resource(series: &UsageSeries, destination: &Destination, sampler: &Sampler) -> Option<ResourceMetrics> {
    let (Destination { export, host, .. }, sample) = (destination, series.samples.first()?);
    if series.service.is_none() {
        let names = [("service.name", "wherry"), ("service.instance.id", host), ("host.name", host)];
        let attributes = names.map(|(key, value)| KeyValue::text(key, value)).into();
        return export.project.is_none().then(|| ResourceMetrics::new(attributes, metrics("system", sample, 1)));
    }
    let (id, set) = (TaskId(series.task), sampler.sets.borrow().clone()?);
    let (task, container) = (set.tasks.get(&id)?, sampler.views.borrow().containers.get(&id)?.0.clone());
    let pid = *sampler.views.borrow().pids.as_ref()?.get(&id)?;
    let run_of = translate::run_of(task).and_then(|name| name.parse().ok());
    let origin = Origin { container, service: task.service.clone(), slot: task.slot, run_of };
    let covered = || ResourceMetrics::new(origin.attributes(host), metrics("container", sample, pid));
    origin.is_covered(export, Signal::Metrics).then(covered)
}

/// The counters began with the process `pid`.
fn metrics(prefix: &str, sample: &UsageSample, pid: i64) -> Vec<Metric> {
    let (start_time_unix_nano, time_unix_nano) =
        (kernel::started_unix_ns(pid).unwrap_or(0), sample.at_unix_ms * 1_000_000);
    let point = |value, attributes| Point { start_time_unix_nano, time_unix_nano, value: Some(value), attributes };
    let gauge = |name, bytes: u64| Metric::gauge(&format!("{prefix}.{name}"), "By", time_unix_nano, bytes as f64);
    let io = |name, directions: [(&str, u64); 2]| {
        let key = format!("{name}.direction");
        let points = directions.map(|(direction, bytes)| point(bytes as f64, vec![KeyValue::text(&key, direction)]));
        Metric::counter(&format!("{prefix}.{name}"), "By", points.into())
    };
    let mut metrics = vec![
        Metric::counter(&format!("{prefix}.cpu.time"), "s", vec![point(sample.cpu_us as f64 / 1e6, Vec::new())]),
        io("network.io", [("receive", sample.received_bytes), ("transmit", sample.sent_bytes)]),
        io("disk.io", [("read", sample.read_bytes), ("write", sample.written_bytes)]),
    ];
    // 0 means that it is not measured, or not limited.
    let memory = [("memory.usage", sample.memory_bytes), ("memory.limit", sample.memory_limit_bytes)];
    metrics.extend(memory.into_iter().filter(|(_, bytes)| *bytes > 0).map(|(name, bytes)| gauge(name, bytes)));
    metrics
}
