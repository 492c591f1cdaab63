//! Decides which nodes keep an artifact, and when it is copied or forgotten. Pure; the server's `artifacts` acts on it.
//!
//! An image that a kept release has pinned by its id is in no registry, so it must be an artifact: an engine loses it
//! when its tag moves, or to `docker image prune`.
//!
//! # The pool of images
//! A project uses the uncompressed bytes of its layers, each once. Only a new release makes an old one drop out of the
//! history and free its images, so a project without room may still *renew* its release: it may upload as much as its
//! largest kept release has, and apply a release that is no larger. The pool therefore exceeds its limits by at most the
//! kept releases and `RENEWALS_WAITING`.

use proto_model::artifact::Manifest;
use proto_model::id::{NodeId, ProjectName};
use proto_model::limits::{ARTIFACT_COPIES, ARTIFACTS_PER_PROJECT_MAX};
use proto_model::needs::Ability;
use proto_model::pool::Pool;
use proto_model::revision::Revision;
use proto_model::spec::{ContainerSpec, ProjectSpec, Upload};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::admission::pools;
use crate::model::{Artifact, ArtifactKey, Node, Service};
use crate::outcome::FieldProblem;
use crate::state::{POOLS, SHIPPING, State};

/// How long an artifact outlasts the last release that used it. A new one is not part of a release yet, either.
pub const UNUSED_KEPT_MS: u64 = 3_600_000;
/// How many releases' worth of layers that no release uses a project without room may have.
const RENEWALS_WAITING: u64 = 3;
/// The layers that a project's manifests list in all. Each takes about 100 bytes of State.
pub const LISTED_LAYERS_MAX: usize = 50 * ARTIFACTS_PER_PROJECT_MAX;

/// What the leader has to do about one artifact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Maintenance {
    /// A release uses it and there is no record: look for it on the nodes. With its name.
    Import(String),
    /// It has too few copies, and a node can take one.
    Copy,
    /// A release uses it, and an earlier version has recorded it without its sizes.
    Measure,
    /// Nothing uses it. With the revision of its record.
    Forget(Revision),
}

pub fn pending_maintenance(state: &State) -> BTreeMap<ArtifactKey, Maintenance> {
    let mut pending = BTreeMap::new();
    if state.version() < SHIPPING || state.is_on_hold() || !state.nodes().any(|node| is_capable(node)) {
        return pending;
    }
    pending.extend(state.artifacts().map(|(key, artifact)| (key.clone(), Maintenance::Forget(artifact.modified))));
    for project in state.projects() {
        for (id, name) in used_by(state, &project.name) {
            let key = ArtifactKey::of(&project.name, id);
            let action = match state.artifact(&key).filter(|artifact| state.live_holders(artifact).next().is_some()) {
                None => Some(Maintenance::Import(name.to_owned())),
                Some(artifact) if !next_holders(state, &project.name, artifact).is_empty() => Some(Maintenance::Copy),
                Some(artifact) => {
                    (state.version() >= POOLS && artifact.sizes.is_empty()).then_some(Maintenance::Measure)
                }
            };
            pending.remove(&key);
            pending.extend(action.map(|action| (key, action)));
        }
    }
    pending
}

/// The ids that a project's kept releases and services use, with their names.
pub fn used_by<'a>(state: &'a State, project: &'a ProjectName) -> BTreeMap<&'a str, &'a str> {
    let specs = || state.project(project).into_iter().flat_map(|project| &project.releases).map(|r| &r.spec);
    let of_services = state.services_of(project).flat_map(|service| {
        let earlier = service.rollout.iter().flat_map(|rollout| &rollout.from).map(|from| &*from.spec);
        earlier.chain([&*service.spec])
    });
    let containers = specs().flat_map(|spec| spec.services.values()).chain(of_services).map(|spec| &*spec.container);
    containers
        .flat_map(of_container)
        .chain(specs().flat_map(|spec| spec.initial_contents()).filter_map(of_upload))
        .collect()
}

