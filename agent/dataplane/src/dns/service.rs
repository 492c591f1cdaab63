//! The DNS data of one service: which addresses each client gets, and in which order.
//!
//! Pure. Built by `zone` from the endpoint table; read by `answer`, `fast` and the port forwarder.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hickory_proto::rr::Name;
use proto::endpoint::{Endpoint, EndpointState, NamedPort, ServiceEndpoints};
use proto::id::ServiceKey;
use proto::ranges::only_v4;
use proto::spec::{EndpointMode, Protocol};

use super::names::{Names, slot_number};

/// Keeps an answer within one TCP message. A larger service returns a different subset each time.
pub const ANSWER_RECORDS_MAX: usize = 1_000;
/// `tasks.SERVICE` resolves to all running tasks, ready or not.
const TASKS_LABEL: &[u8] = b"tasks";

#[derive(Debug, Clone, Default)]
pub struct Service {
    pub(super) project: Box<[u8]>,
    /// Aliases for other services (Compose `links`), visible only to this service's tasks.
    pub(super) links: Names,
    ports: Vec<NamedPort>,
    ready: Members,
    /// All running tasks, including the ready ones.
    running: Members,
    slots: BTreeMap<u32, SlotName>,
    near: Vec<IpAddr>,
    far: Vec<IpAddr>,
    states: HashMap<IpAddr, EndpointState>,
    /// The service address, if the name resolves to that instead of the endpoints.
    vip: Option<Addresses>,
    pub(super) networks: Vec<String>,
    /// Its tasks must not resolve outside names.
    pub(super) is_internal: bool,
    /// An update is replacing a task of it on this node, so clients should wait longer for an endpoint.
    pub is_changing: bool,
    /// It may be asleep or waking, so clients should wait longer still.
    pub may_be_waking: bool,
    /// It has no task and none is coming, as when it is stopped, so clients should not wait at all.
    pub is_deserted: bool,
    /// Ready tasks that get requests only through the gateway, during a canary update.
    pub gateway_only: Vec<IpAddr>,
    /// Tasks that run but are not ready: on this node, and on others.
    unready: [Vec<IpAddr>; 2],
    /// Tasks on nodes whose agent is silent: the last resort for clients, since they may still run.
    lost: Vec<IpAddr>,
    /// Draining tasks that still get connections through a route or a published port, if no task is ready.
    pub(super) last_to_leave: Vec<IpAddr>,
}

/// A subset of a service's tasks.
#[derive(Debug, Clone, Default)]
struct Members {
    addresses: Addresses,
    slots: Vec<u32>,
}

/// The DNS name and addresses of one replica slot.
#[derive(Debug, Clone)]
pub struct SlotName {
    pub(super) name: Name,
    pub(super) addresses: Addresses,
    state: EndpointState,
}

/// Addresses by family, in the order of slots.
#[derive(Debug, Clone, Default)]
pub struct Addresses {
    pub v4: Vec<Ipv4Addr>,
    pub v6: Vec<Ipv6Addr>,
}

/// The answer for a slot without a task.
static NO_ADDRESSES: Addresses = Addresses { v4: Vec::new(), v6: Vec::new() };

/// Addresses to answer with.
#[derive(Debug, Clone, Copy)]
pub struct Choice<'a> {
    all: &'a Addresses,
    first: Option<IpAddr>,
}

/// The task that sent a query.
#[derive(Debug, Clone, Copy)]
pub(super) struct Asker<'a> {
    pub(super) address: IpAddr,
    pub(super) service: &'a Service,
}

