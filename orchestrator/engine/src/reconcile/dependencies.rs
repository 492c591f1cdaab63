//! `depends_on`: once a dependency's condition is met, its gate stays open for the service's generation.

use proto_model::id::{ServiceKey, ServiceName};
use proto_model::spec::Dependency;

use super::draft::Draft;
use crate::dependency::is_condition_met;
use crate::model::Service;
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::state::State;

pub(super) fn pass(draft: &mut Draft<'_>) {
    for service in draft.work.services().filter(|s| !s.removing && s.spec.job.is_none()) {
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

/// Whether all of the service's `depends_on` conditions are met, including those recorded by this plan.
pub(super) fn may_start(draft: &Draft<'_>, service: &Service) -> bool {
    service.unmet_dependencies().all(|(name, _)| draft.dependencies_met.contains(&(service.key.clone(), name.clone())))
}
