//! Runs the cluster's exports on this node: fetches their receivers, starts their senders, and reports how they fare.
//!
//! An export whose settings or client change is stopped and started again, so that nothing read under the old settings
//! reaches the new receiver. Without an export, nothing here has a thread, a timer or a file.

mod metrics;
mod receivers;
mod sources;
mod spool;
mod traces;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_dataplane::publish::publish;
use agent_export::{Destination, Health, LogSender, Removal, Sources, StatusPace};
use futures_util::future::join_all;
use proto::endpoint::EndpointTable;
use proto::export::{ExportStatus, Signal};
use proto::id::NodeId;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::files::BlobSource;
use crate::history::Sampler;
use crate::runtime::ContainerRuntime;
use receivers::Clients;
pub use spool::LogSpool;

const STATUS_EVERY: Duration = Duration::from_secs(1);

/// By the export's name.
pub type Statuses = BTreeMap<String, ExportStatus>;

pub struct Exporter {
    pub node: NodeId,
    pub runtime: Arc<dyn ContainerRuntime>,
    pub blobs: Arc<dyn BlobSource>,
    pub sampler: Sampler,
    pub removals: mpsc::UnboundedReceiver<Removal>,
    pub statuses: watch::Sender<Statuses>,
}

struct Running {
    destination: Destination,
    logs: Option<LogSender>,
    _tasks: Vec<AbortOnDropHandle<()>>,
    pace: StatusPace,
}

impl Exporter {
    pub async fn run(mut self, stop: CancellationToken) {
        let ((clients_tx, mut clients), (sources_tx, sources)) =
            (watch::channel(Clients::new()), watch::channel(Sources::new()));
        let (mut tables, views) = (self.sampler.tables.clone(), self.sampler.views.clone());
        let _receivers = spawn(receivers::fetch(tables.clone(), self.blobs.clone(), clients_tx));
        let _sources = spawn(sources::watch(tables.clone(), views, self.runtime.clone(), sources_tx));
        let (mut running, mut removal, mut is_tidy) = (Vec::<Running>::new(), None::<Removal>, false);
        loop {
            let table = tables.borrow_and_update().clone();
            let wanted = self.destinations(&table, &clients.borrow_and_update());
            let outdated = Vec::from_iter(running.extract_if(.., |it| !wanted.iter().any(|wanted| it.serves(wanted))));
            is_tidy &= outdated.is_empty();
            stop_all(outdated).await;
            // Revision 0 is the empty table of an agent that no server has spoken to.
            if !is_tidy && table.revision.0 > 0 {
                self.remove_other_directories(&wanted).await;
                is_tidy = true;
            }
            for destination in wanted {
                if running.iter().all(|it| it.destination.name != destination.name) {
                    running.push(self.start(destination, &sources));
                }
            }
            if let Some(removal) = removal.take() {
                running.iter().flat_map(|it| &it.logs).for_each(|logs| logs.spool(removal.clone()));
            }
            self.report(&mut running);
            tokio::select! {
                () = stop.cancelled() => return stop_all(running).await,
                Ok(()) = tables.changed() => {}
                Ok(()) = clients.changed() => {}
                Some(requested) = self.removals.recv() => removal = Some(requested),
                () = tokio::time::sleep(STATUS_EVERY), if !running.is_empty() => {}
            }
        }
    }

    fn destinations(&self, table: &EndpointTable, clients: &Clients) -> Vec<Destination> {
        let destinations = table.exports.iter().map(|(name, export)| Destination {
            name: name.clone(),
            export: export.clone(),
            host: table
                .nodes
                .iter()
                .find(|node| node.id == self.node)
                .map(|node| node.name.clone())
                .unwrap_or_default(),
            health: Health::new(export.since),
            client: clients.get(&export.receiver).cloned().unwrap_or_else(|| Err(receivers::NOT_FETCHED.to_owned())),
        });
        destinations.collect()
    }

    fn start(&self, destination: Destination, sources: &watch::Receiver<Sources>) -> Running {
        let (mut logs, mut tasks) = (None, Vec::new());
        for signal in &destination.export.signals {
            match signal {
                Signal::Logs => {
                    let started = LogSender::start(
                        destination.clone(),
                        self.directory().join(&destination.name),
                        sources.clone(),
                    );
                    logs = started
                        .inspect_err(|error| {
                            tracing::warn!(%error, "cannot start a thread to export \
                            logs, so this node's logs are not exported; restart the agent")
                        })
                        .ok();
                }
                Signal::Metrics => tasks.push(spawn(metrics::send(destination.clone(), self.sampler.clone()))),
                Signal::Traces => tasks.push(spawn(traces::send(destination.clone(), self.sampler.data_dir.clone()))),
                Signal::Events => {}
            }
        }
        Running { destination, logs, _tasks: tasks, pace: StatusPace::default() }
    }

    fn directory(&self) -> std::path::PathBuf {
        self.sampler.data_dir.join("export")
    }

    /// Deletes the positions and spools of removed exports.
    async fn remove_other_directories(&self, wanted: &[Destination]) {
        for dir in std::fs::read_dir(self.directory()).into_iter().flatten().flatten() {
            if !wanted.iter().any(|it| dir.file_name() == *it.name && it.export.signals.contains(&Signal::Logs))
                && let Err(error) = tokio::fs::remove_dir_all(dir.path()).await
            {
                tracing::warn!(dir = %dir.path().display(), %error, "cannot delete the disk buffer of a \
                    removed export; delete the directory to free its space");
            }
        }
    }

    fn report(&self, running: &mut [Running]) {
        let (mut statuses, now) = (Statuses::new(), Instant::now());
        for Running { destination: Destination { name, health, .. }, pace, .. } in running {
            let Some(status) = pace.next(health.status(now), now) else { continue };
            if self.statuses.borrow().get(name) != Some(&status) {
                let ExportStatus { problem, lost_records, gaps, last_loss, .. } = &status;
                tracing::warn!(export = %name, problem, lost_records, gaps, last_loss, "an export is failing or \
                    has lost data; see `ctl export list`");
            }
            statuses.insert(name.clone(), status);
        }
        publish(&self.statuses, statuses);
    }
}

impl Running {
    fn serves(&self, wanted: &Destination) -> bool {
        let own = &self.destination;
        (&own.name, &own.export, &own.host) == (&wanted.name, &wanted.export, &wanted.host)
            && own.client.as_ref().err() == wanted.client.as_ref().err()
            && self.logs.as_ref().is_some_and(|logs| !logs.has_ended()) == own.export.signals.contains(&Signal::Logs)
    }
}

async fn stop_all(running: Vec<Running>) {
    let senders = Vec::from_iter(running.into_iter().filter_map(|it| it.logs).map(LogSender::stop));
    join_all(senders).await;
}

fn spawn(task: impl Future<Output = ()> + Send + 'static) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(task))
}
