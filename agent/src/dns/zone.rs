//! The cluster's DNS zone on this node: the endpoint table, overlaid with the node's view of its own tasks.
//!
//! Pure. Built for each plan; `answer` and `fast` look up names, the forwarder ready addresses.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hickory_proto::rr::Name;
use proto::endpoint::{Endpoint, EndpointState, EndpointTable, OPEN_NETWORK, ServiceEndpoints};
use proto::id::{NodeId, ServiceKey, ServiceName, TaskId};
use serde::{Deserialize, Serialize};

use super::names::{Names, decimal};
use super::service::{Asker, NameMeaning, Service};
use super::soa::soa_bytes;
use super::{SERVICE_LABEL, ZONE_LABELS};

/// The locally observed state of one of this node's tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnEndpoint {
    pub state: EndpointState,
    pub incarnation: u32,
    /// Sequence number of the status report that carries this state.
    pub sequence: u64,
}

/// The locally observed state of this node's tasks, which may be newer than the endpoint table.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct OwnView {
    pub endpoints: BTreeMap<TaskId, OwnEndpoint>,
    /// Stopped tasks. Left out of DNS even if the endpoint table still lists them.
    pub stopped: BTreeSet<TaskId>,
}

/// All names that this node answers without forwarding.
#[derive(Debug, Default)]
pub struct Zone {
    services: Vec<Service>,
    projects: HashMap<Box<[u8]>, Names>,
    holders: HashMap<IpAddr, Holder>,
    /// The service of each task's address, which decides what that client may resolve.
    clients: HashMap<IpAddr, usize>,
    /// For each network that several projects share, the names on it.
    networks: Vec<Option<NetworkNames>>,
    /// The service and the reverse name of each service address.
    service_names: HashMap<IpAddr, (usize, Name)>,
    serial: u32,
    soa_wire: Vec<u8>,
}

/// The task that owns an IP address.
#[derive(Debug)]
struct Holder {
    task: TaskId,
    slot_name: Name,
}

#[derive(Debug, Default)]
struct NetworkNames {
    services: Names,
    /// By `PROJECT-SERVICE`, the start of a container's name.
    containers: Names,
}

// === impl Zone ===

impl Zone {
    /// Builds the zone for `node`. A local task takes its state from `own`, unless the table's (incarnation, sequence)
    /// is newer. Tasks in `own.stopped` are left out.
    pub fn new(table: &EndpointTable, node: NodeId, own: &OwnView) -> Zone {
        let mut zone = Zone { serial: u32::try_from(table.revision.0 & 0xffff_ffff).unwrap_or(0), ..Zone::default() };
        zone.soa_wire = soa_bytes(zone.serial);
        for (at, (key, endpoints)) in table.services.iter().enumerate() {
            let service = zone.service_of(at, key, endpoints, node, own);
            zone.services.push(service);
            zone.names_of(key).insert(&key.service.in_dns(), at);
        }
        // A service's own name comes before an alias of the same name.
        for (at, (key, endpoints)) in table.services.iter().enumerate() {
            endpoints.aliases.iter().for_each(|alias| zone.names_of(key).insert(alias, at));
        }
        for (at, (key, endpoints)) in table.services.iter().enumerate().filter(|(_, (_, e))| !e.links.is_empty()) {
            let target = |service: &ServiceName| {
                zone.index_of(&ServiceKey { project: key.project.clone(), service: service.clone() })
            };
            let mut links = Names::default();
            for (name, service) in &endpoints.links {
                target(service).into_iter().for_each(|service| links.insert(name, service));
            }
            zone.services[at].links = links;
        }
        zone.join_networks(table);
        zone
    }

    fn join_networks(&mut self, table: &EndpointTable) {
        let mut members: BTreeMap<&str, Vec<(usize, &ServiceKey, &ServiceEndpoints)>> = BTreeMap::new();
        for (at, (key, service)) in table.services.iter().enumerate() {
            service.network.names().for_each(|network| members.entry(network).or_default().push((at, key, service)));
        }
        for (network, members) in members {
            members.iter().for_each(|(at, ..)| self.services[*at].networks.push(self.networks.len()));
            let is_shared = network != OPEN_NETWORK && members.iter().any(|m| m.1.project != members[0].1.project);
            self.networks.push(is_shared.then(|| {
                let mut names = NetworkNames::default();
                for (at, key, _) in &members {
                    names.services.insert(&key.service.in_dns(), *at);
                    names.containers.insert(&format!("{}-{}", key.project, key.service.in_dns()), *at);
                }
                for (at, _, service) in &members {
                    service.network.aliases[network].iter().for_each(|alias| names.services.insert(alias, *at));
                }
                names
            }));
        }
    }

