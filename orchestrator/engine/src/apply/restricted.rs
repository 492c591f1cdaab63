//! Holds the commands of a deployer who is restricted to one project to the rules of `isolation`.
//!
//! They are judged by their effect as they are applied, so neither an undo nor a race gets around them. The
//! automatic rollback of such a release is judged, too, by `rollout`.

use proto_model::id::ProjectName;
use std::sync::Arc;

use crate::admission::isolation;
use crate::command::Command;
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

/// Dispatches the command, and notes a release that it makes.
pub(super) fn within(
    state: &mut State,
    project: &ProjectName,
    command: &Command,
    dispatch: fn(&mut State, &Command) -> Outcome,
) -> Outcome {
    let release = |state: &State| state.project(project).map(|project| project.release);
    let (before, outcome) = (release(state), judged(state, project, command, dispatch));
    if release(state) != before
        && let Some(now) = state.projects.get_mut(project).map(Arc::make_mut)
    {
        now.restricted_release = now.release;
    }
    outcome
}

/// Reverts the command if it has reached into another project.
fn judged(
    state: &mut State,
    project: &ProjectName,
    command: &Command,
    dispatch: fn(&mut State, &Command) -> Outcome,
) -> Outcome {
    match command {
        Command::PutBlob { digest, .. } => {
            let outcome = dispatch(state, command);
            if let (Outcome::Done { .. }, Some(blob)) = (&outcome, state.blobs.get_mut(digest)) {
                Arc::make_mut(blob).uploaded_for.insert(project.clone());
            }
            return outcome;
        }
        Command::PutProject { spec, .. } | Command::PutRelease { spec, .. } => {
            let unknown = isolation::unknown_contents(state, spec);
            if !unknown.is_empty() {
                return Outcome::Rejected(Rejection::Inadmissible(unknown));
            }
        }
        Command::SteerRollout { .. } | Command::UndoProject { .. } | Command::Run { .. } => {}
        _ => return dispatch(state, command),
    }
    let before = state.clone();
    let outcome = dispatch(state, command);
    let intrusions = isolation::intrusions(&before, state, project);
    if intrusions.is_empty() {
        return outcome;
    }
    *state = before;
    Outcome::Rejected(Rejection::Inadmissible(intrusions))
}
