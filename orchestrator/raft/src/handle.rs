//! `RaftHandle`, the interface to Raft: propose, watch State and leadership, read, change members, shut down.
//!
//! Never decides what to propose. Opened by `opening`; clones share one log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use openraft::BasicNode;
use openraft::error::{CheckIsLeaderError, InitializeError, RaftError as CoreError};
use orchestrator_engine::model::Asker;
use orchestrator_engine::{Command, FIRST_RELEASE, Outcome, Rejection, STATE_VERSION, State};
use proto::id::{RequestId, ServerId};
use proto::limits::LOG_ENTRY_MAX_BYTES;
use proto::revision::{Revision, Time};
use proto::sync::Mutex;
use proto::v1;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use super::clock::Clock;
use super::codec;
use super::command_forwarding::PendingCommand;
use super::error::{ProposeError, RaftError, ReadError};
use super::fault::Fault;
use super::inbox::Proposal;
use super::last_contact::Answers;
use super::leadership::Leadership;
use super::log_store::LogStore;
use super::meter::{Meter, SyncLatency};
use super::options::Timing;
use super::peer::Peer;
use super::peer_receiver::{PeerError, PeerReceiver};
use super::reverted_logs::RevertedLogs;
use super::state_machine::Checkpoints;
use super::transport::Transport;
use super::type_config::{Applied, Encoded, Proposed, Raft};
use super::wire::{ForwardError, ForwardedCommand, ForwardedCommands, ForwardedOutcomes, Requester, pack, unpack};

/// How often a read barrier asks the other voters before it reports that there is no quorum.
const BARRIER_ROUNDS: usize = 3;

/// Bytes that an entry needs beside its commands.
const ENTRY_OVERHEAD_BYTES: usize = 1024;
/// How long shutdown waits for the files to be closed.
const CLOSE_PATIENCE: Duration = Duration::from_secs(5);

/// A handle to this server's Raft node. Cheap to clone.
#[derive(Clone)]
pub struct RaftHandle(pub(super) Arc<Inner>);

impl std::fmt::Debug for RaftHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftHandle").field("id", &self.0.id).finish_non_exhaustive()
    }
}

pub(super) struct Inner {
    pub(super) id: ServerId,
    pub(super) raft: Raft,
    pub(super) state: watch::Receiver<Arc<State>>,
    pub(super) checkpoints: watch::Receiver<Checkpoints>,
    pub(super) saved: watch::Receiver<Revision>,
    pub(super) leadership: watch::Receiver<Leadership>,
    pub(super) proposals: mpsc::Sender<Proposal>,
    pub(super) passing: mpsc::Sender<PendingCommand>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) timeout: Duration,
    pub(super) meter: Arc<Meter>,
    pub(super) fault: Fault,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) timing: Timing,
    pub(super) holding: AtomicBool,
    pub(super) answers: Answers,
    pub(super) reverted: RevertedLogs,
    pub(super) last_at_start: u64,
    pub(super) receiver: PeerReceiver,
    pub(super) open: Mutex<Option<OpenResources>>,
}

/// The tasks and files that `shutdown` closes.
#[derive(Debug)]
pub(super) struct OpenResources {
    pub(super) proposer: JoinHandle<()>,
    pub(super) passing: JoinHandle<()>,
    pub(super) leadership: JoinHandle<()>,
    pub(super) log_compaction: JoinHandle<()>,
    pub(super) pre_vote: JoinHandle<()>,
    pub(super) store: LogStore,
    pub(super) closed: oneshot::Receiver<()>,
}

