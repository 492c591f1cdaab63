//! Keeps a preview for each open pull request. Each has a Git source of its own, which follows that of the parent.

use proto_model::id::ProjectName;
use proto_model::preview::{PULL_REQUESTS_MAX, name_of_pull_request, project_of};
use proto_model::revision::Revision;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::life;
use crate::apply::source;
use crate::git::previews::{name_holder, places_taken, pull_request_source};
use crate::git::sources::bounded;
use crate::model::preview::{PreviewPolicy, PullRequest, PullRequestMarks};
use crate::model::source::{Source, SourceChange, SourceSettings};
use crate::state::State;

fn policy<'a>(state: &'a mut State, parent: &ProjectName) -> Option<&'a mut PreviewPolicy> {
    state.preview_policies.get_mut(parent).map(Arc::make_mut)
}

pub(super) fn listed(
    state: &mut State,
    parent: &ProjectName,
    configured: Revision,
    open: &Result<BTreeMap<u64, String>, String>,
    marks: &PullRequestMarks,
) -> Result<(), String> {
    let is_current = pull_request_source(state, parent).is_some_and(|it| it.configured == configured && !it.is_paused);
    let policy = policy(state, parent).filter(|_| is_current).ok_or("the source has changed in the meantime")?;
    match open {
        Err(why) => policy.listing_problem = bounded(why),
        Ok(open) if open.len() > PULL_REQUESTS_MAX => {
            policy.listing_problem = format!("more than {PULL_REQUESTS_MAX} pull requests are open");
        }
        Ok(_) if marks.label != policy.settings.label => return Err("the label has changed in the meantime".to_owned()),
        Ok(open) => {
            let known = |(number, commit): (&u64, &String)| {
                let same = policy.pull_requests.get(number).filter(|known| known.commit == *commit).cloned();
                let lacks_label = marks.label.is_some() && marks.unlabelled.contains(number);
                let (commit, is_draft) = (commit.clone(), marks.drafts.contains(number));
                (*number, PullRequest { commit, is_draft, lacks_label, ..same.unwrap_or_default() })
            };
            (policy.pull_requests, policy.listing_problem) = (open.iter().map(known).collect(), String::new());
        }
    }
    Ok(())
}

pub(super) fn announced(state: &mut State, parent: &ProjectName, number: u64, commit: &str) -> Result<(), String> {
    let has_place = followed(state, parent).iter().any(|(_, own)| *own == number);
    let known = policy(state, parent).and_then(|policy| policy.pull_requests.get_mut(&number));
    let waiting = known.filter(|known| known.commit == commit && !has_place);
    waiting.ok_or("the pull request has changed in the meantime")?.is_announced = true;
    Ok(())
}

pub(super) fn has_previews(state: &State, parent: &ProjectName) -> bool {
    !followed(state, parent).is_empty()
}

/// After a change of the label. Until the next listing, no pull request gets or loses a preview for it.
pub(super) fn forget_labels(state: &mut State, parent: &ProjectName) {
    let with_preview = followed(state, parent);
    let Some(policy) = policy(state, parent) else { return };
    for (number, pull_request) in &mut policy.pull_requests {
        pull_request.lacks_label = policy.settings.label.is_some() && with_preview.iter().all(|(_, own)| own != number);
    }
}

/// After a change of the link, which only a new release can follow.
pub(super) fn deploy_again(state: &mut State, parent: &ProjectName) {
    for (project, _) in followed(state, parent) {
        if state.source(&project).is_some_and(|source| !source.is_paused) {
            source::change(state, &project, &SourceChange::Sync);
        }
    }
}

/// Returns whether the project is that of an open pull request, which may now have a preview again.
pub(super) fn clear_dismissal(state: &mut State, parent: &ProjectName, project: &ProjectName) -> bool {
    let is_it = |number: u64| project_of(parent, &name_of_pull_request(number)).is_ok_and(|own| own == *project);
    let found = policy(state, parent).and_then(|it| it.pull_requests.iter_mut().find(|(number, _)| is_it(**number)));
    found.is_some_and(|(_, pull_request)| std::mem::take(&mut pull_request.is_dismissed))
}

/// After a change of the parent's source, which was `before`.
pub(in crate::apply) fn follow_source(state: &mut State, parent: &ProjectName, before: &Source) {
    let now = pull_request_source(state, parent).filter(|now| now.settings.url == before.settings.url);
    match now.map(|now| now.is_paused) {
        None => detach(state, parent),
        Some(is_paused) if is_paused != before.is_paused => {
            let change = if is_paused { SourceChange::Pause } else { SourceChange::Resume };
            for (project, _) in followed(state, parent) {
                source::change(state, &project, &change);
            }
        }
        Some(_) => {}
    }
    settle(state, parent);
}

