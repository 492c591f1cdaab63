//! The rules for a project that Docker Compose has on one of the nodes: taking it over, and handing it back.
//!
//! Compose's containers show which data the project really uses. Whoever runs next must get exactly that data.

use proto_model::command;
use proto_model::id::{NodeId, ProjectName};
use proto_model::inventory::{ComposeContainer, Inventory, describe, is_generated_name, is_path, leaving_by_hand};
use proto_model::spec::{Mount, MountSource, ProjectSpec, ServiceSpec, is_configuration};

use super::needs::Wanted;
use crate::admission::problem;
use crate::model::Tie;
use crate::model::data::name_of;
use crate::model::volume::title;
use crate::outcome::FieldProblem;
use crate::placement::location::{Location, node_names};
use crate::state::State;

/// The nodes that are up and have containers of Compose for a project.
fn hosts<'a>(state: &'a State, project: &'a ProjectName) -> impl Iterator<Item = (NodeId, Vec<&'a ComposeContainer>)> {
    let up = state.inventories().filter(|(node, _)| state.is_node_up(*node));
    let all = up.map(|(node, inventory)| (node, Vec::from_iter(inventory.compose_of(project.as_str()))));
    all.filter(|(_, containers)| !containers.is_empty())
}

/// Refuses a new project with data while Compose can still run it, or if it would not get Compose's data.
pub(super) fn admit(state: &State, spec: &ProjectSpec, all: &[Wanted<'_>]) -> Vec<FieldProblem> {
    let mut problems = Vec::new();
    for (node, containers) in hosts(state, &spec.name).filter(|_| state.project(&spec.name).is_none()) {
        let host = state.node_name(node);
        let has_volumes = containers.iter().flat_map(|c| c.mounts.values()).any(|name| !is_path(name));
        let has_other_paths = containers.iter().any(|container| !other_mounts(spec, container, &host).is_empty());
        let has_data = has_volumes || has_other_paths || all.iter().any(|one| one.need.tie == Tie::Node);
        match containers.iter().find(|container| !container.retired || container.running) {
            Some(container) if has_data => {
                let verb = if container.running { "runs" } else { "has stopped containers of" };
                let message = format!(
                    "Docker Compose {verb} project {} on {host} (found container `{}`)",
                    spec.name, container.name
                );
                let hint = "to take over the project with its data, run `ctl apply --take-over`. If yours is an \
                            unrelated project, choose another project name with -p";
                problems.push(problem("name", &message, hint));
            }
            Some(_) => {}
            None => {
                problems.extend(containers.iter().flat_map(|container| other_mounts(spec, container, &host)));
                problems.extend(all.iter().filter_map(|one| other_copy(state, spec, one, node, &containers)));
            }
        }
    }
    problems.dedup();
    problems
}

/// For a project that runs under both, where `admit` allows that.
pub(super) fn notices(state: &State, spec: &ProjectSpec) -> Vec<String> {
    let running = hosts(state, &spec.name).filter(|(_, containers)| containers.iter().any(|c| c.running));
    let notice = |(node, _)| {
        let offer = if state.project(&spec.name).is_none() { "; `ctl apply --take-over` would replace it" } else { "" };
        format!("Docker Compose runs project {} on {} too{offer}", spec.name, state.node_name(node))
    };
    running.map(notice).collect()
}

/// The paths at which the manifest mounts other data than a container of Compose has.
fn other_mounts(spec: &ProjectSpec, container: &ComposeContainer, host: &str) -> Vec<FieldProblem> {
    let Some((name, service)) = spec.services.iter().find(|(name, _)| name.as_str() == container.service) else {
        return Vec::new();
    };
    let differs = |(path, theirs): (&String, &String)| {
        let mount = service.container.mounts.iter().find(|mount| mount.target.trim_end_matches('/') == path);
        let ours = match mount.and_then(|mount| name_of(&spec.name, mount, &spec.volumes)) {
            Some(ours) if ours == *theirs => return None,
            Some(ours) => describe(&ours),
            // Anonymous volumes are adopted.
            None if is_generated_name(theirs) => return None,
            // Compose mounts secrets and configs as host paths.
            None if is_path(theirs) && (is_configuration(path) || is_file_of(service, path)) => return None,
            None if mount.is_some() => "something else".to_owned(),
            None => "nothing".to_owned(),
        };
        let message =
            format!("Docker Compose mounts {} at {path}, but this file mounts {ours} there", describe(theirs));
        let relative = match spec.directories.is_empty() {
            true => String::new(),
            false => format!(". For a relative path, run ctl in the project's directory on {host}"),
        };
        let hint = format!(
            "mount the volume (by its `name:`) or the host directory that Compose uses on {host}{relative}. If you do want different data, \
             first remove Compose's containers there with `docker compose down`, which keeps named volumes"
        );
        Some(problem(&format!("services.{name}.volumes"), &message, &hint))
    };
    container.mounts.iter().filter_map(differs).collect()
}

fn is_file_of(service: &ServiceSpec, target: &str) -> bool {
    // What a container could write into an upload is lost with it, so only a read-only one can replace a host path.
    let is_upload = |mount: &Mount| matches!(mount.source, MountSource::Upload(_)) && mount.read_only;
    target.starts_with("/run/secrets/")
        || service.container.files.iter().any(|file| file.target == target)
        || service.container.mounts.iter().any(|mount| mount.target.trim_end_matches('/') == target && is_upload(mount))
}

/// The cluster has used another node's copy before, and would again.
fn other_copy(
    state: &State,
    spec: &ProjectSpec,
    one: &Wanted<'_>,
    node: NodeId,
    containers: &[&ComposeContainer],
) -> Option<FieldProblem> {
    let (Location::Recorded(nodes) | Location::Found(nodes)) = &one.location else { return None };
    let is_composes = containers.iter().flat_map(|c| c.mounts.values()).any(|name| *name == one.need.name);
    let host = state.node_name(node);
    let message = format!(
        "Docker Compose uses {} on {host}, but the cluster uses the copy on {}",
        one.need,
        node_names(state, nodes)
    );
    let hint = format!(
        "to keep using Compose's copy, run `{}`; to use the cluster's copy, remove Compose's containers on {host} \
         with `docker compose down`",
        command!("ctl volume use {} --node {}", title(&spec.name, &one.need.name), host)
    );
    (one.need.tie == Tie::Node && is_composes && !nodes.contains(&node)).then(|| problem(&one.field(), &message, &hint))
}

/// The node on which Compose has the project, and the inventory that it will report once the containers are retired.
///
/// # Errors
/// Why the project cannot be taken over.
pub fn after_retirement(state: &State, project: &ProjectName) -> Result<(NodeId, Inventory), String> {
    if state.project(project).is_some() {
        return Err(format!("the cluster has a project {project} already; apply it without --take-over"));
    }
    let found: Vec<_> = hosts(state, project).collect();
    let [(node, containers)] = &found[..] else {
        let nodes = node_names(state, &found.iter().map(|(node, _)| *node).collect());
        return Err(match found.is_empty() {
            true => {
                format!(
                    "no node has containers of a Docker Compose project {project}; specify the project name with -p"
                )
            }
            false => {
                format!(
                    "Docker Compose has project {project} on {nodes}; run `docker compose down` on all but one of \
                     these nodes"
                )
            }
        });
    };
    let mut inventory = state.inventory(*node).map(|inventory| (**inventory).clone()).unwrap_or_default();
    for container in inventory.compose.iter_mut().filter(|container| container.project == project.as_str()) {
        (container.running, container.retired) = (false, true);
    }
    for user in inventory.found.values_mut().flat_map(|found| &mut found.users) {
        user.running &= containers.iter().all(|container| container.name != user.name);
    }
    Ok((*node, inventory))
}

/// Checks that the retired containers on a node would get the project's current data.
///
/// # Errors
/// Why they would not, and what to do.
pub fn check_hand_back(state: &State, project: &ProjectName, node: NodeId) -> Result<(), String> {
    let host = state.node_name(node);
    let containers = state.inventory(node).into_iter().flat_map(|inventory| inventory.compose_of(project.as_str()));
    for container in containers.filter(|container| container.retired) {
        let spec = state.project(project).map(|project| project.spec());
        if let Some(other) = spec.and_then(|spec| other_mounts(spec, container, &host).into_iter().next()) {
            let hint = leaving_by_hand(&command!("ctl"), project.as_str());
            return Err(format!("{}: {}; {hint}", container.service, other.message));
        }
        for name in container.mounts.values() {
            let copies = state.copies(project, name);
            let is_here = copies.iter().any(|copy| copy.key.node == node && copy.is_live());
            if let Some(copy) = copies.iter().find(|copy| copy.is_live()).filter(|_| !is_here) {
                let (title, there) = (copy.key.title(), state.node_name(copy.key.node));
                let how = match copy.is_path() || copy.external {
                    true => format!(
                        "stop the services that use the data, copy its files from {there} to {host}, and run `{}`",
                        command!("ctl volume use {} --node {}", title, host)
                    ),
                    false => format!(
                        "first move the volume back with `{}`",
                        command!("ctl volume move {} --to {}", title, host)
                    ),
                };
                return Err(format!("{title} is on {there} now, but Docker Compose needs it on {host}; {how}"));
            }
        }
    }
    Ok(())
}
