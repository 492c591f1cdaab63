//! `ctl doctor`: checks the cluster and each of its hosts, or with `--local` this host alone.
//!
//! The JSON form is meant for bug reports. It has names, addresses and versions, and nothing of any project but what a
//! problem's message says.

use std::collections::{BTreeMap, BTreeSet};

use proto::finding::{Finding, Level, clock_offset_ms};
use proto::peer::now_ms;
use proto::states::{AlertKind, AlertState, NodeState, ServerState, VolumeState};
use proto::wall_clock::{JUMP_MIN_MS, describe_difference};
use proto::{command, v1};
use serde::Serialize;

use crate::args::{DoctorArgs, Format};
use crate::client::address_problem;
use crate::exit::{Exit, Failure};
use crate::output::findings;
use crate::output::json::{to_json, to_yaml};
use crate::session::Session;

/// The alerts that are findings too, each with its check, its level and its text. A node whose clock is far off may
/// not answer the checks of its host.
const ALERTS: &[(AlertKind, &str, Level, AlertText)] = &[
    (AlertKind::NodeCloned, "clone", Level::Error, |alert| alert.cause.clone()),
    (AlertKind::StateWentBack, "restore", Level::Error, |alert| format!("{}: {}", alert.summary, alert.cause)),
    (AlertKind::ClockJumped, "clock", Level::Warning, |alert| alert.summary.clone()),
    (AlertKind::ClockDiffers, "node-clock", Level::Warning, |alert| alert.summary.clone()),
    (AlertKind::RestoreIncomplete, "restore", Level::Warning, |alert| {
        format!("since the cluster was restored, {}", alert.summary)
    }),
];

type AlertText = fn(&v1::Alert) -> String;

#[derive(Debug, Serialize)]
struct Report {
    kind: &'static str,
    /// The version and platform of ctl.
    client: String,
    /// What is not about one host.
    cluster: Vec<Finding>,
    hosts: Vec<HostFindings>,
}

#[derive(Debug, Serialize)]
struct HostFindings {
    name: String,
    version: String,
    tunnel: String,
    tasks: u32,
    findings: Vec<Finding>,
}

pub async fn run(session: &mut Session, args: &DoctorArgs) -> Result<Exit, Failure> {
    if args.local {
        return local(session, args).await;
    }
    let client = format!("{} on {} {}", proto::hello::VERSION, std::env::consts::OS, std::env::consts::ARCH);
    let mut report = Report { kind: "DoctorReport", client, cluster: Vec::new(), hosts: Vec::new() };
    // That no server answers is a finding too.
    if let Err(failure) = ask(session, &mut report).await {
        let remedy = "run `sudo wherry doctor --local` on a server's host";
        let remedy = if matches!(failure.exit, Exit::Unreachable | Exit::TimedOut) {
            remedy.to_owned()
        } else {
            failure.hints.join("; ")
        };
        report.cluster.push(Finding::new("servers", Level::Error, failure.message).remedy(remedy));
    }
    let of_hosts = report.hosts.iter().flat_map(|host| host.findings.iter().map(|finding| (&*host.name, finding)));
    let all = Vec::from_iter(report.cluster.iter().map(|finding| ("", finding)).chain(of_hosts));
    print(session, args.output.format, &report, &all)
}

#[cfg(target_os = "linux")]
async fn local(session: &mut Session, args: &DoctorArgs) -> Result<Exit, Failure> {
    crate::dev::checks::root("a host's agent", "run this command again with sudo, or as root")?;
    let host = super::cluster::host_programs::supervisor(session, args.host.dir.as_deref()).with_configured_dirs()?;
    let mut report = Box::pin(crate::host::survey::report(&host, &args.host)).await?;
    // The survey has a more exact remedy for an address that this host has lost.
    if report.listen.is_some_and(crate::host::survey::is_own)
        && let Some(problem) = Box::pin(super::cluster::host_programs::server_address_problem(&host.layout)).await
    {
        crate::host::survey::blame_server(&mut report.findings, &problem.remedy);
        report.findings.push(Finding::new(&problem.check, Level::Warning, problem.message).remedy(problem.remedy));
    }
    let format = if args.output.format == Format::Table { Format::Wide } else { args.output.format };
    print(session, format, &report, &Vec::from_iter(report.findings.iter().map(|finding| ("", finding))))
}

