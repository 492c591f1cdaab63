//! Decides from the load that nodes report: how many replicas a service gets, and whether a canary is good.
//!
//! # Flow
//! `policy` tells nodes what to measure. The leader gives their reports to an `Observer`, asks it for steps a few times
//! a second, and proposes those. `readings` adds a service's reports up, `autoscaler` turns them into a count, and
//! `canary` paces the steps of an update, whose answers `comparison` judges. `errors` finds the routes that fail, and
//! `calls` the calls between services that do.
//!
//! # Guarantees
//! Only decisions enter the log. A new leader starts with an empty `Observer`, so it waits a full period before it
//! shrinks a service, and repeats the present canary step. Missing reports never remove a replica.

mod autoscaler;
mod calls;
mod canary;
pub mod comparison;
mod errors;
mod readings;
mod sleep;

use proto_model::compat::versions::{CALLS, CLIENT_ERRORS, INCIDENTS};
use proto_model::id::{NodeId, ProjectName, ServiceKey};
use proto_model::load::{LoadPolicy, LoadReport, TrafficSplit};
use proto_model::revision::Time;
use std::collections::{BTreeMap, BTreeSet};

use crate::model::{CanaryPhase, LoadStep, ScaleLimit, Service};
use crate::state::State;
use autoscaler::Autoscaler;
use calls::CallWatch;
pub use calls::{CALL_WRITES_IN_A_ROW, CallEdge, CallMap, EDGES_GUARANTEED, EDGES_MAX, PROJECT_EDGES_MAX, STREAKS_MAX};
use canary::CanaryWatch;
pub use canary::PROLONGED_MAX;
use errors::ErrorWatch;
pub use errors::{PATHS_REMEMBERED_MAX, ROUTES_NAMED_MAX, ROUTES_WITH_PATHS_MAX, UpdateErrors};
pub use readings::VALUE_MAX;

/// Keeps a command well below the limit of a log entry. The other decisions are made again.
pub const STEPS_MAX: usize = 200;
/// Of those, the records of calls, which are larger.
pub const CALL_STEPS_MAX: usize = 50;

/// What the leader remembers of the reports.
#[derive(Debug, Default)]
pub struct Observer {
    autoscalers: BTreeMap<ServiceKey, Autoscaler>,
    canaries: BTreeMap<ServiceKey, CanaryWatch>,
    to_wake: BTreeSet<ServiceKey>,
    errors: ErrorWatch,
    calls: CallWatch,
}

impl Observer {
    /// Takes a node's report. Returns whether `steps` is due: a client waits, or requests have begun to fail.
    pub fn report(&mut self, state: &State, node: NodeId, report: LoadReport, now: Time) -> bool {
        // A node may have served a request just before it learned that the service sleeps.
        let used = report.services.iter().filter(|load| load.is_used).map(|load| &load.service);
        let is_asleep = |key: &&ServiceKey| state.service(key).is_some_and(|service| service.is_asleep());
        self.to_wake.extend(used.chain(&report.wake).filter(is_asleep).cloned());
        for mut load in report.services {
            // The answers enter the log as a baseline, which older servers must be able to read.
            if state.version() < CLIENT_ERRORS {
                (load.old.client_errors, load.new.client_errors) = (0, 0);
            }
            if let Some(watch) = self.canaries.get_mut(&load.service) {
                watch.report(&load, now);
            }
            if let Some(autoscaler) = self.autoscalers.get_mut(&load.service) {
                autoscaler.report(node, load, now);
            }
        }
        let has_failures = state.version() >= INCIDENTS && self.errors.report(state, report.routes, now);
        if report.cannot_count_calls {
            self.calls.note_failing_node(node, now);
        }
        let has_calls =
            state.version() >= CALLS && self.calls.report(state, node, (report.calls, report.closed_ports), now);
        has_failures || has_calls || !self.to_wake.is_empty()
    }

