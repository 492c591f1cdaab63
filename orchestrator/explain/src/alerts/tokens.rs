//! The condition of a program's token that is in use and about to expire.

use proto_model::revision::Wall;
use proto_model::states::AlertKind::TokenExpiring;
use proto_model::states::Severity::Warning;

use super::grouping::UNGROUPED_MAX;
use super::{AT_ONCE, Condition, Conditions, Words};
use crate::tokens::of_expiry;
use orchestrator_engine::state::State;

/// Only those that expire first are alerts. `ctl token list` has all.
pub(super) fn find(state: &State, now: Wall, found: &mut Conditions) {
    let mut expiring = Vec::from_iter(state.tokens().filter_map(|token| Some((token, of_expiry(token, now)?))));
    expiring.sort_by_key(|(token, _)| token.expires);
    for (token, warning) in expiring.into_iter().take(UNGROUPED_MAX) {
        let words = Words {
            summary: warning.problem,
            cause: "the cluster refuses every request with an expired token".to_owned(),
            next: warning.remedy,
            command: "ctl token list".to_owned(),
        };
        let id = format!("{:016x}", token.id);
        found.insert(format!("token/{id}"), Condition::new((TokenExpiring, Warning, AT_ONCE), id, None, words));
    }
}
