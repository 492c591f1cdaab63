//! Protobuf conversions for the service discovery table.
//!
//! The protobuf message contains its service key while the domain type is a map value, so conversions use the pair.

use imbl::OrdMap;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;

use super::discovery::{discovery_from, discovery_to};
use super::load::{policy_from, policy_to};
use super::spec::{aliases_from, aliases_to, links_from};
use super::{ConvertError, hex_id, list_from, list_to, or_default, parsed_list, required, texts};
use crate::endpoint::{
    Endpoint, EndpointChanges, EndpointState, EndpointTable, NamedPort, ServiceEndpoints, ServiceNetwork,
};
use crate::id::{NodeId, ServiceKey, Slot, TaskId};
use crate::overlay::OverlayNode;
use crate::ranges::Ranges;
use crate::revision::{Epoch, Revision};
use crate::v1;

mirror!(NamedPort { name: same, port: port, protocol: word });
mirror!(OverlayNode {
    id: hex,
    name: same,
    network: message,
    address: text_if,
    up: same,
    wireguard: message_if,
    encrypt: same,
    draining: same,
    other_addresses: texts,
    behind_nat: same
});
mirror!(Ranges { containers: text, services: text });
mirror!(ServiceNetwork {
    address: text_if,
    mode: word_or_default,
    aliases: via(aliases_to, aliases_from),
    internal: same,
    borrowed: same,
    expects_endpoint: same,
    on_lost_nodes: texts,
    fixed_addresses: via(addresses_to, addresses_from),
    names_since: same,
    load: via(policy_to, policy_from),
    discovery: via(discovery_to, discovery_from),
    maintenance: same,
});

fn addresses_to(addresses: &BTreeMap<String, Ipv4Addr>) -> BTreeMap<String, String> {
    addresses.iter().map(|(network, address)| (network.clone(), address.to_string())).collect()
}

fn addresses_from(field: &str, wire: BTreeMap<String, String>) -> Result<BTreeMap<String, Ipv4Addr>, ConvertError> {
    wire.into_iter().map(|(network, address)| Ok((network, super::parsed(field, &address)?))).collect()
}

/// `Running` is sent as `Starting` plus a separate `running` flag, which older versions ignore.
impl From<EndpointState> for v1::EndpointState {
    fn from(state: EndpointState) -> Self {
        match state {
            EndpointState::Starting | EndpointState::Running => v1::EndpointState::Starting,
            EndpointState::Ready => v1::EndpointState::Ready,
            EndpointState::Draining => v1::EndpointState::Draining,
        }
    }
}

fn state(w: &v1::Endpoint) -> Result<EndpointState, ConvertError> {
    match v1::EndpointState::try_from(w.state) {
        Ok(v1::EndpointState::Starting) if w.running => Ok(EndpointState::Running),
        Ok(v1::EndpointState::Starting) => Ok(EndpointState::Starting),
        Ok(v1::EndpointState::Ready) => Ok(EndpointState::Ready),
        Ok(v1::EndpointState::Draining) => Ok(EndpointState::Draining),
        Ok(v1::EndpointState::Unspecified) => Err(ConvertError::new("is missing").under("state")),
        Err(_) => {
            let message = format!(
                "{} is not a known value; check that ctl, servers and agents run the same version of Wherry",
                w.state
            );
            Err(ConvertError::new(message).under("state"))
        }
    }
}

impl From<&EndpointTable> for v1::EndpointTable {
    fn from(t: &EndpointTable) -> Self {
        let services = t.services.iter().map(|(key, service)| (key, &**service).into()).collect();
        v1::EndpointTable {
            epoch: t.epoch.0,
            revision: t.revision.0,
            services,
            nodes: list_to(&t.nodes),
            exports: super::map_to(&t.exports),
            gateway: to_wire!(part & *t.gateway),
            egress: to_wire!(part & *t.egress),
            ranges: to_wire!(message_if t.ranges),
        }
    }
}

