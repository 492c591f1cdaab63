//! What the servers ask of a PostgreSQL database and its follower, and what their nodes answer.
//!
//! Both are levels: a duty holds until the next one, and a report says how far the duty of its round has come.

use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

use crate::id::BlobDigest;

/// Of one report.
pub const SYNC_WARNINGS_MAX: usize = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum SyncRole {
    /// A primary without a follower.
    #[default]
    Alone,
    /// A primary that keeps its log for the follower, and commits without it.
    Feed,
    /// A primary whose commits wait for the follower.
    Wait,
    Follow,
}

/// A task's part in keeping a standby copy in sync, and in shipping the write-ahead log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct SyncDuty {
    pub role: SyncRole,
    /// The volume's name in Docker, which is also its directory in the mirror.
    pub volume: String,
    /// Where the container has the volume, or the mirror's copy of it.
    pub target: String,
    /// The volume's backup ships the write-ahead log.
    pub archive: bool,
    /// Identifies the follower's copy; 0 if there is none.
    pub follower: u64,
    /// Rises whenever the primary's role changes.
    pub round: u64,
    /// The secret with the password of the replication role.
    pub password: Option<BlobDigest>,
    /// Only for a follower, as are the following.
    pub mirror: String,
    pub generation: u64,
    /// `None` while the database has no task.
    pub primary: Option<Ipv4Addr>,
    pub port: u16,
    pub data_directory: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum SyncStage {
    /// None of the others, as while the server does not run.
    #[default]
    Pending,
    /// The primary keeps its log from now on, so the first copy can be made.
    Prepared,
    /// The follower is connected, and has nearly caught up.
    Streaming,
    /// Commits wait, and the follower has flushed all that was written before they did.
    InSync,
    /// Commits wait for a follower that does not answer.
    Stalled,
    /// An operator has let the primary commit alone in this round.
    Released,
    /// This copy can never be in sync.
    Broken,
    Following,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct SyncReport {
    /// Of the duty that the node has carried out.
    pub round: u64,
    pub stage: SyncStage,
    /// From a primary: where its server listens, and its data directory in the container.
    pub port: u16,
    pub data_directory: String,
    /// Why it does not get further; empty if nothing is known to be wrong.
    pub problem: String,
    /// The settings with which a commit can be lost nevertheless.
    pub warnings: Vec<String>,
}

impl SyncRole {
    pub fn is_follower(self) -> bool {
        self == SyncRole::Follow
    }
}

/// In an agent's directory. An operator releases a primary's commits with a file that is named after the volume and
/// holds the round. Once the server commits alone, the agent writes the round to the same name in `RELEASED_DIR`.
pub const RELEASE_DIR: &str = "release-commits";
pub const RELEASED_DIR: &str = "released-commits";
