//! Checks whether a host is fit for Wherry. Changes nothing.
//!
//! An agent runs the checks for `ctl doctor`. The host commands run the same ones before anything is installed.

mod firewall;

use std::net::{Ipv4Addr, TcpListener, UdpSocket};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use agent_dataplane::network::kernel;
use futures_util::future::BoxFuture;
use proto::command;
use proto::finding::{Finding, Level, SYSTEM_CHECK};
use proto::node::FEATURE_NO_MEMORY_CGROUP;
use proto::overlay::VXLAN_PORT;
use tokio::time::timeout;

use crate::copies::restic::Program;
use crate::host_checks::disk_problem;
use crate::runtime::{ContainerRuntime, EngineInfo};
use crate::self_test::has_ufw;

pub use proto::host_plan::HostPlan;

/// Less than a server waits for its nodes.
const HURRIED_WITHIN: Duration = Duration::from_secs(4);
const ANSWER_WITHIN: Duration = Duration::from_secs(30);
/// The API of Docker 20.10.
const DOCKER_API_MIN: u32 = 41;

/// Boxed, so that its code is not compiled again in the program's crate.
pub fn check<'a>(runtime: &'a dyn ContainerRuntime, plan: &'a HostPlan<'_>) -> BoxFuture<'a, Vec<Finding>> {
    Box::pin(async move {
        let within = if plan.is_hurried { HURRIED_WITHIN } else { ANSWER_WITHIN };
        let engine = async {
            let answer =
                timeout(within, runtime.info()).await.map_err(|_| format!("no answer within {} s", within.as_secs()));
            answer?.map_err(|error| error.to_string())
        };
        let (firewalld, tar) =
            (output_of(&["firewall-cmd", "--list-all"], within), output_of(&["tar", "--version"], within));
        let (engine, nftables, firewalld, tar, restic) =
            tokio::join!(engine, nftables(), firewalld, tar, Box::pin(restic(within)));
        let firewall = match firewalld {
            Some(zone) => firewall::of_firewalld(&zone, plan),
            None if has_ufw() => {
                firewall::of_ufw(&std::fs::read_to_string("/etc/ufw/user.rules").unwrap_or_default(), plan)
            }
            None => Finding::new("firewall", Level::Ok, "neither ufw nor firewalld is active"),
        };
        let mut findings = vec![system(), docker(engine.as_ref()), nftables];
        findings.extend(engine.iter().map(memory));
        findings.extend(if plan.is_set_up { Vec::new() } else { ports(plan) });
        findings.extend([firewall, disk(plan.data_dir)]);
        if !tar.is_some_and(|version| version.contains("GNU tar")) {
            let missing =
                Finding::new("tar", Level::Warning, "GNU tar is missing, so volumes cannot be backed up or moved");
            findings.push(with_package(missing, "tar"));
        }
        findings.extend(restic);
        findings
    })
}

async fn restic(within: Duration) -> Option<Finding> {
    let why = timeout(within, Program::find()).await.ok()?.err()?;
    let finding = Finding::new("restic", Level::Warning, format!("{why}, so this host cannot use backup targets"));
    Some(match Program::file() {
        Some(_) => finding.remedy(proto::restic::HOW_TO_UPGRADE),
        None => with_package(finding, "restic"),
    })
}

fn system() -> Finding {
    let release = std::fs::read_to_string("/etc/os-release").unwrap_or_default();
    let name = release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME=")).unwrap_or("Linux").trim_matches('"');
    let kernel = rustix::system::uname();
    let what = format!("{name}, Linux {}, {}", kernel.release().to_string_lossy(), std::env::consts::ARCH);
    if Path::new("/run/systemd/system").is_dir() {
        return Finding::new(SYSTEM_CHECK, Level::Ok, what);
    }
    Finding::new(SYSTEM_CHECK, Level::Warning, format!("{what}, without systemd: Wherry does not start at boot"))
        .remedy("have your init system run the same `wherry cluster init` or `join` command at each boot")
}