fn of_container(container: &ContainerSpec) -> impl Iterator<Item = (&str, &str)> {
    let image = (!container.image_id.is_empty()).then_some((container.image_id.as_str(), container.image.as_str()));
    image.into_iter().chain(container.uploads().filter_map(of_upload)).chain(container.mounted_builds())
}

fn of_upload(upload: &Upload) -> Option<(&str, &str)> {
    Some((upload.artifact()?, &upload.name))
}

/// The artifact's name, if a task of its project on this node uses it. Only then may the node fetch it.
pub fn needed_on<'a>(state: &'a State, key: &ArtifactKey, node: NodeId) -> Option<&'a str> {
    let tasks = state.tasks_on(node).filter(|task| task.service.project == key.project);
    let mut used = tasks.flat_map(|task| of_container(&task.container).chain(task.uploads().filter_map(of_upload)));
    used.find(|(id, _)| *id == key.id).map(|(_, name)| name)
}

/// Whether the project may store this. An id never gets other content while a node has the earlier one. `sizes` are as
/// in `Artifact`.
pub fn admit(state: &State, project: &ProjectName, manifest: &Manifest, sizes: &[u64]) -> Result<(), String> {
    match state.artifact(&ArtifactKey::of(project, &manifest.id)) {
        Some(known) if known.manifest.layers() != manifest.layers() && state.live_holders(known).next().is_some() => {
            Err(format!(
                "the project already has a different image or upload with the id {}; change or rebuild it so that \
                 it gets a new id, and apply again",
                manifest.id
            ))
        }
        None if state.artifacts_of(project).count() >= ARTIFACTS_PER_PROJECT_MAX => Err(format!(
            "the project has reached its limit of {ARTIFACTS_PER_PROJECT_MAX} images and uploads; any that no \
             release uses are removed after an hour"
        )),
        // What the project has may always be copied and measured.
        Some(known) if known.manifest.layers() == manifest.layers() => Ok(()),
        _ if state.version() < POOLS => Ok(()),
        _ => admit_new(state, project, manifest, sizes),
    }
}

fn admit_new(state: &State, project: &ProjectName, manifest: &Manifest, sizes: &[u64]) -> Result<(), String> {
    let manifests = state.artifacts_of(project).map(|artifact| &artifact.manifest).chain([manifest]);
    if manifests.flat_map(|one| &one.images).map(|image| image.layers.len()).sum::<usize>() > LISTED_LAYERS_MAX {
        return Err(format!(
            "the project's images may have at most {LISTED_LAYERS_MAX} layers in total; images that no release uses \
             are removed after an hour"
        ));
    }
    match sum(sizes.iter().copied()) <= room(state, project, &manifest.id, Some(manifest)) {
        true => Ok(()),
        false => Err(no_room(state, project)),
    }
}

/// The bytes of the project's images and large uploads.
pub fn used(state: &State, project: &ProjectName) -> u64 {
    sum(layer_sizes(state.artifacts_of(project).map(|artifact| &**artifact)).into_values())
}

/// What counts towards the limit on the sum, also of projects that have only uploaded so far. A project counts with at
/// most its share, or its renewals could take the room of all others.
pub(crate) fn counted_in_all(state: &State) -> u64 {
    let projects = BTreeSet::from_iter(state.artifacts().map(|(key, _)| &key.project));
    sum(projects.into_iter().map(|project| used(state, project).min(state.share(project, Pool::Images))))
}

fn layer_sizes<'a>(artifacts: impl Iterator<Item = &'a Artifact>) -> BTreeMap<&'a str, u64> {
    artifacts.flat_map(|artifact| artifact.manifest.layers().into_iter().zip(artifact.sizes.iter().copied())).collect()
}

fn sum(sizes: impl Iterator<Item = u64>) -> u64 {
    sizes.fold(0, u64::saturating_add)
}

fn ids_of(spec: &ProjectSpec) -> BTreeSet<&str> {
    let of_containers = spec.services.values().flat_map(|service| of_container(&service.container));
    of_containers.chain(spec.initial_contents().filter_map(of_upload)).map(|(id, _)| id).collect()
}

