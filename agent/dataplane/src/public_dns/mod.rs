//! The name server of the delegated zone. It exists only on entry nodes and delegated ones, while a zone is set.
//!
//! # Flow
//! With each pass of the data plane, `listing` turns this node's own verdict and the peers' pings into addresses.
//! `listener` answers with them by `answer`, within the limits of `rate`.
//!
//! # Guarantees
//! Failover needs no server, no agent and no quorum. The answer for a name in the zone is never empty.
//!
//! # Caveats
//! A node that is cut off from its peers, but not from the internet, lists only itself.

pub mod answer;
mod listener;
mod listing;
mod rate;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::command;
use proto::host_routes::is_for_containers;
use proto::sync::Mutex;
use proto::zone::PublicZone;
use tokio::sync::watch;

use crate::dns::PORT;
use crate::network::beacon::Beacon;
use crate::network::plan::NetworkPlan;
use crate::publish::publish;
use crate::sockets::Sockets;
use answer::Authority;
use listener::{Listener, Shared};
use listing::{Candidate, Listing};
use rate::RateLimit;

/// How often the host's addresses are looked at, and one that could not be bound is tried again.
const BIND_EVERY: Duration = Duration::from_secs(5);

/// By the address of each peer's bridge. A peer of which nothing is known yet is missing.
pub(crate) type PeerBeacons = BTreeMap<Ipv4Addr, Beacon>;

#[derive(Debug)]
pub(crate) struct PublicDns {
    sockets: Sockets,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    listing: Listing,
    authority: watch::Sender<Arc<Authority>>,
    shared: Shared,
    listeners: Vec<Listener>,
    /// The public addresses for which they were last opened, and when.
    bound: Option<(BTreeSet<Ipv4Addr>, Instant)>,
    problem: Option<String>,
}

impl PublicDns {
    pub(crate) fn new(sockets: Sockets) -> PublicDns {
        PublicDns { sockets, running: None }
    }

    /// Opens or closes the port as the plan says. Returns what keeps this node from answering.
    pub(crate) fn follow(&mut self, plan: &NetworkPlan, own: Beacon, peers: &PeerBeacons) -> Option<String> {
        let (now, mut running) = (Instant::now(), self.running.take());
        let zone = plan.table.gateway.zone.as_ref()?;
        let public = Some(zone.addresses_of(plan.node)).filter(|addresses| !addresses.is_empty())?;
        let mut listing = running.as_mut().map(|running| std::mem::take(&mut running.listing)).unwrap_or_default();
        let addresses = listing.addresses(&candidates(plan, zone, own, peers), now);
        let authority = Arc::new(Authority::new(zone, addresses)?);
        let running = self.running.insert(running.unwrap_or_else(|| Running::new(Arc::clone(&authority), now)));
        running.listing = listing;
        publish(&running.authority, authority);
        if running.bound.as_ref().is_none_or(|(before, at)| *before != public || now.duration_since(*at) >= BIND_EVERY)
        {
            running.problem = running.listen(&self.sockets, plan, &public);
            running.bound = Some((public, now));
        }
        running.problem.clone()
    }
}

impl Running {
    fn new(authority: Arc<Authority>, now: Instant) -> Running {
        let authority = watch::Sender::new(authority);
        let shared = Shared { authority: authority.subscribe(), rate: Arc::new(Mutex::new(RateLimit::new(now))) };
        Running { listing: Listing::default(), authority, shared, listeners: Vec::new(), bound: None, problem: None }
    }

    /// Never binds the wildcard address, because systemd-resolved and the containers' resolver have this port on theirs.
    /// A public address that is not on the host may be translated to any of the host's own.
    fn listen(&mut self, sockets: &Sockets, plan: &NetworkPlan, public: &BTreeSet<Ipv4Addr>) -> Option<String> {
        let own = host_addresses();
        let wanted = if public.is_subset(&own) { public.clone() } else { own };
        self.listeners.retain(|listener| matches!(listener.address.ip(), IpAddr::V4(at) if wanted.contains(&at)));
        let mut failures = BTreeMap::new();
        for address in wanted {
            if self.listeners.iter().all(|listener| listener.address.ip() != address) {
                match Listener::open(sockets, (address, PORT).into(), &self.shared) {
                    Ok(listener) => self.listeners.push(listener),
                    Err(error) => _ = failures.insert(address, error),
                }
            }
        }
        // A program such as libvirt's dnsmasq may keep an address that visitors do not use.
        let advertised = plan.table.nodes.iter().find(|node| node.id == plan.node).and_then(|node| node.address);
        let matters =
            |address: &Ipv4Addr| self.listeners.is_empty() || public.contains(address) || Some(*address) == advertised;
        failures.into_iter().find(|(address, _)| matters(address)).map(|(address, error)| problem(address, &error))
    }
}

/// Without any entry node, the name servers themselves get the visitors.
fn candidates(plan: &NetworkPlan, zone: &PublicZone, own: Beacon, peers: &PeerBeacons) -> Vec<Candidate> {
    let nodes = BTreeMap::from_iter(plan.table.nodes.iter().map(|node| (node.id, node)));
    let entries = if zone.entries.is_empty() { &zone.delegated } else { &zone.entries };
    let all = entries.iter().filter_map(|entry| {
        let node = nodes.get(&entry.node)?;
        let beacon = if node.id == plan.node { Some(own) } else { peers.get(&node.network.gateway).copied() };
        Some(Candidate { node: node.id, address: entry.address, beacon, is_up: node.up, is_draining: node.draining })
    });
    all.collect()
}

/// Without those on loopback and on containers' networks.
fn host_addresses() -> BTreeSet<Ipv4Addr> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten().filter(|one| !is_for_containers(&one.interface_name));
    all.filter_map(|one| Some(one.address?.as_sockaddr_in()?.ip())).filter(|address| !address.is_loopback()).collect()
}

fn problem(address: Ipv4Addr, error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => format!(
            "this node cannot answer for the zone, because another program listens on {address}:{PORT}; `{}` shows the \
             program; stop it, or make it listen on another address",
            command!("ss -lnptu 'sport = :{}'", PORT)
        ),
        _ => format!("this node cannot answer for the zone on {address}:{PORT}: {error}"),
    }
}
