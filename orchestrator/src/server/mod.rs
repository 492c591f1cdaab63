//! Composition root: creates and connects all the server's components, and stops them in order.

use futures_util::future::BoxFuture;
use proto::id::{ClusterId, ServerId};
use proto::ranges::{self, Cidr, RANGE_PREFIX_DEFAULT};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::access::{self, Gate, Refusals};
use crate::alerts::Alerting;
use crate::api::{Api, ApiContext, ServerSelf};
use crate::audit_log;
use crate::certificates::CertificateStore;
use crate::dispatcher::Dispatcher;
use crate::engine::model::images::ImageChange;
use crate::engine::model::{Ranges, ServerInfo};
use crate::engine::{Command, Outcome, STATE_VERSION};
use crate::enrolment::EnrolmentService;
use crate::event_export::EventExporter;
use crate::forward::Forward;
use crate::image_updates::ImageUpdater;
use crate::images;
use crate::leader;
use crate::membership;
use crate::metrics;
use crate::pki::authority::AuthorityError;
use crate::pki::certificates::{self, AuthorityWatch};
use crate::pki::seal::SealError;
use crate::pki::sealer::Sealer;
use crate::raft::{
    Applied, OfflineLog, Peers, ProposeError, RaftError, RaftHandle, RaftMetrics, RaftOptions, SnapshotRule,
};
use crate::rotation;
use crate::servers::{self, ServersService, Whereabouts, whereabouts};
use crate::switchboard::Switchboard;
use crate::test_slack::slack_ms;
use joining::Joined;

/// Longest wait for leadership at the start of a one-server cluster, in seconds.
const LEAD_WITHIN_S: u64 = 30;
/// Longest wait at start for the certificate that replaces the one from enrolment.
const RENEWED_WITHIN: Duration = Duration::from_secs(2);

mod joining;
mod listeners;
mod locked_pages;

pub use joining::{Join, JoinError};

#[derive(Debug, Clone)]
pub struct ServerConfig {
    /// Holds the log, the snapshots and the server's id.
    pub data_dir: PathBuf,
    /// Unix socket of the operator API.
    pub api_socket: PathBuf,
    /// Unix socket of the agent API.
    pub agents_socket: PathBuf,
    /// The sealing key: a file outside the data directory.
    pub seal_key: PathBuf,
    /// Make a new cluster when the data directory holds none.
    pub bootstrap: bool,
    /// The cluster to join when the data directory holds nothing.
    pub join: Option<Join>,
    /// A one-node cluster made by `ctl dev`.
    pub dev: bool,
    /// Container range of a new cluster; absent: the first that overlaps no host route.
    pub range: Option<Cidr>,
    /// Nets that the host uses already.
    pub used: Vec<Cidr>,
    /// TCP listeners; `None` for unix sockets only.
    pub tcp: Option<Tcp>,
    pub snapshots: SnapshotRule,
}

/// How a server is reached from other hosts: TLS 1.3 only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tcp {
    /// The address that both ports bind to.
    pub listen: IpAddr,
    /// The address that other hosts use to reach this server.
    pub advertise: IpAddr,
    /// The operators' port; 0: any.
    pub operators: u16,
    /// The agents' port; 0: any.
    pub agents: u16,
    /// Lifetime of issued certificates.
    pub life: Duration,
    /// Further DNS names and addresses for this server's certificate.
    pub tls_names: Vec<String>,
}

/// Why a server did not start, or stopped.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    #[error(transparent)]
    Raft(#[from] RaftError),
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error("cannot {verb} {path}: {source}")]
    File { verb: &'static str, path: PathBuf, source: std::io::Error },
    #[error(
        "another server is already listening on {path}; stop that server first. To run both, give this one its \
         own --run-dir"
    )]
    Running { path: PathBuf },
    #[error("a restore of this server was interrupted; run `wherry server recover` to finish the restore")]
    Restoring,
    #[error("{0}")]
    Fenced(String),
    #[error(
        "{path} contains no cluster data; start with --bootstrap to create a cluster, or join an existing cluster \
         with --join HOST:PORT and a token"
    )]
    Empty { path: PathBuf },
    #[error(
        "every default IP range for containers overlaps a route of this host; choose a free range with --range, \
         such as --range 192.168.128.0/18"
    )]
    NoRange,
    #[error("range {range} cannot be used: {why}; choose another range with --range")]
    Range { range: Cidr, why: String },
    /// The `Bootstrap` command failed.
    #[error("the cluster could not be bootstrapped: {0}")]
    Bootstrap(String),
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error("a joining server must be reachable by the other servers; set its address with --listen IP")]
    JoinsUnreached,
    #[error("cannot listen on {address}: {source}; choose another address with --listen")]
    Port { address: SocketAddr, source: std::io::Error },
    #[error(
        "this build of Wherry cannot start because of a bug; please report it. The permission table does not \
         match the gRPC methods: {0}"
    )]
    Rights(String),
    #[error(
        "this server cannot start, because it did not become leader within {LEAD_WITHIN_S} s; look for earlier \
         errors in its log"
    )]
    NotLeading,
}

