//! Prepares a copy of a data directory for a replay, words PostgreSQL's command, and judges what that has printed.
//!
//! PostgreSQL runs in single-user mode. It opens no socket and starts no background worker, and it exits with a clean
//! shutdown on a new timeline. None of the database's own settings apply, because they may name files that are absent.

use std::fs;
use std::io;
use std::os::unix::fs::chown;
use std::path::{Component, Path};

use super::chain::Manifest;
use crate::{Dir, Lsn};

/// Where the container has the data directory and the unpacked log.
pub const DATA_MOUNT: &str = "/wherry/data";
pub const LOG_MOUNT: &str = "/wherry/log";
/// In the log's directory. Single-user mode needs an entry for its user in `/etc/passwd`.
pub const PASSWD: &str = "passwd";
pub const TOO_LATE: &str = "the snapshot already has later commits; name an earlier one with --snapshot, or choose a \
                            later time";
const AUTO_SETTINGS: &str = "postgresql.auto.conf";
const RECOVERY_SIGNAL: &str = "recovery.signal";
/// The setting may have been higher earlier in the log.
const PREPARED_TRANSACTIONS_MIN: u32 = 1_000;
/// In `pg_control`, in every version from 11 on.
const CHECKPOINT_REDO_OFFSET: usize = 40;
const CHECKPOINT_TIMELINE_OFFSET: usize = 48;
const LINE_MAX_BYTES: usize = 300;
/// `DROP DATABASE` marks its database like this long before it commits.
const HALF_DROPPED: &str = "SELECT datname AS half_dropped FROM pg_catalog.pg_database WHERE datconnlimit = -2 LIMIT 4";

#[derive(Debug)]
pub struct Replay {
    data: Dir,
    auto_settings: Option<Vec<u8>>,
    /// Where the log leaves the timeline of the copy, if it does.
    leaves_at: Option<u64>,
    pub user: String,
}

#[derive(Debug)]
pub enum Target {
    /// As PostgreSQL reads it.
    Time(String),
    /// The position of a record. `stop` says when that is needed.
    Before(u64),
}

/// What PostgreSQL has printed.
#[derive(Debug, Default)]
pub struct Transcript {
    line: Vec<u8>,
    consistent_at: Option<u64>,
    has_stopped_at_target: bool,
    failure: Option<String>,
    last_line: String,
    warnings: Vec<String>,
}

pub fn command() -> Vec<String> {
    let server = format!("postgres --single -D {DATA_MOUNT} -c config_file={LOG_MOUNT}/replay.conf template1");
    ["sh", "-c", &format!("echo '{HALF_DROPPED}' | {server} >&2")].map(str::to_owned).into()
}

/// A segment is removed once it is in `pg_wal`, so it takes space only once.
fn settings(last: &Manifest, target: &Target) -> String {
    let target = match target {
        Target::Time(time) => format!("recovery_target_time = '{time}'"),
        Target::Before(lsn) => format!("recovery_target_lsn = '{}'\nrecovery_target_inclusive = off", Lsn(*lsn)),
    };
    let file = format!("{LOG_MOUNT}/%f");
    format!(
        "restore_command = 'test -f {file} && cp {file} %p && case %f in *.history) ;; *) rm {file} ;; esac'\n\
         {target}\n\
         recovery_target_timeline = {}\n\
         recovery_target_action = promote\n\
         max_prepared_transactions = {}\n\
         track_commit_timestamp = {}\n\
         hot_standby = off\n\
         lc_messages = C\n\
         log_line_prefix = ''\n",
        last.layout.timeline,
        last.prepared_transactions.max(PREPARED_TRANSACTIONS_MIN),
        last.tracks_commit_times,
    )
}

/// The copy's `pg_control`, and its data directory.
fn open_copy(volume: &Path, last: &Manifest) -> io::Result<(Vec<u8>, Dir)> {
    if !Path::new(&last.data_dir).components().all(|part| matches!(part, Component::Normal(_))) {
        return Err(io::Error::other("the log's manifest names a directory outside the volume"));
    }
    let data = Dir::open(volume)?.dir(&last.data_dir);
    data.and_then(|data| Ok((data.read("global/pg_control")?, data)))
        .map_err(|error| io::Error::other(format!("the snapshot has no database where the log was written: {error}")))
}

/// The position at which the replay of the copy in `volume` begins. Blocks.
pub fn start_of(volume: &Path, last: &Manifest) -> io::Result<u64> {
    let (control, _) = open_copy(volume, last)?;
    leaves_at(&control, last).map_err(io::Error::other)?;
    let redo = control.get(CHECKPOINT_REDO_OFFSET..).and_then(<[u8]>::first_chunk);
    Ok(redo.map_or(0, |bytes| u64::from_ne_bytes(*bytes)))
}

