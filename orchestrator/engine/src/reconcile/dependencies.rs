//! `depends_on`: once a dependency's condition is met, its gate stays open for the service's generation.

use proto_model::id::{ServiceKey, ServiceName, Slot};
use proto_model::spec::{Dependency, DependencyCondition};
use proto_model::task_state::Phase;
use std::collections::BTreeSet;

use super::draft::Draft;
use crate::model::{Service, Task};
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::slot_set::SlotSet;
use crate::state::State;

pub(super) fn pass(draft: &mut Draft<'_>) {
    for service in draft.work.services().filter(|s| !s.removing) {
        for (name, dependency) in &service.spec.depends_on {
            if service.gates.contains_key(name) {
                continue;
            }
            let Some(reason) = opens(draft.state, service, name, *dependency) else { continue };
            let change = Change::LatchGate { service: service.key.clone(), dependency: name.clone() };
            draft.dependencies_met.insert((service.key.clone(), name.clone()));
            draft.change(change, vec![Requires::Service(service.key.clone(), service.modified)], reason);
        }
    }
}

fn opens(state: &State, service: &Service, name: &ServiceName, dependency: Dependency) -> Option<Reason> {
    let key = ServiceKey { project: service.key.project.clone(), service: name.clone() };
    match state.service(&key).filter(|d| !d.removing) {
        None if dependency.required => None,
        None => Some(Reason::DependencyAbsent { dependency: name.clone() }),
        Some(target) => is_condition_met(state, target, dependency.condition)
            .then(|| Reason::DependencyMet { dependency: name.clone(), condition: dependency.condition }),
    }
}

/// Is the condition met now, by tasks of the dependency's present spec?
pub fn is_condition_met(state: &State, target: &Service, condition: DependencyCondition) -> bool {
    let met = |task: &Task| match condition {
        DependencyCondition::Started => task.status.phase == Phase::Running || task.is_complete(),
        DependencyCondition::Healthy => task.status.is_ready(),
        DependencyCondition::Completed => task.is_complete(),
    };
    // Slots, not tasks: while one task replaces another, both may be ready.
    let set = SlotSet::of(state, target);
    let own = state.tasks_of(&target.key).filter(|t| t.is_wanted() && t.spec_hash == target.spec_hash);
    let slots: BTreeSet<Slot> =
        own.filter(|t| set.contains(t.slot) && set.includes_task(t) && met(t)).map(|t| t.slot).collect();
    // A global service with no eligible node never meets a condition.
    set.has_any() && slots.len() >= set.count() as usize
}

/// Whether all of the service's `depends_on` conditions are met, including those recorded by this plan.
pub(super) fn may_start(draft: &Draft<'_>, service: &Service) -> bool {
    service.unmet_dependencies().all(|(name, _)| draft.dependencies_met.contains(&(service.key.clone(), name.clone())))
}
