//! Projection: the fingerprints that nodes keep for the case of a restore.

use proto_model::compat::versions::ADOPTED_REFERENCES;
use proto_model::fingerprint::{self, Fingerprints};
use proto_model::id::{ProjectName, ServiceKey};
use std::collections::BTreeMap;

use crate::model::Service;
use crate::state::State;

/// Computes those of each service, and of each project's variables, only once.
#[derive(Debug, Default)]
pub(super) struct TaskFingerprints<'a> {
    settings: BTreeMap<&'a ServiceKey, u64>,
    variables: BTreeMap<&'a ProjectName, Vec<u64>>,
}

impl<'a> TaskFingerprints<'a> {
    pub(super) fn of(&mut self, state: &'a State, key: &'a ServiceKey) -> Fingerprints {
        let Some(service) = state.service(key).filter(|_| state.version() >= ADOPTED_REFERENCES) else {
            return Fingerprints::default();
        };
        let owner = state.settings_owner(&key.project);
        let of_variables = || state.settings_of(Some(owner)).map(|own| own.variable_fingerprints()).unwrap_or_default();
        Fingerprints {
            settings: *self.settings.entry(key).or_insert_with(|| of_settings(state, service)),
            variables: self.variables.entry(owner).or_insert_with(of_variables).clone(),
            project: state.project(&key.project).map(|project| project.uid).unwrap_or_default(),
            preview: state.preview(&key.project).map(|preview| (preview.parent.clone(), preview.id)),
        }
    }
}

pub(crate) fn of_settings(state: &State, service: &Service) -> u64 {
    let all = state.project(&service.key.project).into_iter().flat_map(|project| &project.spec().copies);
    fingerprint::of_settings(&service.spec, &all.filter(|(key, _)| service.volumes.contains_key(*key)).collect())
}

pub(super) fn of_middlewares(state: &State) -> Vec<u64> {
    let names = state.gateway().middlewares.keys().filter(|_| state.version() >= ADOPTED_REFERENCES);
    names.map(|name| state.gateway().fingerprint_of(name)).collect()
}
