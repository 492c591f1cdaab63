//! `wherry cluster upgrade --local`: replaces this host's programs by this executable, or with `--undo` by the one before.
//!
//! # Guarantees
//! The programs get the arguments that they had, and no container is touched. A server's state is saved first. If a
//! program does not come up, the old one is put back, unless that fails too. A run that was interrupted can be repeated.
//!
//! The agent goes first: a new server may raise the data format at once, and after that there is no easy way back.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::host_programs::{READY_WITHIN, check_root, impatient_client, supervisor};
use crate::args::ClusterUpgradeArgs;
use crate::client::Client;
use crate::dev::checks;
use crate::exit::{Exit, Failure, cannot};
use crate::host::files::{self, have_same_content};
use crate::host::install::{Installation, check_order, version_of};
use crate::host::layout::{Layout, Role};
use crate::host::processes::{self, Launch};
use crate::host::supervisor::Supervisor;
use crate::host::{agent_files, systemd};
use crate::session::Session;
use proto::states::ServerState;

/// A program counts as up once it has worked for this long.
const STEADY: Duration = Duration::from_secs(2);
/// Agents before 0.3.0 do not say whether they have a session. They count as up if they have not ended by then.
const SILENT_AGENT_RUNS: Duration = Duration::from_secs(5);

/// A program that is to be replaced.
struct Outdated {
    role: Role,
    launch: Launch,
    /// It was in touch with its cluster, so its successor must be too.
    was_connected: bool,
}

/// Whether Wherry is set up on this machine.
pub fn is_host(session: &Session, dir: Option<&Path>) -> bool {
    supervisor(session, dir).layout.log.is_dir()
}

/// Version 0.4.0 would never release commits that wait for a follower, nor remove a replication slot.
fn check_no_database(layout: &Layout) -> Result<(), Failure> {
    let set = agent_files::assignments(layout);
    let Some(task) = set.iter().flat_map(|set| set.tasks.values()).find(|task| task.sync.is_some()) else {
        return Ok(());
    };
    let service = &task.service;
    Err(Failure::refused(format!("cannot undo: {service} on this host uses `standby.sync` or `backup.wal`"))
        .hint("remove those keys and run `ctl apply` first; if the previous version supports them, use --force"))
}

pub async fn run(session: &mut Session, args: &ClusterUpgradeArgs) -> Result<Exit, Failure> {
    check_root()?;
    let host = supervisor(session, args.dir.as_deref()).with_configured_dirs()?;
    let (layout, installation) = (&host.layout, Installation::of(&host.layout));
    let roles = roles(&host)?;
    let lock = File::open(&layout.log).map_err(cannot("open", &layout.log))?;
    lock.try_lock().map_err(|_| Failure::refused("another upgrade is running on this host"))?;
    let new = if args.undo { layout.previous_program() } else { processes::program()? };
    if !new.is_file() {
        return Err(Failure::refused(format!("cannot undo: there is no previous wherry binary at {}", new.display())));
    }
    if args.undo && !args.force {
        check_no_database(layout)?;
    }
    // The installed file may be this very program, and be replaced by the old one on the way.
    let new = if is_this_program(&new) { format!("/proc/{}/exe", std::process::id()).into() } else { new };
    // It is only named `previous` once the upgrade has worked, so that a failure leaves `--undo` as it was.
    let replaced = layout.earlier.join("replaced/wherry");
    let (outdated, old) = survey(&host, &roles, &new).await;
    if let Some(old) = old {
        if !args.undo && !args.force {
            check_order(&old, &new)?;
        }
        files::copy_program(&old, &replaced)?;
    }
    if !args.undo {
        checks::network()?;
    }
    if outdated.iter().any(|program| program.role == Role::Server) && !args.no_backup && !args.undo {
        back_up(session, layout).await.inspect_err(|_| drop(files::remove(&replaced)))?;
    }
    install(&host, &installation, &new)?;
    let mut still_down = None;
    for (at, program) in outdated.iter().enumerate() {
        let Err(failure) = restart(session, &host, program).await else { continue };
        if !args.force {
            let failure = put_back(session, &host, &outdated[..=at], [&replaced, &new], args.undo, failure).await;
            let hint = "the earlier version may be unable to read the upgraded data. If so, repeat this \
             command with --force, then restore the pre-upgrade backup with `wherry server restore FILE`";
            return Err(if args.undo && program.role == Role::Server { failure.hint(hint) } else { failure });
        }
        session.terminal.say(&format!("warning: {failure}"));
        // With --undo that is expected of a server, until its backup is restored.
        still_down = still_down.or((!args.undo).then_some(program.role));
    }
    let version = version_of(&installation.program);
    keep_as_previous(layout, &replaced)?;
    if let Some(role) = still_down {
        return Err(Failure::refused(format!(
            "wherry {version} is installed, but its {} failed to start",
            role.word()
        )));
    }
    let stopped = [Role::Agent, Role::Server].into_iter().filter(|role| !roles.contains(role));
    let stopped = stopped.filter(|role| processes::id(layout, *role).is_some());
    session.terminal.notes(
        stopped.map(|role| format!("the {} was not running before the upgrade, so it was not started", role.word())),
    );
    let how = if outdated.is_empty() { "already" } else { "now" };
    session.terminal.line(&format!("this host {how} has wherry {version}, in {}", installation.program.display()))?;
    Ok(Exit::Done)
}

