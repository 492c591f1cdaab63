//! The gateway as its owner sees it: start, update, listen, drain.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::AbortOnDropHandle;

use crate::clients::Traffic;
use crate::config::{Endpoints, Entrypoint, GatewayConfig};
use crate::connection::{self, Frontend};
use crate::load::RequestLoad;
use crate::memory::START_BYTES;
use crate::metrics::ServiceTraffic;
use crate::paths::RouteReading;
use crate::table::{CurrentTable, RouteTable};
use crate::trace::RequestSpan;
use crate::{exposition, tcp, tls, workers};

const SWEEP_EVERY: Duration = Duration::from_secs(5);
/// Pause after `accept` fails, usually because file descriptors ran out.
const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// Dropping the last clone closes all connections.
#[derive(Debug, Clone)]
pub struct Gateway {
    frontend: Arc<Frontend>,
    workers: Arc<[Handle]>,
    _stop: Arc<DropGuard>,
}

/// Accepts connections until it is dropped. Those that were accepted go on.
pub type Listening = Vec<AbortOnDropHandle<()>>;

impl Gateway {
    /// `access_log` is written only if the settings ask for it.
    pub fn start(access_log: PathBuf) -> io::Result<Gateway> {
        let (stop, table) = (CancellationToken::new(), Arc::<CurrentTable>::default());
        let _stop = Arc::new(stop.clone().drop_guard());
        let frontend = Arc::new(Frontend {
            tls: tls::server_config(&table).map_err(io::Error::other)?,
            table: Arc::clone(&table),
            traffic: Arc::new(Traffic::new(access_log)),
        });
        let workers = Arc::<[Handle]>::from(workers::start(&stop)?);
        workers[0].spawn(async move {
            loop {
                sleep(SWEEP_EVERY).await;
                table.get().upstreams.values().for_each(|upstream| upstream.close_idle());
            }
        });
        Ok(Gateway { frontend, workers, _stop })
    }

    /// Puts routes and endpoints into effect, and returns what is wrong with them. The rest is served regardless.
    pub fn update(&self, config: &GatewayConfig, endpoints: impl Fn(&str) -> Endpoints) -> Vec<String> {
        let before = self.frontend.table.get();
        self.frontend.traffic.open.memory.limit_bytes.store(config.settings.memory_bytes(), Relaxed);
        let table = if before.config == *config { before } else { Arc::new(RouteTable::new(config, &before)) };
        for ((service, _), upstream) in &table.upstreams {
            upstream.set_endpoints(endpoints(service));
        }
        self.frontend.table.set(Arc::clone(&table));
        table.problems.clone()
    }

    pub fn listen(&self, entrypoint: Entrypoint, listener: TcpListener) -> io::Result<Listening> {
        listener.set_nonblocking(true)?;
        // Accepted connections inherit it.
        tcp::tune(&SockRef::from(&listener))?;
        let accept_on = |worker: &Handle| {
            let _runtime = worker.enter();
            let listener = tokio::net::TcpListener::from_std(listener.try_clone()?)?;
            let accepting = accept(Arc::clone(&self.frontend), Arc::clone(&self.workers), entrypoint, listener);
            Ok(AbortOnDropHandle::new(tokio::spawn(accepting)))
        };
        self.workers.iter().map(accept_on).collect()
    }

    /// Asks clients to reconnect, and returns when the last connection has ended. Stop listening first.
    pub async fn drain(&self) {
        self.frontend.traffic.draining.store(true, Relaxed);
        loop {
            // Also gives an accept that is under way time to be counted.
            sleep(Duration::from_millis(250)).await;
            if self.frontend.traffic.open.total() == 0 {
                return self.frontend.traffic.access_log.flush();
            }
        }
    }

    /// In Prometheus' text format.
    pub fn metrics(&self) -> String {
        exposition::text(&self.frontend.traffic, &self.frontend.table.get())
    }

    /// The load of each metered service since the last call, by `RouteConfig::service`.
    pub fn take_load(&self) -> BTreeMap<String, RequestLoad> {
        let mut all = BTreeMap::new();
        for ((service, _), upstream) in self.frontend.table.get().upstreams.iter().filter(|(_, u)| u.is_metered()) {
            upstream.load.drain_into(all.entry(service.clone()).or_default());
        }
        all
    }

    /// The requests since the last call, for each route that had any.
    pub fn take_paths(&self) -> Vec<RouteReading> {
        let table = self.frontend.table.get();
        let readings = table.routes.iter().filter_map(|((service, route), served)| {
            let (age, traffic) = served.paths.take()?;
            Some(RouteReading { service: service.clone(), route: route.clone(), age, traffic })
        });
        readings.collect()
    }

    /// Stops counting by path, so that a benchmark can tell what that costs.
    pub fn skip_paths(&self) {
        self.frontend.traffic.skips_paths.store(true, Relaxed);
    }

    /// The oldest spans that wait for an export. After a full batch there may be more.
    pub fn take_spans(&self, export: &str) -> Vec<Arc<RequestSpan>> {
        self.frontend.table.get().tracer.queues.get(export).map(|queue| queue.take()).unwrap_or_default()
    }

    /// By `RouteConfig::service`.
    pub fn traffic(&self) -> BTreeMap<String, ServiceTraffic> {
        let mut all = BTreeMap::<_, ServiceTraffic>::new();
        for ((service, _), upstream) in &self.frontend.table.get().upstreams {
            all.entry(service.clone()).or_default().add(&upstream.requests);
        }
        all
    }
}

async fn accept(
    frontend: Arc<Frontend>,
    workers: Arc<[Handle]>,
    entrypoint: Entrypoint,
    listener: tokio::net::TcpListener,
) {
    loop {
        let accepted = listener.accept().await;
        if let Err(error) = accepted.and_then(|(stream, peer)| assign(&frontend, &workers, entrypoint, stream, peer)) {
            tracing::warn!(%error, "the gateway cannot accept a connection; retrying");
            sleep(ERROR_PAUSE).await;
        }
    }
}

/// Gives a connection to a worker, or closes it if there are too many.
fn assign(
    frontend: &Arc<Frontend>,
    workers: &[Handle],
    entrypoint: Entrypoint,
    mut stream: TcpStream,
    peer: SocketAddr,
) -> io::Result<()> {
    let is_trusted = frontend.table.get().trusts(peer.ip());
    let Some(permit) = frontend.traffic.open.admit(peer.ip(), is_trusted, entrypoint, workers.len()) else {
        return Ok(());
    };
    let worker = &workers[permit.worker];
    if permit.worker != workers::current() {
        let _runtime = worker.enter();
        stream = TcpStream::from_std(stream.into_std()?)?;
    }
    let share = Arc::clone(&permit.share);
    share.add_holder(worker.spawn(connection::serve(Arc::clone(frontend), stream, peer, permit)).abort_handle());
    share.charge(START_BYTES);
    Ok(())
}