fn bytes_of(state: &State, project: &ProjectName, ids: &BTreeSet<&str>) -> u64 {
    let artifacts = ids.iter().filter_map(|id| state.artifact(&ArtifactKey::of(project, id)));
    sum(layer_sizes(artifacts.map(|artifact| &**artifact)).into_values())
}

/// The ids that each kept release uses, and their bytes.
fn kept_releases<'a>(state: &'a State, project: &ProjectName) -> Vec<(BTreeSet<&'a str>, u64)> {
    let ids = state.project(project).into_iter().flat_map(|project| &project.releases).map(|kept| ids_of(&kept.spec));
    let with_bytes = |ids: BTreeSet<&'a str>| {
        let bytes = bytes_of(state, project, &ids);
        (ids, bytes)
    };
    ids.map(with_bytes).collect()
}

/// The most bytes that the artifact may have, including the layers that are counted already. Without its manifest,
/// that may be any of the project's layers.
pub fn room(state: &State, project: &ProjectName, id: &str, manifest: Option<&Manifest>) -> u64 {
    let known = state.artifact(&ArtifactKey::of(project, id));
    let is_unmeasured =
        |known: &Artifact| known.sizes.is_empty() && manifest.is_none_or(|m| m.layers() == known.manifest.layers());
    if state.version() < POOLS || known.is_some_and(|known| is_unmeasured(known)) {
        return u64::MAX;
    }
    let counted = layer_sizes(state.artifacts_of(project).map(|artifact| &**artifact));
    let used = sum(counted.values().copied());
    let free = (state.share(project, Pool::Images).saturating_sub(used))
        .min(state.pool_limit(Pool::Images).saturating_sub(counted_in_all(state)));
    let shared = manifest.map_or(used, |new| sum(new.layers().into_iter().filter_map(|id| counted.get(id).copied())));
    shared.saturating_add(free).max(room_to_renew(state, project, id, used, shared))
}

fn room_to_renew(state: &State, project: &ProjectName, id: &str, used: u64, shared: u64) -> u64 {
    let releases = kept_releases(state, project);
    let largest = releases.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
    let in_releases = releases.iter().flat_map(|(ids, _)| ids.iter().copied()).collect();
    let waiting = used.saturating_sub(bytes_of(state, project, &in_releases));
    let new_max = largest.min(largest.saturating_mul(RENEWALS_WAITING).saturating_sub(waiting));
    // A release that was applied before its upload grows by it, also by the layers that the project has.
    let growing = releases.iter().filter(|(ids, _)| ids.contains(id)).map(|(_, bytes)| *bytes).max();
    shared.saturating_add(new_max).min(growing.map_or(u64::MAX, |bytes| largest - bytes))
}

/// Why more than `room` is refused.
pub fn no_room(state: &State, project: &ProjectName) -> String {
    let (what, remedy) = tighter_limit(state, project);
    format!("the images and uploads of project {project} would exceed {what}; {remedy}")
}

fn tighter_limit(state: &State, project: &ProjectName) -> (String, String) {
    let (what, raise) = pools::tighter_limit(state, project, Pool::Images, used(state, project), counted_in_all(state));
    (what, format!("those that no kept release uses are removed after an hour; make them smaller, or {raise}"))
}

/// A project that is over a limit may not apply a release with more bytes than any that it keeps.
pub(crate) fn admit_release(state: &State, spec: &ProjectSpec) -> Option<FieldProblem> {
    let project = &spec.name;
    if state.version() < POOLS {
        return None;
    }
    let bytes = bytes_of(state, project, &ids_of(spec));
    let grows = bytes > 0 && kept_releases(state, project).iter().all(|(_, kept)| bytes > *kept);
    let is_over = || {
        used(state, project) > state.share(project, Pool::Images)
            || counted_in_all(state) > state.pool_limit(Pool::Images)
    };
    (grows && is_over()).then(|| {
        let (what, hint) = tighter_limit(state, project);
        let message = format!("the project's images and uploads exceed {what}, and this release would have more");
        FieldProblem { field: "services".to_owned(), message, hint }
    })
}

