//! Starts this host's server and agent, as systemd units or as plain processes. Shared by the host commands.

use crate::args::HostArgs;
use crate::client::Client;
use crate::dev::checks;
use crate::exit::{Exit, Failure};
use crate::host::layout::{AgentOptions, Layout, Role, ServerLocation};
use crate::host::processes::{self, StartedProgram};
use crate::host::{agent_files, saved_flags, units};
use crate::session::Session;
use proto::states::NodeState;
use proto::v1;
use std::fs::OpenOptions;
use std::io::Write;
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) const READY_WITHIN: Duration = Duration::from_secs(60);

const TOKEN_FILE: &str = "join-token";

/// How a host's programs are run.
pub(super) enum Mode {
    /// As systemd units.
    Units,
    /// As plain processes, with these paths.
    Processes(Layout),
}

impl Mode {
    pub(super) fn layout(&self) -> Layout {
        match self {
            Mode::Units => Layout::of_system(),
            Mode::Processes(layout) => layout.clone(),
        }
    }
}

pub(super) fn mode(session: &Session, dir: Option<&Path>) -> Mode {
    match dir {
        Some(dir) => Mode::Processes(Layout::below(&session.dir.join(dir))),
        None if Path::new(units::MANAGER).is_dir() => Mode::Units,
        None => Mode::Processes(Layout::of_system()),
    }
}

pub(super) fn agent_options(args: &HostArgs) -> AgentOptions {
    AgentOptions {
        docker: args.docker.clone(),
        name: args.name.clone(),
        advertise_ip: args.advertise_ip,
        encrypt: args.encrypt,
        wireguard_port: args.wireguard_port,
        allow: args.allow.iter().map(|permission| permission.word().to_owned()).collect(),
        deny: args.deny.iter().map(|permission| permission.word().to_owned()).collect(),
        labels: args.labels.iter().map(|(key, value)| format!("{key}={value}")).collect(),
    }
}

/// The flags for the agent, with those of earlier runs. Ends an agent process that has others, so that it is started anew.
pub(super) async fn agent_flags(layout: &Layout, args: &HostArgs) -> Result<AgentOptions, Failure> {
    let earlier = saved_flags::read(layout);
    let kept = earlier.clone().filter(|_| !args.reset_flags).unwrap_or_default();
    let flags = saved_flags::merged(agent_options(args), kept, processes::running(layout, Role::Agent).is_some());
    if earlier.as_ref() != Some(&flags) {
        processes::end(layout, Role::Agent).await?;
        saved_flags::write(layout, &flags)
            .map_err(|e| Failure::refused(format!("cannot write to {}: {e}", layout.agent.display())))?;
    }
    Ok(flags)
}

pub(super) async fn check(args: &HostArgs) -> Result<(), Failure> {
    checks::root("a host's agent", "run it with sudo, or as root")?;
    checks::network()?;
    checks::docker(args.docker.as_deref().unwrap_or(checks::DOCKER_DEFAULT)).await
}

/// Starts a server and its agent, and waits for their node. The server joins `servers`, or makes a cluster if there are
/// none. Returns the program file.
pub(super) async fn start_both(
    session: &mut Session,
    host: &HostArgs,
    listen: IpAddr,
    servers: &[String],
    token: Option<&str>,
) -> Result<PathBuf, Failure> {
    let (location, words) = (ServerLocation::Here, agent_options(host));
    let Mode::Processes(layout) = mode(session, host.dir.as_deref()) else {
        let program = installed()?;
        processes::write(&units::files(Some(listen), &location, &words, None))?;
        if !servers.is_empty() {
            processes::write(&units::server_join_files(servers, token))?;
        }
        processes::enable(&units::units(&[Role::Server, Role::Agent]))?;
        wait_ready(&Layout::of_system()).await?;
        return Ok(program);
    };
    let program = processes::program()?;
    processes::make_dirs(&layout)?;
    let words = agent_flags(&layout, host).await?;
    let mut server = if servers.is_empty() {
        layout.server_words(Some(listen))
    } else {
        layout.joining_server_words(listen, servers)
    };
    server
        .extend(words.server_address(listen).into_iter().flat_map(|ip| ["--advertise".into(), ip.to_string().into()]));
    if let Some(token) = token {
        server.extend(["--token-file".into(), save_token(&layout.run, token)?.into()]);
    }
    let begun = processes::begin(&layout, Role::Server, &program, &server).await?;
    report_start(session, "server", &begun, &layout, Role::Server);
    let mut started = vec![(Role::Server, begun)];
    let answers = async || Client::connect(&layout.api_socket()).await.map(drop).map_err(|e| e.to_string());
    let answered = processes::until(&layout, &mut started, READY_WITHIN, "waiting for the server", answers).await;
    // The server has read it, if there was one.
    let _ = std::fs::remove_file(layout.run.join(TOKEN_FILE));
    answered?;
    let begun = processes::begin(&layout, Role::Agent, &program, &layout.agent_words(&location, &words)).await?;
    report_start(session, "agent", &begun, &layout, Role::Agent);
    // The server may still end: it binds its socket before it opens its log.
    started.push((Role::Agent, begun));
    let ready = async || own_node_ready(&layout).await;
    processes::until(&layout, &mut started, READY_WITHIN, "waiting for the node", ready).await?;
    Ok(program)
}

