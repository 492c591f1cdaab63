//! Servers compare hashes of their States. One that a majority contradicts, or that a restore has replaced, fences
//! itself: it stops, and does not start again with these data.
//!
//! Any difference is logged, counted in the metrics, and recorded as an event by the leader. The same
//! calls feed `reverts`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use futures_util::future::join_all;
use proto::id::ServerId;
use proto::sync::Mutex;
use proto::v1::servers_client::ServersClient;
use proto::v1::{LogExtent, StateHashes};
use tokio_util::sync::CancellationToken;

use super::reverts::Reverts;
use crate::engine::{Command, STATE_VERSION, State};
use crate::raft::disk;
use crate::raft::{Checkpoints, Peer, Peers, RaftHandle};

const EVERY: Duration = Duration::from_secs(3);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
const HASHES_KEPT: usize = 16;
/// In the data directory: why this server must not start.
pub const FENCED: &str = "fenced";
const REMEDY: &str = "To rejoin as a new server, remove this one with `ctl server remove`, create a token with `ctl token \
     create server`, then run `wherry cluster join SERVER --reset-server` with that token";

/// Why the server of this directory was fenced, if it was.
pub fn fenced(data_dir: &Path) -> Option<String> {
    std::fs::read_to_string(data_dir.join(FENCED)).ok()
}

/// The latest hashes of all servers. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Agreement(Arc<Mutex<Hashes>>);

/// By log index.
#[derive(Debug, Default)]
struct Hashes {
    own: BTreeMap<u64, String>,
    others: BTreeMap<ServerId, BTreeMap<u64, String>>,
}

impl Hashes {
    /// The servers that differ from this one at the last index that both have hashed.
    fn mismatches(&self) -> BTreeMap<ServerId, u64> {
        let differs = |(id, theirs): (&ServerId, &BTreeMap<u64, String>)| {
            let (index, own) = self.own.iter().rfind(|(index, _)| theirs.contains_key(index))?;
            (theirs[index] != *own).then_some((*id, *index))
        };
        self.others.iter().filter_map(differs).collect()
    }

    /// An index at which a majority of the voters agree with each other, and not with this server.
    fn outvoted_at(&self, voters: &BTreeSet<ServerId>) -> Option<u64> {
        let is_outvoted = |(index, own): &(&u64, &String)| {
            let votes = || voters.iter().filter_map(|id| self.others.get(id)?.get(index));
            votes().any(|hash| hash != *own && votes().filter(|same| *same == hash).count() > voters.len() / 2)
        };
        self.own.iter().find(is_outvoted).map(|(index, _)| *index)
    }
}

/// Other releases may encode the same State differently. The schema tells apart builds between two releases.
fn scheme() -> String {
    let schema = crc32fast::hash(proto::v1::DESCRIPTOR);
    format!("{} {STATE_VERSION} {} {schema:x}", proto::hello::VERSION, State::HASH_SCHEME)
}

