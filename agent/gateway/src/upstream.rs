//! The tasks behind one port of a service: whose turn it is, which have failed, and the idle connections to each.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use ring::digest::{SHA256, digest};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

use crate::config::Endpoints;
use crate::direct::DirectConnection;
use crate::limits::BUFFER_BYTES;
use crate::load::{Attempt, InFlight, LoadCounters};
use crate::lock::locked;
use crate::metrics::RequestMetrics;
use crate::request_body::RequestBody;
use crate::workers::PerWorker;
use crate::{backend_tls, tcp};

/// Long enough for one lost SYN.
const CONNECT_WITHIN: Duration = Duration::from_millis(1_500);
const TLS_WITHIN: Duration = Duration::from_secs(10);
/// How long a task that failed gets requests only if all others have failed too.
const EJECTED_FOR: Duration = Duration::from_secs(3);
const IDLE_FOR: Duration = Duration::from_secs(10);
/// The same for a request that cannot be sent twice. Servers close idle connections after as little as two seconds.
const SURELY_OPEN_FOR: Duration = Duration::from_secs(1);
/// A shared connection is given up if a ping gets no answer for this long.
const PING_EVERY: Duration = Duration::from_secs(4);
/// Large enough that stalled streams cannot use it up. Their own windows bound the memory.
const SHARED_WINDOW_BYTES: u32 = 1 << 30;
/// For each task and worker.
const IDLE_MAX: usize = 256;
/// Requests that wait at once for a metered service without a ready task.
const HELD_MAX: usize = 2_048;
/// 2^32 divided by the golden ratio. Its multiples give each version its share even of a few requests, and unlike
/// "every tenth" they fall in step with no client's pattern.
const GOLDEN_STEP: u32 = 0x9E37_79B9;

#[derive(Debug)]
pub struct Upstream {
    pub name: String,
    pub requests: RequestMetrics,
    port: u16,
    endpoints: Mutex<(Endpoints, Vec<Arc<Backend>>)>,
    turns: PerWorker<Turns>,
    pub load: Arc<LoadCounters>,
    /// The places for requests that wait for a first task.
    pub held: Semaphore,
    is_metered: AtomicBool,
    is_split: AtomicBool,
    /// A request has tried to wake the service, and it still sleeps.
    is_called: AtomicBool,
}

/// A reason for a lack of tasks that visitors may be told.
#[derive(Debug)]
pub enum Downtime {
    Maintenance(Arc<str>),
    Starting,
}

/// One worker's copy of the backends.
#[derive(Debug, Default)]
struct Turns {
    /// The old and the new version, each with the worker's place in it. Without a split, all are old.
    versions: [(Vec<Arc<Backend>>, usize); 2],
    percent: u32,
    sequence: u32,
}

/// One task. A later task at the same address is another backend, and gets none of these connections.
#[derive(Debug)]
pub struct Backend {
    pub address: SocketAddr,
    /// The value of a sticky cookie; the same on all nodes.
    pub id: String,
    ca: Option<Arc<str>>,
    /// With `ca`, all requests share one connection: a server accepts only a few from a client without a certificate.
    shared: tokio::sync::Mutex<Option<http2::SendRequest<RequestBody>>>,
    is_removed: AtomicBool,
    is_new: AtomicBool,
    pool: PerWorker<Pool>,
}

#[derive(Debug, Default)]
struct Pool {
    /// With the time of their last use, the latest last.
    idle: Vec<(Sender, Instant)>,
    failed_at: Option<Instant>,
}

/// How a task is spoken to.
#[derive(Debug, Clone, Copy, Default)]
pub struct Protocol {
    pub http2: bool,
    pub tls: bool,
    /// The request has neither a body nor an upgrade.
    pub is_simple: bool,
}

impl Protocol {
    fn is_direct(self) -> bool {
        self.is_simple && !self.http2 && !self.tls
    }
}

#[derive(Debug)]
pub struct Sender {
    pub http: HttpSender,
    pub tls: bool,
}

#[derive(Debug)]
pub enum HttpSender {
    Direct(Box<DirectConnection>),
    Http1(http1::SendRequest<RequestBody>),
    Http2(http2::SendRequest<RequestBody>),
}

