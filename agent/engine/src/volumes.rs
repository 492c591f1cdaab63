//! Anonymous volumes: an image's `VOLUME`s and bare paths in the manifest. They hold data, so they belong to a replica
//! slot and pass from each of its containers to the next.
//!
//! Pure; never creates or removes a volume. Called by `diff` and `memory`.

use proto_model::assignment::{Assignment, AssignmentSet, Desired};
use proto_model::spec::ContainerSpec;
use proto_model::task_state::TaskStatus;

use super::observed::{Container, Observed, VolumesByPath};

/// The container's anonymous volumes.
pub fn anonymous(spec: &ContainerSpec, container: &Container) -> VolumesByPath {
    let all = container.volumes.iter().filter(|(path, _)| !spec.covers(path));
    all.map(|(path, name)| (path.clone(), name.clone())).collect()
}

/// The anonymous volumes for a task's next container. By precedence: those of its last container, those in the
/// assignment, and those of other containers in the slot (older servers send none).
pub fn inherited(
    set: &AssignmentSet,
    assignment: &Assignment,
    observed: &Observed,
    status: &TaskStatus,
) -> VolumesByPath {
    let others = observed.containers().filter(|c| c.task != assignment.task && is_of_slot(assignment, c));
    let others = others.filter_map(|c| Some(anonymous(&set.tasks.get(&c.task)?.container, c)));
    let mut volumes: VolumesByPath = others.flatten().collect();
    volumes.extend(assignment.slot_volumes.clone());
    volumes.extend(status.volumes.clone());
    volumes
}

/// Whether another container in the slot shares an anonymous volume and is running or due to start first. Two databases
/// on one directory would corrupt it.
pub fn are_in_use(set: &AssignmentSet, assignment: &Assignment, observed: &Observed, container: &str) -> bool {
    let Some(own) = observed.get(container) else { return false };
    let volumes = anonymous(&assignment.container, own);
    let comes_first = |other: &Container| {
        let is_wanted = set.tasks.get(&other.task).is_some_and(|a| a.desired == Desired::Run);
        other.task < assignment.task && is_wanted
    };
    let mut others = observed.containers().filter(|c| c.task != assignment.task && is_of_slot(assignment, c));
    others.any(|c| {
        let shares = volumes.values().any(|name| c.volumes.values().any(|other| other == name));
        shares && (c.state.needs_stop() || comes_first(c))
    })
}

/// Why an image whose `VOLUME`s are `declared` may not run: it would leave data behind, and nobody has agreed to that.
pub fn left_behind(assignment: &Assignment, declared: &[String]) -> Option<String> {
    let declared = Vec::from_iter(declared.iter().map(|path| format!("/{}", path.trim_matches('/'))));
    let lost = assignment.kept_paths.iter().find(|path| !declared.contains(path))?;
    let is_new = |path: &&String| !assignment.slot_volumes.contains_key(*path) && !assignment.container.covers(path);
    let instead = match declared.iter().find(is_new) {
        Some(path) => format!(", and {path} would start empty"),
        None if assignment.desired == Desired::Prepare => String::new(),
        // With no container to replace, the volume may have been left on purpose long ago.
        None => return None,
    };
    Some(format!(
        "the new image has no VOLUME at {lost}, where the service has data{instead}. To keep using that data, mount a \
         volume with `name: {}`; to start without it, apply this commit once from a clone",
        assignment.slot_volumes.get(lost)?
    ))
}

fn is_of_slot(assignment: &Assignment, container: &Container) -> bool {
    container.slot == assignment.slot && container.service == assignment.service
}
