//! The agent's composition root: connects its parts and starts them.
//!
//! # Flow
//! ```text
//! server <=> session -- assignments --> worker <=> Docker
//!            session <- task statuses - worker
//!                                       worker -- view --> network, streams, conditions
//!            session -- assignments, endpoints ----------> network <=> data plane
//!            session -- stream requests -----------------> streams <=> containers
//!            session <- conditions <---------------------- worker, network, host checks, exports
//!            session <- inventory ------------------------ data watch <=> Docker
//! ```
//! Assignments and endpoints start from the ledger, so everything that can work without a server does. On `stop` the
//! containers keep running. Nothing starts before `claim` lets it. A task that ends by itself stops the agent with an error.

mod claim;
mod network;
mod tasks;

use std::sync::Arc;

use agent_dataplane::fence::Fence;
use agent_dataplane::network::kernel;
use agent_dataplane::protocol::DataplaneDir;
use futures_util::future::BoxFuture;
use proto::assignment::AssignmentSet;
use proto::endpoint::EndpointTable;
use proto::id::NodeId;
use proto::node::NodeConditions;
use tokio::sync::{Notify, mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::builds::BuildSlot;
use crate::clock::Clock;
use crate::config::{AgentError, Config};
use crate::copies::{self, Copies};
use crate::disks::Disks;
use crate::export::{Exporter, LogSpool, Statuses};
use crate::files::{BlobSource, Files};
use crate::fingerprint::{Advertised, hostname};
use crate::halt::stop_all;
use crate::history::{LogArchive, NodeHistory, Sampler};
use crate::images::garbage_collection;
use crate::ledger::Ledger;
use crate::link::{Host, Link, ServerAddress, ServerBlobs};
use crate::log_streams::LogStreams;
use crate::replication::Replication;
use crate::reporter::Reporter;
use crate::runtime::ContainerRuntime;
use crate::runtime::docker::DockerRuntime;
use crate::session::{Session, status_file};
use crate::sources::SourceSteps;
use crate::streams::{StreamRequest, Streams};
use crate::view::View;
use crate::worker::{self, ImageLimit, Parts};
use crate::{conditions, host_checks, identity, listening};
use network::Network;
use tasks::Tasks;

/// The running agent. It is boxed so that its code is compiled here, and not again in each crate that awaits it.
pub type Running = BoxFuture<'static, Result<(), AgentError>>;

/// Runs the agent until `stop`. Containers keep running afterwards.
pub fn run(config: Config, stop: CancellationToken) -> Running {
    Box::pin(async move {
        let runtime = DockerRuntime::with_policy(&config.docker, config.allow.clone(), config.deny.clone());
        let runtime = Arc::new(runtime.of_agent(&config.data_dir));
        kernel::check_host().map_err(AgentError::UnsupportedHost)?;
        run_with(config, runtime, Clock::real(), Mode::Host, stop).await
    })
}

/// Runs a node on any runtime and clock, for tests. Serves names and ports itself, and leaves the kernel alone.
pub fn run_on(config: Config, runtime: Arc<dyn ContainerRuntime>, clock: Clock, stop: CancellationToken) -> Running {
    Box::pin(run_with(config, runtime, clock, Mode::Embedded, stop))
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    /// The data plane is a process of its own, and the host is checked and sampled.
    Host,
    Embedded,
}

/// What most parts of the agent read.
struct Node {
    id: NodeId,
    mode: Mode,
    runtime: Arc<dyn ContainerRuntime>,
    ledger: Arc<Ledger>,
    link: Link,
    blobs: Arc<dyn BlobSource>,
    disks: Arc<Disks>,
    /// Written by the session.
    sets: watch::Receiver<Option<Arc<AssignmentSet>>>,
    /// Written by the session.
    endpoints: watch::Receiver<Arc<EndpointTable>>,
    /// Written by the worker.
    views: watch::Receiver<View>,
}

async fn run_with(
    config: Config,
    runtime: Arc<dyn ContainerRuntime>,
    clock: Clock,
    mode: Mode,
    stop: CancellationToken,
) -> Result<(), AgentError> {
    let ledger = Arc::new(Ledger::open(&config.data_dir)?);
    copies::thaw_leftovers(&config.data_dir);
    let _fence = Fence::of(&config.data_dir).watch();
    let mut was_refused = false;
    while !was_refused || !(stop.is_cancelled() || config.halt.is_cancelled()) {
        let (runtime, ledger) = (Arc::clone(&runtime), Arc::clone(&ledger));
        serve(config.clone(), runtime, ledger, clock, mode, was_refused, stop.child_token()).await?;
        was_refused = true;
    }
    Ok(())
}

/// Acts as the node until `stop`, which the session also cancels when this machine is refused as a clone.
async fn serve(
    config: Config,
    runtime: Arc<dyn ContainerRuntime>,
    ledger: Arc<Ledger>,
    clock: Clock,
    mode: Mode,
    was_refused: bool,
    stop: CancellationToken,
) -> Result<(), AgentError> {
    let id = ledger.node_id()?;
    let set = ledger.assignments()?.whole().map(Arc::new);
    let table = ledger.endpoints()?.whole().unwrap_or_default();
    let mut memory = ledger.restore_memory(set.as_deref(), table.highest_incarnation(id), clock)?;
    memory.distrust_list(clock.now());
    let mut tasks = Tasks::new(stop.clone());
    let link = open_link(&config.server, &ledger, id, &stop, &mut tasks).await?;
    let (status_tx, status) = watch::channel("the agent is connecting".to_owned());
    tasks.spawn("session file", status_file::keep(config.data_dir.clone(), status));
    let claimant = claim::Claimant {
        node: id,
        config: &config,
        ledger: &ledger,
        link: &link,
        runtime: &runtime,
        status: &status_tx,
    };
    let is_admitted = tokio::select! {
        biased;
        () = claimant.until_admitted(was_refused) => true,
        () = stop.cancelled() => false,
        () = config.halt.cancelled() => false,
    };
    if !is_admitted {
        tasks.stop().await;
        return Ok(());
    }
    let blobs = Arc::new(ServerBlobs { link: link.clone(), node: id });
    let files = Arc::new(Files::open(&config.data_dir, blobs.clone())?);
    tracing::info!(node = %id, tasks = set.as_ref().map_or(0, |s| s.tasks.len()), "starting the agent");

    let (sets_tx, sets) = watch::channel(set);
    let (endpoints_tx, endpoints) = watch::channel(Arc::new(table));
    let (views_tx, views) = watch::channel(View::default());
    let (deregistrations_tx, deregistrations) = watch::channel(None);
    let disks = Disks::new(runtime.engine());
    let node = Node { id, mode, runtime, ledger, link, blobs, disks, sets, endpoints, views };
    let reporter = Reporter::default();

    let network = network::start(&node, &config, &mut tasks)?;
    let (rescan, image_limit) = (Arc::default(), ImageLimit::default());
    let (sampler, streams) = node.start_streams(&config, Arc::clone(&rescan), image_limit.clone(), &mut tasks);
    let responses = crate::load::responses::report(sampler.history.clone(), network.load_sender.clone());
    tasks.spawn("response reporter", responses);
    let (log_spool, exports) = node.start_exports(sampler.clone(), &mut tasks);
    let conditions = node.start_conditions(&config, &network, exports, Arc::clone(&files), &mut tasks);
    node.start_image_collection(&config, sampler.history.clone(), &mut tasks);
    let (inventory_tx, inventory) = watch::channel(None);
    tasks.spawn(
        "data watch",
        crate::data_watch::run(Arc::clone(&node.runtime), node.sets.clone(), rescan, inventory_tx),
    );
    let advertised = node.advertise_copies(network.advertised, &mut tasks).await;
    let session = Session {
        status: status_tx,
        tasks_to_hand_over: config.shutdown.tasks_left.clone(),
        link: node.link.clone(),
        node: id,
        labels: config.labels,
        advertised,
        dataplane: network.status,
        load: network.load,
        deregistrations: deregistrations_tx,
        servers: node.ledger.servers()?,
        ledger: Arc::clone(&node.ledger),
        accepted: sets_tx,
        endpoints: endpoints_tx,
        reporter: reporter.clone(),
        conditions,
        inventory,
        view: node.views.clone(),
        logs: LogStreams::new(Arc::clone(&node.runtime), node.link.clone()),
        streams,
    };
    tasks.spawn_graceful("session", |stop| session.run(stop));
    let parts = Parts {
        runtime: Arc::clone(&node.runtime),
        history: sampler.history,
        log_spool,
        image_limit,
        files,
        ledger: Arc::clone(&node.ledger),
        reporter,
        clock,
        accepted: node.sets.clone(),
        endpoints: node.endpoints.clone(),
        view: views_tx,
        connections: network.connections,
        deregistrations,
        gate: network.gate,
        watchdog: config.watchdog,
        halt: config.halt.clone(),
    };
    let ended = tasks.supervise(worker::run(parts, memory, stop)).await;

    if config.halt.is_cancelled() {
        node.halt(&config.data_dir, tasks).await?;
    } else {
        tasks.stop().await;
    }
    ended.map_err(AgentError::TaskEnded)
}

/// Finds the way to a server, and starts the task that keeps this node's certificate valid.
async fn open_link(
    server: &ServerAddress,
    ledger: &Arc<Ledger>,
    node: NodeId,
    stop: &CancellationToken,
    tasks: &mut Tasks,
) -> Result<Link, AgentError> {
    match server {
        ServerAddress::Unix(path) => {
            let host = Arc::new(Host::new(path.clone()));
            let join = |stop| identity::join_others(Arc::clone(&host), Arc::clone(ledger), node, stop);
            tasks.spawn_graceful("certificate renewal", join);
            Ok(Link::Host(host))
        }
        ServerAddress::Join(join) => {
            let known = identity::establish(join, ledger, node, stop).await?;
            let link = known.link();
            tasks.spawn_graceful("certificate renewal", |stop| known.keep(stop));
            Ok(link)
        }
    }
}

impl Node {
    /// Combines what the worker, the network and the host checks find into the conditions that the session reports.
    fn start_conditions(
        &self,
        config: &Config,
        network: &Network,
        exports: watch::Receiver<Statuses>,
        files: Arc<Files>,
        tasks: &mut Tasks,
    ) -> watch::Receiver<NodeConditions> {
        let (problems_tx, problems) = watch::channel(Default::default());
        let (conditions_tx, conditions) = watch::channel(NodeConditions::default());
        let (closed_tx, closed) = watch::channel(Vec::new());
        if self.mode == Mode::Host {
            let (sets, tables, views) = (self.sets.clone(), self.endpoints.clone(), self.views.clone());
            tasks.spawn("listening ports", listening::watch(sets, tables, views, closed_tx));
            let (runtime, ledger, disks) =
                (Arc::clone(&self.runtime), Arc::clone(&self.ledger), Arc::clone(&self.disks));
            let host = config.advertised.name.clone().unwrap_or_else(hostname);
            tasks.spawn("host checks", host_checks::run(runtime, ledger, disks, host, self.views.clone(), problems_tx));
        }
        let (reports, sync) = watch::channel(Default::default());
        let (runtime, data_dir) = (Arc::clone(&self.runtime), config.data_dir.clone());
        let replication = Replication { node: self.id, runtime, files, data_dir, views: self.views.clone(), reports };
        tasks.spawn("replication", replication.run(self.sets.clone()));
        let (status, firewall) = (network.status.clone(), network.firewall_problem.clone());
        let (views, shutting_down) = (self.views.clone(), config.shutdown.begun.subscribe());
        tasks.spawn(
            "conditions",
            conditions::keep(views, status, firewall, problems, shutting_down, closed, (exports, sync), conditions_tx),
        );
        conditions
    }

    /// Serves `exec`, `cp` and the like on the session's request, and samples the usage that `top` asks for.
    fn start_streams(
        &self,
        config: &Config,
        rescan: Arc<Notify>,
        image_limit: ImageLimit,
        tasks: &mut Tasks,
    ) -> (Sampler, mpsc::UnboundedSender<StreamRequest>) {
        let mut history = self.runtime.access().map(|_| NodeHistory::of(&config.data_dir)).unwrap_or_default();
        if self.mode == Mode::Host {
            history.archive = LogArchive::of(&config.data_dir, config.log_limits);
            let (runtime, is_new_node) = (Arc::clone(&self.runtime), self.sets.borrow().is_none());
            let (views, tables) = (self.views.clone(), self.endpoints.clone());
            tasks.spawn("log archive", history.archive.clone().run(runtime, views, tables, is_new_node));
        }
        let sampler = Sampler {
            history,
            sets: self.sets.clone(),
            views: self.views.clone(),
            tables: self.endpoints.clone(),
            data_dir: config.data_dir.clone(),
        };
        let copies = Copies::default();
        if self.mode == Mode::Host {
            tasks.spawn("usage sampler", sampler.clone().run());
            let traffic = sampler.history.clone().collect_traffic(config.data_dir.clone(), self.endpoints.clone());
            tasks.spawn("traffic", traffic);
            tasks.spawn_graceful("timeline", |stop| Arc::clone(&sampler.history.timeline).save_each_minute(stop));
            tokio::spawn(copies.clone().remove_leftovers(Arc::clone(&self.runtime), self.id));
            crate::sources::remove_leftovers(self.id);
            let marks = crate::copies::UnfinishedInstalls::of(&config.data_dir);
            tasks.spawn(
                "unfinished installs",
                copies.clone().resume_installs(Arc::clone(&self.runtime), self.id, marks),
            );
        }
        if self.mode == Mode::Host {
            // An agent that was killed during a build has left them. Without `nft`, the node reports that itself.
            let _ = agent_dataplane::network::egress::RestrictedBuilds::remove(self.id);
        }
        let build_slot = Arc::new(BuildSlot::new(self.id, &config.data_dir, config.build_limits));
        tasks.spawn("build cache", Arc::clone(&build_slot).watch_disk(Arc::clone(&self.runtime)));
        let streams = Streams {
            sampler: sampler.clone(),
            copies,
            disks: Arc::clone(&self.disks),
            quotas: Default::default(),
            build_slot,
            sources: SourceSteps::new(self.id, &config.data_dir),
            rescan,
            image_limit,
            data_dir: config.data_dir.clone(),
            wireguard_port: config.advertised.wireguard_port,
            runtime: Arc::clone(&self.runtime),
            link: self.link.clone(),
            sets: self.sets.clone(),
            views: self.views.clone(),
            tables: self.endpoints.clone(),
        };
        let (requests_tx, requests) = mpsc::unbounded_channel();
        tasks.spawn_graceful("streams", |stop| streams.run(requests, stop));
        (sampler, requests_tx)
    }

    fn start_exports(&self, sampler: Sampler, tasks: &mut Tasks) -> (LogSpool, watch::Receiver<Statuses>) {
        let (statuses, reported) = watch::channel(Statuses::new());
        if self.mode == Mode::Embedded {
            return (LogSpool::default(), reported);
        }
        let (removals_tx, removals) = mpsc::unbounded_channel();
        let (runtime, blobs) = (Arc::clone(&self.runtime), Arc::clone(&self.blobs));
        let exporter = Exporter { node: self.id, runtime, blobs, sampler, removals, statuses };
        tasks.spawn_graceful("exports", |stop| exporter.run(stop));
        (LogSpool::new(self.endpoints.clone(), removals_tx), reported)
    }

    async fn advertise_copies(
        &self,
        plain: watch::Receiver<Advertised>,
        tasks: &mut Tasks,
    ) -> watch::Receiver<Advertised> {
        if self.runtime.access().is_none() {
            return plain;
        }
        let (advertised, keep) = copies::features::advertise(plain).await;
        tasks.spawn("restic watch", keep);
        advertised
    }

    fn start_image_collection(&self, config: &Config, history: NodeHistory, tasks: &mut Tasks) {
        let (dir, runtime, link) = (config.data_dir.clone(), Arc::clone(&self.runtime), self.link.clone());
        let collect = |stop| garbage_collection::collect_periodically(dir, runtime, link, self.id, history, stop);
        tasks.spawn_graceful("image collection", collect);
    }

    /// Stops the containers while DNS still answers them, then the agent's tasks, then the data plane.
    async fn halt(&self, data_dir: &std::path::Path, tasks: Tasks) -> Result<(), AgentError> {
        let set = self.sets.borrow().clone();
        let stopped = match set {
            Some(set) => stop_all(Arc::clone(&self.runtime), &set, false).await,
            None => Ok(()),
        };
        tasks.stop().await;
        let dir = DataplaneDir::open(data_dir).map_err(AgentError::Dataplane)?;
        agent_dataplane::client::stop(&dir).await.map_err(AgentError::Dataplane)?;
        Ok(stopped?)
    }
}
