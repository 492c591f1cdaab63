//! Implements openraft's network traits on top of our `Transport` trait.
//!
//! Connections are opened by the `Transport`. Unused in a single-server cluster.

use std::fmt::Debug;
use std::future::Future;
use std::sync::Arc;

use openraft::error::{Fatal, RPCError, RaftError as CoreError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{BasicNode, OptionalSend, RaftNetwork, RaftNetworkFactory};
use proto::id::ServerId;

use super::bulk_append::{BulkAppend, is_bulk};
use super::last_contact::Answers;
use super::pause::Pause;
use super::peer::Peer;
use super::reverted_logs::{RevertedLogs, Sent};
use super::transport::{Transport, TransportError};
use super::type_config::{Snapshot, TypeConfig, Vote};

/// Gives openraft one `Connection` per server.
#[derive(Debug)]
pub(super) struct Network {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) answers: Answers,
    pub(super) pause: Pause,
    pub(super) reverted: RevertedLogs,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Connection {
        Connection {
            to: Peer { id: ServerId(target), address: node.addr.clone() },
            transport: self.transport.clone(),
            answers: self.answers.clone(),
            bulk: BulkAppend::default(),
            pause: self.pause.clone(),
            reverted: self.reverted.clone(),
        }
    }
}

/// openraft's client for one peer.
#[derive(Debug)]
pub(super) struct Connection {
    bulk: BulkAppend,
    to: Peer,
    transport: Arc<dyn Transport>,
    answers: Answers,
    pause: Pause,
    reverted: RevertedLogs,
}

// === impl Connection ===

impl Connection {
    fn noted<T>(&self, answer: Result<T, TransportError>) -> Result<T, Unreachable> {
        if answer.is_ok() {
            self.answers.touch(self.to.id.0);
        }
        answer.map_err(|e| Unreachable::new(&e))
    }
}

type RpcFailure = RPCError<u64, BasicNode, CoreError<u64>>;

impl RaftNetwork<TypeConfig> for Connection {
    async fn append_entries(
        &mut self,
        message: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcFailure> {
        if self.pause.is_on() {
            let cause = "no majority responds in time, so this leader pauses".to_owned();
            return Err(Unreachable::new(&TransportError::Unreachable { to: self.to.id, cause }).into());
        }
        let last = message.entries.last().map(|entry| entry.log_id);
        let sent = Sent { vote: message.vote, previous: message.prev_log_id, last };
        let answer = match is_bulk(&message) {
            true => self.bulk.send(&self.transport, &self.to, message, option.hard_ttl()).await,
            // openraft's own timeout must come first, because it then tries again at once. After an error from here it
            // would be silent for half a second, and followers whose disks had stalled would start an election.
            false => self.transport.append_entries(&self.to, message, 2 * option.hard_ttl()).await,
        };
        if let Ok(answer) = &answer {
            self.reverted.hear(self.to.id, sent, answer);
        }
        self.noted(answer).map_err(Into::into)
    }

    async fn vote(&mut self, message: VoteRequest<u64>, option: RPCOption) -> Result<VoteResponse<u64>, RpcFailure> {
        let answer = self.transport.vote(&self.to, message, option.hard_ttl()).await;
        self.noted(answer).map_err(Into::into)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        tokio::select! {
            answer = self.transport.snapshot(&self.to, vote, snapshot, option.hard_ttl()) => {
                self.noted(answer).map_err(Into::into)
            }
            closed = cancel => Err(closed.into()),
        }
    }
}
