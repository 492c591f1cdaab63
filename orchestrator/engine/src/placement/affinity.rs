//! The filter of `x-wherry.placement`: beside some services of the project, and away from others.

use proto_model::compat::versions::COMPANIONS;
use proto_model::id::{NodeId, ServiceKey, ServiceName, Slot};
use std::fmt;

use super::FreeCapacity;
use super::data::DataRules;
use crate::model::{Service, Task};
use crate::state::State;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AffinityRefusal {
    Without(ServiceName),
    With(ServiceName),
}

#[derive(Debug, Clone)]
pub struct AffinityRules {
    beside: Vec<ServiceKey>,
    away_from: Vec<ServiceKey>,
}

impl AffinityRules {
    /// The service's own rules. One about a service that has been deleted has no effect.
    pub fn own(state: &State, service: &Service) -> AffinityRules {
        let key = |name: &ServiceName| ServiceKey { project: service.key.project.clone(), service: name.clone() };
        let rules = &service.spec.affinity;
        let beside = rules.beside.iter().map(key).filter(|key| state.service(key).is_some_and(|s| !s.removing));
        AffinityRules { beside: beside.collect(), away_from: rules.away_from.iter().map(key).collect() }
    }

    /// The same with the services that keep away from this one, unless it has data or must wake: then they move.
    pub fn of(state: &State, service: &Service) -> AffinityRules {
        let (mut rules, key) = (AffinityRules::own(state, service), &service.key);
        let others =
            state.services_of(&key.project).filter(|other| other.spec.affinity.away_from.contains(&key.service));
        let has_data = || {
            state.volume_node(service, Slot(1)).is_some()
                || state.volumes_in(&key.project).any(|volume| service.mounts(&volume.docker_name))
        };
        rules
            .away_from
            .extend(others.filter(|_| !service.spec.can_sleep() && !has_data()).map(|other| other.key.clone()));
        rules
    }

    /// For a service whose node is still being chosen, together with those that it runs beside.
    pub(super) fn without_beside(self) -> AffinityRules {
        AffinityRules { beside: Vec::new(), ..self }
    }

    /// A planned task keeps others away, but does not attract them: the filters must be monotonic.
    pub fn check(&self, state: &State, planned: &FreeCapacity, node: NodeId) -> Result<(), AffinityRefusal> {
        let is_here = |key: &ServiceKey| state.tasks_on(node).any(|task| task.is_wanted() && task.service == *key);
        if let Some(absent) = self.beside.iter().find(|key| !is_here(key)) {
            return Err(AffinityRefusal::Without(absent.service.clone()));
        }
        // An outdated task that has completed is kept until its release is done, so it must not hold that release up.
        let is_record = |task: &Task| {
            task.is_complete()
                && state.version() >= COMPANIONS
                && state.service(&task.service).is_some_and(|own| own.spec_hash != task.spec_hash)
        };
        let repels = |key: &ServiceKey| {
            state.tasks_on(node).any(|task| task.is_wanted() && task.service == *key && !is_record(task))
        };
        let present = self.away_from.iter().find(|key| repels(key) || planned.placed_of(node, key) > 0);
        present.map_or(Ok(()), |key| Err(AffinityRefusal::With(key.service.clone())))
    }

    /// A service to be beside that has no task yet, but only waits for its dependencies, or is about to be placed.
    pub fn awaited<'a>(&'a self, state: &State, free: &FreeCapacity) -> Option<&'a ServiceName> {
        let comes = |other: &Service| {
            other.unmet_dependencies().next().is_some()
                || DataRules::of(state, other).brief_wait(state).is_some()
                || super::place_slot(state, free, other, None).is_ok()
        };
        let waits = |key: &ServiceKey| {
            state
                .service(key)
                .is_some_and(|other| other.is_active() && (other.is_global() || other.replicas() > 0) && comes(other))
        };
        self.beside.iter().find(|key| state.tasks_of(key).next().is_none() && waits(key)).map(|key| &key.service)
    }
}

/// The rule of its own that a task of the service breaks on this node.
pub fn broken(state: &State, service: &Service, node: NodeId) -> Option<AffinityRefusal> {
    let service = Some(service).filter(|service| !service.spec.affinity.is_empty())?;
    AffinityRules::own(state, service).check(state, &FreeCapacity::default(), node).err()
}

impl fmt::Display for AffinityRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AffinityRefusal::Without(other) => {
                write!(f, "the service must run on the same node as `{other}`, which does not run there")
            }
            AffinityRefusal::With(other) => {
                write!(f, "the service must not run on the same node as `{other}`, which runs there")
            }
        }
    }
}
