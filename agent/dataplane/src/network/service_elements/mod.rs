//! The part of the rules that grows with the cluster: where each service address leads, and who is on which network.
//!
//! Pure. It is kept from plan to plan, and only the services that changed are worked out again. `ruleset` reads it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use proto::endpoint::{EndpointTable, OPEN_NETWORK, ServiceEndpoints};
use proto::id::{NodeId, ServiceKey};
use proto::ranges::{Cidr, only_v4};

use super::nftables::Elements;
use super::overlay::Tunnel;
use super::plan::NetworkPlan;
use crate::dns::zone::Zone;

/// The first packet of a connection is marked with this plus the number of the chosen endpoint. Small marks are in common
/// use for policy routing.
pub(super) const ENDPOINT_MARK: u32 = 0x5700_0000;

#[derive(Debug, Default)]
pub struct ServiceElements {
    /// Service address to verdict.
    pub(super) services: Elements,
    /// Service address and mark to endpoint. Local endpoints come first.
    pub(super) backends: Elements,
    /// How many services have each number of endpoints.
    pub(super) sizes: BTreeMap<usize, usize>,
    /// Other nodes' tasks on each network.
    pub(super) members: BTreeMap<String, Elements>,
    /// Other nodes' tasks that are not on `OPEN_NETWORK`.
    pub(super) separated: Elements,
    /// The services that have an address outside the cluster's range.
    pub(super) with_fixed_addresses: BTreeSet<ServiceKey>,
    targets: BTreeMap<Ipv4Addr, Vec<Ipv4Addr>>,
    // What they were worked out from.
    table: Arc<EndpointTable>,
    local: BTreeSet<ServiceKey>,
    reachable: BTreeSet<Cidr>,
}

impl ServiceElements {
    /// Follows the next plan of the same node. Returns whether a service address has lost an endpoint.
    pub fn update(&mut self, plan: &NetworkPlan, zone: &Zone, tunnels: &[Tunnel]) -> bool {
        let old = std::mem::replace(&mut self.table, Arc::clone(&plan.table));
        let changed: Vec<&ServiceKey> = plan.table.changed_since(&old).collect();
        // All are taken out first: an address may pass from one service to another.
        for (table, is_member) in [(&old, false), (&plan.table, true)] {
            for service in changed.iter().filter_map(|key| table.services.get(*key)) {
                self.set_membership(service, plan.node, is_member);
            }
        }
        for key in &changed {
            match plan.table.services.get(*key).is_some_and(|service| !service.network.fixed_addresses.is_empty()) {
                true => self.with_fixed_addresses.insert((*key).clone()),
                false => self.with_fixed_addresses.remove(*key),
            };
        }
        let was_local = std::mem::replace(&mut self.local, zone.local_services().clone());
        let mut stale: BTreeSet<&ServiceKey> =
            changed.into_iter().chain(&was_local).chain(zone.local_services()).collect();
        let answering = tunnels.iter().filter(|tunnel| tunnel.health.answers()).map(|tunnel| tunnel.network.cidr());
        if std::mem::replace(&mut self.reachable, answering.chain([plan.network.cidr()]).collect()) != self.reachable {
            stale.extend(plan.table.services.keys());
        }
        let addresses = stale.iter().filter_map(|key| old.services.get(*key)?.network.address);
        let before: Vec<_> = addresses.map(|address| (address, self.remove(address))).collect();
        for (key, service) in stale.into_iter().filter_map(|key| plan.table.services.get_key_value(key)) {
            let Some(address) = service.network.address else { continue };
            let is_reachable = |task: &Ipv4Addr| {
                Cidr::containing(*task, plan.network.prefix).is_ok_and(|net| self.reachable.contains(&net))
            };
            let targets = zone.service(key).map(|service| service.backends(is_reachable)).unwrap_or_default();
            self.insert(address, targets, service.network.expects_endpoint);
        }
        before.iter().any(|(address, targets)| targets.iter().any(|target| !self.leads_to(*address, *target)))
    }

    /// Where a service address leads, sorted.
    pub(super) fn targets(&self, address: Ipv4Addr) -> &[Ipv4Addr] {
        self.targets.get(&address).map_or(&[], Vec::as_slice)
    }

    /// Whether `dialled` is an address of services, and leads to `endpoint` no longer.
    pub(super) fn is_stale(&self, range: Cidr, dialled: Ipv4Addr, endpoint: Ipv4Addr) -> bool {
        if range.contains(dialled) {
            return !self.leads_to(dialled, endpoint);
        }
        let networks = self.with_fixed_addresses.iter().filter_map(|key| Some(&self.table.services.get(key)?.network));
        let meant = networks.filter(|network| network.fixed_addresses.values().any(|fixed| *fixed == dialled));
        let mut addresses = meant.filter_map(|network| network.address).peekable();
        addresses.peek().is_some() && !addresses.any(|address| self.leads_to(address, endpoint))
    }

    pub(super) fn leads_to(&self, address: Ipv4Addr, endpoint: Ipv4Addr) -> bool {
        self.targets(address).binary_search(&endpoint).is_ok()
    }

    fn insert(&mut self, address: Ipv4Addr, mut targets: Vec<Ipv4Addr>, expects_endpoint: bool) {
        if targets.is_empty() {
            // The client sends its SYN again, and reaches the next container instead of failing.
            return self.services.extend(expects_endpoint.then(|| (address.to_string(), "drop")));
        }
        *self.sizes.entry(targets.len()).or_default() += 1;
        self.services.insert(address.to_string(), format!("goto one_of_{}", targets.len()));
        self.backends.extend(backend_keys(address).zip(targets.iter().map(Ipv4Addr::to_string)));
        targets.sort_unstable();
        self.targets.insert(address, targets);
    }

    /// Returns where the address led.
    fn remove(&mut self, address: Ipv4Addr) -> Vec<Ipv4Addr> {
        let targets = self.targets.remove(&address).unwrap_or_default();
        self.services.remove(&address.to_string());
        for key in backend_keys(address).take(targets.len()) {
            self.backends.remove(&key);
        }
        if let Some(services @ 2..) = self.sizes.remove(&targets.len()) {
            self.sizes.insert(targets.len(), services - 1);
        }
        targets
    }

    fn set_membership(&mut self, service: &ServiceEndpoints, node: NodeId, is_member: bool) {
        if service.network.borrowed {
            return;
        }
        let remote = service.endpoints.iter().filter(|e| e.node != node).flat_map(|e| only_v4(&e.addresses));
        let remote = remote.chain(service.network.on_lost_nodes.iter().copied()).map(|address| address.to_string());
        let change = |set: &mut Elements| {
            for address in remote.clone() {
                if is_member {
                    set.insert(address, String::new())
                } else {
                    set.remove(&address)
                };
            }
        };
        for network in service.network.names().filter(|network| *network != OPEN_NETWORK) {
            let mut members = self.members.remove(network).unwrap_or_default();
            change(&mut members);
            self.members.extend((!members.is_empty()).then(|| (network.to_owned(), members)));
        }
        if !service.network.names().any(|network| network == OPEN_NETWORK) {
            change(&mut self.separated);
        }
    }
}

fn backend_keys(address: Ipv4Addr) -> impl Iterator<Item = String> {
    (ENDPOINT_MARK..).map(move |mark| format!("{address} . {mark}"))
}

#[cfg(test)]
mod tests;
