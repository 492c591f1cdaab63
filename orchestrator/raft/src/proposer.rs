//! Batches commands into log entries. The only place that proposes commands to openraft.
//!
//! The next batch fills while earlier entries are in flight; an idle proposer adds no delay. A rejected command does
//! not affect the rest of its batch. Retries are left to the caller. Fed by `RaftHandle::propose`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::watch;

use super::clock::Clock;
use super::error::ProposeError;
use super::inbox::{Inbox, Proposal, answer_all};
use super::leadership::{Leadership, RaftTerm};
use super::type_config::{Applied, Batch, Raft};

/// Maximum entries in flight: while one commits, clients answered by the previous one can already propose again.
const UNDER_WAY: usize = 2;

/// The task that batches proposals into entries until all senders are dropped.
pub(super) struct Proposer {
    pub(super) inbox: Inbox<Proposal>,
    pub(super) log: Log,
    pub(super) leadership: watch::Receiver<Leadership>,
}

pub(super) struct Log {
    pub(super) raft: Raft,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) timeout: Duration,
}

// === impl Proposer ===

impl Proposer {
    pub(super) async fn run(self) {
        let Proposer { mut inbox, log, leadership } = self;
        let mut under_way = FuturesUnordered::new();
        loop {
            tokio::select! {
                // Poll in-flight entries first, so that they reach openraft in the order they were built.
                biased;
                Some(()) = under_way.next() => {}
                first = inbox.first(), if under_way.len() < UNDER_WAY => {
                    let Some(first) = first else { return };
                    let proposals = inbox.with_others(first);
                    let leads = leadership.borrow().clone();
                    match leads {
                        Leadership::Leading(term) => under_way.push(log.propose(proposals, term)),
                        Leadership::Following { leader } => answer_all(proposals, &ProposeError::NotLeader { leader }),
                    }
                }
            }
        }
    }
}

// === impl Log ===

impl Log {
    async fn propose(&self, proposals: Vec<Proposal>, term: RaftTerm) {
        let batch = Batch {
            version: proposals.iter().map(|p| p.version).max().unwrap_or(0),
            at: term.now(&*self.clock),
            wall: self.clock.wall(),
            commands: proposals.iter().map(|p| p.encoded.clone()).collect(),
        };
        let unknown = |cause: String| ProposeError::Unknown { cause };
        match tokio::time::timeout(self.timeout, self.raft.client_write(batch)).await {
            Ok(Ok(written)) => answer_each(proposals, written.data),
            // Unknown even if openraft names a new leader: the entry may have been replicated and still commit.
            Ok(Err(e)) => answer_all(proposals, &unknown(e.to_string())),
            Err(_) => answer_all(
                proposals,
                &unknown(format!("a majority of the servers did not respond within {:?}", self.timeout)),
            ),
        }
    }
}

fn answer_each(proposals: Vec<Proposal>, applied: Vec<Applied>) {
    debug_assert_eq!(proposals.len(), applied.len(), "each command has its outcome");
    for (proposal, applied) in proposals.into_iter().zip(applied) {
        // Sending fails only if the caller timed out, and it has then reported an unknown outcome.
        let _ = proposal.answer.send(Ok(applied));
    }
}
