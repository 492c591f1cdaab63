//! Proxies published host ports to a ready endpoint of the service, preferring endpoints on this node.
//!
//! Flow: the data plane calls `adjust` on each change, and periodically so that failed binds are retried.
//! Ports with `mode: host` are left to Docker.
//! Guarantees: a change never disturbs other listeners or open TCP connections. A port stays open while it moves to
//! another service or target. A service keeps its old port until its new one is bound.
//! Assumptions: the DNS zone knows which endpoints are ready.

mod balance;
mod datagram;
mod dial;
mod flow_counts;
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

use proto::assignment::Forward;
use proto::id::ServiceKey;
use proto::node::ForwardStatus;
use proto::spec::{PortMode, PortRange, Protocol};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::flow_counts::FlowCounts;
use crate::demand::Demand;
use crate::dns::zone::Zone;
use crate::sockets::{Registration, Sockets};
use balance::Balance;
pub use dial::{Dialer, ReturnPath};
pub(crate) use listen::bind;
pub(crate) use tcp::{GIVE_UP_AFTER, READY_WITHIN};

/// Where the connections of a port go.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Route {
    service: ServiceKey,
    target: u16,
}

/// The key that identifies a listener. A dynamically assigned port is tied to one service and target; a fixed port can
/// move between them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
struct ListenerKey {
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
    dialer: Dialer,
    flow_counts: Arc<FlowCounts>,
    demand: Arc<Demand>,
}

impl Shared {
    fn note_use(&self) {
        self.demand.note(&self.route.borrow().service);
    }

    fn may_be_waking(&self) -> bool {
        self.zone.borrow().service(&self.route.borrow().service).is_some_and(|service| service.may_be_waking)
    }

    fn is_deserted(&self) -> bool {
        self.zone.borrow().service(&self.route.borrow().service).is_some_and(|service| service.is_deserted)
    }

    fn is_changing(&self) -> bool {
        self.zone.borrow().service(&self.route.borrow().service).is_some_and(|service| service.is_changing)
    }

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
    _registration: Registration,
}

impl Listener {
    /// Closes the sockets and waits until the port is released.
    async fn close(self) {
        self.stop.cancel();
        self.sockets.close();
        self.sockets.wait().await;
    }
}

impl ListenerKey {
    fn of(forward: &Forward) -> ListenerKey {
        let port = &forward.port;
        let any_for = (port.published == 0).then(|| (forward.service.clone(), port.target));
        let (published, among) = (port.published, port.among.filter(|_| any_for.is_some()));
        ListenerKey { published, among, protocol: port.protocol, host_ip: port.host_ip, any_for }
    }

    /// Whether the listener `other`, on port `bound`, occupies a port that this one could use.
    fn wants(&self, other: &ListenerKey, bound: u16) -> bool {
        let overlaps = self.host_ip.is_none() || other.host_ip.is_none() || self.host_ip == other.host_ip;
        self != other && self.protocol == other.protocol && overlaps && self.candidates().contains(&bound)
    }

    /// The ports to try, in order; 0 is any.
    fn candidates(&self) -> RangeInclusive<u16> {
        self.among.map_or(self.published..=self.published, |among| among.first..=among.last)
    }
}

#[derive(Debug)]
pub struct Forwarder {
    listeners: BTreeMap<ListenerKey, Listener>,
    zone: watch::Receiver<Arc<Zone>>,
    dialer: Dialer,
    flow_counts: Arc<FlowCounts>,
    demand: Arc<Demand>,
    serving: TaskTracker,
    stop: CancellationToken,
    registry: Sockets,
}

impl Forwarder {
    /// `stop` ends all connections.
    pub fn new(
        zone: watch::Receiver<Arc<Zone>>,
        dialer: Dialer,
        demand: Arc<Demand>,
        registry: Sockets,
        stop: CancellationToken,
    ) -> Forwarder {
        Forwarder {
            listeners: BTreeMap::new(),
            zone,
            dialer,
            flow_counts: Arc::default(),
            demand,
            serving: TaskTracker::new(),
            stop,
            registry,
        }
    }