/// A connection that one request has to itself, also with HTTP/2: a stalled stream cannot hold up another client's.
/// Only those to servers are shared. Returns to the pool when it is dropped, if `is_pooled`.
#[derive(Debug)]
pub struct Lease {
    pub backend: Arc<Backend>,
    pub sender: Option<Sender>,
    pub is_pooled: bool,
    pub _in_flight: Option<InFlight>,
}

impl Upstream {
    pub fn new(service: &str, port: u16) -> Upstream {
        let (requests, endpoints, turns, load, is_metered, is_split) = Default::default();
        Upstream {
            name: format!("{service}:{port}"),
            requests,
            port,
            endpoints,
            turns,
            load,
            held: Semaphore::new(HELD_MAX),
            is_metered,
            is_split,
            is_called: AtomicBool::new(false),
        }
    }

    pub fn set_endpoints(&self, endpoints: Endpoints) {
        let mut current = locked(&self.endpoints);
        if current.0 == endpoints {
            return;
        }
        let backends = Vec::from_iter(endpoints.ready.iter().map(|address| {
            let known = current
                .1
                .iter()
                .find(|backend| backend.address.ip() == *address && backend.ca == endpoints.ca)
                .cloned();
            known.unwrap_or_else(|| {
                Arc::new(Backend::new(&self.name, (*address, self.port).into(), endpoints.ca.clone()))
            })
        }));
        self.divide(&backends, &endpoints);
        // A draining task is stopped once it has no connections.
        for backend in current.1.iter().filter(|backend| !endpoints.ready.contains(&backend.address.ip())) {
            backend.is_removed.store(true, Relaxed);
            backend.pool.all().for_each(|mut pool| pool.idle.clear());
        }
        self.is_called.fetch_and(endpoints.wake.is_some(), Relaxed);
        *current = (endpoints, backends);
    }

    fn divide(&self, backends: &[Arc<Backend>], endpoints: &Endpoints) {
        let split = endpoints.split.as_ref();
        for backend in backends {
            backend.is_new.store(split.is_some_and(|split| split.new.contains(&backend.address.ip())), Relaxed);
        }
        for mut turns in self.turns.all() {
            (turns.versions[1].0, turns.versions[0].0) = backends.iter().cloned().partition(|b| b.is_new.load(Relaxed));
            turns.percent = split.map_or(0, |split| split.percent);
        }
        self.load.begin_round(split.map_or(0, |split| split.round));
        self.is_split.store(split.is_some(), Relaxed);
        self.is_metered.store(endpoints.is_metered, Relaxed);
    }

    /// Chooses a version by its share, and then a task of it by round robin, unless `sticky` names a task that works.
    /// The other version stands in while no task of the chosen one works, except for a new one at 0 percent.
    pub fn choose(&self, sticky: Option<&[u8]>) -> Option<Arc<Backend>> {
        let Turns { versions: [old, new], percent, sequence } = &mut *self.turns.own();
        let works = |backend: &&Arc<Backend>| backend.failed_at().is_none_or(|at| at.elapsed() >= EJECTED_FOR);
        let mut open = old.0.iter().filter(|_| *percent < 100).chain(new.0.iter().filter(|_| *percent > 0));
        if let Some(named) = sticky.and_then(|id| open.find(|backend| backend.id.as_bytes() == id)).filter(works) {
            return Some(Arc::clone(named));
        }
        *sequence = sequence.wrapping_add(GOLDEN_STEP);
        let has_no_share = *percent == 0 && !old.0.is_empty();
        let mut versions =
            if (u64::from(*sequence) * 100) >> 32 < u64::from(*percent) { [new, old] } else { [old, new] };
        let versions = &mut versions[..if has_no_share { 1 } else { 2 }];
        let working = versions.iter_mut().find_map(|(backends, turn)| {
            let mut in_turn = (0..backends.len()).map(|_| {
                *turn = (*turn + 1) % backends.len();
                &backends[*turn]
            });
            in_turn.find(works).cloned()
        });
        working.or_else(|| versions.iter().flat_map(|version| &version.0).min_by_key(|b| b.failed_at()).cloned())
    }

