//! How far a database's write-ahead log has been shipped. Only the repository knows which times can be restored.

use proto_model::revision::{Epoch, Time, Uid, Wall};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WalLog {
    pub chain: Option<Chain>,
    /// Set while the latest pass has failed.
    pub failure: Option<Fault>,
    /// The latest gap that no operator has caused.
    pub gap: Option<Fault>,
    /// The passes since the retention was last applied.
    pub untrimmed: u32,
}

/// One history of the log without a hole.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Chain {
    pub last: Shipment,
    /// The `Volume::content_id` whose log it is.
    pub content: Uid,
    /// The next pass ships the log from here on, and so supersedes the passes since `window_began`.
    pub window_lsn: u64,
    pub window_began: Time,
    /// A backup has been taken from which it can be replayed.
    pub has_base: bool,
}

/// The outcome of a pass.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Shipment {
    pub chain: String,
    pub destination: Destination,
    pub began: Time,
    pub from_lsn: u64,
    pub end: Position,
    /// By the database's clock.
    pub until: Wall,
}

/// Where pieces go, and whose they are. A chain ends when any of this changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Destination {
    pub target: String,
    pub epoch: Epoch,
    pub project: Uid,
}

/// See `WalPosition` in `mirror.proto`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Position {
    pub system_id: u64,
    pub timeline: u32,
    pub lsn: u64,
    pub digest: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    pub cause: String,
    pub at: Time,
    /// How many have followed each other closely, with this one.
    pub in_a_row: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum WalChange {
    /// `broken` says why the log did not continue the chain that the node was given.
    Shipped {
        shipment: Shipment,
        broken: Option<String>,
    },
    Failed {
        cause: String,
    },
    /// A backup has been saved from which this chain can be replayed.
    Based {
        chain: String,
    },
    /// The retention has been applied. `baseless` is a chain whose end no backup in the repository leads to.
    Trimmed {
        problem: Option<String>,
        baseless: Option<String>,
    },
    /// The log is no longer to be shipped.
    Stopped,
}
