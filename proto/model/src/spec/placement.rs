//! Where a service's tasks may run, and what they reserve there.

use serde::{Deserialize, Serialize};

use crate::id::ServiceName;

/// Where tasks may be. Compose Specification, `deploy.placement`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct PlacementSpec {
    /// All must hold of a node.
    pub constraints: Vec<Constraint>,
    /// Attributes over whose values tasks are spread evenly, the first counting most (`node.labels.zone`).
    pub spread: Vec<String>,
    /// Tasks of the service on one node at most; 0: any number.
    pub max_per_node: u32,
}

/// A condition on one attribute of a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Constraint {
    /// `node.id`, `node.hostname`, `node.platform.os`, `node.platform.arch`, `node.labels.KEY`.
    pub attribute: String,
    /// The value must be this (true) or must not be (false).
    pub equal: bool,
    pub value: String,
}

/// What placement sets aside.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Reservations {
    /// Thousandths of a processor.
    pub cpu_millis: u64,
    pub memory_bytes: u64,
}

/// `x-wherry.placement`: rules about other services of the same project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Affinity {
    /// A node must have a task of each of these.
    pub beside: Vec<ServiceName>,
    /// These never share a node with the service.
    pub away_from: Vec<ServiceName>,
}

impl Affinity {
    pub fn is_empty(&self) -> bool {
        self.beside.is_empty() && self.away_from.is_empty()
    }
}
