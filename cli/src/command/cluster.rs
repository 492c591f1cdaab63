//! `ctl cluster init` creates a cluster on this host; `ctl cluster join` adds this host to one.
//!
//! Only the join command goes to stdout. Running either again starts what is stopped and upgrades to this executable,
//! while containers keep running.

use std::fs::OpenOptions;
use std::io::Write;
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use proto::join_token::TokenKind;
use proto::peer::{AGENTS_PORT, StoredIdentity, with_port};
use proto::states::NodeState;
use proto::v1;

use super::restore;
use crate::args::{ClusterInitArgs, ClusterJoinArgs, ClusterSettingsArgs, HostArgs};
use crate::client::Client;
use crate::dev::checks;
use crate::exit::{Exit, Failure};
use crate::host::layout::{AgentOptions, Layout, Role, ServerLocation, next_line};
use crate::host::processes::{self, StartedProgram};
use crate::host::{agent_files, saved_flags, units};
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::token_text;

const READY_WITHIN: Duration = Duration::from_secs(60);
const TOKEN_VALID: Duration = Duration::from_secs(3_600);
const TOKEN_FILE: &str = "join-token";
/// In the server's directory: `join` started this server, and does again without a token.
const JOINED_AS_SERVER: &str = "joined-as-server";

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

fn told(args: &HostArgs) -> AgentOptions {
    AgentOptions {
        docker: args.docker.clone(),
        name: args.name.clone(),
        advertise_ip: args.advertise_ip,
        encrypt: args.encrypt,
        wireguard_port: args.wireguard_port,
        allow: args.allow.iter().map(|permission| permission.word().to_owned()).collect(),
        labels: args.labels.iter().map(|(key, value)| format!("{key}={value}")).collect(),
    }
}

