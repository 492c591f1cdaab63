//! Lists what the services of a manifest need, before the manifest is in State.

use proto_model::id::{ServiceKey, ServiceName};
use proto_model::spec::{ProjectSpec, ServiceMode, ServiceSpec};

use crate::model::Need;
use crate::model::service::volumes_used;
use crate::placement::location::{Location, locate};
use crate::state::State;

/// One service's need of one volume or host path.
#[derive(Debug)]
pub(super) struct Wanted<'a> {
    pub service: &'a ServiceName,
    pub spec: &'a ServiceSpec,
    pub need: Need,
    pub location: Location,
    /// The manifest makes the service start new containers.
    pub is_changed: bool,
}

impl Wanted<'_> {
    /// Where the manifest says so.
    pub fn field(&self) -> String {
        match self.need.is_path() {
            true => format!("services.{}.volumes", self.service),
            false => format!("volumes.{}", self.need.key),
        }
    }
}

pub(super) fn wanted<'a>(state: &State, project: &'a ProjectSpec) -> Vec<Wanted<'a>> {
    let mut all = Vec::new();
    for (service, spec) in &project.services {
        let present = state.service(&ServiceKey { project: project.name.clone(), service: service.clone() });
        let is_changed = present.filter(|present| present.is_active()).is_none_or(|present| {
            present.spec.container != spec.container || present.volumes != volumes_used(spec, &project.volumes)
        });
        for need in state.needs_in(&project.name, &spec.container, &project.volumes, spec) {
            let location = match spec.mode {
                ServiceMode::Global => Location::Anywhere,
                ServiceMode::Replicated => locate(state, &project.name, spec, &need),
            };
            all.push(Wanted { service, spec, need, location, is_changed });
        }
    }
    all
}
