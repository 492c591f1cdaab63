//! Tells the leader which calls this node's tasks make, and on which ports they refuse connections.
//!
//! The kernel counts the packets and the data plane notes the names; `destinations` turns both into a report. Nothing is
//! sent while no task makes a call.

mod destinations;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::client;
use agent_dataplane::network::calls::{CallCounter, Callers, Reading};
use agent_dataplane::network::plan::NetworkPlan;
use proto::load::LoadReport;
use proto::node::ClosedPort;
use proto::service_calls::REPORT_EVERY_MS;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use crate::view::View;
use destinations::Destinations;

const READ_EVERY: Duration = Duration::from_millis(REPORT_EVERY_MS);
/// A task that exits is explained at once, but many that do are read together.
const READ_AFTER_CHANGE: Duration = Duration::from_millis(300);
/// A port scan must not cost a look at each port.
const PORTS_PER_TASK_MAX: usize = 4;
/// One reading fails when another program flushes the rules, and the next one works again.
const FAILURES_REPORTED_AT: u32 = 2;
/// Keeps a message at about 1 MiB.
const SERVICES_PER_REPORT: usize = 16;

#[derive(Debug)]
pub struct CallReporter {
    pub data_dir: PathBuf,
    pub plans: watch::Receiver<Option<Arc<NetworkPlan>>>,
    pub views: watch::Receiver<View>,
    pub reports: mpsc::Sender<LoadReport>,
}

impl CallReporter {
    pub async fn run(mut self) {
        let (mut counter, mut destinations) = (Counter::default(), Destinations::default());
        let (mut followed, mut read_at, mut look_at) = (None::<Arc<NetworkPlan>>, Instant::now(), None);
        loop {
            let latest = self.plans.borrow_and_update().clone();
            let (now, plan) = (Instant::now(), latest.filter(|plan| plan.bridge.is_some()));
            if let Some(plan) = plan {
                let before = followed.replace(Arc::clone(&plan)).unwrap_or_else(|| Arc::clone(&plan));
                // The counts of a task that has gone are read while its address is still known as its own.
                if before.tasks.keys().any(|id| !plan.tasks.contains_key(id)) {
                    read_at = now;
                } else if before.own != plan.own {
                    read_at = read_at.min(now + READ_AFTER_CHANGE);
                } else if !Arc::ptr_eq(&before, &plan) {
                    // The caller that has just failed may be on another node.
                    look_at.get_or_insert(now + READ_AFTER_CHANGE);
                }
                let is_read = read_at <= now;
                let is_looked_at = look_at.take_if(|at| is_read || *at <= now).is_some() || is_read;
                let (wanted, view) = (Arc::clone(&plan), is_looked_at.then(|| self.views.borrow().clone()));
                let work = move || (counter.advance(&wanted, is_read, view), counter);
                let Ok(((readings, closed_ports), kept)) = tokio::task::spawn_blocking(work).await else { return };
                counter = kept;
                let mut report = LoadReport { closed_ports, ..LoadReport::default() };
                if is_read {
                    (read_at, report.cannot_count_calls) = (now + READ_EVERY, counter.is_failing());
                    if before.egress.finds_names && !before.tasks.is_empty() {
                        let dialled = destinations.unnamed(&before, &readings);
                        let names = client::names(&self.data_dir, dialled.clone()).await.unwrap_or_default();
                        report.calls = destinations.calls(&before, readings, &dialled, names);
                    }
                }
                self.send(report);
            } else {
                followed = None;
            }
            let due = followed
                .as_ref()
                .filter(|plan| !plan.tasks.is_empty())
                .map(|_| look_at.map_or(read_at, |at| read_at.min(at)));
            tokio::select! {
                changed = self.plans.changed() => if changed.is_err() { return },
                () = sleep_until(due.unwrap_or(now)), if due.is_some() => {}
            }
        }
    }

    fn send(&self, mut report: LoadReport) {
        while report != LoadReport::default() {
            let calls = report.calls.split_off(report.calls.len().min(SERVICES_PER_REPORT));
            let _ =
                self.reports.try_send(std::mem::replace(&mut report, LoadReport { calls, ..LoadReport::default() }));
        }
    }
}

#[derive(Debug, Default)]
struct Counter {
    kernel: CallCounter,
    /// How many attempts in a row have failed to load or read the table.
    failures: u32,
}

impl Counter {
    /// Blocks. With a view, it also looks for closed ports.
    fn advance(&mut self, plan: &NetworkPlan, is_read: bool, view: Option<View>) -> (Vec<Reading>, Vec<ClosedPort>) {
        let readings = if is_read { self.kernel.read() } else { Ok(Vec::new()) };
        let closed = view.map(|view| closed_ports(plan, &view, self.kernel.refusing().unwrap_or_default()));
        let counted = plan.tasks.values().filter(|task| plan.egress.is_counted(&task.service.project));
        let by_address = counted.map(|task| (task.address, task.service.clone())).collect();
        if let Some(ranges) = plan.table.ranges.filter(|_| is_read || self.failures == 0) {
            let followed = self.kernel.follow(Callers { network: plan.network, ranges, by_address });
            let problem = followed.as_ref().err().or(readings.as_ref().err());
            self.failures = if problem.is_some() { self.failures.saturating_add(1) } else { 0 };
            if let Some(error) = problem.filter(|_| self.failures == FAILURES_REPORTED_AT) {
                tracing::warn!(%error, "cannot count the calls of this node's tasks");
            }
        }
        (readings.unwrap_or_default(), closed.unwrap_or_default())
    }

    fn is_failing(&self) -> bool {
        self.failures >= FAILURES_REPORTED_AT
    }
}

fn closed_ports(plan: &NetworkPlan, view: &View, refusing: Vec<(Ipv4Addr, u16)>) -> Vec<ClosedPort> {
    let mut ports: BTreeMap<Ipv4Addr, Vec<u16>> = BTreeMap::new();
    refusing.into_iter().for_each(|(address, port)| ports.entry(address).or_default().push(port));
    let of_task = plan.tasks.iter().filter_map(|(id, task)| {
        let (pid, ports) = (*view.pids.as_ref()?.get(id)?, ports.get(&task.address)?);
        Some(ports.iter().take(PORTS_PER_TASK_MAX).filter_map(move |port| crate::listening::look((*id, pid, *port))))
    });
    of_task.flatten().collect()
}
