//! Finds the causes of failing requests.

use proto_model::revision::Time;

use super::{Cause, calls, with_release};
use crate::counts;
use orchestrator_engine::model::{Incident, Rollout, Service};
use orchestrator_engine::outages::{around, merged, time_of};
use orchestrator_engine::state::State;

/// The open incident, unless the service has since been stopped or has gone down, which then explains it.
pub fn present_incident<'a>(state: &'a State, service: &Service) -> Option<&'a Incident> {
    let incident = state.alerts().open_incident(&service.key)?;
    (service.is_active() && !service.is_asleep() && counts(state, service).ready > 0).then_some(incident)
}

/// An incident that has ended has only the evidence that was stored with it.
pub fn of_incident(state: &State, service: &Service, incident: &Incident, now: Time) -> Vec<Cause> {
    let present = incident.ended.is_none().then(|| around(state, service, time_of(state, incident.began), now));
    // Many apps ask their visitors to wait while they set themselves up.
    let release = incident.release.filter(|number| *number > 1 || !incident.latest.has_retry_after);
    let causes =
        with_release(merged(&incident.outages, present.unwrap_or_default()), release, !incident.is_after_release);
    calls::before_release(state, service, time_of(state, incident.began), causes)
}

/// For errors that rose during a rollout of the service's project, at some time since its start.
pub fn of_rising_errors(state: &State, service: &Service, rollout: &Rollout, now: Time) -> Vec<Cause> {
    let last = state.alerts().incidents.get(&service.key).and_then(|all| all.last());
    let overlapping = last.filter(|incident| incident.ended.is_none_or(|at| at >= rollout.began_at));
    let known = overlapping.map(|incident| incident.outages.clone()).unwrap_or_default();
    // An outage that was over before a new task served, such as one that the release itself ended, explains nothing.
    let new = state.tasks_of(&service.key).filter(|task| task.created >= rollout.began);
    let serving_since = new.filter_map(|task| task.ready_since).min().unwrap_or(rollout.began);
    let outages = [serving_since, now].into_iter().fold(known, |all, at| merged(&all, around(state, service, at, now)));
    with_release(outages, Some(rollout.release), true)
}
