//! What State keeps of autoscaling and of canary updates, and the steps by which the leader changes it.

use proto_model::load::Answers;
use proto_model::revision::{Revision, Wall};
use proto_model::spec::CanarySpec;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

use super::ErrorStep;

/// The replica count of an autoscaled service. It is apart from the spec, so no release resets it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Scaling {
    pub replicas: u32,
    /// The last change, with the figures behind it.
    pub last_change: Option<(Wall, String)>,
    /// Why it has fewer replicas than its load needs.
    pub limit: Option<ScaleLimit>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScaleLimit {
    Max,
    /// The text says why no node can hold another task.
    Capacity(String),
    /// New tasks would have the version that is being tried, and so get only its share.
    Canary,
    /// Its need is unknown. The text says why its metric cannot be read. Since State version 12.
    Metric(String),
}

/// The progress of a canary update: everything that a new leader needs to continue it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Canary {
    /// The settings with which it began.
    pub spec: CanarySpec,
    /// An index into `spec.steps`.
    pub step: u32,
    pub phase: CanaryPhase,
    /// The new version's share of requests now. A step's share takes effect once its tasks are ready.
    pub percent: u32,
    /// When `percent` took effect.
    pub round: Revision,
    /// The `spec_hash` of the new version, and those of unfinished canaries that it has superseded.
    pub unproven: BTreeSet<String>,
    /// The old version's answers in the step before. A step of 100 percent is compared with these.
    pub baseline: Answers,
    /// A sentence for each finished step.
    pub results: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CanaryPhase {
    /// The step's new tasks are starting.
    Starting,
    Observing,
    /// The step has passed, and an operator decides.
    AwaitsPromotion,
    /// All steps are over, and the rolling update does the rest.
    Promoted,
    /// The new version gets no more traffic, and is rolled back.
    Rejected,
    /// An update without steps has taken its place. Its tasks get no more traffic, and are the first to stop.
    Superseded,
}

/// A decision that the leader has made from reported load. It is ignored if what it relied on has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum LoadStep {
    Scale { from: u32, to: u32, cause: String },
    Limit(Option<ScaleLimit>),
    Canary { round: Revision, step: CanaryStep },
    // Since version 12.
    Errors(ErrorStep),
    // Since version 13.
    Calls(super::calls::KnownCalls),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum CanaryStep {
    /// The step's tasks are ready, and get their share.
    Begin {
        baseline: Answers,
    },
    Pass {
        result: String,
        baseline: Answers,
    },
    Reject {
        cause: String,
    },
}

impl LoadStep {
    pub(crate) fn has_unreadable_metric(&self) -> bool {
        matches!(self, LoadStep::Limit(Some(ScaleLimit::Metric(_))))
    }

    pub(crate) fn has_client_errors(&self) -> bool {
        let LoadStep::Canary { step, .. } = self else { return false };
        matches!(step, CanaryStep::Begin { baseline } | CanaryStep::Pass { baseline, .. } if baseline.client_errors > 0)
    }
}

impl Canary {
    /// The share that the present step has, or will have.
    pub fn step_percent(&self) -> u32 {
        self.spec.steps.get(self.step as usize).copied().unwrap_or(100)
    }

    /// How many slots have a new task beside the old one. A first step of 0 percent starts the full set.
    pub fn slots(&self, replicas: u32) -> u32 {
        if self.spec.steps.first() == Some(&0) { replicas } else { (replicas * self.step_percent()).div_ceil(100) }
    }

    /// `step 1 of 2 (10%)`.
    pub fn title(&self) -> String {
        format!("step {} of {} ({}%)", self.step + 1, self.spec.steps.len(), self.step_percent())
    }
}
