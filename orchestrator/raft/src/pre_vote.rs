//! The election timer, with pre-vote. openraft's own elections are disabled.
//!
//! An election starts only if a majority would vote for this server, so a server returning from a partition does not
//! raise the term and depose the leader. Timeouts are random to avoid split votes. Started by `opening`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::error::Fatal;
use openraft::metrics::RaftServerMetrics;
use openraft::{BasicNode, ServerState};
use proto::id::ServerId;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::last_contact::LastContact;
use super::log_store::Reach;
use super::options::{Timing, drawn};
use super::peer::Peer;
use super::transport::Transport;
use super::type_config::{Raft, Vote};
use super::wire::PreVote;

/// How often the election timer is checked while the leader's heartbeat is overdue.
const LOOK: Duration = Duration::from_millis(25);

/// This server's role and the current voters.
struct ElectionView {
    follows: bool,
    vote: Vote,
    /// The voter sets that must each give a majority: two during joint consensus, otherwise one.
    quorums: Vec<BTreeSet<u64>>,
    others: BTreeMap<u64, Peer>,
}

/// Runs the election timer. It does not notice that openraft has stopped while a leader's messages arrive.
pub(super) async fn follow(raft: Raft, transport: Arc<dyn Transport>, log: Reach, heard: LastContact, timing: Timing) {
    let own = raft.metrics().borrow().id;
    let mut patience = timing.patience();
    // Separate from `heard`: resetting that would make this server reject the pre-votes of others.
    let mut not_before = Instant::now();
    let mut was_overdue = false;
    let overdue_after = Duration::from_millis(timing.tick_ms()) + LOOK / 2;
    loop {
        let pause = match heard.silence() {
            // The random part keeps the followers, which hear the leader at the same time, out of step.
            silence if silence < overdue_after.min(patience) => {
                overdue_after.min(patience).saturating_sub(silence) + drawn(0, LOOK.as_millis() as u64)
            }
            silence if silence < patience => LOOK,
            _ => not_before.saturating_duration_since(Instant::now()).max(LOOK),
        };
        tokio::time::sleep(pause).await;
        let is_overdue = heard.silence() >= overdue_after;
        if !std::mem::replace(&mut was_overdue, is_overdue) && is_overdue && is_leader_down(&raft, &*transport).await {
            // Leaves the other followers two looks to notice it too, and so to grant a pre-vote.
            heard.backdate(patience.saturating_sub(heard.silence() + 2 * LOOK));
        }
        if heard.silence() < patience || Instant::now() < not_before {
            continue;
        }
        // Before `look`, which waits while the disk is busy with what the leader has sent.
        let asked = Instant::now();
        let Ok(standing) = look(&raft, own).await else { return };
        // A sole voter needs no timer: `opening` elects it at startup.
        if !standing.follows || standing.others.is_empty() {
            pause_timers_while_alone(&raft).await;
            not_before = Instant::now() + patience;
            continue;
        }
        let answer_within = Duration::from_millis(timing.heartbeat_ms);
        let yes = ask_all(&transport, &standing, own, PreVote { last: log.last() }, answer_within).await;
        // Another server won meanwhile; an election now would only depose it.
        let has_voted = raft.with_raft_state(|state| *state.vote_ref()).await != Ok(standing.vote);
        if has_voted || heard.silence() < asked.elapsed() {
            patience = timing.patience();
            continue;
        }
        if has_majority(&standing.quorums, own, &yes) {
            tracing::info!(silent_ms = heard.silence().as_millis(), "no leader: starting an election");
            if raft.trigger().elect().await.is_err() {
                return;
            }
        }
        // Restart the timer with a new random timeout, whatever the result.
        (not_before, patience) = (Instant::now() + timing.again(), timing.patience());
    }
}

/// A leader without other members has nobody to send heartbeats to, so its timers rest until one is added.
async fn pause_timers_while_alone(raft: &Raft) {
    let is_alone = |server: &RaftServerMetrics<u64, BasicNode>| {
        server.state == ServerState::Leader && server.membership_config.nodes().map(|(id, _)| *id).eq([server.id])
    };
    let mut server = raft.server_metrics();
    if is_alone(&server.borrow()) {
        raft.runtime_config().tick(false);
        // An error means that openraft has stopped, which the next look finds out.
        let _ = server.wait_for(|server| !is_alone(server)).await;
        raft.runtime_config().tick(true);
    }
}

/// A leader whose process has ended need not be waited for.
async fn is_leader_down(raft: &Raft, transport: &dyn Transport) -> bool {
    let leader = {
        let metrics = raft.metrics();
        let m = metrics.borrow();
        let peer =
            |id| Some(Peer { id: ServerId(id), address: m.membership_config.membership().get_node(&id)?.addr.clone() });
        m.current_leader.filter(|id| *id != m.id).and_then(peer)
    };
    match leader {
        Some(leader) => transport.is_down(&leader, 2 * LOOK).await,
        None => false,
    }
}

#[expect(clippy::result_large_err, reason = "the error is openraft's")]
async fn look(raft: &Raft, own: u64) -> Result<ElectionView, Fatal<u64>> {
    raft.with_raft_state(move |state| {
        let membership = state.membership_state.effective();
        let quorums: Vec<BTreeSet<u64>> = membership.membership().get_joint_config().clone();
        let is_voter = quorums.iter().any(|set| set.contains(&own));
        let voters: BTreeSet<u64> = quorums.iter().flatten().copied().collect();
        let others = membership
            .nodes()
            .filter(|(id, _)| **id != own && voters.contains(id))
            .map(|(id, node)| (*id, Peer { id: ServerId(*id), address: node.addr.clone() }))
            .collect();
        ElectionView {
            follows: is_voter && state.server_state != ServerState::Leader,
            vote: *state.vote_ref(),
            quorums,
            others,
        }
    })
    .await
}

/// Sends a pre-vote to all other voters and returns those that granted it.
async fn ask_all(
    transport: &Arc<dyn Transport>,
    standing: &ElectionView,
    own: u64,
    question: PreVote,
    within: Duration,
) -> BTreeSet<u64> {
    let mut asked = JoinSet::new();
    for peer in standing.others.values().cloned() {
        let transport = transport.clone();
        asked.spawn(async move { (peer.id.0, transport.canvass(&peer, question, within).await) });
    }
    let mut yes = BTreeSet::new();
    while let Some(answer) = asked.join_next().await {
        if let Ok((id, Ok(true))) = answer {
            yes.insert(id);
        }
        // Do not wait for the server whose silence is the reason for all this.
        if has_majority(&standing.quorums, own, &yes) {
            break;
        }
    }
    yes
}

fn has_majority(quorums: &[BTreeSet<u64>], own: u64, yes: &BTreeSet<u64>) -> bool {
    quorums.iter().all(|set| {
        let votes = set.iter().filter(|id| **id == own || yes.contains(id)).count();
        votes > set.len() / 2
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_of_each_set_is_needed() {
        let (one_two_three, three_four_five) = (BTreeSet::from([1, 2, 3]), BTreeSet::from([3, 4, 5]));
        let quorums = [one_two_three.clone()];
        assert!(!has_majority(&quorums, 1, &BTreeSet::new()));
        assert!(has_majority(&quorums, 1, &BTreeSet::from([3])));
        let joint = [one_two_three, three_four_five];
        assert!(!has_majority(&joint, 1, &BTreeSet::from([2, 4])));
        assert!(has_majority(&joint, 1, &BTreeSet::from([3, 4])));
    }
}
