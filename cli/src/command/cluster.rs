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
use proto::peer::{AGENTS_PORT, with_port};
use proto::v1;

use crate::args::{ClusterInitArgs, ClusterJoinArgs, HostArgs};
use crate::client::Client;
use crate::dev::checks;
use crate::exit::{Exit, Failure};
use crate::host::layout::{AgentOptions, Layout, Role, ServerLocation, next_line};
use crate::host::processes::{self, StartedProgram};
use crate::host::units;
use crate::output::style::{DIM, paint};
use crate::session::Session;
use crate::token_text;

const READY_WITHIN: Duration = Duration::from_secs(60);
const TOKEN_VALID: Duration = Duration::from_secs(3_600);

/// How a host's programs are run.
enum Mode {
    /// As systemd units.
    Units,
    /// As plain processes, with these paths.
    Processes(Layout),
}

fn mode(session: &Session, args: &HostArgs) -> Mode {
    match &args.dir {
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

async fn check(args: &HostArgs) -> Result<(), Failure> {
    checks::root("a host's agent", "run it with sudo, or as root")?;
    checks::network()?;
    checks::docker(args.docker.as_deref().unwrap_or(checks::DOCKER_DEFAULT)).await
}

pub async fn init(session: &mut Session, args: &ClusterInitArgs) -> Result<Exit, Failure> {
    check(&args.host).await?;
    let listen = match args.listen {
        Some(listen) => listen,
        None => outward().ok_or_else(|| {
            Failure::refused("cannot determine this host's address: there is no default route")
                .hint("set it with --listen IP")
        })?,
    };
    let (location, words) = (ServerLocation::Here, told(&args.host));
    let (socket, program) = match mode(session, &args.host) {
        Mode::Units => {
            let program = installed()?;
            processes::write(&units::files(Some(listen), &location, &words, None))?;
            processes::enable(&units::units(&[Role::Server, Role::Agent]))?;
            let socket = Layout::of_system().api_socket();
            wait_ready(&socket).await?;
            (socket, program)
        }
        Mode::Processes(layout) => {
            let program = processes::program()?;
            processes::make_dirs(&layout)?;
            let socket = layout.api_socket();
            let server = layout.server_words(Some(listen));
            let mut begun = processes::begin(&layout, Role::Server, &program, &server).await?;
            tell(session, "server", &begun, &layout, Role::Server);
            let answers = async || Client::connect(&socket).await.map(drop).map_err(|e| e.to_string());
            processes::until(&layout, Role::Server, &mut begun, READY_WITHIN, "waiting for the server", answers)
                .await?;
            let agent = layout.agent_words(&location, &words);
            let mut begun = processes::begin(&layout, Role::Agent, &program, &agent).await?;
            tell(session, "agent", &begun, &layout, Role::Agent);
            let ready = async || Client::of_ready_node(&socket).await.map(drop);
            processes::until(&layout, Role::Agent, &mut begun, READY_WITHIN, "waiting for the node", ready).await?;
            (socket, program)
        }
    };
    let client = Client::connect(&socket).await?;
    let made = client
        .create_token(v1::CreateTokenRequest {
            kind: "agent".to_owned(),
            uses: args.uses,
            valid_ms: u64::try_from(TOKEN_VALID.as_millis()).unwrap_or(u64::MAX),
            ..v1::CreateTokenRequest::default()
        })
        .await?;
    if made.address.is_empty() {
        return Err(Failure::refused("other hosts cannot join: the server here was started without --listen")
            .hint("stop it, and run `ctl cluster init` again; its data and containers stay"));
    }
    let times = if args.uses == 1 { "once".to_owned() } else { format!("{} times", args.uses) };
    let note = format!("the next host pastes this line, {times}, within the hour; `ctl token create agent` makes more");
    session.terminal.say(&paint(DIM, &note));
    let dir = args.host.dir.as_ref().map(|dir| dir.display().to_string());
    session.terminal.line(&next_line(&called(&program), &made.address, &made.token, dir.as_deref()))?;
    Ok(Exit::Done)
}

pub async fn join(session: &mut Session, args: &ClusterJoinArgs) -> Result<Exit, Failure> {
    check(&args.host).await?;
    let servers: Vec<String> = args.servers.iter().map(|server| with_port(server, AGENTS_PORT)).collect();
    let token = token_text::read(session, args.token_file.as_deref(), TokenKind::Agent)?.map(|given| given.text);
    let (location, words) = (ServerLocation::To(servers), told(&args.host));
    match mode(session, &args.host) {
        Mode::Units => {
            installed()?;
            processes::write(&units::files(None, &location, &words, token.as_deref()))?;
            processes::enable(&units::units(&[Role::Agent]))?;
            session.terminal.say("the agent runs; `ctl get nodes` on the first host shows it");
        }
        Mode::Processes(layout) => {
            let program = processes::program()?;
            processes::make_dirs(&layout)?;
            let identity = layout.agent.join("identity.json");
            if token.is_none() && !identity.exists() {
                return Err(Failure::usage("there is no join token, and this host has not joined the cluster yet")
                    .hint("paste the whole line, or name a file with --token-file"));
            }
            let mut line = layout.agent_words(&location, &words);
            if let Some(file) = token_file(session, args, &layout, token.as_deref())? {
                line.extend(["--token-file".into(), file.into()]);
            }
            let mut begun = processes::begin(&layout, Role::Agent, &program, &line).await?;
            tell(session, "agent", &begun, &layout, Role::Agent);
            let known = async || if identity.exists() { Ok(()) } else { Err("no server has accepted it".to_owned()) };
            processes::until(&layout, Role::Agent, &mut begun, READY_WITHIN, "joining the cluster", known).await?;
            session.terminal.say("this host has joined; `ctl get nodes` on the first host shows it");
        }
    }
    Ok(Exit::Done)
}

/// The token file to pass to the agent, which rereads it to pick up a new token. A token from standard input is saved
/// in the agent's data directory with mode 0600.
fn token_file(
    session: &Session,
    args: &ClusterJoinArgs,
    layout: &Layout,
    token: Option<&str>,
) -> Result<Option<PathBuf>, Failure> {
    match (&args.token_file, token) {
        (Some(file), Some(text)) if file.as_os_str() == token_text::STDIN => {
            let path = layout.agent.join("join-token");
            let opened = OpenOptions::new().create(true).write(true).truncate(true).mode(0o600).open(&path);
            opened
                .and_then(|mut file| file.write_all(text.as_bytes()))
                .map_err(|e| Failure::refused(format!("cannot write the join token to {}: {e}", path.display())))?;
            Ok(Some(path))
        }
        (Some(file), _) => Ok(Some(session.dir.join(file))),
        (None, _) => Ok(None),
    }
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

/// Waits until the systemd-managed server at `socket` has a ready node.
async fn wait_ready(socket: &Path) -> Result<(), Failure> {
    let end = tokio::time::Instant::now() + READY_WITHIN;
    loop {
        let Err(why) = Client::of_ready_node(socket).await else { return Ok(()) };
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

/// The source address of this host's default route. Sends no packet.
fn outward() -> Option<IpAddr> {
    let socket = UdpSocket::bind(("0.0.0.0", 0)).ok()?;
    // A reserved documentation address (RFC 5737), so the default route applies.
    socket.connect(("192.0.2.1", 9)).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_loopback() && !ip.is_unspecified())
}

/// The program path for the join command, as it was typed here: the next host probably has the same layout.
fn called(program: &Path) -> String {
    let word = std::env::args_os().next().map(PathBuf::from).unwrap_or_default();
    match word.file_name() {
        Some(name) if name == "wherry" => word.display().to_string(),
        _ => program.display().to_string(),
    }
}
