//! Errors of the Raft layer, worded for the operator who has to fix them.
//!
//! Used by every file here; shown by `server` and `api`.

use std::io;
use std::path::{Path, PathBuf};

use proto::id::ServerId;

use super::codec::CodecError;
use super::peer::Peer;

/// Why the Raft log cannot be opened or has stopped.
#[derive(Debug, thiserror::Error)]
pub enum RaftError {
    #[error("data directory {} is in use by another process; stop that server, or choose another --data-dir", dir.display())]
    InUse { dir: PathBuf },
    /// The `server-id` file exists, but the Raft log is missing.
    #[error(
        "{} belongs to server {id}, but its log in {} is missing or empty. {REPLACE_SERVER}",
        dir.display(), store.display()
    )]
    Wiped {
        dir: PathBuf,
        /// Where the log should be.
        store: PathBuf,
        id: ServerId,
    },
    /// The `server-id` file and the Raft log belong to different servers.
    #[error(
        "{} identifies server {file}, but the log in {} was written by server {stored}: two directories were \
         mixed, or the file is damaged. Restore both from the same backup",
        file_path.display(), store.display()
    )]
    Mixed {
        file_path: PathBuf,
        /// The id in the `server-id` file.
        file: ServerId,
        store: PathBuf,
        /// The id in the log.
        stored: ServerId,
    },
    /// The `server-id` file cannot be parsed.
    #[error("{} holds no server id ({cause}). Restore this file from a backup, or remove it; the id is also \
        stored in the Raft log", path.display())]
    BadIdentity { path: PathBuf, cause: String },
    #[error("cannot {action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// The database cannot be opened or read.
    #[error("the Raft log's database in {} cannot be opened ({cause}). {REPLACE_SERVER}", path.display())]
    Database { path: PathBuf, cause: String },
    #[error("{what} of the Raft log in {} is damaged: {cause}. {REPLACE_SERVER}", path.display())]
    Damaged {
        /// The database's directory.
        path: PathBuf,
        what: String,
        cause: String,
    },
    /// A record is intact but was written by a newer version.
    #[error("{what} in {} was {source}", path.display())]
    Newer {
        /// The database's or snapshot's path.
        path: PathBuf,
        what: String,
        /// Found and known version.
        source: CodecError,
    },
    /// No usable snapshot covers the purged part of the log.
    #[error("snapshot {} is unusable ({cause}), and the Raft log lacks the older entries needed to rebuild the state. \
         {REPLACE_SERVER}", path.display())]
    SnapshotLost {
        /// The newest snapshot, or the directory if there is none.
        path: PathBuf,
        cause: String,
    },
    /// Snapshots without the log that they belong to.
    #[error("{} contains snapshots, but the Raft log is missing. {REPLACE_SERVER}", path.display())]
    StraySnapshots { path: PathBuf },
    #[error("this server already belongs to a cluster; start it without --bootstrap")]
    AlreadyInitialised,
    #[error("cannot change the cluster's servers now ({cause}); check `ctl get servers`, then try again")]
    Membership { cause: String },
    #[error("the Raft settings are invalid: {cause}")]
    Settings { cause: String },
    /// Raft cannot continue; the process must exit.
    #[error("this server can no longer store the cluster's state, and must be restarted: {cause}")]
    Fatal {
        /// The first error.
        cause: String,
    },
    /// The server is not fenced, because it may have the only copy of those changes.
    #[error(
        "the leader lacks changes that this server has applied, as if servers were restored from a snapshot. To follow \
         the leader, remove this server with `ctl server remove`, create a token with `ctl token create server`, then \
         run `wherry cluster join SERVER --reset-server` with that token. To keep this server's state instead, stop \
         the other servers, and run `wherry server recover` here"
    )]
    OtherHistory,
    #[error("this server is shutting down")]
    Stopped,
}

const REPLACE_SERVER: &str = "If the cluster still has a leader, run `ctl server remove HOST` for this host, \
    then rejoin with `wherry cluster join SERVER --token-file FILE --reset-server`. Without a leader, first bring the \
    other servers back. Only if a majority is permanently lost, run `wherry server recover` on the remaining server \
    with the newest data. If no other server is left, restore a backup with `wherry server restore FILE`";

impl RaftError {
    pub(super) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> RaftError {
        let path = path.to_owned();
        move |source| RaftError::Io { action, path, source }
    }

    /// Classifies a decoding error as corruption or as data from a newer version.
    pub(super) fn undecodable(path: &Path, what: String, source: CodecError) -> RaftError {
        let path = path.to_owned();
        if source.is_damage() {
            RaftError::Damaged { path, what, cause: source.to_string() }
        } else {
            RaftError::Newer { path, what, source }
        }
    }
}

/// Why a command has no outcome.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was written: ask the leader.
    #[error("this server is not the leader{}", hint(leader.as_ref()))]
    NotLeader {
        /// The current leader, if known.
        leader: Option<Peer>,
    },
    /// The command may or may not commit. Retrying with the same request id is safe.
    #[error("the change was not confirmed, but may have been made ({cause})")]
    Unknown { cause: String },
    /// Nothing was written: the command does not fit into one log entry.
    #[error("the change is {bytes} bytes, but the limit is {max}; split it into smaller changes")]
    TooLarge { bytes: usize, max: usize },
    /// Nothing was written: the leader found that the caller lacks permission.
    #[error("{why}")]
    Forbidden {
        /// True if the caller is authenticated but not authorized.
        is_known: bool,
        why: String,
    },
    /// Nothing was written: this server is going down.
    #[error("this server is shutting down")]
    Stopped,
}

/// Why a linearizable read failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("this server is not the leader{}", hint(leader.as_ref()))]
    NotLeader {
        /// The current leader, if known.
        leader: Option<Peer>,
    },
    /// A majority did not answer in time.
    #[error("a majority of the servers did not respond ({cause}); try again")]
    NoQuorum { cause: String },
    #[error("this server is shutting down")]
    Stopped,
}

fn hint(leader: Option<&Peer>) -> String {
    match leader {
        Some(peer) => format!("; the leader is {} at {}", peer.id, peer.address),
        None => ", and no leader is known".to_owned(),
    }
}
