//! The rules of previews: which names they may have, what their removal does next, and where a seed is restored.

use proto_model::command;
use proto_model::compat::versions::PREVIEW_CHOICES;
use proto_model::id::{NodeId, ProjectName};
use proto_model::node::FEATURE_SOURCES;
use proto_model::preview::{
    PREVIEWS_MAX, is_adapted, is_volume_of, name_of_pull_request, parent_of_group, parent_of_pull_request, project_of,
    urls,
};
use proto_model::revision::Wall;
use std::collections::{BTreeMap, BTreeSet};

use crate::copies::{backup, takes_copies};
use crate::git::sources::{NO_BUILD_NODE, build_nodes_for, differs_beyond_numbers, unreported};
use crate::model::preview::{Preview, PreviewPhase, PreviewPolicy, PullRequestMarks};
use crate::model::source::Source;
use crate::model::{Node, Volume, VolumeKey};
use crate::placement::FreeCapacity;
use crate::placement::filter::check_eligible;
use crate::state::State;

/// What is due for a preview without anybody asking.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PreviewStep {
    Expire,
    DeleteProject,
    /// With their names in Docker. Those that only a node's inventory has get a record.
    RemoveVolumes(Vec<(VolumeKey, String)>),
    /// A reset has deleted all data.
    Refill,
    /// Nothing is left of it.
    Forget,
}

pub fn next_step(state: &State, project: &ProjectName, preview: &Preview, wall: Wall) -> Option<PreviewStep> {
    if !preview.is_removing() && state.earliest(wall) >= preview.expires_at {
        return Some(PreviewStep::Expire);
    }
    // A locked volume is being written, and a restore would create it again behind its removal.
    let is_locked = || state.volumes_in(project).any(|volume| volume.locked_until.is_some());
    let has_tasks = || state.services_of(project).any(|service| state.tasks_of(&service.key).next().is_some());
    match (preview.phase, state.project(project)) {
        (PreviewPhase::Seeding | PreviewPhase::Ready, _) => return None,
        _ if is_locked() => return None,
        (PreviewPhase::Removing, Some(present)) => {
            return present.deletion.is_none_or(|deletion| !deletion.volumes).then_some(PreviewStep::DeleteProject);
        }
        _ if has_tasks() => return None,
        _ => {}
    }
    let removable = removable_volumes(state, project, preview);
    if !removable.is_empty() {
        Some(PreviewStep::RemoveVolumes(removable))
    } else if state.volumes_in(project).next().is_some() {
        None
    } else if preview.is_removing() {
        state.source(project).and_then(|source| unreported(source)).is_none().then_some(PreviewStep::Forget)
    } else {
        Some(PreviewStep::Refill)
    }
}

fn removable_volumes(state: &State, project: &ProjectName, preview: &Preview) -> Vec<(VolumeKey, String)> {
    let recorded = state.volumes_in(project).filter(|volume| !volume.removing && !is_held(state, volume));
    let mut all = Vec::from_iter(recorded.map(|volume| (volume.key.clone(), volume.docker_name.clone())));
    // Such as what a second restore has set aside.
    for (node, inventory) in state.inventories() {
        let labelled = inventory.found.iter().filter(|(_, found)| found.project == project.as_str());
        let own = labelled.map(|(name, _)| name).filter(|name| is_volume_of(project, preview.id, name));
        let unrecorded = own.filter(|name| state.record_on(project, name, node).is_none());
        all.extend(unrecorded.map(|name| (VolumeKey::unnamed(project, name, node), name.clone())));
    }
    all
}

/// Whether something other than its preview uses the volume.
pub fn is_held(state: &State, volume: &Volume) -> bool {
    volume.removal_refused
        || state.node(volume.key.node).is_some_and(|node| node.conditions.kept_volumes.contains(&volume.docker_name))
        || state.is_volume_used(volume)
        || state.service_naming(volume).is_some_and(|service| service.key.project != volume.key.project)
}

/// Whether the project has a named volume or a container that this preview cannot have made.
pub(crate) fn is_other_project(state: &State, project: &ProjectName, preview: &Preview) -> bool {
    let mut named = state.volumes_in(project).filter(|one| one.key.slot().is_none() && one.key.data_name().is_none());
    named.any(|volume| !is_volume_of(project, preview.id, &volume.docker_name))
        || state.services_of(project).any(|service| !is_adapted(&service.spec.container))
}

/// Whether only a preview can have had this name, and nothing of it is left in State.
pub fn was_preview(state: &State, name: &ProjectName) -> bool {
    reserved_for(state, name).is_some() && what_uses_name(state, name).is_none()
}

/// The parent for whose previews this name is kept free: that of their group, or of a pull request.
pub fn reserved_for(state: &State, name: &ProjectName) -> Option<ProjectName> {
    parent_of_group(name).or_else(|| parent_of_pull_request(name)).filter(|it| state.preview_policy(it).is_some())
}

