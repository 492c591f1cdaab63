//! The table columns for each kind of object, including those of `-o wide`.
//!
//! Pure. Ages are relative to the snapshot's own time, so client clock skew does not affect them.

use std::collections::BTreeMap;

use anstyle::Style;
use proto::event::EventKind;
use proto::states::{AttemptState, CopyEvent, RunState, ServiceState};
use proto::task_state::{Health, Phase};
use proto::v1;

use super::port_runs::{range_text, runs};
use super::size::bytes;
use super::style;
use super::table::{Cell, Table, one_line};
use crate::name::full;
use crate::time::{age_since, rfc3339};

/// Formats a task as `shop/web.1`.
pub fn task_name(task: &v1::Task) -> String {
    let key = task.service.clone().unwrap_or_default();
    format!("{}.{}", full(&key), task.slot)
}

pub fn phase_word(phase: v1::Phase) -> &'static str {
    Phase::try_from(phase).unwrap_or_default().as_str()
}

pub fn health_word(health: v1::Health) -> &'static str {
    Health::try_from(health).unwrap_or_default().as_str()
}

/// `8080->80`, `127.0.0.1:8080->80`, `8053->53/udp`, `8080!->80` when it is not bound. `more` ports follow it in a range.
pub fn port_text(port: &v1::PublishedPort, more: u32) -> String {
    let spec = port.port.clone().unwrap_or_default();
    let host = spec.host_ip.as_ref().map_or(String::new(), |ip| match ip.contains(':') {
        true => format!("[{ip}]:"),
        false => format!("{ip}:"),
    });
    let (number, mark) = match (port.bound, port.problem.is_empty()) {
        (0, true) => (spec.published, ""),
        (0, false) => (spec.published, "!"),
        (bound, _) => (bound, ""),
    };
    let protocol = if spec.protocol() == v1::Protocol::Udp { "/udp" } else { "" };
    format!("{host}{}{mark}->{}{protocol}", range_text(number, more), range_text(spec.target, more))
}

fn ports_text(service: &v1::Service) -> String {
    let mut texts: Vec<String> = runs(&service.ports).into_iter().map(|(port, more)| port_text(port, more)).collect();
    texts.sort();
    texts.dedup();
    texts.join(", ")
}

/// Empty if the source is unknown.
pub fn source(source: Option<&v1::ReleaseSource>) -> &str {
    source.map_or("", |source| &source.summary)
}

pub fn project_source(project: &v1::Project) -> String {
    format!("{}{}", if project.mixed_sources { "in part " } else { "" }, source(project.source.as_ref()))
}

/// `3f2a1bc` or `3f2a1bc-dirty`, as `git describe` writes it.
fn commit(source: &v1::ReleaseSource) -> String {
    format!("{:.7}{}", source.commit, if source.dirty() { "-dirty" } else { "" })
}

pub fn projects(snapshot: &v1::Snapshot) -> Table {
    let mut table = Table::new(&["NAME", "STATE", "RELEASE", "SERVICES", "APPLIED", "SOURCE"]);
    for p in &snapshot.projects {
        let applied = age_since(snapshot.at_unix_ms, p.applied_at_unix_ms);
        let numbers = [p.release.to_string(), p.services.to_string()];
        let [release, services] = numbers.map(Cell::from);
        table.row(vec![
            p.name.as_str().into(),
            Cell::state(&p.state),
            release,
            services,
            applied.into(),
            project_source(p).into(),
        ]);
    }
    table
}

pub fn services(snapshot: &v1::Snapshot, wide: bool) -> Table {
    let titles =
        ["NAME", "STATE", "READY", "SCALE", "IMAGE", "PORTS", "GENERATION", "CURRENT", "AGE", "COMMIT", "REASON"];
    let mut table = Table::new(&titles);
    for s in snapshot.services.iter().filter(|s| s.job.is_none()) {
        let key = s.key.clone().unwrap_or_default();
        table.row(vec![
            full(&key).into(),
            Cell::state(&s.state),
            ready_cell(s),
            s.scaling.as_ref().map(|scaling| format!("{}-{}", scaling.min, scaling.max)).unwrap_or_default().into(),
            Cell::image(&s.image),
            ports_text(s).into(),
            only(wide, s.generation.to_string()),
            only(wide, format!("{}/{}", s.current, s.replicas)),
            age_since(snapshot.at_unix_ms, s.created_at_unix_ms).into(),
            s.source.as_ref().map(commit).unwrap_or_default().into(),
            s.reason.as_str().into(),
        ]);
    }
    table
}

