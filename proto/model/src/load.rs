//! The load of services: what nodes are asked to measure, and what they report to the leader.
//!
//! Reports never enter the log. Each covers the time since the one before, so a lost one leaves only a gap.

use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::id::{ServiceKey, TaskId};
use crate::node::ClosedPort;
pub use crate::route::answers::Answers;
use crate::route::traffic::{CLIENT_CLOSED, OTHER_PATHS, RequestCounts, RouteTraffic};
use crate::service_calls::ServiceCalls;
use crate::spec::ScaleMetric;

pub const REPORT_EVERY_MS: u64 = 1_000;
/// The first paths of a report, by which its route as a whole is judged. Agents up to 0.4.0 send no others.
pub const REPORTED_PATHS_MAX: usize = 16;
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
    /// The routes that had requests. The agent adds them, so they are not in the data plane's reports.
    #[serde(skip)]
    pub routes: Vec<RouteResponses>,
    /// The services that have made calls. The agent adds them, too.
    #[serde(skip)]
    pub calls: Vec<ServiceCalls>,
    /// The ports on which this node's tasks have refused connections because they do not listen there.
    #[serde(skip)]
    pub closed_ports: Vec<ClosedPort>,
    /// The node cannot load or read the rules that count calls. It repeats this with each reading.
    #[serde(skip)]
    pub cannot_count_calls: bool,
}

/// How one node's gateway has answered the requests of a route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RouteResponses {
    pub service: ServiceKey,
    pub route: String,
    /// With a status below 400.
    pub succeeded: u32,
    pub client_errors: u32,
    pub failures: Vec<StatusCount>,
    /// The folded paths: first those with the most failures, then those with the most successes.
    pub paths: Vec<PathResponses>,
    /// Of all paths for which `is_page` holds.
    pub pages_succeeded: u32,
    pub pages_failed: u32,
    /// The failures that a task sent with status 503 and `Retry-After`.
    pub retry_after: u32,
    /// The pages on which tasks have kept clients waiting.
    pub stalls: Vec<PathStalls>,
    /// A `ClientSet` of those who have got a page.
    pub served_clients: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathStalls {
    pub path: String,
    /// The requests that have stalled since the previous report; 0 if there are only requests that still wait.
    pub count: u32,
    /// A `ClientSet`.
    pub clients: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StatusCount {
    pub status: u32,
    pub count: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PathResponses {
    pub path: String,
    pub succeeded: u32,
    pub failed: u32,
}

/// Whether a folded path is neither a static file's nor a health check's. Those usually work during an outage.
#[rustfmt::skip]
pub fn is_page(path: &str) -> bool {
    let is_file = path.rsplit_once('.').is_some_and(|(_, extension)| matches!(
        extension,
        "avif" | "css" | "gif" | "ico" | "jpeg" | "jpg" | "js" | "map" | "mp3" | "mp4" | "png" | "svg" | "ttf" | "txt"
        | "webmanifest" | "webp" | "woff" | "woff2"
    ));
    !is_file && !path.split('/').any(|segment| matches!(
        segment.trim_matches('_'),
        "assets" | "health" | "health-check" | "health_check" | "healthcheck" | "healthz" | "livez" | "manifest.json"
        | "metrics" | "ping" | "ready" | "readyz" | "static" | "up"
    ))
}

/// Any visitor can get 501 or 505 from a healthy server, with an unknown method or version.
fn is_failure(status: u16) -> bool {
    matches!(status, 500 | 502..=504 | 506..)
}

fn responses_with(counts: &RequestCounts, is_counted: fn(u16) -> bool) -> u64 {
    counts.statuses.iter().filter(|(status, _)| is_counted(**status)).map(|(_, count)| count).sum()
}

impl RouteResponses {
    pub fn of(service: ServiceKey, route: String, traffic: &RouteTraffic) -> RouteResponses {
        let narrow = |count: u64| u32::try_from(count).unwrap_or(u32::MAX);
        let succeeded = |counts: &RequestCounts| narrow(counts.requests.saturating_sub(counts.statuses.values().sum()));
        let named = traffic.paths.iter().filter(|(path, _)| *path != OTHER_PATHS).map(|(path, counts)| PathResponses {
            path: path.clone(),
            succeeded: succeeded(counts),
            failed: narrow(responses_with(counts, is_failure)),
        });
        let mut paths = Vec::from_iter(named.filter(|one| one.succeeded > 0 || one.failed > 0));
        paths.sort_by_key(|one| Reverse((one.failed, one.succeeded)));
        let rest = paths.get_mut(REPORTED_PATHS_MAX / 2..).unwrap_or_default();
        rest.sort_by_cached_key(|one| Reverse((one.succeeded > 0 && is_page(&one.path), one.succeeded)));
        let total = traffic.total();
        let failures = total.statuses.iter().filter(|(status, _)| is_failure(**status));
        let mut pages = RequestCounts::default();
        traffic.paths.iter().filter(|(path, _)| is_page(path)).for_each(|(_, counts)| pages.add(counts));
        let waiting = traffic.paths.iter().filter(|(path, counts)| counts.waiting_clients.count() > 0 && is_page(path));
        let stalls = waiting.filter(|(path, _)| *path != OTHER_PATHS).map(|(path, counts)| PathStalls {
            path: path.clone(),
            count: narrow(counts.stalled),
            clients: counts.waiting_clients.0,
        });
        RouteResponses {
            service,
            route,
            succeeded: succeeded(&total),
            client_errors: narrow(responses_with(&total, |status| status != CLIENT_CLOSED && !is_failure(status))),
            failures: failures.map(|(status, n)| StatusCount { status: (*status).into(), count: narrow(*n) }).collect(),
            paths,
            pages_succeeded: succeeded(&pages),
            pages_failed: narrow(responses_with(&pages, is_failure)),
            retry_after: narrow(traffic.retry_after),
            stalls: stalls.collect(),
            served_clients: pages.served_clients.0,
        }
    }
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
