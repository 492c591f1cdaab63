//! Deduplicates retried commands by remembering their outcomes by request id.

use imbl::OrdMap;
use proto::id::RequestId;
use proto::limits::{CLIENT_AHEAD_MAX_S, CLIENT_SESSIONS_KEPT, OUTCOMES_PER_SESSION_KEPT, RESENT_WITHIN_S};
use proto::revision::{Revision, Wall};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

use crate::outcome::Outcome;

/// Recent outcomes per client session, with LRU eviction of sessions.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
pub(super) struct Clients {
    sessions: OrdMap<u64, Arc<Session>>,
    by_use: OrdMap<(u64, u64), ()>,
    uses: u64,
    /// The latest start time of any evicted session. An unknown client that started by then may have been evicted.
    #[serde(default)]
    forgotten_until_s: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Session {
    used: u64,
    highest: u64,
    /// Sorted by sequence number.
    #[serde(with = "as_map")]
    outcomes: Vec<(u64, StoredOutcome)>,
}

/// An outcome that is cheap to clone, because a session is cloned on each of its requests.
#[derive(Debug, Clone, PartialEq)]
enum StoredOutcome {
    Done(Revision, bool),
    Other(Arc<Outcome>),
}

impl From<&Outcome> for StoredOutcome {
    fn from(outcome: &Outcome) -> StoredOutcome {
        match outcome {
            Outcome::Done { revision, changed } => StoredOutcome::Done(*revision, *changed),
            other => StoredOutcome::Other(Arc::new(other.clone())),
        }
    }
}

impl From<&StoredOutcome> for Outcome {
    fn from(kept: &StoredOutcome) -> Outcome {
        match kept {
            StoredOutcome::Done(revision, changed) => Outcome::Done { revision: *revision, changed: *changed },
            StoredOutcome::Other(outcome) => (**outcome).clone(),
        }
    }
}

/// Serializes the outcomes as a map keyed by sequence number.
mod as_map {
    use super::{Outcome, StoredOutcome};
    use serde::{Deserialize, Deserializer, Serializer};
    use std::collections::BTreeMap;

    pub(super) fn serialize<S: Serializer>(
        outcomes: &[(u64, StoredOutcome)],
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_map(outcomes.iter().map(|(number, kept)| (number, Outcome::from(kept))))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Vec<(u64, StoredOutcome)>, D::Error> {
        let outcomes = BTreeMap::<u64, Outcome>::deserialize(deserializer)?;
        Ok(outcomes.iter().map(|(number, outcome)| (*number, StoredOutcome::from(outcome))).collect())
    }
}

/// The result of looking up a request id.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum RequestLookup {
    /// It has not been seen.
    New,
    /// Already applied, with this outcome.
    Known(Box<Outcome>),
    /// Too old to tell whether it was applied.
    Forgotten,
    /// The client's start time is this many seconds in the future.
    Ahead(u64),
}

// === impl Session ===

impl Session {
    /// Binary search for a sequence number.
    fn at(&self, sequence: u64) -> Result<usize, usize> {
        self.outcomes.binary_search_by_key(&sequence, |(number, _)| *number)
    }

    fn keep(&mut self, sequence: u64, kept: StoredOutcome) {
        match self.at(sequence) {
            Ok(at) => self.outcomes[at].1 = kept,
            Err(at) => self.outcomes.insert(at, (sequence, kept)),
        }
        let surplus = self.outcomes.len().saturating_sub(OUTCOMES_PER_SESSION_KEPT);
        self.outcomes.drain(..surplus);
    }
}

// === impl Clients ===

impl Clients {
    /// Looks up a request. `now` is the leader's wall time for the command, or `None` in older State versions.
    pub(super) fn recall(&self, request: RequestId, now: Option<Wall>) -> RequestLookup {
        let ahead_s = now.map_or(0, |now| request.born_s().saturating_sub(now.0 / 1_000));
        match self.sessions.get(&request.client) {
            None if ahead_s > CLIENT_AHEAD_MAX_S => RequestLookup::Ahead(ahead_s),
            None if request.born_s() > self.forgotten_until_s(now) => RequestLookup::New,
            None => RequestLookup::Forgotten,
            Some(session) => match session.at(request.sequence) {
                Ok(at) => RequestLookup::Known(Box::new(Outcome::from(&session.outcomes[at].1))),
                Err(_) if request.sequence > session.highest.saturating_sub(OUTCOMES_PER_SESSION_KEPT as u64) => {
                    RequestLookup::New
                }
                Err(_) => RequestLookup::Forgotten,
            },
        }
    }

    /// The eviction cutoff. A cutoff in the future comes from a fast clock and would reject every new client, so it is
    /// replaced by the start of the retry window.
    fn forgotten_until_s(&self, now: Option<Wall>) -> u64 {
        match now.map(|now| now.0 / 1_000) {
            Some(now_s) if self.forgotten_until_s > now_s => now_s.saturating_sub(RESENT_WITHIN_S),
            _ => self.forgotten_until_s,
        }
    }