#[cfg(not(target_os = "linux"))]
async fn local(_: &mut Session, _: &DoctorArgs) -> Result<Exit, Failure> {
    Err(Failure::needs_linux())
}

fn print(
    session: &mut Session,
    format: Format,
    report: &impl Serialize,
    all: &[(&str, &Finding)],
) -> Result<Exit, Failure> {
    let count = |level| all.iter().filter(|(_, finding)| finding.level == level).count();
    let shown = all.iter().filter(|(_, finding)| format == Format::Wide || finding.level != Level::Ok);
    let (passed, warnings, errors) = (count(Level::Ok), count(Level::Warning), count(Level::Error));
    session.terminal.print(&match format {
        Format::Json => to_json(report),
        Format::Yaml => to_yaml(report),
        Format::Name => shown.map(|(host, finding)| format!("{host}/{}\n", finding.check)).collect(),
        Format::Table | Format::Wide => {
            let lines = shown.flat_map(|(host, finding)| findings::lines(host, finding));
            lines
                .chain([format!("checks passed: {passed}, warnings: {warnings}, errors: {errors}")])
                .map(|line| line + "\n")
                .collect()
        }
    })?;
    Ok(if errors == 0 { Exit::Done } else { Exit::Refused })
}

async fn ask(session: &Session, report: &mut Report) -> Result<(), Failure> {
    let client = session.client().await?;
    let snapshot = client.snapshot("", 0).await?;
    report.cluster = of_cluster(&snapshot);
    for volume in snapshot.volumes.iter().filter(|volume| volume.state() == Some(VolumeState::Reverted)) {
        let text = format!("volume {} may have older data than it had before", proto::copies::title(volume));
        let remedy =
            format!("`{}` shows how to choose its data", proto::command!("ctl why project {}", volume.project));
        report.cluster.push(Finding::new("volumes", Level::Error, text).remedy(remedy));
    }
    let is_missed = |volume: &&v1::Volume| volume.state() == Some(VolumeState::Missing) && volume.needed;
    for volume in snapshot.volumes.iter().filter(is_missed) {
        let text = format!("volume {} is missing from its node", proto::copies::title(volume));
        let remedy = format!("`{}` shows how to go on", proto::command!("ctl why project {}", volume.project));
        report.cluster.push(Finding::new("volumes", Level::Error, text).remedy(remedy));
    }
    // An older server has no exports.
    for export in client.exports("").await.map(|answer| answer.exports).unwrap_or_default() {
        let failing = |problem| {
            Finding::new("exports", Level::Warning, format!("export {} is failing on {problem}", export.name))
        };
        report.cluster.extend(export.problems.first().map(|problem| failing(problem).remedy("see `ctl export list`")));
    }
    let leading = snapshot.servers.iter().find(|server| server.role == "leader" && !server.hostname.is_empty());
    let leader = leading.map_or("the leader".to_owned(), |server| format!("the leader ({})", server.hostname));
    let before_ms = now_ms();
    let v1::CheckHostsResponse { hosts: checks, findings } =
        client.call_if_supported(v1::CheckHostsRequest {}).await?.unwrap_or_default();
    report.cluster.extend(of_leaders_clock(&checks, &leader, before_ms, now_ms()));
    report.cluster.extend(findings.into_iter().filter_map(|finding| Finding::try_from(finding).ok()));
    // Only an admin gets this far, so no refusal is added to the audit log.
    report.cluster.extend(super::token::findings(&client).await);
    let alerts = client.call(v1::GetAlertsRequest::default()).await.map(|answer| answer.alerts).unwrap_or_default();
    report.cluster.extend(of_alerts(&alerts));
    // An older server has no zone.
    if let Ok(gateway) = client.gateway("", "").await {
        report.cluster.extend(Box::pin(super::gateway::zone::probe(&gateway, &snapshot.nodes)).await);
    }
    let mut checks: BTreeMap<String, v1::HostCheck> =
        checks.into_iter().map(|check| (check.node.clone(), check)).collect();
    let has_orphans = snapshot.nodes.iter().flat_map(|node| &node.conditions).any(|it| !it.strangers.is_empty());
    // An older server never pauses.
    let is_paused =
        has_orphans && client.call_if_supported(v1::GetAdoptionRequest {}).await?.is_some_and(|it| it.paused);
    for node in &snapshot.nodes {
        let info = node.info.clone().unwrap_or_default();
        let mut findings = of_node(node, &info.hostname, is_paused);
        if node.state() == Some(NodeState::Down) && address_problem(&snapshot.servers).is_some() {
            "first correct the server's address, as described above".clone_into(&mut findings[0].remedy);
        }
        if node.state() == Some(NodeState::Down) && report.cluster.iter().any(|finding| finding.check == "clock") {
            findings[0].remedy.insert_str(0, "first check the leader's clock, as described above. Otherwise ");
        }
        if node.state() != Some(NodeState::Down) {
            findings.extend(of_host(checks.remove(&info.id), &leader));
        }
        let (name, version, tunnel) = (info.hostname, info.agent_version, node.tunnel.clone());
        report.hosts.push(HostFindings { name, version, tunnel, tasks: node.tasks, findings });
    }
    Ok(())
}

