//! Reads State from the data directory of a stopped server, and starts a new log from a State.
//!
//! # Guarantees
//! The earlier files are moved aside, never deleted. While they are, the new State waits in the file `restoring`: no
//! server starts beside that file, and the next attempt goes on from it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use openraft::{BasicNode, Membership};
use orchestrator_engine::State;
use proto::id::ServerId;

use super::codec;
use super::crashes::CrashCounter;
use super::data_dir::{DataDir, LOCK_FILE};
use super::error::RaftError;
use super::fault::Fault;
use super::log_store::LogStore;
use super::meter::Meter;
use super::record::{Position, SnapshotRecord};
use super::replay::Replay;
use super::snapshot::Snapshots;
use super::state_machine::StateMachine;
use super::type_config::{SnapshotMeta, StoredMembership};
use crate::disk;

const RESTORING: &str = "restoring";
/// The beginning of the names of directories with earlier files.
const ASIDE: &str = "before-";

/// A data directory that is locked, with no Raft running on it. All calls block.
#[derive(Debug)]
pub struct OfflineLog(DataDir);

impl OfflineLog {
    pub fn open(data_dir: &Path) -> Result<OfflineLog, RaftError> {
        DataDir::claim(data_dir).map(OfflineLog)
    }

    /// Whether a restore was begun here and not finished.
    pub fn is_interrupted(data_dir: &Path) -> bool {
        data_dir.join(RESTORING).exists()
    }

    /// The State of an interrupted restore, or an empty one where there is no log. `None` if there is a log to replay.
    pub fn state_without_log(&self) -> Result<Option<State>, RaftError> {
        let dir = &self.0.path;
        if !OfflineLog::is_interrupted(dir) {
            return Ok((!LogStore::exists(&self.0.log_dir())).then(State::empty));
        }
        let frame = fs::read(dir.join(RESTORING)).map_err(RaftError::io("read", &dir.join(RESTORING)))?;
        codec::open_state(&frame).map(Some).map_err(|e| RaftError::undecodable(dir, format!("`{RESTORING}`"), e))
    }

    /// Reads every entry of the log. Those that are not known to be committed may have been acknowledged by the servers
    /// that are lost.
    pub fn replay(&self) -> Result<Replay, RaftError> {
        let store = self.store()?;
        let (snapshots, begin) = Snapshots::open(&self.0.snapshot_dir(), store.purged_index())?;
        let first = begin.as_ref().and_then(|record| record.meta().last_log_id).map_or(0, |id| id.index + 1);
        let (crashes, blamed) = CrashCounter::open(&self.0.path, &store, first)?;
        let machine = StateMachine::new(snapshots, begin, Fault::none()).counting(crashes);
        Ok(Replay { dir: self.0.path.clone(), machine, entries: store.entries_from(first)?, blamed })
    }

    /// The id of the server whose directory this is, if it can be read.
    pub fn server_id(&self) -> Option<ServerId> {
        self.0.written_id().ok().flatten()
    }

    /// Makes this the directory of server `id`, the only voter of a log that begins with `state`. Returns where the
    /// earlier files are, if there were any.
    pub fn replace(&self, id: ServerId, state: State) -> Result<Option<PathBuf>, RaftError> {
        let dir = &self.0.path;
        let frame = codec::seal_state(&state).map_err(|e| RaftError::Fatal { cause: e.to_string() })?;
        let marker = disk::write_whole(dir, RESTORING, &frame).map_err(RaftError::io("write to", dir))?;
        let aside = self.move_aside()?;
        self.0.settle(&self.store()?, Some(id))?;
        // In term 0, as openraft's own first entry, so that no vote is needed.
        let at = Some(Position { term: 0, server: 0, index: 1 }.into());
        let members = Membership::new(vec![BTreeSet::from([id.0])], BTreeMap::from([(id.0, BasicNode::default())]));
        let meta = SnapshotMeta {
            last_log_id: at,
            last_membership: StoredMembership::new(at, members),
            snapshot_id: "0-1".to_owned(),
        };
        let (snapshots, _) = Snapshots::open(&self.0.snapshot_dir(), None)?;
        snapshots.write(&SnapshotRecord::new(&meta, state)).map_err(RaftError::io("write a snapshot in", dir))?;
        fs::remove_file(&marker).and_then(|()| disk::sync_dir(dir)).map_err(RaftError::io("remove", &marker))?;
        Ok(aside)
    }

    /// Empties the directory into a subdirectory, since it may be a mount point.
    pub fn move_aside(&self) -> Result<Option<PathBuf>, RaftError> {
        let dir = &self.0.path;
        let mut names = disk::names(dir).map_err(RaftError::io("read", dir))?;
        names.retain(|name| ![LOCK_FILE, RESTORING, "lost+found"].contains(&name.as_str()) && !name.starts_with(ASIDE));
        if names.is_empty() {
            return Ok(None);
        }
        let aside = disk::unused_path(|number| dir.join(format!("{ASIDE}{number}")));
        let moved = disk::create_private_dir(&aside)
            .and_then(|()| names.iter().try_for_each(|name| fs::rename(dir.join(name), aside.join(name))))
            .and_then(|()| disk::sync_dir(&aside))
            .and_then(|()| disk::sync_dir(dir));
        moved.map_err(RaftError::io("move files to", &aside))?;
        Ok(Some(aside))
    }

    fn store(&self) -> Result<LogStore, RaftError> {
        LogStore::open(&self.0.log_dir(), Fault::none(), Arc::new(Meter::new(Duration::MAX)))
    }
}
