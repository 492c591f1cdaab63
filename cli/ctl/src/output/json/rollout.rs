//! A rollout as JSON. Stable: fields may be added, but never renamed or removed.

use proto::v1;
use serde::Serialize;

use crate::name::full;
use crate::time::rfc3339;

/// A service's most recent rollout.
#[derive(Debug, Clone, Serialize)]
pub struct Rollout {
    name: String,
    state: String,
    cause: String,
    release: u64,
    /// The release to roll back to on failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    from_release: Option<u64>,
    /// In a rollback, the release that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    failed_release: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    restored_release: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    began_at: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ended_at: Option<String>,
    slots: Vec<RolloutSlot>,
    log: Vec<String>,
    /// Why old containers stop before new ones start; empty for start-first.
    stop_first: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    canary: Option<Canary>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    canary_results: Vec<String>,
}

#[derive(Debug, Clone, Serialize)]
pub struct RolloutSlot {
    slot: u32,
    state: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    cause: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    log: Vec<String>,
}

#[derive(Debug, Clone, Serialize)]
struct Canary {
    step: u32,
    steps: u32,
    percent: u32,
    awaits_promotion: bool,
}

impl Rollout {
    pub fn new(service: &v1::Service, r: &v1::Rollout) -> Rollout {
        let written = |release: u64| (release > 0).then_some(release);
        let slot = |s: &v1::RolloutSlot| RolloutSlot {
            slot: s.slot,
            state: s.state.clone(),
            cause: s.cause.clone(),
            log: s.log.clone(),
        };
        Rollout {
            name: full(&service.key.clone().unwrap_or_default()),
            state: r.state.clone(),
            cause: r.cause.clone(),
            release: r.release,
            from_release: written(r.from_release),
            failed_release: written(r.failed_release),
            restored_release: written(r.restored_release),
            began_at: rfc3339(r.began_at_unix_ms),
            ended_at: r.ended_at_unix_ms.and_then(rfc3339),
            slots: r.slots.iter().map(slot).collect(),
            log: r.log.clone(),
            stop_first: r.stop_first.clone(),
            canary: r.canary.as_ref().map(|c| Canary {
                step: c.step,
                steps: c.steps,
                percent: c.percent,
                awaits_promotion: r.awaits_promotion,
            }),
            canary_results: r.canary_results.clone(),
        }
    }
}