/// Compares the leader's clock with that of ctl, which is the only other one that a single host meets.
fn of_leaders_clock(checks: &[v1::HostCheck], leader: &str, before_ms: u64, after_ms: u64) -> Option<Finding> {
    let check = checks.iter().find(|check| check.at_unix_ms != 0)?;
    let leaders_ms = check.at_unix_ms.saturating_sub_signed(check.clock_offset_ms);
    let ahead_ms = clock_offset_ms(leaders_ms, before_ms, after_ms);
    let text = format!("the clock of {leader} is {} this machine's", describe_difference(ahead_ms));
    let remedy = "run `date -u` here and on the leader's host, and synchronise the clock that is wrong, for example \
        with `sudo timedatectl set-ntp true`";
    (ahead_ms.unsigned_abs() >= JUMP_MIN_MS).then(|| Finding::new("clock", Level::Warning, text).remedy(remedy))
}

/// The condition of an alert that is ending no longer holds.
fn of_alerts(alerts: &[v1::Alert]) -> impl Iterator<Item = Finding> {
    ALERTS.iter().flat_map(move |(kind, check, level, text)| {
        let is_present = |alert: &&v1::Alert| alert.kind == kind.as_str() && alert.state != AlertState::Ending.as_str();
        alerts.iter().filter(is_present).map(|alert| Finding::new(check, *level, text(alert)).remedy(&alert.next))
    })
}

fn of_cluster(snapshot: &v1::Snapshot) -> Vec<Finding> {
    let safety = snapshot.servers.first().map(|server| server.safety.clone()).unwrap_or_default();
    let away = snapshot.servers.iter().filter(|server| server.state() != Some(ServerState::Ready));
    let mut findings = Vec::from_iter(away.map(|server| {
        let name = if server.hostname.is_empty() { &server.id } else { &server.hostname };
        // A host that has joined again has a second server of this name.
        let is_shared = snapshot.servers.iter().any(|other| other.hostname == *name && other.id != server.id);
        Finding::new("servers", Level::Error, format!("the server on {name} is {}; {safety}", server.state)).remedy(
            format!(
                "run `sudo wherry doctor --local` on that host; if the host is permanently lost, run `{}`",
                command!("ctl server remove {}", if is_shared { &server.id } else { name })
            ),
        )
    }));
    findings.extend(snapshot.servers.iter().flat_map(|server| &server.problems).map(|problem| {
        let level = problem.level.parse().unwrap_or(Level::Warning);
        Finding::new(&problem.check, level, &problem.message).remedy(&problem.remedy)
    }));
    if findings.is_empty() {
        findings.push(Finding::new("servers", Level::Ok, format!("all servers are responding; {safety}")));
    }
    let of_agents = snapshot.nodes.iter().flat_map(|node| &node.info).map(|info| &*info.agent_version);
    let versions: BTreeSet<&str> =
        of_agents.chain(snapshot.servers.iter().map(|server| &*server.version)).filter(|v| !v.is_empty()).collect();
    let list = Vec::from_iter(versions.iter().copied()).join(" and ");
    findings.push(match versions.len() {
        0 | 1 => Finding::new("versions", Level::Ok, format!("all hosts run wherry {list}")),
        _ => Finding::new("versions", Level::Warning, format!("the hosts run wherry {list}")).remedy(
            "run `ctl cluster upgrade` on your laptop. On a host that you cannot reach over SSH, run `wherry \
             cluster upgrade --local` with the new binary",
        ),
    });
    findings
}

