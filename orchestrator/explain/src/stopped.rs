//! The status of a service that an operator has stopped.

use proto_model::command;
use proto_model::node::FEATURE_MAINTENANCE;
use proto_model::states::{ServiceState, TaskState};

use super::{Explanation, Summary};
use orchestrator_engine::model::Service;
use orchestrator_engine::state::State;
use orchestrator_engine::words::first_few;

pub(super) fn summarize(state: &State, service: &Service) -> Summary<ServiceState> {
    let tasks = state.tasks_of(&service.key).map(|task| super::task(state, task));
    match tasks.max_by_key(|summary| summary.state == TaskState::Lost) {
        None => Summary::new(ServiceState::Stopped, reason(state, service)),
        Some(task) if matches!(task.state, TaskState::Lost | TaskState::Stopping) => {
            Summary::new(ServiceState::Stopping, task.reason)
        }
        Some(_) => Summary::new(ServiceState::Stopping, "services that depend on this service are stopped first"),
    }
}

/// Why it is meant to be stopped, whether or not its tasks are gone yet.
pub(super) fn reason(state: &State, service: &Service) -> String {
    if waits_for_data(state, service) {
        return "its preview is waiting for its data".to_owned();
    } else if service.maintenance.is_empty() {
        return "an operator stopped the service".to_owned();
    }
    let message = service.maintenance.replace('\n', " ");
    let caveat = nodes_without_messages(state).map(|caveat| format!("; {caveat}")).unwrap_or_default();
    format!("an operator stopped the service, with the message \"{message}\"{caveat}")
}

/// Says which nodes cannot show a maintenance message. One that is down counts too, because it may still serve.
pub fn nodes_without_messages(state: &State) -> Option<String> {
    let old = state.nodes().filter(|node| !node.info.features.contains(FEATURE_MAINTENANCE));
    let names = first_few(old.map(|node| &node.info.hostname), 3);
    (!names.is_empty()).then(|| {
        format!("visitors who reach {names} get a plain 503 without the message, until you upgrade Wherry there")
    })
}

fn waits_for_data(state: &State, service: &Service) -> bool {
    state.preview(&service.key.project).is_some_and(|preview| preview.waits_for_data())
}

pub(super) fn why(state: &State, service: &Service) -> Explanation {
    let (summary, key) = (summarize(state, service), &service.key);
    let start = command!("ctl start {}", key);
    let next = match state.preview(&key.project) {
        Some(_) if waits_for_data(state, service) => "the service starts when the data is there".to_owned(),
        // A plain apply would deploy the parent.
        Some(_) => format!("the service stays stopped until you run `{start}`"),
        None => format!("the service stays stopped until you run `{start}` or `ctl apply`"),
    };
    Explanation::new(format!("{key} is {}", summary.state), summary.reason, next)
}
