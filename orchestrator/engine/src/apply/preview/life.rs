//! The phases of one preview, from its opening until it is forgotten.

use proto_model::command;
use proto_model::id::{NodeId, ProjectName};
use proto_model::preview::{name_of, project_of, volume_name};
use proto_model::revision::{Revision, Wall};
use std::collections::BTreeSet;
use std::sync::Arc;

use crate::apply::release::mark_removing;
use crate::apply::{lifecycle, project, source, volume};
use crate::git::previews::{PreviewStep, next_step, obstacle};
use crate::git::sources::bounded;
use crate::model::preview::{Preview, PreviewPhase, PreviewPolicy};
use crate::model::{EventKind, LifecycleAction, Volume, VolumeKey};
use crate::state::State;

/// How long a preview waits for a release after ctl has opened it. That outlasts a build.
const APPLIED_WITHIN_MS: u64 = 3 * 3_600_000;
const OUTDATED: &str = "the preview has changed in the meantime";

pub(super) fn edit(state: &mut State, project: &ProjectName, change: impl FnOnce(&mut Preview)) {
    state.previews.get_mut(project).map(Arc::make_mut).map(change);
}

fn enter(state: &mut State, project: &ProjectName, phase: PreviewPhase) {
    let since = state.revision;
    edit(state, project, |preview| {
        (preview.phase, preview.since, preview.seed_problem) = (phase, since, String::new())
    });
}

fn first_phase(policy: &PreviewPolicy) -> PreviewPhase {
    if policy.settings.seed.is_some() { PreviewPhase::Seeding } else { PreviewPhase::Ready }
}

pub(super) fn extend_expiry(state: &mut State, project: &ProjectName, ms: u64) {
    let until = Wall(state.latest(state.wall).0.saturating_add(ms));
    edit(state, project, |preview| preview.expires_at = preview.expires_at.max(until));
}

pub(super) fn open(
    state: &mut State,
    parent: &ProjectName,
    policy: &PreviewPolicy,
    project: &ProjectName,
) -> Result<(), String> {
    project_of(parent, name_of(parent, project))?;
    if !state.preview(project).is_some_and(|known| known.parent == *parent && !known.is_removing()) {
        obstacle(state, parent, policy, project).map_or(Ok(()), Err)?;
        let preview = Preview {
            parent: parent.clone(),
            group: policy.group.clone(),
            id: state.revision,
            created_at: state.wall,
            expires_at: state.wall,
            pull_request: None,
            phase: first_phase(policy),
            since: state.revision,
            seed_problem: String::new(),
        };
        state.previews.insert(project.clone(), Arc::new(preview));
        state.record(project, EventKind::PreviewOpened, format!("of project {parent}"));
    }
    extend_expiry(state, project, policy.settings.expire_after_ms.min(APPLIED_WITHIN_MS));
    Ok(())
}

/// For a release that was accepted. The apply has started the services, which must wait if their data is not there.
pub(in crate::apply) fn after_release(state: &mut State, project: &ProjectName) {
    let Some((preview, policy)) = state.preview(project).cloned().zip(state.policy_of_preview(project)) else { return };
    let until = Wall(state.latest(state.wall).0.saturating_add(policy.settings.expire_after_ms));
    edit(state, project, |preview| preview.expires_at = until);
    if preview.phase != PreviewPhase::Ready {
        lifecycle::change(state, project, &BTreeSet::new(), LifecycleAction::Stop);
    }
    if !preview.seed_problem.is_empty() {
        // The leader tries again at once.
        enter(state, project, preview.phase);
    }
}

pub(super) fn reset(state: &mut State, project: &ProjectName) -> Result<(), String> {
    if let Some(preview) = state.preview(project).filter(|preview| preview.is_removing()) {
        let list = command!("ctl preview list -p {}", preview.parent);
        return Err(format!("preview {project} is being removed; see `{list}`"));
    }
    enter(state, project, PreviewPhase::Clearing);
    state.record(project, EventKind::PreviewResetting, "its volumes are deleted".to_owned());
    lifecycle::change(state, project, &BTreeSet::new(), LifecycleAction::Stop);
    for one_off in Vec::from_iter(state.services_of(project).filter(|s| s.is_one_off() && !s.removing).cloned()) {
        mark_removing(state, &one_off);
    }
    volume::retry_removals(state, project);
    Ok(())
}

/// Closes the preview, and keeps its pull request from getting another before its next commit.
pub(super) fn dismiss(state: &mut State, project: &ProjectName, cause: &str) {
    if let Some(preview) = state.preview(project).cloned()
        && let Some(policy) = state.preview_policies.get_mut(&preview.parent)
        && let Some(pull_request) = preview.pull_request.and_then(|n| Arc::make_mut(policy).pull_requests.get_mut(&n))
    {
        pull_request.is_dismissed = true;
    }
    volume::retry_removals(state, project);
    close(state, project, cause);
}

