//! What one export has yet to send of each container's log. All calls block.
//!
//! Its directory holds `positions.json`, and a directory of spooled files for each removed container with unsent lines.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use proto_model::export::{Export, ExportStatus, Signal};
use proto_model::id::ProjectName;
use proto_model::revision::Wall;
use serde::{Deserialize, Serialize};

use crate::batch::Batch;
use crate::cursor::{Cursor, Gap};
use crate::health::Health;
use crate::segment::Position;
use crate::source::{LogFiles, Origin, Source, Sources};
use crate::spool;
use order::Turn;

mod order;
mod recovery;
#[cfg(test)]
mod tests;

const POSITIONS: &str = "positions.json";
const SPOOL_MAX_BYTES: u64 = 512 << 20;
const SPOOL_MAX_LOGS: u64 = 2_000;
/// Beyond those limits, the spool grows by one part in this many for projects that have little in it.
const RESERVE_PARTS: u64 = 4;
/// Little is one part in this many of a limit.
const LITTLE_PARTS: u64 = 32;
/// How long an open file may hold disk space after somebody else has removed its container.
const REMOVED_GRACE: Duration = Duration::from_secs(60);
/// A container that still exists after this long was not removed after all.
const REMOVAL_MAX: Duration = Duration::from_secs(300);

#[derive(Default, Serialize, Deserialize)]
struct Stored {
    losses: ExportStatus,
    /// By container id.
    logs: BTreeMap<String, Log>,
}

#[derive(Serialize, Deserialize)]
struct Log {
    origin: Origin,
    files: LogFiles,
    /// Earlier lines are not sent: the export did not exist, or may have excluded them.
    since_ns: u64,
    /// The receiver has answered for everything before it.
    sent: Option<Position>,
    /// Set once the container is about to be removed. 0 if nothing is left to send.
    spooled_bytes: Option<u64>,
    /// Ahead of `sent` by the batch that is under way.
    #[serde(skip)]
    cursor: Cursor,
    /// The cursor has reached the end of the spooled files.
    #[serde(skip)]
    is_drained: bool,
    /// When Docker's files were last seen, none was newer than the cursor's.
    #[serde(skip)]
    was_in_newest: bool,
    /// When it was first seen to be spooled or removed.
    #[serde(skip)]
    leaving_since: Option<Instant>,
}

pub struct Backlog {
    dir: PathBuf,
    export: Export,
    health: Health,
    stored: Stored,
    /// The containers whose directories in the spool are accounted for. No other directory is deleted.
    spools: BTreeSet<String>,
    /// The checksum of what is on disk.
    saved: Option<u32>,
    /// The container after which the next batch begins.
    last_turn: String,
    spool_max_bytes: u64,
}

impl Backlog {
    /// Resumes from `dir`, unless that belongs to an earlier export of the same name.
    pub fn open(dir: PathBuf, export: Export, health: Health) -> Backlog {
        let read = fs::read(dir.join(POSITIONS)).and_then(|bytes| Ok(serde_json::from_slice::<Stored>(&bytes)?));
        let (mut stored, mut spools) = (Stored::default(), BTreeSet::new());
        match read {
            Ok(found) => {
                spools
                    .extend(found.logs.iter().filter(|(_, log)| log.spooled_bytes.is_some()).map(|(id, _)| id.clone()));
                if found.losses.since == export.since {
                    health.restore(found.losses.clone());
                    stored = found;
                }
            }
            // Containers are read again from `widened`, and `tidy_spool` finds the removed ones.
            Err(error) if error.kind() != ErrorKind::NotFound && export.widened > export.since => {
                let what = "unsent lines from before the export's last change may be missing";
                health.count_loss(None, format!("{what}, because its progress file could not be read: {error}"));
            }
            Err(_) => {}
        }
        stored.logs.retain(|_, log| log.origin.is_covered(&export, Signal::Logs));
        stored.logs.values_mut().for_each(|log| log.cursor = Cursor::at(log.sent));
        Backlog {
            dir,
            export,
            health,
            stored,
            spools,
            saved: None,
            last_turn: String::new(),
            spool_max_bytes: SPOOL_MAX_BYTES,
        }
    }

    /// Takes up new containers and forgets removed ones. It must also run during an outage, because only a log that has a
    /// position shows what rotation took.
    pub fn follow(&mut self, sources: &Sources, now: Instant) {
        let mut unreadable = String::new();
        for source in sources.values() {
            if let Err(why) = self.add(source) {
                unreadable = format!("cannot read the log of {}: {why}", source.origin);
            }
        }
        self.health.report("unreadable logs", &unreadable);
        self.stored.logs.retain(|_, log| log.follow(&self.health, now));
    }

