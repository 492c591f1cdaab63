//! The words for a cause that lies outside the service's own tasks, and for what to do about it.

use proto_model::command;
use proto_model::revision::Time;
use proto_model::states::ServiceState;

use super::{Cause, Evidence, Kind, present_incident};
use orchestrator_engine::model::{Outage, RolloutState, Service, Task};
use orchestrator_engine::outages::{is_down, sibling};
use orchestrator_engine::state::State;

/// An incident ends within this time after its cause, on a site that has visitors.
const RECOVERY_MS: u64 = 40_000;
const COINCIDENCE: &str = "which may be a coincidence";
pub(crate) const APPLY_AGAIN: &str = "the release may not be at fault. Once that outage is over, apply it again";

/// ``when its dependency `db` lost its host n1``, if the cause is an outage.
pub(crate) fn when(cause: &Cause) -> Option<String> {
    if let Kind::LostCall(call) = &cause.kind {
        return Some(format!("when its calls to `{}` began to fail", call.destination));
    }
    let outage = cause.outage()?;
    Some(match cause.evidence {
        Evidence::Coincidence => format!("when {outage}, {COINCIDENCE}"),
        Evidence::Observed | Evidence::Likely => format!("when {outage}"),
    })
}

/// What follows `this began at TIME`.
pub(crate) fn circumstances(state: &State, service: &Service, causes: &[Cause]) -> String {
    let release = causes.iter().find_map(|cause| match cause.kind {
        Kind::Release(number) => Some((state.project(&service.key.project)?.release_in_words(number), cause.evidence)),
        _ => None,
    });
    match (causes.first().and_then(when), release) {
        (Some(when), Some((release, _))) => format!(", {when}; only the timing points to {release}"),
        (Some(when), None) => format!(", {when}"),
        (None, Some((release, Evidence::Coincidence))) => format!(", a while after {release}, {COINCIDENCE}"),
        (None, Some((release, _))) => format!(" with {release}"),
        (None, None) => String::new(),
    }
}

/// Where to look first, while the other service is still down.
fn first_step(state: &State, service: &Service, outage: &Outage, now: Time) -> Option<String> {
    let other = sibling(state, service, &outage.service).filter(|other| other.key != service.key)?;
    is_down(state, other, now).then(|| format!("first see `{}`", command!("ctl why {}", other.key)))
}

/// Puts the step for the first cause before the service's own.
pub(crate) fn steps(state: &State, service: &Service, causes: &[Cause], own: String, now: Time) -> String {
    match causes.first().and_then(Cause::outage).and_then(|outage| first_step(state, service, outage, now)) {
        Some(first) => format!("{first}; {own}"),
        None => own,
    }
}

/// The cause and the next step, if a dependency is down.
pub(crate) fn of_dependency(state: &State, service: &Service, cause: &Cause) -> Option<(String, String)> {
    let Kind::Dependency(name) = &cause.kind else { return None };
    let other = sibling(state, service, name)?;
    let summary = crate::service(state, other);
    let how = match summary.reason.as_str() {
        _ if other.replicas() == 0 && !other.is_stopped() => "is scaled to 0 replicas".to_owned(),
        "" if summary.state == ServiceState::Running => "has just failed, or cannot be reached".to_owned(),
        "" => format!("is {}", summary.state),
        reason if other.is_stopped() => format!("is {}: {reason}", summary.state),
        reason => format!("is down: {reason}"),
    };
    let next = format!("whatever needs `{name}` fails until it is back; see `{}`", command!("ctl why {}", other.key));
    Some((format!("its dependency `{name}` {how}"), next))
}

/// What to do about an update that has stopped because of an outage; `None` while it goes on by itself.
pub(crate) fn retry(state: &State, service: &Service, now: Time) -> Option<String> {
    match service.rollout.as_ref()?.state {
        RolloutState::Paused { .. } if have_errors_outlasted_outages(state, service, now) => Some(format!(
            "that outage is over, but requests still fail, so the release is probably at fault. To return to the \
             previous version, run `{}`",
            command!("ctl rollout undo {}", service.key)
        )),
        RolloutState::Running => None,
        RolloutState::Done => Some(APPLY_AGAIN.to_owned()),
        RolloutState::Paused { .. } | RolloutState::Failed { .. } => Some(format!(
            "the release may not be at fault. Once that outage is over, run `{}`",
            command!("ctl rollout resume {}", service.key)
        )),
    }
}

/// Whether the service or a proxy in front of it still has an incident, well after the update's outages.
fn have_errors_outlasted_outages(state: &State, service: &Service, now: Time) -> bool {
    let Some(rollout) = service.rollout.as_ref().filter(|one| one.back.is_none() && !one.outages.is_empty()) else {
        return false;
    };
    let is_long_over = |outage: &Outage| {
        sibling(state, service, &outage.service).is_some_and(|other| {
            let returned = |task: &Task| state.node(task.node).and_then(|node| node.returned);
            let back = state.tasks_of(&other.key).filter_map(|task| task.ready_since.max(returned(task))).max();
            !is_down(state, other, now) && back.is_some_and(|at| now.since_ms(at) >= RECOVERY_MS)
        })
    };
    let shows_errors =
        |one: &Service| one.key == service.key || one.spec.is_proxy_for(&service.key.service, &service.spec);
    rollout.outages.iter().all(is_long_over)
        && state
            .services_of(&service.key.project)
            .any(|one| shows_errors(one) && present_incident(state, one).is_some())
}