pub(super) fn close(state: &mut State, project: &ProjectName, cause: &str) {
    if state.preview(project).is_some_and(|preview| !preview.is_removing()) {
        enter(state, project, PreviewPhase::Removing);
        state.record(project, EventKind::PreviewRemoving, cause.to_owned());
        source::halt(state, project, "the preview was removed");
    }
    if step(state, project) == Some(PreviewStep::DeleteProject) {
        advance(state, project);
    }
}

fn step(state: &State, project: &ProjectName) -> Option<PreviewStep> {
    next_step(state, project, state.preview(project)?, state.wall)
}

pub(super) fn advance(state: &mut State, project: &ProjectName) {
    match step(state, project) {
        None => {}
        Some(PreviewStep::Expire) => dismiss(state, project, "it has expired"),
        Some(PreviewStep::DeleteProject) => _ = project::delete(state, project, true, None),
        Some(PreviewStep::RemoveVolumes(volumes)) => {
            for (key, name) in volumes {
                let known = state.volume(&key).map(|volume| (**volume).clone());
                let volume = known.unwrap_or_else(|| state.new_volume(key, name));
                state.insert_volume(Volume { removing: true, modified: state.revision, ..volume });
            }
        }
        Some(PreviewStep::Refill) => match state.policy_of_preview(project).map(|policy| first_phase(policy)) {
            Some(PreviewPhase::Seeding) => enter(state, project, PreviewPhase::Seeding),
            _ => start(state, project),
        },
        Some(PreviewStep::Forget) => forget(state, project),
    }
}

fn start(state: &mut State, project: &ProjectName) {
    enter(state, project, PreviewPhase::Ready);
    lifecycle::change(state, project, &BTreeSet::new(), LifecycleAction::Start);
}

/// The nodes then collect its images and the logs of its builds.
pub(in crate::apply) fn forget(state: &mut State, project: &ProjectName) {
    for key in Vec::from_iter(state.artifacts.keys().filter(|key| key.project == *project).cloned()) {
        state.artifacts.remove(&key);
    }
    state.project_settings.remove(&Some(project.clone()));
    state.sources.remove(project);
    state.previews.remove(project);
    state.record(project, EventKind::PreviewRemoved, String::new());
}

/// The preview's id, if it still waits for the restore that began at `since`.
fn seeding(state: &State, project: &ProjectName, since: Revision) -> Result<Revision, &'static str> {
    let preview = state.preview(project).filter(|one| one.phase == PreviewPhase::Seeding && one.since == since);
    preview.filter(|_| state.project(project).is_some()).map(|preview| preview.id).ok_or(OUTDATED)
}

pub(super) fn reserve(
    state: &mut State,
    project: &ProjectName,
    since: Revision,
    node: NodeId,
    keys: &BTreeSet<String>,
) -> Result<(), String> {
    let id = seeding(state, project, since)?;
    let is_free = |key: &String| {
        let is_own = |volume: &Arc<Volume>| volume.key.project == *project && volume.key.node == node;
        let is_declared = state.project(project).is_some_and(|present| present.spec().volumes.contains_key(key));
        is_declared && state.records_of(&volume_name(project, id, key)).all(is_own)
    };
    if !state.is_node_up(node) || !keys.iter().all(is_free) {
        return Err(OUTDATED.to_owned());
    }
    for name in keys {
        let key = VolumeKey { project: project.clone(), name: name.clone(), node };
        if state.volume(&key).is_none() {
            state.insert_volume(Volume { is_new: true, ..state.new_volume(key, volume_name(project, id, name)) });
        }
    }
    Ok(())
}

pub(super) fn seeded(
    state: &mut State,
    project: &ProjectName,
    since: Revision,
    outcome: &Result<String, String>,
) -> Result<(), String> {
    seeding(state, project, since)?;
    match outcome {
        Ok(snapshots) => {
            state.record(project, EventKind::PreviewSeeded, bounded(snapshots));
            start(state, project);
        }
        Err(why) => {
            state.record(project, EventKind::PreviewSeedFailed, bounded(why));
            edit(state, project, |preview| preview.seed_problem = bounded(why));
        }
    }
    Ok(())
}

/// For a node whose disk is filling up. Placement keeps previews away until it has free space again.
pub(in crate::apply) fn stop_on(state: &mut State, node: NodeId) {
    let tasks = state
        .tasks_on(node)
        .filter(|task| !state.policy(&task.service.project).may_use_filling_disk && !task.is_complete());
    let tasks = tasks.cloned().collect();
    volume::replace_tasks(state, tasks, "previews must leave a node whose disk is running out of space");
}
