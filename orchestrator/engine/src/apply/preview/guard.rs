//! Refuses the commands that would treat a preview as an ordinary project, or take a name that previews need.

use proto_model::command;
use proto_model::id::ProjectName;
use proto_model::preview::{name_of, parent_of_group};
use proto_model::revision::Revision;

use crate::command::Command;
use crate::git::previews::reserved_for;
use crate::model::SettingsChange;
use crate::model::preview::PreviewPhase;
use crate::model::source::SourceChange;
use crate::outcome::{Outcome, Rejection};
use crate::state::State;

pub(in crate::apply) fn refuse(state: &State, command: &Command) -> Option<Outcome> {
    let why = match command {
        Command::PutProject { spec, .. } => of_release(state, &spec.name, None),
        Command::PutRelease { spec, preview, .. } => of_release(state, &spec.name, *preview),
        Command::ChangeSettings { change: SettingsChange::Pulled { .. }, .. } => None,
        Command::ChangeSettings { project: Some(project), change } => of_settings(state, project, change),
        Command::ChangeSource { project, change } => of_source(state, project, change),
        Command::ChangeLifecycle { project, .. } | Command::UndoProject { project, .. } => unless_ready(state, project),
        Command::Run { service, .. }
        | Command::ScaleService { service, .. }
        | Command::SteerRollout { service, .. } => unless_ready(state, &service.project),
        _ => None,
    };
    why.map(|why| Outcome::Rejected(Rejection::WrongState(why)))
}

fn of_release(state: &State, project: &ProjectName, id: Option<Revision>) -> Option<String> {
    match (state.preview(project), id) {
        (Some(preview), Some(id)) if preview.id == id && !preview.is_removing() => None,
        (_, Some(_)) => {
            Some(format!("preview {project} was removed while this release was prepared; nothing was applied"))
        }
        (Some(preview), None) => {
            let apply = command!("ctl apply --preview {} -p {}", name_of(&preview.parent, project), preview.parent);
            Some(format!("{project} is a preview; to update it, run `{apply}`"))
        }
        (None, None) => reserved(state, project),
    }
}

/// A project that had the name before the previews were enabled keeps it.
fn reserving_parent(state: &State, name: &ProjectName) -> Option<ProjectName> {
    reserved_for(state, name).filter(|_| state.project(name).is_none() && state.source(name).is_none())
}

fn reserved(state: &State, name: &ProjectName) -> Option<String> {
    let parent = reserving_parent(state, name)?;
    Some(format!("the name {name} is reserved for the previews of project {parent}; choose another name"))
}

fn of_settings(state: &State, project: &ProjectName, change: &SettingsChange) -> Option<String> {
    let group = match state.preview(project) {
        Some(preview) => preview.group.clone(),
        // What a deleted project has left must stay removable.
        None if state.settings_of(Some(project)).is_some() && parent_of_group(project).is_none() => return None,
        None => state.preview_policy(&reserving_parent(state, project)?)?.group.clone(),
    };
    match change {
        SettingsChange::Permissions { grant, .. } if !grant.is_empty() => {
            Some("previews cannot be granted permissions".to_owned())
        }
        _ if group == *project => None,
        _ => Some(format!("the previews of a project share their settings; use {group} instead of {project}")),
    }
}

fn of_source(state: &State, project: &ProjectName, change: &SourceChange) -> Option<String> {
    match (state.preview(project), change) {
        (Some(preview), SourceChange::Put { .. } | SourceChange::Remove | SourceChange::Redeploy) => {
            Some(format!("{project} is a preview, and follows the source of project {}", preview.parent))
        }
        (Some(preview), SourceChange::Resume | SourceChange::Sync) if preview.is_removing() => {
            unless_ready(state, project)
        }
        (None, SourceChange::Put { .. }) => reserved(state, project),
        _ => None,
    }
}

fn unless_ready(state: &State, project: &ProjectName) -> Option<String> {
    let preview = state.preview(project).filter(|preview| preview.phase != PreviewPhase::Ready)?;
    let what = if preview.is_removing() { "is being removed" } else { "is waiting for its data, and then starts" };
    Some(format!("preview {project} {what}; see `{}`", command!("ctl preview list -p {}", preview.parent)))
}
