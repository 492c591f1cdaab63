//! The words for the kinds of failing requests: a whole route's, single paths', hangs, and the app's own 503 with
//! `Retry-After`.

use proto_model::command;
use proto_model::id::{ProjectName, ServiceKey};

use orchestrator_engine::model::{FailedRequests, Service};
use orchestrator_engine::state::State;

/// The title of the alert.
pub fn summary(key: &ServiceKey, figures: &FailedRequests) -> String {
    let paths = if figures.is_of_paths { format!(" for {}", figures.paths.join(", ")) } else { String::new() };
    let share = format!("{}% of its requests{paths}", figures.percent());
    match figures.has_retry_after {
        true => format!("{key} answers 503 with Retry-After to {share}"),
        false if figures.is_unanswered() => format!("{key} does not answer {share}"),
        false => format!("{key} fails {share}"),
    }
}

/// What to say instead of an open incident's figures, if they are from before the present version.
pub fn outdated(state: &State, service: &Service, figures: &FailedRequests) -> Option<String> {
    let (release, _) = state.update_since(service, figures)?;
    Some(format!(
        "requests failed before release {release}; it is too early to tell whether that release has fixed them"
    ))
}

/// Adds how to silence the alert to the next step, if the app itself asks its visitors to come back later.
pub fn with_silence(next: String, key: &ServiceKey, figures: &FailedRequests) -> String {
    if !figures.has_retry_after {
        return next;
    }
    let silence = command!("ctl alert silence {} --for 1h", key);
    format!("if this is planned maintenance, `{silence}` silences the alert. If not, the app may be overloaded; {next}")
}

/// For a Git source, whose attempt has succeeded: the open incidents that began with the project's latest release.
pub fn since_latest_release(state: &State, project: &ProjectName) -> Vec<String> {
    let Some(latest) = state.project(project).and_then(|project| project.releases.last()) else { return Vec::new() };
    let warnings = state.services_of(project).filter(|service| service.is_active()).filter_map(|service| {
        let open = state.alerts().open_incident(&service.key).filter(|open| open.release == Some(latest.number))?;
        Some(format!("{}; see `{}`", summary(&service.key, &open.latest), command!("ctl why {}", service.key)))
    });
    warnings.collect()
}
