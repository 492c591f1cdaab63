//! What the cluster remembers of a standby copy that a follower keeps in sync. Since State version 13.

use proto_model::id::{BlobDigest, NodeId, TaskId};
use proto_model::revision::{Time, Uid};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SyncRecord {
    pub phase: SyncPhase,
    /// Rises whenever the primary is asked for something new. Only reports of this round count.
    pub round: u64,
    /// When the phase began, or the follower was last started.
    pub since: Time,
    /// A sealed blob with the password of the replication role.
    pub password: BlobDigest,
    /// `None` exactly in the phase `Alone`.
    pub follower: Option<Follower>,
    /// Why it last took a step back; empty once it is in sync.
    pub cause: String,
    /// The attempts in a row that have ended before it was in sync.
    pub failures: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum SyncPhase {
    #[default]
    Alone,
    /// The primary keeps its log from now on, and then the volume is copied.
    Copying,
    /// The follower replays the log, and commits do not wait for it.
    CatchingUp,
    /// Commits are to wait, but the follower may lack earlier ones.
    Joining,
    /// The follower has every acknowledged commit.
    InSync,
    /// The follower's copy takes over. The primary keeps waiting, and so acknowledges nothing more.
    Promoting,
}

/// One copy, from its first pass to its promotion or dismissal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Follower {
    pub id: u64,
    pub node: NodeId,
    /// The `Volume::content` that it is a copy of.
    pub content: Uid,
    /// Its latest task, which belongs to a one-off service, and may be gone.
    pub task: Option<TaskId>,
    /// As the primary had reported them when that task was created.
    pub port: u16,
    pub data_directory: String,
}

/// A change of the record. `copies::sync::check` says when each is allowed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum SyncStep {
    Begin {
        password: BlobDigest,
    },
    /// A new follower is to be on this node.
    Choose {
        node: NodeId,
    },
    /// Creates the follower's task.
    Start,
    /// Stops the follower's task, and keeps its copy.
    Stop,
    /// Makes commits wait.
    Join,
    /// Records that the copy is in sync.
    Confirm,
    /// Records that it is not, and thereby lets the primary commit alone.
    Release {
        cause: String,
    },
    /// Gives the follower up. What it has stays as an ordinary standby copy.
    Dismiss {
        cause: String,
    },
    Promote,
    /// Drops the record.
    End,
}

impl SyncPhase {
    pub fn makes_commits_wait(self) -> bool {
        self >= SyncPhase::Joining
    }
}
