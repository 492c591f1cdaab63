//! The answer of `ctl why` for a project: cause and next step for each service that is not in its desired state.
//!
//! Pure. Reuses the explanations of the individual services. Called by `api`.

use proto_model::command;
use proto_model::id::{ProjectName, ServiceKey};
use proto_model::revision::Wall;
use proto_model::states::ServiceState;

use super::preview::PreviewStatus;
use super::unstable::service_at;
use super::{Explanation, Next, Summary};
use orchestrator_engine::model::preview::Preview;
use orchestrator_engine::model::{Origin, Project, Service};
use orchestrator_engine::state::State;
use orchestrator_engine::words::ago;

/// A project's status and reason, taken from its worst service.
pub fn summarize(state: &State, project: &Project, wall: Wall) -> Summary<ServiceState> {
    if project.deletion.is_some() {
        return Summary::new(ServiceState::Deleting, "the project's services are being removed");
    }
    let Some((summary, service)) = worst(state, project, wall) else {
        return Summary::new(ServiceState::Running, "");
    };
    let reason =
        if summary.reason.is_empty() { String::new() } else { format!("{}: {}", service.key.service, summary.reason) };
    Summary::new(of_worst(summary.state), reason)
}

/// The same status as `summarize`, from service statuses that are already computed.
pub fn state_from_services(project: &Project, services: impl Iterator<Item = ServiceState>) -> ServiceState {
    match services.min() {
        _ if project.deletion.is_some() => ServiceState::Deleting,
        None => ServiceState::Running,
        Some(worst) => of_worst(worst),
    }
}

/// Maps the worst service's status to the project's.
fn of_worst(service: ServiceState) -> ServiceState {
    match service {
        // A service that is pruned does not make its project one that is being deleted.
        ServiceState::Waiting | ServiceState::Updating | ServiceState::Deleting => ServiceState::Starting,
        ServiceState::Failed | ServiceState::Paused | ServiceState::RollingBack => ServiceState::Degraded,
        other => other,
    }
}

fn worst<'a>(state: &'a State, project: &'a Project, wall: Wall) -> Option<(Summary<ServiceState>, &'a Service)> {
    let summary = own_services(state, &project.name).map(|s| (service_at(state, s, wall), &**s));
    summary.min_by_key(|(j, _)| j.state)
}

/// The services that determine a project's status. A failed `ctl run` does not degrade it.
pub fn own_services<'a>(state: &'a State, name: &'a ProjectName) -> impl Iterator<Item = &'a std::sync::Arc<Service>> {
    state.services_of(name).filter(|service| !service.is_one_off())
}

fn is_in_desired_state(summary: &Summary<ServiceState>) -> bool {
    matches!(summary.state, ServiceState::Running | ServiceState::Sleeping | ServiceState::Complete)
}

fn has_failing_call(state: &State, service: &Service) -> bool {
    let mut calls = state.failing_calls(service);
    service.spec.job.is_none() && calls.any(|call| call.is_needed() && state.is_present_call(service, call))
}

