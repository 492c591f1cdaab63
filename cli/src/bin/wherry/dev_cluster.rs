//! Starts and stops a dev cluster: a server and an agent inside this process.

use std::collections::BTreeSet;

use anyhow::{Context, anyhow};
use cli_ctl::dev::config::DevConfig;
use cli_ctl::dev::embedded::DevCluster;
use cli_ctl::dev::turn::Turn;
use orchestrator::server::{RunningServer, ServerConfig};
use proto::needs::Permission;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

#[derive(Debug)]
pub struct Cluster {
    server: RunningServer,
    agent: Agent,
}

/// The agent in this process.
#[derive(Debug)]
struct Agent {
    stop: CancellationToken,
    halt: CancellationToken,
    ended: watch::Receiver<Option<String>>,
    task: JoinHandle<Result<(), agent::AgentError>>,
}

/// Starts server and agent, and returns once the API socket is open. The node may still be joining.
pub async fn start(config: DevConfig) -> anyhow::Result<Cluster> {
    proto::open_files::raise_limit();
    if let Err(error) = proto::peer::keep_memory_to_itself() {
        tracing::warn!(%error, "cannot disable core dumps; a dump of this process would contain secrets");
    }
    let is_new = !config.server_dir().join("server-id").exists();
    let turn = if is_new { Some(Turn::take().await) } else { None };
    let server = orchestrator::server::start(server_config(&config)?).await?;
    let agent = Agent::start(agent_config(&config));
    if let Some(turn) = turn {
        turn.pass_when_routed(config.api_socket());
    }
    Ok(Cluster { server, agent })
}

fn server_config(config: &DevConfig) -> anyhow::Result<ServerConfig> {
    Ok(ServerConfig {
        data_dir: config.server_dir(),
        api_socket: config.api_socket(),
        agents_socket: config.agents_socket(),
        // Outside the data directory, so that a copy of the data alone reveals no secrets.
        seal_key: config.dir.join("keys").join("seal.key"),
        bootstrap: true,
        join: None,
        dev: true,
        range: config.range.as_deref().map(str::parse).transpose()?,
        used: proto::host_routes::used().context("the host's IP routing table cannot be read")?,
        snapshots: Default::default(),
        tcp: None,
    })
}

pub fn agent_config(config: &DevConfig) -> agent::Config {
    agent::Config {
        data_dir: config.agent_dir(),
        server: agent::link::ServerAddress::Unix(config.agents_socket()),
        docker: config.docker.clone(),
        labels: config.labels.clone(),
        allow: allowed(config),
        deny: BTreeSet::new(),
        advertised: agent::fingerprint::Advertised { deletes_at_once: true, ..Default::default() },
        log_limits: Default::default(),
        build_limits: Default::default(),
        watchdog: agent::watchdog::Watchdog::default(),
        halt: CancellationToken::new(),
        shutdown: Default::default(),
    }
}

/// A dev cluster always allows host path mounts: its user is root anyway, and development manifests rely on them.
fn allowed(config: &DevConfig) -> BTreeSet<Permission> {
    config.allow.iter().copied().chain([Permission::HostPaths]).collect()
}

// === impl Agent ===

impl Agent {
    fn start(config: agent::Config) -> Agent {
        let stop = CancellationToken::new();
        let (say, ended) = watch::channel(None);
        let (stopped, halt) = (stop.clone(), config.halt.clone());
        let task = tokio::spawn(async move {
            let result = agent::run(config, stopped).await;
            let how = match &result {
                Ok(()) => "the agent exited".to_owned(),
                Err(error) => format!("the agent exited: {error}"),
            };
            say.send_replace(Some(how));
            result
        });
        Agent { stop, halt, ended, task }
    }

    async fn stop(self) {
        self.stop.cancel();
        // A panic of the agent has already been reported by `lost`.
        let _ = self.task.await;
    }
}

// === impl Cluster ===

#[async_trait::async_trait]
impl DevCluster for Cluster {
    async fn stop_with_tasks(self: Box<Self>) -> anyhow::Result<()> {
        self.agent.halt.cancel();
        let stopped = self.agent.task.await;
        self.server.shutdown().await;
        Ok(stopped??)
    }

    async fn shutdown(self: Box<Self>) -> anyhow::Result<()> {
        self.agent.stop().await;
        self.server.shutdown().await;
        Ok(())
    }

    async fn lost(&self) -> anyhow::Error {
        let mut ended = self.agent.ended.clone();
        tokio::select! {
            error = self.server.lost() => error.into(),
            how = ended.wait_for(Option::is_some) => match how {
                Ok(how) => anyhow!("{}", how.as_deref().unwrap_or("the agent exited")),
                Err(_) => anyhow!("the agent stopped unexpectedly"),
            },
        }
    }
}