impl Agreement {
    fn hashes(&self) -> MutexGuard<'_, Hashes> {
        self.0.lock()
    }

    pub(super) fn own(&self) -> StateHashes {
        StateHashes { scheme: scheme(), hashes: self.hashes().own.clone(), log: None }
    }

    pub(super) fn learn(&self, from: ServerId, theirs: StateHashes) {
        if theirs.scheme == scheme() {
            self.hashes().others.insert(from, theirs.hashes.into_iter().rev().take(HASHES_KEPT).collect());
        }
    }

    /// Compares until stopped or fenced.
    pub async fn run(self, raft: RaftHandle, peers: Arc<Peers>, data_dir: PathBuf, stop: CancellationToken) {
        let Some(why) = stop.run_until_cancelled(self.until_fenced(&raft, &peers)).await else { return };
        let cause = format!("this server is fenced (excluded from the cluster): {why}. {REMEDY}");
        let text = cause.clone();
        let written = tokio::task::spawn_blocking(move || disk::write_whole(&data_dir, FENCED, text.as_bytes())).await;
        if let Ok(Err(error)) = written {
            tracing::error!(
                %error,
                "cannot save to disk that this server is fenced (excluded from the cluster); the server stops \
                 anyway, and must join again as a new server"
            );
        }
        raft.halt(&cause);
    }

    async fn until_fenced(&self, raft: &RaftHandle, peers: &Peers) -> String {
        let (mut seen, mut alarms, mut reverts) = (None, Alarms::default(), Reverts::default());
        loop {
            tokio::time::sleep(EVERY).await;
            let metrics = raft.metrics();
            let others: Vec<&Peer> = metrics.members.iter().filter(|peer| peer.id != raft.id()).collect();
            let Checkpoints { periodic, latest } = raft.checkpoints();
            // While the log stands still, all servers have the same latest entry.
            let idle = latest.filter(|(index, _)| seen.replace(*index) == Some(*index));
            for (index, state) in periodic.into_iter().chain(idle).filter(|_| !others.is_empty()) {
                self.hash(index, state).await;
            }
            let logs = join_all(others.iter().map(|peer| self.exchange(peers, peer))).await;
            if logs.contains(&Err(Replaced)) {
                return "the cluster was restored without this server".to_owned();
            }
            logs.into_iter().flatten().flatten().for_each(|log| reverts.hear(log));
            self.hashes().others.retain(|id, _| others.iter().any(|peer| peer.id == *id));
            if let Some(index) = self.hashes().outvoted_at(&metrics.voters) {
                return format!(
                    "its state differs from the state on most servers after log entry {index}, as happens if a host \
                     is restored from a snapshot, or has faulty memory or disks"
                );
            }
            let mismatches = self.hashes().mismatches();
            alarms.raise(raft, mismatches).await;
            reverts.record(raft).await;
        }
    }

    async fn hash(&self, index: u64, state: Arc<State>) {
        if self.hashes().own.contains_key(&index) {
            return;
        }
        let Ok(hash) = tokio::task::spawn_blocking(move || state.hash()).await else { return };
        let own = &mut self.hashes().own;
        own.insert(index, hash);
        if own.len() > HASHES_KEPT {
            own.pop_first();
        }
    }

    /// A server that is away, or too old to know the call, is left out.
    async fn exchange(&self, peers: &Peers, peer: &Peer) -> Result<Option<LogExtent>, Replaced> {
        let Ok(mut client) = peers.calls(&peer.address).map(ServersClient::new) else { return Ok(None) };
        match tokio::time::timeout(ANSWER_WITHIN, client.exchange_state_hashes(self.own())).await {
            Ok(Ok(theirs)) => {
                let log = theirs.get_ref().log.filter(|log| log.server == peer.id.0);
                self.learn(peer.id, theirs.into_inner());
                Ok(log)
            }
            Ok(Err(status)) if status.metadata().contains_key(proto::SERVER_REPLACED) => Err(Replaced),
            Ok(Err(_)) | Err(_) => Ok(None),
        }
    }
}

#[derive(Debug, PartialEq)]
struct Replaced;

/// The members that have differed, until they are removed: a fenced one sends no more hashes.
#[derive(Debug, Default)]
struct Alarms {
    raised: BTreeMap<ServerId, u64>,
    recorded: BTreeSet<ServerId>,
}

impl Alarms {
    async fn raise(&mut self, raft: &RaftHandle, mismatches: BTreeMap<ServerId, u64>) {
        for (server, index) in mismatches {
            if self.raised.insert(server, index).is_none() {
                tracing::error!(
                    %server, index,
                    "another server's state differs from this server's state. Whichever server disagrees with the \
                     majority stops itself. Run `ctl get servers` to see whether one has stopped"
                );
            }
        }
        let members = raft.metrics().members;
        self.raised.retain(|id, _| members.iter().any(|peer| peer.id == *id));
        raft.set_state_mismatches(self.raised.len() as u64);
        for (&id, &index) in &self.raised {
            // Fails at once unless this server leads.
            if !self.recorded.contains(&id) && raft.propose(None, Command::NoteMismatch { id, index }).await.is_ok() {
                self.recorded.insert(id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_voters_fences() {
        // A hash for each server, this one first; `-` has none. The first `voters` of them vote.
        for (all, voters, is_fenced, mismatches) in [
            ("aaa", 3, false, 0),
            ("abb", 3, true, 2),
            ("aab", 3, false, 1),
            ("abc", 3, false, 2),
            ("ab-", 3, false, 1),
            ("aabbb", 3, false, 3),
            ("aabbb", 5, true, 3),
        ] {
            let known = all.chars().map(|hash| BTreeMap::from([(if hash == '-' { 6 } else { 7 }, hash.to_string())]));
            let mut others: BTreeMap<_, _> = (0..).map(ServerId).zip(known).collect();
            let hashes = Hashes { own: others.remove(&ServerId(0)).unwrap(), others };
            let outvoted = hashes.outvoted_at(&(0..voters).map(ServerId).collect());
            assert_eq!((outvoted.is_some(), hashes.mismatches().len()), (is_fenced, mismatches), "{all}");
        }
    }

    #[test]
    fn hashes_of_another_release_are_ignored() {
        let agreement = Agreement::default();
        let hashes = [(7, "b".to_owned())].into();
        agreement.learn(ServerId(1), StateHashes { scheme: "other".to_owned(), hashes, log: None });
        assert!(agreement.hashes().others.is_empty());
    }
}
