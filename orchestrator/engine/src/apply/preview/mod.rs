//! Enables previews, and opens, seeds, resets and removes them.
//!
//! # Guarantees
//! - A release names its preview's id, so none arrives after a removal has begun, or in a later preview of that name.
//! - No service of a preview runs between a reset, or the first release, and the arrival of its seed.
//! - A preview's record outlasts its project and all its volumes. A removal deletes only volumes that are recorded for
//!   the preview, or have both its label and its id in their name.

mod adopt;
mod guard;
mod life;
mod pull_requests;

use proto_model::command;
use proto_model::id::ProjectName;
use proto_model::preview::{POLICIES_MAX, group_of, name_of};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{done, project};
use crate::git::previews::{is_other_project, reserved_for, what_uses_name};
use crate::model::EventKind;
use crate::model::preview::{PreviewChange, PreviewPolicy, PreviewSettings};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;
pub(super) use adopt::adopt;
pub(super) use guard::refuse;
pub(super) use life::{after_release, forget, stop_on};
pub(super) use pull_requests::follow_source;

pub(super) fn change(state: &mut State, parent: &ProjectName, change: &PreviewChange) -> Outcome {
    let before = state.clone();
    match make(state, parent, change) {
        Ok(()) => {
            pull_requests::settle(state, parent);
            let is_same = state.previews == before.previews && state.preview_policies == before.preview_policies;
            done(state, !is_same || !state.volumes.ptr_eq(&before.volumes))
        }
        Err(why) => Outcome::Rejected(Rejection::WrongState(why)),
    }
}

fn make(state: &mut State, parent: &ProjectName, change: &PreviewChange) -> Result<(), String> {
    match change {
        PreviewChange::Enable { settings, replace } => enable(state, parent, settings, *replace),
        PreviewChange::Disable => {
            state.preview_policies.remove(parent).ok_or_else(|| not_enabled(parent))?;
            remove_all(state, parent, "previews were disabled");
            Ok(())
        }
        PreviewChange::Open(project) => {
            let policy = state.preview_policy(parent).cloned().ok_or_else(|| not_enabled(parent))?;
            life::open(state, parent, &policy, project)
        }
        PreviewChange::Listed { configured, open, marks } => {
            pull_requests::listed(state, parent, *configured, open, marks)
        }
        PreviewChange::Announced { number, commit } => pull_requests::announced(state, parent, *number, commit),
        PreviewChange::Reset(project)
            if state.preview(project).is_none() && pull_requests::clear_dismissal(state, parent, project) =>
        {
            Ok(())
        }
        PreviewChange::Reset(project)
        | PreviewChange::Remove(project)
        | PreviewChange::Advance(project)
        | PreviewChange::Reserve { preview: project, .. }
        | PreviewChange::Seeded { preview: project, .. }
            if state.preview(project).is_none_or(|preview| preview.parent != *parent) =>
        {
            Err(format!("there is no preview {project}; see `{}`", command!("ctl preview list -p {}", parent)))
        }
        PreviewChange::Reset(project) => life::reset(state, project),
        PreviewChange::Remove(project) => {
            life::dismiss(state, project, "an operator asked for it");
            Ok(())
        }
        PreviewChange::Advance(project) => {
            life::advance(state, project);
            Ok(())
        }
        PreviewChange::Reserve { preview, since, node, volumes } => {
            life::reserve(state, preview, *since, *node, volumes)
        }
        PreviewChange::Seeded { preview, since, outcome } => life::seeded(state, preview, *since, outcome),
    }
}

fn not_enabled(parent: &ProjectName) -> String {
    format!(
        "previews of project {parent} are not enabled; an admin can run `{}`",
        command!("ctl preview enable {}", parent)
    )
}

