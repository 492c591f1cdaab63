//! Records who made a release. The audit says so too, but only admins read that, and it forgets sooner.

use proto_model::id::ProjectName;
use std::sync::Arc;

use crate::command::Command;
use crate::model::Asker;
use crate::model::images::ImageChange;
use crate::state::State;
use proto_model::compat::versions::CONSOLE;

/// The current release of the project in which the command may make a new one.
pub(super) fn release_of(state: &State, command: &Command) -> Option<u64> {
    Some(state.project(project_of(command)?)?.release)
}

/// `before` is `release_of` before the command was applied.
pub(super) fn record(state: &mut State, by: &Asker, command: &Command, before: Option<u64>) {
    if state.version >= CONSOLE
        && release_of(state, command) != before
        && let Some(project) = project_of(command).and_then(|name| state.projects.get_mut(name))
        && let Some(release) = Arc::make_mut(project).releases.last_mut()
    {
        release.author.clone_from(&by.who);
    }
}

pub(super) fn project_of(command: &Command) -> Option<&ProjectName> {
    match command {
        Command::PutProject { spec, .. } | Command::PutRelease { spec, .. } => Some(&spec.name),
        Command::ChangeLifecycle { project, .. } | Command::UndoProject { project, .. } => Some(project),
        Command::DeleteService { service }
        | Command::ScaleService { service, .. }
        | Command::SteerRollout { service, .. } => Some(&service.project),
        Command::ChangeImages { change } if let ImageChange::Update { project, .. } = &**change => Some(project),
        _ => None,
    }
}
