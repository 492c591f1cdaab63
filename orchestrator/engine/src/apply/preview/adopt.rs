//! Recognises the previews that were opened after the backup from which the cluster was restored.
//!
//! # Guarantees
//! A preview is deleted with its data, so a project becomes one only if its nodes say so. Without their word, it must
//! have a name that is reserved for a pull request, and nothing that a preview cannot have made.

use proto_model::fingerprint::Fingerprints;
use proto_model::id::ProjectName;
use proto_model::preview::{PREVIEWS_MAX, is_adapted, name_of, project_of};
use proto_model::revision::Revision;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::life;
use crate::git::previews::reserved_for;
use crate::model::EventKind;
use crate::model::preview::{Preview, PreviewPhase};
use crate::state::State;

/// For State with the nodes' services and volumes; `before` is State without them. Returns whether each project is a
/// preview, where that is now known.
pub(in crate::apply) fn adopt(
    state: &mut State,
    before: &State,
    reported: &BTreeMap<&ProjectName, &Fingerprints>,
) -> BTreeMap<ProjectName, bool> {
    let new = state.services().map(|service| &service.key.project).filter(|name| before.project(name).is_none());
    let mut is_preview = BTreeMap::new();
    for project in BTreeSet::from_iter(new.chain(state.previews.keys()).cloned()) {
        let identity = match reported.get(&project) {
            Some(reported) => reported.preview.clone(),
            None if let Some(identity) = of_pull_request(state, &project) => Some(identity),
            None => continue,
        };
        let is_recorded = identity.is_some_and(|(parent, id)| record(state, &project, &parent, id));
        is_preview.insert(project, is_recorded);
    }
    is_preview
}

/// Returns whether State has this preview now.
fn record(state: &mut State, project: &ProjectName, parent: &ProjectName, id: Revision) -> bool {
    let known = state.preview(project).cloned();
    if known.as_ref().is_some_and(|known| (&known.parent, known.id) == (parent, id)) {
        return true;
    }
    let is_free = state.source(project).is_none() && state.settings_of(Some(project)).is_none();
    let fits = project_of(parent, name_of(parent, project)).is_ok_and(|own| own == *project)
        && (known.is_some()
            || is_free && state.preview_policy(project).is_none() && state.previews.len() < PREVIEWS_MAX);
    let Some(policy) = state.preview_policy(parent).filter(|_| fits).cloned() else { return false };
    let runs = state.services_of(project).any(|service| state.tasks_of(&service.key).any(|task| task.is_wanted()));
    let waiting = known.as_ref().filter(|known| !runs && known.waits_for_data());
    let preview = Preview {
        parent: parent.clone(),
        group: policy.group.clone(),
        id,
        created_at: state.wall,
        expires_at: state.wall,
        pull_request: known.as_ref().and_then(|known| known.pull_request),
        phase: waiting.map_or(PreviewPhase::Ready, |known| known.phase),
        since: state.revision,
        seed_problem: String::new(),
    };
    state.previews.insert(project.clone(), Arc::new(preview));
    life::extend_expiry(state, project, policy.settings.expire_after_ms);
    state.record(project, EventKind::PreviewOpened, format!("of project {parent}, after the restored backup"));
    true
}

/// For old agents, and for a preview without tasks: the parent, and the newest id in the names of its volumes.
fn of_pull_request(state: &State, project: &ProjectName) -> Option<(ProjectName, Revision)> {
    let parent = reserved_for(state, project)?;
    let (base, recorded) = (state.recovery()?.base.1, state.preview(project).map(|preview| preview.id));
    let id_in = |name: &str| {
        let parts = name.strip_prefix(project.as_str())?.strip_prefix('_')?.split('.').skip(1);
        let ids = parts.filter_map(|part| part.parse().ok().map(Revision));
        ids.filter(|id| Some(*id) == recorded || *id > base && *id <= state.revision).max()
    };
    let mut named = state.volumes_in(project).filter(|one| one.key.slot().is_none() && one.key.data_name().is_none());
    let fits = named.all(|volume| id_in(&volume.docker_name).is_some())
        && state.services_of(project).all(|service| is_adapted(&service.spec.container));
    // Until the adopted release is recorded, a new volume has no key if an old one has that.
    let newest = state.volumes_in(project).filter_map(|volume| id_in(&volume.docker_name)).chain(recorded).max();
    fits.then(|| (parent, newest.unwrap_or(state.revision)))
}