#[derive(Debug)]
pub struct RunningServer {
    raft: RaftHandle,
    stop: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
    sockets: [PathBuf; 2],
    ports: Option<[SocketAddr; 2]>,
    whereabouts: Whereabouts,
}

/// Starts Raft, the background tasks and the listeners. On return the server accepts calls, but may still be catching
/// up with the leader. The future is boxed so that its code is compiled here, and not again in each crate that awaits it.
pub fn start(config: ServerConfig) -> BoxFuture<'static, Result<RunningServer, ServerError>> {
    Box::pin(assemble(config))
}

async fn assemble(config: ServerConfig) -> Result<RunningServer, ServerError> {
    make_dir(&config.data_dir)?;
    if OfflineLog::is_interrupted(&config.data_dir) {
        return Err(ServerError::Restoring);
    }
    if let Some(cause) = servers::fenced(&config.data_dir) {
        return Err(ServerError::Fenced(cause));
    }
    let is_new = !config.data_dir.join("server-id").exists();
    let joined = joined(&config, is_new).await?;
    let sealer = Arc::new(Sealer::open(&config.seal_key, is_new && joined.is_none())?);
    let broken = access::rights::mismatches(&listeners::SCHEMAS);
    if !broken.is_empty() {
        return Err(ServerError::Rights(broken.join(", ")));
    }
    let api_listener = listen(&config.api_socket).await?;
    let agents_listener = listen(&config.agents_socket).await?;
    let peers = Arc::new(Peers::default());
    let mut options = RaftOptions::new(&config.data_dir);
    options.transport = peers.clone();
    options.snapshots = config.snapshots;
    options.timing.patience_min_ms += slack_ms();
    options.timing.patience_max_ms += slack_ms();
    options.new_server_id = joined.as_ref().map(|joined| joined.id);
    options.recover_command = crate::restore::recover_command(&config.data_dir, &config.seal_key, config.dev);
    let clock = options.clock.clone();
    let raft = RaftHandle::open(options).await?;
    let is_new_cluster = joined.is_none() && lead_cluster(&raft, &config).await?;

    let stop = CancellationToken::new();
    let switchboard = Switchboard::default();
    let artifacts = crate::artifacts::Artifacts::new(raft.clone(), switchboard.clone());
    let (lease_sender, lease_events) = mpsc::unbounded_channel();
    let leading = tokio::spawn(leader::run(raft.clone(), lease_events, stop.clone()));
    let is_alone = raft.is_alone().await?;
    // Fetching a key from peers needs the certificate from enrolment, which the cluster's first server lacks.
    let may_be_given = !is_alone && joined.is_some();
    let authority = AuthorityWatch::follow(raft.clone(), sealer.clone(), clock.clone(), may_be_given, stop.clone())?;
    if is_alone {
        let known = tokio::time::timeout(Duration::from_secs(LEAD_WITHIN_S), authority.wait());
        known.await.ok().flatten().ok_or(ServerError::NotLeading)?;
    }
    if is_new_cluster && !config.dev {
        // State has the newest version by now. If this is lost, `ctl doctor` offers the setting.
        let _ = crate::leading::commit(&raft, ImageChange::Configure { checks: true }.into()).await;
    }
    let (given, known_servers) = joined.map_or((None, Vec::new()), |j| (Some(j.identity), j.servers));
    let joins = given.as_ref().map(|identity| identity.cluster);
    let mut recorded = whereabouts::recorded_addresses(&raft);
    let ports = match &config.tcp {
        None => None,
        Some(tcp) => {
            let own = certificates::CertificateRenewal {
                authority: authority.clone(),
                raft: raft.clone(),
                clock: clock.clone(),
                life: tcp.life,
                hosts: listeners::hosts(tcp),
                peers: peers.clone(),
            };
            whereabouts::hold_messages(&raft, &peers);
            let is_renewing = given.is_some() && authority.now().is_ok();
            let tls = own.tls(given, stop.clone()).await?;
            let (address, suspects) = original_addresses(tcp, &recorded);
            if is_renewing && !suspects.is_empty() {
                // The original would refuse a certificate that has expired, and so seem to be gone.
                let _ = tokio::time::timeout(RENEWED_WITHIN, tls.clone().changed()).await;
            }
            if let Some(cause) =
                whereabouts::refuse_clone(raft.id(), &peers, &address, &suspects, &config.data_dir).await
            {
                stop.cancel();
                raft.shutdown().await?;
                return Err(ServerError::Fenced(cause));
            }
            Some(listeners::Ports::open(tcp, &tls, &stop)?)
        }
    };
    let reached = ports.as_ref().map(listeners::Ports::advertised).unwrap_or_default();
    recorded.remove(&reached[1]);
    let listen = config.tcp.as_ref().map(|tcp| tcp.listen);
    let whereabouts = Whereabouts::new(raft.clone(), peers.clone(), reached[1].clone(), listen, stop.clone());
    let place = ServerSelf { dev: config.dev, reached: reached.clone(), whereabouts: whereabouts.clone() };
    let (stuck, trouble) = rotation::trouble();
    let forward = Forward::new(raft.leadership(), peers.clone());
    let agreement = servers::Agreement::default();
    let copier = crate::copies::Copier::new(raft.clone(), switchboard.clone(), sealer.clone(), clock.clone());
    let updater = ImageUpdater::new(raft.clone(), switchboard.clone(), sealer.clone(), copier.clone(), clock.clone());
    let load = crate::load::LoadControl::new(raft.clone());
    let sources = crate::sources::SourceControl::new(
        raft.clone(),
        switchboard.clone(),
        sealer.clone(),
        authority.clone(),
        clock.clone(),
    );
    let services = listeners::Services {
        api: Api::new(
            raft.clone(),
            place,
            ApiContext {
                switchboard: switchboard.clone(),
                artifacts: artifacts.clone(),
                copier: copier.clone(),
                updater: updater.clone(),
                load: load.clone(),
                sources: sources.clone(),
                sealer: sealer.clone(),
                authority: authority.clone(),
                clock: clock.clone(),
                trouble,
                forward: forward.clone(),
                stop: stop.clone(),
            },
        ),
        dispatcher: Dispatcher::new(
            raft.clone(),
            lease_sender,
            load.clone(),
            artifacts.clone(),
            sealer.clone(),
            authority.clone(),
            clock.clone(),
        ),
        servers: ServersService::new(raft.clone(), sealer.clone(), agreement.clone(), whereabouts.clone()),
        forward,
    };
    let store = CertificateStore {
        raft: raft.clone(),
        sealer: sealer.clone(),
        clock: clock.clone(),
        dispatcher: services.dispatcher.clone(),
        data_dir: config.data_dir.clone(),
    };
    let (refusals, noted) = Refusals::new();
    let local = Gate::local(raft.state(), clock.clone(), refusals.clone());
    let mut tasks = vec![
        leading,
        tokio::spawn(access::refusals::keep(noted, raft.clone(), clock.clone(), stop.clone())),
        tokio::spawn(audit_log::follow(raft.state(), stop.clone())),
        tokio::spawn(crate::certificates::run(store, stop.clone())),
        tokio::spawn(crate::delegation::run(raft.clone(), stop.clone())),
        tokio::spawn(Alerting { raft: raft.clone(), sealer: sealer.clone(), clock: clock.clone() }.run(stop.clone())),
        tokio::spawn(
            EventExporter { raft: raft.clone(), sealer: sealer.clone(), clock: clock.clone() }.run(stop.clone()),
        ),
        tokio::spawn(crate::image_ports::run(raft.clone(), switchboard.clone(), stop.clone())),
        tokio::spawn(images::run(raft.clone(), switchboard.clone(), stop.clone())),
        tokio::spawn(crate::artifacts::run(artifacts, stop.clone())),
        tokio::spawn(crate::previews::run(raft.clone(), copier.clone(), clock.clone(), stop.clone())),
        tokio::spawn(copier.run(stop.clone())),
        tokio::spawn(updater.run(stop.clone())),
        tokio::spawn(load.run(stop.clone())),
        tokio::spawn(sources.run(stop.clone())),
        tokio::spawn(services.dispatcher.clocks().run(stop.clone())),
        tokio::spawn(crate::jobs::run(raft.clone(), clock.clone(), stop.clone())),
        tokio::spawn(agreement.run(raft.clone(), peers.clone(), config.data_dir.clone(), stop.clone())),
        tokio::spawn(whereabouts.clone().run(recorded, config.data_dir.clone())),
        tokio::spawn(membership::keep(raft.clone(), stop.clone())),
        tokio::spawn(rotation::hold(raft.clone(), sealer.clone(), peers.clone(), stop.clone())),
        tokio::spawn(rotation::lead(raft.clone(), sealer.clone(), stuck, stop.clone())),
        tokio::spawn(servers::announce(
            raft.clone(),
            peers,
            info(raft.id(), reached),
            known_servers,
            whereabouts.clone(),
            sealer.held(),
            stop.clone(),
        )),
        tokio::spawn(listeners::local_api(services.clone(), local.clone(), api_listener, stop.clone())),
        tokio::spawn(listeners::local_agents(services.clone(), local, agents_listener, stop.clone())),
    ];
    let opened = ports.as_ref().map(listeners::Ports::opened);
    if let (Some(ports), Some(tcp)) = (ports, &config.tcp) {
        let (uses, used) = access::token_uses::TokenUses::new();
        tasks.push(tokio::spawn(access::token_uses::keep(used, raft.clone(), clock.clone(), stop.clone())));
        let gate = Gate::remote(raft.state(), clock.clone(), refusals, joins).recording(uses);
        let enrolment = EnrolmentService::new(raft.clone(), authority, sealer, clock, tcp.life);
        tasks.extend(ports.serve(services, &enrolment, &gate, &stop).await);
    }
    Ok(RunningServer {
        raft,
        stop,
        tasks,
        sockets: [config.api_socket, config.agents_socket],
        ports: opened,
        whereabouts,
    })
}