/// From the node's state and conditions, which `ctl why` reads too. The text of a condition has its own remedy.
fn of_node(node: &v1::Node, name: &str, is_paused: bool) -> Vec<Finding> {
    let why = format!("see `{}`", command!("ctl why node {}", name));
    let state = format!("the node is {}{}{}", node.state, if node.reason.is_empty() { "" } else { ": " }, node.reason);
    let mut findings = vec![match node.state() {
        Some(NodeState::Down) => {
            let remedy = format!(
                "start the host, and run `sudo wherry doctor --local` there. If you have moved its disk to other \
                 hardware, leave the old host off, and {why}"
            );
            return vec![Finding::new("node", Level::Error, state).remedy(remedy)];
        }
        Some(NodeState::Degraded) => Finding::new("node", Level::Error, state).remedy(&why),
        _ => Finding::new("node", Level::Ok, format!("the node is {}", node.state)),
    }];
    let conditions = node.conditions.clone().unwrap_or_default();
    let ports = conditions.forwards.into_iter().map(|forward| ("ports", Level::Error, forward.problem));
    let gateway = conditions.gateway_problem.lines().map(|line| ("gateway", Level::Warning, line.to_owned()));
    let orphans = conditions.strangers.iter().filter(|orphan| orphan.running).map(|orphan| {
        let remedy = if is_paused {
            "leave it running while the cluster is paused, because `ctl cluster adopt` may take it over".to_owned()
        } else {
            let (stop, remove) = (command!("docker stop {}", orphan.name), command!("docker rm {}", orphan.name));
            format!("unless you need it, run `{stop}` and `{remove}` on that host")
        };
        Finding::new("node", Level::Warning, format!("container {} runs, but belongs to no task", orphan.name))
            .remedy(remedy)
    });
    findings.extend(orphans);
    let others = [
        ("network", Level::Error, conditions.network_problem),
        ("certificate", Level::Warning, conditions.certificate_problem),
    ];
    let problems = others.into_iter().chain(ports).chain(gateway).filter(|(.., problem)| !problem.is_empty());
    findings.extend(problems.map(|(check, level, problem)| Finding::new(check, level, problem)));
    findings
}

/// `check` is `None` if the leader is too old to ask.
fn of_host(check: Option<v1::HostCheck>, leader: &str) -> Vec<Finding> {
    let unchecked = |why: &str| {
        let remedy = "if the host runs a version older than 0.3.0, run `ctl cluster upgrade`; otherwise run \
             `sudo wherry doctor --local` on the host";
        vec![Finding::new("agent", Level::Warning, format!("the agent was not checked: {why}")).remedy(remedy)]
    };
    match check {
        None => {
            let problem = "the agent was not checked: the leading server is too old to run host checks";
            vec![Finding::new("agent", Level::Warning, problem.to_owned()).remedy("run `ctl cluster upgrade`")]
        }
        Some(check) if !check.problem.is_empty() => unchecked(&format!("it {}", check.problem)),
        Some(check) => {
            let clock = Finding::of_clock(check.clock_offset_ms, &format!("that of {leader}"));
            let findings = check.findings.into_iter().filter_map(|finding| Finding::try_from(finding).ok());
            // Only the host commands know how a host without systemd is started.
            let at_boot = "run `sudo wherry doctor --local` on that host to see the command that must run at each boot";
            findings
                .map(|finding| if finding.is_about_boot() { finding.remedy(at_boot) } else { finding })
                .chain([clock])
                .collect()
        }
    }
}
