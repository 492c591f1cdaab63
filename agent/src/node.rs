//! The agent's composition root: wires all modules together and starts them.
//!
//! # Flow
//! Load the persistent state, start DNS and port forwarding from it, connect to Docker, then to a server. Everything
//! that can work without a server does. On `stop` the containers keep running.

use proto::node::NodeConditions;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;
use crate::config::{AgentError, Config};
use crate::dataplane::gate::NetworkGate;
use crate::dataplane::protocol::DataplaneDir;
use crate::dataplane::{certificates, client, containers, key_rotation, planner, server};
use crate::fence::Fence;
use crate::files::Files;
use crate::halt::stop_all;
use crate::history::{NodeHistory, Sampler};
use crate::host_checks;
use crate::identity;
use crate::images::{self, garbage_collection::OwnImages};
use crate::ledger::Ledger;
use crate::log_streams::LogStreams;
use crate::network::connections::Connections;
use crate::network::kernel;
use crate::network::sockets::Sockets;
use crate::network::wireguard::keys::Keys;
use crate::reporter::Reporter;
use crate::runtime::ContainerRuntime;
use crate::runtime::docker::DockerRuntime;
use crate::self_test;
use crate::session::{Door, Host, Link, ServerBlobs, Session, conditions as node_conditions};
use crate::streams::Streams;
use crate::worker::{self, Parts, View};

/// Runs the agent until `stop`. Containers keep running afterwards.
pub async fn run(config: Config, stop: CancellationToken) -> Result<(), AgentError> {
    let runtime = Arc::new(DockerRuntime::allowing(&config.docker, config.allow.clone()));
    kernel::check_host().map_err(AgentError::UnsupportedHost)?;
    run_with(config, runtime, Clock::real(), DataplaneMode::Process, stop).await
}

/// Runs a node on any runtime and clock, for tests. Serves names and ports itself, and leaves the kernel alone.
pub async fn run_on(
    config: Config,
    runtime: Arc<dyn ContainerRuntime>,
    clock: Clock,
    stop: CancellationToken,
) -> Result<(), AgentError> {
    run_with(config, runtime, clock, DataplaneMode::Embedded, stop).await
}

#[derive(PartialEq)]
enum DataplaneMode {
    Process,
    Embedded,
}

