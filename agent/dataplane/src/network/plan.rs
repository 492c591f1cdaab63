//! Everything that decides a node's names, rules and ports. The agent sends it to the data plane, which saves it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use gateway::CertificatePem;
use proto::assignment::{Forward, NodeNetwork};
use proto::egress::EgressPolicy;
use proto::endpoint::EndpointTable;
use proto::id::{ClusterId, NodeId, ServiceKey, TaskId};
use proto::ranges::Cidr;
use serde::{Deserialize, Serialize};

use crate::dns::zone::{LocalClient, OwnView, Zone};

/// By the names in the gateway's table. One stays until its successor has been fetched.
pub type Certificates = imbl::OrdMap<String, CertificatePem>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkPlan {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub network: NodeNetwork,
    /// Interface name of the node's bridge; `None` until the agent has reached Docker.
    pub bridge: Option<String>,
    pub table: Arc<EndpointTable>,
    pub own: OwnView,
    pub forwards: Vec<Forward>,
    /// This node's tasks that have an address of their own.
    pub tasks: BTreeMap<TaskId, LocalTask>,
    /// Running containers by address; `None` until the agent has looked at them.
    pub interfaces: Option<BTreeMap<Ipv4Addr, Interface>>,
    /// Tasks in an update that may not listen yet, or not any more: a connection that they refuse is tried again.
    pub changing: BTreeSet<Ipv4Addr>,
    /// Tasks about to get their stop signal: new connections wait, so that none is accepted and then dropped.
    pub paused: BTreeSet<Ipv4Addr>,
    /// The gateway's, with their keys. Left out of the saved plan.
    #[serde(default)]
    pub certificates: Certificates,
    /// The host is shutting down, so its health URL fails, and the delegated zone leaves it out.
    #[serde(default)]
    pub shutting_down: bool,
    /// The table's. The data plane gets it only here, because version 0.4.0 refuses a table with an unknown field.
    #[serde(default)]
    pub egress: Arc<EgressPolicy>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalTask {
    pub service: ServiceKey,
    pub address: Ipv4Addr,
    /// The manifest's `dns`: where this task's queries for outside names go.
    pub resolvers: Vec<IpAddr>,
    /// A container in this network namespace has the capabilities to send from any address.
    pub can_spoof: bool,
}

/// How a running container is plugged into the bridge.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interface {
    /// The host's end of the veth pair.
    pub port: String,
    /// Hardware address of the container's end.
    pub mac: String,
    pub pid: i64,
    /// The container has its `link_local` address, for IPv6 clients of published ports.
    pub ipv6: bool,
}

impl NetworkPlan {
    /// For a successor, which may be of version 0.4.0: without a field that it refuses, and that no data plane reads.
    pub(crate) fn for_successor(&self) -> NetworkPlan {
        let mut plan = self.clone();
        if !plan.table.gateway.middleware_fingerprints.is_empty() {
            Arc::make_mut(&mut Arc::make_mut(&mut plan.table).gateway).middleware_fingerprints.clear();
        }
        plan
    }

    /// The plan of a node that has nothing but its subnet.
    pub fn empty(network: NodeNetwork) -> NetworkPlan {
        NetworkPlan {
            cluster: ClusterId(0),
            node: NodeId(0),
            network,
            bridge: None,
            table: Arc::default(),
            own: OwnView::default(),
            forwards: Vec::new(),
            tasks: BTreeMap::new(),
            interfaces: None,
            changing: BTreeSet::new(),
            paused: BTreeSet::new(),
            certificates: Certificates::new(),
            shutting_down: false,
            egress: Arc::default(),
        }
    }

    /// Fills in from the previous plan what an agent that has just started does not know yet.
    pub fn following(mut self, previous: &NetworkPlan) -> NetworkPlan {
        if (self.cluster, self.node) != (previous.cluster, previous.node) {
            return self;
        }
        self.bridge = self.bridge.or_else(|| previous.bridge.clone());
        self.interfaces = self.interfaces.or_else(|| previous.interfaces.clone());
        if (self.table.epoch, self.table.revision) < (previous.table.epoch, previous.table.revision) {
            (self.table, self.egress) = (Arc::clone(&previous.table), Arc::clone(&previous.egress));
        }
        for (name, pem) in previous.certificates.iter().filter(|(name, _)| self.table.gateway.has_certificate(name)) {
            self.certificates.entry(name.clone()).or_insert_with(|| pem.clone());
        }
        self
    }

    /// Whether HTTPS is served and no key is at hand, as after a reboot until a server answers.
    pub fn lacks_keys(&self) -> bool {
        self.certificates.is_empty() && !self.table.gateway.certificates.is_empty()
    }

    /// The range of all containers in the cluster, as far as it is known.
    pub fn containers(&self) -> Cidr {
        self.table.ranges.map_or(self.network.cidr(), |ranges| ranges.containers)
    }

    pub fn update_zone(&self, zone: &mut Zone) {
        let clients = self.tasks.values().map(|task| LocalClient {
            service: &task.service,
            address: task.address,
            is_changing: self.changing.contains(&task.address),
            is_paused: self.paused.contains(&task.address),
        });
        zone.update(&self.table, self.node, &self.own, &clients.collect::<Vec<_>>());
    }
}

/// The IPv6 link-local address that goes with an IPv4 address on the bridge: 10.210.0.5 has fe80::ad2:5.
pub fn link_local(address: Ipv4Addr) -> Ipv6Addr {
    Ipv6Addr::from(0xfe80 << 112 | u128::from(u32::from(address)))
}
