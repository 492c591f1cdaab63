//! The status of a service that an operator has stopped.

use proto_model::command;
use proto_model::states::{ServiceState, TaskState};

use super::{Explanation, Summary};
use orchestrator_engine::model::Service;
use orchestrator_engine::state::State;

pub(super) fn summarize(state: &State, service: &Service) -> Summary<ServiceState> {
    let tasks = state.tasks_of(&service.key).map(|task| super::task(state, task));
    match tasks.max_by_key(|summary| summary.state == TaskState::Lost) {
        None if waits_for_data(state, service) => {
            Summary::new(ServiceState::Stopped, "its preview is waiting for its data")
        }
        None => Summary::new(ServiceState::Stopped, "an operator stopped the service"),
        Some(task) if matches!(task.state, TaskState::Lost | TaskState::Stopping) => {
            Summary::new(ServiceState::Stopping, task.reason)
        }
        Some(_) => Summary::new(ServiceState::Stopping, "services that depend on this service are stopped first"),
    }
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
