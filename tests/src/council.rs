//! Several servers in this process, each with its own directories and ports on this host's loopback.
//!
//! Never fakes a member: each joins by a token over TLS, as a host would. They end in order or stand still; those that
//! are killed are processes of their own (`lab`).

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self as unix, UnixListener};
use std::path::PathBuf;
use std::time::Duration;

use agent::link::Link;
use orchestrator::raft::RaftMetrics;
use orchestrator::server::{Join, RunningServer, ServerConfig, ServerError, Tcp, start};
use proto::join_token::{JoinToken, TokenKind};
use proto::v1;
use proto::v1::control_client::ControlClient;
use tonic::transport::Channel;

use crate::scratch::Scratch;
use crate::site::{LONG, until};

#[derive(Debug)]
pub struct Council {
    /// The directories of all.
    pub dir: Scratch,
    servers: Vec<Option<RunningServer>>,
    ports: Vec<[u16; 2]>,
}

/// A port that stays free while its server is stopped, until this process ends. It is below the range from which the
/// kernel gives connections their ports, and an abstract socket keeps other tests from choosing it.
fn reserve_port() -> u16 {
    let reserve = |port: u16| {
        let name = unix::SocketAddr::from_abstract_name(format!("wherry-test-port-{port}")).ok()?;
        let lock = UnixListener::bind_addr(&name).ok()?;
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).ok()?;
        std::mem::forget(lock);
        Some(port)
    };
    (21_000..25_000).find_map(reserve).expect("there is a free port")
}

// === impl Council ===

impl Council {
    /// So many servers, all of them taken up.
    pub async fn of(count: usize) -> Council {
        let dir = Scratch::new();
        let mut council = Council { dir, servers: Vec::new(), ports: Vec::new() };
        for _ in 0..count {
            council.add().await;
        }
        council
    }

    /// One more; returns when it has caught up.
    pub async fn add(&mut self) -> usize {
        let at = self.servers.len();
        self.servers.push(None);
        self.ports.push([reserve_port(), reserve_port()]);
        self.start(at).await;
        let id = self.id(at);
        until("a server is taken up", async || {
            let state = self.server(&id).await?.state;
            (state == "ready").then_some(())
        })
        .await;
        at
    }

    /// Starts one, with the line that it is always started with.
    pub async fn start(&mut self, at: usize) {
        self.try_start(at).await.expect("the server starts");
    }

    pub async fn try_start(&mut self, at: usize) -> Result<(), ServerError> {
        self.start_on(at, Ipv4Addr::LOCALHOST).await
    }

    /// Starts a copy that claims the address of `original`, and does not answer there.
    pub async fn start_behind_nat(&mut self, at: usize, original: usize) -> Result<(), ServerError> {
        self.ports[at] = self.ports[original];
        self.start_on(at, Ipv4Addr::new(127, 0, 0, 2)).await
    }

    async fn start_on(&mut self, at: usize, listen: Ipv4Addr) -> Result<(), ServerError> {
        let (listen, advertise) = (listen.into(), Ipv4Addr::LOCALHOST.into());
        let [operators, agents] = self.ports[at];
        let join = match (at, self.home(at).join("server/server-id").exists()) {
            (0, _) | (_, true) => None,
            _ => Some(Join { servers: vec![self.peers(0).to_string()], token: self.token().await }),
        };
        let config = ServerConfig {
            data_dir: self.home(at).join("server"),
            api_socket: self.socket(at),
            agents_socket: self.home(at).join("agents.sock"),
            seal_key: self.home(at).join("keys/seal.key"),
            bootstrap: at == 0,
            join,
            dev: false,
            range: None,
            used: Vec::new(),
            snapshots: Default::default(),
            tcp: Some(Tcp { listen, advertise, operators, agents, life: LONG, tls_names: Vec::new() }),
        };
        self.servers[at] = Some(start(config).await?);
        Ok(())
    }

    /// Starts one at another address. It is told the address of the server `through`, as by `--join`.
    pub async fn start_moved(&mut self, at: usize, through: Option<usize>) -> Result<(), ServerError> {
        self.ports[at] = [reserve_port(), reserve_port()];
        self.try_start(at).await?;
        let addresses = Vec::from_iter(through.map(|other| self.peers(other).to_string()));
        self.running_server(at).look_for_servers(addresses);
        Ok(())
    }

