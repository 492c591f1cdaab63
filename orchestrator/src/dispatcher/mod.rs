//! The agent API (gRPC service `Agents`): sessions, assignment sets, endpoint tables, status batches.
//!
//! Makes no scheduling decisions and changes State only through Raft. Independent of the operator API.

mod claims;
pub mod confirmed_sets;
pub mod delivery_state;
mod deregistration;
mod images;
mod inventory;
mod lineage;
mod node_marks;
mod outgoing;
mod projections;
mod session;
pub mod sessions;
mod streams;
mod task_leases;
mod variable_audit;

use proto::convert::WireEnum;
use proto::endpoint::EndpointTable;
use proto::id::{BlobDigest, NodeId, SessionId, TaskId};
use proto::revision::Revision;
use proto::spec::BlobKind;
use proto::sync::Mutex;
use proto::v1;
use proto::v1::agents_server::Agents;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Notify, mpsc, watch};
use tokio_stream::StreamExt;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use zeroize::Zeroizing;

use crate::access::CallContext;
use crate::artifacts::Artifacts;
use crate::clocks::ClockControl;
use crate::engine::model::AuditNote;
use crate::engine::{Command, Outcome, State};
use crate::errors::Answer;
use crate::leader::LeaseEvent;
use crate::load::LoadControl;
use crate::pki::certificates::AuthorityWatch;
use crate::pki::seal::SealError;
use crate::pki::sealer::Sealer;
use crate::raft::{Applied, Clock, RaftHandle};
use crate::switchboard::{Pushed, Switchboard};
use confirmed_sets::ConfirmedSets;
use projections::Projections;
use sessions::Sessions;
use variable_audit::VariableAudit;

#[derive(Debug, Clone)]
pub struct Dispatcher {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    raft: RaftHandle,
    state: watch::Receiver<Arc<State>>,
    projections: Projections,
    /// The endpoint table that each node has confirmed to be in effect.
    loaded: Mutex<BTreeMap<NodeId, Revision>>,
    confirmed_sets: Mutex<ConfirmedSets>,
    marks: Mutex<node_marks::NodeMarks>,
    leases: mpsc::UnboundedSender<LeaseEvent>,
    load: LoadControl,
    switchboard: Switchboard,
    artifacts: Artifacts,
    sealer: Arc<Sealer>,
    authority: AuthorityWatch,
    clock: Arc<dyn Clock>,
    clocks: ClockControl,
    sessions: SharedSessions,
    variable_audit: VariableAudit,
}

type SharedSessions = Arc<Mutex<Sessions<Line>>>;

/// Handles for signalling a session's tokio tasks.
#[derive(Debug, Clone, Default)]
struct Line {
    /// Cancel to end the session.
    fence: CancellationToken,
    /// Notified when the node's assignment set may have changed or must be resent.
    news: Arc<Notify>,
    /// Counts the agent's heartbeats.
    heartbeats: watch::Sender<u64>,
}

// === impl Dispatcher ===

impl Dispatcher {
    pub fn new(
        raft: RaftHandle,
        leases: mpsc::UnboundedSender<LeaseEvent>,
        load: LoadControl,
        artifacts: Artifacts,
        sealer: Arc<Sealer>,
        authority: AuthorityWatch,
        clock: Arc<dyn Clock>,
    ) -> Dispatcher {
        let state = raft.state();
        let sessions = SharedSessions::default();
        let projections = Projections::start(state.clone(), sessions.clone());
        Dispatcher {
            inner: Arc::new(Inner {
                clocks: ClockControl::new(raft.clone(), clock.clone()),
                raft,
                state,
                projections,
                loaded: Mutex::default(),
                confirmed_sets: Mutex::default(),
                marks: Mutex::default(),
                leases,
                load,
                switchboard: artifacts.switchboard().clone(),
                artifacts,
                sealer,
                authority,
                clock,
                sessions,
                variable_audit: VariableAudit::default(),
            }),
        }
    }

    /// It hears the time of each heartbeat.
    pub fn clocks(&self) -> ClockControl {
        self.inner.clocks.clone()
    }

    /// The table that nodes are sent now.
    pub fn table(&self) -> EndpointTable {
        self.inner.projections.tables.borrow().table.clone()
    }

    pub fn all_have_loaded(&self, revision: Revision) -> bool {
        deregistration::behind(&self.table(), &self.inner.loaded(), revision).next().is_none()
    }
}

/// The addresses on which servers listen for agents. Servers with only unix sockets are omitted.
fn addresses(state: &State) -> Vec<String> {
    state.servers().map(|server| server.info.peers.clone()).filter(|address| !address.is_empty()).collect()
}

// === impl Inner ===

