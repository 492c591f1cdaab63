//! The settings of a cluster, as `ctl cluster settings` changes them.

use proto_model::limits::LEASE_MS;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClusterSettings {
    /// How long a node may be silent before its tasks are replaced, unless their service says otherwise.
    pub lost_after_ms: u64,
    /// Tasks move to every node that joins, returns or is activated, not only to one that returns empty.
    pub auto_rebalance: bool,
}

impl Default for ClusterSettings {
    fn default() -> Self {
        ClusterSettings { lost_after_ms: LEASE_MS, auto_rebalance: false }
    }
}
