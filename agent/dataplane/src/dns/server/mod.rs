//! The DNS server's sockets: UDP here, TCP in `tcp`.
//!
//! Flow: each packet is answered inline by `packet::respond`; only a forwarded query spawns a task.
//! Guarantees: the next query after a zone update sees the new zone.
//! Assumptions: the address is on an interface. Before the bridge is up, `bind` fails and the caller retries.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use proto::ranges::Cidr;
use proto::sync::Mutex;
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::DnsError;
use super::lookups::Lookups;
use super::packet::{Step, Transport, respond};
use super::server_state::{ServerState, first_seed};
use super::tcp;
use super::upstream::{OwnServers, Resolvers, Upstreams};
use super::zone::Zone;
use crate::sockets::{Registration, Sockets};

/// No valid query is longer; a longer datagram is cut off and rejected as malformed.
const DATAGRAM_MAX_BYTES: usize = 4_096;
/// `SO_RCVBUF`: a backlog of a few thousand queries, subject to the kernel's limit.
const RECEIVE_BUFFER_BYTES: usize = 2 << 20;
/// Maximum number of `SO_REUSEPORT` sockets on the UDP port, each served by its own task.
const UDP_SOCKETS_MAX: usize = 4;
/// With port 0: attempts to find a port that is free for both TCP and UDP.
const ANY_PORT_ATTEMPTS: usize = 16;
/// Prometheus opens a connection to discovery for each service, all at once.
const BACKLOG: i32 = 1_024;
/// Pause after a receive error.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub struct DnsConfig {
    /// Address and port to listen on; port 0 takes any free one.
    pub address: SocketAddr,
    /// Upstream servers for names outside the cluster.
    pub resolvers: Resolvers,
    /// Subnets allowed to query, besides this host; empty allows all. An open resolver can be abused for attacks.
    pub clients: Vec<Cidr>,
    /// Per-client overrides of `resolvers` (Compose `dns:`).
    pub own_servers: watch::Receiver<Arc<OwnServers>>,
    pub lookups: Arc<Lookups>,
    pub sockets: Sockets,
}

#[derive(Debug)]
pub struct DnsServer {
    address: SocketAddr,
    udp: Vec<UdpSocket>,
    tcp: TcpListener,
    shared: Arc<ServerState>,
    _registration: Registration,
}

// === impl DnsServer ===