impl Inner {
    fn loaded(&self) -> std::sync::MutexGuard<'_, BTreeMap<NodeId, Revision>> {
        self.loaded.lock()
    }

    /// Starts a session with a higher id than any before, and cancels the node's previous session.
    fn begin_session(&self, node: NodeId) -> (SessionId, Line) {
        let line = Line::default();
        let (session, earlier) = self.sessions.lock().begin(node, self.clock.wall(), line.clone());
        if let Some(earlier) = earlier {
            tracing::info!(
                %node,
                "a new connection from this node replaced its open one; if this repeats, check whether two hosts have \
                 a copy of the same agent data directory"
            );
            earlier.fence.cancel();
        }
        (session, line)
    }

    /// Audits that a node fetches a secret. The secret is sent only after this record is committed.
    async fn note_secret(&self, call: &CallContext, note: AuditNote) -> Result<(), Status> {
        let noted = self.raft.propose_by(call.asker(), None, Command::NoteAccess { note }).await;
        let why = |e: &dyn std::fmt::Display| {
            Status::unavailable(format!(
                "the secret was not sent, because the access could not be recorded in the audit log: {e}"
            ))
        };
        match noted {
            Ok(Applied { outcome: Outcome::Rejected(rejection), .. }) => Err(why(&rejection)),
            Ok(_) => Ok(()),
            Err(error) => Err(why(&error)),
        }
    }

    /// Decrypts a blob from the latest State. Retries once, because a key rotation may re-encrypt it concurrently.
    fn unsealed(&self, digest: &BlobDigest) -> Result<Zeroizing<Vec<u8>>, Status> {
        let read = || {
            let blob = self.state.borrow().blob(digest).cloned();
            let blob = blob.ok_or_else(|| {
                Status::not_found(format!("the cluster has no config, secret or uploaded file with digest {digest}"))
            })?;
            Ok::<_, Status>(self.sealer.unseal(&blob))
        };
        let opened = match read()? {
            Err(SealError::OtherKey { .. }) => read()?,
            opened => opened,
        };
        opened.map_err(|e| Status::data_loss(e.to_string()))
    }

    fn is_current(&self, node: NodeId, session: SessionId) -> bool {
        self.sessions.lock().is_current(node, session)
    }

    /// Ends a session; false when a later one has taken its place.
    fn end_session(&self, node: NodeId, session: SessionId) -> bool {
        self.sessions.lock().end(node, session)
    }
}

#[tonic::async_trait]
impl Agents for Dispatcher {
    type SessionStream = outgoing::Outgoing;

    async fn session(&self, request: Request<Streaming<v1::AgentMessage>>) -> Answer<Self::SessionStream> {
        let call = CallContext::of(request.extensions())?;
        session::open(self.inner.clone(), call.caller(), request.into_inner()).await.map(Response::new)
    }

    async fn fetch_blob(&self, request: Request<v1::FetchBlobRequest>) -> Answer<v1::FetchBlobResponse> {
        let call = CallContext::of(request.extensions())?;
        let request = request.into_inner();
        let node: NodeId = request.node.parse().map_err(|e| Status::invalid_argument(format!("node: {e}")))?;
        call.caller().speaks_for(node).map_err(|why| call.refused("", String::new(), why))?;
        let digest = proto::convert::blob_digest("digest", request.digest)
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let state = self.inner.state.borrow().clone();
        let note = mounted(&call, &state, node, &digest)
            .or_else(|| Some((served(&call, &self.table(), node, &digest)?, None)));
        let Some((note, variable_of)) = note else {
            let why = Status::permission_denied(format!(
                "the node's request was denied: no task of node {node} mounts config or secret {digest}"
            ));
            return Err(call.refused("", format!("content/{digest}"), why));
        };
        let blob = state.blob(&digest).ok_or_else(|| {
            Status::not_found(format!("the cluster has no config, secret or uploaded file with digest {digest}"))
        })?;
        if let Some(task) = variable_of {
            let record = self.inner.variable_audit.audited_flag(task, tokio::time::Instant::now());
            record.get_or_try_init(|| self.inner.note_secret(&call, note)).await?;
        } else if blob.kind == BlobKind::Secret {
            self.inner.note_secret(&call, note).await?;
        }
        let content = self.inner.unsealed(&digest)?;
        Ok(Response::new(v1::FetchBlobResponse { kind: blob.kind.number(), content: content.to_vec() }))
    }

    async fn claim_node(&self, request: Request<v1::ClaimNodeRequest>) -> Answer<v1::ClaimNodeResponse> {
        let call = CallContext::of(request.extensions())?;
        claims::take(&self.inner, call.caller(), request.into_inner()).await?;
        Ok(Response::new(v1::ClaimNodeResponse {}))
    }

