//! Deduplicates retried commands. Holds the table of State 9, whose logs must replay as they did; `requests` succeeds it.

use imbl::OrdMap;
use proto_model::id::RequestId;
use proto_model::limits::{CLIENT_SESSIONS_KEPT, OUTCOMES_PER_SESSION_KEPT};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::requests::{Request, Requests};
use crate::model::is_default;
use crate::outcome::{Outcome, Rejection};

/// Recent outcomes per client session, with LRU eviction of sessions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
pub(crate) struct Clients {
    sessions: OrdMap<u64, Arc<Session>>,
    by_use: OrdMap<(u64, u64), ()>,
    uses: u64,
    /// The latest start time of any evicted session. An unknown client that started by then may have been evicted.
    #[serde(default)]
    forgotten_until_s: u64,
    /// From State 10 on only this is written. The fields above still answer retries that span the upgrade.
    #[serde(default, skip_serializing_if = "is_default")]
    requests: Requests,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
struct Session {
    used: u64,
    highest: u64,
    outcomes: BTreeMap<u64, Arc<Outcome>>,
}

// === impl Clients ===

impl Clients {
    /// The answer to a request that must not be executed; `None` if it is new.
    pub(crate) fn recall(&self, request: Request, by_caller: bool) -> Option<Outcome> {
        let RequestId { client, sequence } = request.id;
        let is_forgotten = match self.sessions.get(&client) {
            Some(session) if let Some(outcome) = session.outcomes.get(&sequence) => return Some((**outcome).clone()),
            Some(session) => sequence <= session.highest.saturating_sub(OUTCOMES_PER_SESSION_KEPT as u64),
            None => !by_caller && request.id.born_s() <= self.forgotten_until_s,
        };
        if is_forgotten { Some(Outcome::Rejected(Rejection::Forgotten)) } else { self.requests.recall(request) }
    }

    pub(crate) fn remember(&mut self, request: Request, outcome: &Outcome, by_caller: bool) {
        if by_caller {
            return self.requests.remember(request, outcome);
        }
        let RequestId { client, sequence } = request.id;
        self.uses += 1;
        let session = Arc::make_mut(self.sessions.entry(client).or_default());
        self.by_use.remove(&(session.used, client));
        self.by_use.insert((self.uses, client), ());
        session.used = self.uses;
        session.highest = session.highest.max(sequence);
        session.outcomes.insert(sequence, Arc::new(outcome.clone()));
        if session.outcomes.len() > OUTCOMES_PER_SESSION_KEPT {
            session.outcomes.pop_first();
        }
        while self.sessions.len() > CLIENT_SESSIONS_KEPT {
            let Some(((used, client), ())) = self.by_use.get_min().cloned() else { break };
            self.by_use.remove(&(used, client));
            self.sessions.remove(&client);
            self.forgotten_until_s = self.forgotten_until_s.max(RequestId { client, sequence: 0 }.born_s());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::requests::tests::{DONE, FORGOTTEN, request};
    use super::*;

    #[test]
    fn the_upgrade_keeps_outcomes_and_heals_a_cluster_that_refused_everybody() {
        let born = |second: u64, random: u64| request("local", second << 32 | random, 1);
        let mut clients = Clients::default();
        clients.remember(born(9_000, 0), &DONE, false);
        (0..CLIENT_SESSIONS_KEPT as u64).for_each(|random| clients.remember(born(1_000, random), &DONE, false));
        assert_eq!(clients.recall(born(1_001, 0), false), FORGOTTEN);
        assert_eq!(clients.recall(born(1_001, 0), true), None);
        assert_eq!(clients.recall(born(1_000, 5), true), Some(DONE));
    }
}