async fn own_node_ready(layout: &Layout) -> Result<(), String> {
    // No node is ready before it is adopted.
    let adoption = Client::connect(&layout.api_socket()).await.map_err(|e| e.to_string())?.adoption().await;
    if adoption.is_ok_and(|a| !a.waiting.is_empty() || a.paused && agent_files::assignments(layout).is_none()) {
        return Ok(());
    }
    let client = Client::of_ready_node(&layout.api_socket()).await?;
    let (nodes, id) =
        (client.snapshot("", 0).await.map_err(|e| e.to_string())?.nodes, processes::id(layout, Role::Agent));
    let is_own = |info: &v1::NodeInfo| Some(&info.id) == id.as_ref() && !info.engine_version.is_empty();
    let own = nodes.iter().find(|node| node.info.as_ref().is_some_and(is_own)).ok_or("its node has not joined yet")?;
    if own.state() == Some(NodeState::Down) { Err(own.reason.clone()) } else { Ok(()) }
}

/// The command that reaches the server of this host. With `--dir` nothing is installed, and the socket is elsewhere.
pub(super) fn local_ctl(host: &HostArgs, layout: &Layout) -> String {
    match (&host.dir, processes::program()) {
        (Some(_), Ok(program)) => format!("{} --socket {}", called(&program), layout.api_socket().display()),
        _ => "ctl".to_owned(),
    }
}

pub(super) fn save_token(dir: &Path, token: &str) -> Result<PathBuf, Failure> {
    let path = dir.join(TOKEN_FILE);
    let opened = OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(&path);
    opened
        .and_then(|mut file| file.write_all(token.as_bytes()))
        .map_err(|e| Failure::refused(format!("cannot write the join token to {}: {e}", path.display())))?;
    Ok(path)
}

/// Finds the `wherry` binary, and runs the installer if this is an unpacked tarball or the units are missing.
pub(super) fn installed() -> Result<PathBuf, Failure> {
    let program = processes::program()?;
    let is_unpacked = program.with_file_name("install").is_file();
    if is_unpacked || !Path::new(units::SERVER_UNIT).is_file() {
        processes::install(&program)?;
    }
    Ok(program)
}

pub(super) fn report_start(session: &mut Session, what: &str, begun: &StartedProgram, layout: &Layout, role: Role) {
    let words = match begun {
        StartedProgram::Started(child) => {
            format!("{what}: process {}, data {}", child.id(), layout.data_dir(role).display())
        }
        StartedProgram::Runs => format!("{what}: runs already"),
    };
    session.terminal.say(&words);
}

/// Waits until the node of the systemd-managed agent is ready.
async fn wait_ready(layout: &Layout) -> Result<(), Failure> {
    let end = tokio::time::Instant::now() + READY_WITHIN;
    loop {
        let Err(why) = own_node_ready(layout).await else { return Ok(()) };
        if tokio::time::Instant::now() >= end {
            return Err(Failure::new(
                Exit::TimedOut,
                format!("no node is ready after {} s: {why}", READY_WITHIN.as_secs()),
            )
            .hint("see `journalctl -u wherry-server -u wherry-agent`"));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

pub(super) fn default_address(given: Option<IpAddr>) -> Result<IpAddr, Failure> {
    // A reserved documentation address (RFC 5737), so the default route applies.
    own_address(given, "192.0.2.1:9")
}

/// The address that was `given`, or else this host's on the route `towards` an address. Sends no packet.
pub(super) fn own_address(given: Option<IpAddr>, towards: &str) -> Result<IpAddr, Failure> {
    let routed = || {
        let socket = UdpSocket::bind(("0.0.0.0", 0)).ok()?;
        socket.connect(towards).ok()?;
        Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_loopback() && !ip.is_unspecified())
    };
    given.or_else(routed).ok_or_else(|| {
        Failure::refused("cannot determine this host's address: there is no default route")
            .hint("set it with --listen IP")
    })
}

/// The program path for the join command, as it was typed here: the next host probably has the same layout.
pub(super) fn called(program: &Path) -> String {
    let word = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
    match word.file_name() {
        Some(name) if name == "wherry" => word.display().to_string(),
        _ => program.display().to_string(),
    }
}