/// What already has a name that a preview or a group is to get.
pub(crate) fn what_uses_name(state: &State, name: &ProjectName) -> Option<&'static str> {
    let is_seed = |(_, policy): (_, &std::sync::Arc<PreviewPolicy>)| policy.settings.seed.as_ref() == Some(name);
    // Under a reserved name, these are late uploads for an earlier preview.
    let has_artifacts = reserved_for(state, name).is_none() && state.artifacts.keys().any(|key| key.project == *name);
    let holders = [
        (state.preview(name).is_some(), "a preview"),
        (state.project(name).is_some() || state.preview_policy(name).is_some(), "a project"),
        (state.preview_policies().any(is_seed), "the seed of previews"),
        (state.stored_source(name).is_some(), "a Git source"),
        (state.volumes_in(name).next().is_some(), "a deleted project that still has volumes"),
        (has_artifacts, "a project that has images or files in the cluster"),
    ];
    holders.into_iter().find(|(holds, _)| *holds).map(|(_, what)| what)
}

/// Why `parent` cannot get a new preview with this project's name now.
pub fn obstacle(state: &State, parent: &ProjectName, policy: &PreviewPolicy, project: &ProjectName) -> Option<String> {
    let max = policy.settings.max as usize;
    let (removing, live): (Vec<_>, Vec<_>) = state.previews_of(parent).partition(|(_, one)| one.is_removing());
    let list = || command!("ctl preview list -p {}", parent);
    Some(if removing.iter().any(|(name, _)| *name == project) {
        format!("the earlier preview {project} is still being removed; see `{}`", list())
    } else if let Some(what) = name_holder(state, parent, project) {
        format!("the name {project} belongs to {what}")
    } else if live.len() >= max {
        format!("project {parent} may have at most {max} previews; remove one, or ask an admin to raise `--max`")
    } else if removing.len() >= max {
        format!("too many previews of project {parent} are still being removed; see `{}`", list())
    } else if state.previews.len() >= PREVIEWS_MAX {
        format!("at most {PREVIEWS_MAX} previews are allowed in a cluster; remove one first")
    } else {
        return None;
    })
}

/// What keeps a new preview of `parent` from having this name.
pub(crate) fn name_holder(state: &State, parent: &ProjectName, project: &ProjectName) -> Option<&'static str> {
    let has_settings = || state.settings_of(Some(project)).map(|_| "a project with stored settings");
    let is_for_other = || reserved_for(state, project).filter(|other| other != parent).map(|_| "other previews");
    what_uses_name(state, project).or_else(has_settings).or_else(is_for_other)
}

/// How many of the places that `--max` allows are in use.
pub fn places_taken(state: &State, parent: &ProjectName) -> usize {
    state.previews_of(parent).filter(|(_, preview)| !preview.is_removing()).count()
}

/// The pull requests that have no place, and whose commits have no status that says so. The newest comes first.
pub fn unannounced(state: &State, parent: &ProjectName) -> Vec<(u64, String)> {
    let is_followed = pull_request_source(state, parent).is_some_and(|source| !source.is_paused);
    let is_on = is_followed && !state.is_on_hold() && state.version() >= PREVIEW_CHOICES;
    let Some(policy) = state.preview_policy(parent).filter(|_| is_on) else { return Vec::new() };
    // One that is being removed may still post the outcome of its build.
    let has_preview = |number: u64| {
        project_of(parent, &name_of_pull_request(number)).is_ok_and(|project| state.preview(&project).is_some())
    };
    // Two pull requests of one branch share their statuses, and the link of one must stay.
    let is_shown = |commit: &String| state.previews_of(parent).any(|(it, _)| commit_of(state, it) == Some(commit));
    let waiting = policy.pull_requests.iter().rev().filter(|(_, one)| one.wants_preview() && !one.is_announced);
    let waiting = waiting.filter(|(number, one)| !has_preview(**number) && !is_shown(&one.commit));
    waiting.map(|(number, one)| (*number, one.commit.clone())).collect()
}

/// The source whose pull requests get previews. Only a forge's API tells a fork from a branch.
pub fn pull_request_source<'a>(state: &'a State, parent: &ProjectName) -> Option<&'a Source> {
    state.preview_policy(parent)?;
    state.source(parent).filter(|source| source.settings.forge.is_some()).map(|source| &**source)
}

/// Whether a listing differs from what State has.
pub fn is_news(
    policy: &PreviewPolicy,
    listed: &Result<BTreeMap<u64, String>, String>,
    marks: &PullRequestMarks,
) -> bool {
    match listed {
        Ok(open) => {
            let known = policy.pull_requests.iter().map(|(number, known)| (number, &known.commit));
            !policy.listing_problem.is_empty() || known.ne(open) || policy.marks() != *marks
        }
        Err(text) => differs_beyond_numbers(text, &policy.listing_problem),
    }
}

