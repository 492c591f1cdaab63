//! The `orchestrator` program: arguments, signals, the service manager, exit code. Called by its `main` and by `wherry`.

use anyhow::Context;
use clap::Parser;
use proto::join_token::{JoinToken, TokenKind};
use proto::limits::JOIN_TOKEN_MAX_BYTES;
use proto::peer::{AGENTS_PORT, OPERATORS_PORT, with_port};
use proto::ranges::Cidr;
use sd_notify::NotifyState;
use std::ffi::OsString;
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

use crate::raft::SnapshotRule;
use crate::restore::{self, Preparation};
use crate::server::{Join, RunningServer, ServerConfig, Tcp, start};

/// A control-plane server of Wherry
#[derive(Debug, Parser)]
#[command(
    name = "orchestrator",
    version = proto::version::text(),
    after_help = "Examples:
  wherry orchestrator --bootstrap
      start with the data in /var/lib/wherry/server, or create a new cluster there
  wherry orchestrator
      start with the existing data; fails if the data directory has no cluster
  wherry orchestrator --listen 10.0.0.1
      also accept connections from agents and operators on other hosts
  wherry orchestrator --listen 10.0.0.2 --join 10.0.0.1:7421 --token-file FILE
      join that cluster as a server; create the token with `ctl token create server`"
)]
struct Arguments {
    #[command(subcommand)]
    preparation: Option<Preparation>,
    /// Directory that stores the Raft log, the snapshots and the server's ID
    #[arg(long, value_name = "DIR", default_value = restore::DATA_DIR, env = "WHERRY_DATA_DIR")]
    data_dir: PathBuf,
    /// Directory for the server's Unix sockets
    #[arg(long, value_name = "DIR", default_value = "/run/wherry")]
    run_dir: PathBuf,
    /// File with the sealing key, which encrypts secrets; keep the file outside the data directory
    #[arg(long, value_name = "PATH", default_value = restore::SEAL_KEY)]
    seal_key: PathBuf,
    /// Create a new cluster if the data directory does not contain a cluster
    #[arg(long)]
    bootstrap: bool,
    /// Join an existing cluster through these servers (HOST:PORT), or find its servers there after their addresses changed
    #[arg(
        long,
        value_name = "HOST:PORT",
        value_delimiter = ',',
        conflicts_with = "bootstrap",
        requires = "listen",
        env = "WHERRY_JOIN"
    )]
    join: Vec<String>,
    /// File with the join token, or `-` for standard input [default: the variable WHERRY_TOKEN]
    #[arg(long, value_name = "FILE", requires = "join")]
    token_file: Option<PathBuf>,
    /// IP address range for the containers of a new cluster, such as 10.210.0.0/16
    #[arg(long, value_name = "CIDR", env = "WHERRY_RANGE")]
    range: Option<Cidr>,
    /// Write this server's metrics to this file every ten seconds, for Prometheus' node exporter
    #[arg(long, value_name = "PATH", env = "WHERRY_METRICS_FILE")]
    metrics_file: Option<PathBuf>,
    /// Listen for other hosts on this address: operators on port 7420, agents on 7421, with TLS only
    #[arg(long, value_name = "IP", env = "WHERRY_LISTEN")]
    listen: Option<IpAddr>,
    /// The address that other hosts use to reach this server [default: the --listen address]
    #[arg(long, value_name = "IP", env = "WHERRY_ADVERTISE", requires = "listen")]
    advertise: Option<IpAddr>,
    /// Additional DNS names or IP addresses that clients use for this server, to include in its TLS certificate
    #[arg(long, value_name = "NAME", value_delimiter = ',', env = "WHERRY_TLS_NAMES", value_parser = tls_name)]
    tls_name: Vec<String>,
    /// Take a snapshot after this many bytes of log; for tests
    #[arg(long, value_name = "BYTES", env = "WHERRY_SNAPSHOT_AFTER_BYTES", hide = true)]
    snapshot_after_bytes: Option<NonZeroU64>,
}

const CERTIFICATE_LIFE: Duration = Duration::from_secs(30 * 86_400);

fn tls_name(text: &str) -> Result<String, &'static str> {
    let is_valid = rustls::pki_types::ServerName::try_from(text).is_ok();
    is_valid.then(|| text.to_owned()).ok_or("specify a DNS name or an IP address, without a port")
}

/// The TCP settings from `--listen` and `--advertise`.
fn tcp(listen: Option<IpAddr>, advertise: Option<IpAddr>, tls_names: Vec<String>) -> anyhow::Result<Option<Tcp>> {
    let Some(listen) = listen else { return Ok(None) };
    let advertise = advertise.unwrap_or(listen);
    anyhow::ensure!(
        !advertise.is_unspecified(),
        "--listen {listen} listens on every address of this host; use --advertise IP to specify the address that \
         other hosts connect to"
    );
    Ok(Some(Tcp {
        listen,
        advertise,
        operators: OPERATORS_PORT,
        agents: AGENTS_PORT,
        life: CERTIFICATE_LIFE,
        tls_names,
    }))
}

