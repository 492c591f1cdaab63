//! A TLS listener that resists denial of service: a custom accept loop applies limits even before the handshake.
//!
//! Never stops on an error or passes one to the server. Knows nothing of gRPC or authorization: it only reports each
//! peer's address and verified certificate. `server` creates one per TCP port.
//!
//! # Flow
//!
//! `accept` takes a socket and asks `guard` (pure) whether to admit it. Each handshake runs in its own task; one that
//! finishes in time yields a [`Conn`], which releases its quota when dropped.
//!
//! # Guarantees
//!
//! - Handshakes are limited in duration and number, in total and per address. Authenticated peers have a reserve.
//! - Unauthenticated clients (no certificate) are limited in total and per address, and closed when idle.
//! - Each new socket uses the current TLS configuration, so certificates rotate without a restart. TLS 1.3 only.
//! - When file descriptors run out, pending handshakes and idle anonymous peers are closed, and accepting continues.
//!
//! # Caveats
//!
//! A resumed TLS session reuses the earlier certificate check; set `send_tls13_tickets = 0` to verify every connection.
//! A server that keeps anonymous clients waiting must ping them more often than [`limits::UNAUTHENTICATED_IDLE_MS`].

mod accept;
mod budget;
mod conn;
mod connection_table;
mod guard;
pub mod limits;
mod meter;
#[cfg(test)]
mod tests;
mod unix;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::Stream;
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{mpsc, watch};
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

pub use conn::{Conn, TlsPeer};
use connection_table::ConnectionTable;
pub use connection_table::ListenerMeter;
pub use guard::{Limit, Open};
pub use limits::Limits;
pub use meter::Counts;
pub use unix::UnixConn;

/// The listen(2) backlog.
const BACKLOG: u32 = 1_024;
/// Finished handshakes that wait for the server to take them.
const WAITING_MAX: usize = 64;

/// A bound TCP socket with its TLS configuration and connection limits.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    tls: watch::Receiver<Arc<rustls::ServerConfig>>,
    table: Arc<ConnectionTable>,
    stop: CancellationToken,
}

/// Listens on an address. The limits shrink to the descriptors of this process, whose soft limit is raised to the hard
/// one. Nothing is accepted before [`Listener::into_incoming`]. Needs a runtime.
///
/// # Errors
/// When the address cannot be listened on.
pub fn listen(
    address: SocketAddr,
    tls: watch::Receiver<Arc<rustls::ServerConfig>>,
    limits: Limits,
    stop: CancellationToken,
) -> io::Result<Listener> {
    let fitting = limits.within(proto::open_files::raise_limit());
    if fitting != limits {
        tracing::warn!(
            connections = fitting.connections,
            asked = limits.connections,
            "the open file limit is low, so this server accepts fewer connections; raise LimitNOFILE in its \
             systemd unit"
        );
    }
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    let socket = socket.listen(BACKLOG)?;
    let address = socket.local_addr()?;
    Ok(Listener { socket, address, tls, table: Arc::new(ConnectionTable::new(fitting)), stop })
}

// === impl Listener ===

impl Listener {
    /// The bound address, with the actual port if port 0 was requested.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// A handle to the counters that stays valid after the listener is dropped.
    #[must_use]
    pub fn meter(&self) -> ListenerMeter {
        ListenerMeter::new(self.table.clone())
    }

    /// Spawns the accept loop, which runs until `stop` or until the stream is dropped. The stream never yields `Err`.
    pub fn into_incoming(self) -> impl Stream<Item = io::Result<Conn>> + Send {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        tokio::spawn(accept::run(self.socket, self.tls, self.table, self.stop, sender));
        ReceiverStream::new(receiver).map(Ok)
    }

    /// Like `into_incoming`, as two streams: the connections that agreed on HTTP/2, and the others.
    pub fn into_incoming_by_protocol(self) -> [impl Stream<Item = io::Result<Conn>> + Send; 2] {
        let ((to_http2, http2), (to_others, others)) = (mpsc::channel(1), mpsc::channel(1));
        let mut incoming = Box::pin(self.into_incoming());
        tokio::spawn(async move {
            while let Some(Ok(conn)) = incoming.next().await {
                let sender = if conn.is_http2() { &to_http2 } else { &to_others };
                if sender.send(Ok(conn)).await.is_err() {
                    return;
                }
            }
        });
        [http2, others].map(ReceiverStream::new)
    }
}
