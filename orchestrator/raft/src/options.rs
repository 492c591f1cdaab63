//! Options for `RaftHandle::open`. Everything except the data directory has a default.
//!
//! Never reads the environment. Filled in by `server`, and by tests.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use proto::id::ServerId;

use super::clock::{Clock, SystemClock};
use super::transport::{NoPeers, Transport};

/// openraft's `heartbeat_interval`: how long it waits for an answer. An idle leader sends one only each `Timing::tick_ms`.
pub const HEARTBEAT_MS: u64 = 200;
/// Leader lease: after hearing from the leader, voters reject other candidates for this long. It is short because a
/// leadership transfer must wait it out; needless elections are prevented by the election timeout below.
pub const LEASE_MS: u64 = 250;
/// Minimum election timeout.
pub const PATIENCE_MIN_MS: u64 = 600;
/// Maximum election timeout. The timeout is random each time, to avoid split votes.
pub const PATIENCE_MAX_MS: u64 = 900;
/// Maximum delay before retrying a failed election.
pub const AGAIN_MAX_MS: u64 = 400;
/// Entries after which a snapshot is taken.
pub const SNAPSHOT_AFTER_ENTRIES: u64 = 5_000;
/// Bytes of log after which a snapshot is taken: bounds disk and start-up when entries are large.
pub const SNAPSHOT_AFTER_BYTES: u64 = 64 << 20;
/// Entries kept behind the newest snapshot, so that a slow follower needs no snapshot.
pub const ENTRIES_KEPT: u64 = 1_000;
pub const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
pub struct RaftOptions {
    /// Holds `server-id`, `raft/` and `snapshots/`; created with mode 0700.
    pub data_dir: PathBuf,
    /// The id for a new server; random if `None`. Ignored if the data directory already has one.
    pub new_server_id: Option<ServerId>,
    pub clock: Arc<dyn Clock>,
    /// Sends Raft RPCs to the other servers.
    pub transport: Arc<dyn Transport>,
    pub timing: Timing,
    /// When to take snapshots and purge the log.
    pub snapshots: SnapshotRule,
    /// How long `propose` and `read_barrier` wait.
    pub propose_timeout: Duration,
    /// The command that recovers this server, for the message about an entry that it keeps crashing on.
    pub recover_command: String,
}

impl RaftOptions {
    /// Default options for a single-server cluster.
    pub fn new(data_dir: impl Into<PathBuf>) -> RaftOptions {
        RaftOptions {
            data_dir: data_dir.into(),
            new_server_id: None,
            clock: Arc::new(SystemClock::default()),
            transport: Arc::new(NoPeers),
            timing: Timing::default(),
            snapshots: SnapshotRule::default(),
            propose_timeout: PROPOSE_TIMEOUT,
            recover_command: "wherry server recover".to_owned(),
        }
    }
}

/// Heartbeats and elections, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    pub heartbeat_ms: u64,
    /// How long voters reject other candidates after hearing from the leader. Must exceed `heartbeat_ms`.
    pub lease_ms: u64,
    /// Minimum election timeout.
    pub patience_min_ms: u64,
    /// Maximum election timeout.
    pub patience_max_ms: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Timing::DEFAULT
    }
}

// === impl Timing ===

impl Timing {
    pub const DEFAULT: Timing = Timing {
        heartbeat_ms: HEARTBEAT_MS,
        lease_ms: LEASE_MS,
        patience_min_ms: PATIENCE_MIN_MS,
        patience_max_ms: PATIENCE_MAX_MS,
    };

    pub fn lease(&self) -> Duration {
        Duration::from_millis(self.lease_ms)
    }

    /// Time between an idle leader's heartbeats: openraft sends them on a tick of one and a half intervals.
    pub const fn tick_ms(&self) -> u64 {
        self.heartbeat_ms * 3 / 2
    }

    /// How long pre-votes are rejected after contact with a leader: until its next heartbeat is overdue. Below the
    /// election timeout, so that it does not delay a failover.
    pub const fn pre_vote_lease_ms(&self) -> u64 {
        self.tick_ms() + self.heartbeat_ms
    }

    /// A random election timeout.
    pub(super) fn patience(&self) -> Duration {
        drawn(self.patience_min_ms, self.patience_max_ms)
    }

    /// A random delay before retrying a failed election.
    pub(super) fn again(&self) -> Duration {
        drawn(self.heartbeat_ms / 2, AGAIN_MAX_MS)
    }
}

pub(super) fn drawn(min_ms: u64, max_ms: u64) -> Duration {
    let span = max_ms.saturating_sub(min_ms) + 1;
    // If randomness is unavailable, the worst case is a split vote and a retry.
    let random = getrandom::u64().unwrap_or_default();
    Duration::from_millis(min_ms + random % span)
}

/// When to take a snapshot, and how much log to retain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotRule {
    /// Take a snapshot after this many entries.
    pub after_entries: u64,
    /// Take a snapshot after this many bytes of entries, if that comes first.
    pub after_bytes: u64,
    /// Entries retained before the newest snapshot. The log also always reaches back to the previous snapshot.
    pub keep_entries: u64,
}

impl Default for SnapshotRule {
    fn default() -> Self {
        SnapshotRule {
            after_entries: SNAPSHOT_AFTER_ENTRIES,
            after_bytes: SNAPSHOT_AFTER_BYTES,
            keep_entries: ENTRIES_KEPT,
        }
    }
}
