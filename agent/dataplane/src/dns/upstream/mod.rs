//! Forwards queries for external names to upstream DNS servers, unchanged except for the query id.
//!
//! Never decodes a record and never caches. The listeners call `Upstreams::ask_for`.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use hickory_proto::op::ResponseCode;
use proto::sync::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::host_resolvers::HostResolvers;
use super::wire::{HEADER_BYTES, Transport, UDP_RELAYED_MAX_BYTES, failure, question};

/// How long one resolver has for its reply.
pub const REPLY_WITHIN: Duration = Duration::from_secs(2);
/// Queries that may wait for resolvers at a time: bounds memory and sockets.
pub const OUTSTANDING_MAX: usize = 1_024;
/// The last so many of them are for clients that have few, so that one whose resolver is silent cannot take them all.
const RESERVED: usize = OUTSTANDING_MAX / 2;
const FEW: usize = 8;
/// Upstreams tried per query; the same limit as glibc's.
const RESOLVERS_ASKED_MAX: usize = 3;

/// Where resolvers are taken from.
#[derive(Debug)]
pub enum Resolvers {
    /// An explicitly configured list.
    Fixed(Vec<SocketAddr>),
    /// The nameservers in the host's resolv.conf.
    Host(Box<HostResolvers>),
}

/// Per-client upstreams (Compose `dns:`) that replace the default ones, by client address.
pub type OwnServers = HashMap<IpAddr, Vec<SocketAddr>>;

/// The client for the upstream DNS servers.
#[derive(Debug)]
pub struct Upstreams {
    resolvers: Resolvers,
    outstanding: Semaphore,
    by_client: Mutex<HashMap<IpAddr, usize>>,
    /// Index of the upstream that answered last. It is tried first, so a dead one costs its timeout only once.
    preferred: AtomicUsize,
}

/// Counts one query of a client until it is dropped.
struct Counted<'a>(&'a Upstreams, IpAddr);

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        let mut by_client = self.0.by_client.lock();
        if let Some(count @ 2..) = by_client.remove(&self.1) {
            by_client.insert(self.1, count - 1);
        }
    }
}

impl Upstreams {
    pub fn new(resolvers: Resolvers) -> Upstreams {
        let outstanding = Semaphore::new(OUTSTANDING_MAX);
        Upstreams { resolvers, outstanding, by_client: Mutex::default(), preferred: AtomicUsize::new(0) }
    }

    #[cfg(test)]
    pub(super) fn with_outstanding(resolvers: Resolvers, max: usize) -> Upstreams {
        Upstreams { outstanding: Semaphore::new(max), ..Upstreams::new(resolvers) }
    }

    fn count(&self, client: IpAddr) -> Option<Counted<'_>> {
        let mut by_client = self.by_client.lock();
        let count = by_client.entry(client).or_default();
        (*count < FEW || self.outstanding.available_permits() > RESERVED).then(|| {
            *count += 1;
            Counted(self, client)
        })
    }

    /// Like `ask`, within the client's share of the queries that may wait.
    pub async fn ask_for(
        &self,
        client: IpAddr,
        query: &[u8],
        transport: Transport,
        limit: usize,
        own: &[SocketAddr],
    ) -> Vec<u8> {
        let Some(_counted) = self.count(client) else { return server_failure(query) };
        self.ask(query, transport, limit, own).await
    }

    /// Forwards `query` and returns the reply (over UDP, at most `limit` bytes), or SERVFAIL if there is none. `own`,
    /// if not empty, replaces the default upstreams.
    pub async fn ask(&self, query: &[u8], transport: Transport, limit: usize, own: &[SocketAddr]) -> Vec<u8> {
        let relayed = match self.outstanding.try_acquire() {
            Ok(_permit) if !own.is_empty() => relay(query, transport, own, 0, |_| ()).await,
            Ok(_permit) => self.relay(query, transport).await,
            Err(_) => None,
        };
        let mut reply = relayed.unwrap_or_else(|| server_failure(query));
        if transport == Transport::Udp && reply.len() > limit {
            truncate(&mut reply);
        }
        reply[..2].copy_from_slice(&query[..2]);
        reply
    }

    /// Tries the upstreams in turn. SERVFAIL, NOTIMP or REFUSED is returned only if no other upstream does better.
    async fn relay(&self, query: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let servers = match &self.resolvers {
            Resolvers::Fixed(servers) => servers.clone(),
            Resolvers::Host(host) => host.current(),
        };
        let first = self.preferred.load(Ordering::Relaxed);
        relay(query, transport, &servers, first, |at| self.preferred.store(at, Ordering::Relaxed)).await
    }
}

