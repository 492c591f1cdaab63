//! Handles Raft RPCs from other servers: the receiving end of a `Transport`.
//!
//! Handles pre-votes and leadership transfers itself and passes the rest to openraft. `access` authorizes senders.

use std::time::Duration;

use openraft::ServerState;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use proto::id::ServerId;
use proto::v1;
use tokio_stream::{Stream, StreamExt};
use tokio_util::sync::CancellationToken;

use super::error::RaftError;
use super::last_contact::LastContact;
use super::log_store::Reach;
use super::options::Timing;
use super::snapshot_file::SnapshotFile;
use super::transport::TransportError;
use super::type_config::{Raft, Snapshot, TypeConfig, Vote};
use super::wire::{Described, PreVote, WireError, pack, unpack};

/// In a leadership transfer, extra wait after the old leader's lease before starting the election.
const LEASE_MARGIN: Duration = Duration::from_millis(5);
/// Election attempts per leadership transfer.
const ATTEMPTS: u32 = 5;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(50);

/// The handler for Raft RPCs from other servers.
#[derive(Clone)]
pub struct PeerReceiver {
    pub(super) id: ServerId,
    pub(super) raft: Raft,
    pub(super) log: Reach,
    pub(super) heard: LastContact,
    pub(super) timing: Timing,
    /// Cancelled once the leader has shown a history that lacks applied entries.
    pub(super) other_history: CancellationToken,
}

/// Why an RPC from another server was rejected.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error(transparent)]
    Stopped(#[from] TransportError),
    #[error("the snapshot is incomplete or damaged: {0}")]
    Broken(String),
}

impl std::fmt::Debug for PeerReceiver {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PeerDoor").field("id", &self.id).finish_non_exhaustive()
    }
}

// === impl PeerDoor ===

impl PeerReceiver {
    fn stopped(&self, cause: impl ToString) -> TransportError {
        TransportError::Stopped { to: self.id, cause: cause.to_string() }
    }

    /// A present leader has every committed entry, so none up to the last applied one can have a later id. That fails
    /// only if a majority has lost entries. openraft would skip such entries, and apply the next ones to another State.
    fn is_of_other_history(&self, message: &AppendEntriesRequest<TypeConfig>) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        let Some(applied) = metrics.last_applied.filter(|_| message.vote >= metrics.vote) else { return false };
        let mut ids = message.prev_log_id.into_iter().chain(message.entries.iter().map(|entry| entry.log_id));
        ids.any(|id| id.index <= applied.index && id > applied)
    }

    pub async fn append_entries(
        &self,
        message: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<u64>, TransportError> {
        if self.is_of_other_history(&message) {
            self.other_history.cancel();
        }
        if self.other_history.is_cancelled() {
            return Err(self.stopped(RaftError::OtherHistory));
        }
        // The leader has been heard even if this server's disk is so slow that the call is dropped.
        if message.vote >= self.raft.metrics().borrow().vote {
            self.heard.touch();
        }
        let answer = self.raft.append_entries(message).await.map_err(|e| self.stopped(e))?;
        if !matches!(answer, AppendEntriesResponse::HigherVote(_)) {
            self.heard.touch();
        }
        Ok(answer)
    }

    pub async fn vote(&self, message: VoteRequest<u64>) -> Result<VoteResponse<u64>, TransportError> {
        let answer = self.raft.vote(message).await.map_err(|e| self.stopped(e))?;
        if answer.vote_granted {
            self.heard.touch();
        }
        Ok(answer)
    }

    /// Answers a pre-vote: yes if there is no live leader and the candidate's log is at least as new as ours.
    pub async fn would_vote(&self, question: PreVote) -> Result<bool, TransportError> {
        let lease_ms = self.timing.pre_vote_lease_ms();
        let leads = {
            let metrics = self.raft.metrics();
            let m = metrics.borrow();
            let quorum_is_fresh = m.millis_since_quorum_ack.is_none_or(|ms| ms < lease_ms);
            m.state == ServerState::Leader && quorum_is_fresh
        };
        if leads || self.heard.silence() < Duration::from_millis(lease_ms) {
            return Ok(false);
        }
        Ok(question.last >= self.log.last())
    }

    /// Leadership transfer: starts an election once the old leader's lease expires. Accepted only from the current
    /// leader, because an election without a pre-vote would depose a healthy leader.
    pub async fn take_lead(&self, from: ServerId) -> Result<(), TransportError> {
        let vote = self.present_vote().await?;
        if !vote.committed || vote.leader_id.voted_for() != Some(from.0) {
            let cause = format!("the chosen server does not recognize server {from} as the current leader");
            return Err(TransportError::Unreachable { to: self.id, cause });
        }
        tokio::time::sleep((self.timing.lease() + LEASE_MARGIN).saturating_sub(self.heard.silence())).await;
        for attempt in 1..=ATTEMPTS {
            self.raft.trigger().elect().await.map_err(|e| self.stopped(e))?;
            // Each attempt voids the votes of the one before, so busy voters need more time.
            tokio::time::sleep(ATTEMPT_PAUSE * attempt).await;
            if self.raft.metrics().borrow().state == ServerState::Leader {
                return Ok(());
            }
        }
        Err(TransportError::Unreachable {
            to: self.id,
            cause: "the chosen server did not win the leader election".to_owned(),
        })
    }

    /// This server's current Raft vote, which names its candidate or leader.
    async fn present_vote(&self) -> Result<Vote, TransportError> {
        self.raft.with_raft_state(|state| *state.vote_ref()).await.map_err(|e| self.stopped(e))
    }

    /// An empty file for the pieces of a snapshot.
    pub async fn begin_snapshot(&self) -> Result<SnapshotFile, TransportError> {
        self.raft.begin_receiving_snapshot().await.map(|file| *file).map_err(|e| self.stopped(e))
    }

    /// Installs a received snapshot. Verifies its checksum first, because a failed install in openraft is fatal.
    pub async fn install_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<SnapshotResponse<u64>, PeerError> {
        let arrived = snapshot.snapshot.clone();
        let checked = tokio::task::spawn_blocking(move || arrived.check()).await;
        if let Err(error) = checked.map_err(std::io::Error::other).flatten() {
            tracing::warn!(%error, "received a damaged snapshot; the leader will send it again");
            return Err(PeerError::Broken(error.to_string()));
        }
        let answer = self.raft.install_full_snapshot(vote, snapshot).await.map_err(|e| self.stopped(e))?;
        if answer.vote == vote {
            self.heard.touch();
        }
        Ok(answer)
    }
}

