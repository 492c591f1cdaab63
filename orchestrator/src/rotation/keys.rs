//! Keeps this server's key file in step with State: fetches missing sealing keys and deletes retired ones.

use proto::revision::Revision;
use proto::v1;
use proto::v1::servers_client::ServersClient;
use std::sync::Arc;
use std::time::Duration;
use zeroize::Zeroizing;

use super::rules;
use crate::engine::State;
use crate::pki::seal::{SealError, SealingKey};
use crate::pki::sealer::Sealer;
use crate::raft::{Leadership, Peers, RaftHandle};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// Reconciles this server's sealing keys with State.
#[derive(Debug)]
pub(super) struct Keys {
    raft: RaftHandle,
    sealer: Arc<Sealer>,
    peers: Arc<Peers>,
    /// Retired keys that may be deleted once a snapshot covers this revision.
    going: Option<(Vec<String>, Revision)>,
}

// === impl Keys ===

impl Keys {
    pub(super) fn new(raft: RaftHandle, sealer: Arc<Sealer>, peers: Arc<Peers>) -> Keys {
        Keys { raft, sealer, peers, going: None }
    }

    /// Fetches missing keys and deletes retired ones. Returns true if nothing is left to do until State changes.
    pub(super) async fn settle(&mut self, state: &State) -> Result<bool, String> {
        for id in rules::needed(state) {
            if !self.sealer.holds(id) {
                self.take_in(state, id).await?;
                tracing::info!(key = id, "stored a new sealing key");
            }
        }
        self.give_up(state).await
    }

    async fn take_in(&self, state: &State, id: &str) -> Result<(), String> {
        let key = match self.sealer.drawn(id) {
            Some(drawn) => drawn,
            None => Arc::new(self.fetch(state, id).await?),
        };
        self.write(move |sealer| sealer.keep(key)).await
    }

    /// Fetches a key from the leader, or else from any server that has announced it.
    async fn fetch(&self, state: &State, id: &str) -> Result<SealingKey, String> {
        let leader = match &*self.raft.leadership().borrow() {
            Leadership::Following { leader: Some(leader) } => Some(leader.address.clone()),
            _ => None,
        };
        let own = self.raft.id();
        let holding = state.servers_with_key(id).filter(|server| *server != own);
        let others = holding.filter_map(|server| Some(state.server(server)?.info.peers.clone()));
        let mut problems = Vec::new();
        for address in leader.into_iter().chain(others).filter(|address| !address.is_empty()) {
            match self.ask(&address, id).await {
                Ok(key) => return Ok(key),
                Err(problem) => problems.push(format!("{address}: {problem}")),
            }
        }
        Err(match problems.is_empty() {
            true => format!(
                "sealing key {id} is missing on this server, and no other server is known to have it. Restore the \
                 key file (--seal-key) from your backup, and keep a copy of the current file"
            ),
            false => format!(
                "this server lacks sealing key {id}, which cannot be fetched from the other servers: {}",
                problems.join("; ")
            ),
        })
    }

    async fn ask(&self, address: &str, id: &str) -> Result<SealingKey, String> {
        let mut client = ServersClient::new(self.peers.calls(address)?);
        let asked = client.fetch_sealing_key(v1::FetchSealingKeyRequest { id: id.to_owned() });
        let given = match tokio::time::timeout(ANSWER_WITHIN, asked).await {
            Ok(Ok(given)) => Zeroizing::new(given.into_inner().key),
            Ok(Err(status)) => return Err(proto::peer::explain_status(&status)),
            Err(_) => return Err(format!("no response within {} s", ANSWER_WITHIN.as_secs())),
        };
        SealingKey::read(&given)
            .filter(|key| key.id() == id)
            .ok_or_else(|| "the other server sent the wrong key".to_owned())
    }

    /// Deletes retired keys, but only once the newest snapshot no longer needs them: a restart begins from it.
    async fn give_up(&mut self, state: &State) -> Result<bool, String> {
        let held = self.sealer.held().borrow().clone();
        let gone: Vec<String> = held.into_iter().filter(|id| state.sealing().is_retired(id)).collect();
        if gone.is_empty() {
            self.going = None;
            return Ok(true);
        }
        let since = match &self.going {
            Some((ids, since)) if *ids == gone => *since,
            _ => state.revision(),
        };
        self.going = Some((gone.clone(), since));
        if *self.raft.saved().borrow() < since {
            self.raft.take_snapshot().await.map_err(|e| e.to_string())?;
            return Ok(false);
        }
        let ids = gone.clone();
        self.write(move |sealer| sealer.forget(&ids)).await?;
        tracing::info!(keys = gone.join(", "), "deleted old sealing keys that are no longer used");
        Ok(true)
    }

    /// Writes the file on a thread that may block.
    async fn write(
        &self,
        change: impl FnOnce(&Sealer) -> Result<(), SealError> + Send + 'static,
    ) -> Result<(), String> {
        let sealer = self.sealer.clone();
        let written = tokio::task::spawn_blocking(move || change(&sealer)).await;
        written.map_err(|e| e.to_string())?.map_err(|e| e.to_string())
    }
}
