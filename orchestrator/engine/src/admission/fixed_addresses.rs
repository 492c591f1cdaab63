//! Checks the fixed addresses outside the cluster's range, which people write without knowing that range.
//!
//! Such an address is a second one of its service, and exists only for the project's containers on that network.
//! There it would hide a host that a node can reach, so it must not overlap a node's routes.

use proto_model::id::{ProjectName, ServiceName};
use proto_model::ranges::Cidr;
use proto_model::spec::{ProjectSpec, ServiceSpec};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use super::problem;
use crate::outcome::FieldProblem;
use crate::state::State;

pub(super) fn admit(state: &State, spec: &ProjectSpec, problems: &mut Vec<FieldProblem>) {
    if spec.services.values().all(|service| state.outside_addresses(service).next().is_none()) {
        return;
    }
    let mut taken: BTreeMap<(String, Ipv4Addr), String> = BTreeMap::new();
    for (name, service) in &spec.services {
        for (key, network, address) in on_networks(state, &spec.name, service) {
            let subnet = service.connectivity.as_ref().and_then(|c| c.networks.get(key)?.subnet);
            let holder = taken.insert((network, address), name.to_string());
            let fault = holder.map(|holder| format!("is the address of {holder}"));
            let fault =
                fault.or_else(|| subnet.filter(|net| !net.contains(address)).map(|net| format!("is not within {net}")));
            if let Some(fault) = fault.or_else(|| overlap(state, spec, name, address)) {
                let field = format!("services.{name}.networks.{key}.ipv4_address");
                problems.push(problem(
                    &field,
                    &format!("{address} {fault}"),
                    "choose another address; if clients connect by service name, just remove `ipv4_address`",
                ));
            }
        }
    }
}

/// Each address with the network's key in the manifest and its name in the cluster.
fn on_networks<'a>(
    state: &'a State,
    project: &'a ProjectName,
    service: &'a ServiceSpec,
) -> impl Iterator<Item = (&'a str, String, Ipv4Addr)> {
    state.outside_addresses(service).map(|(key, on, address)| (key, on.name_in_cluster(project, key), address))
}

/// A route that appears later does not block the releases of a service that has the address already.
fn overlap(state: &State, spec: &ProjectSpec, name: &ServiceName, address: Ipv4Addr) -> Option<String> {
    let present = state.project(&spec.name).and_then(|project| project.spec().services.get(name));
    if present.is_some_and(|present| state.outside_addresses(present).any(|(.., known)| known == address)) {
        return None;
    }
    if address.is_loopback() || address.is_link_local() || address.is_multicast() || address.octets()[0] == 0 {
        return Some("is a reserved address, which a service cannot use".to_owned());
    }
    let containers = state.ranges().and_then(|ranges| ranges.nets()).map(|nets| nets.containers);
    if let Some(range) = containers.filter(|range| range.contains(address)) {
        return Some(format!("is within {range}, the range of this cluster's containers"));
    }
    state.nodes().find_map(|node| {
        let route: &Cidr = node.info.routes.iter().find(|route| route.contains(address))?;
        Some(format!("is within {route}, which node {} has a route to", node.info.hostname))
    })
}
