//! How messages reach other servers: the trait that `peers` implements, and the transport of a single server.

use super::peer::Peer;
use super::type_config::{Snapshot, TypeConfig, Vote};
use super::wire::{ForwardedCommands, ForwardedOutcomes, PreVote};
use async_trait::async_trait;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use proto::id::ServerId;
use std::fmt::Debug;
use std::time::Duration;

/// Why a message was not answered. Whatever it is, openraft waits half a second and tries again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    /// No answer: no route, no listener, broken off, or too late.
    #[error("a request to server {to} failed: {cause}")]
    Unreachable { to: ServerId, cause: String },
    /// The peer replied that its Raft node has stopped.
    #[error("server {to} cannot respond: {cause}")]
    Stopped { to: ServerId, cause: String },
}

/// Sends Raft RPCs to other servers. Every call returns within its `timeout`.
#[async_trait]
pub trait Transport: Debug + Send + Sync + 'static {
    async fn append_entries(
        &self,
        to: &Peer,
        message: AppendEntriesRequest<TypeConfig>,
        timeout: Duration,
    ) -> Result<AppendEntriesResponse<u64>, TransportError>;

    async fn vote(
        &self,
        to: &Peer,
        message: VoteRequest<u64>,
        timeout: Duration,
    ) -> Result<VoteResponse<u64>, TransportError>;

    /// Sends a whole snapshot and returns once the peer has installed it.
    async fn snapshot(
        &self,
        to: &Peer,
        vote: Vote,
        snapshot: Snapshot,
        timeout: Duration,
    ) -> Result<SnapshotResponse<u64>, TransportError>;

    /// Pre-vote: asks whether the peer would vote for this server.
    async fn canvass(&self, to: &Peer, question: PreVote, timeout: Duration) -> Result<bool, TransportError>;

    /// Leadership transfer: asks the peer to start an election now.
    async fn take_lead(&self, to: &Peer, timeout: Duration) -> Result<(), TransportError>;

    /// Whether the peer's host says that nothing listens there: its process has ended.
    async fn is_down(&self, _: &Peer, _: Duration) -> bool {
        false
    }

    /// Forwards commands to the leader.
    async fn propose(&self, to: &Peer, _: ForwardedCommands, _: Duration) -> Result<ForwardedOutcomes, TransportError> {
        Err(TransportError::Unreachable { to: to.id, cause: "this server cannot forward changes".to_owned() })
    }
}

/// The transport of a one-server cluster: there is nobody to talk to.
#[derive(Debug)]
pub struct NoPeers;

impl NoPeers {
    pub(super) fn refuse<T>(to: &Peer) -> Result<T, TransportError> {
        Err(TransportError::Unreachable {
            to: to.id,
            cause: "the local server has no address that other servers can connect to; start it with --listen"
                .to_owned(),
        })
    }
}

#[async_trait]
impl Transport for NoPeers {
    async fn append_entries(
        &self,
        to: &Peer,
        _: AppendEntriesRequest<TypeConfig>,
        _: Duration,
    ) -> Result<AppendEntriesResponse<u64>, TransportError> {
        NoPeers::refuse(to)
    }
    async fn vote(&self, to: &Peer, _: VoteRequest<u64>, _: Duration) -> Result<VoteResponse<u64>, TransportError> {
        NoPeers::refuse(to)
    }
    async fn snapshot(
        &self,
        to: &Peer,
        _: Vote,
        _: Snapshot,
        _: Duration,
    ) -> Result<SnapshotResponse<u64>, TransportError> {
        NoPeers::refuse(to)
    }
    async fn canvass(&self, to: &Peer, _: PreVote, _: Duration) -> Result<bool, TransportError> {
        NoPeers::refuse(to)
    }
    async fn take_lead(&self, to: &Peer, _: Duration) -> Result<(), TransportError> {
        NoPeers::refuse(to)
    }
}
