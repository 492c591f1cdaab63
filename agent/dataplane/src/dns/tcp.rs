//! DNS over TCP, with pipelined queries and out-of-order replies (RFC 7766).
//!
//! Every wait for a client has a timeout. Spawned by `server`. Connections to the discovery APIs arrive at the same
//! listener, and are passed on.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use proto::discovery::DiscoveryApi;
use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::packet::{Step, Transport, respond};
use super::server_state::{ServerState, first_seed};

/// Idle timeout of a connection, and write timeout of a reply.
pub const IDLE: Duration = Duration::from_secs(10);
pub const CONNECTIONS_MAX: usize = 256;
/// Keeps one container from using up all connections.
pub const CONNECTIONS_PER_CLIENT_MAX: usize = 32;
/// Forwarded queries in flight per connection. Reading pauses at this limit.
const RELAYED_MAX: usize = 32;
/// Bytes of replies collected before they are written.
const WRITE_MAX_BYTES: usize = 128 << 10;
const READ_BYTES: usize = 4 << 10;
/// Pause after `accept` fails, usually because file descriptors ran out.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn serve(
    listener: TcpListener,
    shared: Arc<ServerState>,
    tasks: TaskTracker,
    stop: CancellationToken,
) {
    loop {
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = shared.handed_over.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, peer)) => {
                if let Some(api) = dialled_api(&stream) {
                    let server = shared.zone.borrow().discovery.clone();
                    if let (Some(server), IpAddr::V4(client), Ok(stream)) = (server, peer.ip(), stream.into_std()) {
                        server.accept(stream, client, api);
                    }
                    continue;
                }
                let Some(place) = ConnectionPermit::take(&shared, peer.ip().to_canonical()) else { continue };
                let connection = Connection::new(place, stream);
                let stop = stop.clone();
                tasks.spawn(async move { stop.run_until_cancelled(connection.serve()).await });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a DNS connection");
                tokio::time::sleep(ERROR_PAUSE).await;
            }
        }
    }
}

/// The API whose port the client dialled, before the node's rules led it here.
fn dialled_api(stream: &TcpStream) -> Option<DiscoveryApi> {
    let dialled = SockRef::from(stream).original_dst_v4().ok()?.as_socket()?;
    DiscoveryApi::ALL.into_iter().find(|api| api.port() == dialled.port())
}

/// Counts one connection against the total and per-client limits until dropped.
struct ConnectionPermit {
    shared: Arc<ServerState>,
    client: IpAddr,
}

impl ConnectionPermit {
    fn take(shared: &Arc<ServerState>, client: IpAddr) -> Option<ConnectionPermit> {
        if !shared.serves(client) {
            return None;
        }
        let mut held = shared.connections.lock();
        let total: usize = held.values().sum();
        let of_client = held.entry(client).or_default();
        if total >= CONNECTIONS_MAX || *of_client >= CONNECTIONS_PER_CLIENT_MAX {
            if *of_client == 0 {
                held.remove(&client);
            }
            return None;
        }
        *of_client += 1;
        Some(ConnectionPermit { shared: Arc::clone(shared), client })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut held = self.shared.connections.lock();
        if let Some(count) = held.get_mut(&self.client) {
            *count -= 1;
            if *count == 0 {
                held.remove(&self.client);
            }
        }
    }
}

struct Connection {
    place: ConnectionPermit,
    stream: TcpStream,
    received: Vec<u8>,
    replies: Vec<u8>,
    relayed: FuturesUnordered<BoxFuture<'static, Vec<u8>>>,
    seed: u32,
}

impl Connection {
    fn new(place: ConnectionPermit, stream: TcpStream) -> Connection {
        let (received, replies, relayed) = (Vec::new(), Vec::new(), FuturesUnordered::new());
        Connection { place, stream, received, replies, relayed, seed: first_seed() }
    }

    /// Serves until the client closes, goes idle or stops reading. A partial query does not reset the idle timer.
    async fn serve(mut self) {
        let mut ended = false;
        let mut deadline = Instant::now() + IDLE;
        while !(ended && self.relayed.is_empty()) {
            self.received.reserve(READ_BYTES);
            let may_read = !ended && self.relayed.len() < RELAYED_MAX;
            tokio::select! {
                Some(reply) = self.relayed.next() => self.push(&reply),
                read = self.stream.read_buf(&mut self.received), if may_read => match read {
                    Ok(0) => ended = true,
                    Ok(_) => {}
                    Err(_) => return,
                },
                () = sleep_until(deadline), if self.relayed.is_empty() => return,
            }
            loop {
                self.answer_received();
                if self.replies.is_empty() {
                    break;
                }
                match timeout(IDLE, self.stream.write_all(&self.replies)).await {
                    Ok(Ok(())) => self.replies.clear(),
                    _ => return,
                }
                deadline = Instant::now() + IDLE;
            }
        }
    }

    /// Handles the complete queries in the buffer, up to the limits on buffered replies and forwarded queries.
    fn answer_received(&mut self) {
        let mut read = 0;
        let mut reply = Vec::new();
        while self.relayed.len() < RELAYED_MAX && self.replies.len() < WRITE_MAX_BYTES {
            let Some((query, length)) = frame(&self.received[read..]) else { break };
            self.seed = self.seed.wrapping_add(1);
            let zone = self.place.shared.zone.borrow();
            let step = respond(&zone, Some(self.place.client), query, Transport::Tcp, self.seed, &mut reply);
            self.place.shared.lookups.note_own_reply(&zone, self.place.client, &reply);
            drop(zone);
            match step {
                Step::Drop => {}
                Step::Reply => push_frame(&mut self.replies, &reply),
                Step::Forward { limit } => {
                    let (shared, query) = (Arc::clone(&self.place.shared), query.to_vec());
                    let own = shared.own_servers(self.place.client);
                    let client = self.place.client;
                    let relay =
                        async move { shared.upstreams.ask_for(client, &query, Transport::Tcp, limit, &own).await };
                    self.relayed.push(Box::pin(relay));
                }
            }
            read += length;
        }
        self.received.drain(..read);
    }

    fn push(&mut self, reply: &[u8]) {
        self.place.shared.lookups.note_reply(&self.place.shared.zone.borrow(), self.place.client, reply);
        push_frame(&mut self.replies, reply);
    }
}

/// The first complete message in `bytes`, and its size including the length prefix.
fn frame(bytes: &[u8]) -> Option<(&[u8], usize)> {
    let (length, rest) = bytes.split_first_chunk::<2>()?;
    let length = usize::from(u16::from_be_bytes(*length));
    Some((rest.get(..length)?, 2 + length))
}

fn push_frame(replies: &mut Vec<u8>, reply: &[u8]) {
    if let Ok(length) = u16::try_from(reply.len()) {
        replies.extend_from_slice(&length.to_be_bytes());
        replies.extend_from_slice(reply);
    }
}