    /// Registers a task of this node as a client. The endpoint table may not list it yet, or not any more.
    pub fn add_local(&mut self, key: &ServiceKey, address: Ipv4Addr, is_changing: bool) {
        let Some(at) = self.index_of(key) else { return };
        self.clients.insert(address.into(), at);
        self.services[at].is_changing |= is_changing;
    }

    /// Stops sending new connections to the local task at this address.
    pub fn pause(&mut self, address: IpAddr) {
        if let Some(at) = self.clients.get(&address) {
            self.services[*at].pause(address);
        }
    }

    fn index_of(&self, key: &ServiceKey) -> Option<usize> {
        self.projects.get(key.project.as_str().as_bytes())?.get(&key.service.in_dns())
    }

    fn names_of(&mut self, key: &ServiceKey) -> &mut Names {
        self.projects.entry(key.project.as_str().as_bytes().into()).or_default()
    }

    fn service_of(
        &mut self,
        at: usize,
        key: &ServiceKey,
        from: &ServiceEndpoints,
        node: NodeId,
        own: &OwnView,
    ) -> Service {
        let mut members: Vec<(&Endpoint, EndpointState)> =
            from.endpoints.iter().filter_map(|e| state_of(e, node, own).map(|state| (e, state))).collect();
        members.sort_by_key(|(endpoint, _)| (endpoint.slot, endpoint.task));
        let mut service = Service::new(key, from);
        self.service_names.extend(from.network.address.map(IpAddr::V4).zip(Some(at).zip(full_name(key, None))));
        for (endpoint, state) in members {
            let Some(name) = full_name(key, Some(endpoint.slot.0)) else { continue };
            if !from.network.borrowed {
                self.hold(at, endpoint, &name);
            }
            service.add(endpoint, state, name, endpoint.node == node);
        }
        service
    }

    /// Records the endpoint as the owner of its addresses. If two tasks claim an address, the newer task wins.
    fn hold(&mut self, service: usize, endpoint: &Endpoint, name: &Name) {
        for address in &endpoint.addresses {
            let holder = Holder { task: endpoint.task, slot_name: name.clone() };
            match self.holders.get(address) {
                Some(other) if other.task > holder.task => {}
                _ => {
                    self.holders.insert(*address, holder);
                    self.clients.insert(*address, service);
                }
            }
        }
    }

    /// The SOA serial: the revision of the endpoint table.
    pub(super) fn serial(&self) -> u32 {
        self.serial
    }

    /// The SOA record of negative answers as it goes over the wire.
    pub(super) fn soa_wire(&self) -> &[u8] {
        &self.soa_wire
    }

    pub fn service(&self, key: &ServiceKey) -> Option<&Service> {
        self.services.get(self.index_of(key)?)
    }

