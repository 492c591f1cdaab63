//! Protobuf conversions for autoscaling and canary updates: their settings, and the load that nodes report.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{ConvertError, required};
use crate::id::TaskId;
use crate::load::{
    Answers, LoadPolicy, LoadReport, PathResponses, PathStalls, RouteResponses, ServiceLoad, StatusCount, TaskLoad,
    TrafficSplit,
};
use crate::spec::{CanarySpec, ScaleMetric, ScaleSpec};
use crate::v1;

mirror!(ScaleSpec {
    min: number,
    max: same,
    cpu_millis: same,
    requests: same,
    metric: message_if,
    idle_ms: same,
    shrink_after_ms: same
});
mirror!(ScaleMetric { port: port, path: same, name: same, target: same });
mirror!(CanarySpec { steps: same, each_ms: same, manual: same, reject_4xx: same });
mirror!(LoadPolicy { measures_cpu: same, metric: message_if, can_sleep: same, is_asleep: same, split: message_if });
mirror!(TrafficSplit { round: same, percent: same, new_tasks: via(tasks_to, tasks_from) });
mirror!(LoadReport {
    services: list,
    wake: list,
    routes: list,
    calls: list,
    closed_ports: list,
    cannot_count_calls: same
});
mirror!(RouteResponses {
    service: message,
    route: same,
    succeeded: same,
    client_errors: same,
    failures: list,
    paths: list,
    pages_succeeded: same,
    pages_failed: same,
    retry_after: same,
    stalls: list,
    served_clients: same
});
mirror!(PathStalls { path: same, count: same, clients: same });
mirror!(StatusCount { status: same, count: same });
mirror!(PathResponses { path: same, succeeded: same, failed: same });
mirror!(ServiceLoad {
    service: message,
    requests_millis: same,
    is_used: same,
    wake_problem: same,
    tasks: list,
    round: same,
    old: part,
    new: part
});
mirror!(TaskLoad { task: same, cpu_millis: same, metric_millis: same, metric_problem: same });
mirror!(Answers { total: same, failed: same, client_errors: same, by_latency: same });

fn tasks_to(tasks: &BTreeSet<TaskId>) -> Vec<u64> {
    tasks.iter().map(|task| task.0).collect()
}

fn tasks_from(_: &str, wire: Vec<u64>) -> Result<BTreeSet<TaskId>, ConvertError> {
    Ok(wire.into_iter().map(TaskId).collect())
}

pub(super) fn policy_to(policy: &Option<Arc<LoadPolicy>>) -> Option<v1::LoadPolicy> {
    policy.as_deref().map(Into::into)
}

pub(super) fn policy_from(field: &str, wire: Option<v1::LoadPolicy>) -> Result<Option<Arc<LoadPolicy>>, ConvertError> {
    wire.map(|policy| required(field, Some(policy)).map(Arc::new)).transpose()
}
