//! What State knows of the calls between services, and the settings for counting and restricting them.
//!
//! The counts stay in the leader's memory. State has only what the ranking of causes needs.

use proto_model::egress::EgressException;
use proto_model::id::{ServiceName, TaskId};
use proto_model::revision::Time;
use proto_model::service_calls::{CalleeKind, Destination};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

pub const FAILING_CALLS_KEPT: usize = 3;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownCalls {
    /// The services of its project that have answered it. They count as its dependencies.
    pub callees: BTreeSet<ServiceName>,
    /// The most telling first.
    pub failing: Vec<FailingCall>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FailingCall {
    pub destination: Destination,
    pub problem: CallProblem,
    pub task: TaskId,
    /// That of the task; empty if the task had gone when its calls were reported.
    pub spec_hash: String,
    pub since: Time,
    /// A task with the same configuration has got an answer there before.
    pub has_worked: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum CallProblem {
    Refused,
    /// The callee listens only in these places.
    ClosedPort(Vec<String>),
    Unanswered,
    /// By the egress restriction.
    Blocked(Ipv4Addr),
    /// This service shares no network with the caller.
    OtherNetwork(ServiceName),
    /// With the name that may have been meant.
    NoSuchName(Option<String>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkSettings {
    pub ignores_calls: bool,
    /// Without an admin's choice, the sources and previews are restricted that were set up since State version 13.
    pub restrict_egress: Option<bool>,
    pub exceptions: BTreeSet<EgressException>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkChange {
    pub count_calls: Option<bool>,
    pub restrict_egress: Option<bool>,
    pub allow: BTreeSet<EgressException>,
    pub disallow: BTreeSet<EgressException>,
}

impl FailingCall {
    /// The callee, if it is a service of the caller's project.
    pub fn sibling(&self) -> Option<ServiceName> {
        (self.destination.kind == CalleeKind::Service).then(|| self.destination.name.parse().ok())?
    }

    /// Whether the service probably needs it. Healthy programs also try dead links, and ask for metadata services.
    pub fn is_needed(&self) -> bool {
        match &self.problem {
            CallProblem::Blocked(address) => !proto_model::egress::is_metadata(*address),
            CallProblem::NoSuchName(nearest) => nearest.is_some() || !self.destination.name.contains('.'),
            CallProblem::OtherNetwork(_) => true,
            _ => self.has_worked || self.destination.kind != CalleeKind::Outside,
        }
    }
}

impl CallProblem {
    pub fn word(&self) -> &'static str {
        match self {
            CallProblem::Refused => "refused",
            CallProblem::ClosedPort(_) => "closed-port",
            CallProblem::Unanswered => "unanswered",
            CallProblem::Blocked(_) => "blocked",
            CallProblem::OtherNetwork(_) => "other-network",
            CallProblem::NoSuchName(_) => "no-such-name",
        }
    }
}
