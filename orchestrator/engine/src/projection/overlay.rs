//! Projection: how each node is reached by the others, and whose tunnels must be encrypted.

use proto_model::node::{FEATURE_ENCRYPT, FEATURE_OVERLAY};
use proto_model::overlay::{OverlayNode, is_private};
use proto_model::ranges::only_v4;
use std::net::Ipv4Addr;

use crate::model::Node;
use crate::state::State;

/// In the order of `State::nodes`.
pub fn overlay_nodes(state: &State) -> Vec<OverlayNode> {
    // Two private addresses may then lie in different networks, with an unrelated host at the other's address.
    let over_internet = has_public_server(state);
    let overlay_node = |node: &Node| {
        let (info, address) = (&node.info, address(node));
        OverlayNode {
            id: info.id,
            name: info.hostname.clone(),
            network: node.network,
            address,
            up: node.is_up(),
            draining: node.draining,
            wireguard: info.wireguard,
            other_addresses: info.other_addresses.clone(),
            encrypt: over_internet || info.features.contains(FEATURE_ENCRYPT) || address.is_some_and(is_public),
            behind_nat: over_internet && address.is_some_and(is_private),
        }
    };
    state.nodes().map(|node| overlay_node(node)).collect()
}

fn address(node: &Node) -> Option<Ipv4Addr> {
    only_v4(&node.info.addresses).next().filter(|_| node.info.features.contains(FEATURE_OVERLAY))
}

fn is_public(address: Ipv4Addr) -> bool {
    !is_private(address) && !address.is_loopback() && !address.is_unspecified()
}

/// A server that advertises an IPv6 address counts as public if any node is.
fn has_public_server(state: &State) -> bool {
    let has_public_node = |_| state.nodes().any(|node| address(node).is_some_and(is_public));
    let mut hosts = state.servers().filter_map(|server| Some(server.info.peers.rsplit_once(':')?.0));
    hosts.any(|host| host.parse().map_or_else(has_public_node, is_public))
}
