//! The limits that clients meet, and the count of their connections.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::config::Entrypoint;
use crate::lock::locked;
use crate::memory::{MemoryBudget, Share};
use crate::workers::{WORKERS_MAX, current};

const CONNECTIONS_MAX: usize = 16_384;
const CONNECTIONS_PER_CLIENT_MAX: usize = 1_024;
/// A connection moves from the worker that accepted it only to one that has this many fewer.
const MOVE_COST: usize = 8;
/// Request line and headers together.
pub const HEAD_MAX_BYTES: usize = 64 << 10;
/// How much of a request or response may wait in memory for a slow reader.
pub const BUFFER_BYTES: usize = 128 << 10;
/// Concurrent requests on one HTTP/2 connection.
pub const STREAMS_MAX: u32 = 128;
/// The states of the patterns that choose a host's routes, times the bytes that they read. It keeps one request from
/// holding up a thread for seconds, and admits 30 ordinary patterns on 8 KiB.
pub const ROUTING_STEPS_MAX: usize = 32 << 20;
/// The same for the patterns of all of a route's middlewares together.
pub const REWRITE_STEPS_MAX: usize = 8 << 20;
/// How much of an unneeded HTTP/2 request body is discarded, and for how long, before its stream is reset.
pub const DISCARD_MAX_BYTES: usize = 256 << 10;
pub const DISCARD_WITHIN: Duration = Duration::from_secs(5);
/// For the TLS handshake, and again for the first request's headers.
pub const HEAD_WITHIN: Duration = Duration::from_secs(10);
/// From the end of a response until the next request's headers are complete.
pub const KEEP_ALIVE: Duration = Duration::from_secs(75);
/// How long a request may make no progress, unless its route says otherwise.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// One IPv6 client has a whole /64.
pub fn client_key(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
    }
}

#[derive(Debug, Default)]
pub struct OpenConnections {
    pub by_entrypoint: [AtomicUsize; 2],
    by_worker: [AtomicUsize; WORKERS_MAX],
    by_client: Mutex<HashMap<IpAddr, usize>>,
    pub refused: AtomicUsize,
    pub memory: Arc<MemoryBudget>,
}

/// Counts one connection until it is dropped.
#[derive(Debug)]
pub struct Permit {
    open: Arc<OpenConnections>,
    client: IpAddr,
    pub entrypoint: Entrypoint,
    pub worker: usize,
    pub share: Arc<Share>,
}

impl OpenConnections {
    pub fn total(&self) -> usize {
        self.by_entrypoint.iter().map(|count| count.load(Relaxed)).sum()
    }

    /// Also chooses its worker. A trusted proxy speaks for many clients, and has no own limit.
    pub fn admit(
        self: &Arc<Self>,
        peer: IpAddr,
        is_trusted: bool,
        entrypoint: Entrypoint,
        workers: usize,
    ) -> Option<Permit> {
        let (client, mut by_client) = (client_key(peer), locked(&self.by_client));
        let has_too_many = !is_trusted && by_client.get(&client).is_some_and(|n| *n >= CONNECTIONS_PER_CLIENT_MAX);
        if has_too_many || self.total() >= CONNECTIONS_MAX {
            self.refused.fetch_add(1, Relaxed);
            return None;
        }
        let cost =
            |worker: &usize| self.by_worker[*worker].load(Relaxed) + if *worker == current() { 0 } else { MOVE_COST };
        let worker = (0..workers).min_by_key(cost)?;
        *by_client.entry(client).or_default() += 1;
        self.by_worker[worker].fetch_add(1, Relaxed);
        self.by_entrypoint[entrypoint as usize].fetch_add(1, Relaxed);
        let share = Arc::new(self.memory.share(client, is_trusted));
        Some(Permit { open: Arc::clone(self), client, entrypoint, worker, share })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut by_client = locked(&self.open.by_client);
        match by_client.get_mut(&self.client) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = by_client.remove(&self.client),
        }
        self.open.by_worker[self.worker].fetch_sub(1, Relaxed);
        self.open.by_entrypoint[self.entrypoint as usize].fetch_sub(1, Relaxed);
    }
}
