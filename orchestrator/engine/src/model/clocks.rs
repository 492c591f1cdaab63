//! What the cluster knows of its wall clocks. See `docs/decisions/0071-wall-clock-jumps.md`.

use proto_model::id::{NodeId, ProjectName};
use proto_model::revision::{Time, Wall};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Clocks {
    /// The sum of the recent jumps of the leader's wall clock against cluster time, and the time of the last one. A
    /// time without a leader looks the same, so this alone raises no alert.
    pub doubt: Option<ClockJump>,
    /// The last jump that no time without a leader explains.
    pub proven: Option<ClockJump>,
    /// How many milliseconds a node's clock is ahead of the leader's, for the nodes where that is much.
    pub differences: BTreeMap<NodeId, i64>,
    /// When tokens were made and expired before a jump back moved these dates, in case the clock returns.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub token_dates: BTreeMap<u64, (Wall, Wall)>,
    /// The same for the expiry of previews.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub preview_expiries: BTreeMap<ProjectName, Wall>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockJump {
    /// Negative if the clock went back.
    pub by_ms: i64,
    pub at: Time,
}
