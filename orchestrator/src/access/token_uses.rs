//! Records in State when the tokens of programs and console sessions are used, about once an hour for each.
//!
//! Fed by `Gate`, which never waits for the log; drained by `keep`. Without such a call, nothing wakes up.

use proto::compat::versions::ISSUERS;
use proto::revision::Wall;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::Caller;
use crate::engine::model::Asker;
use crate::engine::model::issuer::USE_RECORDED_EVERY_MS;
use crate::engine::{Command, State};
use crate::raft::{Clock, RaftHandle, Requester};

/// A use that finds the queue full is recorded with the token's next call.
const WAITING: usize = 256;
const RETRY_AFTER_MS: u64 = 5_000;

/// Sending end of the queue of token ids. Cheap to clone.
#[derive(Debug, Clone)]
pub struct TokenUses(mpsc::Sender<u64>);

impl TokenUses {
    pub fn new() -> (TokenUses, mpsc::Receiver<u64>) {
        let (sender, receiver) = mpsc::channel(WAITING);
        (TokenUses(sender), receiver)
    }

    pub(super) fn note(&self, id: u64, state: &State, now: Wall) {
        if is_due(state, id, now) {
            let _ = self.0.try_send(id);
        }
    }
}

fn is_due(state: &State, id: u64, now: Wall) -> bool {
    state.version() >= ISSUERS && state.token(id).is_some_and(|token| token.history.is_use_due(now))
}

/// Proposes the queued uses until the server stops.
pub async fn keep(mut used: mpsc::Receiver<u64>, raft: RaftHandle, clock: Arc<dyn Clock>, stop: CancellationToken) {
    // State alone would not limit the writes of a server that is behind, or whose clock differs from the leader's.
    let mut not_before = BTreeMap::new();
    while let Some(Some(id)) = stop.run_until_cancelled(used.recv()).await {
        not_before.retain(|_, until| clock.monotonic_ms() < *until);
        if not_before.contains_key(&id) || !is_due(&raft.state().borrow(), id, clock.wall()) {
            continue;
        }
        // The server asks on its own behalf, because the token's holder may have no right to change anything.
        let who = Caller::Local.for_servers();
        let requester = Requester { who: who.clone(), call: "GetTokens".to_owned(), project: None };
        let asker = Asker { who, from: String::new(), project: None };
        let proposal = raft.propose_for(requester, asker, None, Command::NoteTokenUse { id });
        let Some(result) = stop.run_until_cancelled(proposal).await else { return };
        let pause_ms = if result.is_ok() { USE_RECORDED_EVERY_MS } else { RETRY_AFTER_MS };
        not_before.insert(id, clock.monotonic_ms() + pause_ms);
    }
}