async fn run_with(
    config: Config,
    runtime: Arc<dyn ContainerRuntime>,
    clock: Clock,
    mode: DataplaneMode,
    stop: CancellationToken,
) -> Result<(), AgentError> {
    let ledger = Arc::new(Ledger::open(&config.data_dir)?);
    let node = ledger.node_id()?;
    let _fence = Fence::of(&config.data_dir).watch();
    let set = ledger.assignments()?.whole().map(Arc::new);
    let table = ledger.endpoints()?.whole().unwrap_or_default();
    let memory = ledger.restore_memory(set.as_deref(), table.highest_incarnation(node), clock)?;
    let (link, known) = match &config.door {
        Door::Unix(path) => (Link::Host(Arc::new(Host::new(path.clone()))), None),
        Door::Join(join) => {
            let known = identity::establish(join, &ledger, node, &stop).await?;
            (known.link(), Some(known))
        }
    };
    let host = if let Link::Host(host) = &link { Some(Arc::clone(host)) } else { None };
    let blobs = Arc::new(ServerBlobs { link: link.clone(), node });
    let files = Arc::new(Files::open(&config.data_dir, blobs.clone())?);
    tracing::info!(%node, tasks = set.as_ref().map_or(0, |s| s.tasks.len()), "starting the agent");

    let reporter = Reporter::default();
    let (accepted, accepted_seen) = watch::channel(set);
    let (endpoints, endpoints_seen) = watch::channel(Arc::new(table));
    let (view, view_seen) = watch::channel(View::default());
    let (interfaces, interfaces_seen) = watch::channel(None);
    let (pems, pems_seen) = watch::channel(Default::default());
    let (plans, plans_seen) = watch::channel(None);
    let (status, status_seen) = watch::channel(None);
    let (firewall_problem, firewall_problem_seen) = watch::channel(String::new());
    let (host_problems, host_problems_seen) = watch::channel(Default::default());
    let (conditions, conditions_seen) = watch::channel(NodeConditions::default());
    let (deregistrations, deregistrations_seen) = watch::channel(None);
    let (advertised, advertised_seen) = watch::channel(config.advertised);

    let mut rooms = JoinSet::new();
    let (sets, views) = (|| accepted_seen.clone(), || view_seen.clone());
    let dataplane_dir = || DataplaneDir::open(&config.data_dir).map_err(AgentError::Dataplane);
    let (connections, mut gate) = (Connections::default(), NetworkGate::default());
    rooms.spawn(until(
        stop.clone(),
        planner::run(sets(), endpoints_seen.clone(), views(), interfaces_seen, pems_seen, plans),
    ));
    let history = if runtime.access().is_some() { NodeHistory::of(&config.data_dir) } else { NodeHistory::default() };
    let sampler = Sampler { history: history.clone(), sets: sets(), views: views() };
    if mode == DataplaneMode::Process {
        rooms.spawn(until(stop.clone(), sampler.clone().run()));
        gate = NetworkGate(Some(status_seen.clone()));
        rooms.spawn(until(stop.clone(), certificates::fetch(endpoints_seen.clone(), blobs, pems)));
        let keys = Keys::in_dir(dataplane_dir()?.path());
        rooms.spawn(until(stop.clone(), key_rotation::start(keys, node, endpoints_seen, advertised)));
        rooms.spawn(until(stop.clone(), client::run(dataplane_dir()?, plans_seen.clone(), status)));
        rooms.spawn(until(stop.clone(), containers::set_up(sets(), views(), status_seen.clone(), interfaces)));
        rooms.spawn(until(stop.clone(), containers::watch_clients(sets(), views(), connections.clone())));
        rooms.spawn(until(stop.clone(), self_test::run(plans_seen, firewall_problem)));
        rooms.spawn(until(stop.clone(), host_checks::run(Arc::clone(&runtime), Arc::clone(&ledger), host_problems)));
    } else {
        rooms.spawn(server::serve(plans_seen, status, None, None, Sockets::default(), stop.clone()));
    }
    rooms.spawn(until(
        stop.clone(),
        node_conditions::keep(views(), status_seen.clone(), firewall_problem_seen, host_problems_seen, conditions),
    ));
    let own = OwnImages::of(&config.data_dir);
    rooms.spawn(images::garbage_collection::keep(own, Arc::clone(&runtime), link.clone(), node, stop.clone()));
    let logs = LogStreams::new(Arc::clone(&runtime), link.clone());
    let (streams, requests) = tokio::sync::mpsc::unbounded_channel();
    let served = Streams {
        sampler,
        data_dir: config.data_dir.clone(),
        runtime: Arc::clone(&runtime),
        link: link.clone(),
        sets: sets(),
        views: views(),
    };
    rooms.spawn(served.run(requests, stop.clone()));
    let session = Session {
        link,
        node,
        labels: config.labels,
        advertised: advertised_seen,
        dataplane: status_seen,
        deregistrations,
        servers: ledger.servers()?,
        ledger: Arc::clone(&ledger),
        accepted,
        endpoints,
        reporter: reporter.clone(),
        conditions: conditions_seen,
        view: view_seen,
        logs,
        streams,
    };
    rooms.spawn(session.run(stop.clone()));
    if let Some(known) = known {
        rooms.spawn(known.keep(stop.clone()));
    }
    if let Some(host) = host {
        rooms.spawn(identity::join_others(host, Arc::clone(&ledger), node, stop.clone()));
    }
    let (halt, pulse, set) = (config.halt, config.pulse, accepted_seen.clone());
    let engine = Arc::clone(&runtime);
    let (accepted, for_worker) = (accepted_seen, halt.clone());
    let parts = Parts {
        runtime,
        history,
        files,
        ledger,
        reporter,
        clock,
        accepted,
        view,
        connections,
        deregistrations: deregistrations_seen,
        gate,
        pulse,
        halt: for_worker,
    };
    worker::run(parts, memory, stop.clone()).await;
    let set = set.borrow().clone().filter(|_| halt.is_cancelled());
    let halted = match set {
        Some(set) => stop_all(engine, &set, false).await,
        None => Ok(()),
    };
    if halt.is_cancelled() {
        stop.cancel();
    }
    while rooms.join_next().await.is_some() {}
    if halt.is_cancelled() {
        client::stop(&dataplane_dir()?).await.map_err(AgentError::Dataplane)?;
    }
    Ok(halted?)
}

async fn until(stop: CancellationToken, room: impl Future<Output = ()>) {
    tokio::select! {
        () = room => {}
        () = stop.cancelled() => {}
    }
}
