//! The agent's end of the control socket: sends each plan, receives the status, and starts the data plane if none runs.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub use gateway::{RequestSpan, SPANS_PER_BATCH_MAX};
use gateway::{RouteReading, ServiceTraffic};
use proto::endpoint::EndpointTable;
use proto::id::ServiceKey;
use proto::load::LoadReport;
use proto::v1;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::dns::lookups::Names;
use crate::network::plan::{Certificates, LocalTask, NetworkPlan};
use crate::protocol::{ControlRequest, DataplaneDir, DataplaneStatus, line};
use crate::publish::publish;

const CONNECT_EVERY: Duration = Duration::from_millis(20);
/// Pause after a data plane could not be started.
const START_AGAIN: Duration = Duration::from_secs(1);
const METRICS_WITHIN: Duration = Duration::from_secs(2);
/// Longer, because the counts are lost if nobody waits for them.
const PATHS_WITHIN: Duration = Duration::from_secs(20);
const STOP_WITHIN: Duration = Duration::from_secs(20);

type Plans = watch::Receiver<Option<Arc<NetworkPlan>>>;

/// Keeps the data plane supplied, from the first plan on.
pub async fn run(dir: DataplaneDir, mut plans: Plans, status: watch::Sender<Option<DataplaneStatus>>) {
    let program = std::env::current_exe().unwrap_or_default();
    while plans.wait_for(Option::is_some).await.is_ok() {
        match connect_or_start(&dir, &program).await {
            Ok(stream) => {
                // One that keeps closing at once must not be flooded.
                let pause = sleep(START_AGAIN / 2);
                let error = exchange(stream, &program, &mut plans, &status).await.err().map(tracing::field::display);
                tracing::info!(error, "the agent lost its connection to the data plane; reconnecting");
                pause.await;
            }
            Err(error) => {
                let failure = format!("cannot start the data plane: {error}; see {}", dir.file("log").display());
                publish(&status, Some(DataplaneStatus { failure, ..DataplaneStatus::default() }));
                sleep(START_AGAIN).await;
            }
        }
    }
}

async fn connect_or_start(dir: &DataplaneDir, program: &Path) -> io::Result<UnixStream> {
    let connected = async || loop {
        if let Ok(stream) = UnixStream::connect(dir.socket()).await {
            break stream;
        }
        sleep(CONNECT_EVERY).await;
    };
    // A service manager gets time to restart its own: one started from here would end with the agent's unit.
    let patience = if std::env::var_os("NOTIFY_SOCKET").is_some() { START_AGAIN * 2 } else { CONNECT_EVERY };
    if let Ok(stream) = timeout(patience, connected()).await {
        return Ok(stream);
    }
    let log = std::fs::File::options().create(true).append(true).mode(0o600).open(dir.file("log"))?;
    let mut command = dir.command(if program.exists() { program } else { Path::new("/proc/self/exe") });
    // The join token and the socket to the service manager are the agent's alone.
    command.env_remove("WHERRY_TOKEN").env_remove("NOTIFY_SOCKET");
    let mut child = command.stdout(log.try_clone()?).stderr(log).spawn()?;
    tokio::select! {
        stream = connected() => Ok(stream),
        status = child.wait() => Err(io::Error::other(status?.to_string())),
    }
}

async fn exchange(
    mut stream: UnixStream,
    program: &Path,
    plans: &mut Plans,
    status: &watch::Sender<Option<DataplaneStatus>>,
) -> io::Result<()> {
    let ((incoming, mut outgoing), latest) = (stream.split(), plans.clone());
    let send = async {
        outgoing.write_all(&line(&ControlRequest::Attach { program: program.to_owned() })?).await?;
        plans.mark_changed();
        let (mut sent, mut sent_certificates) = (Arc::<EndpointTable>::default(), Certificates::new());
        while plans.changed().await.is_ok() {
            let Some(plan) = plans.borrow_and_update().clone() else { continue };
            // The data plane keeps the certificates that it has, for as long as the table names them.
            let is_known = sent_certificates == plan.certificates && sent.gateway == plan.table.gateway;
            sent_certificates = plan.certificates.clone();
            let certificates = if is_known { Certificates::new() } else { plan.certificates.clone() };
            let rest = Box::new(NetworkPlan { table: Arc::default(), certificates, ..(*plan).clone() });
            let mut changes = plan.table.changes_since(&sent);
            changes.changed.egress = Arc::default();
            outgoing.write_all(&line(&ControlRequest::Plan(rest, changes))?).await?;
            sent = Arc::clone(&plan.table);
        }
        Ok(())
    };
    let receive = async {
        let mut lines = BufReader::new(incoming).lines();
        while let Some(text) = lines.next_line().await? {
            let mut told: Option<DataplaneStatus> = serde_json::from_str(&text)?;
            if let (Some(told), Some(plan)) = (&mut told, &*latest.borrow()) {
                hold_back_unrestricted(told, plan);
            }
            publish(status, told);
        }
        Ok(())
    };
    tokio::select! {
        ended = send => ended,
        ended = receive => ended,
    }
}

/// A data plane of version 0.4.0 may outlive a failed handover. It would not restrict previews, so they must not start.
fn hold_back_unrestricted(status: &mut DataplaneStatus, plan: &NetworkPlan) {
    let is_free = |task: &LocalTask| !plan.egress.restricted.contains(&task.service.project);
    if !status.restricts_egress {
        status.tasks.retain(|id| plan.tasks.get(id).is_none_or(is_free));
    }
}

