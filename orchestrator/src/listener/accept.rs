//! The TCP accept loop and the TLS handshake. Admission decisions are in `guard`.
//!
//! Runs until cancelled or until the receiver of connections is dropped. Called by `Listener::into_incoming`.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt;
use rustls::{ProtocolVersion, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::conn::{Conn, ConnectionSlot, TlsPeer};
use super::connection_table::{CloseSignal, ConnectionTable};

/// Initial and maximum backoff after `accept` fails.
const BACKOFF_FIRST: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// How many unauthenticated connections to close after a failed `accept`, to free descriptors.
const SHED_COUNT: usize = 32;
/// TCP keepalive: a dead peer is detected after about 25 s (10 s idle, then 3 probes 5 s apart).
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_COUNT: u32 = 3;
/// `TCP_USER_TIMEOUT`: how long sent data may stay unacknowledged.
const UNACKNOWLEDGED_MAX_MS: u32 = 20_000;
/// How long the socket stays open after a failed handshake, so that the peer can read the TLS alert.
const FAREWELL_MAX: Duration = Duration::from_secs(1);

/// After a failed accept: when the next may be tried.
#[derive(Debug, Default)]
struct Backoff {
    wait: Option<Duration>,
    until: Option<Instant>,
}

pub(super) async fn run(
    listener: TcpListener,
    tls: watch::Receiver<Arc<ServerConfig>>,
    table: Arc<ConnectionTable>,
    stop: CancellationToken,
    conns: mpsc::Sender<Conn>,
) {
    let mut backoff = Backoff::default();
    loop {
        let deadline = table.next_deadline();
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            () = conns.closed() => break,
            () = at(deadline) => table.end_due(),
            () = at(backoff.until) => backoff.until = None,
            () = table.changed.notified() => {}
            accepted = listener.accept(), if backoff.until.is_none() => match accepted {
                Ok((socket, address)) => {
                    backoff.is_over();
                    let config = tls.borrow().clone();
                    begin(socket, address, config, &table, &conns);
                }
                Err(error) => {
                    table.not_accepted();
                    if is_of_one_socket(&error) {
                        continue;
                    }
                    backoff.failed(&error);
                    table.shed(SHED_COUNT);
                }
            },
        }
    }
    table.end_handshakes();
}

async fn at(instant: Option<Instant>) {
    match instant {
        Some(instant) => sleep_until(instant).await,
        None => std::future::pending().await,
    }
}

/// Whether an `accept` error concerns only that one connection, so no backoff is needed (see accept(2)).
fn is_of_one_socket(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let one = [
        Errno::CONNABORTED,
        Errno::CONNRESET,
        Errno::PERM,
        Errno::PROTO,
        Errno::NOPROTOOPT,
        Errno::OPNOTSUPP,
        Errno::NETDOWN,
        Errno::NETUNREACH,
        Errno::HOSTDOWN,
        Errno::HOSTUNREACH,
        Errno::NONET,
        Errno::INTR,
    ];
    Errno::from_io_error(error).is_some_and(|errno| one.contains(&errno))
}

/// Spawns the handshake task for a socket, or closes the socket if a limit is reached.
fn begin(
    socket: TcpStream,
    address: SocketAddr,
    config: Arc<ServerConfig>,
    table: &Arc<ConnectionTable>,
    conns: &mpsc::Sender<Conn>,
) {
    prepare(&socket);
    let Some((ticket, ended)) = table.arrive(address.ip()) else { return };
    let slot = ConnectionSlot::new(table.clone(), ticket);
    let conns = conns.clone();
    tokio::spawn(async move {
        if let Some(conn) = handshake(socket, address, config, slot, ended).await {
            // Sending fails only when the server is shutting down.
            let _ = conns.send(conn).await;
        }
    });
}

/// Sets socket options. Errors are ignored: they mean the socket was already reset, and the handshake will fail.
fn prepare(socket: &TcpStream) {
    let _ = socket.set_nodelay(true);
    // Until the handshake is done, close with RST so that the kernel keeps no state for the socket.
    let _ = socket.set_zero_linger();
    let _ = sockopt::set_socket_keepalive(socket, true);
    let _ = sockopt::set_tcp_keepidle(socket, KEEPALIVE_IDLE);
    let _ = sockopt::set_tcp_keepintvl(socket, KEEPALIVE_INTERVAL);
    let _ = sockopt::set_tcp_keepcnt(socket, KEEPALIVE_COUNT);
    let _ = sockopt::set_tcp_user_timeout(socket, UNACKNOWLEDGED_MAX_MS);
}

/// Runs the TLS handshake until it completes, fails, or the guard evicts the connection.
async fn handshake(
    socket: TcpStream,
    address: SocketAddr,
    config: Arc<ServerConfig>,
    slot: ConnectionSlot,
    mut ended: CloseSignal,
) -> Option<Conn> {
    let handshake = TlsAcceptor::from(config).accept(socket).into_fallible();
    let done = tokio::select! {
        biased;
        _ = &mut ended => return None,
        done = handshake => done,
    };
    let stream = match done {
        Ok(stream) => stream,
        Err((error, socket)) => {
            tracing::debug!(%address, %error, "handshake failed");
            slot.table().failed();
            tokio::select! {
                biased;
                _ = ended => {}
                () = farewell(socket) => {}
            }
            return None;
        }
    };
    let (socket, session) = stream.get_ref();
    if session.protocol_version() != Some(ProtocolVersion::TLSv1_3) {
        slot.table().failed();
        return None;
    }
    let certificate = session.peer_certificates().and_then(|chain| chain.first()).map(|leaf| leaf.to_vec());
    if !slot.table().finish_handshake(slot.ticket(), certificate.is_some()) {
        return None;
    }
    let _ = sockopt::set_socket_linger(socket, None);
    Some(Conn::new(stream, TlsPeer::new(address, certificate), slot, ended))
}

/// Drains the socket so that the peer can read the TLS alert; closing with unread data would send RST instead.
async fn farewell(mut socket: TcpStream) {
    let _ = sockopt::set_socket_linger(&socket, None);
    let read_on = async {
        socket.shutdown().await?;
        let mut rest = [0_u8; 1_024];
        while socket.read(&mut rest).await? > 0 {}
        io::Result::Ok(())
    };
    let _ = timeout(FAREWELL_MAX, read_on).await;
}

// === impl Backoff ===

impl Backoff {
    fn failed(&mut self, error: &io::Error) {
        if self.wait.is_none() {
            tracing::error!(%error, "cannot accept connections; closing unauthenticated connections and retrying");
        }
        let wait = self.wait.map_or(BACKOFF_FIRST, |wait| (wait * 2).min(BACKOFF_MAX));
        self.wait = Some(wait);
        self.until = Some(Instant::now() + wait);
    }

    fn is_over(&mut self) {
        if self.wait.take().is_some() {
            tracing::info!("connections are accepted again");
        }
    }
}
