//! The conditions of Git sources: a commit that has failed, and a source that gets nowhere.

use proto_model::command;
use proto_model::states::AlertKind::{SourceFailed, SourceStalled};
use proto_model::states::Severity::Warning;
use proto_model::states::SourceState;

use super::{AT_ONCE, Condition, Conditions, Moment, PATIENT_MS, Words};
use crate::source::{SourceStatus, status};
use orchestrator_engine::state::State;

/// Longer than the checks of a commit usually take.
const WAITING_MS: u64 = 3_600_000;

pub(super) fn find(state: &State, moment: &Moment, found: &mut Conditions) {
    for (project, source) in state.sources() {
        let SourceStatus { state: word, cause, next } = status(state, project, source, moment.wall);
        let has_waited = source.due().is_some_and(|head| moment.wall.0.saturating_sub(head.since.0) >= WAITING_MS);
        // A release that fails has alerts of its own.
        let has_released = source.head_attempt().is_some_and(|last| last.release.is_some());
        let (kind, delay_ms, what) = match word {
            SourceState::Failed if !has_released => (SourceFailed, AT_ONCE, "cannot deploy its newest commit"),
            SourceState::Unreachable => (SourceStalled, PATIENT_MS, "cannot read its repository"),
            SourceState::Waiting if has_waited => (SourceStalled, AT_ONCE, "has a commit that is still waiting"),
            _ => continue,
        };
        let command = command!("ctl why project {}", project).to_string();
        let words = Words { summary: format!("the source of {project} {what}"), cause, next, command };
        let condition = Condition::new((kind, Warning, delay_ms), project.to_string(), Some(project), words);
        found.insert(format!("source/{project}"), condition);
    }
}
