//! The state that is kept about clients, whatever the routes: of all their connections together, and of each one.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use http::HeaderValue;

use crate::access_log::AccessLog;
use crate::config::Entrypoint;
use crate::headers::header_value;
use crate::limits::OpenConnections;
use crate::memory::Share;
use crate::metrics::RequestMetrics;

/// What all connections share.
#[derive(Debug)]
pub struct Traffic {
    pub open: Arc<OpenConnections>,
    /// By entrypoint.
    pub requests: [RequestMetrics; 2],
    pub access_log: Arc<AccessLog>,
    pub draining: AtomicBool,
    pub skips_paths: AtomicBool,
}

impl Traffic {
    pub fn new(access_log: PathBuf) -> Traffic {
        let (open, requests, draining, skips_paths) = Default::default();
        Traffic { open, requests, access_log: AccessLog::new(access_log), draining, skips_paths }
    }
}

/// What the requests of one connection share.
#[derive(Debug)]
pub struct ClientConnection {
    pub traffic: Arc<Traffic>,
    pub entrypoint: Entrypoint,
    pub peer: SocketAddr,
    pub peer_header: HeaderValue,
    pub share: Arc<Share>,
    pub in_flight: AtomicU64,
    /// Grows with every request and every part of a body.
    pub progress: AtomicU64,
    /// The longest idle timeout among its requests.
    pub idle_timeout_s: AtomicU64,
}

impl ClientConnection {
    pub fn new(traffic: Arc<Traffic>, entrypoint: Entrypoint, peer: SocketAddr, share: Arc<Share>) -> ClientConnection {
        let (in_flight, progress, idle_timeout_s) = Default::default();
        let peer_header = header_value(peer.ip().to_string());
        ClientConnection { traffic, entrypoint, peer, peer_header, share, in_flight, progress, idle_timeout_s }
    }
}
