//! The delegated DNS zone: which nodes receive its visitors, and which are its name servers.
//!
//! Whether an entry node is listed at a given moment is not decided here. Each node judges that by itself.

use proto_model::id::NodeId;
use proto_model::node::FEATURE_ZONE;
use proto_model::overlay::is_private;
use proto_model::ranges::only_v4;
use proto_model::revision::Wall;
use proto_model::zone::{PUBLIC_IP_LABEL, WITHDRAWAL_MS, public_ip};
use std::net::Ipv4Addr;

use crate::model::Node;
use crate::model::gateway::DelegatedServer;
use crate::state::State;

pub const DNS_PORT: u16 = 53;
/// Resolvers give up on a zone after a few dead servers, so more do not help.
const NAME_SERVERS_SUGGESTED: usize = 3;

/// An NS record that the parent zone should have, with the A record of its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameServer {
    pub name: String,
    pub address: Ipv4Addr,
    pub node: NodeId,
    pub is_delegated: bool,
}

pub fn is_public(address: Ipv4Addr) -> bool {
    !(is_private(address) || address.is_loopback() || address.is_link_local() || address.is_unspecified())
}

/// A revoked node still has its keys, but is no longer trusted.
fn members(state: &State) -> impl Iterator<Item = &Node> {
    state.nodes().map(|node| &**node).filter(|node| !state.is_node_revoked(node.info.id))
}

/// The advertised one comes first.
fn host_addresses(node: &Node) -> impl Iterator<Item = Ipv4Addr> {
    only_v4(&node.info.addresses).chain(node.info.other_addresses.iter().copied())
}

/// The entry nodes with their addresses; none without a zone.
///
/// They are those with a public address or with the label. In a cluster without any such node, they are all nodes.
pub fn entries(state: &State) -> Vec<(&Node, Ipv4Addr)> {
    if state.gateway().settings.zone.is_none() {
        return Vec::new();
    }
    let with = |unlabelled: fn(&Node) -> Option<Ipv4Addr>| {
        let capable = members(state).filter(|node| node.info.features.contains(FEATURE_ZONE));
        Vec::from_iter(capable.filter_map(|node| {
            let labelled = node.label(PUBLIC_IP_LABEL).map(|value| public_ip(value).unwrap_or_default());
            Some((node, labelled.unwrap_or_else(|| unlabelled(node))?))
        }))
    };
    let public = with(|node| host_addresses(node).find(|address| is_public(*address)));
    if public.is_empty() { with(|node| host_addresses(node).next()) } else { public }
}

pub fn entry_address(state: &State, id: NodeId) -> Option<Ipv4Addr> {
    entries(state).into_iter().find(|(node, _)| node.info.id == id).map(|(_, address)| address)
}

/// The nodes that an address leads to. Several can be behind one NAT router.
pub fn nodes_at(state: &State, address: Ipv4Addr) -> impl Iterator<Item = &Node> {
    members(state).filter(move |node| {
        node.label(PUBLIC_IP_LABEL).map(public_ip) == Some(Ok(Some(address)))
            || host_addresses(node).any(|own| own == address)
    })
}

pub fn leads_to_node(state: &State, delegation: &[DelegatedServer]) -> bool {
    delegation.iter().flat_map(|server| &server.addresses).any(|address| nodes_at(state, *address).next().is_some())
}

/// Whether the parent zone was asked, and names no node.
pub fn is_undelegated(state: &State) -> bool {
    state.gateway().delegation.as_ref().is_some_and(|found| !leads_to_node(state, found))
}

/// Whether a challenge that both the zone and a DNS provider could answer goes to the zone, after so many failed orders.
///
/// A zone may be meant for a private network only. If the leader cannot ask its parent, the two take turns.
pub fn is_preferred_for_challenges(state: &State, failures: u32) -> bool {
    state.gateway().delegation.as_ref().map_or(failures % 2 == 1, |found| leads_to_node(state, found))
}

/// The records that already lead to nodes, whatever their names, and then new ones for the oldest entry nodes.
pub fn name_servers(state: &State) -> Vec<NameServer> {
    let Some(zone) = &state.gateway().settings.zone else { return Vec::new() };
    let (mut entries, found) = (entries(state), state.gateway().delegation.as_deref().unwrap_or_default());
    entries.sort_by_key(|(node, _)| (node.draining, node.uid));
    let mut all = Vec::new();
    for (server, address) in found.iter().flat_map(|server| server.addresses.iter().map(move |at| (server, *at))) {
        if let Some(node) = nodes_at(state, address).find(|node| node.info.features.contains(FEATURE_ZONE)) {
            all.push(NameServer { name: server.name.clone(), address, node: node.info.id, is_delegated: true });
        }
    }
    // A record whose name has no address yet is probably one of those that were suggested.
    let is_taken = |name: &String| found.iter().any(|server| server.name == *name && !server.addresses.is_empty());
    let mut names = (1_u32..).map(|number| format!("ns{number}-{zone}")).filter(|name| !is_taken(name));
    for (node, address) in entries {
        if all.len() < NAME_SERVERS_SUGGESTED && all.iter().all(|server| server.address != address) {
            all.extend(names.next().map(|name| NameServer { name, address, node: node.info.id, is_delegated: false }));
        }
    }
    all
}

/// Whether the zone has another address for visitors than this node's.
pub fn has_other_entry(state: &State, id: NodeId) -> bool {
    entries(state).iter().any(|(node, _)| node.info.id != id && node.is_up() && !node.draining)
}

/// How much longer resolvers may hand out the address of a node that is drained.
pub fn cached_for_ms(state: &State, node: &Node, now: Wall) -> u64 {
    let since = node.withdrawn_at.filter(|_| node.is_up());
    // The clock of a new leader may be behind.
    let left_ms = since.map_or(0, |since| WITHDRAWAL_MS.saturating_sub(now.0.abs_diff(since.0)));
    if left_ms > 0 && has_other_entry(state, node.info.id) { left_ms } else { 0 }
}