    pub fn is_metered(&self) -> bool {
        self.is_metered.load(Relaxed)
    }

    pub fn begin_request(&self) -> Option<InFlight> {
        self.is_metered().then(|| self.load.begin_request())
    }

    pub fn begin_attempt(&self, backend: &Backend) -> Option<Attempt<'_>> {
        self.is_split.load(Relaxed).then(|| self.load.begin_attempt(backend.is_new.load(Relaxed)))
    }

    /// Has the service woken, if it sleeps.
    pub fn wake(&self) {
        let signal = locked(&self.endpoints).0.wake.clone().inspect(|_| self.is_called.store(true, Relaxed));
        signal.iter().for_each(|signal| signal.0());
    }

    /// Whether it sleeps because nobody has asked for it, and not because it cannot be woken.
    pub fn sleeps_undisturbed(&self) -> bool {
        locked(&self.endpoints).0.wake.is_some() && !self.is_called.load(Relaxed)
    }

    /// The number of ready tasks, and how long to wait for one that accepts.
    pub fn patience(&self) -> (usize, Duration) {
        let (endpoints, _) = &*locked(&self.endpoints);
        (endpoints.ready.len(), endpoints.wait)
    }

    /// Whether it has no task but those on lost nodes, which are only a last resort.
    pub fn is_down(&self) -> bool {
        let (endpoints, _) = &*locked(&self.endpoints);
        endpoints.ready.iter().all(|address| endpoints.lost.contains(address))
    }

    pub fn downtime(&self) -> Option<Downtime> {
        let (endpoints, _) = &*locked(&self.endpoints);
        let is_starting = endpoints.ready.is_empty() && !endpoints.wait.is_zero() && endpoints.wake.is_none();
        endpoints.maintenance.clone().map(Downtime::Maintenance).or(is_starting.then_some(Downtime::Starting))
    }

    pub fn is_lost(&self, backend: &Backend) -> bool {
        backend.is_removed.load(Relaxed) && locked(&self.endpoints).0.lost.contains(&backend.address.ip())
    }

    pub fn close_idle(&self) {
        for mut pool in locked(&self.endpoints).1.iter().flat_map(|backend| backend.pool.all()) {
            pool.idle.retain(|(sender, since)| since.elapsed() < IDLE_FOR && !sender.is_closed());
        }
    }
}

impl Backend {
    fn new(upstream: &str, address: SocketAddr, ca: Option<Arc<str>>) -> Backend {
        let id =
            BASE64_URL_SAFE_NO_PAD.encode(&digest(&SHA256, format!("{upstream} {address}").as_bytes()).as_ref()[..12]);
        Backend {
            address,
            id,
            ca,
            shared: None.into(),
            is_removed: AtomicBool::new(false),
            is_new: AtomicBool::new(false),
            pool: PerWorker::default(),
        }
    }

    fn failed_at(&self) -> Option<Instant> {
        self.pool.own().failed_at
    }

    pub fn eject(&self) {
        self.pool.all().for_each(|mut pool| pool.failed_at = Some(Instant::now()));
    }

    pub async fn connect(&self) -> io::Result<TcpStream> {
        let connected = tokio::time::timeout(CONNECT_WITHIN, TcpStream::connect(self.address)).await;
        let stream = connected.unwrap_or_else(|late| Err(late.into())).inspect_err(|_| self.eject())?;
        tcp::tune(&(&stream).into())?;
        Ok(stream)
    }

    pub fn idle_connection(&self, protocol: Protocol, can_repeat: bool) -> Option<Sender> {
        let idle = &mut self.pool.own().idle;
        let found = idle.iter().rposition(|(sender, _)| {
            sender.tls == protocol.tls
                && match &sender.http {
                    HttpSender::Direct(connection) => protocol.is_direct() && connection.is_ready(),
                    HttpSender::Http1(sender) => !protocol.is_direct() && !protocol.http2 && sender.is_ready(),
                    HttpSender::Http2(sender) => protocol.http2 && sender.is_ready(),
                }
        })?;
        (can_repeat || idle[found].1.elapsed() < SURELY_OPEN_FOR).then(|| idle.remove(found).0)
    }

