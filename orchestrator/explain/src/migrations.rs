//! Tells `ctl why` of the completed services, such as migrations, whose data has been replaced.

use proto_model::id::ProjectName;

use super::{Explanation, Next};
use orchestrator_engine::copies::replaced_data::{self, Replaced, with_dependencies};
use orchestrator_engine::model::Service;
use orchestrator_engine::state::State;

/// Concerns each service that shares a dependency with the completed one, where a service counts as its own dependency.
pub(super) fn add_to_service(told: &mut Explanation, state: &State, service: &Service) {
    for replaced in replaced_data::in_project(state, &service.key.project) {
        let (own, theirs) = (with_dependencies(state, service), with_dependencies(state, replaced.service));
        if replaced.service.key == service.key {
            add(told, &replaced);
        } else if own.iter().any(|own| theirs.iter().any(|other| other.key == own.key)) {
            told.detail.push(replaced.notice());
        }
    }
}

pub(super) fn add_to_project(told: &mut Explanation, state: &State, project: &ProjectName) {
    replaced_data::in_project(state, project).for_each(|replaced| add(told, &replaced));
}

/// It never hides another problem.
fn add(told: &mut Explanation, replaced: &Replaced<'_>) {
    if told.next == Next::Nothing {
        (told.cause, told.next) = (replaced.cause(), replaced.next().into());
    } else {
        told.detail.push(replaced.notice());
    }
}