/// The newest commit of a preview's pull request.
pub fn commit_of<'a>(state: &'a State, project: &ProjectName) -> Option<&'a String> {
    let number = state.preview(project)?.pull_request?;
    Some(&state.policy_of_preview(project)?.pull_requests.get(&number)?.commit)
}

/// What stands in for a poll of a preview's source: the node to build on, and the commit. `None` for other projects.
pub fn poll_of_preview(state: &State, project: &ProjectName) -> Option<Result<(NodeId, String), &'static str>> {
    // The node that has built the parent is known to reach the repository.
    let own = state.source(project).filter(|source| !source.attempts.is_empty());
    let source = own.or(state.source(&state.preview(project)?.parent)).map(|source| &**source);
    let node = build_nodes_for(state, project, source).first().copied().ok_or(NO_BUILD_NODE);
    Some(node.and_then(|node| Ok((node, commit_of(state, project).ok_or("its pull request is not open")?.clone()))))
}

pub fn link(state: &State, project: &ProjectName) -> Option<String> {
    urls(state.project(project)?.spec(), &state.preview_terms(project)?).into_iter().next().map(|(_, url)| url)
}

/// A volume of the seed that a preview gets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeedVolume {
    pub key: String,
    /// The seed's name for it in Docker.
    pub saved_as: String,
    /// The backup target.
    pub target: String,
}

/// The volumes that the seed backs up. One that belongs to the parent, and is only shared with the seed, is left out.
pub fn seed_volumes(state: &State, parent: &ProjectName, seed: &ProjectName) -> Vec<SeedVolume> {
    let Some(spec) = state.project(seed).map(|project| project.spec()) else { return Vec::new() };
    let backed_up = spec.copies.iter().filter_map(|(key, policy)| {
        let (saved_as, target) = (spec.volumes.get(key)?.name_in_docker(seed, key), &policy.backup.as_ref()?.target);
        Some(SeedVolume { key: key.clone(), saved_as, target: target.clone() })
    });
    backed_up.filter(|volume| state.recorded_owner(&volume.saved_as) != Some(parent)).collect()
}

/// The nodes that can take these volumes of a preview, the best first: those with room for its services, then those
/// that get the targets' keys anyway, those without the data of other projects than previews, the seed's own, and those
/// with the fewest volumes. They all go to one node, since a service may need them together.
pub fn seed_nodes(state: &State, project: &ProjectName, volumes: &[SeedVolume]) -> Vec<NodeId> {
    let is_seeded = |key: &String| volumes.iter().any(|volume| volume.key == *key);
    let reserved = state.volumes_in(project).find(|volume| is_seeded(&volume.key.name)).map(|volume| volume.key.node);
    let users = Vec::from_iter(state.services_of(project).filter(|service| service.volumes.keys().any(is_seeded)));
    let targets = Vec::from_iter(volumes.iter().filter_map(|volume| state.backup_target(&volume.target)));
    let is_fit = |node: &Node| {
        takes_copies(node)
            && reserved.is_none_or(|reserved| reserved == node.info.id)
            // An older agent would not check its free space.
            && node.info.features.contains(FEATURE_SOURCES)
            && targets.iter().all(|target| backup::check_node(node, &target.location).is_ok())
            && users.iter().all(|service| check_eligible(&service.spec, node).is_ok())
    };
    let of_others = state.volumes().filter(|volume| state.policy(&volume.key.project).protects_data);
    let with_other_data = BTreeSet::from_iter(of_others.map(|volume| volume.key.node));
    let mut nodes = Vec::from_iter(state.nodes().filter(|node| is_fit(node)).map(|node| node.info.id));
    let free_capacity = FreeCapacity::of(state);
    nodes.sort_by_cached_key(|id| {
        let wanted = users.iter().map(|service| service.spec.reservations).chain([free_capacity.reserved(*id)]);
        let (cpu, memory) = wanted.fold((0u128, 0u128), |(cpu, memory), more| {
            (cpu + u128::from(more.cpu_millis), memory + u128::from(more.memory_bytes))
        });
        let has_room = |node: &Node| cpu <= node.info.cpu_millis.into() && memory <= node.info.memory_bytes.into();
        let here = Vec::from_iter(state.volumes().filter(|volume| volume.key.node == *id));
        let saved = Vec::from_iter(here.iter().filter_map(|v| Some((v, state.copy_policy(v)?.backup.as_ref()?))));
        let has_keys = volumes.iter().all(|seed| saved.iter().any(|(_, backup)| backup.target == seed.target));
        let has_seed = volumes.iter().any(|seed| saved.iter().any(|(volume, _)| volume.docker_name == seed.saved_as));
        (
            !state.node(*id).is_some_and(|node| has_room(node)),
            !has_keys,
            with_other_data.contains(id),
            !has_seed,
            here.len(),
        )
    });
    nodes
}