    fn add(&mut self, source: &Source) -> Result<(), String> {
        if !source.origin.is_covered(&self.export, Signal::Logs) {
            return Ok(());
        }
        let files = source.files.as_ref()?;
        match self.stored.logs.get_mut(&source.origin.container) {
            // Docker's data root was moved.
            Some(log) if log.files != *files => (log.files, log.cursor) = (files.clone(), Cursor::at(log.sent)),
            None if !files.is_removed() => {
                self.stored.logs.insert(
                    source.origin.container.clone(),
                    Log::new(source.origin.clone(), files.clone(), self.export.widened),
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Fills the batch from the containers in turn, and returns whether more lines are waiting.
    pub fn fill(&mut self, batch: &mut Batch, host: &str) -> bool {
        let (mut problem, mut unfinished, turns) = (String::new(), None, self.turns());
        let mut logs = Vec::from_iter(self.stored.logs.iter_mut().filter(|(_, log)| log.spooled_bytes != Some(0)));
        let first = logs.partition_point(|(id, _)| **id <= self.last_turn);
        logs.rotate_left(first);
        batch.is_multiline = self.export.multiline;
        let mut previous = &self.last_turn;
        for (id, log) in logs {
            batch.until_ns = match turns.get(id) {
                Some(Turn::Waits) => continue,
                Some(Turn::Until(at_ns)) => *at_ns,
                None => u64::MAX,
            };
            let (mark, before) = (batch.mark(), log.cursor.position);
            let spooled = log.spooled_bytes.map(|_| log.files.moved_to(&self.dir.join(id)));
            let read = log.read(spooled.as_ref(), &self.health, batch);
            batch.close_resource(mark, || log.origin.attributes(host));
            log.count_gaps(&self.health);
            match read {
                // One that got nothing into this batch is first in the next.
                Ok(true) => _ = unfinished.get_or_insert(if log.cursor.position == before { previous } else { id }),
                Ok(false) => {}
                Err(error) => problem = format!("cannot read the log of {}: {error}", log.origin),
            }
            if batch.is_full() {
                unfinished.get_or_insert(id);
                break;
            }
            previous = id;
        }
        self.health.report("reading", &problem);
        let Some(last_turn) = unfinished.cloned() else {
            return turns.values().any(|turn| matches!(turn, Turn::Waits));
        };
        self.last_turn = last_turn;
        true
    }

    /// The receiver has answered for all that was read.
    pub fn acknowledge(&mut self) {
        for log in self.stored.logs.values_mut() {
            log.sent = log.cursor.position;
            if std::mem::take(&mut log.is_drained) {
                (log.spooled_bytes, log.cursor) = (Some(0), Cursor::at(log.sent));
            }
        }
    }

    /// Saves the unsent lines of a stopped container, which may be removed afterwards.
    pub fn spool(&mut self, source: &Source, deadline: Instant) {
        let (origin, health) = (&source.origin, self.health.clone());
        let lose =
            |why: String| health.count_loss(None, format!("{origin} was removed before its log was sent ({why})"));
        if let Err(why) = self.add(source) {
            return lose(format!("the log could not be read: {why}"));
        }
        let room = self.spool_bytes_left(&origin.service.project);
        let Some(log) = self.stored.logs.get_mut(&origin.container).filter(|log| log.spooled_bytes.is_none()) else {
            return;
        };
        let (dir, opened) = (self.dir.join(&origin.container), log.open(&health));
        let _ = fs::remove_dir_all(&dir);
        self.spools.insert(origin.container.clone());
        let saved = match log.sent {
            Some(sent) => spool::save(&log.files, sent, &dir, room, deadline),
            None => spool::Saved { shortfall: opened.err(), ..Default::default() },
        };
        (log.spooled_bytes, log.cursor) = (Some(saved.bytes), Cursor::at(log.cursor.position));
        if let Some(error) = saved.shortfall {
            lose(error.to_string());
            log.sent = saved.from.or(log.sent);
            log.cursor = Cursor::at(log.sent);
        }
    }

    /// The bytes that one more log of the project may take.
    fn spool_bytes_left(&self, project: &ProjectName) -> u64 {
        let room = |of: Option<&ProjectName>, scale: fn(u64) -> u64| {
            let logs = self.stored.logs.values().filter(|log| of.is_none_or(|of| log.origin.service.project == *of));
            let sizes = Vec::from_iter(logs.filter_map(|log| log.spooled_bytes).filter(|bytes| *bytes > 0));
            let has_place = (sizes.len() as u64) < scale(SPOOL_MAX_LOGS);
            if has_place { scale(self.spool_max_bytes).saturating_sub(sizes.iter().sum()) } else { 0 }
        };
        let reserved = room(Some(project), |max| max / LITTLE_PARTS).min(room(None, |max| max + max / RESERVE_PARTS));
        room(None, |max| max).max(reserved)
    }

    /// Writes positions and losses if they have changed, and then deletes spooled files that were sent.
    pub fn save(&mut self) {
        self.stored.losses = self.health.losses();
        let problem = self.write().err().map(|error| format!("cannot write to {}: {error}", self.dir.display()));
        self.health.report("saving", &problem.unwrap_or_default());
        self.tidy_spool();
    }

    fn write(&mut self) -> io::Result<()> {
        let bytes = serde_json::to_vec(&self.stored)?;
        let (checksum, new) = (Some(crc32fast::hash(&bytes)), self.dir.join("positions.new"));
        if self.saved != checksum {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.dir)?;
            let mut file = File::create(&new)?;
            file.write_all(&bytes)?;
            file.sync_data()?;
            fs::rename(new, self.dir.join(POSITIONS))?;
            self.saved = checksum;
        }
        Ok(())
    }
}

impl Log {
    fn new(origin: Origin, files: LogFiles, since: Wall) -> Log {
        let cursor = Cursor::default();
        Log {
            origin,
            files,
            cursor,
            since_ns: since.0.saturating_mul(1_000_000),
            sent: None,
            spooled_bytes: None,
            is_drained: false,
            was_in_newest: true,
            leaving_since: None,
        }
    }

    fn open(&mut self, health: &Health) -> io::Result<()> {
        self.cursor.open(&self.files, self.since_ns)?;
        // Else a restart would count the same gap again.
        if self.sent.is_none() || !self.cursor.gaps.is_empty() {
            self.sent = self.cursor.position;
        }
        self.count_gaps(health);
        Ok(())
    }

    fn read(&mut self, spooled: Option<&LogFiles>, health: &Health, batch: &mut Batch) -> io::Result<bool> {
        // Nothing is read until there is a position for the spool to begin at.
        if self.sent.is_none() {
            return self.open(health).map(|()| self.sent.is_some());
        }
        let more = self.cursor.read(spooled.unwrap_or(&self.files), self.since_ns, spooled.is_none(), batch)?;
        self.is_drained = spooled.is_some() && !more;
        if self.is_drained && !self.cursor.is_at_end_of_file() {
            self.cursor.note_damage();
        }
        Ok(more)
    }

    /// Returns whether the log is still needed.
    fn follow(&mut self, health: &Health, now: Instant) -> bool {
        if self.spooled_bytes > Some(0) {
            return true;
        }
        match (self.spooled_bytes.is_some(), self.files.is_removed()) {
            (true, true) => return false,
            (true, false) => {
                if now - *self.leaving_since.get_or_insert(now) > REMOVAL_MAX {
                    (self.spooled_bytes, self.leaving_since) = (None, None);
                }
            }
            (false, false) => {
                // Reading meets the same error, and reports it.
                let _ = self.open(health);
                self.was_in_newest = self.cursor.is_in_newest(&self.files).unwrap_or(self.was_in_newest);
            }
            (false, true) => {
                let is_sent = self.cursor.is_at_end_of_file() && self.sent == self.cursor.position;
                if !is_sent && now - *self.leaving_since.get_or_insert(now) < REMOVED_GRACE {
                    return true;
                }
                if !(is_sent && self.was_in_newest) {
                    let what =
                        format!("the container of {} disappeared before its log was read to the end", self.origin);
                    health.count_loss(None, what);
                }
                return false;
            }
        }
        true
    }

    fn count_gaps(&mut self, health: &Health) {
        self.cursor.gaps.dedup_by(|next, one| matches!((one, next), (Gap::Damaged(_), Gap::Damaged(_))));
        for gap in self.cursor.gaps.drain(..) {
            let what = match gap {
                Gap::Rotated => format!(
                    "Docker rotated the log of {}, and unsent lines may be missing; raise the logging option \
                     `max-size`, or set `max-file` to 2 or more",
                    self.origin
                ),
                Gap::Damaged(_) => format!("a log file of {} was damaged, so lines may be missing", self.origin),
            };
            health.count_loss(None, what);
        }
    }
}