/// The result of a name lookup.
#[derive(Debug)]
pub enum NameMeaning<'a> {
    /// A service, all its tasks, or one of them.
    Addresses(Choice<'a>),
    /// The SRV name of a service's port.
    Port(&'a Service, u16),
    /// The reverse name of a task's address.
    Reverse(&'a Name),
    /// `localhost` or a name below it.
    Localhost,
    /// A route's host, whose address is that of this node's gateway. Its other records are upstream.
    Gateway(Ipv4Addr),
    /// The name of a discovery API, or one in Consul's domain.
    Discovery(agent_discovery::dns::Found),
    /// The zone itself.
    Apex,
    /// A name that has no records, but has names below it (NODATA).
    Exists,
    /// An unknown name in the cluster's zone (NXDOMAIN).
    Nothing,
    /// An external name, to be forwarded upstream.
    Outside,
}

// === impl Service ===

impl Service {
    pub(super) fn new(key: &ServiceKey, from: &ServiceEndpoints) -> Service {
        let vip = from.network.address.filter(|_| from.network.mode == EndpointMode::Vip);
        Service {
            project: key.project.as_str().as_bytes().into(),
            ports: from.ports.clone(),
            vip: vip.map(|address| Addresses { v4: vec![address], v6: Vec::new() }),
            is_internal: from.network.internal,
            may_be_waking: from.network.expects_endpoint && from.network.load.as_ref().is_some_and(|p| p.can_sleep),
            is_deserted: from.endpoints.is_empty() && !from.network.expects_endpoint,
            networks: from.network.names().map(str::to_owned).collect(),
            lost: from.network.on_lost_nodes.iter().copied().map(IpAddr::V4).collect(),
            ..Service::default()
        }
    }

    pub(super) fn shares_network(&self, other: &Service) -> bool {
        self.networks.iter().any(|network| other.networks.contains(network))
    }

    /// Stops sending new connections to a local endpoint. DNS still lists it.
    pub(super) fn pause(&mut self, address: IpAddr) {
        self.near.retain(|target| *target != address);
    }

    /// Where the service address leads: to the ready endpoints, or else to those that run, as far as they are reachable.
    pub fn backends(&self, is_reachable: impl Fn(&Ipv4Addr) -> bool) -> Vec<Ipv4Addr> {
        let of = |near: &[IpAddr], far: &[IpAddr]| -> Vec<Ipv4Addr> {
            only_v4(near).chain(only_v4(far).filter(&is_reachable)).collect()
        };
        let tiers = [(&self.near[..], &self.far), (&self.unready[0], &self.unready[1]), (&[], &self.lost)];
        tiers.into_iter().map(|(near, far)| of(near, far)).find(|backends| !backends.is_empty()).unwrap_or_default()
    }

    /// Adds a task. Must be called in slot order. `is_near`: the task runs on this node.
    pub(super) fn add(&mut self, endpoint: &Endpoint, state: EndpointState, name: Name, is_near: bool) {
        for address in &endpoint.addresses {
            self.states.insert(*address, state);
        }
        let slot = endpoint.slot.0;
        let entry = self.slots.entry(slot).or_insert(SlotName { name, addresses: Addresses::default(), state });
        // During a replacement two tasks share a slot. Its name resolves to the one that is closer to ready.
        if rank(state) > rank(entry.state) {
            entry.addresses = Addresses::default();
            entry.state = state;
        }
        if state == entry.state && state != EndpointState::Draining {
            entry.addresses.extend(&endpoint.addresses);
        }
        if state == EndpointState::Ready {
            self.ready.add(slot, &endpoint.addresses);
            let targets = if is_near { &mut self.near } else { &mut self.far };
            targets.extend(endpoint.addresses.first());
        }
        if state == EndpointState::Running {
            self.unready[usize::from(!is_near)].extend(endpoint.addresses.first());
        }
        if matches!(state, EndpointState::Ready | EndpointState::Running) {
            self.running.add(slot, &endpoint.addresses);
        }
    }

    /// Resolves the labels in front of the service's name: none, `tasks`, a slot number or `_port._proto`.
    pub(super) fn find(&self, labels: &[&[u8]], asker: Option<Asker<'_>>) -> NameMeaning<'_> {
        match labels {
            [] => NameMeaning::Addresses(self.choice(asker)),
            [TASKS_LABEL] => NameMeaning::Addresses(Choice { all: &self.running.addresses, first: None }),
            [one] => match (slot_number(one), protocol(one)) {
                (Some(slot), _) => self.slot(slot),
                (None, Some(p)) if self.ports.iter().any(|port| port.protocol == p) => NameMeaning::Exists,
                _ => NameMeaning::Nothing,
            },
            [name, proto] => match (name.strip_prefix(b"_"), protocol(proto)) {
                (Some(name), Some(p)) => self.find_port(name, p),
                _ => NameMeaning::Nothing,
            },
            _ => NameMeaning::Nothing,
        }
    }

    /// A task that looks up its own service gets all running tasks, itself first. So a health check hits its own
    /// container, a server can bind to its service name, and peers find each other before any is ready.
    fn choice(&self, asker: Option<Asker<'_>>) -> Choice<'_> {
        match asker.filter(|asker| std::ptr::eq(asker.service, self)) {
            Some(own) => Choice { all: &self.running.addresses, first: Some(own.address) },
            None => Choice { all: self.vip.as_ref().unwrap_or(&self.answered().addresses), first: None },
        }
    }

    /// The ready tasks or, if none is ready, all running tasks.
    fn answered(&self) -> &Members {
        if self.ready.slots.is_empty() { &self.running } else { &self.ready }
    }

    pub(super) fn slot(&self, slot: u32) -> NameMeaning<'_> {
        let all = self.slots.get(&slot).map_or(&NO_ADDRESSES, |slot| &slot.addresses);
        NameMeaning::Addresses(Choice { all, first: None })
    }

    fn find_port(&self, name: &[u8], protocol: Protocol) -> NameMeaning<'_> {
        let named = |port: &&NamedPort| port.name.as_bytes().eq_ignore_ascii_case(name);
        let numbered = |port: &&NamedPort| port.port.to_string().as_bytes() == name;
        let mut of_protocol = self.ports.iter().filter(|port| port.protocol == protocol);
        match of_protocol.clone().find(named).or_else(|| of_protocol.find(numbered)) {
            Some(port) => NameMeaning::Port(self, port.port),
            None => NameMeaning::Nothing,
        }
    }

    /// Addresses of ready endpoints.
    pub fn ready(&self) -> &Addresses {
        &self.ready.addresses
    }

    /// The slots that the service's name resolves to, in order.
    pub(super) fn answered_slots(&self) -> impl ExactSizeIterator<Item = Option<&SlotName>> + Clone {
        self.answered().slots.iter().map(|slot| self.slots.get(slot))
    }

    /// One address of each ready endpoint, to connect to: those on this node, and those on others.
    pub fn targets(&self) -> [&[IpAddr]; 2] {
        let last_resort = if self.last_to_leave.is_empty() { &self.lost } else { &self.last_to_leave };
        [&self.near, if self.near.is_empty() && self.far.is_empty() { last_resort } else { &self.far }]
    }

    /// The state of the endpoint with `address`; `None` when there is none.
    pub fn endpoint_state(&self, address: IpAddr) -> Option<EndpointState> {
        self.states
            .get(&address)
            .copied()
            .or_else(|| self.targets()[1].contains(&address).then_some(EndpointState::Ready))
    }
}

impl Members {
    fn add(&mut self, slot: u32, addresses: &[IpAddr]) {
        self.addresses.extend(addresses);
        if self.slots.last() != Some(&slot) {
            self.slots.push(slot);
        }
    }
}

impl Addresses {
    fn extend(&mut self, addresses: &[IpAddr]) {
        for address in addresses {
            match address {
                IpAddr::V4(a) => self.v4.push(*a),
                IpAddr::V6(a) => self.v6.push(*a),
            }
        }
    }
}

fn rank(state: EndpointState) -> u8 {
    match state {
        EndpointState::Draining => 0,
        EndpointState::Starting => 1,
        EndpointState::Running => 2,
        EndpointState::Ready => 3,
    }
}

// === impl Choice ===

impl<'a> Choice<'a> {
    /// The IPv4 addresses, rotated by `seed`.
    pub(super) fn v4(self, seed: u32) -> impl ExactSizeIterator<Item = Ipv4Addr> + use<'a> {
        let first = self.first.and_then(|ip| if let IpAddr::V4(ip) = ip { Some(ip) } else { None });
        ordered(&self.all.v4, placed(first, &self.all.v4), seed)
    }

    /// The IPv6 addresses, rotated by `seed`.
    pub(super) fn v6(self, seed: u32) -> impl ExactSizeIterator<Item = Ipv6Addr> + use<'a> {
        let first = self.first.and_then(|ip| if let IpAddr::V6(ip) = ip { Some(ip) } else { None });
        ordered(&self.all.v6, placed(first, &self.all.v6), seed)
    }
}