/// A point-in-time view of this Raft node. Indexes count log entries, not commands.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftMetrics {
    pub id: ServerId,
    pub term: u64,
    /// The current leader, which may be this server.
    pub leader: Option<Peer>,
    /// All members, voters and learners.
    pub members: Vec<Peer>,
    pub voters: BTreeSet<ServerId>,
    /// The last entry on disk.
    pub last_log: Option<u64>,
    pub applied: Option<u64>,
    /// The last entry in a snapshot.
    pub snapshot: Option<u64>,
    /// The last entry removed by log compaction.
    pub purged: Option<u64>,
    /// For a leader: milliseconds since a majority last answered.
    pub quorum_ack_age_ms: Option<u64>,
    /// The number of commands forwarded to a leader and answered.
    pub passed_on: u64,
    /// The number of servers whose State differs from that of this one.
    pub state_mismatches: u64,
    pub sync: SyncLatency,
}

// === Bootstrap and shutdown ===

impl RaftHandle {
    /// Initializes a new cluster with this server, reachable at `address`, as its only voter.
    pub async fn bootstrap(&self, address: &str) -> Result<(), RaftError> {
        let alone = BTreeMap::from([(self.0.id.0, BasicNode::new(address))]);
        match self.0.raft.initialize(alone).await {
            Ok(()) => Ok(()),
            Err(CoreError::APIError(InitializeError::NotAllowed(_))) => Err(RaftError::AlreadyInitialised),
            Err(e) => Err(RaftError::Fatal { cause: e.to_string() }),
        }
    }

    pub async fn is_bootstrapped(&self) -> Result<bool, RaftError> {
        self.0.raft.is_initialized().await.map_err(|e| RaftError::Fatal { cause: e.to_string() })
    }

    /// Whether this server is the only voter.
    pub async fn is_alone(&self) -> Result<bool, RaftError> {
        is_alone(&self.0.raft, self.0.id).await
    }

    /// Closes everything, in order, and returns when the files are closed. Later calls do nothing.
    pub async fn shutdown(&self) -> Result<(), RaftError> {
        let Some(open) = self.0.open.lock().take() else { return Ok(()) };
        open.proposer.abort();
        open.passing.abort();
        open.pre_vote.abort();
        self.0.raft.shutdown().await.map_err(|e| RaftError::Fatal { cause: e.to_string() })?;
        // Three tasks were aborted above, the rest end with openraft. Await all, so none still reports leadership.
        for task in [open.proposer, open.passing, open.leadership, open.log_compaction, open.pre_vote] {
            let _ = task.await;
        }
        let finished = open.store.finish().await;
        let _ = tokio::time::timeout(CLOSE_PATIENCE, open.closed).await;
        finished.map_err(|e| RaftError::Fatal { cause: e.to_string() })
    }

    /// Liveness probe of the Raft core: blocks while the core waits for the disk, and returns false if it has stopped.
    pub async fn answers(&self) -> bool {
        self.0.raft.with_raft_state(|_| ()).await.is_ok()
    }

    /// Resolves with the cause when Raft stops. Nothing is retried; the process is expected to exit.
    pub async fn lost(&self) -> RaftError {
        let mut metrics = self.0.raft.metrics();
        let core_stopped = async {
            match metrics.wait_for(|m| m.running_state.is_err()).await {
                Ok(m) => m.running_state.as_ref().err().cloned(),
                Err(_) => None,
            }
        };
        tokio::select! {
            cause = self.0.fault.wait() => RaftError::Fatal { cause },
            () = self.0.receiver.other_history.cancelled() => RaftError::OtherHistory,
            stopped = core_stopped => match (self.0.fault.cause(), stopped) {
                (Some(cause), _) => RaftError::Fatal { cause },
                (None, Some(openraft::error::Fatal::Stopped)) => RaftError::Stopped,
                (None, Some(fatal)) => RaftError::Fatal { cause: fatal.to_string() },
                (None, None) => RaftError::Fatal { cause: "its background task exited".to_owned() },
            },
        }
    }
}

/// Whether `id` is the only voter. Queries the Raft core, because metrics lag behind it.
pub(super) async fn is_alone(raft: &Raft, id: ServerId) -> Result<bool, RaftError> {
    let alone = raft.with_raft_state(move |s| s.membership_state.effective().voter_ids().eq([id.0])).await;
    alone.map_err(|e| RaftError::Fatal { cause: e.to_string() })
}