/// This server's address, and those of its `recorded` ones at which its original may run. Another host cannot have the
/// address that this one is about to bind.
fn original_addresses(tcp: &Tcp, recorded: &BTreeSet<String>) -> (String, BTreeSet<String>) {
    let own = SocketAddr::new(tcp.advertise, tcp.agents).to_string();
    let binds_it = tcp.listen == tcp.advertise && whereabouts::is_own(tcp.listen);
    let others = recorded.iter().filter(|address| !binds_it || **address != own).cloned().collect();
    (own, others)
}

/// The credentials from joining a cluster, now or at an earlier start; `None` for the server that bootstraps.
async fn joined(config: &ServerConfig, is_new: bool) -> Result<Option<Joined>, ServerError> {
    let earlier = joining::earlier(&config.data_dir)?;
    if earlier.is_some() || !is_new {
        return Ok(earlier);
    }
    match &config.join {
        Some(_) if config.tcp.is_none() => Err(ServerError::JoinsUnreached),
        Some(join) => Ok(Some(joining::join(&config.data_dir, &config.seal_key, join).await?)),
        None if config.bootstrap => Ok(None),
        None => Err(ServerError::Empty { path: config.data_dir.clone() }),
    }
}

/// The details that this server announces to the cluster.
fn info(id: ServerId, [operators, peers]: [String; 2]) -> ServerInfo {
    ServerInfo {
        id,
        hostname: rustix::system::uname().nodename().to_string_lossy().into_owned(),
        peers,
        operators,
        understands: STATE_VERSION,
        program: proto::hello::VERSION.to_owned(),
        sealing_keys: Vec::new(),
    }
}

