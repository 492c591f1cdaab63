//! How a service is updated: `deploy.update_config`, and the canary steps of `x-wherry.update`.

use serde::{Deserialize, Serialize};

use crate::limits::{UPDATE_DEADLINE_DEFAULT_MS, UPDATE_MONITOR_DEFAULT_MS};

pub const CANARY_EACH_DEFAULT_MS: u64 = 60_000;
/// A blue-green update starts a full set of new tasks without traffic, and then gives them all of it.
pub const BLUE_GREEN_STEPS: [u32; 2] = [0, 100];

/// How a change is rolled out over a service's slots. Compose Specification, `deploy.update_config`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UpdateSpec {
    /// Slots in change at a time; 0: all.
    pub parallelism: u32,
    /// Pause between one slot's end and the next slot's begin, in milliseconds.
    pub delay_ms: u64,
    /// Which task of a slot runs first; `None`: the new one, unless both would want the same host port, volume or data on the host.
    pub order: Option<UpdateOrder>,
    /// How long a new task must stay ready, without a new incarnation, before its slot counts as done, in milliseconds.
    pub monitor_ms: u64,
    /// What follows when too many slots failed.
    pub on_failure: FailureAction,
    /// How many of a thousand slots may fail before that.
    pub max_failures_per_mille: u32,
    /// How long a started task may take until it is ready, in milliseconds.
    pub deadline_ms: u64,
    /// The update is rolled back if far more requests fail than before it. Otherwise ctl only warns.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rollback_on_errors: bool,
}

/// Which task of a slot runs first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UpdateOrder {
    /// The new one; the old one stops once it is done.
    StartFirst,
    /// The old one stops, then the new one starts.
    StopFirst,
}

/// What follows when a rollout fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum FailureAction {
    /// The earlier spec is restored. The default here.
    #[default]
    Rollback,
    /// It stays where it is until an operator decides.
    Pause,
    /// It goes on.
    Continue,
}

impl Default for UpdateSpec {
    fn default() -> Self {
        UpdateSpec {
            parallelism: 1,
            delay_ms: 0,
            order: None,
            monitor_ms: UPDATE_MONITOR_DEFAULT_MS,
            on_failure: FailureAction::default(),
            max_failures_per_mille: 0,
            deadline_ms: UPDATE_DEADLINE_DEFAULT_MS,
            rollback_on_errors: false,
        }
    }
}

/// The steps that come before the rolling update, while all old tasks keep running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CanarySpec {
    /// The new version's share of requests at each step, in percent.
    pub steps: Vec<u32>,
    /// How long a step is observed.
    pub each_ms: u64,
    /// Each step below 100 percent waits for `ctl rollout promote`.
    pub manual: bool,
    /// Far more 4xx responses than the old version has reject the new one. Otherwise they are only pointed out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reject_4xx: bool,
}
