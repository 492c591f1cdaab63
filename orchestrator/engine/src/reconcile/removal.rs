//! Deletion: stops dependants before their dependencies, then removes services, volumes and projects from State.
//!
//! A service that stands in for its successors stops when they can take over.

use proto_model::id::{ServiceKey, ServiceName};
use proto_model::revision::Time;
use proto_model::spec::Reservations;

use super::draft::Draft;
use super::slots::{SlotProgress, done_at, progress, serves};
use super::worklist::Worklist;
use crate::model::{Project, Service};
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::state::State;

pub(super) fn pass(draft: &mut Draft<'_>) {
    let state = draft.state;
    for service in draft.work.services().filter(|s| s.removing) {
        remove_service(draft, service);
    }
    for project in state.projects().filter(|p| p.deletion.is_some()) {
        remove_project(draft, project);
    }
    for volume in state.volumes().filter(|v| v.removing) {
        let Some(node) = state.node(volume.key.node) else { continue };
        // An inventory from before the removal would make it look like a copy that nobody has used yet.
        let is_listed = state.found(volume.key.node, &volume.docker_name).is_some();
        if node.conditions.removed_volumes.contains(&volume.docker_name) && !is_listed {
            let is_deleted = state.project(&volume.key.project).is_none_or(|p| p.deletion.is_some());
            let reason = if is_deleted { Reason::ProjectDeleted } else { Reason::Unreferenced };
            draft.change(Change::ForgetVolume { volume: volume.key.clone() }, Vec::new(), reason);
        }
    }
    for deleted in state.expired_volumes(draft.now) {
        let change = Change::PurgeVolume { node: deleted.node(), kept_as: deleted.kept_as.clone() };
        draft.change(change, Vec::new(), Reason::DeletionExpired);
    }
}

fn remove_service(draft: &mut Draft<'_>, service: &Service) {
    let state = draft.state;
    if state.tasks_of(&service.key).next().is_none() {
        let requires = vec![Requires::Service(service.key.clone(), service.modified)];
        draft.change(Change::ForgetService { service: service.key.clone() }, requires, Reason::NothingLeft);
        return;
    }
    if has_running_dependants(draft, &service.key) || draft.evicting.contains(&service.key) {
        return;
    }
    if service.is_standing_in() && is_still_needed(draft, service) {
        return;
    }
    let deleted = state.project(&service.key.project).is_some_and(|p| p.deletion.is_some());
    let reason = if deleted { Reason::ProjectDeleted } else { Reason::ServiceRemoved };
    for task in state.tasks_of(&service.key).filter(|t| t.is_wanted()) {
        let requires = vec![Requires::Service(service.key.clone(), service.modified)];
        let drain_ms = if service.is_standing_in() && task.status.is_ready() { service.spec.drain_ms } else { 0 };
        draft.change(Change::StopTask { task: task.id, drain_ms }, requires, reason.clone());
    }
}

/// Whether a removed service serves, and one of its successors cannot yet. It yields its reservations to one without a node.
fn is_still_needed(draft: &Draft<'_>, old: &Service) -> bool {
    let state = draft.state;
    let is_in_the_way = |new: &Service| {
        old.spec.reservations != Reservations::default() && draft.plan.unplaced.iter().any(|one| one.service == new.key)
    };
    state.tasks_of(&old.key).any(|task| serves(state, task))
        && successors(state, old).any(|new| !can_take_over(state, new, draft.now))
        && !successors(state, old).any(is_in_the_way)
}

fn successors<'a>(state: &'a State, old: &'a Service) -> impl Iterator<Item = &'a Service> {
    let key = |service: &ServiceName| ServiceKey { project: old.key.project.clone(), service: service.clone() };
    old.successors
        .iter()
        .filter_map(move |name| state.service(&key(name)))
        .map(|new| &**new)
        .filter(|new| new.is_active())
}

/// As in an update, a task must have been ready for the monitor period.
fn can_take_over(state: &State, new: &Service, now: Time) -> bool {
    let slots = progress(state, new, now);
    let is_ready = !slots.is_empty() && slots.values().all(|slot| *slot == SlotProgress::Done);
    let knows_port = !new.spec.routes.iter().any(|route| route.port_from_image)
        || state.gateway().image_ports.get(&new.key).is_some_and(|known| known.spec_hash == new.spec_hash);
    is_ready && knows_port || !new.is_global() && new.replicas() == 0
}

pub(super) fn deadlines(work: &Worklist) -> impl Iterator<Item = Time> {
    let new = work.services().flat_map(|old| successors(&work.state, old));
    let ready = new.flat_map(|new| work.state.tasks_of(&new.key).filter_map(|task| done_at(new, task, false)));
    ready.chain(work.state.deleted_volumes().filter_map(|deleted| deleted.until()))
}

fn has_running_dependants(draft: &Draft<'_>, key: &ServiceKey) -> bool {
    let dependants =
        draft.state.services_of(&key.project).filter(|s| s.removing && s.spec.depends_on.contains_key(&key.service));
    dependants.into_iter().any(|s| draft.state.tasks_of(&s.key).next().is_some())
}

fn remove_project(draft: &mut Draft<'_>, project: &Project) {
    let state = draft.state;
    if state.services_of(&project.name).next().is_some() {
        return;
    }
    if project.deletion.is_some_and(|d| d.volumes) {
        let mine: Vec<_> = state.volumes_in(&project.name).filter(|v| state.goes_with_project(v)).collect();
        for volume in mine.iter().filter(|v| !v.removing) {
            draft.change(Change::RemoveVolume { volume: volume.key.clone() }, Vec::new(), Reason::ProjectDeleted);
        }
        // Keep the project until its volumes are gone, so that its name cannot be reused before then.
        if !mine.is_empty() {
            return;
        }
    }
    let requires = vec![Requires::Project(project.name.clone(), project.modified)];
    draft.change(Change::ForgetProject { project: project.name.clone() }, requires, Reason::NothingLeft);
}
