//! What one node should run: projected from State by the server, accepted and diffed by the agent.
//!
//! A stop is explicit and stays in the set until the agent confirmed it; absence never removes.

use crate::inventory::DataCheck;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use crate::fingerprint::Fingerprints;
use crate::id::{ClusterId, NodeId, ServiceKey, ServiceName, SessionId, Slot, TaskId};
use crate::limits::UPDATE_DEADLINE_DEFAULT_MS;
use crate::needs::Permission;
use crate::ranges::{Cidr, only_v4};
use crate::replication::SyncDuty;
use crate::revision::{Epoch, Revision};
use crate::spec::{ContainerSpec, ExposedPort, HealthSpec, PortSpec, RestartPolicy, VolumeSpec, is_default};

/// Everything one node should run, whole. An older one (epoch, revision) than the accepted one is refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AssignmentSet {
    /// The cluster it comes from.
    pub cluster: ClusterId,
    pub epoch: Epoch,
    /// The node it is for.
    pub node: NodeId,
    /// The session it was sent in.
    pub session: SessionId,
    /// The State it was projected from.
    pub revision: Revision,
    /// The node's network.
    pub network: NodeNetwork,
    /// Tasks by id, those to stop among them.
    pub tasks: BTreeMap<TaskId, Assignment>,
    /// Published ports this node forwards.
    pub forwards: Vec<Forward>,
    /// What to do with containers of ours that no set mentioned, by Docker id.
    pub verdicts: BTreeMap<String, Verdict>,
    /// Docker names of volumes to remove because the operator asked for it.
    pub remove_volumes: Vec<String>,
    /// For those of `remove_volumes` whose content is to be kept: the volume that gets it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub keep_removed_as: BTreeMap<String, KeptVolume>,
    /// Names of volumes and host paths that the node's inventory must answer for.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub asked_data: BTreeSet<String>,
    /// Docker names of volumes that no task mounts now, and that must survive `docker volume prune`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub hold_volumes: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeptVolume {
    pub name: String,
    /// For its label. A volume that was taken over from Docker Compose has none to pass on.
    pub project: String,
}

impl AssignmentSet {
    /// For `network_mode: service:NAME`, the task whose network namespace `task` joins: that service's newest here.
    pub fn network_owner(&self, task: &Assignment) -> Option<&Assignment> {
        let owner = task.network_service()?;
        self.tasks.values().rev().find(|other| other.service == owner && other.desired == Desired::Run)
    }

    /// The address on the bridge at which a task listens: its own, or its network owner's.
    pub fn address_of(&self, task: &Assignment) -> Option<Ipv4Addr> {
        self.network_owner(task).unwrap_or(task).own_address()
    }

    /// Whether a task stops without draining because the next one of its slot cannot start before.
    pub fn stops_for_successor(&self, task: &Assignment) -> bool {
        let follows = |other: &Assignment| {
            other.desired != Desired::Stop && (&other.service, other.slot) == (&task.service, task.slot)
        };
        task.desired == Desired::Stop && task.drain_ms == 0 && self.tasks.values().any(follows)
    }
}

/// The subnet of one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeNetwork {
    /// First address of the subnet, such as 10.210.3.0.
    pub subnet: Ipv4Addr,
    /// Prefix length, such as 24.
    pub prefix: u8,
    /// The node's own address in it, such as 10.210.3.1: gateway and DNS server of its containers.
    pub gateway: Ipv4Addr,
}

impl NodeNetwork {
    pub fn cidr(&self) -> Cidr {
        Cidr::containing(self.subnet, self.prefix).unwrap_or(Cidr::host(self.subnet))
    }
}

/// What is wanted of a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Desired {
    /// Fetch its image and its files, and start nothing: what it takes the place of still runs.
    Prepare,
    /// Run it and keep it running.
    Run,
    /// Stop it with its grace, remove its container, confirm.
    Stop,
}

/// One task on its node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Assignment {
    pub task: TaskId,
    pub service: ServiceKey,
    pub slot: Slot,
    /// The service's generation it was made from.
    pub generation: u64,
    /// Run or stop.
    pub desired: Desired,
    /// Its addresses, kept across restarts.
    pub addresses: Vec<IpAddr>,
    pub container: Arc<ContainerSpec>,
    /// `container.hash()`, carried so that both sides mean the same.
    pub spec_hash: String,
    /// What to do when its process ends.
    pub restart: RestartPolicy,
    /// How its health is judged.
    pub health: HealthSpec,
    /// Ports with `mode: host`, bound by Docker.
    pub host_ports: Vec<PortSpec>,
    /// Ports served inside.
    pub expose: Vec<ExposedPort>,
    /// Named volumes it mounts: the manifest's name to the volume.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// With `Stop`: time between leaving discovery and the stop signal, in milliseconds; 0 when nobody takes over.
    #[serde(default)]
    pub drain_ms: u64,
    /// The longest that this time may become while clients are connected through published ports, in milliseconds. Less than
    /// `drain_ms`, as from before it was there: it does not become longer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub drain_max_ms: u64,
    /// Anonymous volumes that earlier tasks of its slot left on the node, path inside to name in Docker: its container
    /// gets the same ones.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub slot_volumes: BTreeMap<String, String>,
    /// Paths of anonymous volumes that nobody has agreed to leave behind, and that only its image can still declare.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub kept_paths: BTreeSet<String>,
    /// A container that was never healthy may take so long after its start before it is ended, in milliseconds; its check's
    /// `start_period` is added.
    #[serde(default = "ready_within_default_ms")]
    pub ready_within_ms: u64,
    /// What an admin has granted to its project. Empty unless the node leaves that decision to the cluster.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub granted: BTreeSet<Permission>,
    /// The node's name in the cluster, if the container has placeholders.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub node_name: String,
    /// It may run only while the node holds a lease for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fenced: bool,
    /// Services of its project that it depends on: it stops before them.
    #[serde(default)]
    pub depends_on: BTreeSet<ServiceName>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub data_checks: Vec<DataCheck>,
    /// Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fingerprints: Fingerprints,
    /// For a database with a synchronous standby, and for its follower. Since State version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sync: Option<SyncDuty>,
}

impl Assignment {
    /// `None` with any `network_mode`: the address that the task was given stays unused.
    pub fn own_address(&self) -> Option<Ipv4Addr> {
        only_v4(&self.addresses).next().filter(|_| self.container.isolation.is_on_bridge())
    }

    /// The service that `network_mode: service:NAME` names.
    pub fn network_service(&self) -> Option<ServiceKey> {
        Some(ServiceKey {
            service: self.container.isolation.network_of.clone()?,
            project: self.service.project.clone(),
        })
    }
}

fn ready_within_default_ms() -> u64 {
    UPDATE_DEADLINE_DEFAULT_MS
}

/// A published port forwarded by a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Forward {
    /// Whose ready endpoints get the connections.
    pub service: ServiceKey,
    /// The port as written.
    pub port: PortSpec,
}

/// What to do with a container of ours that no set mentioned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// Leave it running and listed.
    Keep,
    /// Stop and remove it.
    Stop,
}
