//! Finds the command of the log on which this server keeps crashing, whether by a panic or by a signal.
//!
//! A crash leaves its entry in the log, so the next start meets it again. Only the entries that were in the log at the
//! start are therefore watched, and a running server writes nothing here. Before each of their commands, its place is
//! written to the file `applying`, without a sync: the page cache outlives a process. A start that finds this file counts
//! one crash in the file `crashes`. A command that is applied loses its count.
//!
//! # Caveats
//! A kill or a power cut during the start leaves `applying` too, so one count means nothing. Nothing here stops a
//! server or skips a command, and a file that cannot be written only costs the diagnosis.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use openraft::EntryPayload;
use proto::command;
use proto::hint::CommandLine;
use serde::{Deserialize, Serialize};

use super::codec;
use super::error::RaftError;
use super::log_store::LogStore;
use super::type_config::{Entry, Outline};
use crate::disk;

const APPLYING: &str = "applying";
const CRASHES: &str = "crashes";
/// Counted crashes after which a command is blamed.
const BLAMED_AFTER: u32 = 2;

/// Where a command is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) entry: u64,
    /// Counted from 1.
    pub(super) command: u64,
}

/// One command of the log, without its content, which may be secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LoggedCommand {
    pub(super) place: Place,
    /// How many commands its entry has.
    of: usize,
    /// The name of its variant, such as `put_project`.
    pub(super) kind: String,
    /// The caller, as the audit log names them.
    by: Option<String>,
}

impl LoggedCommand {
    pub(super) fn new(place: Place, of: usize, outline: &Outline) -> LoggedCommand {
        let kind = outline.command.keys().next().cloned().unwrap_or_default();
        LoggedCommand { place, of, kind, by: outline.by.as_ref().map(|by| by.who.clone()) }
    }

    fn at(place: Place, entry: &Entry) -> Option<LoggedCommand> {
        let EntryPayload::Normal(batch) = &entry.payload else { return None };
        let encoded = batch.commands.get(usize::try_from(place.command.checked_sub(1)?).ok()?)?;
        Some(LoggedCommand::new(place, batch.commands.len(), &codec::decode_body(&encoded.0).ok()?))
    }

    /// The index of its entry.
    pub fn entry(&self) -> u64 {
        self.place.entry
    }
}

impl fmt::Display for LoggedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entry {} (command {} of {}: {}", self.place.entry, self.place.command, self.of, self.kind)?;
        self.by.iter().try_for_each(|by| write!(f, ", by {}", by.escape_debug()))?;
        f.write_str(")")
    }
}

/// The commands on which a server has crashed repeatedly.
#[derive(Debug, Clone, Default)]
pub struct Blamed {
    pub commands: Vec<LoggedCommand>,
    last_entry: u64,
}

impl Blamed {
    /// What to tell the admin, if anything. `recover` is the command that recovers this server.
    pub fn advice(&self, recover: &str) -> Option<String> {
        let commands = Vec::from_iter(self.commands.iter().map(ToString::to_string)).join(" and ");
        let entries = BTreeSet::from_iter(self.commands.iter().map(LoggedCommand::entry));
        let flags: CommandLine = entries.iter().map(|entry| command!("--skip-entry {}", entry)).collect();
        (!entries.is_empty()).then(|| {
            format!(
                "this server keeps crashing on Raft log {commands}. Containers keep running. This is a bug in Wherry; \
                 please report it. Each start tries again, so a version that fixes the bug needs no further step. To \
                 leave the change out instead, run `{recover} {flags}` on one server only. If several servers report \
                 this, choose the one with the longest log; this log ends at entry {}",
                self.last_entry
            )
        })
    }
}

/// Counts the crashes during the commands that were in the log at the start. The default watches nothing.
#[derive(Debug, Default)]
pub(super) struct CrashCounter {
    dir: PathBuf,
    counts: BTreeMap<Place, u32>,
    /// The first entry that is not watched.
    watched_below: u64,
    applying: Option<File>,
}

impl CrashCounter {
    /// Counts the crash of the previous process, if it left one. `first` is the first entry that no snapshot covers. Blocks.
    pub(super) fn open(dir: &Path, store: &LogStore, first: u64) -> Result<(CrashCounter, Blamed), RaftError> {
        let watched_below = store.reach().last().map_or(0, |id| id.index + 1);
        let counter = CrashCounter::of(dir, first..watched_below);
        let mut blamed = Blamed { commands: Vec::new(), last_entry: watched_below.saturating_sub(1) };
        for place in counter.counts.keys().filter(|place| counter.blames(**place)) {
            blamed.commands.extend(store.entry(place.entry)?.and_then(|entry| LoggedCommand::at(*place, &entry)));
        }
        Ok((counter, blamed))
    }

