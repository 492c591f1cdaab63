//! A host with an agent, as State knows it.

use proto::assignment::{NodeNetwork, Verdict};
use proto::node::{NodeConditions, NodeInfo};
use proto::revision::{Revision, Time, Uid, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

use super::is_default;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Node {
    /// Identity for its whole life.
    pub uid: Uid,
    /// What it says of itself.
    pub info: Arc<NodeInfo>,
    /// The how-manieth subnet of the range it has.
    pub subnet_index: u32,
    pub network: NodeNetwork,
    /// Whether its lease is kept, as last decided.
    pub reachability: Reachability,
    /// What it found that is not about one task.
    pub conditions: NodeConditions,
    /// What to do with containers of ours that no set mentioned, by Docker id.
    pub verdicts: BTreeMap<String, Verdict>,
    /// The last host number given to a task, so that addresses rotate.
    pub last_host: u32,
    pub registered_at: Wall,
    /// Last revision that changed its fingerprint, its labels or its reachability.
    pub modified: Revision,
    /// The labels that operators gave it: each wins over one of its agent's own, which are in `info`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
    /// The revision that last changed them; 0: none has.
    #[serde(default, skip_serializing_if = "is_default")]
    pub labelled: Revision,
}

/// Grace after a connection closed while its host still answers, in milliseconds: an agent restarts.
pub const CLOSED_GRACE_MS: u64 = 30_000;

/// Whether a node's lease is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reachability {
    Up,
    /// It was silent for longer than its lease.
    Down {
        since: Time,
        /// The same, for people.
        since_wall: Wall,
    },
}

impl Node {
    pub fn is_up(&self) -> bool {
        self.reachability == Reachability::Up
    }

    /// The value of a label: an operator's, else its agent's own.
    pub fn label(&self, key: &str) -> Option<&str> {
        self.labels.get(key).or_else(|| self.info.labels.get(key)).map(String::as_str)
    }

    /// All its labels, as `label` tells each of them.
    pub fn labels(&self) -> BTreeMap<&str, &str> {
        proto::label::of_node(self.info.labels.iter(), &self.labels)
    }
}
