//! Says which updates `on_errors: rollback` guards, and whose requests show their errors.

use proto_model::compat::versions::GUARDED_BACKENDS;
use proto_model::revision::Time;

use super::State;
use crate::model::{FailedRequests, Rollout, Service};

impl State {
    /// The running update, if rising errors would roll it back. Canary steps have a comparison of their own.
    pub fn guarded_rollout<'a>(&self, service: &'a Service) -> Option<&'a Rollout> {
        let rollout = service.rollout.as_ref().filter(|r| r.is_running() && r.back.is_none() && r.from.is_some())?;
        let is_proxy = |other: &Service| other.spec.is_proxy_for(&service.key.service, &service.spec);
        let has_proxy =
            || self.version >= GUARDED_BACKENDS && self.services_of(&service.key.project).any(|s| is_proxy(s));
        let is_guarded = service.spec.update.rollback_on_errors
            && service.is_active()
            && service.open_canary().is_none()
            && (service.spec.is_watched() || has_proxy());
        is_guarded.then_some(rollout)
    }

    /// The service, and the dependencies whose errors only its routes show.
    pub fn with_backends<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = &'a Service> {
        let all = self.services_of(&service.key.project).map(|other| &**other);
        let backends = all.filter(move |other| service.spec.is_proxy_for(&other.key.service, &other.spec));
        [service].into_iter().chain(backends)
    }

    /// The latest release that has given the service or a backend new tasks, and when the last of them became ready.
    pub fn latest_update(&self, service: &Service) -> Option<(u64, Time)> {
        let update = |one: &Service| {
            let rollout = one.rollout.as_ref()?;
            let replaces = rollout.back.is_some() || rollout.from.as_ref()?.spec_hash != one.spec_hash;
            let new = self.tasks_of(&one.key).filter(|task| replaces && task.spec_hash == one.spec_hash);
            Some((rollout.release, new.filter_map(|task| task.ready_since).max()?))
        };
        self.with_backends(service).filter_map(update).max()
    }

    /// `latest_update`, if an incident's figures are from before it, and so say nothing about the present version.
    pub fn update_since(&self, service: &Service, figures: &FailedRequests) -> Option<(u64, Time)> {
        self.latest_update(service).filter(|(release, _)| figures.counted_under.is_some_and(|under| under < *release))
    }
}
