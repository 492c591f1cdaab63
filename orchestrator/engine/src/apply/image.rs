//! Pins a service's image when a node reports it, and carries pins over from one release to the next.

use proto_model::id::TaskId;
use proto_model::spec::{ContainerSpec, ProjectSpec};
use std::sync::Arc;

use super::done;
use crate::model::Project;
use crate::outcome::Outcome;
use crate::state::IMAGES;
use crate::state::State;

/// Copies the current release's pin to each unpinned service whose image name and platform are unchanged.
pub(super) fn carry_over_pins(state: &State, present: Option<&Project>, spec: &mut ProjectSpec) {
    let Some(before) = present.filter(|_| state.version >= IMAGES).map(Project::spec) else { return };
    for (name, service) in &mut spec.services {
        let Some(known) = before.services.get(name).map(|s| &s.container) else { continue };
        let is_same = known.image == service.container.image && known.platform == service.container.platform;
        if is_same && !service.container.has_fixed_image() && known.has_fixed_image() {
            let (id, digest) = (known.image_id.clone(), known.image_digest.clone());
            pin(&mut service.container, &id, &digest);
        }
    }
}

/// Pins a service to the image that a running task uses. Triggers no rollout.
pub(super) fn settle(state: &mut State, task: TaskId, id: &str, digest: &str) -> Outcome {
    let Some(task) = state.tasks.get(&task).cloned() else { return done(state, false) };
    let Some(service) = state.services.get(&task.service).cloned() else { return done(state, false) };
    if service.generation != task.generation || service.spec.container.has_fixed_image() {
        return done(state, false);
    }
    // Prefer the digest, which other nodes can pull.
    let id = if digest.is_empty() { id } else { "" };
    let mut settled = (*service).clone();
    pin(&mut Arc::make_mut(&mut settled.spec).container, id, digest);
    settled.modified = state.revision;
    state.services.insert(service.key.clone(), Arc::new(settled));
    let same: Vec<_> = state.tasks_of(&service.key).filter(|t| t.generation == task.generation).cloned().collect();
    for one in same {
        let mut one = (*one).clone();
        pin(&mut one.container, id, digest);
        one.modified = state.revision;
        state.tasks.insert(one.id, Arc::new(one));
    }
    if let Some(project) = state.projects.get(&service.key.project).cloned() {
        let mut project = (*project).clone();
        if let Some(wanted) =
            project.releases.last_mut().and_then(|r| Arc::make_mut(&mut r.spec).services.get_mut(&service.key.service))
        {
            pin(&mut wanted.container, id, digest);
            state.projects.insert(service.key.project.clone(), Arc::new(project));
        }
    }
    done(state, true)
}

fn pin(container: &mut Arc<ContainerSpec>, id: &str, digest: &str) {
    let container = Arc::make_mut(container);
    id.clone_into(&mut container.image_id);
    digest.clone_into(&mut container.image_digest);
}
