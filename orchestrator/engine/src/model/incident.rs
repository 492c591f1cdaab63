//! Incidents: the periods in which a large share of a service's requests failed. See
//! `docs/decisions/0059-errors-as-a-state.md`.

use proto_model::revision::{Revision, Wall};
use proto_model::route::traffic::CLIENT_CLOSED;
use serde::{Deserialize, Serialize};
use std::fmt;

use super::{Outage, is_default};

/// The ended incidents that State keeps of one project, and of all.
pub const PROJECT_INCIDENTS_KEPT: usize = 50;
pub const INCIDENTS_KEPT: usize = 500;
/// How long an update's requests are watched after its last new task has become ready.
pub const UPDATE_WATCHED_MS: u64 = 30_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Incident {
    pub began: Wall,
    pub ended: Option<Wall>,
    /// The release with which it began.
    pub release: Option<u64>,
    pub latest: FailedRequests,
    /// The figures with the highest share. Those of whole routes rank above those of single paths.
    pub worst: FailedRequests,
    /// `release` had been rolled out for `UPDATE_WATCHED_MS` when this began. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_after_release: bool,
    /// The services that were down when this began. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub outages: Vec<Outage>,
}

/// A sample of about a minute from the failing routes of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailedRequests {
    /// By `Route::name`.
    pub routes: Vec<String>,
    pub failed: u64,
    /// Without those that got a 4xx status.
    pub requests: u64,
    /// The most frequent ones, in that order. `CLIENT_CLOSED` stands for no answer, since State version 13.
    pub statuses: Vec<u32>,
    /// The folded paths with the most failures, in that order.
    pub paths: Vec<String>,
    /// The routes as a whole work. The figures count only the requests for paths that have worked and now fail.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_of_paths: bool,
    /// Most failures are the app's own responses with status 503 and `Retry-After`, as during maintenance.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_retry_after: bool,
    /// `State::latest_update` when an incident's figures were counted, or 0. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub counted_under: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ErrorStep {
    Begin {
        ago_ms: u64,
        figures: FailedRequests,
    },
    Revise(FailedRequests),
    End {
        ago_ms: u64,
    },
    /// Errors have risen during the rollout that has this `since`.
    RollBack {
        since: Revision,
        figures: FailedRequests,
    },
}

impl ErrorStep {
    /// Whether it has a field that State 12 lacks.
    pub fn has_kind_of_failure(&self) -> bool {
        match self {
            ErrorStep::Begin { figures, .. } | ErrorStep::Revise(figures) | ErrorStep::RollBack { figures, .. } => {
                figures.is_of_paths || figures.has_retry_after || figures.counted_under.is_some()
            }
            ErrorStep::End { .. } => false,
        }
    }
}

impl FailedRequests {
    pub fn percent(&self) -> u64 {
        self.failed.saturating_mul(100) / self.requests.max(1)
    }

    /// Whether the requests hang, instead of getting an error.
    pub fn is_unanswered(&self) -> bool {
        self.statuses == [u32::from(CLIENT_CLOSED)]
    }
}

/// `100% of requests (40 of 40) failed with status 500, mainly for /cart, /orders/:id`. Events contain this text.
impl fmt::Display for FailedRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let statuses = Vec::from_iter(self.statuses.iter().map(u32::to_string)).join(" or ");
        let (percent, failed, requests, paths) = (self.percent(), self.failed, self.requests, self.paths.join(", "));
        if self.is_of_paths {
            write!(f, "{paths} worked before, but {percent}% of requests for ")?;
            f.write_str(if self.paths.len() == 1 { "it" } else { "them" })?;
        } else {
            write!(f, "{percent}% of requests")?;
        }
        if self.is_unanswered() {
            write!(f, " ({failed} of {requests}) got no answer")?;
        } else {
            write!(f, " ({failed} of {requests}) failed with status {statuses}")?;
        }
        if !self.is_of_paths && !paths.is_empty() {
            write!(f, ", mainly for {paths}")?;
        }
        if self.has_retry_after { f.write_str("; the app itself answers 503 with Retry-After") } else { Ok(()) }
    }
}