/// Pairs `first` with its index in `items`, or with `items.len()` if it is not among them.
fn placed<T: Copy + PartialEq>(first: Option<T>, items: &[T]) -> Option<(T, usize)> {
    first.map(|first| (first, items.iter().position(|item| *item == first).unwrap_or(items.len())))
}

/// Yields `first`, if given, then the other items rotated by `seed`; at most `ANSWER_RECORDS_MAX` in total.
pub(super) fn ordered<T: Copy>(items: &[T], first: Option<(T, usize)>, seed: u32) -> impl ExactSizeIterator<Item = T> {
    let place = first.map_or(items.len(), |(_, place)| place);
    let (before, others) = (usize::from(first.is_some()), items.len() - usize::from(place < items.len()));
    let start = if others == 0 { 0 } else { seed as usize % others };
    let count = (before + others).min(ANSWER_RECORDS_MAX);
    (0..count).map(move |i| match first {
        Some((first, _)) if i == 0 => first,
        _ => {
            let at = start + i - before;
            let at = if at < others { at } else { at - others };
            items[if at < place { at } else { at + 1 }]
        }
    })
}

fn protocol(label: &[u8]) -> Option<Protocol> {
    match label {
        b"_tcp" => Some(Protocol::Tcp),
        b"_udp" => Some(Protocol::Udp),
        _ => None,
    }
}
