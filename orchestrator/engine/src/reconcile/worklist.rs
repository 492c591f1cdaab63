//! The services that `reconcile` has to look at, kept up to date at the cost of what changes.
//!
//! # Guarantees
//! The plan is the same as with all services: no pass changes a settled service, whatever the time and the leases are.
//! A new pass that would has to extend `is_settled`. The scenarios and the simulator compare both ways.

use proto_model::id::{ServiceKey, Slot};
use proto_model::limits::ESCALATE_AFTER_FAILURES;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::blob_references::BlobReferences;
use crate::model::{Node, Service, Task};
use crate::state::State;

#[derive(Debug, Clone)]
pub struct Worklist {
    pub(super) state: State,
    pub(super) blob_references: BlobReferences,
    services: BTreeMap<ServiceKey, Arc<Service>>,
}

impl Worklist {
    pub fn new(state: &State) -> Worklist {
        let mut list = Worklist::of_all(state);
        list.services.retain(|_, service| !is_settled(state, service));
        list
    }

    /// With the settled services too.
    pub(super) fn of_all(state: &State) -> Worklist {
        let services = state.services().map(|service| (service.key.clone(), Arc::clone(service))).collect();
        Worklist { state: state.clone(), blob_references: BlobReferences::of(state), services }
    }

    /// Moves on to another State.
    pub fn advance(&mut self, state: &State) {
        let before = std::mem::replace(&mut self.state, state.clone());
        self.blob_references.advance(&before, state);
        let nodes = State::nodes_changed(&before, state).filter(|[old, new]| keeps_tasks(*old) != keeps_tasks(*new));
        let on_nodes = nodes.flatten().flatten().flat_map(|node| state.tasks_on(node.info.id));
        let tasks = State::tasks_changed(&before, state).flatten().flatten().chain(on_nodes);
        let services = State::services_changed(&before, state).flatten().flatten();
        let concerned: BTreeSet<&ServiceKey> = tasks.map(|t| &t.service).chain(services.map(|s| &s.key)).collect();
        for key in concerned {
            match state.service(key).filter(|service| !is_settled(state, service)) {
                Some(service) => self.services.insert(key.clone(), Arc::clone(service)),
                None => self.services.remove(key),
            };
        }
    }

    /// In order of name.
    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services.values()
    }

    /// The services of each priority of projects, the highest first.
    pub(super) fn by_priority(&self) -> impl Iterator<Item = Vec<&Service>> {
        let mut tiers = BTreeMap::<_, Vec<&Service>>::new();
        for service in self.services() {
            tiers.entry(self.state.rank(&service.key.project)).or_default().push(service);
        }
        tiers.into_values().rev()
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.services.keys().flat_map(|key| self.state.tasks_of(key))
    }
}

/// Whether each slot has one task, which stays where it is. A global service depends on every node, and a fenced task on
/// the time, so neither settles. Nor does one with an affinity or a borrowed network, which depend on others.
fn is_settled(state: &State, service: &Service) -> bool {
    let stays = |task: &Task| {
        task.is_wanted()
            && task.status.failures_in_a_row < ESCALATE_AFTER_FAILURES
            && task.spec_hash == service.spec_hash
            && task.move_to.is_none()
            && task.lease_ms.is_none()
            && keeps_tasks(state.node(task.node))
    };
    let filled = state.tasks_of(&service.key).map(|task| stays(task).then_some(task.slot));
    service.is_active()
        && !service.is_global()
        && service.spec.affinity.is_empty()
        && service.spec.container.isolation.network_of.is_none()
        && service.rollout.as_ref().is_none_or(|rollout| rollout.is_done())
        && service.unmet_dependencies().next().is_none()
        && filled.eq((1..=service.replicas()).map(|slot| Some(Slot(slot))))
}

fn keeps_tasks(node: Option<&Arc<Node>>) -> bool {
    node.is_some_and(|node| {
        let works = node.engine_down_since.is_none() && node.conditions.disk_problem.is_empty();
        node.is_up() && !node.draining && !node.is_shutting_down() && works
    })
}