// === Handlers for encoded messages ===

impl PeerReceiver {
    pub fn id(&self) -> ServerId {
        self.id
    }

    pub async fn take_append(&self, message: &v1::PeerMessage) -> Result<v1::PeerMessage, PeerError> {
        let answer = self.append_entries(unpack(self.id, message)?).await?;
        Ok(pack(self.id, &answer)?)
    }

    pub async fn take_vote(&self, message: &v1::PeerMessage) -> Result<v1::PeerMessage, PeerError> {
        let answer = self.vote(unpack(self.id, message)?).await?;
        Ok(pack(self.id, &answer)?)
    }

    pub async fn take_canvass(&self, message: &v1::PeerMessage) -> Result<bool, PeerError> {
        Ok(self.would_vote(unpack(self.id, message)?).await?)
    }

    /// Receives a streamed snapshot. Each part resets the election timer.
    pub async fn take_snapshot<E: std::fmt::Display>(
        &self,
        mut parts: impl Stream<Item = Result<v1::SnapshotPart, E>> + Unpin,
    ) -> Result<v1::PeerMessage, PeerError> {
        let broken = |cause: String| PeerError::Broken(cause);
        let first = parts.next().await.ok_or_else(|| broken("the stream was empty".to_owned()))?;
        let first = first.map_err(|e| broken(e.to_string()))?;
        let described = first.description.ok_or_else(|| broken("the header is missing".to_owned()))?;
        let Described { vote, meta } = unpack(self.id, &described)?;
        // Reject a stale leader early, or its parts would keep resetting the election timer.
        let present = self.present_vote().await?;
        if vote < present {
            return Ok(pack(self.id, &SnapshotResponse { vote: present })?);
        }
        let file = self.begin_snapshot().await?;
        while let Some(part) = parts.next().await {
            let part = part.map_err(|e| broken(e.to_string()))?;
            let to = file.clone();
            let written = tokio::task::spawn_blocking(move || to.append(&part.content)).await;
            written.map_err(|e| broken(e.to_string()))?.map_err(|e| broken(e.to_string()))?;
            self.heard.touch();
        }
        let answer = self.install_snapshot(vote, Snapshot { meta, snapshot: Box::new(file) }).await?;
        Ok(pack(self.id, &answer)?)
    }
}
