//! Says which updates `on_errors: rollback` guards, and whose requests show their errors.

use proto_model::compat::versions::GUARDED_BACKENDS;

use super::State;
use crate::model::{Rollout, Service};

impl State {
    /// The running update, if rising errors would roll it back. Canary steps have a comparison of their own.
    pub fn guarded_rollout<'a>(&self, service: &'a Service) -> Option<&'a Rollout> {
        let rollout = service.rollout.as_ref().filter(|r| r.is_running() && r.back.is_none() && r.from.is_some())?;
        let fronts = |other: &Service| other.spec.fronts(&service.key.service, &service.spec);
        let has_front =
            || self.version >= GUARDED_BACKENDS && self.services_of(&service.key.project).any(|s| fronts(s));
        let is_guarded = service.spec.update.rollback_on_errors
            && service.is_active()
            && service.open_canary().is_none()
            && (service.spec.is_watched() || has_front());
        is_guarded.then_some(rollout)
    }

    /// The service, and the dependencies whose errors only its routes show.
    pub fn with_backends<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = &'a Service> {
        let all = self.services_of(&service.key.project).map(|other| &**other);
        let backends = all.filter(move |other| service.spec.fronts(&other.key.service, &other.spec));
        [service].into_iter().chain(backends)
    }
}
