//! The conditions that a restore of the cluster leaves: outdated middlewares and variables, and detached routes.

use proto_model::command;
use proto_model::states::AlertKind::RestoreIncomplete;
use proto_model::states::Severity::Warning;

use super::{Condition, Conditions, PATIENT_MS, Words};
use orchestrator_engine::adoption::{Doubt, detached_routes, outdated_middleware, unconfirmed_values};
use orchestrator_engine::state::State;
use proto_model::id::ProjectName;

pub(super) fn find(state: &State, found: &mut Conditions) {
    let mut add = |subject: String, project: Option<&ProjectName>, what: &str, Doubt { cause, next }| {
        let command = match project {
            Some(project) => command!("ctl why project {}", project),
            None => command!("ctl gateway middleware list"),
        };
        let words = Words { summary: format!("{subject} {what}"), cause, next, command: command.to_string() };
        let key = format!("restore/{}{subject}", if project.is_some() { "" } else { "/" });
        found.insert(key, Condition::new((RestoreIncomplete, Warning, PATIENT_MS), subject, project, words));
    };
    for name in &state.gateway().outdated_middlewares {
        add(name.clone(), None, "is an outdated middleware, which no route can use", outdated_middleware(name));
    }
    for project in state.projects().filter(|project| state.recovery().is_some() && project.deletion.is_none()) {
        let name = &project.name;
        if let Some(doubt) = unconfirmed_values(state, name) {
            add(name.to_string(), Some(name), "cannot be deployed until its stored values are confirmed", doubt);
        }
        for service in state.services_of(name).filter(|service| !service.removing) {
            if let Some(doubt) = detached_routes(state, service) {
                add(service.key.to_string(), Some(name), "does not follow its named middlewares", doubt);
            }
        }
    }
}
