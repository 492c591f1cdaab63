//! A queue of commands that is drained in batches, each small enough for one log entry.
//!
//! Never delays a command to fill a batch. Used by `proposer` and `command_forwarding`.

use proto::limits::{BATCH_MAX_BYTES, BATCH_MAX_COMMANDS};
use tokio::sync::{mpsc, oneshot};

use super::error::ProposeError;
use super::type_config::{Applied, Encoded};

/// An encoded command and the channel for its result.
#[derive(Debug)]
pub(super) struct Proposal {
    pub(super) version: u32,
    pub(super) encoded: Encoded,
    pub(super) answer: oneshot::Sender<Result<Applied, ProposeError>>,
}

impl AsRef<Proposal> for Proposal {
    fn as_ref(&self) -> &Proposal {
        self
    }
}

/// A FIFO queue of pending proposals.
#[derive(Debug)]
pub(super) struct Inbox<T> {
    receiver: mpsc::Receiver<T>,
    /// A proposal that did not fit into the previous batch.
    left_over: Option<T>,
}

// === impl Inbox ===

impl<T: AsRef<Proposal>> Inbox<T> {
    pub(super) fn new(receiver: mpsc::Receiver<T>) -> Inbox<T> {
        Inbox { receiver, left_over: None }
    }

    /// Waits for the next proposal; `None` once all senders are dropped.
    pub(super) async fn first(&mut self) -> Option<T> {
        match self.left_over.take() {
            Some(first) => Some(first),
            None => self.receiver.recv().await,
        }
    }

    /// Batches `first` with queued proposals, up to an entry's limits. Skips those whose caller has given up.
    pub(super) fn with_others(&mut self, first: T) -> Vec<T> {
        let mut bytes = first.as_ref().encoded.0.len();
        let mut together = vec![first];
        while together.len() < BATCH_MAX_COMMANDS {
            let Ok(next) = self.receiver.try_recv() else { break };
            if next.as_ref().answer.is_closed() {
                continue;
            }
            bytes += next.as_ref().encoded.0.len();
            if bytes > BATCH_MAX_BYTES {
                self.left_over = Some(next);
                break;
            }
            together.push(next);
        }
        together
    }
}

/// Fails all the proposals with the same error.
pub(super) fn answer_all<T: Into<Proposal>>(proposals: Vec<T>, error: &ProposeError) {
    for proposal in proposals {
        let _ = proposal.into().answer.send(Err(error.clone()));
    }
}