// === Commands, State, reads ===

impl RaftHandle {
    pub fn id(&self) -> ServerId {
        self.0.id
    }

    /// Proposes a command and returns the engine's outcome once it is applied on this server.
    pub async fn propose(&self, request: Option<RequestId>, command: Command) -> Result<Applied, ProposeError> {
        self.put(Proposed { request, by: None, command }).await
    }

    /// Like `propose`, but the same log entry also records the caller and the outcome in the audit log.
    pub async fn propose_by(
        &self,
        asker: Asker,
        request: Option<RequestId>,
        command: Command,
    ) -> Result<Applied, ProposeError> {
        self.put(Proposed { request, by: Some(asker), command }).await
    }

    async fn put(&self, proposed: Proposed) -> Result<Applied, ProposeError> {
        if self.0.proposals.is_closed() {
            return Err(ProposeError::Stopped);
        }
        self.leads()?;
        match self.encoded(&proposed) {
            Ok((version, encoded)) => self.put_encoded(version, encoded).await,
            Err(answer) => answer,
        }
    }

    /// Encodes a command and returns it with the State version it needs. `Err` is the response to give instead.
    ///
    /// A command too new for the current State version is rejected here: in the log it would stop older servers.
    fn encoded(&self, proposed: &Proposed) -> Result<(u32, Encoded), Result<Applied, ProposeError>> {
        let (present, revision) = {
            let state = self.0.state.borrow();
            (state.version(), state.revision())
        };
        // `version()` walks the whole command, so skip it when State is already at the newest version.
        let needed = if present >= STATE_VERSION { present } else { proposed.command.version() };
        if needed > present && !matches!(proposed.command, Command::RaiseVersion { .. }) {
            return Err(Ok(Applied { revision, outcome: Outcome::Rejected(Rejection::TooNew { needed, present }) }));
        }
        let bytes = codec::encode_body(proposed).map_err(|e| Err(ProposeError::Unknown { cause: e.to_string() }))?;
        let max = LOG_ENTRY_MAX_BYTES - ENTRY_OVERHEAD_BYTES;
        if bytes.len() > max {
            return Err(Err(ProposeError::TooLarge { bytes: bytes.len(), max }));
        }
        Ok((needed, Encoded(Bytes::from(bytes))))
    }

    /// Fails unless this server is the leader and is not transferring leadership.
    fn leads(&self) -> Result<(), ProposeError> {
        if self.0.holding.load(Ordering::SeqCst) {
            return Err(ProposeError::NotLeader { leader: None });
        }
        match &*self.0.leadership.borrow() {
            Leadership::Following { leader } => Err(ProposeError::NotLeader { leader: leader.clone() }),
            Leadership::Leading(_) => Ok(()),
        }
    }

    async fn put_encoded(&self, version: u32, encoded: Encoded) -> Result<Applied, ProposeError> {
        let (answer, outcome) = oneshot::channel();
        let proposal = Proposal { version, encoded, answer };
        self.outcome(&self.0.proposals, proposal, outcome).await
    }

    async fn outcome<T>(
        &self,
        to: &mpsc::Sender<T>,
        what: T,
        outcome: oneshot::Receiver<Result<Applied, ProposeError>>,
    ) -> Result<Applied, ProposeError> {
        let answered = tokio::time::timeout(self.0.timeout, async {
            to.send(what).await.map_err(|_| ProposeError::Stopped)?;
            let gone = |_| ProposeError::Unknown { cause: "the server shut down during the request".to_owned() };
            outcome.await.map_err(gone)?
        });
        match answered.await {
            Ok(result) => result,
            Err(_) => Err(ProposeError::Unknown { cause: format!("no result within {:?}", self.0.timeout) }),
        }
    }

