//! A rollout's progress and rollback target: everything a new leader needs to continue it.
//!
//! Plain data. Driven by `reconcile/rollout`, written by `apply/rollout`, described by `explain`.

use proto_model::id::{ServiceName, Slot, TaskId};
use proto_model::revision::{Revision, Time, Wall};
use proto_model::spec::{ServiceSpec, VolumeSpec};
use proto_model::states::RolloutStatus;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Canary, Outage};

/// Progress of a service's last change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rollout {
    /// The rollback target: the last fully rolled-out spec, or the initial spec if it was ever ready.
    pub from: Option<Arc<Earlier>>,
    /// The generation that is rolled out.
    pub to: u64,
    /// The release that started this rollout.
    pub release: u64,
    pub began: Time,
    /// `began` as wall time, for display.
    pub began_at: Wall,
    /// Task failures up to this revision do not count against the rollout.
    pub since: Revision,
    pub state: RolloutState,
    /// Set if this rollout is a rollback.
    pub back: Option<Arc<Back>>,
    /// Slots whose new task failed.
    pub failed: BTreeMap<Slot, SlotFailure>,
    /// Slots that are due for an update but unschedulable, and since when.
    pub unplaced: BTreeMap<Slot, Time>,
    pub ended_at: Option<Wall>,
    /// Since State version 11.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<Arc<Canary>>,
    /// The services that were down when a slot failed, or the update that this rolls back. Since State version 13.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outages: Vec<Outage>,
    /// When an operator last resumed an update with `on_errors: rollback`. Since State version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resumed_at: Option<Time>,
}

/// A previous version of a service, kept as a rollback target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Earlier {
    /// The release that this spec belongs to.
    pub release: u64,
    pub generation: u64,
    /// The `Service::spec_hash` of this version.
    pub spec_hash: String,
    pub spec: Arc<ServiceSpec>,
    /// Its named volumes.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// The `depends_on` conditions that were already met.
    pub gates: BTreeMap<ServiceName, Revision>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RolloutState {
    Running,
    /// No further slot is updated until an operator resumes or undoes the rollout.
    Paused {
        cause: String,
    },
    /// Too many slots failed and there is no rollback target. The new spec keeps being retried.
    Failed {
        cause: String,
    },
    /// Every slot is done.
    Done,
}

/// Details of a rollback: which release failed, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Back {
    /// The release that failed.
    pub of: u64,
    /// The release whose spec is restored.
    pub to: u64,
    /// What went wrong, such as `web.1: exit code 1: panicked`.
    pub cause: String,
    /// Last lines of the failed task's log.
    pub log: Vec<String>,
    pub task: Option<TaskId>,
}

/// What went wrong in one slot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlotFailure {
    /// The new task, if there was one.
    pub task: Option<TaskId>,
    pub at: Wall,
    pub cause: String,
    /// Last lines of its log.
    pub log: Vec<String>,
}

// === impl Rollout ===

impl Rollout {
    /// Whether further slots may be updated and new tasks are watched for failure.
    pub fn is_running(&self) -> bool {
        self.state == RolloutState::Running
    }

    pub fn is_done(&self) -> bool {
        self.state == RolloutState::Done
    }

    /// As the API reports it.
    pub fn status(&self) -> RolloutStatus {
        match (&self.state, &self.back) {
            (RolloutState::Running, None) => RolloutStatus::Running,
            (RolloutState::Running, Some(_)) => RolloutStatus::RollingBack,
            (RolloutState::Done, None) => RolloutStatus::Done,
            (RolloutState::Done, Some(_)) => RolloutStatus::RolledBack,
            (RolloutState::Paused { .. }, _) => RolloutStatus::Paused,
            (RolloutState::Failed { .. }, _) => RolloutStatus::Failed,
        }
    }

    /// Why the rollout was paused, failed or rolled back; otherwise empty.
    pub fn cause(&self) -> &str {
        match (&self.state, &self.back) {
            (RolloutState::Paused { cause } | RolloutState::Failed { cause }, _) => cause,
            (_, Some(back)) => &back.cause,
            _ => "",
        }
    }

    /// The first slot that failed, with its failure.
    pub fn first_failure(&self) -> Option<(Slot, &SlotFailure)> {
        self.failed.iter().min_by_key(|(slot, f)| (f.at, **slot)).map(|(slot, f)| (*slot, f))
    }
}
