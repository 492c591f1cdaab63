//! Stores what the leader has found out about a service's calls, and changes the settings for counting and egress.

use proto_model::egress::EXCEPTIONS_MAX;
use proto_model::id::ServiceKey;
use std::sync::Arc;

use super::done;
use crate::model::calls::{KnownCalls, NetworkChange, NetworkSettings};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

pub(super) fn store(state: &mut State, key: &ServiceKey, calls: &KnownCalls) {
    match *calls == KnownCalls::default() {
        true => state.alerts.calls.remove(key),
        false => state.alerts.calls.insert(key.clone(), Arc::new(calls.clone())),
    };
}

pub(super) fn configure(state: &mut State, change: &NetworkChange) -> Outcome {
    let (old, refusal) = (&*state.network_settings, |why| Outcome::Rejected(Rejection::WrongState(why)));
    // A wider range may still allow it, so success would be a false comfort.
    if let Some(unknown) = change.disallow.difference(&old.exceptions).next() {
        return refusal(format!("{unknown} is not among the exceptions; `ctl cluster settings` lists them"));
    }
    let new = NetworkSettings {
        ignores_calls: change.count_calls.map_or(old.ignores_calls, |counts| !counts),
        restrict_egress: change.restrict_egress.or(old.restrict_egress),
        exceptions: old.exceptions.difference(&change.disallow).chain(&change.allow).copied().collect(),
    };
    if new.exceptions.len() > EXCEPTIONS_MAX {
        return refusal(format!("at most {EXCEPTIONS_MAX} exceptions are allowed; combine some into a range"));
    }
    let changed = new != *old;
    state.network_settings = Arc::new(new);
    done(state, changed)
}

/// The detail of an audit record.
pub(super) fn describe(change: &NetworkChange) -> String {
    let switches = [("count-calls", change.count_calls), ("restrict-egress", change.restrict_egress)];
    let switches = switches.into_iter().filter_map(|(name, value)| Some(format!("{name} {}", value?)));
    let allowed = change.allow.iter().map(|one| format!("allow-egress {one}"));
    let all = switches.chain(allowed).chain(change.disallow.iter().map(|one| format!("disallow-egress {one}")));
    proto_model::chain::shorten(&Vec::from_iter(all).join(", "), 400).to_string()
}