/// In turns of tasks. With tokio's 61, the tasks that relay a copy keep a new call waiting for milliseconds.
const POLL_SOCKETS_EVERY: u32 = 3;

/// Runs the server with the given argv until a signal arrives. Exits with 0 after a requested shutdown.
pub fn main(words: Vec<OsString>) -> ExitCode {
    let arguments = Arguments::parse_from(words);
    proto::panics::abort_except_on(Some(proto::panics::TERMINAL_THREAD));
    proto::journal::open("info,openraft=warn");
    if let Err(error) = proto::peer::keep_memory_to_itself() {
        tracing::warn!(%error, "cannot disable core dumps; a dump of this process would contain secrets");
    }
    let ended = proto::heap::runtime_builder()
        .event_interval(POLL_SOCKETS_EVERY)
        .build()
        .map_err(anyhow::Error::from)
        .and_then(|runtime| runtime.block_on(run(arguments)));
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {}", proto::chain::in_one_line(error.as_ref()));
            ExitCode::FAILURE
        }
    }
}

/// The cluster to join. A server that has joined only looks for its peers there, so a systemd unit can keep the flag.
fn join(arguments: &Arguments) -> anyhow::Result<Option<Join>> {
    let is_known = arguments.data_dir.join("server-id").exists() || arguments.data_dir.join("identity").exists();
    if arguments.join.is_empty() || is_known {
        return Ok(None);
    }
    let text = match &arguments.token_file {
        Some(path) if path.as_os_str() == "-" => proto::saved_text::read(std::io::stdin(), JOIN_TOKEN_MAX_BYTES)
            .context("the join token cannot be read from standard input")?,
        Some(path) => std::fs::File::open(path)
            .and_then(|file| proto::saved_text::read(file, JOIN_TOKEN_MAX_BYTES))
            .with_context(|| format!("the join token in {} cannot be read", path.display()))?,
        None => std::env::var("WHERRY_TOKEN").map_err(|_| {
            anyhow::anyhow!(
                "no join token was given; create a token with `ctl token create server`, then pass it with \
                 --token-file or WHERRY_TOKEN"
            )
        })?,
    };
    let token = JoinToken::read(&text, TokenKind::Server)?;
    let servers = arguments.join.iter().map(|server| with_port(server, AGENTS_PORT)).collect();
    Ok(Some(Join { servers, token }))
}

async fn run(arguments: Arguments) -> anyhow::Result<()> {
    if let Some(preparation) = &arguments.preparation {
        restore::run(preparation, &arguments.data_dir, &arguments.seal_key)?
            .iter()
            .for_each(|note| eprintln!("{note}"));
        return Ok(());
    }
    let join = join(&arguments)?;
    let (usual, data_dir) = (SnapshotRule::default(), arguments.data_dir.clone());
    let after_bytes = arguments.snapshot_after_bytes.map_or(usual.after_bytes, NonZeroU64::get);
    let config = ServerConfig {
        api_socket: arguments.run_dir.join("api.sock"),
        agents_socket: arguments.run_dir.join("agents.sock"),
        data_dir: arguments.data_dir,
        seal_key: arguments.seal_key,
        bootstrap: arguments.bootstrap,
        join,
        dev: false,
        range: arguments.range,
        used: proto::host_routes::used()?,
        tcp: tcp(arguments.listen, arguments.advertise, arguments.tls_name)?,
        snapshots: SnapshotRule { after_bytes, ..usual },
    };
    let mut terminate = signal(SignalKind::terminate())?;
    // Handle signals during startup too: joining a cluster can wait indefinitely.
    let mut server = tokio::select! {
        started = start(config) => started?,
        _ = terminate.recv() => return Ok(()),
        interrupted = tokio::signal::ctrl_c() => return Ok(interrupted?),
    };
    server.look_for_servers(arguments.join.iter().map(|server| with_port(server, AGENTS_PORT)).collect());
    if let Some(file) = arguments.metrics_file {
        server.write_metrics(file);
    }
    // Only the unit raises the limit on locked memory far enough.
    if std::env::var_os("NOTIFY_SOCKET").is_some() {
        server.lock_pages();
    }
    sd_notify::notify(&[NotifyState::Ready])?;
    tokio::select! {
        error = server.lost() => {
            // A fenced server must not be told to restart.
            return Err(crate::servers::fenced(&data_dir).map_or_else(|| error.into(), anyhow::Error::msg));
        }
        () = feed_watchdog(&server) => {}
        _ = terminate.recv() => {}
        interrupted = tokio::signal::ctrl_c() => interrupted?,
    }
    sd_notify::notify(&[NotifyState::Stopping])?;
    server.shutdown().await;
    Ok(())
}

/// Pings the systemd watchdog, if enabled, as long as the Raft core responds. A hung fsync stops the pings.
async fn feed_watchdog(server: &RunningServer) {
    let Some(limit) = sd_notify::watchdog_enabled() else { return std::future::pending().await };
    loop {
        if server.answers().await
            && let Err(error) = sd_notify::notify(&[NotifyState::Watchdog])
        {
            tracing::warn!(%error, "cannot notify the service manager");
        }
        tokio::time::sleep(limit / 3).await;
    }
}