/// The flags for the agent, with those of earlier runs. Ends an agent process that has others, so that it is started anew.
async fn agent_flags(layout: &Layout, args: &HostArgs) -> Result<AgentOptions, Failure> {
    let earlier = saved_flags::read(layout);
    let kept = earlier.clone().filter(|_| !args.reset_flags).unwrap_or_default();
    let flags = saved_flags::merged(told(args), kept, processes::running(layout, Role::Agent).is_some());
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

pub async fn init(session: &mut Session, args: &ClusterInitArgs) -> Result<Exit, Failure> {
    check(&args.host).await?;
    let mode = mode(session, args.host.dir.as_deref());
    let layout = mode.layout();
    if args.adopt && restore::lacks_server(&layout).await {
        restore::rebuild(session, &mode).await?;
    }
    let is_node = agent_identity(&layout).is_some() || agent_files::assignments(&layout).is_some();
    let is_only_node = processes::id(&layout, Role::Server).is_none() && is_node;
    if is_only_node || layout.server.join(JOINED_AS_SERVER).exists() {
        let again = format!("`wherry cluster join SERVER{}` starts or upgrades it", dir_flag(&args.host));
        let failure = has_joined("a cluster", &args.host).hint(again);
        return Err(if is_only_node { restore::offer(&layout, failure) } else { failure });
    }
    let listen = default_address(args.listen)?;
    let program = start_both(session, &args.host, listen, &[], None).await?;
    let client = Client::connect(&layout.api_socket()).await?;
    let missing = client.adoption().await.ok().filter(|adoption| adoption.paused).map(|adoption| adoption.missing);
    let nodes = args.uses.max(missing.as_ref().map_or(0, |nodes| u32::try_from(nodes.len()).unwrap_or(0)));
    let (kind, uses) = args.servers.map_or(("agent", nodes), |servers| ("server", servers - 1));
    let made = client
        .create_token(v1::CreateTokenRequest {
            kind: kind.to_owned(),
            uses,
            valid_ms: u64::try_from(TOKEN_VALID.as_millis()).unwrap_or(u64::MAX),
            ..v1::CreateTokenRequest::default()
        })
        .await?;
    if made.address.is_empty() {
        return Err(Failure::refused("other hosts cannot join: the server here was started without --listen")
            .hint("stop it, and run `ctl cluster init` again; its data and containers stay"));
    }
    let ctl = local_ctl(&args.host, &layout);
    if let Some(missing) = missing {
        let first =
            if missing.is_empty() { String::new() } else { format!("join {} again, then ", missing.join(", ")) };
        session.terminal.say(&format!("next: {first}run `{ctl} cluster adopt`"));
    }
    let times = if uses == 1 { "once".to_owned() } else { format!("{uses} times") };
    let note =
        format!("the next host pastes this line, {times}, within the hour; `{ctl} token create {kind}` makes more");
    session.terminal.say(&paint(DIM, &note));
    let dir = args.host.dir.as_ref().map(|dir| dir.display().to_string());
    session.terminal.line(&next_line(&called(&program), &made.address, &made.token, dir.as_deref()))?;
    Ok(Exit::Done)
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
    let (location, words) = (ServerLocation::Here, told(host));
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
    tell(session, "server", &begun, &layout, Role::Server);
    let mut started = vec![(Role::Server, begun)];
    let answers = async || Client::connect(&layout.api_socket()).await.map(drop).map_err(|e| e.to_string());
    let answered = processes::until(&layout, &mut started, READY_WITHIN, "waiting for the server", answers).await;
    // The server has read it, if there was one.
    let _ = std::fs::remove_file(layout.run.join(TOKEN_FILE));
    answered?;
    let begun = processes::begin(&layout, Role::Agent, &program, &layout.agent_words(&location, &words)).await?;
    tell(session, "agent", &begun, &layout, Role::Agent);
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

fn agent_identity(layout: &Layout) -> Option<StoredIdentity> {
    StoredIdentity::read(&std::fs::read(layout.agent.join("identity.json")).ok()?).ok()
}

fn has_joined(what: &str, host: &HostArgs) -> Failure {
    Failure::refused(format!("this host has already joined {what}"))
        .hint(format!("`wherry cluster leave{}` takes it out", dir_flag(host)))
}

fn dir_flag(host: &HostArgs) -> String {
    host.dir.as_ref().map(|dir| format!(" --dir {}", dir.display())).unwrap_or_default()
}

/// The command that reaches the server of this host. With `--dir` nothing is installed, and the socket is elsewhere.
pub(super) fn local_ctl(host: &HostArgs, layout: &Layout) -> String {
    match (&host.dir, processes::program()) {
        (Some(_), Ok(program)) => format!("{} --socket {}", called(&program), layout.api_socket().display()),
        _ => "ctl".to_owned(),
    }
}

pub async fn settings(session: &mut Session, args: &ClusterSettingsArgs) -> Result<Exit, Failure> {
    let lost_after_ms = args.lost_after.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    let settings = session.client().await?.configure(lost_after_ms, args.auto_rebalance).await?;
    session.terminal.line(&format!("lost-after      {}", proto::duration::age(settings.lost_after_ms)))?;
    session.terminal.line(&format!("auto-rebalance  {}", settings.auto_rebalance))?;
    Ok(Exit::Done)
}

pub async fn join(session: &mut Session, args: &ClusterJoinArgs) -> Result<Exit, Failure> {
    check(&args.host).await?;
    let servers: Vec<String> = args.servers.iter().map(|server| with_port(server, AGENTS_PORT)).collect();
    let given = token_text::read_one_of(session, args.token_file.as_deref(), TokenKind::Agent, TokenKind::Server)?;
    let (given, token) = given.map(|given| (given.token, given.text)).unzip();
    let mode = mode(session, args.host.dir.as_deref());
    let layout = mode.layout();
    let cluster = agent_identity(&layout).and_then(|identity| identity.cluster().ok());
    if given.as_ref().zip(cluster).is_some_and(|(token, cluster)| token.cluster != cluster) {
        return Err(has_joined("another cluster", &args.host)
            .hint("if that one has lost all servers, `wherry cluster init --adopt` here keeps what runs"));
    }
    if args.reset_server {
        restore::reset(session, &mode, given.as_ref()).await?;
    }
    let authority = agent_identity(&layout).and_then(|identity| identity.authority().ok());
    if given.as_ref().zip(authority).is_some_and(|(token, authority)| !token.pins(&authority)) {
        restore::forget_certificate(&layout)?;
    }
    // A server that was started by hand beside an agent of `join` is left alone.
    let has_server = processes::id(&layout, Role::Server).is_some() && layout.server.join(JOINED_AS_SERVER).exists();
    if has_server || given.as_ref().is_some_and(|token| token.kind == TokenKind::Server) {
        let is_own = |ip: &IpAddr| UdpSocket::bind((*ip, 0)).is_ok();
        let listen = own_address(args.listen.or(args.host.advertise_ip.map(IpAddr::V4).filter(is_own)), &servers[0])?;
        start_both(session, &args.host, listen, &servers, token.as_deref()).await?;
        std::fs::write(layout.server.join(JOINED_AS_SERVER), "")
            .map_err(|e| Failure::refused(format!("cannot write to {}: {e}", layout.server.display())))?;
        let ctl = local_ctl(&args.host, &layout);
        session.terminal.say(&format!("this host has joined as a node and a server; see `{ctl} get servers`"));
        return Ok(Exit::Done);
    }
    let (location, words) = (ServerLocation::To(servers), told(&args.host));
    match mode {
        Mode::Units => {
            installed()?;
            processes::write(&units::files(None, &location, &words, token.as_deref()))?;
            processes::enable(&units::units(&[Role::Agent]))?;
            session.terminal.say("the agent runs; `ctl get nodes` on a server's host shows it");
        }
        Mode::Processes(layout) => {
            let program = processes::program()?;
            processes::make_dirs(&layout)?;
            let identity = layout.agent.join("identity.json");
            if token.is_none() && !identity.exists() {
                return Err(Failure::usage("there is no join token, and this host has not joined the cluster yet")
                    .hint("paste the whole line, or name a file with --token-file"));
            }
            // A fresh token is how a revoked or removed node comes back. The agent reads it when it starts.
            let is_accepted = || {
                agent_identity(&layout).is_some_and(|own| given.as_ref().is_none_or(|token| token.id == own.token()))
            };
            let mut line = layout.agent_words(&location, &agent_flags(&layout, &args.host).await?);
            if !is_accepted() {
                processes::end(&layout, Role::Agent).await?;
            }
            if let Some(file) = token_file(session, args, &layout, token.as_deref())? {
                line.extend(["--token-file".into(), file.into()]);
            }
            let begun = processes::begin(&layout, Role::Agent, &program, &line).await?;
            tell(session, "agent", &begun, &layout, Role::Agent);
            let known = async || if is_accepted() { Ok(()) } else { Err("no server has accepted it".to_owned()) };
            processes::until(&layout, &mut [(Role::Agent, begun)], READY_WITHIN, "joining the cluster", known).await?;
            session.terminal.say("this host has joined; `ctl get nodes` on a server's host shows it");
        }
    }
    Ok(Exit::Done)
}

/// The token file to pass to the agent, which rereads it to pick up a new token. A token that is in no file is saved
/// in the agent's data directory with mode 0600.
fn token_file(
    session: &Session,
    args: &ClusterJoinArgs,
    layout: &Layout,
    token: Option<&str>,
) -> Result<Option<PathBuf>, Failure> {
    match (&args.token_file, token) {
        (Some(file), _) if file.as_os_str() != token_text::STDIN => Ok(Some(session.dir.join(file))),
        _ => token.map(|token| save_token(&layout.agent, token)).transpose(),
    }
}

fn save_token(dir: &Path, token: &str) -> Result<PathBuf, Failure> {
    let path = dir.join(TOKEN_FILE);
    let opened = OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(&path);
    opened
        .and_then(|mut file| file.write_all(token.as_bytes()))
        .map_err(|e| Failure::refused(format!("cannot write the join token to {}: {e}", path.display())))?;
    Ok(path)
}

/// Finds the `wherry` binary, and runs the installer if this is an unpacked tarball or the units are missing.
fn installed() -> Result<PathBuf, Failure> {
    let program = processes::program()?;
    let is_unpacked = program.with_file_name("install").is_file();
    if is_unpacked || !Path::new(units::SERVER_UNIT).is_file() {
        processes::install(&program)?;
    }
    Ok(program)
}

fn tell(session: &mut Session, what: &str, begun: &StartedProgram, layout: &Layout, role: Role) {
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
fn own_address(given: Option<IpAddr>, towards: &str) -> Result<IpAddr, Failure> {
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
fn called(program: &Path) -> String {
    let word = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
    match word.file_name() {
        Some(name) if name == "wherry" => word.display().to_string(),
        _ => program.display().to_string(),
    }
}
