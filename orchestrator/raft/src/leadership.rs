//! Publishes whether this server is the leader, and provides cluster time while it is.
//!
//! Leadership is announced only after an entry of the current term has been applied; until then State may lack
//! acknowledged writes. Other modules watch it through `RaftHandle::leadership`.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use orchestrator_engine::State;
use proto::id::ServerId;
use proto::revision::{Revision, Time};
use tokio::sync::watch;

use super::clock::Clock;
use super::peer::Peer;
use super::quorum::QuorumContact;
use super::type_config::{Batch, Raft};

/// Who leads, as far as this server knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Leadership {
    /// This server is the leader, and its State includes every acknowledged write.
    Leading(RaftTerm),
    /// Another server is the leader, or none is known.
    Following { leader: Option<Peer> },
}

impl Leadership {
    /// The term, if this server leads.
    pub fn leading(&self) -> Option<&RaftTerm> {
        match self {
            Leadership::Leading(term) => Some(term),
            Leadership::Following { .. } => None,
        }
    }

    /// The leader, if it is another server.
    pub fn leader(&self) -> Option<&Peer> {
        match self {
            Leadership::Leading(_) => None,
            Leadership::Following { leader } => leader.as_ref(),
        }
    }
}

/// A term in which this server is the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftTerm {
    pub term: u64,
    /// Cluster time when this server became the leader.
    pub since: Time,
    /// Random. Unlike the term's number, it does not repeat if the servers go back to a snapshot.
    pub id: u64,
    /// This process has neither led nor followed before, so its State comes from disks that may have gone back.
    pub is_cold: bool,
    began_ms: u64,
}

impl RaftTerm {
    /// Starts the term's clock at cluster time `since`.
    pub fn begin(term: u64, since: Time, clock: &dyn Clock) -> RaftTerm {
        let id = getrandom::u64().unwrap_or(clock.wall().0);
        RaftTerm { term, since, id, is_cold: false, began_ms: clock.monotonic_ms() }
    }

    /// Cluster time now: `since`, plus our monotonic time from then on.
    pub fn now(&self, clock: &dyn Clock) -> Time {
        self.since.after_ms(clock.monotonic_ms().saturating_sub(self.began_ms))
    }
}

/// So much of the time without a leader counts as cluster time: an ordinary election then delays no deadline, and a
/// long outage expires none.
const ELECTION_COUNTS_MS: u64 = 2_000;
/// Delay before retrying the barrier write, which fails only while leadership is being lost.
const RETRY: Duration = Duration::from_millis(20);

/// This server's role according to openraft's metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
enum RaftView {
    Leader { term: u64 },
    Follower { leader: Option<Peer> },
}

fn look(metrics: &openraft::RaftMetrics<u64, openraft::BasicNode>) -> RaftView {
    let is_cut_off = QuorumContact::of(metrics) == QuorumContact::Lost;
    if metrics.state == ServerState::Leader && metrics.running_state.is_ok() && !is_cut_off {
        return RaftView::Leader { term: metrics.current_term };
    }
    // A deposed leader's metrics still name it as the leader until it hears from the new one.
    let other = metrics.current_leader.filter(|id| *id != metrics.id);
    let node = |id: u64| metrics.membership_config.membership().get_node(&id).cloned();
    let leader = other.map(|id| Peer { id: ServerId(id), address: node(id).map(|n| n.addr).unwrap_or_default() });
    RaftView::Follower { leader }
}

/// A follower's newest revision, and the monotonic time at which it first saw it.
#[derive(Debug, Default)]
struct LastEntry(Option<(Revision, u64)>);

impl LastEntry {
    fn observe(&mut self, state: &State, now_ms: u64) {
        self.0.take_if(|(revision, _)| *revision != state.revision());
        self.0.get_or_insert((state.revision(), now_ms));
    }

    /// Where a new leader's clock begins. The entry was stamped before it was seen here, so cluster time never runs
    /// faster than real time: fences rely on that.
    fn cluster_time(&self, state: &State, now_ms: u64) -> Time {
        let seen = self.0.filter(|(revision, _)| *revision == state.revision());
        state.clock().after_ms(seen.map_or(0, |(_, at)| now_ms.saturating_sub(at).min(ELECTION_COUNTS_MS)))
    }
}

/// Publishes leadership changes from openraft's metrics until openraft stops.
pub(super) async fn follow(
    raft: Raft,
    state: watch::Receiver<Arc<State>>,
    clock: Arc<dyn Clock>,
    leadership: watch::Sender<Leadership>,
) {
    let (mut metrics, mut last_entry) = (raft.metrics(), LastEntry::default());
    let (mut is_cold, mut first_index) = (true, None);
    loop {
        let seen = look(&metrics.borrow_and_update());
        match &seen {
            RaftView::Leader { term } if leadership.borrow().leading().is_some_and(|t| t.term == *term) => {}
            RaftView::Leader { term } => {
                announce(&leadership, Leadership::Following { leader: None });
                if passes_barrier(&raft, &seen).await {
                    let since = last_entry.cluster_time(&state.borrow(), clock.monotonic_ms());
                    let is_cold = std::mem::take(&mut is_cold);
                    let term = RaftTerm { is_cold, ..RaftTerm::begin(*term, since, &*clock) };
                    announce(&leadership, Leadership::Leading(term));
                } else {
                    tokio::time::sleep(RETRY).await;
                }
                // The metrics may have changed during the barrier write, so read them again.
                metrics.mark_changed();
            }
            RaftView::Follower { leader } => {
                if leader.is_some() {
                    last_entry.observe(&state.borrow(), clock.monotonic_ms());
                    // A server that has just started names the leader of its last vote. Only an entry proves it alive.
                    let index = metrics.borrow().last_log_index;
                    first_index = first_index.or(index);
                    is_cold &= index == first_index;
                }
                announce(&leadership, Leadership::Following { leader: leader.clone() });
            }
        }
        let has_stopped = metrics.borrow().running_state.is_err();
        if has_stopped || metrics.changed().await.is_err() {
            announce(&leadership, Leadership::Following { leader: None });
            return;
        }
    }
}

/// Writes an empty entry. Returns true if it was applied and this server still leads in the same term.
async fn passes_barrier(raft: &Raft, seen: &RaftView) -> bool {
    let mut metrics = raft.metrics();
    let written = tokio::select! {
        written = raft.client_write(Batch::barrier()) => written.is_ok(),
        _ = metrics.wait_for(|now| look(now) != *seen) => false,
    };
    written && look(&metrics.borrow()) == *seen
}

fn announce(leadership: &watch::Sender<Leadership>, new: Leadership) {
    leadership.send_if_modified(|current| {
        let is_news = *current != new;
        if is_news {
            tracing::info!(?new, "leadership");
            *current = new;
        }
        is_news
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_since_the_newest_entry_counts_and_not_all_of_an_outage() {
        let (state, mut last) = (State::empty(), LastEntry(Some((Revision(7), 0))));
        assert_eq!(last.cluster_time(&state, 900), Time(0), "it has not seen this revision as a follower");
        last.observe(&state, 1_000);
        last.observe(&state, 1_500);
        assert_eq!(last.cluster_time(&state, 1_900), Time(900));
        assert_eq!(last.cluster_time(&state, 60_000), Time(ELECTION_COUNTS_MS));
    }
}