/// Tries `servers` starting at index `first`, and calls `answered` with the index of the one that answered.
async fn relay(
    query: &[u8],
    transport: Transport,
    servers: &[SocketAddr],
    first: usize,
    answered: impl Fn(usize),
) -> Option<Vec<u8>> {
    let mut refusal = None;
    for i in 0..servers.len().min(RESOLVERS_ASKED_MAX) {
        let at = (first + i) % servers.len();
        match exchange(query, servers[at], transport).await {
            Ok(reply) if is_refusal(&reply) => refusal = Some(reply),
            Ok(reply) => {
                answered(at);
                return Some(reply);
            }
            Err(error) => tracing::debug!(server = %servers[at], %error, "an upstream DNS server did not respond"),
        }
    }
    refusal
}

fn server_failure(query: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    failure(query, ResponseCode::ServFail, &mut out);
    out
}

/// SERVFAIL, NOTIMP or REFUSED.
fn is_refusal(reply: &[u8]) -> bool {
    matches!(reply[3] & 0x0f, 2 | 4 | 5)
}

/// Cuts the reply down to header and question, and sets the TC flag.
fn truncate(reply: &mut Vec<u8>) {
    let end = question(reply).map_or(HEADER_BYTES, |q| HEADER_BYTES + q.len());
    reply.truncate(end);
    reply[2] |= 0x02;
    reply[6..HEADER_BYTES].fill(0);
}

/// Queries one upstream over UDP. Retries a truncated reply over TCP if the client used TCP.
async fn exchange(query: &[u8], server: SocketAddr, transport: Transport) -> io::Result<Vec<u8>> {
    let mut query = query.to_vec();
    getrandom::fill(&mut query[..2]).map_err(|error| io::Error::other(error.to_string()))?;
    let reply = within(exchange_udp(&query, server)).await?;
    let truncated = reply[2] & 0x02 != 0;
    if truncated && transport == Transport::Tcp {
        return within(exchange_tcp(&query, server)).await;
    }
    Ok(reply)
}

async fn within(exchange: impl Future<Output = io::Result<Vec<u8>>>) -> io::Result<Vec<u8>> {
    timeout(REPLY_WITHIN, exchange).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Uses a new source port for each query, to make spoofing harder. Ignores replies that do not match the query.
async fn exchange_udp(query: &[u8], server: SocketAddr) -> io::Result<Vec<u8>> {
    let any: SocketAddr =
        if server.is_ipv4() { (Ipv4Addr::UNSPECIFIED, 0).into() } else { (Ipv6Addr::UNSPECIFIED, 0).into() };
    let socket = UdpSocket::bind(any).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut reply = vec![0; UDP_RELAYED_MAX_BYTES + 1];
    loop {
        let length = socket.recv(&mut reply).await?;
        if answers(&reply[..length], query) {
            reply.truncate(length);
            return Ok(reply);
        }
    }
}

async fn exchange_tcp(query: &[u8], server: SocketAddr) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    let mut framed = length.to_be_bytes().to_vec();
    framed.extend_from_slice(query);
    stream.write_all(&framed).await?;
    let mut reply = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut reply).await?;
    if !answers(&reply, query) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "the DNS reply does not match the query"));
    }
    Ok(reply)
}

/// Is `reply` a response with the id and the question of `query`? An error may leave the question out.
fn answers(reply: &[u8], query: &[u8]) -> bool {
    let Some(header) = reply.first_chunk::<HEADER_BYTES>() else { return false };
    if header[..2] != query[..2] || header[2] & 0xf8 != 0x80 {
        return false;
    }
    if header[4..6] == [0, 0] {
        return header[3] & 0x0f != 0;
    }
    match (question(reply), question(query)) {
        (Some(theirs), Some(ours)) => theirs.eq_ignore_ascii_case(ours),
        _ => false,
    }
}

#[cfg(test)]
mod tests;
