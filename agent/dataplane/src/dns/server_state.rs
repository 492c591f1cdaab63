//! State shared by the DNS server's sockets: the zone, the upstreams and the allowed clients.
//!
//! Created by `server`; read by `server` and `tcp` for each query.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use proto::ranges::Cidr;
use proto::sync::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::lookups::Lookups;
use super::upstream::{OwnServers, Upstreams};
use super::zone::Zone;

#[derive(Debug)]
pub(super) struct ServerState {
    pub(super) zone: watch::Receiver<Arc<Zone>>,
    pub(super) upstreams: Upstreams,
    pub(super) connections: Mutex<HashMap<IpAddr, usize>>,
    pub(super) clients: Vec<Cidr>,
    pub(super) own: SocketAddr,
    pub(super) own_servers: watch::Receiver<Arc<OwnServers>>,
    pub(super) lookups: Arc<Lookups>,
    pub(super) handed_over: CancellationToken,
}

impl ServerState {
    /// The client's custom upstreams (Compose `dns:`), if any. Excludes this server, to avoid a forwarding loop.
    pub(super) fn own_servers(&self, client: IpAddr) -> Vec<SocketAddr> {
        let all = self.own_servers.borrow();
        let of_client = all.get(&client).into_iter().flatten();
        of_client.filter(|server| **server != self.own).copied().collect()
    }

    /// Whether `client` is allowed to query this server.
    pub(super) fn serves(&self, client: IpAddr) -> bool {
        if self.clients.is_empty() || client.is_loopback() || client == self.own.ip() {
            return true;
        }
        let is_container = matches!(client, IpAddr::V4(c) if self.clients.iter().any(|net| net.contains(c)));
        is_container || is_of_this_host(client)
    }
}

/// The host's own queries may come from any of its addresses, because Docker masquerades the bridge's address.
fn is_of_this_host(address: IpAddr) -> bool {
    // With `ip_nonlocal_bind` any address can be bound, but only one of this host can be connected from. Sends nothing.
    std::net::UdpSocket::bind((address, 0)).and_then(|socket| socket.connect((address, super::PORT))).is_ok()
}

/// A random start for the round-robin order of records, so that it differs between restarts and sockets.
pub(super) fn first_seed() -> u32 {
    getrandom::u32().unwrap_or_default()
}