    pub(super) fn remember(&mut self, request: RequestId, outcome: &Outcome, now: Option<Wall>) {
        self.uses += 1;
        let mut session = match self.sessions.get(&request.client) {
            Some(known) => {
                self.by_use.remove(&(known.used, request.client));
                (**known).clone()
            }
            None => Session { used: 0, highest: 0, outcomes: Vec::new() },
        };
        session.used = self.uses;
        session.highest = session.highest.max(request.sequence);
        session.keep(request.sequence, StoredOutcome::from(outcome));
        self.by_use.insert((self.uses, request.client), ());
        self.sessions.insert(request.client, Arc::new(session));
        while self.sessions.len() > CLIENT_SESSIONS_KEPT {
            let Some(((used, client), ())) = self.by_use.get_min().cloned() else { break };
            self.by_use.remove(&(used, client));
            self.sessions.remove(&client);
            let born_s = RequestId { client, sequence: 0 }.born_s();
            // A client with a fast clock must not raise the cutoff, or all other new clients would be rejected.
            let is_ahead = now.is_some_and(|now| born_s > now.0 / 1_000);
            self.forgotten_until_s = self.forgotten_until_s(now).max(if is_ahead { 0 } else { born_s });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done(n: u64) -> Outcome {
        Outcome::Done { revision: Revision(n), changed: true }
    }

    const BORN: u64 = 1_000;
    const NOW: Option<Wall> = Some(Wall((BORN + 1) * 1_000));

    fn request(client: u64, sequence: u64) -> RequestId {
        RequestId { client: BORN << 32 | client, sequence }
    }

    #[test]
    fn a_resent_request_is_answered_with_its_first_outcome() {
        let mut clients = Clients::default();
        let first = request(7, 3);
        assert_eq!(clients.recall(first, NOW), RequestLookup::New);
        clients.remember(first, &done(5), NOW);
        assert_eq!(clients.recall(first, NOW), RequestLookup::Known(Box::new(done(5))));
        assert_eq!(clients.recall(request(7, 4), NOW), RequestLookup::New);
    }

    #[test]
    fn what_was_forgotten_is_never_new() {
        let mut clients = Clients::default();
        for sequence in 1..=100 {
            clients.remember(request(7, sequence), &done(sequence), NOW);
        }
        assert_eq!(clients.recall(request(7, 1), NOW), RequestLookup::Forgotten, "its outcome was dropped");
        for client in 100..100 + CLIENT_SESSIONS_KEPT as u64 {
            clients.remember(request(client, 1), &done(1), NOW);
        }
        assert_eq!(clients.sessions.len(), CLIENT_SESSIONS_KEPT);
        assert_eq!(clients.recall(request(7, 101), NOW), RequestLookup::Forgotten, "its session was dropped");
        let younger = RequestId { client: (BORN + 1) << 32 | 9, sequence: 1 };
        assert_eq!(clients.recall(younger, NOW), RequestLookup::New);
    }

    /// Adds enough clients started at `born_s` to evict all earlier ones.
    fn crowd(clients: &mut Clients, born_s: u64, now: Option<Wall>) {
        for client in 0..CLIENT_SESSIONS_KEPT as u64 {
            clients.remember(RequestId { client: born_s << 32 | client, sequence: 1 }, &done(1), now);
        }
    }

    #[test]
    fn a_client_whose_clock_is_ahead_harms_nobody() {
        const DAY_S: u64 = 86_400;
        let of = |born_s: u64| RequestId { client: born_s << 32 | 0xabc, sequence: 1 };
        let mut clients = Clients::default();
        assert_eq!(clients.recall(of(BORN + 1 + DAY_S), NOW), RequestLookup::Ahead(DAY_S));
        // Half an hour of clock skew is accepted, and the session is evicted like any other.
        assert_eq!(clients.recall(of(BORN + 1_800), NOW), RequestLookup::New);
        clients.remember(of(BORN + 1_800), &done(1), NOW);
        crowd(&mut clients, BORN, NOW);
        assert_eq!(clients.recall(of(BORN + 1), NOW), RequestLookup::New, "who comes now is new");
        assert_eq!(clients.forgotten_until_s, 0);
        crowd(&mut clients, BORN + 1, NOW);
        assert_eq!(
            clients.recall(of(BORN), NOW),
            RequestLookup::Forgotten,
            "whose clock is right is remembered as before"
        );
    }

    #[test]
    fn a_cluster_that_was_harmed_heals() {
        const TOMORROW_S: u64 = BORN + 86_400;
        let of = |born_s: u64| RequestId { client: born_s << 32 | 0xabc, sequence: 1 };
        // As an earlier version did it.
        let mut clients = Clients::default();
        clients.remember(of(TOMORROW_S), &done(1), None);
        crowd(&mut clients, BORN, None);
        assert_eq!(clients.recall(of(BORN + 1), None), RequestLookup::Forgotten);
        assert_eq!(clients.recall(of(BORN + 1), NOW), RequestLookup::New);
        assert_eq!(clients.recall(of(BORN - RESENT_WITHIN_S), NOW), RequestLookup::Forgotten, "it may be sent again");
        crowd(&mut clients, BORN + 1, NOW);
        assert_eq!(clients.forgotten_until_s, BORN, "what is written is right from then on");
    }
}
