//! Asks a running database where its log ends, and decides whether that log can be saved.

use crate::reading::ROLE;
use crate::{ARCHIVE_SLOT, Lsn};

/// One row, for `Settings::parse`. It also works during recovery.
pub fn settings_query() -> String {
    format!(
        "SELECT pg_is_in_recovery(), current_setting('wal_level'), \
         EXISTS (SELECT FROM pg_tablespace WHERE spcname NOT IN ('pg_default', 'pg_global')), \
         EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '{ARCHIVE_SLOT}'), \
         (SELECT system_identifier FROM pg_control_system()), \
         (SELECT bytes_per_wal_segment FROM pg_control_init()), \
         current_setting('max_prepared_transactions'), current_setting('track_commit_timestamp'), \
         encode(sha256(pg_read_binary_file('postmaster.pid')), 'hex'), current_setting('data_directory'), \
         pg_size_bytes(current_setting('max_slot_wal_keep_size'));"
    )
}

/// The first two rows for `End::parse`. It has the session's commits wait for Wherry's follower, but for no other
/// standby. A session that waits outlives its client, so each pass ends those of earlier ones.
pub fn time_query() -> String {
    format!(
        "SET log_min_messages = fatal; SET application_name = 'wherry-wal'; \
         SELECT count(pg_terminate_backend(pid)), set_config('synchronous_commit', CASE \
         WHEN starts_with(current_setting('synchronous_standby_names'), '{ROLE}_') THEN 'on' ELSE 'local' END, false) \
         FROM pg_stat_activity WHERE application_name = 'wherry-wal' AND pid <> pg_backend_pid(); \
         SELECT floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint;"
    )
}

/// The other two rows, in the same session. It commits a transaction, at which a replay to the time just read can stop.
/// The restore point makes that commit wait for the disk.
pub const COMMIT_QUERY: &str = "SELECT txid_current(), pg_create_restore_point('wherry'); \
    SELECT lsn, left(pg_walfile_name(lsn), 8) FROM pg_current_wal_flush_lsn() AS lsn;";

/// Lets the database delete its log before `lsn`. A slot cannot go back, and a lost one has no position.
pub fn release_query(lsn: u64) -> String {
    format!(
        "SELECT pg_replication_slot_advance(slot_name, '{0}') FROM pg_replication_slots \
         WHERE slot_name = '{ARCHIVE_SLOT}' AND restart_lsn < '{0}';",
        Lsn(lsn)
    )
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub system_id: u64,
    pub segment_bytes: u64,
    pub prepared_transactions: u32,
    pub tracks_commit_times: bool,
    /// The SHA-256 of `postmaster.pid`, by which the data directory is found in the volume.
    pub pid_file_digest: String,
    /// In the container.
    pub data_directory: String,
    /// How much of the log the slot may keep.
    pub retained_max_bytes: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct End {
    /// The log up to `lsn` has every commit up to this time, and a later one.
    pub until_unix_ms: u64,
    pub timeline: u32,
    pub lsn: u64,
    /// A follower that is in sync has the log up to here, so no failover discards any of it.
    pub confirmed_lsn: u64,
}

const UNEXPECTED: &str = "PostgreSQL gave an unexpected answer; check that the service runs the official image";

impl Settings {
    pub fn parse(rows: &[Vec<String>]) -> Result<Settings, &'static str> {
        let Some([recovering, level, tablespaces, slot, system, segment, prepared, times, pid_file, data, bound]) =
            rows.first().map(Vec::as_slice)
        else {
            return Err(UNEXPECTED);
        };
        if recovering == "t" {
            return Err("the database is in recovery, and only the log of a primary can be saved");
        } else if level == "minimal" {
            return Err("the database has `wal_level = minimal`; set it to `replica`, and restart the service");
        } else if tablespaces == "t" {
            return Err("the database has a tablespace, which cannot be restored to a time; move its tables to \
                        `pg_default`, and drop it");
        } else if slot != "t" {
            return Err("the database is not ready yet, because it has no replication slot for its log; if this \
                        lasts, check that PGDATA is in the volume, and that `max_replication_slots` leaves one free");
        }
        Ok(Settings {
            // PostgreSQL shows the unsigned number as a signed one.
            system_id: system.parse::<i64>().or(Err(UNEXPECTED))? as u64,
            segment_bytes: segment.parse().or(Err(UNEXPECTED))?,
            prepared_transactions: prepared.parse().or(Err(UNEXPECTED))?,
            tracks_commit_times: times == "on",
            pid_file_digest: pid_file.clone(),
            data_directory: data.clone(),
            retained_max_bytes: bound.parse().unwrap_or(u64::MAX),
        })
    }

    /// The slot stays where a piece begins. On a small disk, `wanted` would leave it no room for the next writes.
    pub fn affordable_start(&self, wanted: u64, end: u64) -> u64 {
        if end.saturating_sub(wanted) <= self.retained_max_bytes / 4 { wanted } else { end }
    }
}

impl End {
    pub fn parse(rows: &[Vec<String>]) -> Result<End, &'static str> {
        let parsed = || {
            let [_, time, commit, position] = rows else { return None };
            Some(End {
                until_unix_ms: time.first()?.parse().ok()?,
                timeline: u32::from_str_radix(position.get(1)?, 16).ok()?,
                lsn: position.first()?.parse::<Lsn>().ok()?.0,
                confirmed_lsn: commit.get(1)?.parse::<Lsn>().ok()?.0,
            })
        };
        parsed().ok_or(UNEXPECTED)
    }
}
