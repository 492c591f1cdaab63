//! Projection: the anonymous volumes that a Git source's new image must keep in use.
//!
//! Admission stops a source whose file leaves data behind, but only a node sees the `VOLUME`s of an image.

use proto_model::assignment::Desired;
use proto_model::id::ServiceKey;
use std::collections::BTreeSet;

use crate::model::source::CALLER_PREFIX;
use crate::model::{Origin, Release, Task};
use crate::state::State;

pub(super) fn kept_paths(state: &State, task: &Task) -> BTreeSet<String> {
    if task.has_container() || task.desired == Desired::Stop {
        return BTreeSet::new();
    }
    let mut paths = BTreeSet::from_iter(state.slot_volumes(task).into_keys());
    // The slot also has the volumes that earlier images have left behind.
    let mut others = state.tasks_in(&task.service, task.slot);
    if let Some(old) = others.find(|old| old.node == task.node && old.has_container()) {
        paths.retain(|path| old.status.volumes.contains_key(path));
    }
    let is_mounted = |path: &str| task.container.mounts.iter().any(|one| one.target.trim_end_matches('/') == path);
    paths.retain(|path| !is_mounted(path) && !task.container.covers(path));
    let is_disposable = state.preview(&task.service.project).is_some()
        || state.service(&task.service).is_none_or(|service| service.spec.failover.leaves_volumes());
    if !paths.is_empty() && (is_disposable || !is_unattended(state, &task.service)) {
        paths.clear();
    }
    paths
}

/// Whether a source has given the service its present container, and no person has applied that too.
fn is_unattended(state: &State, key: &ServiceKey) -> bool {
    let Some(project) = state.project(&key.project) else { return false };
    let container = |release: &Release| release.spec.services.get(&key.service).map(|spec| spec.container.clone());
    let present = project.releases.last().and_then(container);
    let alike = Vec::from_iter(project.releases.iter().rev().take_while(|release| container(release) == present));
    let is_applied = |release: &&&Release| release.origin == Origin::Applied;
    alike.last().is_some_and(|first| is_applied(&first))
        && alike.iter().filter(is_applied).all(|release| release.author.starts_with(CALLER_PREFIX))
}