// === impl RunningServer ===

impl RunningServer {
    /// Starts writing Prometheus metrics to `file`.
    pub fn write_metrics(&mut self, file: PathBuf) {
        self.tasks.push(tokio::spawn(metrics::keep(self.raft.clone(), file, self.stop.clone())));
    }

    /// Locks the program's pages in memory as soon as the cluster has a second server.
    pub fn lock_pages(&mut self) {
        let (stop, locking) = (self.stop.clone(), locked_pages::lock_when_replicated(self.raft.state()));
        self.tasks.push(tokio::spawn(async move { stop.run_until_cancelled(locking).await.unwrap_or_default() }));
    }

    /// Looks for the other servers at these addresses too, in case their recorded ones have changed.
    pub fn look_for_servers(&self, addresses: Vec<String>) {
        self.whereabouts.look_at(addresses);
    }

    /// Resolves when Raft stops. The process must then exit, because it can no longer acknowledge writes.
    pub async fn lost(&self) -> RaftError {
        self.raft.lost().await
    }

    /// Liveness probe: returns true once the Raft core responds, false if it has stopped.
    pub async fn answers(&self) -> bool {
        self.raft.answers().await
    }

    pub fn metrics(&self) -> RaftMetrics {
        self.raft.metrics()
    }

    /// The bound TCP addresses: operators first, then agents.
    pub fn ports(&self) -> Option<[SocketAddr; 2]> {
        self.ports
    }

