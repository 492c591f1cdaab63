//! TCP of a published port: accept, find an endpoint that accepts, copy both ways.
//!
//! Never closes a client's connection while another ready endpoint might take it. `forwarder` spawns `accept`.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Shared;
use super::relay::{End, both_ways};
use crate::demand::WAKE_WITHIN;

/// Concurrent connections per published port; further ones wait in the listen backlog.
pub(super) const CONNECTIONS_MAX: usize = 4_096;
/// How long one endpoint may take to accept.
const CONNECT_WITHIN: Duration = Duration::from_secs(1);
/// How long a client waits for a first ready endpoint.
pub(crate) const READY_WITHIN: Duration = Duration::from_secs(5);
/// How long a client waits after every ready endpoint refused: a crashed one may just be restarting.
pub(super) const REFUSED_FOR: Duration = Duration::from_secs(1);
/// Pause before endpoints that refused are tried again.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// Clients that waited out an update connect in the instant in which the port opens. Servers such as Redis open it
/// just before they can answer, so the requests are held back this much longer.
const SETTLE: Duration = Duration::from_millis(200);
/// Overall limit on connection attempts for one client, and how long a client waits during an update.
pub(crate) const GIVE_UP_AFTER: Duration = Duration::from_secs(30);
/// Idle time before the first TCP keepalive probe.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(60);
const KEEPALIVE_EVERY: Duration = Duration::from_secs(15);
/// Pause after `accept` fails, usually because file descriptors ran out.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// What the listeners of one published port share.
#[derive(Debug)]
pub(super) struct Port {
    shared: Arc<Shared>,
    places: Arc<Semaphore>,
    connections: TaskTracker,
    stop_connections: CancellationToken,
}

impl Port {
    pub(super) fn new(shared: Arc<Shared>, connections: TaskTracker, stop: CancellationToken) -> Arc<Port> {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        Arc::new(Port { shared, places, connections, stop_connections: stop })
    }
}

/// Accepts until `stop`. Established connections stay open.
pub(super) async fn accept(listener: TcpListener, port: Arc<Port>, stop: CancellationToken) {
    // Accepted connections inherit it.
    tune(&listener);
    while let Some(next) = stop.run_until_cancelled(next(&listener, &port.places)).await {
        match next {
            Ok((client, place)) => {
                let (shared, stop) = (Arc::clone(&port.shared), port.stop_connections.clone());
                port.connections.spawn(async move {
                    stop.run_until_cancelled(Box::pin(serve(client, &shared))).await;
                    drop(place);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection to a published port; retrying");
                sleep(ERROR_PAUSE).await;
            }
        }
    }
}

async fn next(listener: &TcpListener, places: &Arc<Semaphore>) -> io::Result<(TcpStream, OwnedSemaphorePermit)> {
    let place = Arc::clone(places).acquire_owned().await.map_err(io::Error::other)?;
    let (client, _) = listener.accept().await?;
    Ok((client, place))
}

async fn serve(mut client: TcpStream, shared: &Shared) {
    let Ok(from) = client.peer_addr() else { return };
    let Some(mut endpoint) = connect(shared, from).await else {
        return reset(&client);
    };
    tune(&endpoint);
    if both_ways(&mut client, &mut endpoint).await == End::Broken {
        // Reset both sides, so that neither mistakes the failure for a clean close.
        reset(&client);
        reset(&endpoint);
    }
}

/// A connection to a ready endpoint; `None` when none accepts in time.
async fn connect(shared: &Shared, client: SocketAddr) -> Option<TcpStream> {
    let (mut zone, mut route) = (shared.zone.clone(), shared.route.clone());
    let started = Instant::now();
    let (mut refused_until, mut has_waited) = (None, false);
    'again: loop {
        zone.mark_unchanged();
        route.mark_unchanged();
        shared.note_use();
        let (addresses, target) = shared.targets();
        let none_ready = addresses.is_empty();
        for address in addresses {
            match timeout(CONNECT_WITHIN, shared.dialer.tcp(client, SocketAddr::new(address, target))).await {
                Ok(Ok(stream)) => {
                    if has_waited && shared.is_changing() {
                        sleep(SETTLE).await;
                    }
                    return Some(stream);
                }
                _ => shared.balance.failed(address),
            }
            if started.elapsed() >= if shared.may_be_waking() { WAKE_WITHIN } else { GIVE_UP_AFTER } {
                return None;
            }
            // Start over if the endpoints changed: a local one may have become ready.
            if zone.has_changed().unwrap_or(false) {
                continue 'again;
            }
        }
        has_waited = true;
        let deadline = match none_ready {
            _ if shared.may_be_waking() => started + WAKE_WITHIN,
            _ if shared.is_changing() => started + GIVE_UP_AFTER,
            true if shared.is_deserted() => return None,
            true => started + READY_WITHIN,
            false => *refused_until.get_or_insert_with(|| Instant::now() + REFUSED_FOR),
        };
        tokio::select! {
            biased;
            () = sleep_until(deadline) => return None,
            Ok(()) = zone.changed() => {}
            Ok(()) = route.changed() => {}
            () = sleep(RETRY_AFTER), if !none_ready => {}
        }
    }
}

/// Enables `TCP_NODELAY` and keepalive.
fn tune(socket: &impl AsFd) {
    let socket = SockRef::from(socket);
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_AFTER).with_interval(KEEPALIVE_EVERY);
    let tuned = socket.set_tcp_nodelay(true).and_then(|()| socket.set_tcp_keepalive(&keepalive));
    if let Err(error) = tuned {
        tracing::debug!(%error, "cannot set socket options on a forwarded connection");
    }
}

/// Makes the next close send RST instead of FIN.
fn reset(stream: &TcpStream) {
    if let Err(error) = SockRef::from(stream).set_linger(Some(Duration::ZERO)) {
        tracing::debug!(%error, "cannot reset a forwarded connection");
    }
}
