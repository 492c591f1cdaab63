//! The outcomes of recent requests, by caller and request id.
//!
//! Only this table decides whether an id is new; no clock is used. A full table evicts a session of the caller that
//! has most, so a flood of ids pushes out only its own.

use imbl::{OrdMap, OrdSet};
use proto_model::digest::hash_u64;
use proto_model::id::RequestId;
use proto_model::limits::{CLIENT_SESSIONS_KEPT, EVICTED_SESSIONS_KEPT, OUTCOMES_PER_SESSION_KEPT};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::sync::Arc;

use crate::model::Queue;
use crate::outcome::{Outcome, Rejection};

/// Among callers with at most so many sessions, the oldest session is evicted, whoever has it.
const FAIR_SHARE: usize = 100;

/// A request id, with hashes of who sent it and of what it asks for.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Request {
    pub(super) id: RequestId,
    caller: u64,
    /// Of caller and client together.
    session: u64,
    content: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub(super) struct Requests {
    sessions: OrdMap<u64, Arc<Session>>,
    /// Each caller's sessions as (last use, session).
    by_caller: OrdMap<u64, OrdSet<(u64, u64)>>,
    uses: u64,
    /// The highest sequence number of each evicted session.
    evicted: OrdMap<u64, u64>,
    /// The entries of `evicted`, oldest first.
    evictions: Queue<(u64, u64)>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct Session {
    used: u64,
    /// The highest sequence number whose outcome was dropped.
    dropped: Option<u64>,
    /// (sequence number, content, outcome), sorted.
    outcomes: Vec<(u64, u64, Arc<Outcome>)>,
}

// === impl Request ===

impl Request {
    /// `content` is a hash of what the caller asks for.
    pub(crate) fn of(who: &str, id: RequestId, content: u64) -> Request {
        Request { id, caller: hash_u64(&who), session: hash_u64(&(who, id.client)), content }
    }
}

// === impl Requests ===

impl Requests {
    /// The answer to a request that must not be executed; `None` if it is new.
    pub(super) fn recall(&self, request: Request) -> Option<Outcome> {
        let sequence = request.id.sequence;
        let dropped = match self.sessions.get(&request.session) {
            Some(session) => match session.outcomes.iter().find(|(number, ..)| *number == sequence) {
                Some((_, content, outcome)) if *content == request.content => return Some((**outcome).clone()),
                Some(_) => return Some(Outcome::Rejected(Rejection::RequestIdReused)),
                None => session.dropped,
            },
            None => self.evicted.get(&request.session).copied(),
        };
        (Some(sequence) <= dropped).then_some(Outcome::Rejected(Rejection::Forgotten))
    }

    pub(super) fn remember(&mut self, request: Request, outcome: &Outcome) {
        let fresh = || Arc::new(Session { dropped: self.evicted.get(&request.session).copied(), ..Session::default() });
        let session = Arc::make_mut(self.sessions.entry(request.session).or_insert_with(fresh));
        let at = session.outcomes.partition_point(|(number, ..)| *number < request.id.sequence);
        session.outcomes.insert(at, (request.id.sequence, request.content, Arc::new(outcome.clone())));
        if session.outcomes.len() > OUTCOMES_PER_SESSION_KEPT {
            session.dropped = Some(session.outcomes.remove(0).0);
        }
        self.uses += 1;
        let own = self.by_caller.entry(request.caller).or_default();
        own.remove(&(session.used, request.session));
        own.insert((self.uses, request.session));
        session.used = self.uses;
        if self.sessions.len() > CLIENT_SESSIONS_KEPT {
            self.evict();
        }
    }

    fn evict(&mut self) -> Option<()> {
        let (&caller, _) =
            self.by_caller.iter().max_by_key(|(_, own)| (own.len().max(FAIR_SHARE), Reverse(own.get_min())))?;
        let own = self.by_caller.get_mut(&caller)?;
        let (_, session) = own.remove_min()?;
        if own.is_empty() {
            self.by_caller.remove(&caller);
        }
        let highest = self.sessions.remove(&session)?.outcomes.last()?.0;
        self.evicted.insert(session, highest);
        self.evictions.push_back((session, highest));
        if self.evictions.len() > EVICTED_SESSIONS_KEPT {
            let (oldest, highest) = self.evictions.pop_front()?;
            // A session that came back and was evicted again has a later entry.
            if self.evicted.get(&oldest) == Some(&highest) {
                self.evicted.remove(&oldest);
            }
        }
        Some(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub const DONE: Outcome = Outcome::Done { revision: proto_model::revision::Revision(5), changed: true };
    pub const FORGOTTEN: Option<Outcome> = Some(Outcome::Rejected(Rejection::Forgotten));

    pub(in crate::state) fn request(who: &str, client: u64, sequence: u64) -> Request {
        Request::of(who, RequestId { client, sequence }, 1)
    }

    fn flood(requests: &mut Requests, who: &str, count: usize) {
        (0..count as u64).for_each(|n| requests.remember(request(who, u64::MAX - n, 1), &DONE));
    }

    #[test]
    fn a_flood_is_bounded_and_evicts_only_its_own() {
        let mut requests = Requests::default();
        requests.remember(request("ada", 7, 1), &DONE);
        flood(&mut requests, "bob", CLIENT_SESSIONS_KEPT + EVICTED_SESSIONS_KEPT + 10);
        assert_eq!((requests.sessions.len(), requests.evicted.len()), (CLIENT_SESSIONS_KEPT, EVICTED_SESSIONS_KEPT));
        assert_eq!(requests.recall(request("ada", 7, 1)), Some(DONE));
        assert_eq!(requests.recall(request("bob", 7, 1)), None);
    }

    #[test]
    fn what_was_forgotten_is_refused_and_its_client_goes_on() {
        let mut requests = Requests::default();
        (0..=100).for_each(|sequence| requests.remember(request("ada", 7, sequence), &DONE));
        assert_eq!(requests.recall(request("ada", 7, 36)), FORGOTTEN);
        assert_eq!(requests.recall(request("ada", 7, 37)), Some(DONE));
        flood(&mut requests, "ada", CLIENT_SESSIONS_KEPT);
        assert_eq!(requests.recall(request("ada", 7, 100)), FORGOTTEN);
        assert_eq!(requests.recall(request("ada", 7, 101)), None);
        requests.remember(request("ada", 7, 101), &DONE);
        assert_eq!(requests.recall(request("ada", 7, 100)), FORGOTTEN);
    }
}
