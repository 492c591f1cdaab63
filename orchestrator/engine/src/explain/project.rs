//! The answer of `ctl why` for a project: cause and next step for each service that is not in its desired state.
//!
//! Pure. Reuses the explanations of the individual services. Called by `api`.

use proto::id::ProjectName;
use proto::revision::Wall;
use proto::states::ServiceState;

use super::{AS_ASKED, Explanation, Judgement, service as judge_service, word};
use crate::model::{Origin, Project, Service};
use crate::state::State;
use crate::words::ago;

/// A project's status and reason, taken from its worst service.
pub fn judge(state: &State, project: &Project) -> Judgement<ServiceState> {
    if project.deletion.is_some() {
        return word(ServiceState::Deleting, "its services are being removed");
    }
    let Some((judged, service)) = worst(state, project) else { return word(ServiceState::Running, "") };
    let reason =
        if judged.reason.is_empty() { String::new() } else { format!("{}: {}", service.key.service, judged.reason) };
    word(of_worst(judged.state), reason)
}

/// The same status as `judge`, from service statuses that are already computed.
pub fn in_a_word(project: &Project, services: impl Iterator<Item = ServiceState>) -> ServiceState {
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

fn worst<'a>(state: &'a State, project: &'a Project) -> Option<(Judgement<ServiceState>, &'a Service)> {
    let judged = own_services(state, &project.name).map(|s| (judge_service(state, s), &**s));
    judged.min_by_key(|(j, _)| j.state)
}

/// The services that a project is judged by. A failed `ctl run` does not degrade it.
pub fn own_services<'a>(state: &'a State, name: &'a ProjectName) -> impl Iterator<Item = &'a std::sync::Arc<Service>> {
    state.services_of(name).filter(|service| !service.is_one_off())
}

fn is_as_wanted(judged: &Judgement<ServiceState>) -> bool {
    matches!(judged.state, ServiceState::Running | ServiceState::Complete)
}

/// The answer of `ctl why` for a project.
pub fn why(state: &State, name: &ProjectName, wall: Wall) -> Option<Explanation> {
    let project = state.project(name)?;
    let mut troubled: Vec<(Judgement<ServiceState>, &Service)> =
        own_services(state, name).map(|s| (judge_service(state, s), &**s)).filter(|(j, _)| !is_as_wanted(j)).collect();
    troubled.sort_by_key(|(judged, _)| judged.state);
    let all = own_services(state, name).count();
    let services = if all == 1 { "service" } else { "services" };
    let now = format!(
        "{name} is {}: {} of {all} {services} as asked; release {}, {} {}",
        judge(state, project).state,
        all - troubled.len(),
        project.release,
        origin(project),
        ago(project.applied_at, wall),
    );
    // With only one troubled service, `cause` and `next` already cover it.
    let told_below = if troubled.len() > 1 { troubled.as_slice() } else { &[] };
    let detail = told_below.iter().flat_map(|(judged, service)| of_service(state, judged, service, wall)).collect();
    let (cause, next) = match troubled.first() {
        _ if project.deletion.is_some() => {
            ("it is being deleted".to_owned(), "it disappears once everything in it is removed".to_owned())
        }
        None => ("all its services are in the desired state".to_owned(), AS_ASKED.to_owned()),
        Some((_, service)) => told(state, service, wall),
    };
    Some(Explanation { now, cause, next, detail })
}

/// A service's `cause` and `next` lines, prefixed with its name.
fn told(state: &State, service: &Service, wall: Wall) -> (String, String) {
    let of = super::why(state, &service.key, None, wall).unwrap_or_default();
    let name = &service.key.service;
    // Some causes begin with the slot already.
    let named = |text: String| if text.starts_with(name.as_str()) { text } else { format!("{name}: {text}") };
    (named(of.cause), named(of.next))
}

/// The detail lines for a service that is not in its desired state.
fn of_service(state: &State, judged: &Judgement<ServiceState>, service: &Service, wall: Wall) -> Vec<String> {
    let of = super::why(state, &service.key, None, wall).unwrap_or_default();
    let ready = super::counts(state, service).ready;
    let head = format!("{} is {}, {ready} of {} ready", service.key.service, judged.state, service.spec.replicas);
    vec![head, format!("  {}", of.cause), format!("  next: {}", of.next)]
}

/// The operation that created the current release.
fn origin(project: &Project) -> &'static str {
    match project.releases.last().map(|release| &release.origin) {
        Some(Origin::Restarted { .. }) => "restarted",
        Some(Origin::Scaled { .. }) => "scaled",
        Some(Origin::Adopted) => "adopted from its nodes",
        Some(Origin::ServiceDeleted { .. }) => "a service deleted",
        Some(Origin::Undone { .. }) => "undone",
        Some(Origin::RolledBack { .. }) => "rolled back",
        _ => "applied",
    }
}