fn enable(state: &mut State, parent: &ProjectName, settings: &PreviewSettings, replace: bool) -> Result<(), String> {
    let (group, earlier) = (group_of(parent)?, state.preview_policy(parent).cloned());
    let is_for_previews = |name: &ProjectName| state.preview(name).is_some() || reserved_for(state, name).is_some();
    let binding = |one: &PreviewSettings| (one.domain.clone(), one.login.clone(), one.seed.clone());
    let is_other = earlier.as_ref().is_some_and(|earlier| binding(&earlier.settings) != binding(settings));
    let was = earlier.as_ref().map(|earlier| earlier.settings.clone());
    let has_other_label = was.as_ref().is_some_and(|was| was.label != settings.label);
    if is_for_previews(parent) || settings.seed.as_ref().is_some_and(is_for_previews) {
        return Err("a preview cannot have previews, or be their seed".to_owned());
    } else if settings.seed.as_ref() == Some(parent) {
        return Err(
            "the seed cannot be the project itself, because whoever can push can read the seed's data".to_owned()
        );
    } else if settings.seed.is_some() && settings.login.is_none() {
        return Err("previews with a seed need a login; name a middleware with --login".to_owned());
    } else if let Some(what) = what_uses_name(state, &group).filter(|_| earlier.is_none()) {
        return Err(format!("the previews need the name {group}, but it belongs to {what}"));
    } else if earlier.is_none() && state.preview_policies.len() >= POLICIES_MAX {
        return Err(format!("at most {POLICIES_MAX} projects with previews are allowed; disable those of one first"));
    } else if is_other && !replace && state.previews_of(parent).any(|(_, preview)| !preview.is_removing()) {
        return Err(
            "another domain, login or seed removes the existing previews with their data; to accept that, add \
                    --replace"
                .to_owned(),
        );
    } else if has_other_label && settings.label.is_some() && !replace && pull_requests::has_previews(state, parent) {
        let why = "the previews of pull requests without that label are removed with their data";
        return Err(format!("{why}; to accept that, add --replace"));
    }
    let is_restricted =
        earlier.as_ref().map_or(state.version >= proto_model::compat::versions::CALLS, |was| was.is_restricted);
    let (pull_requests, listing_problem) =
        earlier.map(|was| (was.pull_requests.clone(), was.listing_problem.clone())).unwrap_or_default();
    let policy = PreviewPolicy { settings: settings.clone(), group, pull_requests, listing_problem, is_restricted };
    state.preview_policies.insert(parent.clone(), Arc::new(policy));
    if is_other {
        remove_all(state, parent, "the domain, login or seed of previews was changed");
    }
    if has_other_label {
        pull_requests::forget_labels(state, parent);
    }
    if was.is_some_and(|was| was.link != settings.link) {
        pull_requests::deploy_again(state, parent);
    }
    Ok(())
}

fn remove_all(state: &mut State, parent: &ProjectName, cause: &str) {
    for project in Vec::from_iter(state.previews_of(parent).map(|(project, _)| project.clone())) {
        life::close(state, &project, cause);
    }
}

/// `ctl delete project`. Without `--volumes`, it promises to keep data that a preview cannot keep.
pub(super) fn delete(state: &mut State, name: &ProjectName, volumes: bool, expected: Option<u64>) -> Outcome {
    let Some(parent) = state.preview(name).map(|preview| preview.parent.clone()) else {
        return project::delete(state, name, volumes, expected);
    };
    if !volumes {
        let remove = command!("ctl preview remove {} -p {}", name_of(&parent, name), parent);
        let why = format!("{name} is a preview, whose volumes cannot be kept; to remove it with them, run `{remove}`");
        return Outcome::Rejected(Rejection::WrongState(why));
    }
    match project::other_release(name, state.project(name).map(|present| &**present), expected) {
        Some(refusal) => Outcome::Rejected(refusal),
        None => change(state, &parent, &PreviewChange::Remove(name.clone())),
    }
}

/// A backup does not know of the applies that have kept its previews alive since.
pub(super) fn extend_after_restore(state: &mut State) {
    for project in Vec::from_iter(state.previews.keys().cloned()) {
        let lifetime_ms = state.policy_of_preview(&project).map_or(0, |policy| policy.settings.expire_after_ms);
        life::extend_expiry(state, &project, lifetime_ms);
    }
}

/// For an adoption. Since the backup, a preview may have been removed, and its name given to an ordinary project. That
/// project must not expire.
pub(super) fn drop_outdated_records(state: &mut State, is_preview: &BTreeMap<ProjectName, bool>) {
    let outdated = state.previews().filter(|(project, preview)| {
        is_preview.get(*project).map_or_else(|| is_other_project(state, project, preview), |is_preview| !is_preview)
    });
    for name in Vec::from_iter(outdated.map(|(project, _)| project.clone())) {
        state.previews.remove(&name);
        state.sources.remove(&name);
        if let Some(project) = state.projects.get_mut(&name).map(Arc::make_mut) {
            project.deletion.iter_mut().for_each(|deletion| deletion.volumes = false);
        }
        state.record(
            &name,
            EventKind::PreviewRemoved,
            "the nodes have an ordinary project of that name, which stays".to_owned(),
        );
    }
}

/// The call, object and detail for the audit; `None` for the leader's own changes.
pub(super) fn describe(change: &PreviewChange) -> Option<(&'static str, String, String)> {
    let of = |call, project: &ProjectName| Some((call, format!("preview/{project}"), String::new()));
    match change {
        PreviewChange::Enable { settings: PreviewSettings { domain, max, seed, .. }, .. } => {
            let seed = seed.as_ref().map(|seed| format!(", seeded from {seed}")).unwrap_or_default();
            Some(("EnablePreviews", "previews".to_owned(), format!("at most {max} under {domain}{seed}")))
        }
        PreviewChange::Disable => Some(("DisablePreviews", "previews".to_owned(), String::new())),
        PreviewChange::Open(project) => of("OpenPreview", project),
        PreviewChange::Reset(project) => of("ResetPreview", project),
        PreviewChange::Remove(project) => of("RemovePreview", project),
        _ => None,
    }
}
