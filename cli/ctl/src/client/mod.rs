//! The gRPC client for the operator API, over a unix socket or TLS, with deadlines, retries and typed errors.
//!
//! Guarantees: every unary call ends by its deadline. While the server is unavailable a write is retried with the same
//! request id, so it is applied at most once. Never prints. Called by every command.

use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prost::Message;
use prost::bytes::Bytes;
use proto::calls::{Retry, Row, UnaryRequest};
use proto::id::RequestId;
use proto::peer::Remote;
use proto::states::NodeState;
use proto::v1;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Request, Status};
use transport::Channel;

use crate::context::Contexts;
use crate::platform::environment::connect_to_server;

pub mod copies;
mod error;
mod failover;
mod hosts;
pub mod logs;
mod projects;
mod reads;
mod recovery;
pub mod rest;
pub mod streams;
mod transport;
mod wire;

pub use error::CallError;
use failover::{Refusals, has_no_leader};
pub use hosts::address_problem;
pub use transport::ClusterAddress;
use transport::Transport;
pub use wire::Incoming;

/// Timeout of a read-only call.
pub const READ_DEADLINE: Duration = Duration::from_secs(10);
/// Timeout of a write, including retries.
pub const CHANGE_DEADLINE: Duration = Duration::from_secs(30);
/// Trailer that carries a `v1::Refusal`.
const REFUSAL_TRAILER: &str = "wherry-refusal-bin";
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
const RECONNECT_PAUSE: Duration = Duration::from_millis(300);
/// Time left for the last server that is asked for a stream, so that the error is its answer and not a timeout.
const LAST_ATTEMPT: Duration = Duration::from_secs(4);

/// One connection to one server.
#[derive(Debug, Clone)]
pub struct Client {
    transport: Transport,
    place: ClusterAddress,
    /// The certificate renewal task, aborted when the last clone of this client is dropped.
    _keeper: Option<Arc<AbortOnDropHandle<()>>>,
    /// This run's random client id. With `sequence` it forms each request id.
    session: u64,
    sequence: Arc<AtomicU64>,
    pub read_deadline: Duration,
    pub change_deadline: Duration,
}

// === impl Client ===

impl Client {
    pub async fn connect(socket: &Path) -> Result<Client, CallError> {
        // Probe the socket first: its error distinguishes "missing" from "permission denied"; a gRPC status does not.
        if let Err(e) = connect_to_server(socket).await {
            return Err(match e.kind() {
                std::io::ErrorKind::PermissionDenied => CallError::Forbidden { socket: socket.to_owned() },
                _ => CallError::Unreachable { place: ClusterAddress::Socket(socket.to_owned()), cause: in_words(&e) },
            });
        }
        let channel = transport::unix_channel(socket);
        Ok(Client::on(Transport::Local(channel, socket.to_owned()), ClusterAddress::Socket(socket.to_owned())))
    }

    /// Connects to a local server if it has a ready node, or says why not. Uses a short timeout, as callers poll.
    pub async fn of_ready_node(socket: &Path) -> Result<Client, String> {
        let mut client = Client::connect(socket).await.map_err(|e| e.to_string())?;
        let patient = std::mem::replace(&mut client.read_deadline, Duration::from_secs(2));
        let snapshot = client.snapshot("", 0).await.map_err(|e| e.to_string())?;
        client.read_deadline = patient;
        // Until it has reached Docker, a node has not said what it allows and can do.
        let knows_engine = |n: &v1::Node| n.info.as_ref().is_some_and(|info| !info.engine_version.is_empty());
        if snapshot.nodes.iter().any(|n| {
            matches!(n.state(), Some(NodeState::Ready | NodeState::Draining | NodeState::Drained)) && knows_engine(n)
        }) {
            return Ok(client);
        }
        let reason = snapshot.nodes.iter().map(|n| n.reason.clone()).find(|r| !r.is_empty());
        Err(reason.map_or("its node has not joined yet".to_owned(), |r| format!("its node is not ready: {r}")))
    }

    /// Connects to the first reachable server of a context, and keeps its certificate renewed while the client lives.
    pub async fn remote(name: &str, remote: &Arc<Remote>, contexts: Contexts) -> Result<Client, CallError> {
        let place = ClusterAddress::Context { name: name.to_owned(), servers: remote.shown() };
        // Connect eagerly to fail fast; a call would retry until its deadline.
        if let Err(e) = remote.connect().await {
            return Err(CallError::Unreachable { place, cause: proto::peer::explain(&e) });
        }
        let keeper = contexts.clone().keep(name.to_owned(), Arc::clone(remote));
        let client =
            Client::on(Transport::Remote { remote: Arc::clone(remote), name: name.to_owned(), contexts }, place);
        Ok(Client { _keeper: Some(Arc::new(AbortOnDropHandle::new(tokio::spawn(keeper)))), ..client })
    }