impl DnsServer {
    /// Binds UDP and TCP on the same port. Must be called inside a Tokio runtime.
    pub fn bind(config: DnsConfig, zone: watch::Receiver<Arc<Zone>>) -> Result<DnsServer, DnsError> {
        let failed = |error| DnsError::from_bind(config.address, error);
        let opened = config.sockets.open(format!("dns {}", config.address), || bind_both(config.address));
        let (mut udp, _registration) = opened.map_err(failed)?;
        // Version 0.2.0 hands its listener over without this.
        udp[0].set_reuse_port(config.address.port() == super::PORT).map_err(failed)?;
        let tcp = TcpListener::from_std(udp.remove(0).into()).map_err(failed)?;
        let udp = udp.into_iter().map(|socket| UdpSocket::from_std(socket.into()).map_err(failed));
        let (address, udp) = (tcp.local_addr().map_err(failed)?, udp.collect::<Result<_, _>>()?);
        let shared = Arc::new(ServerState {
            zone,
            upstreams: Upstreams::new(config.resolvers),
            connections: Mutex::default(),
            clients: config.clients,
            own: address,
            own_servers: config.own_servers,
            lookups: config.lookups,
            handed_over: config.sockets.handed_over,
        });
        Ok(DnsServer { address, udp, tcp, shared, _registration })
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Serves until `stop`, which also cancels forwarded queries and open connections.
    pub async fn run(self, stop: CancellationToken) {
        let tasks = TaskTracker::new();
        for socket in self.udp {
            tasks.spawn(serve_udp(Arc::new(socket), Arc::clone(&self.shared), tasks.clone(), stop.clone()));
        }
        tasks.spawn(tcp::serve(self.tcp, self.shared, tasks.clone(), stop));
        tasks.close();
        tasks.wait().await;
    }
}

async fn serve_udp(socket: Arc<UdpSocket>, shared: Arc<ServerState>, tasks: TaskTracker, stop: CancellationToken) {
    let mut packet = vec![0; DATAGRAM_MAX_BYTES];
    let mut reply = Vec::with_capacity(DATAGRAM_MAX_BYTES);
    let mut seed = first_seed();
    let stopped = stop.run_until_cancelled(shared.handed_over.cancelled());
    tokio::pin!(stopped);
    loop {
        let received = tokio::select! {
            biased;
            _ = &mut stopped => return,
            received = socket.recv_from(&mut packet) => received,
        };
        let (query, peer) = match received {
            Ok((length, peer)) => (&packet[..length], peer),
            Err(error) => {
                tracing::warn!(%error, "cannot receive DNS queries");
                tokio::time::sleep(ERROR_PAUSE).await;
                continue;
            }
        };
        let client = peer.ip().to_canonical();
        if !shared.serves(client) {
            continue;
        }
        seed = seed.wrapping_add(1);
        let step = respond(&shared.zone.borrow(), Some(client), query, Transport::Udp, seed, &mut reply);
        match step {
            Step::Drop => {}
            Step::Reply => {
                shared.lookups.note_own_reply(&shared.zone.borrow(), client, &reply);
                send(&socket, &reply, peer).await;
            }
            Step::Forward { limit } => {
                let (socket, shared, query) = (Arc::clone(&socket), Arc::clone(&shared), query.to_vec());
                let relay = async move {
                    let own = shared.own_servers(client);
                    let reply = shared.upstreams.ask_for(client, &query, Transport::Udp, limit, &own).await;
                    shared.lookups.note_reply(&shared.zone.borrow(), client, &reply);
                    send(&socket, &reply, peer).await;
                };
                let stop = stop.clone();
                tasks.spawn(async move { stop.run_until_cancelled(relay).await });
            }
        }
    }
}

async fn send(socket: &UdpSocket, reply: &[u8], peer: SocketAddr) {
    if let Err(error) = socket.send_to(reply, peer).await {
        tracing::debug!(%peer, %error, "cannot send a DNS reply");
    }
}

// === Binding ===

/// The TCP listener first, then the UDP sockets.
fn bind_both(wanted: SocketAddr) -> std::io::Result<Vec<Socket>> {
    let mut attempts = if wanted.port() == 0 { ANY_PORT_ATTEMPTS } else { 1 };
    loop {
        attempts -= 1;
        match try_bind_both(wanted) {
            Err(error) if error.kind() == std::io::ErrorKind::AddrInUse && attempts > 0 => {}
            outcome => return outcome,
        }
    }
}

fn try_bind_both(wanted: SocketAddr) -> std::io::Result<Vec<Socket>> {
    let listener = socket(wanted, Type::STREAM)?;
    // Connections of a previous run that are still closing must not keep the port.
    listener.set_reuse_address(true)?;
    // A service may publish this port on all addresses.
    listener.set_reuse_port(wanted.port() == super::PORT)?;
    listener.bind(&wanted.into())?;
    listener.listen(BACKLOG)?;
    let address = listener.local_addr()?.as_socket().unwrap_or(wanted);
    // Bind once without `SO_REUSEPORT` to detect a second agent, which would otherwise silently share the port.
    let probe = socket(address, Type::DGRAM)?;
    probe.set_reuse_address(address.port() == super::PORT)?;
    probe.bind(&address.into())?;
    drop(probe);
    let count = std::thread::available_parallelism().map_or(1, usize::from).min(UDP_SOCKETS_MAX);
    std::iter::once(Ok(listener)).chain((0..count).map(|_| udp_socket(address))).collect()
}

fn udp_socket(address: SocketAddr) -> std::io::Result<Socket> {
    let socket = socket(address, Type::DGRAM)?;
    socket.set_reuse_port(true)?;
    socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn socket(address: SocketAddr, kind: Type) -> std::io::Result<Socket> {
    let protocol = if kind == Type::STREAM { Protocol::TCP } else { Protocol::UDP };
    let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

#[cfg(test)]
mod tests;
