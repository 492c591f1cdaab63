//! Lets a large AppendEntries take longer than openraft waits.
//!
//! openraft drops every call after one heartbeat interval and starts over, so behind a slow or distant link a large one
//! would never arrive. Here it goes on in a task of its own. Until it is done, each of openraft's calls is answered by a
//! real heartbeat, which also keeps the follower from starting an election. Used by `network`.

use std::sync::Arc;
use std::time::Duration;

use openraft::EntryPayload;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::peer::Peer;
use super::transport::{Transport, TransportError};
use super::type_config::{LogId, TypeConfig};

/// Up to this size a message fits into TCP's first window, and takes one round trip.
const SMALL_MAX_BYTES: usize = 8 << 10;
/// Bytes of an entry beside its commands, roughly.
const ENTRY_BYTES: usize = 128;
/// Time for one message: enough for the largest at 1 Mbit/s.
const TRANSFER_WITHIN: Duration = Duration::from_secs(10);
/// On a fast link the transfer is done by then, and needs no heartbeat.
const HEARTBEAT_AFTER: Duration = Duration::from_millis(20);

type Request = AppendEntriesRequest<TypeConfig>;
type Answer = Result<AppendEntriesResponse<u64>, TransportError>;

pub(super) fn is_bulk(message: &Request) -> bool {
    let bytes = message.entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(batch) => {
            ENTRY_BYTES + batch.commands.iter().map(|command| command.0.len()).sum::<usize>()
        }
        EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY_BYTES,
    });
    bytes.sum::<usize>() > SMALL_MAX_BYTES
}

/// The transfer to one follower, if one is under way. openraft makes a new client for each term.
#[derive(Debug, Default)]
pub(super) struct BulkAppend(Option<Transfer>);

#[derive(Debug)]
struct Transfer {
    previous: Option<LogId>,
    last: Option<LogId>,
    task: AbortOnDropHandle<Answer>,
}

impl BulkAppend {
    /// Starts the transfer or goes on waiting for it. Cancel-safe.
    pub(super) async fn send(
        &mut self,
        transport: &Arc<dyn Transport>,
        to: &Peer,
        message: Request,
        within: Duration,
    ) -> Answer {
        let (previous, last) = (message.prev_log_id, message.entries.last().map(|entry| entry.log_id));
        let heartbeat = Request { entries: Vec::new(), ..message };
        self.0.take_if(|transfer| transfer.previous != previous || transfer.last > last);
        let transfer = self.0.get_or_insert_with(|| {
            let (transport, to) = (transport.clone(), to.clone());
            let task = tokio::spawn(async move { transport.append_entries(&to, message, TRANSFER_WITHIN).await });
            Transfer { previous, last, task: AbortOnDropHandle::new(task) }
        });
        let meanwhile = async {
            let next_call = Instant::now() + within / 2;
            sleep(HEARTBEAT_AFTER).await;
            let answer = transport.append_entries(to, heartbeat, within).await;
            sleep_until(next_call).await;
            answer
        };
        let (answer, reached) = tokio::select! {
            biased;
            ended = &mut transfer.task => {
                let lost = |error: tokio::task::JoinError| TransportError::Unreachable { to: to.id, cause: error.to_string() };
                (ended.map_err(lost).flatten(), self.0.take().and_then(|transfer| transfer.last))
            }
            // openraft cannot be told that an empty log matches.
            answer = meanwhile, if previous.is_some() => (answer, previous),
        };
        match answer? {
            AppendEntriesResponse::Success => Ok(AppendEntriesResponse::PartialSuccess(reached)),
            refusal => {
                self.0 = None;
                Ok(refusal)
            }
        }
    }
}