/// The programs that this host runs, the agent first.
fn roles(host: &Supervisor) -> Result<Vec<Role>, Failure> {
    let is_meant_to_run = |role: &Role| match host.has_units.then(|| systemd::state(*role)) {
        Some(unit) => unit.is_wanted || unit.is_enabled && processes::id(&host.layout, *role).is_some(),
        None => host.pid(*role).is_some(),
    };
    let roles = Vec::from_iter([Role::Agent, Role::Server].into_iter().filter(is_meant_to_run));
    match roles.is_empty() {
        false => Ok(roles),
        true if agent_files::is_node(&host.layout) => Err(Failure::refused("Wherry is not running on this host").hint(
            "start Wherry with the same `wherry cluster init` or `wherry cluster join` command that \
                 set up this host",
        )),
        true => Err(Failure::refused("this machine is not a host of a cluster").hint(
            "run this command on a host of the cluster; if the host was set up with --dir, specify \
                 the same directory",
        )),
    }
}

/// The programs that do not run `new`, and the file that they run instead.
async fn survey(host: &Supervisor, roles: &[Role], new: &Path) -> (Vec<Outdated>, Option<PathBuf>) {
    let differs = |file: &PathBuf| file.exists() && !have_same_content(file, new);
    let (mut outdated, mut old) = (Vec::new(), Some(host.layout.program.clone()).filter(differs));
    for role in roles.iter().copied() {
        let (pid, running) = (host.pid(role), host.executable(role));
        if pid.is_none() || running.as_ref().is_some_and(differs) {
            let is_connected = match role {
                Role::Agent => agent_files::session(&host.layout).is_none_or(|session| session.is_ok()),
                Role::Server => server_is_ready(&host.layout).await.is_ok(),
            };
            let launch = pid.map(Launch::of).unwrap_or_default();
            outdated.push(Outdated { role, launch, was_connected: pid.is_some() && is_connected });
            old = running.or(old);
        }
    }
    (outdated, old)
}

async fn back_up(session: &mut Session, layout: &Layout) -> Result<(), Failure> {
    let client = Client::connect(&layout.api_socket()).await.map_err(Failure::from);
    let file = super::upgrade_backup::save(client, &layout.log).await?;
    session.terminal.say(&format!("saved the cluster's state in {}", file.display()));
    Ok(())
}

fn install(host: &Supervisor, installation: &Installation, program: &Path) -> Result<(), Failure> {
    installation.replace(program)?;
    if !host.has_units {
        return Ok(());
    }
    let mut config = systemd::read_config()?;
    if !host.has_server() {
        config.forbid_server();
    }
    systemd::write_config(&config)
}

