//! Automatic Raft membership: a task on the leader that keeps an odd number of voters.
//!
//! # Guarantees
//! Makes one change at a time, and never one that would leave fewer reachable voters than a quorum.
//!
//! # Caveats
//! Adds only servers that are already enrolled in State. `rules` chooses each change; this module carries it out.

pub mod rules;

use proto::id::ServerId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tokio_util::sync::CancellationToken;

use crate::engine::State;
use crate::raft::{Follower, RaftError, RaftHandle};
use rules::{Member, MembershipStep, View};

/// Interval between membership checks.
const LOOK: Duration = Duration::from_millis(500);
/// A follower that responded within this time counts as reachable.
pub const ANSWERED_WITHIN: Duration = Duration::from_secs(2);
/// A follower that lags by at most this many entries counts as caught up.
pub const BEHIND_MAX: u64 = 500;

/// The members as their leader sees them.
pub fn view(raft: &RaftHandle, state: &State) -> View {
    view_within(raft, state, ANSWERED_WITHIN)
}

/// Like `view`, with a custom timeout after which a follower counts as unreachable.
pub fn view_within(raft: &RaftHandle, state: &State, within: Duration) -> View {
    let led = led_for(raft);
    let member = |follower: Follower| Member {
        id: follower.peer.id,
        votes: follower.votes,
        known: state.server(follower.peer.id).is_some(),
        silent: rules::silence(follower.silence, led, within),
        is_behind: follower.behind.is_none_or(|entries| entries > BEHIND_MAX),
    };
    let own = raft.id();
    let metrics = raft.metrics();
    let me = Member {
        id: own,
        votes: metrics.voters.contains(&own),
        known: state.server(own).is_some(),
        silent: None,
        is_behind: false,
    };
    let members = std::iter::once(me).chain(raft.followers().into_iter().map(member)).collect();
    View { own, members, unfinished: raft.unfinished_change() }
}

/// For how long this server has led.
fn led_for(raft: &RaftHandle) -> Duration {
    let began = raft.leadership().borrow().leading().map(|term| term.since);
    let led_ms = raft.now().zip(began).map_or(0, |(now, began)| now.0.saturating_sub(began.0));
    Duration::from_millis(led_ms)
}

/// Reconciles Raft membership whenever this server is the leader, until stopped.
pub async fn keep(raft: RaftHandle, stop: CancellationToken) {
    let mut ticks = interval(LOOK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut led_since, mut states) = (None, raft.state());
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = ticks.tick() => {}
        }
        if raft.leadership().borrow().leading().is_none() {
            led_since = None;
            continue;
        }
        // A new leader must first give its followers time to respond.
        let since = *led_since.get_or_insert_with(Instant::now);
        let state = states.borrow_and_update().clone();
        if state.servers().next().is_none() || since.elapsed() < ANSWERED_WITHIN {
            continue;
        }
        if let Err(error) = step(&raft, &state).await {
            tracing::warn!(%error, "cannot update the cluster's list of servers; retrying");
        } else if state.servers().all(|server| server.info.id == raft.id()) && raft.metrics().members.len() == 1 {
            // Only a change of State can give a single server anything to do.
            drop(state);
            stop.run_until_cancelled(states.changed()).await;
        }
    }
}

async fn step(raft: &RaftHandle, state: &State) -> Result<(), RaftError> {
    if admit_one(raft, state).await? {
        return Ok(());
    }
    match rules::next(&view(raft, state)) {
        None => Ok(()),
        Some(MembershipStep::Voters(voters)) => {
            tracing::info!(voters = %shown(&voters), "changing the set of voting servers");
            raft.set_voters(voters).await
        }
        Some(MembershipStep::Drop(id)) => {
            tracing::info!(server = %id, "no longer replicating the cluster state to a removed server");
            raft.drop_learner(id).await
        }
    }
}

/// Adds one server from State as a learner, or updates its address. Returns true if anything changed.
async fn admit_one(raft: &RaftHandle, state: &State) -> Result<bool, RaftError> {
    let members = raft.metrics().members;
    for server in state.servers().filter(|server| !server.info.peers.is_empty()) {
        let info = &server.info;
        let is_right = members.iter().any(|peer| peer.id == info.id && peer.address == info.peers);
        if !is_right {
            tracing::info!(
                server = %info.id, address = info.peers,
                "replicating the cluster state to a server that is new or has a new address"
            );
            raft.admit(info.id, &info.peers).await?;
            return Ok(true);
        }
    }
    Ok(false)
}

fn shown(voters: &BTreeSet<ServerId>) -> String {
    voters.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
