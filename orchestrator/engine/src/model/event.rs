//! Cluster events for users, kept in a ring buffer in State.

use proto_model::revision::{Revision, Wall};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Event {
    /// The revision at which the event occurred.
    pub revision: Revision,
    /// Wall time, for display.
    pub at: Wall,
    /// `shop`, `shop/web`, `shop/web.1`, or a node's host name.
    pub subject: String,
    /// A stable word such as `task-created`.
    pub kind: String,
    /// A human-readable description.
    pub message: String,
}
