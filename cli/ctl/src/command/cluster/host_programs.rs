//! Configures and starts this host's server and agent, and waits for them. Shared by the host commands.
//!
//! If a unit ends at once, its earlier configuration is put back, and nothing new stays enabled.

use std::ffi::OsString;
use std::net::{IpAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use proto::hint::CommandLine;
use proto::ranges::Cidr;
use proto::states::NodeState;
use proto::{command, v1};

use crate::args::HostArgs;
use crate::client::{CallError, Client, address_problem};
use crate::dev::checks;
use crate::exit::{Exit, Failure};
use crate::host::install::{Installation, check_order};
use crate::host::layout::{AgentOptions, Layout, Role, ServerLocation};
use crate::host::processes::{self, Launch};
use crate::host::supervisor::{Started, Supervisor};
use crate::host::survey::is_own;
use crate::host::units::UnitConfig;
use crate::host::{agent_files, files, restic, saved_flags, systemd};
use crate::session::Session;

pub(super) const READY_WITHIN: Duration = Duration::from_secs(60);
/// For each look at a server that is starting.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How long a server waits for others with new addresses. The same person may have to start those next.
const FOUND_WITHIN: Duration = Duration::from_secs(20);
/// The leader admits other hardware after 90 s, and the agent asks only every few seconds.
const HARDWARE_WITHIN: Duration = Duration::from_secs(110);

const TOKEN_FILE: &str = "join-token";

/// What a server is started with.
#[derive(Debug, Clone, Copy)]
pub(super) struct ServerPlan<'a> {
    pub(super) listen: IpAddr,
    /// The cluster to join; if empty, the server makes one.
    pub(super) servers: &'a [String],
    pub(super) token: Option<&'a str>,
    pub(super) range: Option<Cidr>,
}

pub fn supervisor(session: &Session, dir: Option<&Path>) -> Supervisor {
    Supervisor::of(dir.map(|dir| session.dir.join(dir)))
}

