//! Measures one task for its service's load report: CPU use, open connections, and the number that it reports.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use agent_dataplane::network::connections::clients;
use proto::id::TaskId;
use proto::load::{LoadPolicy, ServiceLoad, TaskLoad};
use proto::spec::ScaleMetric;
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::metric;
use crate::history::kernel;

/// A connection counts as open once two looks have seen it, which leaves out health checks.
const CLIENTS_EVERY: Duration = Duration::from_millis(2_500);

/// In thousandths, or why it could not be read.
type MetricValue = Result<u64, String>;

pub(super) struct MeteredTask<'a> {
    pub(super) id: TaskId,
    pub(super) pid: i64,
    pub(super) container: &'a str,
    /// `None` if other tasks are asked for the metric.
    pub(super) metric_address: Option<IpAddr>,
}

#[derive(Debug, Default)]
pub(super) struct TaskMeter {
    cpu_us: Option<(Instant, u64)>,
    clients: Option<(Instant, BTreeSet<String>)>,
    has_clients: bool,
    metric: Option<MetricValue>,
    next_metric: Option<oneshot::Receiver<MetricValue>>,
}

impl TaskMeter {
    /// Blocks on /proc, but never on the task.
    pub(super) fn measure(&mut self, task: &MeteredTask<'_>, policy: &LoadPolicy, load: &mut ServiceLoad) {
        load.is_used |= policy.can_sleep && !load.is_used && self.has_open_connection(task.pid);
        let metric = policy.metric.as_ref().zip(task.metric_address).and_then(|(how, at)| self.metric(how, at));
        load.tasks.push(TaskLoad {
            task: task.id.0,
            cpu_millis: policy.measures_cpu.then(|| self.cpu_millis(task)).flatten(),
            metric_millis: metric.clone().and_then(Result::ok),
            metric_problem: metric.and_then(Result::err).unwrap_or_default(),
        });
    }

    fn cpu_millis(&mut self, task: &MeteredTask<'_>) -> Option<u64> {
        let used_us = kernel::of_container(Path::new("/"), task.pid, task.container, false)?.cpu_us;
        let (since, before_us) = self.cpu_us.replace((Instant::now(), used_us))?;
        used_us.checked_sub(before_us)?.checked_div(since.elapsed().as_millis() as u64)
    }

    fn has_open_connection(&mut self, pid: i64) -> bool {
        if self.clients.as_ref().is_none_or(|(at, _)| at.elapsed() >= CLIENTS_EVERY) {
            let now = clients(pid);
            self.has_clients = self.clients.as_ref().is_some_and(|(_, before)| !before.is_disjoint(&now));
            self.clients = Some((Instant::now(), now));
        }
        self.has_clients
    }

    /// The latest answer. The next one is asked for, unless one is still awaited.
    fn metric(&mut self, how: &ScaleMetric, address: IpAddr) -> Option<MetricValue> {
        let answer = self.next_metric.as_mut().map(oneshot::Receiver::try_recv);
        if answer != Some(Err(TryRecvError::Empty)) {
            let ((sender, receiver), how) = (oneshot::channel(), how.clone());
            tokio::spawn(async move { sender.send(metric::read(address, &how).await) });
            (self.metric, self.next_metric) = (answer.and_then(Result::ok), Some(receiver));
        }
        self.metric.clone()
    }
}