fn ready_cell(service: &v1::Service) -> Cell {
    let enough = service.ready >= service.replicas;
    let style = if enough || service.state() == Some(ServiceState::Complete) {
        style::PLAIN
    } else {
        style::of_state(&service.state)
    };
    Cell::styled(format!("{}/{}", service.ready, service.replicas), style)
}

const TASK_TITLES: [&str; 11] =
    ["NAME", "STATE", "NODE", "RESTARTS", "AGE", "IMAGE", "ID", "ADDRESS", "GENERATION", "CONTAINER", "REASON"];

pub fn tasks(snapshot: &v1::Snapshot, wide: bool) -> Table {
    let mut table = Table::new(&TASK_TITLES);
    for t in &snapshot.tasks {
        let status = t.status.clone().unwrap_or_default();
        let restarts = status.restarts_told();
        let container: String = status.container_id.chars().take(12).collect();
        table.row(vec![
            Cell::styled(task_name(t), if t.outdated || !t.is_wanted() { style::DIM } else { style::PLAIN }),
            Cell::state(&t.state),
            t.node_name.as_str().into(),
            Cell::styled(restarts.to_string(), if restarts > 0 { style::MOVING } else { style::PLAIN }),
            age_since(snapshot.at_unix_ms, t.created_at_unix_ms).into(),
            only(wide, t.image.clone()),
            only(wide, proto::id::TaskId(t.id).to_string()),
            only(wide, t.addresses.join(", ")),
            only(wide, format!("{}{}", t.generation, if t.outdated { " (old)" } else { "" })),
            only(wide, container),
            trouble(snapshot, t).into(),
        ]);
    }
    table
}

/// The task table, plus a row with the reason for each service that has no tasks yet.
pub fn processes(snapshot: &v1::Snapshot, wide: bool) -> Table {
    let mut table = if wide { tasks(snapshot, true) } else { tasks(&one_task_a_slot(snapshot), false) };
    for service in snapshot.services.iter().filter(|s| (s.replicas > 0 || s.scaling.is_some()) && !s.reason.is_empty())
    {
        if snapshot.tasks.iter().any(|t| t.service == service.key) {
            continue;
        }
        let mut row = vec![Cell::from(full(&service.key.clone().unwrap_or_default())), Cell::state(&service.state)];
        row.resize_with(TASK_TITLES.len() - 1, || Cell::from(""));
        row.push(service.reason.as_str().into());
        table.row(row);
    }
    table
}

/// Keeps the newest wanted task of each slot, and names the others in its reason.
fn one_task_a_slot(snapshot: &v1::Snapshot) -> v1::Snapshot {
    let slots = snapshot.tasks.chunk_by(|a, b| (&a.service, a.slot) == (&b.service, b.slot));
    let tasks = slots.filter_map(|slot| {
        let main = slot.iter().max_by_key(|task| (task.is_wanted(), !task.outdated, task.id))?;
        let others = slot.iter().filter(|task| task.id != main.id).map(|task| {
            format!(
                "the {} task is {} on {}",
                if task.id < main.id { "old" } else { "newer" },
                task.state,
                task.node_name
            )
        });
        let reasons: Vec<String> = others.chain([trouble(snapshot, main)]).filter(|text| !text.is_empty()).collect();
        Some(v1::Task { reason: reasons.join("; "), ..main.clone() })
    });
    v1::Snapshot { tasks: tasks.collect(), ..snapshot.clone() }
}

/// The task's own reason, or else a problem with its node's Docker or its published ports, even if it is ready.
fn trouble(snapshot: &v1::Snapshot, task: &v1::Task) -> String {
    if !task.reason.is_empty() || !task.is_wanted() {
        return task.reason.clone();
    }
    let of_node = |n: &v1::Node| n.info.as_ref().is_some_and(|info| info.id == task.node);
    let node = snapshot.nodes.iter().find(|n| of_node(n)).and_then(|n| n.conditions.as_ref());
    if let Some(node) = node.filter(|c| !c.engine_problem.is_empty()) {
        return format!("its node's Docker Engine cannot be used: {}", node.engine_problem);
    }
    let service = snapshot.services.iter().find(|s| s.key == task.service);
    let closed = service.and_then(|s| s.ports.iter().find(|p| !p.problem.is_empty()));
    closed.map(port_problem).unwrap_or_default()
}

