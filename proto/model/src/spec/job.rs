//! A job: a service without replicas, whose container is run to its end on a schedule or on request.

use serde::{Deserialize, Serialize};

pub const JOB_SCHEDULES_MAX: usize = 16;
pub const JOB_RETRIES_MAX: u32 = 10;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct JobSpec {
    pub schedules: Vec<JobSchedule>,
    /// `triggers.manual: false`.
    pub forbids_manual: bool,
    /// How long a run's process may run before it is stopped.
    pub timeout_ms: Option<u64>,
    /// How often a run that has failed or timed out is repeated.
    pub retries: u32,
    /// Each scheduled time starts one run on every eligible node.
    pub every_node: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct JobSchedule {
    pub cron: Cron,
    pub concurrency: Concurrency,
    /// `missed_fires: skip`: a time that has passed without a leader is not made up for.
    pub skips_missed: bool,
}

/// A schedule as it was written. The crate `proto-schedule` evaluates it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Cron {
    pub expression: String,
    /// An IANA name. Empty means UTC.
    pub timezone: String,
}

/// What happens at a scheduled time while an earlier run is active.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum Concurrency {
    /// The time is skipped.
    #[default]
    Forbid,
    /// One run may wait.
    Queue,
    /// The runs overlap.
    Allow,
}

impl Cron {
    /// Whether it has `L`. A leader from before `LAST_DAY` would store such a schedule, and never run it.
    pub fn has_last_day(&self) -> bool {
        self.expression.split(|c: char| !c.is_alphanumeric()).any(|word| word.eq_ignore_ascii_case("L"))
    }
}

impl std::fmt::Display for Cron {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({})", self.expression, if self.timezone.is_empty() { "UTC" } else { &self.timezone })
    }
}
