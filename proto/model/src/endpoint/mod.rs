//! What discovery may answer: services, their tasks' addresses and states.
//!
//! Projected from State by the server; each node lays its own view of its own tasks over it.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use crate::discovery::{Registration, ServiceDiscovery};
use crate::egress::EgressPolicy;
use crate::export::Exports;
use crate::gateway::GatewayTable;
use crate::id::{NodeId, ServiceKey, ServiceName, Slot, TaskId};
use crate::load::LoadPolicy;
use crate::overlay::OverlayNode;
use crate::ranges::Ranges;
use crate::revision::{Epoch, Revision};
use crate::spec::{EndpointMode, Protocol};

mod changes;

pub use changes::EndpointChanges;

/// The network of all services whose spec has no `connectivity`. No manifest can name it.
pub const OPEN_NETWORK: &str = "*";

/// All services and their endpoints.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct EndpointTable {
    /// Epoch of the State it was projected from.
    pub epoch: Epoch,
    /// The State it was projected from.
    pub revision: Revision,
    /// Every service, also one without endpoints: its name exists. Versions of the map share what they have in
    /// common, so a copy or a comparison costs only what differs.
    #[serde(with = "entries")]
    pub services: OrdMap<ServiceKey, Arc<ServiceEndpoints>>,
    /// `None` from servers of the first release.
    #[serde(default)]
    pub ranges: Option<Ranges>,
    /// Every node of the cluster, lost ones too, in order of id.
    #[serde(default)]
    pub nodes: Arc<Vec<OverlayNode>>,
    #[serde(default, skip_serializing_if = "GatewayTable::is_unused")]
    pub gateway: Arc<GatewayTable>,
    #[serde(default, skip_serializing_if = "Exports::is_empty")]
    pub exports: Arc<Exports>,
    /// Since State version 13.
    #[serde(default, skip_serializing_if = "EgressPolicy::is_unused")]
    pub egress: Arc<EgressPolicy>,
}

impl EndpointTable {
    /// The highest incarnation of a node's tasks in it; 0 when it has none.
    pub fn highest_incarnation(&self, node: NodeId) -> u32 {
        let all = self.services.values().flat_map(|s| &s.endpoints);
        all.filter(|e| e.node == node).map(|e| e.incarnation).max().unwrap_or(0)
    }

    /// The services that were added, changed or removed.
    pub fn changed_since<'a>(&'a self, old: &'a EndpointTable) -> impl Iterator<Item = &'a ServiceKey> {
        old.services.diff(&self.services).map(|item| match item {
            DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. } => key,
        })
    }
}

/// For each draining task of a node, the names of the nodes that may still send it new connections.
pub type Deregistrations = BTreeMap<TaskId, Vec<String>>;

/// One service's endpoints.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct ServiceEndpoints {
    /// Ports with their names, for SRV.
    pub ports: Vec<NamedPort>,
    /// Tasks with an address, in order of slot and id.
    pub endpoints: Vec<Endpoint>,
    /// Its further names in its project, in lower case.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub aliases: BTreeSet<String>,
    /// What its own tasks call other services of its project, in lower case.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub links: BTreeMap<String, ServiceName>,
    #[serde(default)]
    pub network: ServiceNetwork,
}

/// How a service is reached, and by whom. The default is what servers of the first release mean.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct ServiceNetwork {
    pub address: Option<Ipv4Addr>,
    pub mode: EndpointMode,
    /// The service's networks by their names in the cluster, each with its aliases there.
    pub aliases: BTreeMap<String, BTreeSet<String>>,
    /// All its networks are internal.
    pub internal: bool,
    /// Its endpoints' addresses belong to a node or to another service (`network_mode`).
    pub borrowed: bool,
    /// A task is likely to run soon, so a client that finds no endpoint should wait instead of being refused.
    pub expects_endpoint: bool,
    /// Tasks on nodes whose agent is silent. They are no endpoints, but may still run, and so stay on the networks.
    pub on_lost_nodes: Vec<Ipv4Addr>,
    /// Fixed addresses outside the cluster's range, by network. Each leads to the service from that network only.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fixed_addresses: BTreeMap<String, Ipv4Addr>,
    /// The revision at which it got each name, by [`name_key`]; 0 without an entry. The oldest claim to a name wins.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub names_since: BTreeMap<String, u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<Arc<LoadPolicy>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub discovery: Option<Arc<ServiceDiscovery>>,
    /// What visitors are told while it is stopped; empty if nothing. Since State version 13.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub maintenance: String,
}

/// A name on a network.
pub fn name_key(network: &str, name: &str) -> String {
    format!("{name}@{network}")
}

impl ServiceNetwork {
    /// The names of the service's networks; at least one.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.aliases.keys().map(String::as_str).chain(self.aliases.is_empty().then_some(OPEN_NETWORK))
    }
}

/// A port of a service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NamedPort {
    /// `http` in `_http._tcp`; the number in digits when the manifest gives no name.
    pub name: String,
    /// Port inside.
    pub port: u16,
    /// TCP or UDP.
    pub protocol: Protocol,
}

/// A task's address under a name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Endpoint {
    pub task: TaskId,
    pub slot: Slot,
    /// Its node: a node's own view overrides the table for its own tasks.
    pub node: NodeId,
    pub addresses: Vec<IpAddr>,
    /// May it be answered?
    pub state: EndpointState,
    /// The incarnation the state is about.
    pub incarnation: u32,
    /// The sequence of the status it comes from.
    pub sequence: u64,
    /// As its node last reported them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub registrations: Vec<Registration>,
}

/// Whether an endpoint may be answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EndpointState {
    /// No process, or none that is known of: answered only under its slot's name.
    Starting,
    /// It runs and is not ready: answered while no other is ready, and to tasks of its own service.
    Running,
    /// Yes.
    Ready,
    /// No more: it is about to be stopped; its open connections go on.
    Draining,
}

/// Maps whose keys are structs travel as lists of pairs.
mod entries {
    use imbl::OrdMap;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<K: Serialize + Ord, V: Serialize, S: Serializer>(
        map: &OrdMap<K, V>,
        s: S,
    ) -> Result<S::Ok, S::Error> {
        s.collect_seq(map.iter())
    }

    pub(super) fn deserialize<'de, K, V, D>(d: D) -> Result<OrdMap<K, V>, D::Error>
    where
        K: Deserialize<'de> + Ord + Clone,
        V: Deserialize<'de> + Clone,
        D: Deserializer<'de>,
    {
        Ok(Vec::<(K, V)>::deserialize(d)?.into_iter().collect())
    }
}