pub fn port_problem(port: &v1::PublishedPort) -> String {
    let published = port.port.as_ref().map_or(0, |spec| spec.published);
    format!("port {published} cannot be published: {}", port.problem)
}

/// A node's effective labels: the agent's, overridden by those that operators set.
pub fn labels(node: &v1::Node) -> BTreeMap<&str, &str> {
    proto::label::of_node(node.info.iter().flat_map(|info| &info.labels), &node.labels)
}

pub fn nodes(snapshot: &v1::Snapshot, wide: bool) -> Table {
    let titles =
        ["NAME", "STATE", "TASKS", "CPU", "MEMORY", "ID", "SUBNET", "GATEWAY", "ENGINE", "AGENT", "TUNNEL", "REASON"];
    let mut table = Table::new(&titles);
    for n in &snapshot.nodes {
        let info = n.info.clone().unwrap_or_default();
        let reserved = n.reserved.unwrap_or_default();
        let engine_problem = n.conditions.as_ref().map_or("", |c| c.engine_problem.as_str());
        let reason = if n.reason.is_empty() { engine_problem } else { n.reason.as_str() };
        table.row(vec![
            info.hostname.as_str().into(),
            Cell::state(&n.state),
            n.tasks.to_string().into(),
            format!("{}/{}", cores(reserved.cpu_millis), cores(info.cpu_millis)).into(),
            format!("{}/{}", bytes(reserved.memory_bytes), bytes(info.memory_bytes)).into(),
            only(wide, info.id),
            only(wide, n.subnet.clone()),
            only(wide, n.gateway.clone()),
            only(wide, info.engine_version),
            only(wide, info.agent_version),
            only(wide, n.tunnel.clone()),
            reason.into(),
        ]);
    }
    table
}

pub fn servers(snapshot: &v1::Snapshot, wide: bool) -> Table {
    let mut table =
        Table::new(&["NAME", "HOST", "ROLE", "STATE", "VERSION", "TERM", "LOG", "APPLIED", "ADDRESS", "SAFETY"]);
    let is_one_of_several = snapshot.servers.len() > 1;
    for s in &snapshot.servers {
        table.row(vec![
            s.id.as_str().into(),
            only(wide || is_one_of_several, s.hostname.clone()),
            Cell::state(&s.role),
            Cell::state(&s.state),
            s.version.as_str().into(),
            only(wide, s.term.to_string()),
            only(wide, s.last_log.to_string()),
            only(wide, s.applied.to_string()),
            only(wide, s.address.clone()),
            s.safety.as_str().into(),
        ]);
    }
    table
}

pub fn volumes(snapshot: &v1::Snapshot, wide: bool) -> Table {
    let mut table = Table::new(&["NAME", "STATE", "NODE", "DOCKER NAME", "AGE", "STANDBY", "BACKUP"]);
    for v in &snapshot.volumes {
        let host = |n: &&v1::Node| n.info.as_ref().is_some_and(|i| i.id == v.node);
        let host = snapshot.nodes.iter().find(host).and_then(|n| n.info.as_ref()).map(|i| i.hostname.clone());
        table.row(vec![
            super::volumes::title(v).into(),
            Cell::state(&v.state),
            host.filter(|_| !wide).unwrap_or_else(|| v.node.clone()).into(),
            v.docker_name.as_str().into(),
            age_since(snapshot.at_unix_ms, v.created_at_unix_ms).into(),
            super::volumes::last_copy(snapshot, &v.standby).into(),
            super::volumes::last_copy(snapshot, &v.backup).into(),
        ]);
    }
    table
}

/// Events, oldest first, so that the newest stands next to the prompt.
pub fn events(snapshot: &v1::Snapshot, wide: bool) -> Table {
    let mut table = Table::new(&["AGE", "SUBJECT", "EVENT", "REVISION", "MESSAGE"]);
    let mut ordered: Vec<&v1::Event> = snapshot.events.iter().collect();
    ordered.sort_by_key(|e| (e.revision, e.number));
    for e in ordered {
        let moment = match wide {
            true => rfc3339(e.at_unix_ms).unwrap_or_default(),
            false => age_since(snapshot.at_unix_ms, e.at_unix_ms),
        };
        table.row(vec![
            Cell::styled(moment, style::DIM),
            e.subject.as_str().into(),
            Cell::styled(e.kind.as_str(), event_style(e.kind())),
            only(wide, e.revision.to_string()),
            e.message.as_str().into(),
        ]);
    }
    table
}

