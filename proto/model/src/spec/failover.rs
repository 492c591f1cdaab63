//! What happens to a service's tasks when their node is lost: `x-wherry.on_lost` and `x-wherry.lost_after`.

use serde::{Deserialize, Serialize};

use crate::limits::FENCE_LEASE_DEFAULT_MS;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Failover {
    /// `None`: tasks with a local volume wait, the others are replaced.
    pub on_lost: Option<OnLost>,
    /// How long a node may be silent before the tasks are replaced; `None`: the cluster's setting.
    pub lost_after_ms: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OnLost {
    /// Start elsewhere, even without the volumes of the lost node.
    Replace,
    /// Wait until the node returns or is removed.
    Wait,
    /// Run only under a lease, and start elsewhere once it has expired.
    Fence,
}

impl Failover {
    /// The length of a fenced task's lease; `None` if the service is not fenced.
    pub fn lease_ms(&self) -> Option<u64> {
        (self.on_lost == Some(OnLost::Fence)).then(|| self.lost_after_ms.unwrap_or(FENCE_LEASE_DEFAULT_MS))
    }

    /// Whether a task starts elsewhere although its volumes are on a lost node.
    pub fn leaves_volumes(&self) -> bool {
        self.on_lost == Some(OnLost::Replace)
    }
}
