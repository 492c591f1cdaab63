//! The load of services: what nodes are asked to measure, and what they report to the leader.
//!
//! Reports never enter the log. Each covers the time since the one before, so a lost one leaves only a gap.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use crate::id::{ServiceKey, TaskId};
pub use crate::route::answers::Answers;
use crate::spec::ScaleMetric;

pub const REPORT_EVERY_MS: u64 = 1_000;
/// How long a client is held while its service wakes.
pub const WAKE_WITHIN_MS: u64 = 60_000;

/// A part of the endpoint table, for a service that is autoscaled or in a canary update.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct LoadPolicy {
    pub measures_cpu: bool,
    pub metric: Option<ScaleMetric>,
    /// Nodes report whether it is in use, and hold its clients while it has no ready task.
    pub can_sleep: bool,
    pub is_asleep: bool,
    pub split: Option<TrafficSplit>,
}

/// How requests are divided between two versions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct TrafficSplit {
    /// Identifies the step, so that answers are not counted for a later one.
    pub round: u64,
    /// The new version's share.
    pub percent: u32,
    pub new_tasks: BTreeSet<TaskId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct LoadReport {
    pub services: Vec<ServiceLoad>,
    /// The sleeping services that a client waits for.
    pub wake: Vec<ServiceKey>,
}

/// What one node has seen of a service that is awake.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceLoad {
    pub service: ServiceKey,
    /// The mean number of requests in flight through the node's gateway, in thousandths.
    pub requests_millis: u64,
    /// It had a request, a new connection or an open one.
    pub is_used: bool,
    /// Why the node could not wake the service; empty if it could.
    pub wake_problem: String,
    pub tasks: Vec<TaskLoad>,
    /// The `TrafficSplit::round` under which the answers were counted.
    pub round: u64,
    pub old: Answers,
    pub new: Answers,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct TaskLoad {
    pub task: u64,
    pub cpu_millis: Option<u64>,
    /// The number that it reports, in thousandths.
    pub metric_millis: Option<u64>,
    /// Why that number could not be read.
    pub metric_problem: String,
}

impl ServiceLoad {
    pub fn idle(service: ServiceKey) -> ServiceLoad {
        let (wake_problem, tasks, old, new) = Default::default();
        ServiceLoad { service, requests_millis: 0, is_used: false, wake_problem, tasks, round: 0, old, new }
    }
}