    /// Connects as a program, which shows its token with each call and enrols nothing.
    pub async fn with_token(remote: Remote, token: &str) -> Result<Client, CallError> {
        let place = ClusterAddress::Variable(remote.shown());
        if let Err(e) = remote.connect().await {
            return Err(CallError::Unreachable { place, cause: proto::peer::explain(&e) });
        }
        let token = transport::Authorization::bearer(token);
        Ok(Client::on(Transport::Program { remote: Arc::new(remote), token }, place))
    }

    fn on(transport: Transport, place: ClusterAddress) -> Client {
        Client {
            transport,
            place,
            _keeper: None,
            session: draw(),
            sequence: Arc::new(AtomicU64::new(1)),
            read_deadline: READ_DEADLINE,
            change_deadline: CHANGE_DEADLINE,
        }
    }

    /// A client whose reads are repeated for at least this long, for the steps after a change has been accepted.
    pub fn patient(&self, within: Duration) -> Client {
        Client { read_deadline: self.read_deadline.max(within), ..self.clone() }
    }

    /// The server's unix socket; `None` for a remote cluster.
    pub fn socket(&self) -> Option<&Path> {
        match &self.place {
            ClusterAddress::Socket(path) => Some(path),
            ClusterAddress::Context { .. } | ClusterAddress::Variable(_) => None,
        }
    }

    /// Makes the call that the request is named after, as its row in `proto::calls` says. A change gets its request id.
    pub async fn call<Q: UnaryRequest>(&self, mut request: Q) -> Result<Q::Response, CallError> {
        if let Some(id) = request.id_mut() {
            *id = self.next_id();
        }
        self.call_as(Q::ROW, &request).await
    }

