//! Keeps the spool usable without `positions.json`: each directory says whose log it holds, and where that begins.
//!
//! A directory is deleted only if it is known to be sent or unwanted, never because a file could not be read.

use std::{fs, io};

use proto_model::export::Signal;
use proto_model::revision::Wall;

use super::{Backlog, Log};
use crate::cursor::Cursor;

/// Holds `Export::since` and the `Log`.
pub(super) const LABEL: &str = "label.json";

impl Backlog {
    /// Labels new directories, deletes those that were sent, and takes up those that the positions do not list.
    pub(super) fn tidy_spool(&mut self) {
        let mut problem = String::new();
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten().filter(|entry| entry.path().is_dir()) {
            let (id, dir) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
            let is_known = self.spools.contains(&id) || self.stored.logs.contains_key(&id);
            if !is_known && let Err(error) = self.recover_spool(&id) {
                let dir = dir.display();
                problem = format!("cannot tell whose unsent logs are in {dir}: {error}; move or delete that directory");
                continue;
            }
            // What fails here is tried again at the next save.
            match self.stored.logs.get(&id).filter(|log| log.spooled_bytes > Some(0)) {
                Some(log) => _ = self.label(&id, log),
                None => _ = fs::remove_dir_all(dir),
            }
        }
        self.spools.retain(|id| !matches!(self.dir.join(id).try_exists(), Ok(false)));
        self.health.report("spool", &problem);
    }

    fn label(&self, id: &str, log: &Log) -> io::Result<()> {
        let path = self.dir.join(id).join(LABEL);
        if path.metadata().is_ok_and(|file| file.len() > 0) {
            return Ok(());
        }
        fs::write(path, serde_json::to_vec(&(self.export.since, log))?)
    }

    fn recover_spool(&mut self, id: &str) -> io::Result<()> {
        let (since, log): (Wall, Log) = serde_json::from_slice(&fs::read(self.dir.join(id).join(LABEL))?)?;
        self.spools.insert(id.to_owned());
        if since == self.export.since && log.origin.is_covered(&self.export, Signal::Logs) {
            self.stored.logs.insert(id.to_owned(), Log { cursor: Cursor::at(log.sent), ..log });
        }
        Ok(())
    }
}
