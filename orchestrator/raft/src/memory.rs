//! A network inside this process, whose links can be cut: for clusters in tests and simulation.
//!
//! Never used by a server that listens. A cut link swallows messages in both directions.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use proto::id::ServerId;
use proto::sync::Mutex;

use super::peer::Peer;
use super::peer_receiver::PeerReceiver;
use super::snapshot_file::SnapshotFile;
use super::transport::{Transport, TransportError};
use super::type_config::{Snapshot, TypeConfig, Vote};
use super::wire::PreVote;

/// Bytes of a snapshot in one message: small, so that tests send several.
const PIECE_BYTES: usize = 512;

/// The servers that can reach each other.
#[derive(Debug, Clone, Default)]
pub struct MemoryNetwork(Arc<Mutex<Links>>);

#[derive(Debug, Default)]
struct Links {
    receivers: BTreeMap<ServerId, PeerReceiver>,
    isolated: BTreeSet<ServerId>,
    /// How much later each server gets its answers.
    delays: BTreeMap<ServerId, Duration>,
}

impl MemoryNetwork {
    /// The transport for server `from`.
    pub fn transport(&self, from: ServerId) -> Arc<dyn Transport> {
        Arc::new(From { from, network: self.clone() })
    }
    /// From now on this server receives messages.
    pub fn connect(&self, id: ServerId, receiver: PeerReceiver) {
        self.0.lock().receivers.insert(id, receiver);
    }
    /// Cuts a server off from all others.
    pub fn isolate(&self, id: ServerId) {
        self.0.lock().isolated.insert(id);
    }
    /// Makes the answers to a server's messages late.
    pub fn delay_answers(&self, id: ServerId, by: Duration) {
        self.0.lock().delays.insert(id, by);
    }
    pub fn heal(&self, id: ServerId) {
        self.0.lock().isolated.remove(&id);
    }

    fn receiver(&self, from: ServerId, to: ServerId) -> Option<PeerReceiver> {
        let links = self.0.lock();
        let cut = links.isolated.contains(&from) || links.isolated.contains(&to);
        links.receivers.get(&to).filter(|_| !cut).cloned()
    }
}

#[derive(Debug)]
struct From {
    from: ServerId,
    network: MemoryNetwork,
}

impl From {
    /// Delivers a message and brings back the answer, unless the link was cut meanwhile.
    async fn deliver<T, F: Future<Output = Result<T, TransportError>>>(
        &self,
        to: &Peer,
        timeout: Duration,
        send: impl FnOnce(PeerReceiver) -> F,
    ) -> Result<T, TransportError> {
        let lost = |cause: &str| TransportError::Unreachable { to: to.id, cause: cause.to_owned() };
        let receiver = self.network.receiver(self.from, to.id).ok_or_else(|| lost("no link"))?;
        let delay = self.network.0.lock().delays.get(&self.from).copied();
        let round_trip = async {
            let answer = send(receiver).await;
            if let Some(delay) = delay {
                tokio::time::sleep(delay).await;
            }
            answer
        };
        let answer = tokio::time::timeout(timeout, round_trip).await.map_err(|_| lost("no answer in time"))?;
        self.network.receiver(self.from, to.id).ok_or_else(|| lost("the link was cut"))?;
        answer
    }
}

/// Copies a snapshot in chunks, as the real transport does.
async fn copy_in_pieces(sent: SnapshotFile, received: SnapshotFile) -> std::io::Result<()> {
    let copied = tokio::task::spawn_blocking(move || {
        loop {
            let piece = sent.read_piece(received.len()?, PIECE_BYTES)?;
            if piece.is_empty() {
                return Ok(());
            }
            received.append(&piece)?;
        }
    });
    copied.await.map_err(std::io::Error::other)?
}

#[async_trait]
impl Transport for From {
    async fn append_entries(
        &self,
        to: &Peer,
        message: AppendEntriesRequest<TypeConfig>,
        timeout: Duration,
    ) -> Result<AppendEntriesResponse<u64>, TransportError> {
        self.deliver(to, timeout, |receiver| async move { receiver.append_entries(message).await }).await
    }
    async fn vote(
        &self,
        to: &Peer,
        message: VoteRequest<u64>,
        timeout: Duration,
    ) -> Result<VoteResponse<u64>, TransportError> {
        self.deliver(to, timeout, |receiver| async move { receiver.vote(message).await }).await
    }
    async fn snapshot(
        &self,
        to: &Peer,
        vote: Vote,
        snapshot: Snapshot,
        timeout: Duration,
    ) -> Result<SnapshotResponse<u64>, TransportError> {
        self.deliver(to, timeout, |receiver| async move {
            let received = receiver.begin_snapshot().await?;
            let copy = copy_in_pieces(*snapshot.snapshot, received.clone());
            copy.await.map_err(|e| TransportError::Unreachable { to: to.id, cause: e.to_string() })?;
            let snapshot = Snapshot { meta: snapshot.meta, snapshot: Box::new(received) };
            let installed = receiver.install_snapshot(vote, snapshot).await;
            installed.map_err(|e| TransportError::Unreachable { to: to.id, cause: e.to_string() })
        })
        .await
    }
    async fn canvass(&self, to: &Peer, question: PreVote, timeout: Duration) -> Result<bool, TransportError> {
        self.deliver(to, timeout, |receiver| async move { receiver.would_vote(question).await }).await
    }
    async fn take_lead(&self, to: &Peer, timeout: Duration) -> Result<(), TransportError> {
        let from = self.from;
        self.deliver(to, timeout, |receiver| async move { receiver.take_lead(from).await }).await
    }
}
