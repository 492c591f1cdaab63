//! What State knows of a service's calls, and whose egress is restricted.

use proto_model::compat::versions::CALLS;
use proto_model::egress::EgressPolicy;
use proto_model::id::{ProjectName, ServiceName};
use proto_model::service_calls::CalleeKind;

use super::State;
use crate::model::Service;
use crate::model::calls::{FailingCall, NetworkSettings};

/// Nodes report the last calls of a rolled-back update within this time.
const AFTER_ROLLBACK_MS: u64 = 10_000;

impl State {
    pub fn network_settings(&self) -> &NetworkSettings {
        &self.network_settings
    }

    /// Whether the builds of this project's Git source are restricted, and its containers if it is a preview.
    pub fn restricts_egress(&self, project: &ProjectName) -> bool {
        let by_default = || match self.policy_of_preview(project) {
            Some(policy) => policy.is_restricted,
            // The previews have been disabled, and this one still runs.
            None if self.preview(project).is_some() => self.version >= CALLS,
            None => self.source(project).is_some_and(|source| source.is_restricted),
        };
        self.network_settings.restrict_egress.unwrap_or_else(by_default)
    }

    pub fn is_restricted_preview(&self, project: &ProjectName) -> bool {
        self.preview(project).is_some() && self.restricts_egress(project)
    }

    /// The projects whose sources or previews are from before State version 13, while no admin has decided on them.
    pub fn unrestricted_by_age(&self) -> impl Iterator<Item = &ProjectName> {
        let sources = self.sources().filter(|(name, source)| !source.is_restricted && self.preview(name).is_none());
        let policies = self.preview_policies().filter(|(_, policy)| !policy.is_restricted);
        let all = sources.map(|(name, _)| name).chain(policies.map(|(name, _)| name));
        all.filter(|_| self.network_settings.restrict_egress.is_none())
    }

    pub fn egress_policy(&self) -> EgressPolicy {
        let restricted = self.previews().map(|(name, _)| name).filter(|name| self.restricts_egress(name));
        EgressPolicy {
            finds_names: self.version >= CALLS,
            counts_calls: self.counts_calls(),
            restricted: restricted.cloned().collect(),
            exceptions: self.network_settings.exceptions.clone(),
        }
    }

    pub fn counts_calls(&self) -> bool {
        self.version >= CALLS && !self.network_settings.ignores_calls
    }

    /// With the counting off, nodes still note the names that do not resolve, and count for restricted previews.
    pub fn notices_calls(&self, project: &ProjectName, kind: CalleeKind) -> bool {
        kind == CalleeKind::Unresolved || self.counts_calls() || self.is_restricted_preview(project)
    }

    /// The calls that fail now, or that failed in the update that was rolled back.
    pub fn failing_calls<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = &'a FailingCall> {
        let stored = self.alerts.calls.get(&service.key).into_iter().flat_map(|known| &known.failing);
        let noticed = stored.filter(|call| self.notices_calls(&service.key.project, call.destination.kind));
        noticed.filter(|call| self.is_present_call(service, call) || self.is_rolled_back_call(service, call))
    }

    /// Whether the configuration that made the call still runs.
    pub fn is_present_call(&self, service: &Service, call: &FailingCall) -> bool {
        // The task of a job's run belongs to a service of its own.
        let is_current = call.spec_hash == service.spec_hash
            || self.task(call.task).is_some_and(|task| task.is_wanted() || task.service != service.key);
        is_current && service.is_active() && !service.is_asleep()
    }

    /// The services of its project that have answered a service, whether or not its file names them.
    pub fn observed_callees(&self, service: &Service) -> impl Iterator<Item = &ServiceName> {
        self.alerts.calls.get(&service.key).into_iter().flat_map(|known| &known.callees)
    }

    /// Whether a task of the release that the service's latest rollout has rolled back made the call.
    pub fn is_rolled_back_call(&self, service: &Service, call: &FailingCall) -> bool {
        let Some((rollback, back)) = service.rollout.as_ref().and_then(|it| Some((it, it.back.as_ref()?))) else {
            return false;
        };
        let mut releases = self.project(&service.key.project).into_iter().flat_map(|project| &project.releases);
        let is_in_time = releases.find(|release| release.number == back.of).is_some_and(|release| {
            rollback.began.since_ms(call.since) <= rollback.began_at.0.saturating_sub(release.at.0)
                && call.since.since_ms(rollback.began) <= AFTER_ROLLBACK_MS
        });
        call.spec_hash != service.spec_hash && (is_in_time || back.task == Some(call.task))
    }
}
