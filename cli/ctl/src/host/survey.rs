//! Finds out what this host has of Wherry, and whether it is fit for it. Changes nothing.

use std::path::PathBuf;

use proto::command;
use proto::finding::{Finding, Level};
use proto::hint::CommandLine;
use proto::host_plan::HostPlan;

use super::files::have_same_content;
use super::install::version_of;
use super::layout::{JOINED_AS_SERVER, Role};
use super::supervisor::Supervisor;
use super::{agent_files, processes, saved_flags};
use crate::args::HostSelection;
use crate::dev::{checks, embedded};
use crate::exit::Failure;
use crate::host_report::HostReport;
use crate::time::now_ms;

pub async fn report(host: &Supervisor, asked: &HostSelection) -> Result<HostReport, Failure> {
    let layout = &host.layout;
    let node = processes::id(layout, Role::Agent).filter(|_| agent_files::is_node(layout));
    let server = processes::id(layout, Role::Server);
    let earlier = saved_flags::earlier(host)?.unwrap_or_default();
    let plan = HostPlan {
        is_server: asked.server || server.is_some(),
        is_set_up: node.is_some() || server.is_some(),
        is_hurried: false,
        data_dir: &layout.agent,
        wireguard_port: asked.wireguard_port.or(earlier.wireguard_port),
    };
    let docker = asked.docker.as_deref().or(earlier.docker.as_deref()).unwrap_or(checks::DOCKER_DEFAULT);
    let mut findings = embedded().check_host(docker, &plan).await;
    let start = start_command(host, asked, server.is_some());
    if let Some(finding) = findings.iter_mut().find(|finding| finding.is_about_boot()).filter(|_| plan.is_set_up) {
        finding.remedy = format!("have your init system run `{start}` at each boot");
    }
    let listen = saved_flags::listen(host);
    if let Some(gone) = listen.filter(|ip| server.is_some() && !is_own(*ip)) {
        let message = format!("the server listens on {gone}, which is no longer an address of this host");
        findings.push(
            Finding::new("server", Level::Warning, message)
                .remedy(format!("run `{start} --listen IP` with this host's current address")),
        );
    }
    let reconnect = reconnect_remedy(server.is_some(), &dir_flag(host, asked));
    let running = [(Role::Agent, &node), (Role::Server, &server)].map(|(role, id)| {
        let executable = host.executable(role);
        findings.extend(id.as_ref().map(|_| of_program(host, role, executable.is_some(), &start, &reconnect)));
        executable
    });
    let running: Vec<PathBuf> = running.into_iter().flatten().collect();
    let in_use = running.first().and_then(|link| std::fs::read_link(link).ok()).filter(|path| path.is_file());
    let program = in_use.unwrap_or_else(|| layout.program.clone());
    let compared = if running.is_empty() { std::slice::from_ref(&program) } else { &running[..] };
    Ok(HostReport {
        version: proto::hello::VERSION.to_owned(),
        is_current: compared.iter().all(|file| have_same_content(file, "/proc/self/exe".as_ref())),
        is_installed: program.is_file(),
        installed_version: version_of(&program),
        program: program.display().to_string(),
        socket: layout.api_socket().display().to_string(),
        listen,
        at_unix_ms: now_ms(),
        findings,
        node,
        server,
    })
}

/// Whether this host has that address.
pub fn is_own(ip: std::net::IpAddr) -> bool {
    std::net::UdpSocket::bind((ip, 0)).is_ok()
}

/// The command that starts this host's programs as they were.
fn start_command(host: &Supervisor, asked: &HostSelection, has_server: bool) -> String {
    let verb = match has_server && !host.layout.server.join(JOINED_AS_SERVER).exists() {
        true => command!("init"),
        false => {
            let servers = agent_files::identity(&host.layout).map(|identity| identity.servers.join(","));
            command!("join {}", servers.as_deref().unwrap_or("SERVER"))
        }
    };
    let keep = if host.has_units { CommandLine::default() } else { command!("--keep-flags") };
    command!("wherry cluster {} {} {}", verb, dir_flag(host, asked), keep).into()
}

fn dir_flag(host: &Supervisor, asked: &HostSelection) -> CommandLine {
    let dir = asked.dir.as_ref().map(|_| command!("--dir {}", host.layout.log.display()));
    dir.unwrap_or_default()
}

/// For an agent without a session. A removed server only reports that it finds no leader, as a cut-off one does.
fn reconnect_remedy(has_server: bool, flags: &CommandLine) -> String {
    let check = "check that a server is running, and that this host can reach the server's port 7421";
    if !has_server {
        return check.to_owned();
    }
    format!(
        "{check}. This host's server may also have been removed from the cluster: run `ctl get servers` on another \
         server's host. If the list lacks this host, run `{}` here, which removes the cluster's containers and data \
         from this host but keeps the volumes. You can then join again with a new token",
        command!("sudo wherry cluster leave --force {}", flags)
    )
}

/// Only a warning, because setting the host up or upgrading it may be the cure.
fn of_program(host: &Supervisor, role: Role, runs: bool, start: &str, reconnect: &str) -> Finding {
    let (name, problem) = (role.word(), |message| Finding::new(role.word(), Level::Warning, message));
    match agent_files::session(&host.layout) {
        _ if !runs && host.has_units => problem(format!("the {name} is not running")).remedy(format!(
            "see `{}`, and run `{}`",
            command!("journalctl -u {}", role.unit()),
            command!("systemctl start {}", role.unit())
        )),
        _ if !runs => problem(format!("the {name} is not running")).remedy(format!("run `{start}`")),
        Some(Err(why)) if role == Role::Agent => {
            problem(format!("the agent is not connected to a server: {why}")).remedy(reconnect)
        }
        _ => Finding::new(name, Level::Ok, format!("the {name} is running")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_host_with_a_server_is_told_that_it_may_have_been_removed() {
        assert!(reconnect_remedy(true, &command!("--dir w")).contains("`sudo wherry cluster leave --force --dir w`"));
        assert!(!reconnect_remedy(false, &CommandLine::default()).contains("removed"));
    }
}