fn agent_options(args: &HostArgs) -> AgentOptions {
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

/// The flags for the agent, with those of earlier runs.
pub(super) fn agent_flags(host: &Supervisor, args: &HostArgs) -> Result<AgentOptions, Failure> {
    let mut kept = saved_flags::earlier(host)?.filter(|_| !args.reset_flags).unwrap_or_default();
    // It was this host's address, and is no longer.
    kept.advertise_ip.take_if(|ip| saved_flags::listen(host) == Some((*ip).into()) && !is_own((*ip).into()));
    let keeps_all = host.has_units || args.keep_flags || host.pid(Role::Agent).is_some();
    Ok(saved_flags::merged(agent_options(args), kept, keeps_all))
}

/// Without systemd: saves the flags, and ends an agent that has others, so that it is started anew.
pub(super) async fn save_flags(session: &mut Session, host: &Supervisor, flags: &AgentOptions) -> Result<(), Failure> {
    let earlier = saved_flags::earlier(host)?;
    if !host.has_units && earlier.as_ref() != Some(flags) {
        let earlier = earlier.unwrap_or_default();
        for (flag, had, has) in [("--allow", earlier.allow, &flags.allow), ("--label", earlier.labels, &flags.labels)] {
            let dropped = (has.is_empty() && !had.is_empty()).then(|| had.join(","));
            session.terminal.notes(dropped.map(|had| {
                format!(
                    "the agent no longer has {flag} {had}, because this command omitted it. To get \
                     it back, repeat the command with that flag"
                )
            }));
        }
        host.stop(Role::Agent).await?;
        saved_flags::write(&host.layout, flags)?;
    }
    Ok(())
}

pub(super) fn check_root() -> Result<(), Failure> {
    checks::root("a host's agent", "run the command with sudo, or as root")
}

/// This host, if it can run an agent.
pub(super) async fn checked_host(session: &Session, args: &HostArgs) -> Result<Supervisor, Failure> {
    check_root()?;
    checks::network()?;
    let host = supervisor(session, args.dir.as_deref()).with_configured_dirs()?;
    let of_units =
        saved_flags::earlier(&host)?.filter(|_| host.has_units && !args.reset_flags).and_then(|flags| flags.docker);
    checks::docker(args.docker.as_deref().or(of_units.as_deref()).unwrap_or(checks::DOCKER_DEFAULT)).await?;
    Ok(host)
}

/// Only on a new host: starting a member again must not wait for a package mirror.
pub(super) fn prepare_backups(session: &mut Session, host: &Supervisor) {
    if !agent_files::is_node(&host.layout) {
        restic::install(&mut session.terminal, host);
    }
}

/// Starts a server and its agent, and waits for their node.
pub(super) async fn start_both(
    session: &mut Session,
    host: &Supervisor,
    args: &HostArgs,
    plan: ServerPlan<'_>,
) -> Result<(), Failure> {
    let (layout, program) = (&host.layout, processes::program()?);
    processes::make_dirs(layout)?;
    prepare_backups(session, host);
    let flags = agent_flags(host, args)?;
    let change = UnitChange::begin(host, &program, |config| {
        config.set_server(plan.listen, &flags, plan.servers, plan.token);
        config.set_range(plan.range);
        config.set_agent(&ServerLocation::Here, &flags, None, args.reset_flags);
    })?;
    let server = Launch::new(server_words(host, &flags, plan)?);
    let steps = async {
        // A server reads `--join` only when it starts.
        if !plan.servers.is_empty() && server_address_problem(layout).await.is_some() {
            host.stop(Role::Server).await?;
        }
        let mut started = vec![start(session, host, Role::Server, &program, &server).await?];
        let answers = async || server_answers(layout).await;
        let answered = host.until(&mut session.terminal, &mut started, READY_WITHIN, answers).await;
        // The server has read it, if there was one.
        files::remove(&layout.run.join(TOKEN_FILE))?;
        answered?;
        save_flags(session, host, &flags).await?;
        saved_flags::write_listen(layout, plan.listen)?;
        let agent = Launch::new(layout.agent_words(&ServerLocation::Here, &flags));
        started.push(start(session, host, Role::Agent, &program, &agent).await?);
        until_node_ready(session, host, &mut started).await
    };
    let outcome = Box::pin(steps).await;
    change.end(&[Role::Server, Role::Agent], processes::id(layout, Role::Server).is_some(), outcome)
}

/// Adds the time for which the cluster keeps a node's directory on other hardware waiting.
fn with_hardware_wait(layout: &Layout, within: Duration) -> Duration {
    let waits = proto::machine_file::is_in_doubt(&layout.agent) && agent_files::refusal(layout).is_none();
    within + if waits { HARDWARE_WITHIN } else { Duration::ZERO }
}

/// Gives up early if only commands on other hosts can help.
async fn until_node_ready(
    session: &mut Session,
    host: &Supervisor,
    started: &mut [(Role, Started)],
) -> Result<(), Failure> {
    let (layout, begun, mut stuck) = (&host.layout, Instant::now(), None);
    let is_settled = async || {
        let outcome = own_node_ready(layout).await;
        if outcome.is_err() && begun.elapsed() >= FOUND_WITHIN {
            stuck = server_address_problem(layout).await;
        }
        if stuck.is_some() { Ok(()) } else { outcome }
    };
    host.until(&mut session.terminal, started, with_hardware_wait(layout, READY_WITHIN), is_settled).await?;
    let Some(v1::ServerProblem { message, remedy, .. }) = stuck else { return Ok(()) };
    Err(Failure::new(Exit::TimedOut, message)
        .hint(remedy)
        .hint("the server and the agent keep running here, so you do not have to repeat this command"))
}

/// What this host's server, if it runs, knows to be wrong with the servers' addresses.
pub async fn server_address_problem(layout: &Layout) -> Option<v1::ServerProblem> {
    address_problem(&impatient_client(layout).await.ok()?.stale_snapshot().await.ok()?.servers).cloned()
}

fn server_words(host: &Supervisor, flags: &AgentOptions, plan: ServerPlan<'_>) -> Result<Vec<OsString>, Failure> {
    let layout = &host.layout;
    let mut words = match plan.servers {
        [] => layout.server_words(Some(plan.listen)),
        servers => layout.joining_server_words(plan.listen, servers),
    };
    words.extend(
        flags.server_address(plan.listen).into_iter().flat_map(|ip| ["--advertise".into(), ip.to_string().into()]),
    );
    words.extend(plan.range.into_iter().flat_map(|range| ["--range".into(), range.to_string().into()]));
    if let Some(token) = plan.token.filter(|_| !host.has_units) {
        words.extend(["--token-file".into(), save_token(&layout.run, token)?.into()]);
    }
    Ok(words)
}

/// A new configuration of the units, and what was there before. Does nothing on a host without units.
pub(super) struct UnitChange {
    earlier: Option<UnitConfig>,
    were_running: Vec<Role>,
}

impl UnitChange {
    /// Installs the program and the units, and writes the configuration.
    pub(super) fn begin(
        host: &Supervisor,
        program: &Path,
        change: impl FnOnce(&mut UnitConfig),
    ) -> Result<UnitChange, Failure> {
        if !host.has_units {
            return Ok(UnitChange { earlier: None, were_running: Vec::new() });
        }
        let were_running =
            [Role::Server, Role::Agent].into_iter().filter(|role| systemd::state(*role).is_wanted).collect();
        if agent_files::is_node(&host.layout) {
            check_order(&host.layout.program, program)?;
        }
        Installation::of(&host.layout).install(program)?;
        let earlier = systemd::read_config()?;
        let mut config = earlier.clone();
        change(&mut config);
        systemd::write_config(&config)?;
        Ok(UnitChange { earlier: Some(earlier), were_running })
    }

    /// Enables the units, also if a member only has to wait longer for its cluster. Otherwise takes the change back.
    pub(super) fn end(self, roles: &[Role], is_member: bool, outcome: Result<(), Failure>) -> Result<(), Failure> {
        let Some(earlier) = self.earlier else { return outcome };
        let Some(failure) = outcome.clone().err().filter(|failure| failure.exit == Exit::Refused || !is_member) else {
            return roles.iter().try_for_each(|role| systemd::enable(*role)).and(outcome);
        };
        let roll_back = || {
            if self.were_running.is_empty() && !roles.iter().any(|role| systemd::state(*role).is_enabled) {
                systemd::disable_all()?;
            }
            roles.iter().rev().try_for_each(|role| systemd::stop(*role))?;
            systemd::write_config(&earlier)?;
            self.were_running.iter().try_for_each(|role| systemd::start(*role))
        };
        Err(match roll_back() {
            Ok(()) if self.were_running.is_empty() => failure.lines(["nothing was left running".to_owned()]),
            Ok(()) => failure.lines(["the systemd units were restarted with their previous configuration. The \
                 wherry binary was not rolled back"
                .to_owned()]),
            Err(second) => failure.lines([format!("the previous systemd setup could not be restored: {second}")]),
        })
    }
}

pub(super) async fn start(
    session: &mut Session,
    host: &Supervisor,
    role: Role,
    program: &Path,
    launch: &Launch,
) -> Result<(Role, Started), Failure> {
    let (started, data) = (host.start(role, program, launch).await?, host.layout.data_dir(role).display());
    session.terminal.say(&match &started {
        Started::Process(child) => format!("{}: process {}, data {data}", role.word(), child.id()),
        Started::Unit { .. } => format!("{}: unit {}, data {data}", role.word(), role.unit()),
        Started::Runs => format!("{}: already running", role.word()),
    });
    Ok((role, started))
}

/// A client for one look at this host's server.
pub(super) async fn impatient_client(layout: &Layout) -> Result<Client, String> {
    let mut client = Client::connect(&layout.api_socket()).await.map_err(|_| "the server is starting".to_owned())?;
    client.read_deadline = ANSWER_WITHIN;
    Ok(client)
}

/// A server binds its socket before it opens its log, and may still end then.
pub(super) async fn server_answers(layout: &Layout) -> Result<(), String> {
    impatient_client(layout).await?.stale_snapshot().await.map(drop).map_err(|_| "the server is starting".to_owned())
}

async fn own_node_ready(layout: &Layout) -> Result<(), String> {
    let client = impatient_client(layout).await?;
    let nodes = match client.snapshot("", 0).await {
        Ok(snapshot) => snapshot.nodes,
        Err(error @ CallError::NoQuorum { .. }) => {
            return Err(format!(
                "electing a leader needs a majority of the servers, but {error}; start the other servers"
            ));
        }
        Err(CallError::ServerAddress(problem)) => return Err(format!("{}; {}", problem.message, problem.remedy)),
        Err(error) => return Err(error.to_string()),
    };
    // No node is ready before it is adopted.
    if client
        .adoption()
        .await
        .is_ok_and(|a| !a.waiting.is_empty() || a.paused && agent_files::assignments(layout).is_none())
    {
        return Ok(());
    }
    // The node that the cluster lists may be another host's, of which this one is a copy.
    if proto::machine_file::is_in_doubt(&layout.agent) {
        let why = agent_files::refusal(layout);
        return Err(why.unwrap_or_else(|| "the cluster has not yet accepted this machine as its node".to_owned()));
    }
    // Until it has reached Docker, a node has not said what it allows and can do.
    let id = processes::id(layout, Role::Agent);
    let is_own = |info: &v1::NodeInfo| Some(&info.id) == id.as_ref() && !info.engine_version.is_empty();
    let own = nodes
        .iter()
        .find(|node| node.info.as_ref().is_some_and(is_own))
        .ok_or("this host's node has not joined yet")?;
    if own.state() == Some(NodeState::Down) {
        return Err(format!("this host's node is down: {}", own.reason));
    }
    Client::of_ready_node(&layout.api_socket()).await.map(drop)
}

/// The command that reaches the server of this host. With `--dir` nothing is installed, and the socket is elsewhere.
pub(super) fn local_ctl(host: &HostArgs, layout: &Layout) -> CommandLine {
    match (&host.dir, processes::program()) {
        (Some(_), Ok(program)) => command!("{} --socket {}", called(&program), layout.api_socket().display()),
        _ => command!("ctl"),
    }
}

pub(super) fn save_token(dir: &Path, token: &str) -> Result<PathBuf, Failure> {
    let path = dir.join(TOKEN_FILE);
    files::write(&path, token.as_bytes(), 0o600).map(|()| path)
}

/// The address for this host's server: the one that was `given`, the one that it had, or the one that leads `towards`.
pub(super) fn listen_address(
    host: &Supervisor,
    given: Option<IpAddr>,
    towards: Option<&str>,
) -> Result<IpAddr, Failure> {
    if let Some(foreign) = given.filter(|ip| !is_own(*ip)) {
        return Err(Failure::refused(format!("{foreign} is not an address of this host")).hint(
            "behind NAT, set --listen to the address that `ip address` shows, and --advertise-ip to \
                 the public address",
        ));
    }
    // A reserved documentation address (RFC 5737), so the default route applies.
    own_address(given.or_else(|| saved_flags::listen(host).filter(|ip| is_own(*ip))), towards.unwrap_or("192.0.2.1:9"))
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
            .hint("set the address with --listen IP")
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