fn docker(engine: Result<&EngineInfo, &String>) -> Finding {
    let error = |message: String| Finding::new("docker", Level::Error, message);
    let is_recent = |api: &str| api.strip_prefix("1.").and_then(|minor| minor.parse().ok()) >= Some(DOCKER_API_MIN);
    match engine {
        Ok(engine) if is_recent(&engine.api_version) => {
            Finding::new("docker", Level::Ok, format!("Docker {}", engine.version))
        }
        Ok(engine) => error(format!("Docker {} is too old", engine.version)).remedy("install Docker 20.10 or later"),
        Err(_) if !is_installed("dockerd") => with_package(error("Docker is not installed".to_owned()), "docker.io"),
        Err(cause) => error(format!("cannot run containers: {cause}"))
            .remedy("start Docker; if it already runs on another socket, pass --docker unix:///PATH")
            .command(if Path::new("/run/systemd/system").is_dir() { "systemctl enable --now docker" } else { "" }),
    }
}

async fn nftables() -> Finding {
    match tokio::task::spawn_blocking(kernel::check_host).await.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(()) => Finding::new("nftables", Level::Ok, "the kernel accepts Wherry's nftables rules"),
        Err(_) if !is_installed("nft") => {
            with_package(Finding::new("nftables", Level::Error, "nft is not installed"), "nftables")
        }
        Err(problem) => Finding::new("nftables", Level::Error, problem),
    }
}

fn memory(engine: &EngineInfo) -> Finding {
    if !engine.features.contains(FEATURE_NO_MEMORY_CGROUP) {
        return Finding::new("memory", Level::Ok, "memory limits are enforced");
    }
    Finding::new("memory", Level::Warning, "the kernel has no memory cgroup, so memory limits are not enforced").remedy(
        "add `cgroup_enable=memory` to the kernel's command line (on Raspberry Pi OS: /boot/firmware/cmdline.txt), and reboot",
    )
}

fn ports(plan: &HostPlan<'_>) -> Vec<Finding> {
    let in_use = |error: std::io::Error| error.kind() == std::io::ErrorKind::AddrInUse;
    let tcp = |port: &u16| TcpListener::bind((Ipv4Addr::UNSPECIFIED, *port)).is_err_and(in_use);
    let udp = |port: &u16| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, *port)).is_err_and(in_use);
    let taken = |level, protocol: &str, port: u16, needed_by: &str| {
        Finding::new("ports", level, format!("port {port}/{protocol} is in use, and {needed_by}"))
            .remedy(format!("stop the program that `{}` shows", command!("ss -lnp sport = :{}", port)))
    };
    let servers = plan
        .tcp_ports()
        .into_iter()
        .filter(tcp)
        .map(|port| taken(Level::Error, "tcp", port, "a Wherry server needs it"));
    let tunnels = [VXLAN_PORT, plan.wireguard_port()].into_iter().filter(udp);
    let tunnels = tunnels.map(|port| taken(Level::Warning, "udp", port, "tunnels to other hosts need it"));
    let routes = [80, 443]
        .into_iter()
        .filter(tcp)
        .map(|port| taken(Level::Warning, "tcp", port, "the gateway will need it for HTTP routes"));
    let findings: Vec<Finding> = servers.chain(tunnels).chain(routes).collect();
    if findings.is_empty() { vec![Finding::new("ports", Level::Ok, "Wherry's ports are free")] } else { findings }
}

fn disk(data_dir: &Path) -> Finding {
    match data_dir.ancestors().find(|dir| dir.exists()).and_then(disk_problem) {
        Some(problem) => Finding::new("disk", Level::Error, problem),
        None => Finding::new("disk", Level::Ok, "the disk has free space"),
    }
}

fn with_package(finding: Finding, package: &str) -> Finding {
    if !is_installed("apt-get") {
        return finding.remedy("install it with the system's package manager");
    }
    // A new server is often still busy with its own first upgrade.
    let install = command!("DEBIAN_FRONTEND=noninteractive apt-get -o DPkg::Lock::Timeout=300 install -y {}", package);
    finding.command(command!("apt-get update && {}", install))
}

fn is_installed(program: &str) -> bool {
    let path = std::env::var("PATH").unwrap_or_default();
    path.split(':').chain(["/usr/sbin", "/sbin", "/snap/bin"]).any(|dir| Path::new(dir).join(program).is_file())
}

/// The standard output of a command that succeeds in time.
async fn output_of(words: &[&str], within: Duration) -> Option<String> {
    let mut command = tokio::process::Command::new(words.first()?);
    command.args(&words[1..]).env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
    let output = timeout(within, command.output()).await.ok()?.ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}
