//! The SQL that the agent runs. Nothing that a server has answered gets into it except through `literal`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proto_model::id::BlobDigest;
use proto_model::replication::{SYNC_WARNINGS_MAX, SyncDuty, SyncRole};
use ring::{digest, hmac, pbkdf2};
use std::num::NonZeroU32;

use crate::data_dir::VERSION_MIN;
use crate::reading::{ARCHIVE_SLOT, ROLE, Reading, SLOT_PREFIX, follower_name};
use crate::settings::{DIRECTORY, FILE};

/// Begins each session. Its commits must not wait for a follower, and its statements must not fill the server's log.
pub const SESSION: &str = "SET log_statement = none; SET log_min_duration_statement = -1; SET log_duration = off;
SET log_min_error_statement = panic; SET search_path = pg_catalog; SET statement_timeout = 0;
SET synchronous_commit = local; SET default_transaction_read_only = off; SET client_min_messages = error;
SET client_encoding = utf8;";

pub const RELOAD: &str = "SELECT pg_reload_conf();";

/// Answers with a position before which is every commit that did not wait.
///
/// Commits begin to wait only when the checkpointer has read the setting, which a busy one does late. It does so before
/// each checkpoint.
pub const BARRIER: &str = "CHECKPOINT; SELECT pg_current_wal_flush_lsn();";

/// Answers `t` once all that the follower has received is replayed, and it is on a new timeline.
pub const PROMOTE: &str = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_promote(true, 600) ELSE true END;";

/// Answers with a `FollowerReading` in JSON.
pub const READ_FOLLOWER: &str = "SELECT json_build_object(
  'settings', coalesce(current_setting('wherry.settings', true), ''),
  'is_in_recovery', pg_is_in_recovery(),
  'is_current', EXISTS (SELECT FROM pg_stat_wal_receiver
    WHERE status = 'streaming' AND flushed_lsn <= pg_last_wal_replay_lsn()),
  'replayed', coalesce(pg_last_wal_replay_lsn(), '0/0'));";

const SCRAM_ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("it is not zero");

pub fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''").replace('\0', ""))
}

