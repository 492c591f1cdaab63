//! What discovery may answer: services, their tasks' addresses and states.
//!
//! Projected from State by the server; each node lays its own view of its own tasks over it.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use crate::assignment::NodeNetwork;
use crate::id::{NodeId, ServiceKey, ServiceName, Slot, TaskId};
use crate::ranges::Ranges;
use crate::revision::{Epoch, Revision};
use crate::spec::{EndpointMode, Protocol};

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
    /// Every service, also one without endpoints: its name exists.
    #[serde(with = "entries")]
    pub services: BTreeMap<ServiceKey, ServiceEndpoints>,
    /// `None` from servers of the first release.
    #[serde(default)]
    pub ranges: Option<Ranges>,
    /// Every node of the cluster, lost ones too.
    #[serde(default)]
    pub nodes: Vec<OverlayNode>,
}

impl EndpointTable {
    /// The highest incarnation of a node's tasks in it; 0 when it has none.
    pub fn highest_incarnation(&self, node: NodeId) -> u32 {
        let all = self.services.values().flat_map(|s| &s.endpoints);
        all.filter(|e| e.node == node).map(|e| e.incarnation).max().unwrap_or(0)
    }
}

/// What other nodes need to know to reach a node's containers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OverlayNode {
    pub id: NodeId,
    pub name: String,
    pub network: NodeNetwork,
    /// Where its tunnels end; `None` if it has no IPv4 address, or an agent of the first release.
    pub address: Option<Ipv4Addr>,
    pub up: bool,
}

impl OverlayNode {
    /// The end of tunnels to this node, or why it has none. Tunnels are not encrypted, so they stay on private networks:
    /// those of RFC 1918, and 100.64.0.0/10, which mesh VPNs use.
    pub fn tunnel_address(&self) -> Result<Ipv4Addr, String> {
        let name = &self.name;
        match self.address {
            Some(address) if address.is_private() || matches!(address.octets(), [100, 64..128, ..]) => Ok(address),
            Some(address) => Err(format!(
                "{name} has the public address {address}; start its agent with --advertise-ip of a private network or VPN"
            )),
            None => Err(format!(
                "{name} has no IPv4 address for tunnels; upgrade its agent, or start it with --advertise-ip"
            )),
        }
    }
}

/// One service's endpoints.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct ServiceEndpoints {
    /// Ports with their names, for SRV.
    pub ports: Vec<NamedPort>,
    /// Tasks with an address.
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
pub mod entries {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use std::collections::BTreeMap;

    /// A map as a list of pairs.
    pub fn serialize<K: Serialize, V: Serialize, S: Serializer>(map: &BTreeMap<K, V>, s: S) -> Result<S::Ok, S::Error> {
        s.collect_seq(map.iter())
    }

    /// A list of pairs as a map.
    pub fn deserialize<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>, D: Deserializer<'de>>(
        d: D,
    ) -> Result<BTreeMap<K, V>, D::Error> {
        Ok(Vec::<(K, V)>::deserialize(d)?.into_iter().collect())
    }
}
