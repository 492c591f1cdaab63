//! IP allocation in a node's subnet. A released address is not reused until a cool-down has passed.

use super::SHIPPING;
use proto_model::spec::{NetworkAttachment, ServiceSpec};
use std::net::{IpAddr, Ipv4Addr};

use proto_model::revision::Time;

use super::State;
use crate::model::Node;
use crate::model::network::task_hosts;

/// The node's free addresses in round-robin order, starting after the last one allocated.
pub(crate) fn free_addresses<'a>(state: &'a State, node: &Node, now: Time) -> impl Iterator<Item = (IpAddr, u32)> + 'a {
    let hosts = task_hosts(&node.network);
    let start = if hosts.contains(&(node.last_host + 1)) { node.last_host + 1 } else { hosts.start };
    (start..hosts.end).chain(hosts.start..start).filter_map(move |host| {
        let address = IpAddr::V4(Ipv4Addr::from(host));
        let is_cooling_down = state.address_cooldowns.get(&address).is_some_and(|until| *until > now);
        (!is_cooling_down && !state.by_address.contains_key(&address)).then_some((address, host))
    })
}

/// Whether an address is still free at `now` after `given` more are allocated.
pub(crate) fn has_free_address(state: &State, node: &Node, given: usize, now: Time) -> bool {
    // Fast path: each task has one address, so counting is enough unless the subnet is nearly full.
    let hosts = task_hosts(&node.network);
    let taken = state.usage.get(&node.info.id).map_or(0, |u| u.tasks as usize);
    given + taken + state.address_cooldowns.len() < hosts.len() || free_addresses(state, node, now).nth(given).is_some()
}

/// When a full subnet's first address leaves its cool-down; `None` if one is free or none is cooling down.
pub(crate) fn address_free_at(state: &State, node: &Node, now: Time) -> Option<Time> {
    if has_free_address(state, node, 0, now) {
        return None;
    }
    let hosts = task_hosts(&node.network);
    let (first, last) = (IpAddr::V4(hosts.start.into()), IpAddr::V4((hosts.end - 1).into()));
    state.address_cooldowns.range(first..=last).map(|(_, until)| *until).filter(|until| *until > now).min()
}

impl State {
    /// Whether a network's subnet and fixed address have nothing to do with the range of service addresses.
    pub(crate) fn is_outside_range(&self, on: &NetworkAttachment) -> bool {
        let Some(range) = self.ranges().and_then(|ranges| ranges.nets()).map(|nets| nets.services) else {
            return false;
        };
        let is_inside = match on.ipv4_address {
            Some(address) => range.contains(address),
            None => on.subnet.is_none_or(|subnet| range.contains(subnet.address()) && range.contains(subnet.last())),
        };
        self.version >= SHIPPING && !is_inside
    }

    /// A service's fixed addresses outside that range, each with its network's key and settings.
    pub(crate) fn outside_addresses<'a>(
        &'a self,
        spec: &'a ServiceSpec,
    ) -> impl Iterator<Item = (&'a str, &'a NetworkAttachment, Ipv4Addr)> {
        let networks = spec.connectivity.iter().flat_map(|connectivity| &connectivity.networks);
        networks
            .filter_map(|(key, on)| Some((key.as_str(), on, on.ipv4_address.filter(|_| self.is_outside_range(on))?)))
    }
}