/// Answers with a `Reading` in JSON. The session has its own `synchronous_commit`, so `reset_val` is the server's.
pub fn read_primary(duty: &SyncDuty) -> String {
    let follower = follower_name(duty);
    format!(
        "WITH s AS (SELECT name, setting, reset_val, source, sourcefile FROM pg_settings WHERE name IN
  ('synchronous_standby_names', 'synchronous_commit', 'fsync', 'wal_level', 'max_wal_senders',
   'max_replication_slots', 'max_slot_wal_keep_size', 'primary_conninfo', 'primary_slot_name', 'recovery_target',
   'recovery_target_lsn', 'recovery_target_name', 'recovery_target_time', 'recovery_target_xid', 'hot_standby',
   'recovery_min_apply_delay'))
SELECT json_build_object(
  'port', current_setting('port')::int,
  'data_directory', current_setting('data_directory'),
  'settings', coalesce(current_setting('wherry.settings', true), ''),
  'waits_for', current_setting('synchronous_standby_names'),
  'flushed', CASE WHEN pg_is_in_recovery() THEN '0/0' ELSE pg_current_wal_flush_lsn() END,
  'follower', (SELECT json_build_object('is_streaming', state = 'streaming', 'is_synchronous', sync_state = 'sync',
      'flushed', coalesce(flush_lsn, '0/0'), 'replayed', coalesce(replay_lsn, '0/0'))
    FROM pg_stat_replication WHERE usename = '{ROLE}' AND application_name = '{follower}'
    ORDER BY flush_lsn DESC NULLS LAST LIMIT 1),
  'slots', ARRAY(SELECT json_build_object('name', slot_name, 'is_active', active,
      'is_lost', coalesce(to_json(r) ->> 'wal_status', 'lost') = 'lost', 'keeps_from', coalesce(restart_lsn, '0/0'))
    FROM pg_replication_slots r WHERE starts_with(slot_name, '{SLOT_PREFIX}')),
  'salt', (SELECT CASE WHEN rolcanlogin AND rolreplication
      THEN coalesce(substring(rolpassword FROM ':([^$]*)'), '') ELSE '' END FROM pg_authid WHERE rolname = '{ROLE}'),
  'is_follower_refused', NOT EXISTS (SELECT FROM pg_hba_file_rules
    WHERE type <> 'local' AND 'replication' = ANY (database) AND '{ROLE}' = ANY (user_name)),
  'are_slots_unbounded', NOT EXISTS (SELECT FROM s WHERE name = 'max_slot_wal_keep_size' AND setting <> '-1'),
  'obstacles', ARRAY(
    SELECT 'PostgreSQL is older than version {VERSION_MIN}'
      WHERE current_setting('server_version_num')::int < {VERSION_MIN}0000
    UNION ALL SELECT 'the database is itself a standby of another server' WHERE pg_is_in_recovery()
    UNION ALL SELECT format('%s is %s, which allows no replication; remove that setting', name, setting) FROM s
      WHERE (name, setting) IN (('wal_level', 'minimal'), ('max_wal_senders', '0'), ('max_replication_slots', '0'))
    UNION ALL SELECT format('%s is set in %s, which overrides the value that Wherry needs; remove it there',
        name, coalesce(sourcefile, 'the ' || source)) FROM s
      WHERE source <> 'default' AND sourcefile IS DISTINCT FROM '{DIRECTORY}/{FILE}'
        AND (source = 'command line' OR current_setting('wherry.settings', true) <> '')
        AND (name = 'synchronous_standby_names' OR (name, setting) = ('max_slot_wal_keep_size', '-1'))
    UNION ALL SELECT format('%s is set in %s, and a follower cannot work with it; remove it, and restart the database',
        name, coalesce(sourcefile, 'the ' || source)) FROM s
      WHERE (starts_with(name, 'recovery_target') AND setting <> '')
        OR ((source = 'command line' OR sourcefile LIKE '%/postgresql.auto.conf')
          AND (starts_with(name, 'primary_') OR (name, setting) = ('hot_standby', 'off')
            OR (name = 'recovery_min_apply_delay' AND setting <> '0')))
    UNION ALL SELECT format('tablespace %s is in %s, which a follower does not have', spcname,
        pg_tablespace_location(oid)) FROM pg_tablespace WHERE starts_with(pg_tablespace_location(oid), '/')
    LIMIT 1),
  'warnings', ARRAY(
    SELECT format('%s is %s', name, reset_val) FROM s
      WHERE name IN ('synchronous_commit', 'fsync') AND reset_val IN ('off', 'local', 'remote_write')
    UNION ALL (SELECT format('synchronous_commit is %s for %s', split_part(one, '=', 2),
        coalesce(nullif(concat_ws(' in ', 'role ' || rolname, 'database ' || datname), ''), 'all roles'))
      FROM pg_db_role_setting LEFT JOIN pg_authid a ON a.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase,
        unnest(setconfig) one
      WHERE one ~* '^synchronous_commit=(off|local|remote_write|false|no|0)$' ORDER BY 1)
    LIMIT {SYNC_WARNINGS_MAX}));"
    )
}

fn has_follower(duty: &SyncDuty) -> bool {
    matches!(duty.role, SyncRole::Feed | SyncRole::Wait)
}

/// The statements that give a primary the slots of its duty, and take away what it no longer needs.
pub fn chores(duty: &SyncDuty, reading: &Reading) -> Vec<String> {
    let wanted = has_follower(duty).then(|| follower_name(duty)).into_iter();
    let wanted = Vec::from_iter(wanted.chain(duty.archive.then(|| ARCHIVE_SLOT.to_owned())));
    let mut statements = Vec::new();
    for slot in &reading.slots {
        // A follower's lost slot stays, as the evidence that its copy is useless.
        if !wanted.contains(&slot.name) || reading.are_slots_unbounded || slot.is_lost && slot.name == ARCHIVE_SLOT {
            let end =
                if slot.is_active { "pg_terminate_backend(active_pid)" } else { "pg_drop_replication_slot(slot_name)" };
            statements
                .push(format!("SELECT {end} FROM pg_replication_slots WHERE slot_name = {};", literal(&slot.name)));
        }
    }
    let can_create =
        |name: &str| !reading.are_slots_unbounded && (reading.obstacles.is_empty() || name == ARCHIVE_SLOT);
    for name in wanted.iter().filter(|name| can_create(name) && reading.slot(name).is_none()) {
        statements.push(format!("SELECT pg_create_physical_replication_slot('{name}', true);"));
    }
    if !has_follower(duty) && reading.salt.as_ref().is_some_and(|salt| !salt.is_empty()) {
        statements.push(format!(
            "DO $$ BEGIN DROP ROLE {ROLE};
             EXCEPTION WHEN dependent_objects_still_exist THEN ALTER ROLE {ROLE} NOLOGIN PASSWORD NULL; END $$;"
        ));
    }
    statements
}