impl TryFrom<v1::EndpointTable> for EndpointTable {
    type Error = ConvertError;
    fn try_from(w: v1::EndpointTable) -> Result<Self, ConvertError> {
        let mut services = OrdMap::new();
        for (i, wire) in w.services.into_iter().enumerate() {
            let at = |e: ConvertError| e.under(format!("services[{i}]"));
            let (key, endpoints) = <(ServiceKey, ServiceEndpoints)>::try_from(wire).map_err(at)?;
            if services.contains_key(&key) {
                return Err(at(ConvertError::new(format!("{key} is in the endpoint table twice")).under("service")));
            }
            services.insert(key, Arc::new(endpoints));
        }
        let ranges = from_wire!(message_if "ranges", w.ranges)?;
        Ok(EndpointTable {
            epoch: Epoch(w.epoch),
            revision: Revision(w.revision),
            services,
            ranges,
            nodes: Arc::new(list_from("nodes", w.nodes)?),
            gateway: Arc::new(or_default("gateway", w.gateway)?),
            exports: Arc::new(super::map_from("exports", w.exports)?),
            egress: Arc::new(or_default("egress", w.egress)?),
        })
    }
}

impl From<&EndpointChanges> for v1::EndpointChanges {
    fn from(c: &EndpointChanges) -> Self {
        v1::EndpointChanges {
            changed: Some((&c.changed).into()),
            removed: list_to(&c.removed),
            removed_tasks: c.removed_tasks.iter().map(|task| task.0).collect(),
            removed_nodes: c.removed_nodes.iter().map(|node| node.0).collect(),
            gateway_changed: c.gateway_changed,
        }
    }
}

impl TryFrom<v1::EndpointChanges> for EndpointChanges {
    type Error = ConvertError;
    fn try_from(w: v1::EndpointChanges) -> Result<Self, ConvertError> {
        Ok(EndpointChanges {
            changed: required("changed", w.changed)?,
            removed: list_from("removed", w.removed)?,
            removed_tasks: w.removed_tasks.into_iter().map(TaskId).collect(),
            removed_nodes: w.removed_nodes.into_iter().map(NodeId).collect(),
            gateway_changed: w.gateway_changed,
        })
    }
}

impl From<(&ServiceKey, &ServiceEndpoints)> for v1::ServiceEndpoints {
    fn from((key, s): (&ServiceKey, &ServiceEndpoints)) -> Self {
        v1::ServiceEndpoints {
            service: Some(key.into()),
            ports: list_to(&s.ports),
            endpoints: list_to(&s.endpoints),
            aliases: texts(&s.aliases),
            network: Some((&s.network).into()),
            links: s.links.iter().map(|(name, service)| (name.clone(), service.to_string())).collect(),
        }
    }
}

impl TryFrom<v1::ServiceEndpoints> for (ServiceKey, ServiceEndpoints) {
    type Error = ConvertError;
    fn try_from(w: v1::ServiceEndpoints) -> Result<Self, ConvertError> {
        let endpoints = list_from("endpoints", w.endpoints)?;
        let (ports, aliases) = (list_from("ports", w.ports)?, w.aliases.into_iter().collect());
        let links = links_from("links", w.links)?;
        let network = or_default("network", w.network)?;
        Ok((required("service", w.service)?, ServiceEndpoints { ports, endpoints, aliases, links, network }))
    }
}

impl From<&Endpoint> for v1::Endpoint {
    fn from(e: &Endpoint) -> Self {
        v1::Endpoint {
            task: e.task.0,
            slot: e.slot.0,
            node: e.node.to_string(),
            addresses: texts(&e.addresses),
            state: v1::EndpointState::from(e.state).into(),
            running: e.state == EndpointState::Running,
            incarnation: e.incarnation,
            sequence: e.sequence,
            registrations: list_to(&e.registrations),
        }
    }
}

impl TryFrom<v1::Endpoint> for Endpoint {
    type Error = ConvertError;
    fn try_from(w: v1::Endpoint) -> Result<Self, ConvertError> {
        let state = state(&w)?;
        Ok(Endpoint {
            task: TaskId(w.task),
            slot: Slot(w.slot),
            node: hex_id("node", &w.node)?,
            addresses: parsed_list("addresses", &w.addresses)?,
            state,
            incarnation: w.incarnation,
            sequence: w.sequence,
            registrations: list_from("registrations", w.registrations)?,
        })
    }
}
