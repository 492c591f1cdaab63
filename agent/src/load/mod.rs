//! Completes the data plane's load reports with what only the agent knows of its tasks, and passes them to the session.
//!
//! It rests while no service is autoscaled or in a canary update.

mod metric;
pub mod responses;
mod task_meter;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::client::LoadReports;
use agent_dataplane::protocol::DataplaneStatus;
use proto::endpoint::{EndpointState, EndpointTable};
use proto::id::TaskId;
use proto::load::LoadReport;
use tokio::sync::{mpsc, watch};

use crate::view::View;
use task_meter::{MeteredTask, TaskMeter};

/// Reports that wait for the session. Further ones are dropped.
pub const REPORTS_WAITING: usize = 24;
const RECONNECT_AFTER: Duration = Duration::from_millis(200);
/// How many tasks of a service are asked for its metric. All report the same number.
const METRIC_SOURCES: usize = 3;

type Meters = BTreeMap<TaskId, TaskMeter>;

#[derive(Debug)]
pub struct LoadReporter {
    pub data_dir: PathBuf,
    pub tables: watch::Receiver<Arc<EndpointTable>>,
    pub views: watch::Receiver<View>,
    pub reports: mpsc::Sender<LoadReport>,
}

impl LoadReporter {
    pub async fn run(self, mut dataplane: watch::Receiver<Option<DataplaneStatus>>) {
        let has_load = |status: &Option<DataplaneStatus>| status.as_ref().is_some_and(|status| status.has_load);
        while dataplane.wait_for(has_load).await.is_ok() {
            tokio::select! {
                ended = self.relay() => tracing::debug!(?ended, "the data plane stopped sending load reports"),
                _ = dataplane.wait_for(|status| !has_load(status)) => {}
            }
            tokio::time::sleep(RECONNECT_AFTER).await;
        }
    }

    async fn relay(&self) -> io::Result<()> {
        let (mut incoming, mut meters) = (LoadReports::open(&self.data_dir).await?, Meters::new());
        loop {
            let mut report = incoming.receive().await?;
            if !report.services.is_empty() {
                let (table, view) = (self.tables.borrow().clone(), self.views.borrow().clone());
                let measure = move || (add_tasks(&mut report, meters, &table, &view), report);
                (meters, report) = tokio::task::spawn_blocking(measure).await?;
            }
            let _ = self.reports.try_send(report);
        }
    }
}

/// Blocks. Returns the meters of the tasks that are still measured.
fn add_tasks(report: &mut LoadReport, mut known: Meters, table: &EndpointTable, view: &View) -> Meters {
    let mut meters = Meters::new();
    for load in &mut report.services {
        let Some(service) = table.services.get(&load.service) else { continue };
        let Some(policy) = service.network.load.as_deref() else { continue };
        for (rank, endpoint) in service.endpoints.iter().filter(|e| e.state == EndpointState::Ready).enumerate() {
            let id = endpoint.task;
            let Some((container, _)) = view.containers.get(&id) else { continue };
            let Some(pid) = view.pids.as_ref().and_then(|pids| pids.get(&id).copied()) else {
                // Its open connections are unknown.
                load.is_used = true;
                continue;
            };
            let metric_address = endpoint.addresses.first().copied().filter(|_| rank < METRIC_SOURCES);
            let mut meter = known.remove(&id).unwrap_or_default();
            meter.measure(&MeteredTask { id, pid, container, metric_address }, policy, load);
            meters.insert(id, meter);
        }
    }
    meters
}