    pub(super) fn of(dir: &Path, watched: std::ops::Range<u64>) -> CrashCounter {
        let saved = fs::read(dir.join(CRASHES)).ok().and_then(|frame| codec::open::<Vec<(Place, u32)>>(&frame).ok());
        let saved = BTreeMap::from_iter(saved.unwrap_or_default());
        let mut counts = saved.clone();
        if let Some(place) = take_marker(dir) {
            let count = counts.entry(place).or_default();
            *count = BLAMED_AFTER.min(count.saturating_add(1));
        }
        counts.retain(|place, _| watched.contains(&place.entry));
        let counter = CrashCounter { dir: dir.to_owned(), counts, watched_below: watched.end, applying: None };
        if counter.counts != saved {
            counter.save();
        }
        counter
    }

    pub(super) fn blames(&self, place: Place) -> bool {
        self.counts.get(&place).is_some_and(|count| *count >= BLAMED_AFTER)
    }

    /// Call before a command is decoded and applied.
    pub(super) fn enter(&mut self, place: Place) {
        if place.entry < self.watched_below
            && let Err(error) = self.mark(place)
        {
            tracing::debug!(%error, "cannot record which log entry is being applied");
            self.rest();
            self.watched_below = 0;
        }
    }

    /// Call after it was applied.
    pub(super) fn pass(&mut self, place: Place) {
        if self.blames(place) {
            tracing::info!(entry = place.entry, "the log entry was applied this time; do not leave it out");
        }
        if self.counts.remove(&place).is_some() {
            self.rest();
            self.save();
        }
    }

    /// Call when no command follows at once.
    pub(super) fn rest(&mut self) {
        if self.applying.take().is_some() {
            let _ = fs::remove_file(self.dir.join(APPLYING));
        }
    }

    fn mark(&mut self, place: Place) -> io::Result<()> {
        let file = match self.applying.take() {
            Some(file) => file,
            None => {
                File::options().write(true).create(true).truncate(false).mode(0o600).open(self.dir.join(APPLYING))?
            }
        };
        let bytes = [place.entry.to_le_bytes(), place.command.to_le_bytes()];
        self.applying.insert(file).write_all_at(bytes.as_flattened(), 0)
    }

    /// Synced, so that a power cut brings back neither a count that was cleared nor a marker that was counted.
    fn save(&self) {
        let saved = match codec::seal(0, &Vec::from_iter(&self.counts)) {
            _ if self.counts.is_empty() => {
                fs::remove_file(self.dir.join(CRASHES)).and_then(|()| disk::sync_dir(&self.dir))
            }
            Ok(frame) => disk::write_whole(&self.dir, CRASHES, &frame).map(drop),
            Err(error) => Err(io::Error::other(error)),
        };
        if let Err(error) = saved {
            tracing::debug!(%error, "cannot record on which log entry the server has crashed");
        }
    }
}

/// A marker that cannot be removed is ignored: every start would count it again.
fn take_marker(dir: &Path) -> Option<Place> {
    let bytes = fs::read(dir.join(APPLYING)).ok()?;
    fs::remove_file(dir.join(APPLYING)).ok()?;
    let ([entry, command], []) = bytes.as_chunks::<8>() else { return None };
    Some(Place { entry: u64::from_le_bytes(*entry), command: u64::from_le_bytes(*command) })
}

#[cfg(test)]
mod tests {
    use super::*;

    const BAD: Place = Place { entry: 7, command: 2 };

    /// One start of a server with ten entries, which ends during the command at `place`.
    fn die_in(dir: &Path, place: Place) {
        CrashCounter::of(dir, 0..10).enter(place);
    }

    fn is_blamed(dir: &Path) -> bool {
        CrashCounter::of(dir, 0..10).blames(BAD)
    }

    #[test]
    fn only_repeated_deaths_in_one_command_are_blamed() {
        let dir = tempfile::tempdir().unwrap();
        die_in(dir.path(), Place { command: 1, ..BAD });
        die_in(dir.path(), BAD);
        assert!(!is_blamed(dir.path()) && !is_blamed(dir.path()), "one death is counted once");
        die_in(dir.path(), BAD);
        assert!(is_blamed(dir.path()) && is_blamed(dir.path()));
        assert!(!CrashCounter::of(dir.path(), 8..10).blames(BAD), "a snapshot covers it");
    }

    #[test]
    fn a_command_that_was_applied_between_two_kills_is_not_blamed() {
        let dir = tempfile::tempdir().unwrap();
        die_in(dir.path(), BAD);
        let mut counter = CrashCounter::of(dir.path(), 0..10);
        counter.enter(BAD);
        counter.pass(BAD);
        assert_eq!(disk::names(dir.path()).unwrap(), [""; 0]);
        die_in(dir.path(), BAD);
        assert!(!is_blamed(dir.path()));
    }

    #[test]
    fn nothing_is_written_for_new_entries() {
        let dir = tempfile::tempdir().unwrap();
        die_in(dir.path(), Place { entry: 10, command: 1 });
        assert_eq!(disk::names(dir.path()).unwrap(), [""; 0]);
    }
}
