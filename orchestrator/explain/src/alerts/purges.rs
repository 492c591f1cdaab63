//! The condition of a project whose deleted volumes were purged before their time.

use orchestrator_engine::model::deleted::DELETED_VOLUMES_MAX;
use orchestrator_engine::state::State;
use proto_model::revision::Time;
use proto_model::states::AlertKind::PurgedEarly;
use proto_model::states::Severity::Warning;
use std::collections::BTreeSet;

use super::grouping::UNGROUPED_MAX;
use super::{AT_ONCE, Condition, Conditions, Words};

const SHOWN_FOR_MS: u64 = 3_600_000;

/// It is the cluster's alert, because a project's own alerts end with its deletion.
pub(super) fn find(state: &State, now: Time, found: &mut Conditions) {
    let recent =
        state.deleted_volumes().filter(|one| one.displaced_at.is_some_and(|at| now.since_ms(at) < SHOWN_FOR_MS));
    for project in BTreeSet::from_iter(recent.map(|one| one.project())).into_iter().take(UNGROUPED_MAX) {
        let words = Words {
            summary: format!("deleted volumes of {project} were purged before their time"),
            cause: format!("a project keeps at most {DELETED_VOLUMES_MAX} deleted volumes, and its oldest go first"),
            next: "the event `volume-purged` names them; only a backup can bring them back".to_owned(),
            command: "ctl events".to_owned(),
        };
        let condition = Condition::new((PurgedEarly, Warning, AT_ONCE), project.to_string(), None, words);
        found.insert(format!("purged/{project}"), condition);
    }
}