    /// Stops the listeners, then Raft. A leader first transfers leadership, which is faster than an election.
    /// It is boxed as `start` is.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.raft.hand_over().await;
            self.stop.cancel();
            for task in self.tasks {
                // Open streams can keep a listener alive, so do not wait indefinitely.
                let _ = tokio::time::timeout(Duration::from_secs(2), task).await;
            }
            if let Err(error) = self.raft.shutdown().await {
                tracing::warn!(
                    %error,
                    "the cluster state's storage did not close cleanly; the server checks the storage at its next start"
                );
            }
            for socket in &self.sockets {
                let _ = std::fs::remove_file(socket);
            }
        })
    }
}

/// Bootstraps Raft if the data directory is new. A sole voter then waits to become the leader, and proposes the
/// `Bootstrap` command if State has no cluster yet. Returns whether it has done that.
async fn lead_cluster(raft: &RaftHandle, config: &ServerConfig) -> Result<bool, ServerError> {
    if !raft.is_bootstrapped().await? {
        raft.bootstrap(&config.api_socket.display().to_string()).await?;
    }
    let mut leadership = raft.leadership();
    if !raft.is_alone().await? {
        return Ok(false);
    }
    let leads = async { leadership.wait_for(|l| l.leading().is_some()).await.is_ok() };
    match tokio::time::timeout(Duration::from_secs(LEAD_WITHIN_S), leads).await {
        Ok(true) => {}
        _ => return Err(ServerError::NotLeading),
    }
    raft.read_barrier().await.map_err(|e| ServerError::Bootstrap(e.to_string()))?;
    if raft.state().borrow().cluster().is_some() {
        return Ok(false);
    }
    let mut id = [0_u8; 8];
    getrandom::fill(&mut id).map_err(|e| ServerError::Bootstrap(e.to_string()))?;
    let command = Command::Bootstrap { cluster: ClusterId(u64::from_le_bytes(id)), ranges: choose_ranges(config)? };
    match raft.propose(None, command).await {
        Ok(Applied { outcome: Outcome::Done { .. }, .. }) => Ok(true),
        Ok(other) => Err(ServerError::Bootstrap(format!("{:?}", other.outcome))),
        Err(ProposeError::Unknown { cause }) => Err(ServerError::Bootstrap(format!("outcome unknown: {cause}"))),
        Err(error) => Err(ServerError::Bootstrap(error.to_string())),
    }
}

fn choose_ranges(config: &ServerConfig) -> Result<Ranges, ServerError> {
    let chosen = match config.range {
        Some(containers) => with_neighbour(containers, &config.used)?,
        None => ranges::choose_range(&config.used, RANGE_PREFIX_DEFAULT).ok_or(ServerError::NoRange)?,
    };
    Ok(chosen.into())
}

/// Validates the `--range` for containers, and takes the next range of the same size for services.
fn with_neighbour(containers: Cidr, used: &[Cidr]) -> Result<ranges::Ranges, ServerError> {
    let wrong = |why: String| ServerError::Range { range: containers, why };
    if !(8..=28).contains(&containers.prefix()) {
        return Err(wrong("the prefix length must be between 8 and 28".to_owned()));
    }
    let behind = u32::from(containers.last()).checked_add(1).ok_or_else(|| {
        wrong("an equally large range for service addresses must follow this range, but none fits".to_owned())
    })?;
    let services = Cidr::containing(behind.into(), containers.prefix()).map_err(|e| wrong(e.to_string()))?;
    match used.iter().find(|net| net.overlaps(containers) || net.overlaps(services)) {
        Some(net) => Err(wrong(format!(
            "this range, or the service address range that follows it ({services}), overlaps the host's route \
                 to {net}"
        ))),
        None => Ok(ranges::Ranges { containers, services }),
    }
}

fn make_dir(path: &Path) -> Result<(), ServerError> {
    let made = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
    made.map_err(|source| ServerError::File { verb: "make", path: path.to_owned(), source })
}

/// A unix socket that only its owner may use. A stale one is replaced, a live one refused.
async fn listen(path: &Path) -> Result<UnixListener, ServerError> {
    if UnixStream::connect(path).await.is_ok() {
        return Err(ServerError::Running { path: path.to_owned() });
    }
    if let Some(directory) = path.parent() {
        make_dir(directory)?;
    }
    let fail = |verb| move |source| ServerError::File { verb, path: path.to_owned(), source };
    match std::fs::remove_file(path) {
        Ok(()) => {}
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
        Err(e) => return Err(fail("replace")(e)),
    }
    let listener = UnixListener::bind(path).map_err(fail("listen on"))?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).map_err(fail("protect"))?;
    Ok(listener)
}
