//! Lists the errors that rose during an update as pending, so that no overview is green while `ctl apply` warns.
//!
//! State does not have them, so they reach no channel unless they become an incident.

use proto_model::id::{ProjectName, ServiceKey};
use proto_model::revision::Wall;
use proto_model::states::AlertKind::RequestsFailing;
use proto_model::states::Severity::Warning;

use super::{Condition, Conditions, SHORT_MS, Words};
use crate::incidents;
use orchestrator_engine::model::FailedRequests;
use orchestrator_engine::state::State;

/// Only for the projects that are `is_wanted`. `regressed` gives the services whose errors rose during a project's release.
pub fn rises(
    state: &State,
    wall: Wall,
    is_wanted: impl Fn(&ProjectName) -> bool,
    regressed: impl Fn(&ProjectName, u64) -> Vec<(ServiceKey, FailedRequests)>,
) -> Conditions {
    let mut found = Conditions::new();
    let names = state.projects().map(|project| &project.name);
    for name in names.filter(|name| is_wanted(name) && state.policy(name).raises_alerts) {
        for rise in incidents::rises(state, name, wall, |release| regressed(name, release)) {
            let key = &rise.service.key;
            let summary = format!("the errors of {key} rose during an update");
            let words = Words { summary, cause: rise.cause, next: rise.next, command: rise.command.into() };
            let condition = Condition::new((RequestsFailing, Warning, SHORT_MS), key.to_string(), Some(name), words);
            found.insert(format!("rise/{key}"), condition);
        }
    }
    found
}