    /// Copies the directory of one that is stopped. Returns the index of the copy, which is stopped too.
    pub fn copy(&mut self, at: usize) -> usize {
        let (from, to) = (self.home(at), self.home(self.servers.len()));
        let copied = std::process::Command::new("cp").arg("-aT").args([from, to]).status();
        assert!(copied.expect("cp starts").success());
        self.servers.push(None);
        self.ports.push([reserve_port(), reserve_port()]);
        self.servers.len() - 1
    }

    pub fn running_server(&self, at: usize) -> &RunningServer {
        self.servers[at].as_ref().expect("it runs")
    }

    async fn token(&self) -> JoinToken {
        let asked = v1::CreateTokenRequest { kind: "server".into(), uses: 1, valid_ms: 600_000, ..Default::default() };
        let told = self.control(0).create_token(asked).await.expect("a token").into_inner();
        JoinToken::read(&told.token, TokenKind::Server).expect("a token")
    }

    pub fn home(&self, at: usize) -> PathBuf {
        self.dir.path().join(format!("s{at}"))
    }

    /// Its operators' socket.
    pub fn socket(&self, at: usize) -> PathBuf {
        self.home(at).join("api.sock")
    }

    /// Where agents and servers reach it.
    pub fn peers(&self, at: usize) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.ports[at][1]))
    }

    /// Where operators reach it.
    pub fn operators(&self, at: usize) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], self.ports[at][0]))
    }

    /// Its id, as others call it.
    pub fn id(&self, at: usize) -> String {
        let path = self.home(at).join("server/server-id");
        std::fs::read_to_string(path).expect("it has one").trim().to_owned()
    }

    /// How the log of one is doing.
    pub fn metrics(&self, at: usize) -> RaftMetrics {
        self.running_server(at).metrics()
    }

    /// The operator API of one.
    pub fn control(&self, at: usize) -> ControlClient<Channel> {
        ControlClient::new(Link::Unix(self.socket(at)).channel())
    }

    /// Those that run.
    pub fn running(&self) -> Vec<usize> {
        (0..self.servers.len()).filter(|at| self.servers[*at].is_some()).collect()
    }

    /// Everything, asked of one.
    pub async fn snapshot(&self, at: usize) -> Result<v1::Snapshot, tonic::Status> {
        let asked = v1::GetSnapshotRequest { project: String::new(), events: 1_000, tasks: None };
        let mut control = self.control(at);
        match tokio::time::timeout(Duration::from_secs(12), control.get_snapshot(asked)).await {
            Ok(answer) => answer.map(tonic::Response::into_inner),
            Err(_) => Err(tonic::Status::deadline_exceeded("no answer in time")),
        }
    }

    /// One, as the cluster sees it.
    pub async fn server(&self, id: &str) -> Option<v1::Server> {
        let at = *self.running().first()?;
        self.snapshot(at).await.ok()?.servers.into_iter().find(|server| server.id == id)
    }

    /// How many vote, and who leads, once somebody does.
    pub async fn voters(&self) -> Option<(usize, String)> {
        let at = *self.running().first()?;
        let servers = self.snapshot(at).await.ok()?.servers;
        let voters = servers.iter().filter(|server| server.role != "learner").count();
        let leader = servers.into_iter().find(|server| server.role == "leader")?;
        Some((voters, leader.id))
    }

    /// The one that leads.
    pub async fn leader(&self) -> usize {
        let id = until("one leads", async || self.voters().await.map(|(_, leader)| leader)).await;
        self.running().into_iter().find(|at| self.id(*at) == id).expect("it runs")
    }

    /// Ends one in order.
    pub async fn stop(&mut self, at: usize) {
        self.servers[at].take().expect("it runs").shutdown().await;
    }

    /// Ends all, at once.
    pub async fn shutdown(mut self) {
        let all = self.servers.iter_mut().filter_map(Option::take).map(RunningServer::shutdown);
        futures_util::future::join_all(all).await;
    }
}
