//! Notices a follower that has lost log entries which it had acknowledged, as after a restore of its disk.
//!
//! A follower syncs entries before it acknowledges them, and only a later leader can make it drop one. So it never
//! refuses a leader at an index that it has confirmed to that same leader. Updated by `network`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::raft::AppendEntriesResponse;
use proto::id::ServerId;
use proto::sync::Mutex;

use super::type_config::{LogId, Vote};

/// Clones share the value, so it outlives openraft's clients, which a change of members replaces.
#[derive(Debug, Clone, Default)]
pub(super) struct RevertedLogs(Arc<Mutex<Inner>>);

#[derive(Debug, Default)]
struct Inner {
    /// The leadership that `acknowledged` belongs to.
    vote: Vote,
    acknowledged: BTreeMap<ServerId, u64>,
    reverted: BTreeSet<ServerId>,
}

/// What an AppendEntries said.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sent {
    pub(super) vote: Vote,
    pub(super) previous: Option<LogId>,
    pub(super) last: Option<LogId>,
}

impl RevertedLogs {
    pub(super) fn hear(&self, id: ServerId, sent: Sent, answer: &AppendEntriesResponse<u64>) {
        let mut inner = self.0.lock();
        if sent.vote < inner.vote {
            return;
        }
        if std::mem::replace(&mut inner.vote, sent.vote) != sent.vote {
            inner.acknowledged.clear();
        }
        let known = inner.acknowledged.get(&id).copied();
        let reached = match answer {
            AppendEntriesResponse::Success => sent.last.or(sent.previous),
            AppendEntriesResponse::PartialSuccess(reached) => *reached,
            AppendEntriesResponse::Conflict if sent.previous.is_some_and(|lacked| Some(lacked.index) <= known) => {
                inner.acknowledged.remove(&id);
                inner.reverted.insert(id);
                None
            }
            AppendEntriesResponse::Conflict | AppendEntriesResponse::HigherVote(_) => None,
        };
        if let Some(reached) = reached.filter(|reached| Some(reached.index) > known) {
            inner.acknowledged.insert(id, reached.index);
        }
    }

    pub(super) fn take(&self) -> BTreeSet<ServerId> {
        std::mem::take(&mut self.0.lock().reverted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use AppendEntriesResponse::{Conflict, PartialSuccess, Success};

    #[test]
    fn only_a_refusal_of_what_the_same_leader_has_heard_counts_and_only_once() {
        let logs = RevertedLogs::default();
        let at = |index| Some(LogId::new(openraft::CommittedLeaderId::new(1, 1), index));
        // The term, the previous and the last index, the answer, and whether it shows a revert.
        for (step, (term, previous, last, answer, is_reverted)) in [
            (1, 9, 9, Conflict, false),
            (1, 4, 9, PartialSuccess(at(6)), false),
            (1, 7, 9, Conflict, false),
            (1, 6, 9, Success, false),
            (1, 3, 3, Success, false),
            (1, 9, 9, Conflict, true),
            (1, 5, 9, Conflict, false),
            (1, 2, 9, Success, false),
            (2, 9, 9, Conflict, false),
            (1, 2, 9, Success, false),
            (2, 8, 9, Conflict, false),
        ]
        .into_iter()
        .enumerate()
        {
            let sent = Sent { vote: Vote::new_committed(term, 1), previous: at(previous), last: at(last) };
            logs.hear(ServerId(2), sent, &answer);
            assert_eq!(logs.take().contains(&ServerId(2)), is_reverted, "step {step}");
        }
    }
}