async fn restart(session: &mut Session, host: &Supervisor, program: &Outdated) -> Result<(), Failure> {
    let (layout, role) = (&host.layout, program.role);
    session.terminal.say(&format!("restarting the {}", role.word()));
    let mut started = [(role, host.start(role, &layout.program, &program.launch).await?)];
    let (begun, mut works_since) = (Instant::now(), None);
    let is_up = async || {
        let works = match (role, agent_files::session(layout)) {
            (Role::Agent, Some(session)) if program.was_connected => session,
            (Role::Agent, Some(_)) => Ok(()),
            (Role::Agent, None) if begun.elapsed() >= SILENT_AGENT_RUNS && !is_this_program(&layout.program) => Ok(()),
            (Role::Agent, None) => Err("the agent is starting".to_owned()),
            (Role::Server, _) if program.was_connected => server_is_ready(layout).await,
            (Role::Server, _) => super::host_programs::server_answers(layout).await,
        };
        works_since = works.is_ok().then(|| works_since.unwrap_or_else(Instant::now));
        works?;
        let is_steady = works_since.is_some_and(|since| since.elapsed() >= STEADY);
        is_steady.then_some(()).ok_or_else(|| format!("the {} is starting", role.word()))
    };
    host.until(&mut session.terminal, &mut started, READY_WITHIN, is_up).await
}

fn is_this_program(file: &Path) -> bool {
    have_same_content(file, "/proc/self/exe".as_ref())
}

/// The cluster has a leader, and this host's server has caught up with it.
async fn server_is_ready(layout: &Layout) -> Result<(), String> {
    let servers = impatient_client(layout).await?.snapshot("", 0).await.map_err(|error| error.to_string())?.servers;
    let id = processes::id(layout, Role::Server);
    match servers.iter().find(|server| Some(&server.id) == id.as_ref()).map(|server| server.state.as_str()) {
        Some(state) if state == ServerState::Ready.as_str() => Ok(()),
        state => Err(format!("the server is {}", state.unwrap_or("not listed as a member of the cluster yet"))),
    }
}

/// Returns the failure to report.
async fn put_back(
    session: &mut Session,
    host: &Supervisor,
    touched: &[Outdated],
    [old, new]: [&Path; 2],
    is_undo: bool,
    failure: Failure,
) -> Failure {
    let Failure { message, detail, hints, .. } = failure;
    let (wanted, former) = if is_undo { ("earlier", "upgraded") } else { ("new", "old") };
    let with_cause =
        |exit, outcome: &str| Failure { detail, hints, ..Failure::new(exit, format!("{outcome} ({message})")) };
    if !old.is_file() {
        return with_cause(Exit::Refused, &format!("the {wanted} version failed to start"));
    }
    session.terminal.say(&format!("the {wanted} version failed to start; restoring the {former} version"));
    let Err(of_old) = switch_to(session, host, touched, old).await else {
        let _ = discard(old);
        return with_cause(
            Exit::RolledBack,
            &format!("this host is running the {former} version again, because the {wanted} version failed to start"),
        );
    };
    // A new server that ran even for a moment may have raised the data format. Then only it can open the data.
    session.terminal.say(&format!("the {former} version also failed to start; trying the {wanted} version again"));
    let again = switch_to(session, host, touched, new).await;
    let _ = keep_as_previous(&host.layout, old);
    let outcome = match again {
        Ok(()) => format!("this host is running the {wanted} version now, but the first attempt to start it failed"),
        Err(_) => {
            format!(
                "neither version starts, but containers keep running. The {wanted} version stays installed, \
                 although it failed"
            )
        }
    };
    with_cause(Exit::Refused, &outcome)
        .lines([format!("going back to the {former} version also failed ({of_old})")])
        .hint("check this host with `wherry doctor --local`")
}

async fn switch_to(session: &mut Session, host: &Supervisor, touched: &[Outdated], file: &Path) -> Result<(), Failure> {
    install(host, &Installation::of(&host.layout), file)?;
    // The server first, since the agent needs it. If that fails, the agent is left as it is.
    for program in touched.iter().rev() {
        restart(session, host, program).await?;
    }
    Ok(())
}

fn keep_as_previous(layout: &Layout, replaced: &Path) -> Result<(), Failure> {
    if replaced.is_file() {
        files::copy_program(replaced, &layout.previous_program())?;
    }
    discard(replaced)
}

fn discard(program: &Path) -> Result<(), Failure> {
    files::remove(program)?;
    program.parent().into_iter().for_each(|dir| drop(std::fs::remove_dir(dir)));
    Ok(())
}
