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
    /// Registries are asked for newer images once a day. `None`, as after an upgrade, is off. Since State version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_checks: Option<bool>,
    /// How long a deleted volume is kept. `None` means the default. Since State version 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_deleted_ms: Option<u64>,
}

impl Default for ClusterSettings {
    fn default() -> Self {
        ClusterSettings { lost_after_ms: LEASE_MS, auto_rebalance: false, image_checks: None, keep_deleted_ms: None }
    }
}
