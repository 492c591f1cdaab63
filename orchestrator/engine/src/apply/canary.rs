//! Moves a canary update on: by the leader's verdicts, and by `ctl rollout promote` and `abort`.

use proto_model::command;
use proto_model::id::{ServiceKey, Slot};
use proto_model::revision::Revision;
use std::sync::Arc;

use super::{done, rollout};
use crate::model::{Canary, CanaryPhase, CanaryStep, EventKind, Rollout, Service};
use crate::outcome::Outcome;
use crate::reason::Reason;
use crate::state::State;

/// A paused canary can still be rejected, but does not advance.
pub(super) fn step(state: &mut State, service: &Service, round: Revision, step: &CanaryStep) {
    let Some(mut canary) = service.open_canary().filter(|canary| canary.round == round).cloned() else { return };
    let (key, runs) = (&service.key, service.rollout.as_ref().is_some_and(Rollout::is_running));
    match (step, canary.phase) {
        (CanaryStep::Begin { baseline }, CanaryPhase::Starting) if runs => {
            (canary.phase, canary.percent) = (CanaryPhase::Observing, canary.step_percent());
            canary.round = state.revision;
            if baseline.total > 0 {
                canary.baseline = baseline.clone();
            }
            state.record(key, EventKind::CanaryStep, format!("{} begins", canary.title()));
            put(state, key, canary);
        }
        (CanaryStep::Pass { result, baseline }, CanaryPhase::Observing) if runs => {
            canary.baseline = baseline.clone();
            note_result(state, key, &mut canary, EventKind::CanaryPassed, result);
            if canary.spec.manual && canary.percent < 100 {
                put(state, key, Canary { phase: CanaryPhase::AwaitsPromotion, ..canary });
            } else {
                advance(state, key, canary, false);
            }
        }
        (
            CanaryStep::Reject { cause },
            CanaryPhase::Starting | CanaryPhase::Observing | CanaryPhase::AwaitsPromotion,
        ) => {
            reject(state, service, canary, cause);
        }
        _ => {}
    }
}

pub(super) fn promote(state: &mut State, service: &Service, full: bool) -> Outcome {
    let key = &service.key;
    let Some(mut canary) = service.open_canary().cloned() else {
        return rollout::refused(key, "no canary or blue-green update is in progress");
    };
    if !service.rollout.as_ref().is_some_and(Rollout::is_running) {
        return rollout::refused(
            key,
            format!("the update is paused; run `{}` first", command!("ctl rollout resume {}", key)),
        );
    } else if canary.phase == CanaryPhase::Starting && !full {
        return rollout::refused(
            key,
            format!("{} has not begun, because its new tasks are not ready; try again when they are", canary.title()),
        );
    } else if canary.phase != CanaryPhase::AwaitsPromotion {
        note_result(state, key, &mut canary, EventKind::CanaryPassed, "was ended early by an operator");
    }
    advance(state, key, canary, full);
    done(state, true)
}

pub(super) fn abort(state: &mut State, service: &Service) -> Outcome {
    let key = &service.key;
    let Some(canary) = service.open_canary().cloned() else {
        let problem = format!("no canary step is in progress; see `{}`", command!("ctl rollout status {}", key));
        return rollout::refused(key, problem);
    };
    let before = state.project(&key.project).map_or(0, |project| project.release);
    reject(state, service, canary, "was aborted by an operator");
    // The operator needs no alert about it.
    super::alerts::accept_rollbacks(state, &key.project, before);
    done(state, true)
}

fn advance(state: &mut State, key: &ServiceKey, canary: Canary, full: bool) {
    let step = canary.step + 1;
    if full || step as usize >= canary.spec.steps.len() {
        state.record(key, EventKind::CanaryPromoted, "the new version replaces the old version".to_owned());
        put(state, key, Canary { phase: CanaryPhase::Promoted, ..canary });
    } else {
        put(state, key, Canary { phase: CanaryPhase::Starting, step, ..canary });
    }
}

/// The traffic returns to the old version in this same command, even if the rollback has to pause.
fn reject(state: &mut State, service: &Service, mut canary: Canary, cause: &str) {
    let key = &service.key;
    let cause = format!("canary {}", note_result(state, key, &mut canary, EventKind::CanaryRejected, cause));
    put(state, key, Canary { phase: CanaryPhase::Rejected, percent: 0, ..canary });
    // Neither can be refused: an open canary has a service, and a release to go back to.
    let _ = rollout::fail_slot(state, key, Slot(1), None, &cause);
    let _ = rollout::roll_back(state, key, &Reason::NewTaskFailed);
}

fn note_result(state: &mut State, key: &ServiceKey, canary: &mut Canary, kind: EventKind, result: &str) -> String {
    let line = format!("{} {result}", canary.title());
    state.record(key, kind, line.clone());
    if canary.phase != CanaryPhase::Rejected {
        canary.results.push(line.clone());
    }
    line
}

fn put(state: &mut State, key: &ServiceKey, canary: Canary) {
    let _ = rollout::edit(state, key, |rollout| rollout.canary = Some(Arc::new(canary)));
}
