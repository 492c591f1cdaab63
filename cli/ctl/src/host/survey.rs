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

/// In the directory of a server that must not start again.
const FENCED: &str = "fenced";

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
    let gone = listen.filter(|ip| server.is_some() && !is_own(*ip));
    let has_expired = agent_files::identity(layout).is_some_and(|own| own.is_over(now_ms()));
    // A session outlasts the certificate, so nothing else may show this.
    findings.extend(has_expired.then(|| {
        Finding::new("clock", Level::Warning, "by this host's clock, the node's certificate has expired".to_owned())
            .remedy(expiry_remedy(server.is_some(), &start))
    }));
    let reconnect = match has_expired {
        true => expiry_remedy(server.is_some(), &start),
        false => reconnect_remedy(server.is_some(), &dir_flag(host, asked)),
    };
    let running = [(Role::Agent, &node), (Role::Server, &server)].map(|(role, id)| {
        let executable = host.executable(role);
        findings.extend(id.as_ref().map(|_| of_program(host, role, executable.is_some(), &start, &reconnect)));
        executable
    });
    if let Some(cause) = server.as_ref().and_then(|_| std::fs::read_to_string(layout.server.join(FENCED)).ok()) {
        // The cause ends with its remedy.
        findings.retain(|finding| finding.check != Role::Server.word());
        findings.push(Finding::new(Role::Server.word(), Level::Warning, cause));
        blame_server(&mut findings, "see the finding about this host's server");
    } else if let Some(gone) = gone {
        let message = format!("the server listens on {gone}, which is no longer an address of this host");
        let remedy = moving_remedy(host, asked);
        blame_server(&mut findings, &remedy);
        findings.push(Finding::new(Role::Server.word(), Level::Warning, message).remedy(remedy));
    }
    if let Some((why, node)) = agent_files::refusal(layout).zip(node.as_ref()) {
        // The usual remedies for an agent without a session would mislead.
        findings.retain(|finding| finding.check != Role::Agent.word());
        let remedy = proto::machine::clone_remedy(node, &dir_flag(host, asked));
        findings.push(Finding::new("clone", Level::Warning, why).remedy(remedy));
    } else if running[0].is_some() && proto::machine_file::is_in_doubt(&layout.agent) {
        let waits = |finding: &&mut Finding| finding.check == Role::Agent.word() && !finding.remedy.is_empty();
        for finding in findings.iter_mut().filter(waits) {
            finding.remedy = "this host's directory comes from other hardware, so the cluster accepts it only after \
                 its node has been down for 90 s. If that takes longer, check that this host can reach a server's \
                 port 7421"
                .to_owned();
        }
    }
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

/// For a server whose address is gone. The addresses that it has joined through may be gone too.
fn moving_remedy(host: &Supervisor, asked: &HostSelection) -> String {
    let flags = command!("{} --keep-flags --listen IP", dir_flag(host, asked));
    match host.layout.server.join(JOINED_AS_SERVER).exists() {
        true => format!(
            "run `{}` with this host's current address as IP, and another server's current address as SERVER",
            command!("wherry cluster join SERVER {}", flags)
        ),
        false => format!("run `{}` with this host's current address", command!("wherry cluster init {}", flags)),
    }
}

/// Replaces the usual remedies for programs that do not work, when the cause is known to be this host's server.
pub fn blame_server(findings: &mut [Finding], remedy: &str) {
    let is_of_program = |finding: &Finding| [Role::Agent.word(), Role::Server.word()].contains(&&*finding.check);
    for finding in findings.iter_mut().filter(|finding| is_of_program(finding) && !finding.remedy.is_empty()) {
        remedy.clone_into(&mut finding.remedy);
    }
}

fn dir_flag(host: &Supervisor, asked: &HostSelection) -> CommandLine {
    let dir = asked.dir.as_ref().map(|_| command!("--dir {}", host.layout.log.display()));
    dir.unwrap_or_default()
}

/// A clock that is far ahead makes a valid certificate look expired.
fn expiry_remedy(has_server: bool, start: &str) -> String {
    // An agent beside a server needs no certificate to reach it, but that server refuses those of the others.
    if has_server {
        return "check this host's clock with `date -u`, because by that clock the cluster's certificates have \
                expired. If it is wrong, run `sudo timedatectl set-ntp true`. Otherwise, check that the other servers \
                run, and that this host can reach their port 7421"
            .to_owned();
    }
    format!(
        "check this host's clock. If it is right, the node's certificate has expired: create a token with `ctl token \
         create agent` on a server's host, and run `{start} --token-file FILE` here"
    )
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
        assert!(!expiry_remedy(true, "").contains("leave"), "a wrong clock is no reason to remove anything");
    }
}
