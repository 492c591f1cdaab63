//! Chooses the service addresses of a project, or says why the manifest's wishes cannot be met.
//!
//! A service keeps its address. The search for a new one starts at a hash of the name, so that a service that is deleted
//! and applied again usually gets the same one, and no other service inherits its clients.

use proto_model::digest::short_hash;
use proto_model::id::{ServiceKey, ServiceName};
use proto_model::ranges::Cidr;
use proto_model::spec::{Connectivity, ProjectSpec};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use crate::outcome::FieldProblem;
use crate::state::State;

/// What a manifest asks of one service's address.
struct Wish {
    key: ServiceKey,
    /// The address comes from here: a single address if it is fixed.
    pool: Cidr,
    /// The manifest's field that says so.
    field: String,
    present: Option<Ipv4Addr>,
}

/// The services of `spec` that need another address than they have, each with its new one.
pub(crate) fn choose(state: &State, spec: &ProjectSpec) -> Result<Vec<(ServiceKey, Ipv4Addr)>, FieldProblem> {
    let Some(range) = state.ranges().and_then(|ranges| ranges.nets()).map(|nets| nets.services) else {
        return Ok(Vec::new());
    };
    let mut wishes = Vec::new();
    for (name, service) in spec.services.iter().filter(|(_, service)| !service.container.isolation.host_network) {
        let Some(connectivity) = service.connectivity.as_ref().filter(|_| !service.container.isolation.no_network)
        else {
            continue;
        };
        let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
        let (pool, field) = pool(state, name, connectivity, range)?;
        let present = state.service(&key).and_then(|service| service.address);
        if !present.is_some_and(|address| pool.contains(address)) {
            wishes.push(Wish { key, pool, field, present });
        }
    }
    if wishes.is_empty() {
        return Ok(Vec::new());
    }
    let mut taken: BTreeMap<Ipv4Addr, &ServiceKey> =
        state.services().filter_map(|s| Some((s.address?, &s.key))).collect();
    for given_up in wishes.iter().filter_map(|wish| wish.present) {
        taken.remove(&given_up);
    }
    // The narrowest wishes first, so that a free choice does not take a fixed address.
    wishes.sort_by_key(|wish| std::cmp::Reverse(wish.pool.prefix()));
    let mut chosen = Vec::new();
    for wish in &wishes {
        let address = candidates(wish).find(|address| !taken.contains_key(address)).ok_or_else(|| {
            let (message, hint) = match taken.get(&wish.pool.address()).filter(|_| wish.pool.prefix() == 32) {
                Some(holder) => {
                    (format!("{} is the address of {holder}", wish.pool.address()), "choose another address")
                }
                None => {
                    (format!("no service address is free in {}", wish.pool), "use a larger subnet, or fewer services")
                }
            };
            FieldProblem { field: wish.field.clone(), message, hint: hint.to_owned() }
        })?;
        taken.insert(address, &wish.key);
        chosen.push((wish.key.clone(), address));
    }
    Ok(chosen)
}

/// Where a service's address must come from, and the field that says so.
fn pool(
    state: &State,
    name: &ServiceName,
    connectivity: &Connectivity,
    range: Cidr,
) -> Result<(Cidr, String), FieldProblem> {
    let mut narrowest = (range, format!("services.{name}"));
    for (network, on) in connectivity.networks.iter().filter(|(_, on)| !state.is_outside_range(on)) {
        let subnet = on.subnet.map(|subnet| (subnet, subnet.to_string(), format!("networks.{network}.ipam")));
        let field = format!("services.{name}.networks.{network}.ipv4_address");
        for (net, text, field) in
            subnet.into_iter().chain(on.ipv4_address.map(|a| (Cidr::host(a), a.to_string(), field)))
        {
            // The range's first address is the nodes' own, for their self-test.
            if !range.contains(net.address()) || !range.contains(net.last()) || net == Cidr::host(range.address()) {
                let message = format!("{text} is not within {range}, the range of this cluster's service addresses");
                let hint = format!(
                    "choose addresses in {range}; if clients connect by service name, just remove this setting"
                );
                return Err(FieldProblem { field, message, hint });
            }
            if let Some(subnet) = on.subnet.filter(|subnet| !subnet.contains(net.address())) {
                let message = format!("{text} is not within {subnet}, the subnet of network `{network}`");
                return Err(FieldProblem { field, message, hint: "choose an address in that subnet".to_owned() });
            }
            if net.prefix() == 32 && narrowest.0.prefix() == 32 && net != narrowest.0 {
                let message = format!(
                    "`{name}` can have only one address across all its networks, and already has {}",
                    narrowest.0.address()
                );
                return Err(FieldProblem { field, message, hint: "keep only one `ipv4_address`".to_owned() });
            }
            if net.prefix() > narrowest.0.prefix() {
                narrowest = (net, field);
            }
        }
    }
    Ok(narrowest)
}

/// Unless it is fixed, an address does not end in 0 or 255: some programs refuse those.
fn candidates(wish: &Wish) -> impl Iterator<Item = Ipv4Addr> {
    let (pool, size) = (wish.pool, 1_u64 << (32 - wish.pool.prefix()));
    let start = u64::from_str_radix(&short_hash(&wish.key.to_string()), 16).unwrap_or(0) % size;
    let all = (start..size).chain(0..start).filter_map(move |n| pool.nth(u32::try_from(n).ok()?));
    all.filter(move |address| size == 1 || *address != pool.address() && !matches!(address.octets()[3], 0 | 255))
}
