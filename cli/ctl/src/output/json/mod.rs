//! The stable JSON and YAML output: `{"kind": "TaskList", "items": [{"name", "state", ...}]}`.
//!
//! Separate from the protobuf types, so that each can change alone. Fields may be added, never renamed or removed.
//! Times are RFC 3339 in UTC and omitted if unknown; a duration's name ends in its unit.

mod plan;
mod rollout;
mod schedules;
pub use plan::Plan;
pub use rollout::Rollout;
pub use schedules::{CopyStatus, Cron, Job, Run};

use std::collections::BTreeMap;

use proto::v1;
use serde::Serialize;

use crate::name::full;
use crate::output::views::{self, health_word, phase_word, port_text, task_name};
use crate::time::rfc3339;

/// A list of one kind.
#[derive(Debug, Clone, Serialize)]
pub struct List<T> {
    /// `TaskList` and so on.
    pub kind: &'static str,
    /// The cluster revision at which the list was read.
    pub revision: u64,
    pub items: Vec<T>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Project {
    name: String,
    state: String,
    release: u64,
    services: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    applied_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<Source>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    mixed_sources: bool,
    uid: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct Service {
    name: String,
    state: String,
    project: String,
    service: String,
    mode: &'static str,
    replicas: u32,
    ready: u32,
    current: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<Source>,
    generation: u64,
    image: String,
    ports: Vec<Port>,
    reason: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<String>,
    uid: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    rollout: Option<Rollout>,
    pub address: Option<String>,
    pub networks: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    scaling: Option<Scaling>,
}

#[derive(Debug, Clone, Serialize)]
struct Scaling {
    min: u32,
    max: u32,
    last_change: String,
    limit: String,
}

#[derive(Debug, Clone, Serialize)]
struct Source {
    commit: String,
    branch: String,
    subject: String,
    dirty: Option<bool>,
    message: String,
}

/// One entry in a service's release history.
#[derive(Debug, Clone, Serialize)]
pub struct Release {
    name: String,
    state: String,
    release: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<String>,
    what: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    source: Option<Source>,
    image: String,
    mode: &'static str,
    replicas: u32,
    cause: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct Port {
    target: u32,
    /// The host port actually bound; 0 if none.
    bound: u32,
    protocol: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    host_ip: Option<String>,
    node: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    problem: String,
    text: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct Task {
    name: String,
    state: String,
    id: String,
    project: String,
    service: String,
    slot: u32,
    node: String,
    node_id: String,
    image: String,
    generation: u64,
    outdated: bool,
    desired: String,
    phase: &'static str,
    health: &'static str,
    restarts: u32,
    failures_in_a_row: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    exit_code: Option<i32>,
    oom_killed: bool,
    addresses: Vec<String>,
    container_id: String,
    reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    started_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    finished_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_at: Option<String>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Node {
    name: String,
    state: String,
    id: String,
    subnet: String,
    gateway: String,
    tunnel: String,
    tasks: u32,
    cpu_millis: u64,
    memory_bytes: u64,
    reserved_cpu_millis: u64,
    reserved_memory_bytes: u64,
    os: String,
    arch: String,
    agent_version: String,
    engine_version: String,
    addresses: Vec<String>,
    /// The effective labels: the agent's, overridden by those that operators set.
    labels: BTreeMap<String, String>,
    /// The revision of the last label change by an operator; 0 if none.
    labels_revision: u64,
    reason: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct Server {
    name: String,
    state: String,
    role: String,
    version: String,
    term: u64,
    last_log: u64,
    applied: u64,
    safety: String,
    hostname: String,
    address: String,
}

#[derive(Debug, Clone, Serialize)]
pub struct Volume {
    name: String,
    state: String,
    project: String,
    volume: String,
    node: String,
    docker_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    created_at: Option<String>,
    owner: String,
    /// Services as PROJECT/SERVICE, then the names of other containers.
    used_by: Vec<String>,
    shared_with: Vec<String>,
    allowed_writers: Vec<String>,
    /// A lower bound if `size_is_partial`.
    #[serde(skip_serializing_if = "Option::is_none")]
    size_bytes: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    size_is_partial: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    set_aside: Option<SetAside>,
    #[serde(skip_serializing_if = "Option::is_none")]
    standby: Option<CopyStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backup: Option<CopyStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restore_test: Option<CopyStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wal: Option<CopyStatus>,
}

#[derive(Debug, Clone, Serialize)]
pub struct Event {
    /// The event's subject.
    name: String,
    /// Absent for the cluster's own events.
    #[serde(skip_serializing_if = "String::is_empty")]
    project: String,
    /// The event kind, a stable identifier.
    state: String,
    revision: u64,
    /// The event's sequence number, from 1.
    number: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<String>,
    message: String,
}

/// Marks a gap in an event stream: events were dropped before they were read.
#[derive(Debug, Clone, Serialize)]
pub struct Missed {
    name: &'static str,
    state: &'static str,
    missed: u64,
    message: String,
}

impl Missed {
    /// `missed` counts events of the whole cluster, regardless of filters.
    pub fn of(missed: u64, message: &str) -> Missed {
        Missed { name: "", state: "missed", missed, message: message.to_owned() }
    }
}

/// An item of any kind, for `get all`.
#[derive(Debug, Clone, Serialize)]
#[serde(tag = "kind")]
pub enum Any {
    Project(Box<Project>),
    Service(Box<Service>),
    Task(Box<Task>),
    Volume(Box<Volume>),
    Job(Box<Job>),
}

impl From<&v1::Project> for Project {
    fn from(p: &v1::Project) -> Project {
        Project {
            name: p.name.clone(),
            state: p.state.clone(),
            release: p.release,
            services: p.services,
            applied_at: rfc3339(p.applied_at_unix_ms),
            source: p.source.clone().map(Source::from),
            mixed_sources: p.mixed_sources,
            uid: p.uid.clone(),
        }
    }
}

fn mode(global: bool) -> &'static str {
    if global { "global" } else { "replicated" }
}

impl From<&v1::Service> for Service {
    fn from(s: &v1::Service) -> Service {
        let key = s.key.clone().unwrap_or_default();
        Service {
            name: full(&key),
            state: s.state.clone(),
            project: key.project,
            service: key.service,
            mode: mode(s.global),
            replicas: s.replicas,
            ready: s.ready,
            current: s.current,
            source: s.source.clone().map(Source::from),
            generation: s.generation,
            image: s.image.clone(),
            address: Some(s.address.clone()).filter(|address| !address.is_empty()),
            networks: s.networks.clone(),
            ports: s.ports.iter().map(Port::from).collect(),
            reason: s.reason.clone(),
            labels: s.labels.clone().into_iter().collect(),
            created_at: rfc3339(s.created_at_unix_ms),
            uid: s.uid.clone(),
            rollout: s.rollout.as_ref().map(|r| Rollout::new(s, r)),
            scaling: s.scaling.clone().map(|v1::Scaling { min, max, last_change, limit }| Scaling {
                min,
                max,
                last_change,
                limit,
            }),
        }
    }
}

impl From<v1::ReleaseSource> for Source {
    fn from(v1::ReleaseSource { commit, branch, subject, dirty, message, .. }: v1::ReleaseSource) -> Source {
        Source { commit, branch, subject, dirty, message }
    }
}

impl From<&v1::Release> for Release {
    fn from(r: &v1::Release) -> Release {
        Release {
            name: r.number.to_string(),
            state: r.outcome.clone(),
            release: r.number,
            at: rfc3339(r.at_unix_ms),
            what: r.what.clone(),
            source: r.source.clone().map(Source::from),
            image: r.image.clone(),
            mode: mode(r.global),
            replicas: r.replicas,
            cause: r.cause.clone(),
        }
    }
}

impl From<&v1::PublishedPort> for Port {
    fn from(p: &v1::PublishedPort) -> Port {
        let spec = p.port.clone().unwrap_or_default();
        Port {
            target: spec.target,
            bound: p.bound,
            protocol: if spec.protocol() == v1::Protocol::Udp { "udp" } else { "tcp" },
            host_ip: spec.host_ip,
            node: p.node.clone(),
            problem: p.problem.clone(),
            text: port_text(p, 0),
        }
    }
}

impl From<&v1::Task> for Task {
    fn from(t: &v1::Task) -> Task {
        let key = t.service.clone().unwrap_or_default();
        let status = t.status.clone().unwrap_or_default();
        Task {
            name: task_name(t),
            state: t.state.clone(),
            id: proto::id::TaskId(t.id).to_string(),
            project: key.project,
            service: key.service,
            slot: t.slot,
            node: t.node_name.clone(),
            node_id: t.node.clone(),
            image: t.image.clone(),
            generation: t.generation,
            outdated: t.outdated,
            desired: t.desired.clone(),
            phase: phase_word(status.phase()),
            health: health_word(status.health()),
            restarts: status.restarts_told(),
            failures_in_a_row: status.failures_in_a_row,
            exit_code: status.exit_code,
            oom_killed: status.oom_killed,
            addresses: t.addresses.clone(),
            container_id: status.container_id,
            reason: t.reason.clone(),
            created_at: rfc3339(t.created_at_unix_ms),
            started_at: status.started_at_unix_ms.and_then(rfc3339),
            finished_at: status.finished_at_unix_ms.and_then(rfc3339),
            retry_at: status.retry_at_unix_ms.and_then(rfc3339),
        }
    }
}

impl From<&v1::Node> for Node {
    fn from(n: &v1::Node) -> Node {
        let info = n.info.clone().unwrap_or_default();
        let reserved = n.reserved.unwrap_or_default();
        Node {
            name: info.hostname,
            state: n.state.clone(),
            id: info.id,
            subnet: n.subnet.clone(),
            gateway: n.gateway.clone(),
            tunnel: n.tunnel.clone(),
            tasks: n.tasks,
            cpu_millis: info.cpu_millis,
            memory_bytes: info.memory_bytes,
            reserved_cpu_millis: reserved.cpu_millis,
            reserved_memory_bytes: reserved.memory_bytes,
            os: info.os,
            arch: info.arch,
            agent_version: info.agent_version,
            engine_version: info.engine_version,
            addresses: info.addresses,
            labels: views::labels(n).into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
            labels_revision: n.labels_revision,
            reason: n.reason.clone(),
        }
    }
}

impl From<&v1::Server> for Server {
    fn from(s: &v1::Server) -> Server {
        Server {
            name: s.id.clone(),
            state: s.state.clone(),
            role: s.role.clone(),
            version: s.version.clone(),
            term: s.term,
            last_log: s.last_log,
            applied: s.applied,
            safety: s.safety.clone(),
            hostname: s.hostname.clone(),
            address: s.address.clone(),
        }
    }
}

#[derive(Debug, Clone, Serialize)]
struct SetAside {
    kind: String,
    was: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    until: Option<String>,
    recover_command: String,
    remove_command: String,
}

impl From<&v1::Volume> for Volume {
    fn from(v: &v1::Volume) -> Volume {
        Volume {
            name: super::volumes::title(v),
            state: v.state.clone(),
            project: v.project.clone(),
            volume: v.name.clone(),
            node: v.node.clone(),
            docker_name: v.docker_name.clone(),
            owner: v.owner.clone(),
            used_by: v.services.iter().chain(v.foreign_users.iter().map(|user| &user.name)).cloned().collect(),
            shared_with: v.shared_with.clone(),
            allowed_writers: v.allowed_writers.clone(),
            size_bytes: v.size.map(|size| size.bytes),
            size_is_partial: v.size.is_some_and(|size| size.partial),
            set_aside: v.set_aside.clone().map(|data| SetAside {
                kind: data.kind,
                was: data.was,
                since: data.since_unix_ms.and_then(rfc3339),
                until: data.until_unix_ms.and_then(rfc3339),
                recover_command: data.recover_command,
                remove_command: data.remove_command,
            }),
            standby: v.standby.as_ref().map(CopyStatus::from),
            backup: v.backup.as_ref().map(CopyStatus::from),
            restore_test: v.restore_test.as_ref().map(CopyStatus::from),
            wal: v.wal.as_ref().map(CopyStatus::from),
            created_at: rfc3339(v.created_at_unix_ms),
        }
    }
}

impl From<&v1::Event> for Event {
    fn from(e: &v1::Event) -> Event {
        Event {
            name: e.subject.clone(),
            project: e.project.clone(),
            state: e.kind.clone(),
            revision: e.revision,
            number: e.number,
            at: rfc3339(e.at_unix_ms),
            message: e.message.clone(),
        }
    }
}

/// Pretty JSON with a line end.
pub fn to_json<T: Serialize>(value: &T) -> String {
    let text = serde_json::to_string_pretty(value).expect("these structs have string keys and no failing serializer");
    text + "\n"
}

/// JSON on one line, for streams.
pub fn to_json_line<T: Serialize>(value: &T) -> String {
    let text = serde_json::to_string(value).expect("these structs have string keys and no failing serializer");
    text + "\n"
}

pub fn to_yaml<T: Serialize>(value: &T) -> String {
    let text = serde_saphyr::to_string(value).expect("these structs have string keys and no failing serializer");
    if text.ends_with('\n') { text } else { text + "\n" }
}
