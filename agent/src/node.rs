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
use crate::dns::zone::Zone;
use crate::dns::{resolver, self_test};
use crate::files::Files;
use crate::halt::stop_all;
use crate::identity;
use crate::images::{self, garbage_collection::OwnImages};
use crate::ledger::Ledger;
use crate::log_streams::LogStreams;
use crate::network::connections::Connections;
use crate::network::forwarder::{Forwarder, keep_wanted};
use crate::reporter::Reporter;
use crate::runtime::ContainerRuntime;
use crate::runtime::docker::DockerRuntime;
use crate::session::{Door, Host, Link, ServerBlobs, Session, conditions as node_conditions};
use crate::worker::{self, Parts, View};

/// Runs the agent until `stop`. Containers keep running afterwards.
pub async fn run(config: Config, stop: CancellationToken) -> Result<(), AgentError> {
    let runtime = Arc::new(DockerRuntime::allowing(&config.docker, config.allow.clone()));
    run_on(config, runtime, Clock::real(), stop).await
}

/// Like `run`, with an injected runtime and clock.
pub async fn run_on(
    config: Config,
    runtime: Arc<dyn ContainerRuntime>,
    clock: Clock,
    stop: CancellationToken,
) -> Result<(), AgentError> {
    let ledger = Arc::new(Ledger::open(&config.data_dir)?);
    let node = ledger.node_id()?;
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
    let files = Arc::new(Files::open(&config.data_dir, blobs)?);
    tracing::info!(%node, tasks = set.as_ref().map_or(0, |s| s.tasks.len()), "starting the agent");

    let reporter = Reporter::default();
    let (accepted, accepted_seen) = watch::channel(set);
    let (endpoints, endpoints_seen) = watch::channel(Arc::new(table));
    let (view, view_seen) = watch::channel(View::default());
    let (zone, zone_seen) = watch::channel(Arc::new(Zone::default()));
    let (forwards, forwards_seen) = watch::channel(Vec::new());
    let (names_problem, names_problem_seen) = watch::channel(String::new());
    let (firewall_problem, firewall_problem_seen) = watch::channel(String::new());
    let (conditions, conditions_seen) = watch::channel(NodeConditions::default());
    let (wanted, wanted_seen) = watch::channel(Vec::new());

    let mut rooms = JoinSet::new();
    rooms.spawn(until(stop.clone(), resolver::keep_zone(node, endpoints_seen, view_seen.clone(), zone)));
    rooms.spawn(until(stop.clone(), keep_wanted(accepted_seen.clone(), wanted)));
    let (set, seen) = (accepted_seen.clone(), view_seen.clone());
    rooms.spawn(resolver::run(set, seen, zone_seen.clone(), names_problem, stop.clone()));
    let connections = Connections::default();
    rooms.spawn(Forwarder::run(wanted_seen, zone_seen, forwards, connections.clone(), stop.clone()));
    let problems = [names_problem_seen, firewall_problem_seen];
    rooms.spawn(until(stop.clone(), node_conditions::keep(view_seen.clone(), forwards_seen, problems, conditions)));
    let test = self_test::run(accepted_seen.clone(), view_seen.clone(), Arc::clone(&runtime), firewall_problem);
    rooms.spawn(until(stop.clone(), test));
    let own = OwnImages::of(&config.data_dir);
    rooms.spawn(images::garbage_collection::keep(own, Arc::clone(&runtime), link.clone(), node, stop.clone()));
    let logs = LogStreams::new(Arc::clone(&runtime), link.clone());
    let session = Session {
        link,
        node,
        labels: config.labels,
        ledger: Arc::clone(&ledger),
        accepted,
        endpoints,
        reporter: reporter.clone(),
        conditions: conditions_seen,
        view: view_seen,
        logs,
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
    let parts = Parts { runtime, files, ledger, reporter, clock, accepted, view, connections, pulse, halt: for_worker };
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
    Ok(halted?)
}

async fn until(stop: CancellationToken, room: impl Future<Output = ()>) {
    tokio::select! {
        () = room => {}
        () = stop.cancelled() => {}
    }
}
