//! The status of a service that an operator has stopped.

use proto::states::{ServiceState, TaskState};

use super::{Explanation, Judgement, word};
use crate::model::Service;
use crate::state::State;

pub(super) fn judge(state: &State, service: &Service) -> Judgement<ServiceState> {
    let tasks = state.tasks_of(&service.key).map(|task| super::task(state, task));
    match tasks.max_by_key(|judged| judged.state == TaskState::Lost) {
        None => word(ServiceState::Stopped, "an operator stopped it"),
        Some(task) if matches!(task.state, TaskState::Lost | TaskState::Stopping) => {
            word(ServiceState::Stopping, task.reason)
        }
        Some(_) => word(ServiceState::Stopping, "services that depend on it stop first"),
    }
}

pub(super) fn why(state: &State, service: &Service) -> Explanation {
    let (judged, key) = (judge(state, service), &service.key);
    let next = format!("it stays stopped until `ctl start {key}` or the next `ctl apply`");
    Explanation { now: format!("{key} is {}", judged.state), cause: judged.reason, next, detail: Vec::new() }
}