    /// `None` if the server is too old to have the call.
    pub async fn call_if_supported<Q: UnaryRequest>(&self, request: Q) -> Result<Option<Q::Response>, CallError> {
        match self.call(request).await {
            Err(CallError::Unsupported { .. }) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// For a request type that has several uses. The request is sent as it is.
    async fn call_as<A: Message + Default>(&self, row: &Row, request: &impl Message) -> Result<A, CallError> {
        self.send(row, Request::new(wire::encode(request))).await
    }

    async fn send<A: Message + Default>(&self, row: &Row, request: Request<Bytes>) -> Result<A, CallError> {
        let response = Box::pin(self.with_retries(row, request, wire::unary)).await?;
        wire::decode(response).map_err(|status| self.stream_error(row.what, &status))
    }

    fn next_id(&self) -> Option<v1::RequestId> {
        Some(v1::RequestId { client: self.session, sequence: self.sequence.fetch_add(1, Ordering::Relaxed) })
    }

    /// One call, resent with the same message (hence the same request id) while the server is unavailable.
    async fn with_retries<A, F: Future<Output = Result<A, Status>>>(
        &self,
        row: &Row,
        original: Request<Bytes>,
        attempt: fn(Channel, Row, Request<Bytes>) -> F,
    ) -> Result<A, CallError> {
        let changes = row.retry == Retry::Change;
        let within = match row.retry {
            Retry::Never | Retry::Read => self.read_deadline,
            Retry::Slow(deadline) => deadline,
            Retry::Change => self.change_deadline,
        };
        let end = Instant::now() + within;
        let mut pause = RETRY_FIRST;
        let mut was_undecided = false;
        let (mut refusals, mut no_leader) = (Refusals::default(), None);
        loop {
            let (turn, servers) = self.transport.turn();
            let mut request = self.transport.request(&original);
            request.set_timeout(end.saturating_duration_since(Instant::now()));
            let status = match timeout_at(end, attempt(self.transport.channel(), *row, request)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(status)) => transport::server_gone(status),
                Err(_) => Status::deadline_exceeded(format!("no response within {} s", within.as_secs())),
            };
            refusals.count(&status);
            if has_no_leader(&status) {
                no_leader = Some(status.clone());
            }
            // A leader that lost its majority during a change cannot tell the outcome; the next one can.
            let is_undecided =
                changes && status.code() == Code::DeadlineExceeded && !std::mem::replace(&mut was_undecided, true);
            let may_go_better = is_undecided || self.transport.pass_over(turn, &status) && !refusals.are_final(servers);
            if row.retry == Retry::Never || !may_go_better || Instant::now() + pause >= end {
                let status =
                    no_leader.filter(|_| may_go_better && status.code() == Code::Unauthenticated).unwrap_or(status);
                return Err(self.call_error(row.what, within, changes, &status));
            }
            sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    /// Opens a stream of responses, on a server that reaches the leader.
    async fn follow<A: Message + Default>(
        &self,
        row: &Row,
        request: &impl Message,
        is_endless: bool,
    ) -> Result<Incoming<A>, CallError> {
        let what = row.what;
        let original = Request::new(wire::encode(request));
        let end = Instant::now() + self.read_deadline;
        let search_end = Instant::now() + self.read_deadline.min(READ_DEADLINE).saturating_sub(LAST_ATTEMPT);
        let (mut refusals, mut pause) = (Refusals::default(), RETRY_FIRST);
        loop {
            let (turn, servers) = self.transport.turn();
            let shown = if is_endless { self.transport.shown() } else { None };
            let attempt = wire::server_streaming(self.transport.channel(), *row, self.transport.request(&original));
            let status = match timeout_at(end, attempt).await {
                Ok(Ok(response)) => return Ok(Incoming::new(response, shown)),
                Ok(Err(status)) => transport::server_gone(status),
                Err(_) => return Err(CallError::Deadline { what, after_s: self.read_deadline.as_secs() }),
            };
            refusals.count(&status);
            if servers > 1 && has_no_leader(&status) && Instant::now() + pause < search_end {
                self.transport.pass_over(turn, &status);
                sleep(pause).await;
                pause = (pause * 2).min(RETRY_MAX);
                continue;
            }
            let is_passed_over = self.transport.pass_over(turn, &status) && status.code() == Code::Unauthenticated;
            if !is_passed_over || refusals.are_final(servers) {
                return Err(self.call_error(what, self.read_deadline, false, &status));
            }
        }
    }

    /// Pauses before a broken watch is opened again. Fails if the problem will not pass, or has lasted too long.
    pub async fn pause_to_reconnect(
        &self,
        problem: CallError,
        lost_since: &mut Option<Instant>,
    ) -> Result<(), CallError> {
        if !problem.may_pass() || lost_since.get_or_insert_with(Instant::now).elapsed() >= self.read_deadline {
            return Err(problem);
        }
        sleep(RECONNECT_PAUSE).await;
        Ok(())
    }

    /// The error for a watch stream that ended unexpectedly.
    pub fn stream_ended(&self) -> CallError {
        CallError::Unreachable { place: self.place.clone(), cause: "the stream ended".to_owned() }
    }

    /// Converts a gRPC error received in the middle of a stream.
    pub fn stream_error(&self, what: &'static str, status: &Status) -> CallError {
        self.call_error(what, self.read_deadline, false, status)
    }

    fn call_error(&self, what: &'static str, within: Duration, changes: bool, status: &Status) -> CallError {
        let message = proto::peer::explain_status(status);
        match status.code() {
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown if changes => {
                CallError::OutcomeUnknown { what, cause: message }
            }
            Code::Unavailable if has_no_leader(status) => {
                CallError::NoLeader { place: self.place.clone(), cause: message }
            }
            Code::Unavailable => CallError::Unreachable { place: self.place.clone(), cause: message },
            Code::DeadlineExceeded | Code::Cancelled => CallError::Deadline { what, after_s: within.as_secs() },
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange | Code::ResourceExhausted => {
                CallError::Refused { message, refusal: refusal_of(status) }
            }
            Code::NotFound => CallError::NotFound { message },
            Code::Unimplemented => CallError::Unsupported { what },
            _ => CallError::Failed { what, message },
        }
    }
}

/// Decodes the field errors in the status's trailer; empty if it is missing or invalid.
fn refusal_of(status: &Status) -> v1::Refusal {
    let bytes = status.metadata().get_bin(REFUSAL_TRAILER).and_then(|value| value.to_bytes().ok());
    bytes.and_then(|bytes| v1::Refusal::decode(bytes).ok()).unwrap_or_default()
}

/// Generates this run's client id from the time and a random number, falling back to the pid.
fn draw() -> u64 {
    let random = getrandom::u32().unwrap_or_else(|_| std::process::id());
    RequestId::client(crate::time::now_ms(), random)
}

fn in_words(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::NotFound => "there is no such socket".to_owned(),
        std::io::ErrorKind::ConnectionRefused => "no process is listening there".to_owned(),
        _ => error.to_string(),
    }
}
