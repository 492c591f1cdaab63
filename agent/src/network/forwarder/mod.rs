//! Proxies published host ports to a ready endpoint of the service, preferring endpoints on this node.
//!
//! Flow: listeners are reconciled with the wanted ports on each change, and every second while a bind fails. The result
//! is published as each port's status. Ports with `mode: host` are left to Docker.
//! Guarantees: a change never disturbs other listeners or open TCP connections. A port stays open while it moves to
//! another service or target. A service keeps its old port until its new one is bound.
//! Assumptions: the DNS zone knows which endpoints are ready.
//! Caveats: connections end when the agent exits. The host's routing picks the source address of UDP replies.

mod balance;
mod listen;
mod relay;
mod tcp;
mod udp;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use proto::assignment::{AssignmentSet, Forward};
use proto::id::ServiceKey;
use proto::node::ForwardStatus;
use proto::spec::{PortMode, PortRange, Protocol};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connections::Connections;
use crate::dns::zone::Zone;
use balance::Balance;

/// Pause before a port that could not be bound is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Copies the published ports of the latest assignment set into `wanted` whenever they change.
pub async fn keep_wanted(
    mut accepted: watch::Receiver<Option<Arc<AssignmentSet>>>,
    wanted: watch::Sender<Vec<Forward>>,
) {
    loop {
        let forwards = accepted.borrow_and_update().as_ref().map(|set| set.forwards.clone()).unwrap_or_default();
        wanted.send_if_modified(|now| {
            let changed = *now != forwards;
            *now = forwards;
            changed
        });
        if accepted.changed().await.is_err() {
            return;
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Forwarder;

impl Forwarder {
    /// Forwards the `wanted` ports to ready endpoints until `stop`. Publishes each port's `status`, in the same order.
    pub async fn run(
        mut wanted: watch::Receiver<Vec<Forward>>,
        zone: watch::Receiver<Arc<Zone>>,
        status: watch::Sender<Vec<ForwardStatus>>,
        connections: Connections,
        stop: CancellationToken,
    ) {
        let serving = TaskTracker::new();
        let mut ports = Ports { listeners: BTreeMap::new(), zone, connections, serving, stop: stop.clone() };
        let mut may_change = true;
        loop {
            let forwards = wanted.borrow_and_update().clone();
            let now = ports.adjust(&forwards).await;
            let troubled = now.iter().any(|port| !port.problem.is_empty());
            status.send_if_modified(|before| {
                let changed = *before != now;
                *before = now;
                changed
            });
            tokio::select! {
                () = stop.cancelled() => break,
                changed = wanted.changed(), if may_change => may_change = changed.is_ok(),
                () = tokio::time::sleep(RETRY_AFTER), if troubled => {}
            }
        }
        ports.close().await;
    }
}

/// Where the connections of a port go.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Route {
    service: ServiceKey,
    target: u16,
}

/// The key that identifies a listener. A dynamically assigned port is tied to one service and target; a fixed port can
/// move between them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct NextEndpoint {
    published: u16,
    among: Option<PortRange>,
    protocol: Protocol,
    host_ip: Option<IpAddr>,
    any_for: Option<(ServiceKey, u16)>,
}

/// What the sockets of one listener share.
#[derive(Debug)]
struct Shared {
    route: watch::Receiver<Route>,
    zone: watch::Receiver<Arc<Zone>>,
    balance: Balance,
    connections: Connections,
}

impl Shared {
    /// The ready endpoints' addresses, local ones first, and the container port.
    fn targets(&self) -> (Vec<IpAddr>, u16) {
        let route = self.route.borrow();
        let zone = self.zone.borrow();
        let targets = zone.service(&route.service).map(|service| service.targets()).unwrap_or_default();
        (self.balance.order(targets), route.target)
    }

    /// Picks the endpoint for a new UDP flow.
    fn one_target(&self) -> Option<SocketAddr> {
        let route = self.route.borrow();
        let zone = self.zone.borrow();
        let address = self.balance.one(zone.service(&route.service)?.targets())?;
        Some(SocketAddr::new(address, route.target))
    }
}

/// A bound port.
#[derive(Debug)]
struct Listener {
    service: ServiceKey,
    bound: u16,
    route: watch::Sender<Route>,
    sockets: TaskTracker,
    stop: CancellationToken,
}

impl Listener {
    /// Closes the sockets and waits until the port is released.
    async fn close(self) {
        self.stop.cancel();
        self.sockets.close();
        self.sockets.wait().await;
    }
}

impl NextEndpoint {
    fn of(forward: &Forward) -> NextEndpoint {
        let port = &forward.port;
        let any_for = (port.published == 0).then(|| (forward.service.clone(), port.target));
        let (published, among) = (port.published, port.among.filter(|_| any_for.is_some()));
        NextEndpoint { published, among, protocol: port.protocol, host_ip: port.host_ip, any_for }
    }

    /// Whether the listener `other`, on port `bound`, occupies a port that this one could use.
    fn wants(&self, other: &NextEndpoint, bound: u16) -> bool {
        let overlaps = self.host_ip.is_none() || other.host_ip.is_none() || self.host_ip == other.host_ip;
        self != other && self.protocol == other.protocol && overlaps && self.candidates().contains(&bound)
    }

    /// The ports to try, in order; 0 is any.
    fn candidates(&self) -> RangeInclusive<u16> {
        self.among.map_or(self.published..=self.published, |among| among.first..=among.last)
    }
}

#[derive(Debug)]
struct Ports {
    listeners: BTreeMap<NextEndpoint, Listener>,
    zone: watch::Receiver<Arc<Zone>>,
    connections: Connections,
    serving: TaskTracker,
    stop: CancellationToken,
}

impl Ports {
    /// Opens new listeners, closes obsolete ones, and returns the status of each port.
    async fn adjust(&mut self, forwards: &[Forward]) -> Vec<ForwardStatus> {
        let forwards: Vec<&Forward> = forwards.iter().filter(|f| f.port.mode == PortMode::Ingress).collect();
        let mut holders: BTreeMap<NextEndpoint, &Forward> = BTreeMap::new();
        for forward in &forwards {
            holders.entry(NextEndpoint::of(forward)).or_insert(forward);
        }
        // Update existing listeners first, so that a port conflict error names the port's current owner.
        let (stay, new): (Vec<_>, Vec<_>) = holders.iter().partition(|(place, _)| self.listeners.contains_key(*place));
        let mut outcomes: BTreeMap<&NextEndpoint, Result<u16, String>> = BTreeMap::new();
        for (place, holder) in stay.into_iter().chain(new) {
            let is_in_way = |other: &NextEndpoint, listener: &Listener| {
                !holders.contains_key(other) && place.wants(other, listener.bound)
            };
            // For a port range, close obsolete listeners first, so that the service can get its previous port again.
            if place.among.is_some() {
                self.close_where(is_in_way).await;
            }
            let mut result = self.open(place, holder);
            if result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse) {
                self.close_where(is_in_way).await;
                result = self.open(place, holder);
            }
            outcomes.insert(place, result.map_err(|error| self.problem(holder, &error)));
        }
        // Keep a service's old listener open while its new port cannot be bound.
        let waits = |listener: &Listener, protocol| {
            let route = listener.route.borrow().clone();
            let mut failed = holders.iter().filter(|(place, _)| outcomes.get(place).is_some_and(Result::is_err));
            failed.any(|(place, f)| {
                (place.protocol, &f.service, f.port.target) == (protocol, &route.service, route.target)
            })
        };
        self.close_where(|place, listener| !holders.contains_key(place) && !waits(listener, place.protocol)).await;
        let status = |forward: &&Forward| {
            let place = NextEndpoint::of(forward);
            let result = match holders.get(&place) {
                Some(holder) if holder != forward => Err(listen::already_published(&forward.port, &holder.service)),
                _ => outcomes.get(&place).cloned().unwrap_or(Ok(0)),
            };
            let (bound, problem) = result.map_or_else(|problem| (0, problem), |bound| (bound, String::new()));
            ForwardStatus { service: forward.service.clone(), port: forward.port.clone(), bound, problem }
        };
        forwards.iter().map(status).collect()
    }

    async fn close_where(&mut self, is_over: impl Fn(&NextEndpoint, &Listener) -> bool) {
        let over = self.listeners.extract_if(.., |place, listener| is_over(place, listener));
        for (_, listener) in over.collect::<Vec<_>>() {
            listener.close().await;
        }
    }

    /// Binds a listener for `forward`, or updates the route of the existing one. Returns the bound port.
    fn open(&mut self, place: &NextEndpoint, forward: &Forward) -> io::Result<u16> {
        let route = Route { service: forward.service.clone(), target: forward.port.target };
        if let Some(listener) = self.listeners.get_mut(place) {
            listener.service = forward.service.clone();
            listener.route.send_if_modified(|before| {
                let changed = *before != route;
                *before = route;
                changed
            });
            return Ok(listener.bound);
        }
        let listener = self.bind(place, route)?;
        let bound = listener.bound;
        self.listeners.insert(place.clone(), listener);
        Ok(bound)
    }

    fn bind(&self, place: &NextEndpoint, route: Route) -> io::Result<Listener> {
        let service = route.service.clone();
        let (sender, receiver) = watch::channel(route);
        let (zone, connections) = (self.zone.clone(), self.connections.clone());
        let shared = Arc::new(Shared { route: receiver, zone, balance: Balance::default(), connections });
        let (sockets, stop) = (TaskTracker::new(), self.stop.child_token());
        let bound = match place.protocol {
            Protocol::Tcp => {
                let (listeners, port) = listen::tcp(place.host_ip, place.candidates())?;
                let port_of = tcp::Port::new(shared, self.serving.clone(), self.stop.clone());
                for listener in listeners {
                    sockets.spawn(tcp::accept(listener, Arc::clone(&port_of), stop.clone()));
                }
                port
            }
            Protocol::Udp => {
                let (listeners, port) = listen::udp(place.host_ip, place.candidates())?;
                for socket in listeners {
                    let port = udp::Port::new(socket, Arc::clone(&shared), sockets.clone(), stop.clone());
                    sockets.spawn(port.serve());
                }
                port
            }
        };
        Ok(Listener { service, bound, route: sender, sockets, stop })
    }

    /// The message for a failed bind. Names the service that holds the port, if one does.
    fn problem(&self, forward: &Forward, error: &io::Error) -> String {
        let ours = self
            .listeners
            .iter()
            .find(|(place, l)| l.bound == forward.port.published && place.protocol == forward.port.protocol);
        match ours {
            Some((_, listener)) if error.kind() == io::ErrorKind::AddrInUse => {
                listen::already_published(&forward.port, &listener.service)
            }
            _ => listen::problem(&forward.port, error),
        }
    }

    /// Closes all ports and ends all connections.
    async fn close(self) {
        for listener in self.listeners.into_values() {
            listener.close().await;
        }
        self.serving.close();
        self.serving.wait().await;
    }
}
