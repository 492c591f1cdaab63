//! The facts and conditions that an agent reports about its node.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use crate::discovery::Registrations;
use crate::export::ExportStatus;
use crate::id::{NodeId, ServiceKey, TaskId};
use crate::overlay::WireguardInfo;
use crate::ranges::Cidr;
use crate::replication::SyncReport;
use crate::spec::PortSpec;

/// Feature of an agent: it honours `Desired::Prepare`.
pub const FEATURE_PREPARE: &str = "prepare";
/// Agent feature: it kills a fenced task whose lease has expired.
pub const FEATURE_FENCE: &str = "fence";
/// Agent feature: it connects its containers with those of other nodes.
pub const FEATURE_OVERLAY: &str = "overlay";
/// Agent feature: it reports an `Inventory`, and honours the checks on a task's data.
pub const FEATURE_VOLUMES: &str = "volumes";
/// Agent feature: it copies volumes while they are in use, and keeps such copies.
pub const FEATURE_COPIES: &str = "copies";
/// The agent reports which standby copies it has, and tests restores.
pub const FEATURE_COPY_CHECKS: &str = "copy-checks";
/// The agent keeps a mark beside each volume that it copies, and reports the marks and the generations of its mirrors.
pub const FEATURE_MARKS: &str = "volume-marks";
/// The agent can set a deleted volume aside, and recover one that was set aside.
pub const FEATURE_SET_ASIDE: &str = "set-aside";
/// The node is a dev cluster's, and keeps no deleted volumes.
pub const FEATURE_DELETES_AT_ONCE: &str = "deletes-at-once";
/// The node can ship and replay the write-ahead log of PostgreSQL.
pub const FEATURE_WAL: &str = "wal";
/// The node counts its tasks' calls, and can restrict the egress of previews and builds.
pub const FEATURE_CALLS: &str = "calls";
/// Feature of an agent: it carries out `Assignment::sync`.
pub const FEATURE_SYNC: &str = "sync-postgres";
/// The host has restic, in a version that the agent can use.
pub const FEATURE_RESTIC: &str = "restic";
/// The host has a restic that the agent cannot use, so installing the distribution's package would not help.
pub const FEATURE_RESTIC_UNUSABLE: &str = "restic-unusable";
/// The agent runs on a server's host, which `node.role == manager` asks for.
pub const FEATURE_SERVER_HOST: &str = "server-host";
/// The agent was started with `--encrypt`. A feature, so that servers of every version keep it.
pub const FEATURE_ENCRYPT: &str = "encrypt";
/// Its gateway has a memory budget, and knows the other settings of version 0.3.0.
pub const FEATURE_GATEWAY_BUDGET: &str = "gateway-budget";
/// The node reports the load of services, wakes sleeping ones, and splits requests between versions.
pub const FEATURE_LOAD: &str = "load";
/// Its gateway counts the 4xx responses of a canary update.
pub const FEATURE_CLIENT_ERRORS: &str = "client-errors";
/// It honours `Export::multiline`.
pub const FEATURE_MULTILINE: &str = "multiline";
/// Its gateway honours the `monitor` of a route.
pub const FEATURE_MONITORS: &str = "monitors";
/// Its gateway shows the maintenance message of a stopped service.
pub const FEATURE_MAINTENANCE: &str = "maintenance";
/// The node sends logs, metrics and traces to exports.
pub const FEATURE_EXPORT: &str = "export";
/// The node answers clients of Consul, Eureka and Cloud Map.
pub const FEATURE_DISCOVERY: &str = "discovery";
/// The node can be a name server of the delegated zone, and tells its peers whether it can serve visitors.
pub const FEATURE_ZONE: &str = "zone";
/// The agent polls and deploys Git sources, and can limit the resources of builds.
pub const FEATURE_SOURCES: &str = "sources";

/// The host's kernel has no memory cgroup, so Docker ignores memory limits.
pub const FEATURE_NO_MEMORY_CGROUP: &str = "no-memory-cgroup";
/// The file in an agent's directory that holds `CONNECTED`, or why no server answers. The host commands read it.
pub const SESSION_FILE: &str = "session";
pub const CONNECTED: &str = "connected";

