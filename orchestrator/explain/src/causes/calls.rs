//! Finds the calls of a service that fail.
//!
//! A callee that is down is found as an outage or a dependency, since State counts callees as dependencies.

use proto_model::revision::Time;
use proto_model::service_calls::CalleeKind;

use super::{Cause, Evidence, Kind, has_failing_tasks};
use orchestrator_engine::model::calls::{CallProblem, FailingCall};
use orchestrator_engine::model::{Incident, Service};
use orchestrator_engine::outages::{failure_times, time_of};
use orchestrator_engine::state::State;

/// How far apart a call's first failure and the start of a trouble may be noticed.
const TOGETHER_MS: u64 = 60_000;

/// Puts a destination outside the project first, if it had answered the same configuration until the trouble began at
/// `at`. A release cannot take that down. A call that has never worked leaves the release guilty.
pub(super) fn before_release(state: &State, service: &Service, at: Time, mut causes: Vec<Cause>) -> Vec<Cause> {
    let is_lost = |call: &&FailingCall| {
        call.has_worked
            && call.destination.kind != CalleeKind::Service
            && !matches!(call.problem, CallProblem::Blocked(_))
            && call.since.0.abs_diff(at.0) <= TOGETHER_MS
    };
    if let Some(call) = state.failing_calls(service).find(is_lost) {
        let place = causes.iter().position(|cause| cause.outage().is_none()).unwrap_or(causes.len());
        causes[place..].iter_mut().for_each(|release| release.evidence = Evidence::Coincidence);
        causes.insert(place, Cause { kind: Kind::LostCall(call.clone()), evidence: Evidence::Likely });
    }
    causes
}

/// Adds the failing calls that `causes` does not explain yet.
pub(super) fn add(state: &State, service: &Service, incident: Option<&Incident>, causes: &mut Vec<Cause>, now: Time) {
    let incident = incident.map(|incident| time_of(state, incident.began));
    let failing = || state.tasks_of(&service.key).filter(|task| task.is_wanted() && has_failing_tasks(causes));
    let began = failing().filter_map(|task| Some(failure_times(state, task, now)?.0)).min().or(incident);
    let has_own_cause = failing().any(|task| task.status.oom_killed || task.is_stopped_from_outside());
    // A finished rollback is among the causes only while nothing else is wrong.
    let undone = service.rollout.as_ref().and_then(|rollout| rollout.back.as_ref()).map(|back| Kind::Release(back.of));
    let is_about_rollback = causes.iter().any(|cause| Some(&cause.kind) == undone.as_ref());
    for call in crate::calls::in_order(state, service)
        .into_iter()
        .filter(|call| is_about_rollback || state.is_present_call(service, call))
    {
        let names_callee = |cause: &Cause| match &cause.kind {
            Kind::Outage(outage) => outage.is_ongoing && call.sibling().as_ref() == Some(&outage.service),
            Kind::Awaited(name) | Kind::Dependency(name) => call.sibling().as_ref() == Some(name),
            _ => false,
        };
        if causes.iter().any(names_callee) {
            continue;
        }
        // The service has lived with a call that had failed for long when its trouble began.
        let fits = call.is_needed() && !has_own_cause && began.is_none_or(|at| at.since_ms(call.since) <= TOGETHER_MS);
        let kind = Kind::Call(call.clone());
        let place = causes.iter().position(|other| fits && other.kind.rank() > kind.rank()).unwrap_or(causes.len());
        causes.insert(place, Cause { kind, evidence: if fits { Evidence::Likely } else { Evidence::Coincidence } });
    }
}
