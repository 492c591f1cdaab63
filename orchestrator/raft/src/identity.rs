//! The `server-id` file, and the rule that a server which lost its Raft log must not reuse its id.
//!
//! The id is written to the log store first and to the file second, so a file without a store means a lost log. A new
//! id is generated only if neither has one. Called by `opening`.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use proto::id::ServerId;

use super::data_dir::DataDir;
use super::error::RaftError;
use super::log_store::LogStore;
use crate::disk;

const ID_FILE: &str = "server-id";

// === impl DataDir ===

impl DataDir {
    fn id_path(&self) -> PathBuf {
        self.path.join(ID_FILE)
    }

    /// The id in the file, if there is a file.
    pub(super) fn written_id(&self) -> Result<Option<ServerId>, RaftError> {
        let path = self.id_path();
        match fs::read_to_string(&path) {
            Ok(text) => match text.trim().parse() {
                Ok(id) => Ok(Some(id)),
                Err(e) => Err(RaftError::BadIdentity { path, cause: e.to_string() }),
            },
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(None),
            Err(e) if e.kind() == ErrorKind::InvalidData => Err(RaftError::BadIdentity { path, cause: e.to_string() }),
            Err(source) => Err(RaftError::Io { action: "read", path, source }),
        }
    }

    /// Fails if there is an id file but no log. Call before opening the store, which would create an empty log.
    pub(super) fn refuse_lost_log(&self) -> Result<(), RaftError> {
        match self.written_id()? {
            Some(id) if !LogStore::exists(&self.log_dir()) => Err(self.wiped(id)),
            _ => Ok(()),
        }
    }

    /// Returns the id that file and store agree on. A new server gets `fresh`, or a random id.
    pub(super) fn settle(&self, store: &LogStore, fresh: Option<ServerId>) -> Result<ServerId, RaftError> {
        match (self.written_id()?, store.server_id()) {
            (Some(file), Some(stored)) if file == stored => Ok(stored),
            (Some(file), Some(stored)) => {
                Err(RaftError::Mixed { file_path: self.id_path(), file, store: self.log_dir(), stored })
            }
            (Some(id), None) => Err(self.wiped(id)),
            (None, Some(stored)) => self.write_id(stored),
            (None, None) => {
                let id = match fresh {
                    Some(id) => id,
                    None => draw_id(&self.path)?,
                };
                store.set_server_id(id)?;
                self.write_id(id)
            }
        }
    }

    fn write_id(&self, id: ServerId) -> Result<ServerId, RaftError> {
        disk::write_whole(&self.path, ID_FILE, format!("{id}\n").as_bytes())
            .map_err(RaftError::io("write", &self.id_path()))?;
        Ok(id)
    }

    fn wiped(&self, id: ServerId) -> RaftError {
        RaftError::Wiped { dir: self.path.clone(), store: self.log_dir(), id }
    }
}

fn draw_id(dir: &Path) -> Result<ServerId, RaftError> {
    let drawn = getrandom::u64()
        .map_err(|e| RaftError::io("generate a server id for", dir)(std::io::Error::other(e.to_string())))?;
    Ok(ServerId(drawn))
}