/// A node's identity, versions and capacity, also called its fingerprint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeInfo {
    pub id: NodeId,
    /// Its host name; unique enough for people, not used for identity.
    pub hostname: String,
    pub agent_version: String,
    /// Version of its Docker Engine.
    pub engine_version: String,
    /// `linux`.
    pub os: String,
    /// `x86_64`, `aarch64`.
    pub arch: String,
    /// CPU capacity in millicores.
    pub cpu_millis: u64,
    /// Total memory.
    pub memory_bytes: u64,
    /// Addresses of the host that others reach it by.
    pub addresses: Vec<IpAddr>,
    /// Labels from the agent's command line.
    pub labels: BTreeMap<String, String>,
    /// Optional features and granted permissions. The scheduler skips nodes that lack one that a task needs.
    pub features: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wireguard: Option<WireguardInfo>,
    /// The networks that the host has routes to, except those of containers. Since State version 11.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<Cidr>,
    /// The host's addresses besides `addresses`, except those on containers' networks. Since State version 11.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_addresses: Vec<Ipv4Addr>,
}

/// Node-level status that does not belong to any one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct NodeConditions {
    /// Why its Docker Engine cannot be used now; empty when it can.
    pub engine_problem: String,
    /// The bind status of each published port.
    pub forwards: Vec<ForwardStatus>,
    /// Orphans: containers with Wherry's labels that are not in the node's assignment set.
    pub strangers: Vec<OrphanedContainer>,
    /// Docker names of volumes it removed on request.
    pub removed_volumes: Vec<String>,
    /// Docker names of volumes that it was asked to remove and has kept, because a container uses them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_volumes: Vec<String>,
    /// Which disk is full; empty if none is.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub disk_problem: String,
    /// Set when the renewal of the node's certificate is overdue.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub certificate_problem: String,
    /// What disturbs the containers' network, such as a firewall or an overlapping route; empty if nothing does.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub network_problem: String,
    /// The latest repair of the node's rules or routes. Each new text becomes an event.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub network_repair: String,
    /// The agent has started from a directory that is older than its earlier reports. Since State version 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_reverted: bool,
    /// Why the gateway lacks a port or a certificate; empty if it does not.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub gateway_problem: String,
    /// Its host is shutting down. While the node is down: it was shut down in order. Since State version 11.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shutting_down: bool,
    /// `engine_problem` is a failure of the data plane, and Docker answers. Since State version 11.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dataplane_failed: bool,
    /// Docker hangs because the host is out of memory, as `engine_problem` says. Since State version 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub out_of_memory: bool,
    /// Which disk is nearly full; empty if none is. Since State version 11.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub disk_warning: String,
    /// Since State version 11.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub closed_ports: Vec<ClosedPort>,
    /// By the export's name; only those with a problem or a loss. Since State version 11.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub exports: BTreeMap<String, ExportStatus>,
    /// Since State version 11.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub registrations: Registrations,
    /// The tasks whose latest registrations the servers have refused. Since State version 12.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlisted_tasks: Vec<TaskId>,
    /// For each task that has a `SyncDuty`. Since State version 13.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sync: BTreeMap<TaskId, SyncReport>,
}

impl NodeConditions {
    pub fn is_engine_down(&self) -> bool {
        !self.engine_problem.is_empty() && !self.dataplane_failed
    }
}

/// A port that a route leads to, and on which a ready task does not listen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClosedPort {
    pub task: TaskId,
    pub port: u16,
    /// Where it does listen: `8080`, or `127.0.0.1:9000` for a socket that only the container itself can reach.
    pub listening: Vec<String>,
}

/// One published port on one node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ForwardStatus {
    pub service: ServiceKey,
    /// The port as specified in the manifest.
    pub port: PortSpec,
    /// Port really bound; 0 when it could not be.
    pub bound: u16,
    /// Why it could not be bound; empty when it is.
    pub problem: String,
}

/// An orphan: a container with Wherry's labels that is not in the node's assignment set.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OrphanedContainer {
    pub container_id: String,
    pub name: String,
    /// The task id from the container's labels.
    pub task: TaskId,
    /// The service from the container's labels.
    pub service: ServiceKey,
    pub running: bool,
}

/// Parses the `--name` of a node.
pub fn node_name(text: &str) -> Result<String, String> {
    let is_name = text.len() <= 63
        && text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if is_name {
        Ok(text.to_owned())
    } else {
        Err("use up to 63 letters, digits, `-`, `.` and `_`, and begin with a letter or digit".to_owned())
    }
}