    pub async fn new_connection(&self, protocol: Protocol) -> Option<Sender> {
        if self.ca.is_some() {
            return Some(Sender { http: HttpSender::Http2(Box::pin(self.shared_connection()).await?), tls: true });
        }
        let (stream, Protocol { http2, tls, .. }) = (self.connect().await.ok()?, protocol);
        if protocol.is_direct() {
            return Some(Sender { http: HttpSender::Direct(Box::new(DirectConnection::new(stream))), tls });
        } else if !tls {
            return Some(Sender { http: handshake(stream, http2).await?, tls });
        }
        Some(Sender { http: handshake(self.secure(stream, http2).await?, http2).await?, tls })
    }

    async fn shared_connection(&self) -> Option<http2::SendRequest<RequestBody>> {
        let (begun, mut shared) = (Instant::now(), self.shared.lock().await);
        shared.take_if(|sender| sender.is_closed());
        // Requests that have waited for a failed attempt do not each repeat it.
        if shared.is_none() && self.failed_at().is_none_or(|at| at < begun) {
            let stream = TokioIo::new(self.secure(self.connect().await.ok()?, true).await?);
            let mut builder = http2_builder();
            builder.timer(TokioTimer::new()).keep_alive_interval(PING_EVERY).keep_alive_timeout(PING_EVERY);
            builder.keep_alive_while_idle(true).initial_connection_window_size(SHARED_WINDOW_BYTES);
            let (sender, connection) = builder.handshake(stream).await.ok()?;
            tokio::spawn(connection);
            *shared = Some(sender);
        }
        shared.clone()
    }

    async fn secure(&self, stream: TcpStream, http2: bool) -> Option<Box<backend_tls::BackendTls>> {
        let connecting = Box::pin(backend_tls::connect(stream, http2, self.ca.as_deref()));
        let secured = tokio::time::timeout(TLS_WITHIN, connecting).await;
        secured.unwrap_or_else(|late| Err(late.into())).inspect_err(|_| self.eject()).ok().map(Box::new)
    }
}

fn http2_builder() -> http2::Builder<TokioExecutor> {
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(2 * BUFFER_BYTES as u32).max_send_buf_size(BUFFER_BYTES);
    builder
}

async fn handshake(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, http2: bool) -> Option<HttpSender> {
    let stream = TokioIo::new(stream);
    if http2 {
        let (sender, connection) = http2_builder().handshake(stream).await.ok()?;
        tokio::spawn(connection);
        return Some(HttpSender::Http2(sender));
    }
    let mut builder = http1::Builder::new();
    builder.writev(false).max_buf_size(BUFFER_BYTES).title_case_headers(true);
    let (sender, connection) = builder.handshake(stream).await.ok()?;
    tokio::spawn(connection.with_upgrades());
    Some(HttpSender::Http1(sender))
}

impl Sender {
    fn is_closed(&self) -> bool {
        match &self.http {
            HttpSender::Direct(connection) => !connection.is_ready(),
            HttpSender::Http1(sender) => sender.is_closed(),
            HttpSender::Http2(sender) => sender.is_closed(),
        }
    }
}

impl Lease {
    pub fn direct(&self) -> Option<&DirectConnection> {
        if let HttpSender::Direct(connection) = &self.sender.as_ref()?.http { Some(connection) } else { None }
    }

    pub fn direct_mut(&mut self) -> Option<&mut DirectConnection> {
        if let HttpSender::Direct(connection) = &mut self.sender.as_mut()?.http { Some(connection) } else { None }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.direct_mut().into_iter().for_each(DirectConnection::skip_received);
        let idle = &mut self.backend.pool.own().idle;
        let is_wanted = self.is_pooled && !self.backend.is_removed.load(Relaxed);
        if let Some(sender) = self.sender.take().filter(|sender| is_wanted && !sender.is_closed()) {
            idle.drain(..usize::from(idle.len() >= IDLE_MAX));
            idle.push((sender, Instant::now()));
        }
    }
}
