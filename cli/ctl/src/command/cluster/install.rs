//! `wherry cluster install` and `uninstall`: put the program and its units on this host, or take them off it.

use super::host_programs::{check_root, supervisor};
use crate::args::InstallArgs;
use crate::dev;
use crate::exit::{Exit, Failure, cannot};
use crate::host::install::Installation;
use crate::host::layout::Role;
use crate::host::supervisor::Supervisor;
use crate::host::{agent_files, processes, restic, systemd};
use crate::session::Session;

/// The installation, and unless that is only staged below `DESTDIR`, what runs it.
fn places(session: &Session, args: &InstallArgs) -> Result<(Installation, Option<Supervisor>), Failure> {
    if let Some(root) = session.env.get("DESTDIR").filter(|root| !root.is_empty() && args.dir.is_none()) {
        return Ok((Installation::staged_in(&session.dir.join(root)), None));
    }
    check_root()?;
    let host = supervisor(session, args.dir.as_deref()).with_configured_dirs()?;
    Ok((Installation::of(&host.layout), Some(host)))
}

pub fn install(session: &mut Session, args: &InstallArgs) -> Result<Exit, Failure> {
    let (installation, host) = places(session, args)?;
    installation.install(&processes::program()?)?;
    let is_node = host.as_ref().is_some_and(|host| agent_files::is_node(&host.layout));
    let runs = host.as_ref().is_some_and(|host| host.pid(Role::Agent).or(host.pid(Role::Server)).is_some());
    if let Some(host) = host.filter(|host| host.has_units) {
        let mut config = systemd::read_config()?;
        if is_node && !host.has_server() {
            config.forbid_server();
        }
        systemd::write_config(&config)?;
        restic::install(&mut session.terminal, &host);
    }
    session.terminal.line(&format!(
        "installed wherry {} as {}",
        proto::hello::VERSION,
        installation.program.display()
    ))?;
    if !installation.owns_ctl() {
        session.terminal.say("another program on this host is already named ctl; type `wherry` instead of `ctl`");
    }
    session.terminal.say(match (runs, is_node) {
        (true, _) => {
            "next: run `wherry cluster upgrade --local` to restart Wherry on this host; containers \
             are not restarted"
        }
        (false, true) => {
            "next: start Wherry with the same `wherry cluster init` or `wherry cluster join SERVER` command \
             that set up this host"
        }
        (false, false) => {
            "next: run `wherry cluster init` if this is your first host. Otherwise, run the `wherry cluster \
             join` command that the first host printed"
        }
    });
    Ok(Exit::Done)
}

pub async fn uninstall(session: &mut Session, args: &InstallArgs) -> Result<Exit, Failure> {
    let (installation, host) = places(session, args)?;
    if let Some(host) = &host {
        if host.has_units {
            systemd::disable_all()?;
        }
        for role in [Role::Agent, Role::Server] {
            processes::end(&host.layout, role).await?;
        }
        let agent = &host.layout.agent;
        if agent.is_dir() {
            dev::embedded().remove_dataplane(agent).await.map_err(cannot("remove the network rules of", agent))?;
        }
    }
    installation.remove()?;
    if host.is_some_and(|host| host.has_units) {
        systemd::reload()?;
    }
    session.terminal.line("uninstalled; no container, volume or data directory was removed")?;
    Ok(Exit::Done)
}
