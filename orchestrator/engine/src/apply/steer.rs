//! Passes on what an operator decides about a rollout, and what the leader decides from a service's load.

use proto_model::id::ServiceKey;

use super::{calls, canary, done, incidents, refusal, release, rollout, scaling, undo};
use crate::command::Steer;
use crate::model::LoadStep;
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

pub(super) fn by_operator(state: &mut State, key: &ServiceKey, how: Steer) -> Outcome {
    let Some((project, service)) = release::present(state, key).filter(|(_, s)| !s.removing) else {
        return Outcome::Rejected(Rejection::NoService(key.clone()));
    };
    if let Some(refusal) = refusal::unless_started(&service) {
        return refusal;
    }
    match how {
        Steer::Undo { to } => undo::service(state, &project, &service, to),
        Steer::Pause => rollout::pause_by_operator(state, &service),
        Steer::Resume => rollout::resume(state, &service),
        Steer::Promote { full } => canary::promote(state, &service, full),
        Steer::Abort => canary::abort(state, &service),
    }
}

pub(super) fn by_load(state: &mut State, steps: &[(ServiceKey, LoadStep)]) -> Outcome {
    for (key, step) in steps {
        let Some(service) = state.service(key).cloned() else { continue };
        match step {
            LoadStep::Errors(step) => incidents::step(state, key, step),
            LoadStep::Calls(known) => calls::store(state, key, known),
            _ if !service.is_active() => {}
            LoadStep::Scale { from, to, cause } => scaling::scale(state, &service, [*from, *to], cause),
            LoadStep::Limit(limit) => scaling::note_limit(state, &service, limit.as_ref()),
            LoadStep::Canary { round, step } => canary::step(state, &service, *round, step),
        }
    }
    done(state, true)
}
