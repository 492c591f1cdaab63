//! Paces one canary update: when a step gets its traffic, when it has passed, and when the release is rejected.

use proto_model::duration::age;
use proto_model::id::Slot;
use proto_model::load::{Answers, ServiceLoad};
use proto_model::revision::{Revision, Time};
use proto_model::task_state::Health;

use super::comparison::{ANSWERS_MIN, Verdict, by_client_errors, by_errors, by_latency, describe_answers};
use crate::model::{Canary, CanaryPhase, CanaryStep, Rollout, Service, Task};
use crate::state::State;

/// A doubtful step lasts at most this many times as long.
pub const PROLONGED_MAX: u64 = 5;
/// New tasks may be slow for this long, or for a quarter of the step if that is shorter.
const WARM_UP_MS: u64 = 15_000;

#[derive(Debug, Default)]
pub(super) struct CanaryWatch {
    /// The step that the answers are from.
    round: Revision,
    since: Time,
    warm_at: Time,
    old: Answers,
    new: Answers,
}

impl CanaryWatch {
    pub(super) fn report(&mut self, load: &ServiceLoad, now: Time) {
        if load.round == self.round.0 {
            self.old.add(&load.old);
            self.new.add(&load.new);
            if now < self.warm_at {
                self.new.by_latency.clear();
            }
        }
    }

    pub(super) fn step(&mut self, state: &State, service: &Service, canary: &Canary, now: Time) -> Option<CanaryStep> {
        let may_advance =
            service.rollout.as_ref().is_some_and(Rollout::is_running) && are_ready(state, service, canary, now);
        match canary.phase {
            CanaryPhase::Starting if may_advance => Some(CanaryStep::Begin { baseline: self.old.clone() }),
            CanaryPhase::Starting if state.tasks_of(&service.key).any(|task| may_not_listen(service, task, now)) => {
                None
            }
            CanaryPhase::Observing => self.evaluate(canary, may_advance, now),
            CanaryPhase::Starting | CanaryPhase::AwaitsPromotion => self.evaluate(canary, false, now),
            CanaryPhase::Promoted | CanaryPhase::Rejected | CanaryPhase::Superseded => None,
        }
    }

    fn evaluate(&mut self, canary: &Canary, may_pass: bool, now: Time) -> Option<CanaryStep> {
        let each_ms = canary.spec.each_ms;
        if self.round != canary.round {
            let old = if canary.percent == 100 { canary.baseline.clone() } else { Answers::default() };
            let warm_at = now.after_ms(WARM_UP_MS.min(each_ms / 4));
            *self = CanaryWatch { round: canary.round, since: now, warm_at, old, new: Answers::default() };
        }
        // One pause for garbage collection makes many answers slow at once, so latency needs time as well as numbers.
        let has_latency = now.since_ms(self.warm_at) >= self.warm_at.since_ms(self.since);
        let latency = if has_latency { by_latency(&self.old, &self.new) } else { Verdict::NotWorse };
        let client_errors =
            if canary.spec.reject_4xx { by_client_errors(&self.old, &self.new) } else { Verdict::NotWorse };
        let lasts_ms = match (by_errors(&self.old, &self.new), latency, client_errors) {
            (Verdict::Worse(figures), ..) | (_, Verdict::Worse(figures), _) | (.., Verdict::Worse(figures)) => {
                return Some(CanaryStep::Reject { cause: format!("was rejected: {figures}") });
            }
            (Verdict::NotWorse, Verdict::NotWorse, Verdict::NotWorse) => each_ms,
            _ => each_ms * PROLONGED_MAX,
        };
        (may_pass && now.since_ms(self.since) >= lasts_ms)
            .then(|| CanaryStep::Pass { result: self.result(canary), baseline: self.old.clone() })
    }

    fn result(&self, canary: &Canary) -> String {
        let figures = describe_answers(&self.old, &self.new);
        match self.old.total.min(self.new.total) {
            _ if canary.percent == 0 => {
                "passed: the new tasks stayed healthy (this step gives them no share of the requests)".to_owned()
            }
            _ if matches!(by_client_errors(&self.old, &self.new), Verdict::Worse(_)) => format!(
                "passed, but the new version returned far more 4xx responses: {figures}. To roll such a release back, \
                 set `reject_4xx: true` under `canary` or `blue_green`"
            ),
            ..ANSWERS_MIN => format!("passed on health checks alone, with too few requests to compare: {figures}"),
            _ => format!("passed: {figures}"),
        }
    }

    pub(super) fn describe(&self, canary: &Canary, now: Time) -> Option<String> {
        let (lasted, figures) = (age(now.since_ms(self.since)), describe_answers(&self.old, &self.new));
        (self.round == canary.round && canary.percent > 0).then(|| format!("in the last {lasted}, {figures}"))
    }
}

/// A task without a health check is ready before it listens, so it gets the `monitor` period for that.
fn may_not_listen(service: &Service, task: &Task, now: Time) -> bool {
    let is_young = task.ready_since.is_some_and(|since| now.since_ms(since) < service.spec.update.monitor_ms);
    is_young && task.status.health != Health::Healthy
}

/// A slot without any task fits no node, and holds nothing up.
fn are_ready(state: &State, service: &Service, canary: &Canary, now: Time) -> bool {
    let is_ready = |task: &Task| {
        task.spec_hash == service.spec_hash
            && task.is_satisfied()
            && !state.is_task_lost(task)
            && !may_not_listen(service, task, now)
    };
    let tasks = |slot| state.tasks_in(&service.key, Slot(slot));
    let mut filled = (1..=canary.slots(service.replicas())).filter(|slot| tasks(*slot).next().is_some()).peekable();
    filled.peek().is_some() && filled.all(|slot| tasks(slot).any(|task| is_ready(task)))
}