    /// Like `propose_by`, but a follower forwards the command to the leader. For calls that need only the outcome.
    pub async fn propose_for(
        &self,
        requester: Requester,
        asker: Asker,
        request: Option<RequestId>,
        command: Command,
    ) -> Result<Applied, ProposeError> {
        let state_version = self.0.state.borrow().version();
        match self.leads() {
            // A server that has just joined does not know the version in force yet.
            Err(ProposeError::NotLeader { leader: Some(_) }) if state_version >= FIRST_RELEASE => {}
            _ => return self.propose_by(asker, request, command).await,
        }
        let (version, encoded) = match self.encoded(&Proposed { request, by: Some(asker), command }) {
            Ok(encoded) => encoded,
            Err(answer) => return answer,
        };
        let (answer, outcome) = oneshot::channel();
        let proposal = Proposal { version, encoded, answer };
        self.outcome(&self.0.passing, PendingCommand { requester, proposal, is_recognised: request.is_some() }, outcome)
            .await
    }

    /// Proposes commands forwarded by a follower, after authorizing each with `may`.
    pub async fn take_passed(
        &self,
        message: &v1::PeerMessage,
        may: impl Fn(&Requester, &State) -> Result<(), ForwardError>,
    ) -> Result<v1::PeerMessage, PeerError> {
        let ForwardedCommands { commands } = unpack(self.0.id, message)?;
        let state = self.0.state.borrow().clone();
        let each = commands.into_iter().map(|ForwardedCommand { asked: requester, version, command }| {
            let allowed = match self.leads() {
                // Too new: make the follower forward the whole call, so this server builds the command itself.
                Ok(()) if version > state.version() => Err(ForwardError::NotLeading),
                leads => leads.map_err(ForwardError::from).and_then(|()| may(&requester, &state)),
            };
            async move {
                allowed?;
                self.put_encoded(version, command).await.map_err(ForwardError::from)
            }
        });
        let each = join_all(each).await;
        Ok(pack(self.0.id, &ForwardedOutcomes { each })?)
    }

    /// The newest applied State, and every later one: published once per applied batch, before outcomes are returned.
    pub fn state(&self) -> watch::Receiver<Arc<State>> {
        self.0.state.clone()
    }

    /// The revision of the newest snapshot on disk. After a crash, State is never older than this.
    pub fn saved(&self) -> watch::Receiver<Revision> {
        self.0.saved.clone()
    }

    pub fn checkpoints(&self) -> Checkpoints {
        self.0.checkpoints.borrow().clone()
    }

    /// Sets `RaftMetrics::state_mismatches`.
    pub fn set_state_mismatches(&self, servers: u64) {
        self.0.meter.state_mismatches.store(servers, Ordering::Relaxed);
    }

    /// Writes nothing more, and makes `lost` resolve with this cause.
    pub fn halt(&self, cause: &str) {
        self.0.fault.report(cause);
    }

