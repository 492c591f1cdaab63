//! Finds the files that a spec mounts from its nodes and that those lack, before the spec is applied.
//!
//! Pure: `api` puts the `questions` to the nodes. A node is asked only about a container that the project may run on it,
//! so an answer tells no more than that container could find out. Nothing is reported on a guess, because the agent
//! checks again before it creates a container.

use proto_model::id::{NodeId, ServiceKey, ServiceName};
use proto_model::needs::{self, Grants};
use proto_model::spec::{ContainerSpec, Mount, MountSource, ProjectSpec, ServiceMode, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};

use crate::placement::constraint::is_eligible;
use crate::state::State;

/// Mounts that are checked for one project, which bounds the work of each node.
pub const HOST_PATHS_CHECKED_MAX: usize = 256;

/// In bytes. Each node gets a copy of the question, so longer paths are left to the agent.
const LONGEST_CHECKED: usize = 512;

pub type PathsByNode = BTreeMap<NodeId, BTreeSet<String>>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingPath {
    pub service: ServiceName,
    pub path: String,
    pub node: NodeId,
    /// The release needs the service to start, and it can start nowhere.
    pub blocks: bool,
}

#[derive(Debug)]
pub struct HostPathCheck(Vec<ServiceCheck>);

#[derive(Debug)]
struct ServiceCheck {
    name: ServiceName,
    /// Each with whether it must exist as soon as the spec is applied.
    paths: BTreeMap<String, bool>,
    nodes: BTreeSet<NodeId>,
    /// The service runs on each of `nodes`, instead of on any.
    needs_each: bool,
}

impl HostPathCheck {
    pub fn of(state: &State, spec: &ProjectSpec, granted: &Grants) -> HostPathCheck {
        let (mut checks, mut left) = (Vec::new(), HOST_PATHS_CHECKED_MAX);
        for (name, service) in &spec.services {
            let key = ServiceKey { project: spec.name.clone(), service: name.clone() };
            let is_global = service.mode == ServiceMode::Global;
            let starts = service.job.is_none() && (is_global || service.replicas > 0);
            // A container keeps a file that was deleted under it.
            let is_mounted = |path| {
                state.tasks_of(&key).any(|task| task.has_container() && needed(&task.container).any(|had| had == path))
            };
            let is_due = |path| starts && !is_mounted(path) && !may_be_created(spec, name, path);
            let paths = BTreeMap::from_iter(needed(&service.container).take(left).map(|p| (p.to_owned(), is_due(p))));
            if paths.is_empty() {
                continue;
            }
            left = left.saturating_sub(needed(&service.container).count());
            let bound = if is_global { BTreeSet::new() } else { bound_nodes(state, spec, &key, service) };
            let nodes = state.nodes().filter(|node| {
                (bound.is_empty() || bound.contains(&node.info.id))
                    && is_eligible(service, node)
                    && needs::lack(&service.container, &spec.volumes, &node.info.features, granted, &[]).is_none()
                    && node.is_up()
            });
            let nodes = nodes.map(|node| node.info.id).collect();
            checks.push(ServiceCheck { name: name.clone(), paths, nodes, needs_each: is_global || !bound.is_empty() });
        }
        HostPathCheck(checks)
    }

    pub fn questions(&self) -> PathsByNode {
        let mut questions = PathsByNode::new();
        for check in &self.0 {
            for node in &check.nodes {
                questions.entry(*node).or_default().extend(check.paths.keys().cloned());
            }
        }
        questions
    }

    /// Names one node for each service. A node that is not in `absent` may have everything.
    pub fn missing(&self, absent: &PathsByNode) -> Vec<MissingPath> {
        let mut missing = Vec::new();
        for check in &self.0 {
            let lacked = |node: NodeId| {
                check.paths.iter().filter(move |(path, _)| absent.get(&node).is_some_and(|all| all.contains(*path)))
            };
            let nodes = check.nodes.iter().copied();
            let starts_nowhere = nodes.clone().all(|node| lacked(node).any(|(_, is_due)| *is_due));
            let concerned = nodes.filter(|node| !check.needs_each || lacked(*node).next().is_some());
            let Some(node) = concerned.min_by_key(|node| lacked(*node).count()) else { continue };
            missing.extend(lacked(node).map(|(path, is_due)| MissingPath {
                service: check.name.clone(),
                path: path.clone(),
                node,
                blocks: *is_due && starts_nowhere,
            }));
        }
        missing
    }
}

fn needed(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    container
        .mounts
        .iter()
        .filter_map(Mount::needed_on_host)
        .filter(|path| path.starts_with('/') && path.len() <= LONGEST_CHECKED)
}

/// Whether another service may write the path first, as one that generates a certificate does.
fn may_be_created(spec: &ProjectSpec, reader: &ServiceName, wanted: &str) -> bool {
    let others = spec.services.iter().filter(|(name, _)| *name != reader);
    others.flat_map(|(_, service)| &service.container.mounts).any(|mount| match &mount.source {
        MountSource::Bind { path, .. } if is_within(path, wanted) => mount.needed_on_host().is_none(),
        MountSource::Bind { path, .. } => !mount.read_only && is_within(wanted, path),
        _ => false,
    })
}

fn is_within(path: &str, directory: &str) -> bool {
    path.strip_prefix(directory.trim_end_matches('/')).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The nodes that the service's data ties it to, if the new spec keeps that data.
fn bound_nodes(state: &State, spec: &ProjectSpec, key: &ServiceKey, wanted: &ServiceSpec) -> BTreeSet<NodeId> {
    let Some(present) = state.service(key) else { return BTreeSet::new() };
    let mut data = present.spec.container.mounts.iter().filter(|mount| mount.volume().or(mount.data_path()).is_some());
    let keeps_data = data.all(|mount| wanted.container.mounts.contains(mount))
        && present.spec.shared_storage == wanted.shared_storage
        && present.volumes.iter().all(|(name, volume)| spec.volumes.get(name) == Some(volume));
    let bound = state.tasks_of(key).filter(|task| keeps_data && task.is_wanted() && state.is_bound(present, task));
    bound.map(|task| task.node).collect()
}
