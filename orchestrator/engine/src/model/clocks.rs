//! What the cluster knows of its wall clocks. See `docs/decisions/0071-wall-clock-jumps.md`.

use proto_model::id::NodeId;
use proto_model::revision::Time;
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
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockJump {
    /// Negative if the clock went back.
    pub by_ms: i64,
    pub at: Time,
}
