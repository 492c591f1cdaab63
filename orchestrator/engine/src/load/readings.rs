//! Adds up the nodes' latest reports about one autoscaled service.

use proto_model::id::NodeId;
use proto_model::load::{ServiceLoad, TaskLoad};
use proto_model::revision::Time;
use proto_model::spec::ScaleSpec;
use std::collections::BTreeMap;

use crate::model::{Service, Task};
use crate::placement::filter::Cpus;
use crate::state::State;

/// An older report counts as missing.
const FRESH_MS: u64 = 3_500;
/// For this long, a new task counts with its CPU target at most: what it spends on starting must not order another.
const WARM_UP_MS: u64 = 15_000;
/// Keeps sums from overflowing, whatever a node or a task reports.
pub const VALUE_MAX: u64 = 1 << 44;

/// A service's CPU use, requests in flight and reported number, each in thousandths.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Load([u64; 3]);

#[derive(Debug, Default)]
pub(super) struct Readings(BTreeMap<NodeId, (Time, ServiceLoad)>);

impl Load {
    pub(super) fn mean<'a>(loads: impl ExactSizeIterator<Item = &'a Load> + Clone) -> Load {
        Load([0, 1, 2].map(|kind| loads.clone().map(|load| load.0[kind]).sum::<u64>() / loads.len().max(1) as u64))
    }

    /// How many replicas carry it at their target, in thousandths.
    pub(super) fn need(self, scale: &ScaleSpec) -> u64 {
        self.with_targets(scale).map(|(_, value, target)| value * 1000 / target.max(1)).max().unwrap_or(0)
    }

    /// `1.42 cores (target: 0.7 for each replica)`.
    pub(super) fn describe(self, scale: &ScaleSpec) -> String {
        let parts = self.with_targets(scale).map(|(unit, value, target)| {
            format!("{} {unit} (target: {} for each replica)", Cpus(value / 10 * 10), Cpus(target))
        });
        Vec::from_iter(parts).join(" and ")
    }

    fn with_targets(self, scale: &ScaleSpec) -> impl Iterator<Item = (&'static str, u64, u64)> {
        let millis = |whole: u32| u64::from(whole) * 1000;
        let targets = [scale.cpu_millis, scale.requests.map(millis), scale.metric.as_ref().map(|m| millis(m.target))];
        let units = ["cores", "requests in flight", "by its metric"];
        (0..3).filter_map(move |kind| Some((units[kind], self.0[kind], targets[kind]?)))
    }
}

impl Readings {
    pub(super) fn put(&mut self, node: NodeId, load: ServiceLoad, now: Time) {
        self.0.insert(node, (now, load));
    }

    fn of_node(&self, node: NodeId, now: Time) -> Option<&ServiceLoad> {
        self.0.get(&node).filter(|(at, _)| now.since_ms(*at) <= FRESH_MS).map(|(_, load)| load)
    }

    /// Only a task's own node is believed.
    fn of_task(&self, task: &Task, now: Time) -> Option<&TaskLoad> {
        self.of_node(task.node, now)?.tasks.iter().find(|load| load.task == task.id.0)
    }

    /// What is not reported counts as 0.
    pub(super) fn load(&self, state: &State, service: &Service, scale: &ScaleSpec, now: Time) -> Load {
        let tasks = || ready(state, service).filter_map(|task| Some((task, self.of_task(task, now)?)));
        let cpu = tasks().filter_map(|(task, load)| {
            let is_new = task.ready_since.is_some_and(|since| now.since_ms(since) < WARM_UP_MS);
            Some(load.cpu_millis?.min(scale.cpu_millis.filter(|_| is_new).unwrap_or(u64::MAX)))
        });
        let requests = self.0.keys().filter_map(|node| Some(self.of_node(*node, now)?.requests_millis));
        let metric = tasks().filter_map(|(_, load)| load.metric_millis).max().unwrap_or(0);
        let sums = [cpu.fold(0, u64::saturating_add), requests.fold(0, u64::saturating_add), metric];
        Load(sums.map(|value| value.min(VALUE_MAX)))
    }

    /// What `load` lacks, if anything.
    pub(super) fn gap(&self, state: &State, service: &Service, scale: &ScaleSpec, now: Time) -> Option<String> {
        if let Some(node) = state.nodes().find(|node| node.is_up() && self.of_node(node.info.id, now).is_none()) {
            return Some(format!("{} has not reported its load", node.info.hostname));
        }
        let lacks_cpu = |task: &&Task| self.of_task(task, now).is_none_or(|load| load.cpu_millis.is_none());
        if let Some(task) = scale.cpu_millis.and_then(|_| ready(state, service).find(lacks_cpu)) {
            return Some(format!("the CPU use of {}.{} is unknown", service.key.service, task.slot));
        }
        let problem = scale.metric.as_ref().and_then(|_| self.metric_problem(state, service, now))?;
        Some(format!("the service's scaling metric cannot be read: {problem}"))
    }

    /// Why no task has given a value, if none has.
    pub(super) fn metric_problem(&self, state: &State, service: &Service, now: Time) -> Option<String> {
        let loads = || ready(state, service).filter_map(|task| self.of_task(task, now));
        let problem = loads().map(|load| load.metric_problem.as_str()).find(|problem| !problem.is_empty());
        let problem = problem.unwrap_or("no task has responded yet");
        loads().all(|load| load.metric_millis.is_none()).then(|| format!("{problem:.200}"))
    }

    /// Why some node could not wake the service.
    pub(super) fn wake_problem(&self, state: &State, now: Time) -> Option<String> {
        state.nodes().find_map(|node| {
            let problem = &self.of_node(node.info.id, now)?.wake_problem;
            (!problem.is_empty()).then(|| {
                format!("{} would be unable to wake the service on a request ({problem:.200})", node.info.hostname)
            })
        })
    }
}

pub(super) fn ready<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Task> {
    let tasks = state.tasks_of(&service.key).map(|task| &**task);
    tasks.filter(|task| task.is_wanted() && task.status.is_ready() && !state.is_task_lost(task))
}