/// Formats an event for `--watch`: time, subject, kind and message.
pub fn event_line(event: &v1::Event, wide: bool, on_terminal: bool) -> String {
    const SECONDS: std::ops::Range<usize> = 11..19;
    let moment = rfc3339(event.at_unix_ms).unwrap_or_default();
    // On a terminal show only the time of day, to keep the line short.
    let moment = match moment.get(SECONDS).filter(|_| on_terminal && !wide) {
        Some(of_day) => format!("{of_day}Z"),
        None => moment,
    };
    let column = if on_terminal { 16 } else { 20 };
    let number = if wide { format!("{:>6}  ", event.number) } else { String::new() };
    let (subject, message) = (one_line(&event.subject), one_line(&event.message));
    let kind = style::paint(event_style(event.kind()), &format!("{:16}", one_line(&event.kind)));
    let line = format!("{number}{}  {subject:column$}  {kind}  {message}", style::paint(style::DIM, &moment));
    format!("{}\n", line.trim_end())
}

fn event_style(kind: EventKind) -> Style {
    use EventKind::*;
    match kind {
        TaskExited | TaskFailed | TaskUnhealthy | SlotFailed | RolloutFailed => style::BAD,
        VolumeLost | FailoverChanged | CertificateFailed | PreviewSeedFailed => style::BAD,
        Job(RunState::Failed | RunState::Lost) | Source(AttemptState::Failed) => style::BAD,
        Standby(CopyEvent::Failed) | Backup(CopyEvent::Failed) | RestoreTest(CopyEvent::Failed) => style::BAD,
        Standby(CopyEvent::Ready) => style::GOOD,
        _ => style::PLAIN,
    }
}

/// A column that only `-o wide` fills; a column that is empty everywhere is not shown.
fn only(wide: bool, text: String) -> Cell {
    if wide { text.into() } else { "".into() }
}

/// Formats millicores as CPUs, with at most one decimal.
pub fn cores(millis: u64) -> String {
    match millis % 1000 {
        0 => (millis / 1000).to_string(),
        _ => format!("{:.1}", millis as f64 / 1000.0),
    }
}

/// Well-known non-HTTP container ports, shown without `http://`.
const NOT_HTTP: [u32; 16] = [21, 22, 25, 53, 110, 143, 389, 587, 993, 1433, 1883, 3306, 4222, 5432, 5672, 6379];

/// The address of each published port, as (service, `http://localhost:8080`).
pub fn urls(snapshot: &v1::Snapshot, is_local: bool) -> Vec<(String, String)> {
    let mut urls = Vec::new();
    for service in &snapshot.services {
        let name = service.key.clone().unwrap_or_default().service;
        for (port, more) in runs(&service.ports).into_iter().filter(|(port, _)| port.bound != 0) {
            let spec = port.port.clone().unwrap_or_default();
            let host = match spec.host_ip.as_deref() {
                Some("127.0.0.1" | "::1") => "localhost".to_owned(),
                None | Some("0.0.0.0" | "::") => published_host(snapshot, &port.node, is_local),
                Some(ip) if ip.contains(':') => format!("[{ip}]"),
                Some(ip) => ip.to_owned(),
            };
            let address = match (spec.protocol(), spec.target) {
                (v1::Protocol::Udp, _) => format!("{host}:{}/udp", range_text(port.bound, more)),
                _ if more > 0 => format!("{host}:{}", range_text(port.bound, more)),
                (_, target) if NOT_HTTP.contains(&target) => format!("{host}:{}", port.bound),
                (_, 443 | 8443) => format!("https://{host}:{}", port.bound),
                _ if port.bound == 80 => format!("http://{host}"),
                _ => format!("http://{host}:{}", port.bound),
            };
            urls.push((name.clone(), address));
        }
    }
    urls.dedup();
    urls
}

/// The host for a published port's URL. A single node behind a local socket is taken to be `localhost`.
fn published_host(snapshot: &v1::Snapshot, node: &str, is_local: bool) -> String {
    let info = |n: &v1::Node| n.info.clone().unwrap_or_default();
    let of_node = snapshot.nodes.iter().map(info).find(|i| i.id == node || i.hostname == node);
    match of_node {
        Some(info) if snapshot.nodes.len() > 1 || !is_local => info.addresses.first().cloned().unwrap_or(info.hostname),
        _ => "localhost".to_owned(),
    }
}
