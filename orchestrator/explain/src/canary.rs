//! Explains the steps of a canary update.

use proto_model::command;
use proto_model::compat::causes::CANARY;
use proto_model::duration::age;
use proto_model::id::ServiceKey;

use orchestrator_engine::model::{Canary, CanaryPhase, Service};
use orchestrator_engine::state::State;

pub fn summary(canary: &Canary) -> String {
    let what = match canary.phase {
        CanaryPhase::Starting => "waits for its new tasks",
        CanaryPhase::Observing => "is being observed",
        CanaryPhase::AwaitsPromotion => "has passed, and waits for promotion",
        CanaryPhase::Promoted => "was promoted",
        CanaryPhase::Rejected => "was rejected",
        CanaryPhase::Superseded => "was superseded",
    };
    format!("{CANARY}{} {what}", canary.title())
}

pub(super) fn next(key: &ServiceKey, canary: &Canary) -> String {
    let commands =
        format!("`{}` or `{}`", command!("ctl rollout promote {}", key), command!("ctl rollout abort {}", key));
    match canary.phase {
        CanaryPhase::Starting => "the canary step begins once the new tasks are ready".to_owned(),
        CanaryPhase::AwaitsPromotion => format!("to accept or reject the new version, run {commands}"),
        _ => format!(
            "the step passes after {} unless the new version performs worse; to accept or reject it early, run \
             {commands}",
            age(canary.spec.each_ms)
        ),
    }
}

/// Whether the service is served, and its update goes on only once it is promoted.
pub fn awaits_promotion(state: &State, service: &Service) -> bool {
    service.open_canary().is_some_and(|canary| canary.phase == CanaryPhase::AwaitsPromotion)
        && super::counts(state, service).ready >= service.replicas()
}