impl Replay {
    /// `volume` holds the copy, `log` the unpacked pieces, and `last` is the manifest of the last of those. Blocks.
    pub fn prepare(volume: &Path, log: &Path, last: &Manifest, target: &Target) -> io::Result<Replay> {
        let (control, data) = open_copy(volume, last)?;
        let leaves_at = leaves_at(&control, last).map_err(io::Error::other)?;
        let auto_settings = match data.read(AUTO_SETTINGS) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => Some(read?),
        };
        [AUTO_SETTINGS, "postmaster.pid", "standby.signal"].into_iter().try_for_each(|name| data.remove(name))?;
        // A slot would keep the whole log, and its consumer has seen changes that are about to be undone.
        let slots = data.dir("pg_replslot")?;
        slots.names()?.iter().try_for_each(|name| slots.remove(name))?;
        data.write(RECOVERY_SIGNAL, b"")?;
        let (uid, gid) = data.owner()?;
        chown(log, Some(uid), Some(gid))?;
        let log = Dir::open(log)?;
        log.write("replay.conf", settings(last, target).as_bytes())?;
        log.write(PASSWD, format!("postgres:x:{uid}:{gid}::/:/bin/sh\n").as_bytes())?;
        Ok(Replay { data, auto_settings, leaves_at, user: format!("{uid}:{gid}") })
    }

    /// After the container has exited. Returns warnings. Blocks.
    pub fn finish(self, transcript: Transcript, exit_code: i32) -> io::Result<Vec<String>> {
        transcript.verdict(exit_code, self.leaves_at).map_err(io::Error::other)?;
        if fs::symlink_metadata(self.data.path().join(RECOVERY_SIGNAL)).is_ok() {
            return Err(io::Error::other("PostgreSQL exited before it had finished its recovery"));
        }
        self.auto_settings.map_or(Ok(()), |settings| self.data.write(AUTO_SETTINGS, &settings))?;
        Ok(transcript.warnings)
    }
}

/// `control` is the copy's `pg_control`.
pub(super) fn leaves_at(control: &[u8], last: &Manifest) -> Result<Option<u64>, &'static str> {
    if control.first_chunk().map(|bytes| u64::from_ne_bytes(*bytes)) != Some(last.system_id) {
        return Err("the snapshot and the log belong to different databases");
    }
    let timeline = control.get(CHECKPOINT_TIMELINE_OFFSET..).and_then(<[u8]>::first_chunk);
    match timeline.and_then(|bytes| last.layout.shared_with(u32::from_ne_bytes(*bytes))) {
        None => Err("the log does not continue the snapshot's timeline"),
        Some(at) => Ok(Some(at).filter(|at| *at != u64::MAX)),
    }
}

impl Transcript {
    pub fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            match byte {
                b'\n' => self.end_line(),
                _ if self.line.len() < LINE_MAX_BYTES => self.line.push(*byte),
                _ => {}
            }
        }
    }

    fn end_line(&mut self) {
        let line = String::from_utf8_lossy(&std::mem::take(&mut self.line)).replace(char::is_control, " ");
        let (level, text) = line.split_once(":  ").unwrap_or_default();
        if let Some(at) = text.strip_prefix("consistent recovery state reached at ") {
            self.consistent_at = at.parse::<Lsn>().ok().map(|at| at.0);
        }
        self.has_stopped_at_target |= level == "LOG" && text.starts_with("recovery stopping before ");
        if matches!(level, "FATAL" | "PANIC") {
            self.failure.get_or_insert_with(|| text.to_owned());
        }
        let dropped = line.trim_start().strip_prefix("1: half_dropped = \"").and_then(|rest| rest.rsplit_once('"'));
        if let Some((name, _)) = dropped.filter(|_| self.warnings.len() < 4) {
            self.warnings.push(format!(
                "the database `{name}` is unusable, because `DROP DATABASE` had already begun at that time. To get it \
                 back, restore to a time before that command began"
            ));
        }
        self.last_line = line;
    }

    pub(super) fn verdict(&self, exit_code: i32, leaves_at: Option<u64>) -> Result<(), String> {
        // PostgreSQL does not notice this, and would add the new timeline's changes to those that it has discarded.
        if leaves_at.zip(self.consistent_at).is_some_and(|(left, consistent)| consistent > left) {
            return Err("the snapshot has changes that were discarded in a failover; choose a time before that \
                        failover, or after the next backup"
                .to_owned());
        }
        match self.failure.as_deref() {
            None if exit_code == 0 && self.has_stopped_at_target && self.consistent_at.is_some() => Ok(()),
            None if exit_code == 0 => Err("PostgreSQL did not confirm that it has reached that time".to_owned()),
            None => Err(format!("PostgreSQL exited with code {exit_code}: {}", self.last_line)),
            Some("recovery ended before configured recovery target was reached") => {
                Err("the log ends before that time, because a part of it is missing or damaged; choose an earlier \
                     time, or one after the next backup"
                    .to_owned())
            }
            Some("requested recovery stop point is before consistent recovery point") => Err(TOO_LATE.to_owned()),
            Some(failure) => Err(format!("PostgreSQL failed: {failure}")),
        }
    }
}