    /// Opens new listeners, closes obsolete ones, and returns the status of each port.
    pub async fn adjust(&mut self, forwards: &[Forward]) -> Vec<ForwardStatus> {
        let forwards: Vec<&Forward> = forwards.iter().filter(|f| f.port.mode == PortMode::Ingress).collect();
        let mut holders: BTreeMap<ListenerKey, &Forward> = BTreeMap::new();
        for forward in &forwards {
            holders.entry(ListenerKey::of(forward)).or_insert(forward);
        }
        // Update existing listeners first, so that a port conflict error names the port's current owner.
        let (stay, mut new): (Vec<_>, Vec<_>) =
            holders.iter().partition(|(place, _)| self.listeners.contains_key(*place));
        // A service that takes any port of a range must not take the only one of another.
        new.sort_by_key(|(place, _)| place.published == 0);
        let mut outcomes: BTreeMap<&ListenerKey, Result<u16, String>> = BTreeMap::new();
        for (place, holder) in stay.into_iter().chain(new) {
            let is_in_way = |other: &ListenerKey, listener: &Listener| {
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
            let place = ListenerKey::of(forward);
            let result = match holders.get(&place) {
                Some(holder) if holder != forward => Err(listen::already_published(&forward.port, &holder.service)),
                _ => outcomes.get(&place).cloned().unwrap_or(Ok(0)),
            };
            let (bound, problem) = result.map_or_else(|problem| (0, problem), |bound| (bound, String::new()));
            ForwardStatus { service: forward.service.clone(), port: forward.port.clone(), bound, problem }
        };
        forwards.iter().map(status).collect()
    }

    async fn close_where(&mut self, is_over: impl Fn(&ListenerKey, &Listener) -> bool) {
        let over = self.listeners.extract_if(.., |place, listener| is_over(place, listener));
        for (_, listener) in over.collect::<Vec<_>>() {
            listener.close().await;
        }
    }

    /// Binds a listener for `forward`, or updates the route of the existing one. Returns the bound port.
    fn open(&mut self, place: &ListenerKey, forward: &Forward) -> io::Result<u16> {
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

    fn bind(&self, place: &ListenerKey, route: Route) -> io::Result<Listener> {
        let service = route.service.clone();
        let (sender, receiver) = watch::channel(route);
        let (zone, dialer) = (self.zone.clone(), self.dialer.clone());
        let shared = Arc::new(Shared {
            route: receiver,
            zone,
            balance: Balance::default(),
            dialer,
            flow_counts: Arc::clone(&self.flow_counts),
            demand: Arc::clone(&self.demand),
        });
        let (sockets, stop) = (TaskTracker::new(), self.stop.child_token());
        let bind = || listen::bind(place.protocol, place.host_ip, place.candidates());
        let (listeners, _registration) = self.registry.open(serde_json::to_string(place)?, bind)?;
        let bound = listeners.first().map_or(Ok(0), listen::port_of)?;
        let tcp = tcp::Port::new(Arc::clone(&shared), self.serving.clone(), self.stop.clone());
        for socket in listeners {
            let handed_over = self.registry.handed_over.clone();
            match place.protocol {
                Protocol::Tcp => {
                    let accept = tcp::accept(TcpListener::from_std(socket.into())?, Arc::clone(&tcp), stop.clone());
                    sockets.spawn(handed_over.run_until_cancelled_owned(accept));
                }
                Protocol::Udp => {
                    let socket = UdpSocket::from_std(socket.into())?;
                    datagram::prepare(&socket)?;
                    let port = udp::Port::new(socket, Arc::clone(&shared), sockets.clone(), stop.clone());
                    sockets.spawn(port.serve(handed_over));
                }
            }
        }
        Ok(Listener { service, bound, route: sender, sockets, stop, _registration })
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

    /// Closes all ports. After a handover, first relays late UDP replies, then waits for the open TCP connections.
    pub async fn close(mut self) {
        self.close_where(|key, _| key.protocol == Protocol::Tcp).await;
        if !self.listeners.is_empty() {
            self.stop.run_until_cancelled(tokio::time::sleep(udp::EXCHANGE_MAX)).await;
        }
        self.close_where(|_, _| true).await;
        self.serving.close();
        self.serving.wait().await;
    }
}