/// Without their repository, nobody can tell whether the pull requests are open. So their previews stay until they expire.
fn detach(state: &mut State, parent: &ProjectName) {
    for (project, _) in followed(state, parent) {
        state.sources.remove(&project);
        life::edit(state, &project, |preview| preview.pull_request = None);
    }
    policy(state, parent).into_iter().for_each(|it| (it.pull_requests, it.listing_problem) = Default::default());
}

/// The previews that follow a pull request, with its number.
fn followed(state: &State, parent: &ProjectName) -> Vec<(ProjectName, u64)> {
    let live = state.previews_of(parent).filter(|(_, preview)| !preview.is_removing());
    live.filter_map(|(project, preview)| Some((project.clone(), preview.pull_request?))).collect()
}

/// Closes the previews of closed and unlabelled pull requests, and opens those of the newest others while there is room.
/// Drafts come last.
pub(super) fn settle(state: &mut State, parent: &ProjectName) {
    let Some(policy) = state.preview_policy(parent).cloned() else { return };
    let of_parent = pull_request_source(state, parent).map(|source| (source.settings.clone(), source.is_paused));
    for (project, number) in followed(state, parent) {
        match policy.pull_requests.get(&number) {
            None => life::close(state, &project, "its pull request is not open"),
            Some(open) if open.lacks_label => life::close(state, &project, "its pull request does not have the label"),
            Some(_) => {}
        }
    }
    let Some((settings, is_paused)) = of_parent else { return };
    let mut chosen = Vec::from_iter(policy.pull_requests.iter().rev().filter(|(_, one)| !one.lacks_label));
    chosen.sort_by_key(|(_, one)| one.is_draft);
    for (number, pull_request) in chosen {
        let Ok(project) = project_of(parent, &name_of_pull_request(*number)) else { continue };
        let is_followed = match state.preview(&project) {
            Some(known) if known.is_removing() || known.parent != *parent => false,
            Some(known) => known.pull_request.is_some() || !is_paused,
            None if is_paused || pull_request.is_dismissed => false,
            None => {
                if !pull_request.is_draft {
                    displace_drafts(state, parent, &policy, &project);
                }
                life::open(state, parent, &policy, &project).is_ok()
            }
        };
        if is_followed {
            attach(state, &project, *number, &settings, policy.settings.expire_after_ms);
        }
        if is_followed && pull_request.is_announced {
            forget_announcement(state, parent, *number);
        }
    }
}

/// Closes the previews of the oldest drafts, but only if that frees a place that `project` can take.
fn displace_drafts(state: &mut State, parent: &ProjectName, policy: &PreviewPolicy, project: &ProjectName) {
    let mut drafts = followed(state, parent);
    drafts.retain(|(_, number)| policy.pull_requests.get(number).is_some_and(|one| one.is_draft));
    drafts.sort_by_key(|(_, number)| *number);
    let needed = (places_taken(state, parent) + 1).saturating_sub(policy.settings.max as usize);
    if (1..=drafts.len()).contains(&needed) && name_holder(state, parent, project).is_none() {
        for (draft, _) in &drafts[..needed] {
            life::close(state, draft, &format!("its pull request is a draft, and gives way to {project}"));
        }
    }
}

/// The preview's own statuses replace that one, so the commit needs another if it loses its place.
fn forget_announcement(state: &mut State, parent: &ProjectName, number: u64) {
    if let Some(known) = policy(state, parent).and_then(|policy| policy.pull_requests.get_mut(&number)) {
        known.is_announced = false;
    }
}

/// A preview does not wait for checks: a forge may name them otherwise for a pull request, or not run them.
fn attach(state: &mut State, project: &ProjectName, number: u64, of_parent: &SourceSettings, lifetime_ms: u64) {
    if state.preview(project).is_some_and(|preview| preview.pull_request.is_none()) {
        life::edit(state, project, |preview| preview.pull_request = Some(number));
        life::extend_expiry(state, project, lifetime_ms);
    }
    let mut settings = SourceSettings { branch: format!("pull/{number}"), ..of_parent.clone() };
    settings.forge.iter_mut().for_each(|forge| forge.checks.clear());
    if state.source(project).is_none_or(|source| *source.settings != settings) {
        source::change(state, project, &SourceChange::Put { settings: Arc::new(settings), replace: true });
    }
}