    /// Looks up a name, given as lowercase labels. Short names are relative to the project of `client`.
    pub fn find(&self, labels: &[&[u8]], client: Option<IpAddr>) -> NameMeaning<'_> {
        let asker =
            client.and_then(|address| Some(Asker { address, service: &self.services[*self.clients.get(&address)?] }));
        match self.find_for(labels, asker) {
            // A forwarded query would carry data out of an internal network.
            NameMeaning::Outside if asker.is_some_and(|asker| asker.service.is_internal) => NameMeaning::Nothing,
            found => found,
        }
    }

    fn find_for(&self, labels: &[&[u8]], asker: Option<Asker<'_>>) -> NameMeaning<'_> {
        match labels {
            [.., b"localhost"] => NameMeaning::Localhost,
            [inside @ .., a, b] if [*a, *b] == ZONE_LABELS => match inside {
                [] => NameMeaning::Apex,
                [SERVICE_LABEL] => NameMeaning::Exists,
                [full @ .., SERVICE_LABEL] => self.find_full(full, asker),
                _ => NameMeaning::Nothing,
            },
            [rest @ .., b"in-addr", b"arpa"] => self.find_reverse(reversed_v4(rest), asker),
            [rest @ .., b"ip6", b"arpa"] => self.find_reverse(reversed_v6(rest), asker),
            [] => NameMeaning::Outside,
            short => self.find_short(short, asker),
        }
    }

    /// `[...] SERVICE PROJECT`, the zone's labels already taken off.
    fn find_full(&self, labels: &[&[u8]], asker: Option<Asker<'_>>) -> NameMeaning<'_> {
        match labels.split_last() {
            None => NameMeaning::Nothing,
            Some((project, [])) if self.projects.contains_key(*project) => NameMeaning::Exists,
            Some((project, rest)) => self.find_in(project, rest, asker),
        }
    }

    /// Looks up a name without the zone suffix: first in the client's project, then as `[...] SERVICE PROJECT`. A miss
    /// is forwarded upstream, because it may be an external name.
    fn find_short(&self, labels: &[&[u8]], asker: Option<Asker<'_>>) -> NameMeaning<'_> {
        if let Some(own) = asker {
            let found = self.find_in(&own.service.project, labels, asker);
            if !matches!(found, NameMeaning::Nothing) {
                return found;
            }
        }
        match self.find_full(labels, asker) {
            NameMeaning::Nothing | NameMeaning::Exists => NameMeaning::Outside,
            found => found,
        }
    }

    /// Looks up a name in a project, among the services that share a network with the client. For the client's own project
    /// its `links` come first, as in Compose, and other projects' services on its networks last.
    fn find_in(&self, project: &[u8], labels: &[&[u8]], asker: Option<Asker<'_>>) -> NameMeaning<'_> {
        let Some(names) = self.projects.get(project) else { return NameMeaning::Nothing };
        let service = |names: &Names| {
            let (at, before) = names.find(labels)?;
            let found = self.visible(at, asker)?.find(&labels[..before], asker);
            (!matches!(found, NameMeaning::Nothing)).then_some(found)
        };
        let container = |names: &Names| {
            let (at, slot) = names.find_container(project, labels)?;
            Some(self.visible(at, asker)?.slot(slot))
        };
        let own = asker.map(|asker| asker.service).filter(|service| &*service.project == project);
        let mut shared = own.iter().flat_map(|own| &own.networks).filter_map(|at| self.networks[*at].as_ref());
        own.and_then(|own| service(&own.links))
            .or_else(|| service(names))
            .or_else(|| container(names))
            .or_else(|| shared.find_map(|on| service(&on.services).or_else(|| container(&on.containers))))
            .unwrap_or(NameMeaning::Nothing)
    }

    /// A client that is no task, such as the host, sees every service.
    fn visible(&self, at: usize, asker: Option<Asker<'_>>) -> Option<&Service> {
        self.services.get(at).filter(|service| asker.is_none_or(|asker| asker.service.shares_network(service)))
    }

    fn find_reverse(&self, address: Option<IpAddr>, asker: Option<Asker<'_>>) -> NameMeaning<'_> {
        let Some(address) = address else { return NameMeaning::Outside };
        let of_task = || Some((self.clients.get(&address)?, &self.holders.get(&address)?.slot_name));
        match self.service_names.get(&address).map(|(at, name)| (at, name)).or_else(of_task) {
            Some((at, name)) if self.visible(*at, asker).is_some() => NameMeaning::Reverse(name),
            Some(_) => NameMeaning::Nothing,
            None => NameMeaning::Outside,
        }
    }
}

/// The endpoint's state from the local view or the table, whichever is newer; `None` if the task has stopped.
fn state_of(endpoint: &Endpoint, node: NodeId, own: &OwnView) -> Option<EndpointState> {
    if endpoint.node != node {
        return Some(endpoint.state);
    }
    match own.endpoints.get(&endpoint.task) {
        Some(seen) if (seen.incarnation, seen.sequence) >= (endpoint.incarnation, endpoint.sequence) => {
            Some(seen.state)
        }
        Some(_) => Some(endpoint.state),
        None => (!own.stopped.contains(&endpoint.task)).then_some(endpoint.state),
    }
}

fn full_name(key: &ServiceKey, slot: Option<u32>) -> Option<Name> {
    let slot = slot.map(|slot| slot.to_string());
    let service = key.service.in_dns();
    let labels = slot.iter().map(String::as_bytes).chain(service.split('.').map(str::as_bytes));
    let labels = labels.chain([key.project.as_str().as_bytes(), SERVICE_LABEL]).chain(ZONE_LABELS);
    Name::from_labels(labels).ok()
}

// === Labels ===

/// RFC 1035 section 3.5: the octets, last first.
fn reversed_v4(labels: &[&[u8]]) -> Option<IpAddr> {
    let [d, c, b, a] = labels else { return None };
    let octet = |label: &[u8]| u8::try_from(decimal(label)?).ok();
    Some(Ipv4Addr::new(octet(a)?, octet(b)?, octet(c)?, octet(d)?).into())
}

/// RFC 3596 section 2.5: the hexadecimal digits, last first.
fn reversed_v6(labels: &[&[u8]]) -> Option<IpAddr> {
    if labels.len() != 32 {
        return None;
    }
    let mut bits: u128 = 0;
    for label in labels.iter().rev() {
        let [digit] = label else { return None };
        bits = bits << 4 | u128::from(char::from(*digit).to_digit(16)?);
    }
    Some(Ipv6Addr::from(bits).into())
}

#[cfg(test)]
mod tests;