    async fn report_inventory(&self, request: Request<v1::Inventory>) -> Answer<v1::ReportInventoryResponse> {
        let call = CallContext::of(request.extensions())?;
        inventory::take(&self.inner.raft, call.caller(), request.into_inner()).await?;
        Ok(Response::new(v1::ReportInventoryResponse {}))
    }

    async fn find_unused_images(
        &self,
        request: Request<v1::FindUnusedImagesRequest>,
    ) -> Answer<v1::FindUnusedImagesResponse> {
        let call = CallContext::of(request.extensions())?;
        self.inner.unused_images(&call, request.into_inner()).map(Response::new)
    }

    async fn fetch_artifact(&self, request: Request<v1::FetchArtifactRequest>) -> Answer<v1::FetchArtifactResponse> {
        let call = CallContext::of(request.extensions())?;
        self.inner.send_artifact(&call, request.into_inner()).await?;
        Ok(Response::new(v1::FetchArtifactResponse {}))
    }

    async fn fetch_registry_access(
        &self,
        request: Request<v1::FetchRegistryAccessRequest>,
    ) -> Answer<v1::RegistryAccess> {
        let call = CallContext::of(request.extensions())?;
        self.inner.registry_access(&call, request.into_inner()).await.map(Response::new)
    }

    async fn push_log(&self, request: Request<Streaming<v1::PushLogRequest>>) -> Answer<v1::PushLogResponse> {
        let from = CallContext::of(request.extensions())?.caller().node()?;
        let mut chunks = request.into_inner();
        let Some(first) = chunks.next().await.transpose()? else { return Ok(Response::new(v1::PushLogResponse {})) };
        let Some(reader) = self.inner.switchboard.answer(first.stream, from) else {
            return Ok(Response::new(v1::PushLogResponse {}));
        };
        // Older agents send no `complete` message; for them the end of the stream marks completion.
        let says_complete = first.opened_at_unix_ms > 0;
        let mut next = Some(first);
        // If `reader` is dropped without a final message, the receiving side treats the log as interrupted.
        while let Some(push) = next {
            let pushed = match push.chunk {
                Some(chunk) => Pushed::Chunk(chunk),
                None if !push.problem.is_empty() => Pushed::Problem(push.problem),
                None if push.complete => Pushed::Complete,
                None => Pushed::Opened { at_unix_ms: push.opened_at_unix_ms },
            };
            if reader.send(pushed).await.is_err() {
                return Ok(Response::new(v1::PushLogResponse {}));
            }
            next = chunks.next().await.transpose()?;
        }
        if !says_complete {
            let _ = reader.send(Pushed::Complete).await;
        }
        Ok(Response::new(v1::PushLogResponse {}))
    }
}

/// The audit note for the first task on the node that uses the blob, and that task if the blob is a variable.
fn mounted(
    call: &CallContext,
    state: &State,
    node: NodeId,
    digest: &BlobDigest,
) -> Option<(AuditNote, Option<TaskId>)> {
    state.tasks_on(node).find_map(|task| {
        let file = task.container.files.iter().find(|f| f.digest == *digest).map(|file| &file.name);
        let name = file.or_else(|| task.uploads().find(|upload| upload.digest == digest.0).map(|upload| &upload.name));
        let (object, variable_of) = match name {
            Some(name) => (format!("secret/{name}"), None),
            None if task.container.sealed.iter().any(|value| value.digest == *digest) => {
                (format!("variables/{}", task.service.service), Some(task.id))
            }
            None if crate::engine::copies::sync::duty(state, task)
                .is_some_and(|duty| duty.password.as_ref() == Some(digest)) =>
            {
                (format!("replication/{}", task.service.service), None)
            }
            None => return None,
        };
        let detail = format!("to node {node} for {}.{}", task.service.service, task.slot.0);
        Some((call.note(task.service.project.as_str(), object, detail), variable_of))
    })
}

/// The same for an export's receiver, or a certificate that gateways serve.
/// The keys of authority and account are not among them.
fn served(call: &CallContext, table: &EndpointTable, node: NodeId, digest: &BlobDigest) -> Option<AuditNote> {
    table.nodes.iter().find(|member| member.id == node)?;
    if let Some((name, _)) = table.exports.iter().find(|(_, export)| export.receiver == *digest) {
        return Some(call.note("", format!("export/{name}"), format!("to node {node}")));
    }
    let source = table.gateway.certificates.iter().find(|source| source.blobs.contains(&digest.0))?;
    Some(call.note("", format!("certificate/{}", source.name), format!("to node {node} for its gateway")))
}