    pub fn steps(&mut self, state: &State, now: Time) -> Vec<(ServiceKey, LoadStep)> {
        let Observer { mut autoscalers, mut canaries, to_wake, errors, calls } = std::mem::take(self);
        (self.errors, self.calls) = (errors, calls);
        let wake = |key, cause| (key, LoadStep::Scale { from: 0, to: 1, cause });
        let mut steps =
            Vec::from_iter(to_wake.into_iter().map(|key| wake(key, "a client tried to reach the service".to_owned())));
        for service in state.services().filter(|service| !state.is_paused() && service.is_active()) {
            let key = &service.key;
            if service.is_asleep() {
                steps.extend(sleep::reason_to_be_awake(state, service).map(|cause| wake(key.clone(), cause)));
                continue;
            }
            if let Some(scale) = &service.spec.scale {
                let mut autoscaler = autoscalers.remove(key).unwrap_or_else(|| Autoscaler::new(now));
                steps.extend(autoscaler.step(state, service, scale, now).map(|step| (key.clone(), step)));
                self.autoscalers.insert(key.clone(), autoscaler);
            }
            if let Some(canary) = service.open_canary() {
                let mut watch = canaries.remove(key).unwrap_or_default();
                let step = watch.step(state, service, canary, now);
                steps.extend(step.map(|step| (key.clone(), LoadStep::Canary { round: canary.round, step })));
                self.canaries.insert(key.clone(), watch);
            }
        }
        steps.extend(self.errors.steps(state, now).into_iter().map(|(key, step)| (key, LoadStep::Errors(step))));
        if state.version() >= CALLS && !state.is_paused() {
            let known = self.calls.steps(state, now, STEPS_MAX.saturating_sub(steps.len()).min(CALL_STEPS_MAX));
            // An error step may roll an update back, which depends on the calls.
            steps.splice(..0, known.into_iter().map(|(key, known)| (key, LoadStep::Calls(known))));
        }
        steps.truncate(STEPS_MAX);
        steps
    }

    /// Whether only a change of State or an urgent report can lead to a step.
    pub fn is_idle(&self) -> bool {
        !self.is_measuring() && self.calls.is_idle()
    }

    /// Whether a step can become due at any moment. Failing calls change only with a report, or after several seconds.
    pub fn is_measuring(&self) -> bool {
        !(self.autoscalers.is_empty() && self.canaries.is_empty() && self.errors.is_idle())
    }

    pub fn calls(&self, state: &State, is_shown: impl Fn(&ProjectName) -> bool, now: Time) -> CallMap {
        self.calls.map(state, is_shown, now)
    }

    pub fn errors_during(&self, state: &State, project: &ProjectName, release: u64, now: Time) -> UpdateErrors {
        self.errors.during(state, project, release, now)
    }

    /// The present figures of a service, as lines for `ctl why`.
    pub fn describe(&self, state: &State, key: &ServiceKey, now: Time) -> Vec<String> {
        let Some(service) = state.service(key).filter(|service| !service.is_asleep()) else { return Vec::new() };
        let scaled = self.autoscalers.get(key).zip(service.spec.scale.as_ref());
        let mut lines = scaled.map(|(own, scale)| own.describe(state, service, scale, now)).unwrap_or_default();
        lines.extend(self.canaries.get(key).zip(service.open_canary()).and_then(|(own, c)| own.describe(c, now)));
        lines.extend(self.calls.describe(state, service, now));
        lines
    }
}

/// What nodes do for this service; `None` if nothing.
pub(crate) fn policy(state: &State, service: &Service) -> Option<LoadPolicy> {
    // After a step of 100 percent, no request returns to the old tasks before they stop.
    let canary = service.canary().filter(|canary| canary.phase != CanaryPhase::Promoted || canary.percent == 100);
    let split = canary.map(|canary| {
        let new = state.tasks_of(&service.key).filter(|task| canary.unproven.contains(&task.spec_hash));
        TrafficSplit { round: canary.round.0, percent: canary.percent, new_tasks: new.map(|task| task.id).collect() }
    });
    let scale = service.spec.scale.as_ref();
    (service.is_active() && (scale.is_some() || split.is_some())).then(|| LoadPolicy {
        measures_cpu: scale.is_some_and(|scale| scale.cpu_millis.is_some()),
        metric: scale.and_then(|scale| scale.metric.clone()),
        can_sleep: service.spec.can_sleep(),
        is_asleep: service.is_asleep(),
        split,
    })
}

pub fn describe_limit(service: &Service, limit: &ScaleLimit) -> String {
    match limit {
        ScaleLimit::Max => format!(
            "the service needs more replicas for its load, but has reached its `max` of {}",
            service.spec.replicas_max()
        ),
        ScaleLimit::Canary => {
            "the service needs more replicas for its load, and gets them after the canary steps".to_owned()
        }
        ScaleLimit::Metric(why) => format!("the service's scaling metric cannot be read: {why}"),
        ScaleLimit::Capacity(why) => format!("the service needs another replica for its load, but {why}"),
    }
}