    /// Whether this server leads.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.0.leadership.clone()
    }

    /// Cluster time, while this server leads.
    pub fn now(&self) -> Option<Time> {
        self.0.leadership.borrow().leading().map(|term| term.now(&*self.0.clock))
    }

    /// Linearizable read barrier: returns once State includes every write acknowledged before the call.
    pub async fn read_barrier(&self) -> Result<(), ReadError> {
        // openraft's check waits for the sync of any write under way. A sole voter has nobody to ask.
        if self.leads_alone() {
            return Ok(());
        }
        // In one round, the others have only a heartbeat's time to answer, which a busy server can miss.
        let rounds = async {
            for _ in 1..BARRIER_ROUNDS {
                match self.0.raft.ensure_linearizable().await {
                    Err(CoreError::APIError(CheckIsLeaderError::QuorumNotEnough(_))) => {}
                    settled => return settled,
                }
            }
            self.0.raft.ensure_linearizable().await
        };
        match tokio::time::timeout(self.0.timeout, rounds).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(CoreError::APIError(CheckIsLeaderError::ForwardToLeader(_)))) => {
                Err(ReadError::NotLeader { leader: self.0.leadership.borrow().leader().cloned() })
            }
            Ok(Err(CoreError::APIError(e))) => Err(ReadError::NoQuorum { cause: e.to_string() }),
            Ok(Err(CoreError::Fatal(_))) => Err(ReadError::Stopped),
            Err(_) => Err(ReadError::NoQuorum { cause: format!("no response within {:?}", self.0.timeout) }),
        }
    }

    /// Whether every acknowledged write went through this server, which applies a write before it answers.
    fn leads_alone(&self) -> bool {
        let Some(term) = self.0.leadership.borrow().leading().map(|leading| leading.term) else { return false };
        let metrics = self.0.raft.metrics();
        let m = metrics.borrow();
        // Metrics lag behind the log.
        let newest = self.0.meter.membership_index.load(Ordering::SeqCst);
        m.membership_config.log_id().is_some_and(|id| id.index >= newest)
            && m.membership_config.voter_ids().eq([self.0.id.0])
            && m.current_term == term
            && m.running_state.is_ok()
            && self.0.fault.cause().is_none()
    }

    pub fn metrics(&self) -> RaftMetrics {
        let metrics = self.0.raft.metrics();
        let m = metrics.borrow();
        let peer = |id: u64, node: &BasicNode| Peer { id: ServerId(id), address: node.addr.clone() };
        let membership = m.membership_config.membership();
        RaftMetrics {
            id: self.0.id,
            term: m.current_term,
            leader: m.current_leader.and_then(|id| membership.get_node(&id).map(|node| peer(id, node))),
            members: membership.nodes().map(|(id, node)| peer(*id, node)).collect(),
            voters: membership.voter_ids().map(ServerId).collect(),
            last_log: m.last_log_index,
            applied: m.last_applied.map(|id| id.index),
            snapshot: m.snapshot.map(|id| id.index),
            purged: m.purged.map(|id| id.index),
            quorum_ack_age_ms: m.millis_since_quorum_ack,
            passed_on: self.0.meter.passed_on(),
            state_mismatches: self.0.meter.state_mismatches.load(Ordering::Relaxed),
            sync: self.0.meter.sync_latency(),
        }
    }

    /// Asks for a snapshot now; it is taken in the background.
    pub async fn take_snapshot(&self) -> Result<(), RaftError> {
        self.0.raft.trigger().snapshot().await.map_err(|e| RaftError::Fatal { cause: e.to_string() })
    }
}

// === Accessors for the other Raft modules ===

impl RaftHandle {
    pub(super) fn core(&self) -> &Raft {
        &self.0.raft
    }
    pub(super) fn transport(&self) -> &Arc<dyn Transport> {
        &self.0.transport
    }
    pub(super) fn timing(&self) -> Timing {
        self.0.timing
    }
    /// Set during a leadership transfer to reject new proposals.
    pub(super) fn holding(&self) -> &AtomicBool {
        &self.0.holding
    }
    pub(super) fn answered(&self) -> &Answers {
        &self.0.answers
    }

    /// The index of the last entry that this server had on its disk when it started.
    pub fn last_at_start(&self) -> u64 {
        self.0.last_at_start
    }

    /// The followers that were found, since the last call, to have lost entries that they had acknowledged.
    pub fn take_reverted(&self) -> BTreeSet<ServerId> {
        self.0.reverted.take()
    }
    pub(super) fn peer_receiver(&self) -> PeerReceiver {
        self.0.receiver.clone()
    }
}

#[cfg(test)]
impl RaftHandle {
    /// Writes a batch as it is, as another version's proposer might.
    pub(super) async fn write_raw(&self, batch: super::type_config::Batch) -> Result<(), ProposeError> {
        let written = self.0.raft.client_write(batch).await;
        written.map(|_| ()).map_err(|e| ProposeError::Unknown { cause: e.to_string() })
    }
}
