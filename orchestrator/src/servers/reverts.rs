//! Names a server whose log was reverted, also if the leader has changed meanwhile.
//!
//! A server syncs an entry before it applies it, and never drops a committed one. So a process that starts with a shorter
//! log than an earlier one had applied has lost entries. Each server remembers that of all others, since any may lead
//! next. The leader also has what its followers have acknowledged (`RaftHandle::take_reverted`), which is more recent.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::id::ServerId;
use proto::v1::LogExtent;
use tokio::time::Instant;

use crate::engine::Command;
use crate::raft::RaftHandle;

/// Both kinds of evidence of one revert arrive within this time.
const SAME_REVERT_WITHIN: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct Reverts {
    heard: BTreeMap<ServerId, LogExtent>,
    /// When each was last found, and whether that waits for a leader.
    found: BTreeMap<ServerId, (Instant, bool)>,
}

impl Reverts {
    /// A server's answers must come in the order in which it gave them.
    pub(super) fn hear(&mut self, log: LogExtent) {
        let earlier = self.heard.insert(ServerId(log.server), log);
        if earlier.is_some_and(|earlier| earlier.instance != log.instance && log.at_start < earlier.applied) {
            self.note(ServerId(log.server));
        }
    }

    fn note(&mut self, id: ServerId) {
        if self.found.get(&id).is_none_or(|(at, _)| at.elapsed() > SAME_REVERT_WITHIN) {
            self.found.insert(id, (Instant::now(), true));
        }
    }

    /// On a follower, the revert is only in the log file.
    pub(super) async fn record(&mut self, raft: &RaftHandle) {
        raft.take_reverted().into_iter().for_each(|id| self.note(id));
        let metrics = raft.metrics();
        let is_member = |id: &ServerId| metrics.members.iter().any(|peer| peer.id == *id);
        self.heard.retain(|id, _| is_member(id));
        self.found.retain(|id, _| is_member(id));
        for (&id, (_, waits)) in self.found.iter_mut().filter(|(_, (_, waits))| *waits && metrics.leader.is_some()) {
            *waits = false;
            let is_recorded = raft.propose(None, Command::NoteServerRevert { id }).await.is_ok();
            tracing::warn!(
                server = %id, is_recorded,
                "another server has lost changes that it had stored, and gets them again. Unless its host was restored \
                 from a snapshot, check its disk"
            );
        }
    }
}

/// What this process tells the others.
pub(super) fn own_log(raft: &RaftHandle, instance: u64) -> LogExtent {
    let applied = raft.metrics().applied.unwrap_or(0);
    LogExtent { server: raft.id().0, instance, at_start: raft.last_at_start(), applied }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_process_that_lacks_an_applied_entry_was_reverted() {
        let mut reverts = Reverts::default();
        for (instance, at_start, applied, is_reverted) in
            [(1, 0, 5, false), (1, 0, 9, false), (2, 9, 4, false), (2, 9, 12, false), (3, 11, 14, true)]
        {
            reverts.hear(LogExtent { server: 2, instance, at_start, applied });
            assert_eq!(reverts.found.contains_key(&ServerId(2)), is_reverted, "{instance} {applied}");
        }
    }
}
