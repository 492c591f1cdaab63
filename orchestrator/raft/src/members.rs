//! The `RaftHandle` methods for membership changes and leadership transfer.
//!
//! The policy for which servers should vote is in `membership`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::error::{ClientWriteError, RaftError as CoreError};
use openraft::{BasicNode, ChangeMembers, ServerState};
use proto::id::ServerId;
use tokio::time::Instant;

use super::error::RaftError;
use super::handle::RaftHandle;
use super::peer::Peer;
use super::peer_receiver::PeerReceiver;

/// Polling interval during a leadership transfer.
const LOOK: Duration = Duration::from_millis(5);
/// How long the next leader may need to catch up.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(1);
/// How long a leadership transfer waits for a pending membership change.
const CHANGED_WITHIN: Duration = Duration::from_secs(2);
/// How long the successor may take to be elected after the leader lease expires.
const ELECTED_WITHIN: Duration = Duration::from_secs(1);

/// Another member, as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Follower {
    pub peer: Peer,
    pub votes: bool,
    /// The follower's match index.
    pub reached: Option<u64>,
    /// How many entries the follower lags by; `None` if not known yet.
    pub behind: Option<u64>,
    /// Time since the follower last responded.
    pub silence: Duration,
}

impl RaftHandle {
    /// Adds a server as a learner, or updates a member's address. Does not wait for it to catch up.
    pub async fn admit(&self, id: ServerId, address: &str) -> Result<(), RaftError> {
        let known = self.metrics().members.into_iter().find(|peer| peer.id == id);
        let node = BasicNode::new(address);
        match known {
            Some(peer) if peer.address == address => Ok(()),
            // Only the address changes; a voter stays a voter.
            Some(_) => {
                let change = ChangeMembers::SetNodes(BTreeMap::from([(id.0, node)]));
                membership_changed(self.core().change_membership(change, true)).await
            }
            None => membership_changed(self.core().add_learner(id.0, node, false)).await,
        }
    }

    /// Adds a learner and waits until it has caught up.
    pub async fn add_learner(&self, id: ServerId, address: &str) -> Result<(), RaftError> {
        membership_changed(self.core().add_learner(id.0, BasicNode::new(address), true)).await
    }

    /// Makes exactly these members the voters. Other voters become learners.
    pub async fn set_voters(&self, voters: BTreeSet<ServerId>) -> Result<(), RaftError> {
        let voters: BTreeSet<u64> = voters.into_iter().map(|id| id.0).collect();
        membership_changed(self.core().change_membership(voters, true)).await
    }

    /// The target voters if the cluster is in joint consensus.
    pub fn unfinished_change(&self) -> Option<BTreeSet<ServerId>> {
        let watch = self.core().metrics();
        let m = watch.borrow();
        let sets = m.membership_config.membership().get_joint_config();
        sets.get(1).map(|goal| goal.iter().copied().map(ServerId).collect())
    }

    /// The index of the newest membership entry in this server's log.
    pub fn membership_index(&self) -> u64 {
        self.core().metrics().borrow().membership_config.log_id().map_or(0, |id| id.index)
    }

    /// Removes a learner from the Raft group.
    pub async fn drop_learner(&self, id: ServerId) -> Result<(), RaftError> {
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([id.0]));
        membership_changed(self.core().change_membership(change, false)).await
    }

    /// The replication status of the other members; empty unless this server is the leader.
    pub fn followers(&self) -> Vec<Follower> {
        let watch = self.core().metrics();
        let m = watch.borrow();
        let Some(replication) = m.replication.as_ref().filter(|_| m.state == ServerState::Leader) else {
            return Vec::new();
        };
        let membership = m.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let others = membership.nodes().filter(|(id, _)| **id != m.id);
        let follower = |(id, node): (&u64, &BasicNode)| {
            let reached = replication.get(id).copied().flatten().map(|log| log.index);
            Follower {
                peer: Peer { id: ServerId(*id), address: node.addr.clone() },
                votes: voters.contains(id),
                reached,
                behind: reached.map(|index| m.last_log_index.unwrap_or(0).saturating_sub(index)),
                silence: self.answered().silence(*id),
            }
        };
        others.map(follower).collect()
    }

    /// The handler for Raft RPCs from other servers.
    pub fn receiver(&self) -> PeerReceiver {
        self.peer_receiver()
    }

    /// Transfers leadership to the most up-to-date voter; proposals fail with `NotLeader` meanwhile. Returns the new
    /// leader, or `None` if the transfer failed or this server was not the leader.
    pub async fn hand_over(&self) -> Option<Peer> {
        self.heir()?;
        self.change_finished().await;
        let next = self.heir()?;
        let holding = self.holding();
        holding.store(true, Ordering::SeqCst);
        let handed = self.hand_over_to(&next).await;
        if handed {
            let mut leadership = self.leadership();
            let follows = leadership.wait_for(|l| l.leading().is_none());
            let _ = tokio::time::timeout(ELECTED_WITHIN, follows).await;
        }
        self.core().runtime_config().heartbeat(true);
        holding.store(false, Ordering::SeqCst);
        handed.then_some(next)
    }

    /// Waits for joint consensus to end. Until then commits need a majority of the old voters too, which may depend on
    /// this server.
    async fn change_finished(&self) {
        let end = Instant::now() + CHANGED_WITHIN;
        while self.unfinished_change().is_some() && Instant::now() < end {
            tokio::time::sleep(LOOK).await;
        }
    }

    /// The other voter with the highest match index.
    fn heir(&self) -> Option<Peer> {
        let own = self.id();
        let metrics = self.metrics();
        let watch = self.core().metrics();
        let m = watch.borrow();
        let replication = m.replication.as_ref().filter(|_| m.state == ServerState::Leader)?;
        let voters = metrics.members.into_iter().filter(|peer| peer.id != own && metrics.voters.contains(&peer.id));
        let reached = |peer: &Peer| replication.get(&peer.id.0).copied().flatten().map(|id| id.index);
        voters.filter_map(|peer| Some((reached(&peer)?, peer))).max_by_key(|(index, _)| *index).map(|(_, peer)| peer)
    }

    async fn hand_over_to(&self, next: &Peer) -> bool {
        let end = Instant::now() + CAUGHT_UP_WITHIN;
        while !self.has_all(next.id) {
            if Instant::now() >= end {
                tracing::warn!(
                    to = %next.id,
                    "cannot hand over leadership, because the chosen server lacks the latest changes. If this \
                     server stops, the others elect a leader automatically."
                );
                return false;
            }
            tokio::time::sleep(LOOK).await;
        }
        self.core().runtime_config().heartbeat(false);
        let within = self.timing().lease() + ELECTED_WITHIN;
        if let Err(error) = self.transport().take_lead(next, within).await {
            tracing::warn!(
                %error,
                "cannot hand over leadership to another server. If this server stops, the others elect a leader \
                 automatically."
            );
            return false;
        }
        tracing::info!(to = %next.id, "leadership was handed over");
        true
    }

    fn has_all(&self, id: ServerId) -> bool {
        let watch = self.core().metrics();
        let m = watch.borrow();
        let reached = m.replication.as_ref().and_then(|r| r.get(&id.0).copied().flatten()).map(|l| l.index);
        reached.is_some() && reached >= m.last_log_index
    }
}

async fn membership_changed<T>(
    change: impl Future<Output = Result<T, CoreError<u64, ClientWriteError<u64, BasicNode>>>>,
) -> Result<(), RaftError> {
    change.await.map(|_| ()).map_err(|e| RaftError::Membership { cause: e.to_string() })
}
