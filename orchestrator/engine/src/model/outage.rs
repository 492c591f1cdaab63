//! A service that was down when another one's trouble began. `outages` finds these, and `explain/causes` weighs them.

use proto_model::id::ServiceName;
use proto_model::revision::Time;
use serde::{Deserialize, Serialize};
use std::fmt;

/// With one incident or one rollout.
pub const OUTAGES_KEPT: usize = 3;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Outage {
    /// Of the troubled service's project.
    pub service: ServiceName,
    pub fault: Fault,
    /// The troubled service depends on it, directly or through others.
    pub is_dependency: bool,
    /// It was still down when this was noted.
    pub is_ongoing: bool,
}

/// When a service was stopped, and when it was started again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stop {
    pub since: Time,
    pub until: Option<Time>,
}

/// What took a service down. An earlier variant can explain a later one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Fault {
    Host {
        fault: HostFault,
        name: String,
    },
    /// An operator stopped it.
    Stopped,
    /// Its tasks exited, or failed their health checks.
    Failing,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostFault {
    Down,
    Network,
    Engine,
}

/// A clause in the past tense, such as ``its dependency `db` lost its host n1``. Events contain this text.
impl fmt::Display for Outage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}`{}` ", if self.is_dependency { "its dependency " } else { "" }, self.service)?;
        match &self.fault {
            Fault::Host { fault: HostFault::Down, name } => write!(f, "lost its host {name}"),
            Fault::Host { fault: HostFault::Network, name } => write!(f, "lost the network of its host {name}"),
            Fault::Host { fault: HostFault::Engine, name } => write!(f, "went down with Docker on {name}"),
            Fault::Stopped => f.write_str("was stopped"),
            Fault::Failing => f.write_str("was failing"),
        }
    }
}