/// The answer of `ctl why` for a project.
pub fn why(state: &State, name: &ProjectName, wall: Wall) -> Option<Explanation> {
    let Some(project) = state.project(name) else { return super::source::before_first_release(state, name, wall) };
    let mut troubled: Vec<(Summary<ServiceState>, &Service)> = own_services(state, name)
        .map(|s| (service_at(state, s, wall), &**s))
        .filter(|(j, _)| !is_in_desired_state(j))
        .collect();
    troubled.sort_by_key(|(summary, _)| summary.state);
    let all = own_services(state, name).count();
    let services = if all == 1 { "service" } else { "services" };
    let now = format!(
        "{name} is {}: {} of {all} {services} in the desired state; release {}, {} {}",
        summarize(state, project, wall).state,
        all - troubled.len(),
        project.release,
        origin(project),
        ago(project.applied_at, wall),
    );
    // With only one troubled service, `cause` and `next` already cover it.
    let listed_below = if troubled.len() > 1 { troubled.as_slice() } else { &[] };
    let detail = listed_below.iter().flat_map(|(summary, service)| of_service(state, summary, service, wall)).collect();
    let is_stopped = troubled.iter().filter(|(summary, _)| summary.state == ServiceState::Stopped).count() == all;
    let (cause, next) = match troubled.first() {
        _ if project.deletion.is_some() => (
            "the project is being deleted".to_owned(),
            "the project disappears once everything in it is removed".into(),
        ),
        None if let Some(unserved) = super::route::first_unserved(state, name) => unserved,
        None if let Some(job) = own_services(state, name).find(|job| super::job::trouble(state, job).is_some()) => {
            cause_and_next(state, job, wall)
        }
        None if let Some((cause, next)) = super::copies::trouble(state, name, wall) => (cause, next.into()),
        None if let Some(caller) = own_services(state, name).find(|one| has_failing_call(state, one)) => {
            cause_and_next(state, caller, wall)
        }
        None => ("all of the project's services are in the desired state".to_owned(), Next::Nothing),
        Some((_, service)) if all > 1 && is_stopped && state.preview(name).is_none() => {
            let next =
                format!("the project stays stopped until you run `{}` or `ctl apply`", command!("ctl start {}", name));
            (cause_and_next(state, service, wall).0, next.into())
        }
        Some((_, service)) => cause_and_next(state, service, wall),
    };
    let mut told = Explanation { now, cause, next, detail };
    super::migrations::add_to_project(&mut told, state, name);
    super::source::add_to_project(&mut told, state, name, wall);
    super::preview::add_to_project(&mut told, state, name, wall);
    super::warnings::add_to_project(&mut told, state, name);
    Some(told)
}

pub fn of_preview(state: &State, name: &ProjectName, preview: &Preview, wall: Wall) -> PreviewStatus {
    super::preview::status(state, name, preview, wall).unwrap_or_else(|| {
        let word = state.project(name).map_or(ServiceState::Waiting, |project| summarize(state, project, wall).state);
        let Explanation { cause, next, .. } = why(state, name, wall).unwrap_or_default();
        PreviewStatus { state: super::preview::with_sleep(state, name, word).as_str(), cause, next: next.to_string() }
    })
}

/// A service's `cause` and `next` lines, prefixed with its name.
fn cause_and_next(state: &State, service: &Service, wall: Wall) -> (String, Next) {
    let of = super::why(state, &service.key, None, wall).unwrap_or_default();
    let name = &service.key.service;
    // Some causes begin with the slot already.
    let named = |text: String| if text.starts_with(name.as_str()) { text } else { format!("{name}: {text}") };
    (named(of.cause), named(of.next.to_string()).into())
}

/// The detail lines for a service that is not in its desired state.
fn of_service(state: &State, summary: &Summary<ServiceState>, service: &Service, wall: Wall) -> Vec<String> {
    let of = super::why(state, &service.key, None, wall).unwrap_or_default();
    let ready = super::counts(state, service).ready;
    let head = format!("{} is {}, {ready} of {} ready", service.key.service, summary.state, service.replicas());
    vec![head, format!("  {}", of.cause), format!("  next: {}", of.next)]
}

/// The operation that created the current release.
fn origin(project: &Project) -> &'static str {
    match project.releases.last().map(|release| &release.origin) {
        Some(Origin::Restarted { .. }) => "restarted",
        Some(Origin::Scaled { .. }) => "scaled",
        Some(Origin::ImagesUpdated { .. }) => "images updated",
        Some(Origin::Adopted) => "adopted from its nodes",
        Some(Origin::ServiceDeleted { .. }) => "a service deleted",
        Some(Origin::Undone { .. } | Origin::ProjectUndone { .. }) => "undone",
        Some(Origin::RolledBack { .. }) => "rolled back",
        _ => "applied",
    }
}

/// The line that alerts and `ctl why` add about a service's commit.
pub fn deployed_from(state: &State, key: &ServiceKey) -> Option<String> {
    Some(format!("deployed from {}", state.project(&key.project)?.source_of(&key.service)?))
}
