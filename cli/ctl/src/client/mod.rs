//! The gRPC client for the operator API, over a unix socket or TLS, with deadlines, retries and typed errors.
//!
//! Guarantees: every unary call ends by its deadline. While the server is unavailable a write is retried with the same
//! request id, so it is applied at most once. Never prints. Called by every command.

use std::collections::BTreeMap;
use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prost::Message;
use proto::id::RequestId;
use proto::peer::Remote;
use proto::states::NodeState;
use proto::v1::{self, control_client::ControlClient};
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Request, Response, Status, Streaming};
use transport::Channel;

use crate::context::Contexts;
use crate::platform::environment::connect_to_server;

mod alerts;
mod console;
pub mod copies;
mod error;
mod exports;
mod failover;
mod hosts;
mod images;
pub mod logs;
mod previews;
mod projects;
mod recovery;
pub mod rest;
mod services;
mod sources;
pub mod streams;
mod transport;

pub use error::CallError;
use failover::{Refusals, has_no_leader};
use transport::Transport;
pub use transport::{ClusterAddress, Incoming};

/// Timeout of a read-only call.
pub const READ_DEADLINE: Duration = Duration::from_secs(10);
/// Timeout of a write, including retries.
pub const CHANGE_DEADLINE: Duration = Duration::from_secs(30);
/// Trailer that carries a `v1::Refusal`.
const REFUSAL_TRAILER: &str = "wherry-refusal-bin";
const RETRY_FIRST: Duration = Duration::from_millis(50);
const RETRY_MAX: Duration = Duration::from_secs(1);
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

    fn control(&self) -> ControlClient<Channel> {
        let limit = proto::limits::MESSAGE_MAX_BYTES;
        ControlClient::new(self.transport.channel()).max_decoding_message_size(limit).max_encoding_message_size(limit)
    }

    /// The server's unix socket; `None` for a remote cluster.
    pub fn socket(&self) -> Option<&Path> {
        match &self.place {
            ClusterAddress::Socket(path) => Some(path),
            ClusterAddress::Context { .. } | ClusterAddress::Variable(_) => None,
        }
    }

    pub async fn create_token(&self, asked: v1::CreateTokenRequest) -> Result<v1::CreateTokenResponse, CallError> {
        self.read("creating a token", asked, async |mut c, r| c.create_token(r).await).await
    }

    pub async fn tokens(&self) -> Result<v1::GetTokensResponse, CallError> {
        self.read("listing join tokens", v1::GetTokensRequest {}, async |mut c, r| c.get_tokens(r).await).await
    }

    pub async fn revoke_token(&self, id: &str) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::RevokeTokenRequest { request: self.next_id(), id: id.to_owned() };
        self.change("revoking the token", request, async |mut c, r| c.revoke_token(r).await).await
    }

    pub async fn audit(&self, asked: v1::GetAuditRequest) -> Result<v1::GetAuditResponse, CallError> {
        self.read("reading the audit log", asked, async |mut c, r| c.get_audit(r).await).await
    }

    pub async fn identities(&self) -> Result<v1::GetIdentitiesResponse, CallError> {
        let request = v1::GetIdentitiesRequest {};
        self.read("listing identities", request, async |mut c, r| c.get_identities(r).await).await
    }

    /// Revokes the identity of an agent or operator.
    pub async fn revoke_identity(&self, kind: &str, name: &str) -> Result<v1::ChangeResponse, CallError> {
        let request =
            v1::RevokeIdentityRequest { request: self.next_id(), kind: kind.to_owned(), name: name.to_owned() };
        self.change("revoking", request, async |mut c, r| c.revoke_identity(r).await).await
    }

    /// Promotes a server to Raft voter.
    pub async fn promote_server(&self, server: &str) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::PromoteServerRequest { request: self.next_id(), server: server.to_owned() };
        self.change("promoting the server", request, async |mut c, r| c.promote_server(r).await).await
    }

    pub async fn remove_server(&self, server: &str) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::RemoveServerRequest { request: self.next_id(), server: server.to_owned() };
        self.change("removing the server", request, async |mut c, r| c.remove_server(r).await).await
    }

    /// Starts rotating the key that encrypts secrets, unless a rotation is running. Returns the progress.
    pub async fn begin_key_rotation(&self) -> Result<v1::RotateSealingKeyResponse, CallError> {
        let request = v1::RotateSealingKeyRequest { request: self.next_id(), number: 0 };
        self.change("rotating the sealing key", request, async |mut c, r| c.rotate_sealing_key(r).await).await
    }

    /// The progress of key rotation `number`. Does not start one.
    pub async fn key_rotation(&self, number: u64) -> Result<v1::RotateSealingKeyResponse, CallError> {
        let request = v1::RotateSealingKeyRequest { request: None, number };
        self.read("following the rotation", request, async |mut c, r| c.rotate_sealing_key(r).await).await
    }

    /// Sets and removes node labels. With `expected`, fails unless the labels last changed at that revision.
    pub async fn label_node(
        &self,
        node: &str,
        set: BTreeMap<String, String>,
        remove: Vec<String>,
        expected: Option<u64>,
    ) -> Result<v1::ChangeResponse, CallError> {
        let (request, node) = (self.next_id(), node.to_owned());
        let request = v1::LabelNodeRequest { request, node, set, remove, expected_revision: expected };
        self.change("labelling the node", request, async |mut c, r| c.label_node(r).await).await
    }

    /// Removes a node that is lost, or has no tasks.
    pub async fn remove_node(&self, node: &str) -> Result<v1::RemoveNodeResponse, CallError> {
        let request = v1::RemoveNodeRequest { request: self.next_id(), node: node.to_owned() };
        self.change("removing the node", request, async |mut c, r| c.remove_node(r).await).await
    }

    /// Fails if the cluster would refuse to remove the node, and returns warnings otherwise. `None` before 0.3.0.
    pub async fn check_node_removal(&self, node: &str) -> Result<Option<Vec<String>>, CallError> {
        let request = v1::CheckNodeRemovalRequest { node: node.to_owned() };
        self.read("checking the node", request, async |mut c, r| match c.check_node_removal(r).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
            answer => answer.map(|response| response.map(|checked| Some(checked.warnings))),
        })
        .await
    }

    pub async fn version(&self) -> Result<v1::GetVersionResponse, CallError> {
        self.read("requesting the server's version", v1::GetVersionRequest {}, async |mut c, r| c.get_version(r).await)
            .await
    }

    /// The cluster state for one project (`""` for all), with at most `events` events.
    pub async fn snapshot(&self, project: &str, events: u32) -> Result<v1::Snapshot, CallError> {
        let request = v1::GetSnapshotRequest { project: project.to_owned(), events, tasks: None };
        let call = async |mut c: ControlClient<Channel>, r| c.get_snapshot(r).await;
        let snapshot = match self.read("reading the cluster's state", request, call).await {
            // Without a leader, the last attempt either times out or is refused just before.
            Err(error @ (CallError::Deadline { .. } | CallError::Unreachable { .. })) => {
                return Err(Box::pin(self.missing_servers()).await.unwrap_or(error));
            }
            answer => answer?,
        };
        self.learn(&snapshot);
        Ok(snapshot)
    }

    /// Saves the server addresses in `snapshot` for later connections.
    pub fn learn(&self, snapshot: &v1::Snapshot) {
        self.transport.learn(&snapshot.servers);
    }

    /// Reads the contacted server's local state, which may be stale. Works without a leader.
    pub async fn stale_snapshot(&self) -> Result<v1::Snapshot, CallError> {
        let request = v1::GetSnapshotRequest::default();
        self.read("reading a server's local state", request, async |mut c, mut r| {
            r.metadata_mut().insert(proto::STALE, tonic::metadata::MetadataValue::from_static("1"));
            c.get_snapshot(r).await
        })
        .await
    }

    /// Streams a new snapshot on every change.
    pub async fn watch(&self, project: &str, events: u32) -> Result<Incoming<v1::Snapshot>, CallError> {
        let request = v1::GetSnapshotRequest { project: project.to_owned(), events, tasks: None };
        self.stream("watching the cluster's state", request, true, async |mut c, r| c.watch_snapshot(r).await).await
    }

    /// Streams past events and, unless `request.once`, new ones.
    pub async fn events(&self, request: v1::WatchEventsRequest) -> Result<Incoming<v1::EventBatch>, CallError> {
        let is_endless = !request.once;
        self.stream("watching events", request, is_endless, async |mut c, r| c.watch_events(r).await).await
    }

    /// Asks the server to explain an object's state.
    pub async fn why(&self, request: v1::WhyRequest) -> Result<v1::WhyResponse, CallError> {
        self.read("requesting an explanation", request, async |mut c, r| c.why(r).await).await
    }

    pub async fn logs(&self, request: v1::LogsRequest) -> Result<Incoming<v1::LogChunk>, CallError> {
        let is_endless = request.query.is_some_and(|query| query.follow);
        self.stream("reading logs", request, is_endless, async |mut c, r| c.logs(r).await).await
    }

    pub async fn delete_project(&self, project: &str, volumes: bool) -> Result<v1::ChangeResponse, CallError> {
        self.delete_release(project, volumes, None).await
    }

    /// With `expected_release`, fails unless that is the project's current release.
    pub async fn delete_release(
        &self,
        project: &str,
        volumes: bool,
        expected_release: Option<u64>,
    ) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::DeleteProjectRequest {
            request: self.next_id(),
            project: project.to_owned(),
            volumes,
            expected_release,
        };
        self.change("deleting the project", request, async |mut c, r| c.delete_project(r).await).await
    }

    pub async fn delete_service(&self, service: v1::ServiceKey) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::DeleteServiceRequest { request: self.next_id(), service: Some(service) };
        self.change("deleting the service", request, async |mut c, r| c.delete_service(r).await).await
    }

    /// Sets the number of replicas.
    pub async fn scale(&self, service: v1::ServiceKey, replicas: u32) -> Result<v1::ChangeResponse, CallError> {
        let request = v1::ScaleServiceRequest { request: self.next_id(), service: Some(service), replicas };
        self.change("scaling the service", request, async |mut c, r| c.scale_service(r).await).await
    }

    /// Pauses, resumes or undoes a service's rollout. `to`: the release to go back to, for undo.
    pub async fn steer(
        &self,
        service: v1::ServiceKey,
        action: v1::RolloutAction,
        to: Option<u64>,
    ) -> Result<v1::ApplyProjectResponse, CallError> {
        let (request, service) = (self.next_id(), Some(service));
        let request = v1::SteerRolloutRequest { request, service, action: action.into(), to_release: to };
        self.change("changing the rollout", request, async |mut c, r| c.steer_rollout(r).await).await
    }

    /// The releases that changed a service.
    pub async fn history(&self, service: v1::ServiceKey) -> Result<v1::GetHistoryResponse, CallError> {
        let request = v1::GetHistoryRequest { service: Some(service) };
        self.read("reading the history", request, async |mut c, r| c.get_history(r).await).await
    }

    fn next_id(&self) -> Option<v1::RequestId> {
        Some(v1::RequestId { client: self.session, sequence: self.sequence.fetch_add(1, Ordering::Relaxed) })
    }

    async fn read<Q, A, F>(&self, what: &'static str, message: Q, call: F) -> Result<A, CallError>
    where
        Q: Clone,
        F: AsyncFn(ControlClient<Channel>, Request<Q>) -> Result<Response<A>, Status>,
    {
        self.unary(what, message, self.read_deadline, false, call).await
    }

    async fn change<Q, A, F>(&self, what: &'static str, message: Q, call: F) -> Result<A, CallError>
    where
        Q: Clone,
        F: AsyncFn(ControlClient<Channel>, Request<Q>) -> Result<Response<A>, Status>,
    {
        self.unary(what, message, self.change_deadline, true, call).await
    }

    /// One call, resent under the same message (hence the same request id) while the server is unavailable.
    async fn unary<Q, A, F>(
        &self,
        what: &'static str,
        message: Q,
        within: Duration,
        changes: bool,
        call: F,
    ) -> Result<A, CallError>
    where
        Q: Clone,
        F: AsyncFn(ControlClient<Channel>, Request<Q>) -> Result<Response<A>, Status>,
    {
        let end = Instant::now() + within;
        let mut pause = RETRY_FIRST;
        let mut was_undecided = false;
        let (mut refusals, mut no_leader) = (Refusals::default(), None);
        loop {
            let (turn, servers) = self.transport.turn();
            let mut request = self.transport.request(message.clone());
            request.set_timeout(end.saturating_duration_since(Instant::now()));
            let status = match timeout_at(end, call(self.control(), request)).await {
                Ok(Ok(response)) => return Ok(response.into_inner()),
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
            if !may_go_better || Instant::now() + pause >= end {
                let status =
                    no_leader.filter(|_| may_go_better && status.code() == Code::Unauthenticated).unwrap_or(status);
                return Err(self.call_error(what, within, changes, &status));
            }
            sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    async fn stream<Q, A, F, Fut>(
        &self,
        what: &'static str,
        message: Q,
        is_endless: bool,
        call: F,
    ) -> Result<Incoming<A>, CallError>
    where
        Q: Clone,
        F: Fn(ControlClient<Channel>, Request<Q>) -> Fut,
        Fut: Future<Output = Result<Response<Streaming<A>>, Status>>,
    {
        let end = Instant::now() + self.read_deadline;
        let search_end = Instant::now() + self.read_deadline.min(READ_DEADLINE).saturating_sub(LAST_ATTEMPT);
        let (mut refusals, mut pause) = (Refusals::default(), RETRY_FIRST);
        loop {
            let (turn, servers) = self.transport.turn();
            let shown = if is_endless { self.transport.shown() } else { None };
            let status = match timeout_at(end, call(self.control(), self.transport.request(message.clone()))).await {
                Ok(Ok(response)) => return Ok(Incoming::new(response.into_inner(), shown)),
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
            Code::Unavailable => CallError::Unreachable { place: self.place.clone(), cause: message },
            Code::DeadlineExceeded | Code::Cancelled => CallError::Deadline { what, after_s: within.as_secs() },
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange | Code::ResourceExhausted => {
                CallError::Refused { message, refusal: refusal_of(status) }
            }
            Code::NotFound => CallError::NotFound { message },
            Code::Unimplemented => CallError::Failed {
                what,
                message: "the server is older than this ctl and does not support the request. Upgrade the cluster \
                     with `ctl cluster upgrade`"
                    .to_owned(),
            },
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