/// The secret whose value the replication role must get, unless it has that already.
pub fn missing_password<'a>(duty: &'a SyncDuty, reading: &Reading) -> Option<&'a BlobDigest> {
    let secret = duty.password.as_ref().filter(|_| has_follower(duty));
    secret.filter(|secret| reading.salt != Some(salt_of(secret)))
}

/// A salt that stands for the secret, so that a role can be checked without asking a server for the secret's value.
pub fn salt_of(secret: &BlobDigest) -> String {
    STANDARD.encode(raw_salt(secret))
}

fn raw_salt(secret: &BlobDigest) -> Vec<u8> {
    digest::digest(&digest::SHA256, secret.0.as_bytes()).as_ref()[..16].to_vec()
}

/// The server gets only a verifier, so the password is in none of its logs or statistics.
pub fn set_password(reading: &Reading, secret: &BlobDigest, password: &[u8]) -> String {
    let verb = if reading.salt.is_some() { "ALTER" } else { "CREATE" };
    format!("{verb} ROLE {ROLE} LOGIN REPLICATION PASSWORD '{}';", verifier(password, &raw_salt(secret)))
}

/// RFC 5803.
fn verifier(password: &[u8], salt: &[u8]) -> String {
    let mut salted = [0; 32];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, SCRAM_ITERATIONS, salt, password, &mut salted);
    let key = |name: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &salted), name);
    let stored = STANDARD.encode(digest::digest(&digest::SHA256, key(b"Client Key").as_ref()));
    format!(
        "SCRAM-SHA-256${SCRAM_ITERATIONS}:{}${stored}:{}",
        STANDARD.encode(salt),
        STANDARD.encode(key(b"Server Key"))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::reading::Slot;

    #[test]
    fn the_verifier_is_that_of_the_example_in_rfc_7677() {
        assert_eq!(
            verifier(b"pencil", &STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap()),
            "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:\
             wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
        );
    }

    #[test]
    fn a_slot_exists_only_while_it_is_wanted_and_bounded() {
        let duty = SyncDuty { role: SyncRole::Feed, follower: 2, archive: true, ..SyncDuty::default() };
        let slot = |name: &str, is_lost| Slot { name: name.to_owned(), is_lost, ..Slot::default() };
        let summary = |duty: &SyncDuty, slots: &[Slot], are_slots_unbounded| {
            let reading = Reading { slots: slots.to_vec(), are_slots_unbounded, ..Reading::default() };
            let sign = |sql: &str| if sql.contains("create") { '+' } else { '-' };
            let words = chores(duty, &reading).into_iter();
            Vec::from_iter(words.map(|sql| format!("{}{}", sign(&sql), sql.split('\'').nth(1).unwrap()))).join(" ")
        };
        let old = [slot("wherry_follower_1", false)];
        assert_eq!(summary(&duty, &old, false), "-wherry_follower_1 +wherry_follower_2 +wherry_archive");
        assert_eq!(summary(&duty, &[slot(ARCHIVE_SLOT, false)], true), "-wherry_archive");
        let lost = [slot("wherry_follower_2", true), slot(ARCHIVE_SLOT, true)];
        assert_eq!(summary(&duty, &lost, false), "-wherry_archive");
        assert_eq!(summary(&SyncDuty::default(), &lost, false), "-wherry_follower_2 -wherry_archive");
    }

    #[test]
    fn text_stays_text() {
        assert_eq!(literal(r"a\'; DROP"), r"E'a\\''; DROP'");
    }
}
