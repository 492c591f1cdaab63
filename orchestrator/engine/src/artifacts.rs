//! Decides which nodes keep an artifact, and when it is copied or forgotten. Pure; the server's `artifacts` acts on it.
//!
//! An image that a kept release has pinned by its id is in no registry, so it must be an artifact: an engine loses it
//! when its tag moves, or to `docker image prune`.

use proto_model::artifact::Manifest;
use proto_model::id::{NodeId, ProjectName};
use proto_model::limits::{ARTIFACT_COPIES, ARTIFACTS_PER_PROJECT_MAX};
use proto_model::needs::Ability;
use proto_model::revision::Revision;
use proto_model::spec::{ContainerSpec, Upload};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::model::{Artifact, ArtifactKey, Node, Service};
use super::state::{SHIPPING, State};

/// How long an artifact outlasts the last release that used it. A new one is not part of a release yet, either.
pub const UNUSED_KEPT_MS: u64 = 3_600_000;

/// What the leader has to do about one artifact.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Maintenance {
    /// A release uses it and there is no record: look for it on the nodes. With its name.
    Import(String),
    /// It has too few copies, and a node can take one.
    Copy,
    /// Nothing uses it. With the revision of its record.
    Forget(Revision),
}

pub fn pending_maintenance(state: &State) -> BTreeMap<ArtifactKey, Maintenance> {
    let mut pending = BTreeMap::new();
    if state.version() < SHIPPING || state.is_paused() || !state.nodes().any(|node| is_capable(node)) {
        return pending;
    }
    pending.extend(state.artifacts().map(|(key, artifact)| (key.clone(), Maintenance::Forget(artifact.modified))));
    for project in state.projects() {
        for (id, name) in used_by(state, &project.name) {
            let key = ArtifactKey::of(&project.name, id);
            let action = match state.artifact(&key).filter(|artifact| state.live_holders(artifact).next().is_some()) {
                None => Some(Maintenance::Import(name.to_owned())),
                Some(artifact) => next_holders(state, &project.name, artifact).first().map(|_| Maintenance::Copy),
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
    containers.flat_map(of_container).chain(specs().flat_map(|spec| spec.seeds()).filter_map(of_upload)).collect()
}

fn of_container(container: &ContainerSpec) -> impl Iterator<Item = (&str, &str)> {
    let image = (!container.image_id.is_empty()).then_some((container.image_id.as_str(), container.image.as_str()));
    image.into_iter().chain(container.uploads().filter_map(of_upload))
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

/// Whether the project may store this. An id never gets other content while a node has the earlier one.
pub fn admit(state: &State, project: &ProjectName, manifest: &Manifest) -> Result<(), String> {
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
        _ => Ok(()),
    }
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