/// Ends the data plane, if one runs, and waits until its ports are free.
pub async fn stop(dir: &DataplaneDir) -> io::Result<()> {
    let Ok(mut stream) = UnixStream::connect(dir.socket()).await else { return Ok(()) };
    stream.write_all(&line(&ControlRequest::Stop)?).await?;
    // The connection ends or breaks with the process; either will do.
    let _ = timeout(STOP_WITHIN, stream.read_to_end(&mut Vec::new())).await?;
    Ok(())
}

/// The gateway's metrics; empty if it has never had a route.
pub async fn gateway_metrics(agent_dir: &Path) -> io::Result<String> {
    ask(agent_dir, &ControlRequest::Metrics).await
}

/// The gateway's counters, as one sample for each service that has a route.
pub async fn gateway_traffic(agent_dir: &Path) -> io::Result<Vec<v1::TrafficSeries>> {
    let all: BTreeMap<String, ServiceTraffic> = serde_json::from_str(&ask(agent_dir, &ControlRequest::Traffic).await?)?;
    let at_unix_ms = proto::peer::now_ms();
    let series = all.into_iter().filter_map(|(name, ServiceTraffic { requests, errors, seconds, buckets })| {
        let (key, duration_us): (ServiceKey, _) = (name.parse().ok()?, (seconds * 1e6) as u64);
        let samples = vec![v1::TrafficSample { at_unix_ms, requests, errors, duration_us, within: buckets.into() }];
        Some(v1::TrafficSeries { node: String::new(), service: Some((&key).into()), samples })
    });
    Ok(series.collect())
}

/// Takes the requests that the gateway has counted since the last call.
pub async fn gateway_paths(agent_dir: &Path) -> io::Result<Vec<RouteReading>> {
    Ok(serde_json::from_str(&ask_within(agent_dir, &ControlRequest::Paths, PATHS_WITHIN).await?)?)
}

/// Takes the next batch of the spans that wait for an export.
pub async fn gateway_spans(agent_dir: &Path, export: &str) -> io::Result<Vec<RequestSpan>> {
    Ok(serde_json::from_str(&ask(agent_dir, &ControlRequest::Spans { export: export.to_owned() }).await?)?)
}

/// Takes the names that did not resolve, and asks for those behind the addresses that clients have dialled.
pub async fn names(agent_dir: &Path, dialled: Vec<(Ipv4Addr, Ipv4Addr)>) -> io::Result<Names> {
    Ok(serde_json::from_str(&ask(agent_dir, &ControlRequest::Names { dialled }).await?)?)
}

/// The data plane's load reports, as they come.
#[derive(Debug)]
pub struct LoadReports(Lines<BufReader<UnixStream>>);

impl LoadReports {
    pub async fn open(agent_dir: &Path) -> io::Result<LoadReports> {
        Ok(LoadReports(BufReader::new(send(agent_dir, &ControlRequest::Load).await?).lines()))
    }

    pub async fn receive(&mut self) -> io::Result<LoadReport> {
        Ok(serde_json::from_str(&self.0.next_line().await?.ok_or(io::ErrorKind::UnexpectedEof)?)?)
    }
}

async fn send(agent_dir: &Path, request: &ControlRequest) -> io::Result<UnixStream> {
    let dir = DataplaneDir::open(agent_dir)?;
    let mut stream = UnixStream::connect(dir.socket()).await?;
    stream.write_all(&line(request)?).await?;
    Ok(stream)
}

async fn ask(agent_dir: &Path, request: &ControlRequest) -> io::Result<String> {
    ask_within(agent_dir, request, METRICS_WITHIN).await
}

async fn ask_within(agent_dir: &Path, request: &ControlRequest, limit: Duration) -> io::Result<String> {
    let (mut stream, mut text) = (send(agent_dir, request).await?, String::new());
    timeout(limit, stream.read_to_string(&mut text)).await??;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use proto::assignment::NodeNetwork;
    use proto::id::TaskId;

    use super::*;

    #[test]
    fn a_preview_does_not_start_under_a_data_plane_that_cannot_restrict_it() {
        let network = NodeNetwork { subnet: [10, 210, 0, 0].into(), prefix: 24, gateway: [10, 210, 0, 1].into() };
        let mut plan = NetworkPlan::empty(network);
        for (id, service) in [(1, "shop/web"), (2, "shop-pr-1/web")] {
            let (service, address) = (service.parse().unwrap(), [10, 210, 0, 1 + id].into());
            plan.tasks.insert(TaskId(id.into()), LocalTask { service, address, resolvers: vec![], can_spoof: false });
        }
        Arc::make_mut(&mut plan.egress).restricted.insert("shop-pr-1".parse().unwrap());
        let may_start = |line: &str| {
            let mut status: DataplaneStatus = serde_json::from_str(line).unwrap();
            hold_back_unrestricted(&mut status, &plan);
            Vec::from_iter(status.tasks)
        };
        assert_eq!(may_start(r#"{"tasks": [1, 2]}"#), [TaskId(1)]);
        assert_eq!(may_start(r#"{"tasks": [1, 2], "restricts_egress": true}"#), [TaskId(1), TaskId(2)]);
    }
}
