//! The gateway as its owner sees it: start, update, listen, drain.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::AbortOnDropHandle;

use crate::access_log::AccessLog;
use crate::config::{Endpoints, Entrypoint, GatewayConfig};
use crate::limits::OpenConnections;
use crate::metrics::{self, RequestMetrics};
use crate::table::RouteTable;
use crate::{connection, tls, workers};

const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// Pause after `accept` fails, usually because file descriptors ran out.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// Dropping the last clone closes all connections.
#[derive(Debug, Clone)]
pub struct Gateway {
    shared: Arc<Shared>,
    _stop: Arc<DropGuard>,
}

/// Accepts connections until it is dropped. Those that were accepted go on.
pub type Listening = Vec<AbortOnDropHandle<()>>;

#[derive(Debug)]
pub struct Shared {
    pub table: Arc<CurrentTable>,
    pub tls: Arc<rustls::ServerConfig>,
    pub open: Arc<OpenConnections>,
    /// By entrypoint.
    pub requests: [RequestMetrics; 2],
    pub access_log: Arc<AccessLog>,
    pub draining: AtomicBool,
    workers: Vec<Handle>,
}

#[derive(Debug, Default)]
pub struct CurrentTable(RwLock<Arc<RouteTable>>);

impl CurrentTable {
    pub fn get(&self) -> Arc<RouteTable> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Gateway {
    /// `access_log` is written only if the settings ask for it.
    pub fn start(access_log: PathBuf) -> io::Result<Gateway> {
        let (stop, table) = (CancellationToken::new(), Arc::<CurrentTable>::default());
        let _stop = Arc::new(stop.clone().drop_guard());
        let shared = Arc::new(Shared {
            tls: tls::server_config(&table).map_err(io::Error::other)?,
            table: Arc::clone(&table),
            open: Arc::default(),
            requests: Default::default(),
            access_log: AccessLog::new(access_log),
            draining: AtomicBool::new(false),
            workers: workers::start(&stop)?,
        });
        shared.workers[0].spawn(async move {
            loop {
                sleep(SWEEP_EVERY).await;
                table.get().upstreams.values().for_each(|upstream| upstream.close_idle());
            }
        });
        Ok(Gateway { shared, _stop })
    }

    /// Puts routes and endpoints into effect, and returns what is wrong with them. The rest is served regardless.
    pub fn update(&self, config: &GatewayConfig, endpoints: impl Fn(&str) -> Endpoints) -> Vec<String> {
        let before = self.shared.table.get();
        let table = if before.config == *config { before } else { Arc::new(RouteTable::new(config, &before)) };
        for ((service, _), upstream) in &table.upstreams {
            upstream.set_endpoints(endpoints(service));
        }
        *self.shared.table.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::clone(&table);
        table.problems.clone()
    }

    pub fn listen(&self, entrypoint: Entrypoint, listener: TcpListener) -> io::Result<Listening> {
        listener.set_nonblocking(true)?;
        // Accepted connections inherit it.
        tune(&SockRef::from(&listener))?;
        let accept_on = |worker: &Handle| {
            let _runtime = worker.enter();
            let listener = tokio::net::TcpListener::from_std(listener.try_clone()?)?;
            Ok(AbortOnDropHandle::new(tokio::spawn(accept(Arc::clone(&self.shared), entrypoint, listener))))
        };
        self.shared.workers.iter().map(accept_on).collect()
    }

    /// Asks clients to reconnect, and returns when the last connection has ended. Stop listening first.
    pub async fn drain(&self) {
        self.shared.draining.store(true, Relaxed);
        loop {
            // Also gives an accept that is under way time to be counted.
            sleep(Duration::from_millis(250)).await;
            if self.shared.open.total() == 0 {
                return self.shared.access_log.flush();
            }
        }
    }

    /// In Prometheus' text format.
    pub fn metrics(&self) -> String {
        metrics::text(&self.shared)
    }
}

/// Sends small writes at once, and notices within two minutes a peer that has vanished.
pub fn tune(socket: &SockRef<'_>) -> io::Result<()> {
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new().with_time(Duration::from_secs(30)).with_interval(Duration::from_secs(10)),
    )
}

async fn accept(shared: Arc<Shared>, entrypoint: Entrypoint, listener: tokio::net::TcpListener) {
    loop {
        let accepted = listener.accept().await;
        if let Err(error) = accepted.and_then(|(stream, peer)| assign(Arc::clone(&shared), entrypoint, stream, peer)) {
            tracing::warn!(%error, "the gateway cannot accept a connection");
            sleep(ERROR_PAUSE).await;
        }
    }
}

/// Gives a connection to a worker, or closes it if there are too many.
fn assign(shared: Arc<Shared>, entrypoint: Entrypoint, mut stream: TcpStream, peer: SocketAddr) -> io::Result<()> {
    let is_trusted = shared.table.get().trusts(peer.ip());
    let Some(permit) = shared.open.admit(peer.ip(), is_trusted, entrypoint, shared.workers.len()) else {
        return Ok(());
    };
    let worker = shared.workers[permit.worker].clone();
    if permit.worker != workers::current() {
        let _runtime = worker.enter();
        stream = TcpStream::from_std(stream.into_std()?)?;
    }
    worker.spawn(connection::serve(shared, stream, peer, permit));
    Ok(())
}
