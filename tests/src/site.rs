//! One server with its TCP listeners on this host's loopback, and those who join it: what tests of identity share.
//!
//! Never fakes a certificate: whoever joins does it as a host would, by a token and over TLS.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent::clock::Clock;
use agent::identity::Join;
use agent::link::{Link, ServerAddress};
use agent::runtime::ImageInfo;
use agent::runtime::fake::FakeRuntime;
use orchestrator::engine::{Command, Outcome, State};
use orchestrator::raft::{RaftHandle, RaftOptions};
use orchestrator::server::{RunningServer, ServerConfig, Tcp, start};
use proto::id::RequestId;
use proto::join_token::{JoinToken, TokenKind};
use proto::peer::{EnrolError, PrivateKey, StoredIdentity, enrol};
use proto::revision::Epoch;
use proto::v1;
use proto::v1::control_client::ControlClient;
pub use tests_simulator::node_info::node_info;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use crate::scratch::Scratch;
pub use tests_blackbox::api::{channel_as, shop};

/// Longest wait for what must happen, on a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(45);
/// A life that no test outlasts.
pub const LONG: Duration = Duration::from_secs(3_600);

#[derive(Debug)]
pub struct Site {
    /// Its data, and that of its guests.
    pub dir: Scratch,
    /// Where operators and agents reach it.
    pub ports: [SocketAddr; 2],
    running: RunningServer,
}

/// An agent in this process, on an engine in memory.
#[derive(Debug)]
pub struct Guest {
    pub engine: FakeRuntime,
    stop: CancellationToken,
    task: tokio::task::JoinHandle<Result<(), agent::AgentError>>,
}

/// Now, in milliseconds since 1970.
pub fn now_ms() -> u64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX)
}

/// The id of a client that nobody else of this process has.
pub fn client_id() -> u64 {
    static CLIENTS: AtomicU32 = AtomicU32::new(0);
    RequestId::client(now_ms(), CLIENTS.fetch_add(1, Ordering::Relaxed))
}

/// A range of 127/8: its gateways can be bound without a bridge. Each site has another.
fn range() -> proto::ranges::Cidr {
    let drawn = std::process::id().wrapping_mul(31).wrapping_add(SITES.fetch_add(1, Ordering::Relaxed));
    format!("127.{}.0.0/16", 2 * (1 + drawn % 120)).parse().expect("a range")
}

static SITES: AtomicU32 = AtomicU32::new(0);