pub fn is_capable(node: &Node) -> bool {
    node.is_up() && node.info.features.contains(Ability::Artifacts.feature())
}

/// The nodes that can take a copy, best first: those with most of its layers, then those that run the project. The order
/// is stable, so that an upload that was cut goes on at the same node.
pub fn candidates(state: &State, project: &ProjectName, manifest: &Manifest) -> Vec<NodeId> {
    let (layers, mut has) = (manifest.layers(), BTreeMap::<NodeId, BTreeSet<&str>>::new());
    for artifact in state.artifacts_of(project) {
        let shared = &artifact.manifest.layers() & &layers;
        artifact.holders.iter().for_each(|node| has.entry(*node).or_default().extend(&shared));
    }
    let busy = nodes_of(state, project);
    let mut nodes = Vec::from_iter(state.nodes().filter(|node| is_capable(node)));
    nodes.sort_by_key(|node| {
        let id = node.info.id;
        (!is_fit(node), Reverse(has.get(&id).map_or(0, BTreeSet::len)), !busy.contains(&id), id)
    });
    nodes.iter().map(|node| node.info.id).collect()
}

fn nodes_of(state: &State, project: &ProjectName) -> BTreeSet<NodeId> {
    state.services_of(project).flat_map(|service| state.tasks_of(&service.key)).map(|task| task.node).collect()
}

/// The nodes to try for one more copy; none if there are enough. A copy on a drained node does not count.
pub fn next_holders(state: &State, project: &ProjectName, artifact: &Artifact) -> Vec<NodeId> {
    let stays = |id: &NodeId| state.node(*id).is_some_and(|node| !node.draining);
    if state.live_holders(artifact).filter(stays).count() >= ARTIFACT_COPIES {
        return Vec::new();
    }
    let mut nodes = candidates(state, project, &artifact.manifest);
    nodes.retain(|id| !artifact.holders.contains(id) && state.node(*id).is_some_and(|node| is_fit(node)));
    nodes
}

/// The node that gets its copy of an upload at the same time as `first`.
pub fn second_holder(state: &State, project: &ProjectName, manifest: &Manifest, first: NodeId) -> Option<NodeId> {
    let mut nodes = candidates(state, project, manifest).into_iter();
    nodes.find(|id| *id != first && state.node(*id).is_some_and(|node| is_fit(node)))
}

fn is_fit(node: &Node) -> bool {
    !node.draining && !node.is_shutting_down() && node.conditions.disk_problem.is_empty()
}

/// The nodes that can send a layer of this project, each with an artifact that it has the layer from.
pub fn sources(state: &State, project: &ProjectName, layer: &str) -> BTreeMap<NodeId, String> {
    let with_it = state.artifacts_of(project).filter(|artifact| artifact.manifest.layers().contains(layer));
    with_it.flat_map(|artifact| state.live_holders(artifact).map(|node| (node, artifact.manifest.id.clone()))).collect()
}

/// The nodes whose engine or disk may have what has no record, those that run the project first.
pub fn import_nodes(state: &State, project: &ProjectName) -> Vec<NodeId> {
    let busy = nodes_of(state, project);
    let mut nodes = Vec::from_iter(state.nodes().filter(|node| is_capable(node)).map(|node| node.info.id));
    nodes.sort_by_key(|id| !busy.contains(id));
    nodes
}

/// For `ctl why`: what of a service would not survive the loss of a node.
pub fn at_risk(state: &State, service: &Service) -> Vec<String> {
    let risk = |(id, name): (&str, &str)| {
        let artifact = state.artifact(&ArtifactKey::of(&service.key.project, id))?;
        match Vec::from_iter(state.live_holders(artifact))[..] {
            [] => Some(format!(
                "new tasks may fail to start, because no available node has a copy of `{name}`; run `ctl apply` to \
                 upload it again"
            )),
            [only] if state.nodes().count() > 1 => Some(format!(
                "only {} has a copy of `{name}`; it will be copied to another node as soon as possible",
                state.node_name(only)
            )),
            _ => None,
        }
    };
    of_container(&service.spec.container).filter_map(risk).collect()
}