/// Waits until something holds.
pub async fn until<T, F: Future<Output = Option<T>>>(what: &str, mut look: impl FnMut() -> F) -> T {
    let end = tokio::time::Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(tokio::time::Instant::now() < end, "not within {PATIENCE:?}: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// What a server tells, if it does within three seconds.
pub async fn snapshot(
    mut api: ControlClient<Channel>,
    asked: impl tonic::IntoRequest<v1::GetSnapshotRequest>,
) -> Option<v1::Snapshot> {
    let answer = tokio::time::timeout(Duration::from_secs(3), api.get_snapshot(asked)).await;
    Some(answer.ok()?.ok()?.into_inner())
}

// === impl Site ===

impl Site {
    /// A new cluster whose certificates live so long.
    pub async fn new(life: Duration) -> Site {
        Site::open(Scratch::new(), life, true).await
    }

    /// A server on the data in `dir`.
    pub async fn open(dir: Scratch, life: Duration, bootstrap: bool) -> Site {
        let local = "127.0.0.1".parse().expect("an address");
        let tcp = Tcp {
            listen: local,
            advertise: local,
            operators: 0,
            agents: 0,
            life,
            tls_names: vec!["api.test".to_owned()],
        };
        let config = ServerConfig {
            data_dir: dir.path().join("server"),
            api_socket: dir.path().join("api.sock"),
            agents_socket: dir.path().join("agents.sock"),
            seal_key: dir.path().join("keys/seal.key"),
            bootstrap,
            join: None,
            dev: false,
            range: bootstrap.then(range),
            used: Vec::new(),
            snapshots: Default::default(),
            tcp: Some(tcp),
        };
        let running = start(config).await.expect("the server starts");
        let ports = running.ports().expect("it listens");
        Site { dir, ports, running }
    }

    /// Ends the server and starts it again on the same data, at other ports.
    pub async fn restart(self, life: Duration) -> Site {
        let Site { dir, running, .. } = self;
        running.shutdown().await;
        Site::open(dir, life, false).await
    }

    /// Like `restart`, but first adds to the log what no call can without a forge or a gateway. `next` makes each
    /// command from the State before it, until it has none.
    pub async fn restart_with(self, life: Duration, mut next: impl FnMut(&State) -> Option<Command>) -> Site {
        let Site { dir, running, .. } = self;
        running.shutdown().await;
        let raft = RaftHandle::open(RaftOptions::new(dir.path().join("server"))).await.expect("the log opens");
        raft.leadership().wait_for(|now| now.leading().is_some()).await.expect("the server leads");
        until("it has applied its log", async || raft.read_barrier().await.ok()).await;
        loop {
            let state = raft.state().borrow().clone();
            let Some(command) = next(&state) else { break };
            let outcome = raft.propose(None, command).await.expect("it is applied").outcome;
            assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
            raft.read_barrier().await.expect("the server leads");
        }
        raft.shutdown().await.expect("the log closes");
        drop(raft);
        Site::open(dir, life, false).await
    }

    /// The operators' port.
    pub fn operators(&self) -> String {
        self.ports[0].to_string()
    }

    /// The agents' port.
    pub fn agents(&self) -> String {
        self.ports[1].to_string()
    }

    /// The operator API on this host.
    pub fn control(&self) -> ControlClient<Channel> {
        ControlClient::new(Link::Unix(self.dir.path().join("api.sock")).channel())
    }

    /// A token that was asked for so.
    pub async fn token_as(&self, asked: v1::CreateTokenRequest) -> String {
        self.control().create_token(asked).await.expect("a token").into_inner().token
    }

    /// A token for agents.
    pub async fn agent_token(&self, uses: u32) -> String {
        self.token_as(v1::CreateTokenRequest { kind: "agent".into(), uses, valid_ms: 3_600_000, ..Default::default() })
            .await
    }

    /// A token for one operator.
    pub async fn operator_token(&self, name: &str, role: &str, project: &str) -> String {
        self.token_as(v1::CreateTokenRequest {
            kind: "operator".into(),
            uses: 1,
            valid_ms: 3_600_000,
            role: role.into(),
            project: project.into(),
            name: name.into(),
            more_roles: Vec::new(),
        })
        .await
    }

    /// Joins with a key, as a node or, without an id, as an operator.
    pub async fn join(&self, token: &str, key: &PrivateKey, node: &str) -> Result<StoredIdentity, EnrolError> {
        let (kind, port) = match node {
            "" => (TokenKind::Operator, self.operators()),
            _ => (TokenKind::Agent, self.agents()),
        };
        let token = JoinToken::read(token, kind).expect("a token");
        enrol(vec![port], &token, key, node).await
    }

    /// An operator who has joined.
    pub async fn operator(&self, name: &str, role: &str, project: &str) -> StoredIdentity {
        let token = self.operator_token(name, role, project).await;
        self.join(&token, &PrivateKey::generate().expect("a key"), "").await.expect("joins")
    }

    /// An operator who is a deployer of project `staging`, and has these roles too.
    pub async fn staging_deployer(&self, name: &str, more_roles: &[&str]) -> StoredIdentity {
        let asked = v1::CreateTokenRequest {
            kind: "operator".into(),
            uses: 1,
            valid_ms: 3_600_000,
            role: "deployer".into(),
            project: "staging".into(),
            name: name.into(),
            more_roles: more_roles.iter().map(ToString::to_string).collect(),
        };
        self.join(&self.token_as(asked).await, &PrivateKey::generate().expect("a key"), "").await.expect("joins")
    }

    /// A node's identity, without a node behind it.
    pub async fn node(&self, id: &str) -> StoredIdentity {
        let token = self.agent_token(1).await;
        self.join(&token, &PrivateKey::generate().expect("a key"), id).await.expect("joins")
    }

    /// Runs an agent whose data are in a directory of this name.
    pub fn run_agent(&self, name: &str, api: ServerAddress) -> Guest {
        self.run_agent_on(FakeRuntime::new(), name, api)
    }

    /// The same on an engine that was there before.
    pub fn run_agent_on(&self, engine: FakeRuntime, name: &str, api: ServerAddress) -> Guest {
        Guest::start(engine, self.dir.path(), name, api)
    }

    /// How an agent joins with the token in a file.
    pub fn api(&self, token_file: &Path) -> ServerAddress {
        ServerAddress::Join(Join { servers: vec![self.agents()], token_file: Some(token_file.to_owned()) })
    }

    /// Writes a token into a file.
    pub fn token_file(&self, name: &str, token: &str) -> std::path::PathBuf {
        let path = self.dir.path().join(name);
        std::fs::write(&path, format!("{token}\n")).expect("writes");
        path
    }

    /// Everything, as the server's own host sees it.
    pub async fn snapshot(&self) -> v1::Snapshot {
        let asked = v1::GetSnapshotRequest { project: String::new(), events: 1_000, tasks: None };
        self.control().get_snapshot(asked).await.expect("a snapshot").into_inner()
    }

    /// Ends the server.
    pub async fn shutdown(self) {
        self.running.shutdown().await;
    }
}

// === impl Guest ===

impl Guest {
    /// Its data are in `dir/name`.
    pub fn start(engine: FakeRuntime, dir: &Path, name: &str, api: ServerAddress) -> Guest {
        let config = agent::Config {
            data_dir: dir.join(name),
            server: api,
            docker: "unix:///nowhere.sock".into(),
            labels: [("name".to_owned(), name.to_owned())].into(),
            allow: Default::default(),
            advertised: Default::default(),
            log_limits: Default::default(),
            build_limits: Default::default(),
            watchdog: agent::watchdog::Watchdog::default(),
            halt: tokio_util::sync::CancellationToken::new(),
            shutdown: Default::default(),
            deny: Default::default(),
        };
        engine.add_to_registry("img:1", ImageInfo::default());
        let stop = CancellationToken::new();
        let task = tokio::spawn(agent::run_on(config, Arc::new(engine.clone()), Clock::real(), stop.clone()));
        Guest { engine, stop, task }
    }

    /// Ends it, or tells how it ended.
    pub async fn stop(self) -> Result<(), agent::AgentError> {
        self.stop.cancel();
        self.task.await.expect("no panic")
    }

    /// How it ended by itself.
    pub async fn ended(self) -> Result<(), agent::AgentError> {
        self.task.await.expect("no panic")
    }
}

/// How the agent of a node begins its session.
pub fn hello(node: v1::NodeInfo) -> v1::AgentMessage {
    let hello = proto::hello::hello(None, Epoch(0));
    let hello = v1::AgentHello { hello: Some(hello), node: Some(node), ..Default::default() };
    v1::AgentMessage { message: Some(v1::agent_message::Message::Hello(hello)) }
}
