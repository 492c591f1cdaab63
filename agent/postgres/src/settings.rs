//! The text of the settings that the agent mounts into a container.
//!
//! They are outside the volume, so that no copy of it waits for a follower.

use proto_model::digest::sha256_hex;
use proto_model::replication::{SyncDuty, SyncRole};
use std::net::Ipv4Addr;

use crate::reading::{ROLE, follower_name};

/// In the container.
pub const DIRECTORY: &str = "/run/wherry-postgres";
pub const FILE: &str = "wherry.conf";
pub const PASSWORD_FILE: &str = "pgpass";
const RETAINED_MIN_MIB: u64 = 64;
const RETAINED_MAX_MIB: u64 = 16 << 10;
/// For the log that the primary had not shipped when it was lost.
const FOLLOWER_KEEPS_MAX_MIB: u64 = 512;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    pub text: String,
    /// The value of `wherry.settings`, by which a server shows that it has read this text.
    pub digest: String,
}

/// What the settings depend on besides the duty.
#[derive(Debug, Clone, Copy, Default)]
pub struct Circumstances {
    pub is_released: bool,
    pub free_bytes: u64,
    /// Until then, the log from before the archive's slot is needed too.
    pub has_shipped: bool,
}

/// What the settings on disk must say, also before the server starts.
pub fn commits_wait(duty: &SyncDuty, is_released: bool) -> bool {
    duty.role == SyncRole::Wait && !is_released
}

pub fn include_line() -> String {
    format!("include_if_exists '{DIRECTORY}/{FILE}'")
}

pub fn settings(duty: &SyncDuty, now: Circumstances) -> Settings {
    let retained = retained_mib(now.free_bytes);
    let mut lines = vec![format!("max_slot_wal_keep_size = {retained}MB")];
    if duty.role != SyncRole::Alone {
        let name = if commits_wait(duty, now.is_released) { follower_name(duty) } else { String::new() };
        lines.push(format!("synchronous_standby_names = '{name}'"));
    }
    if duty.role.is_follower() {
        let primary = duty.primary.map(|address| connection(duty, address)).unwrap_or_default();
        lines.push(format!("primary_conninfo = '{}'", primary.replace('\'', "''")));
        lines.push(format!("primary_slot_name = '{}'", follower_name(duty)));
        lines.extend(FOLLOWER.map(str::to_owned));
        lines.extend(duty.archive.then(|| format!("wal_keep_size = {}MB", retained.min(FOLLOWER_KEEPS_MAX_MIB))));
    } else if duty.archive && !now.has_shipped {
        lines.push(format!("wal_keep_size = {retained}MB"));
    }
    let text = lines.join("\n");
    let digest = sha256_hex(text.as_bytes());
    Settings { text: format!("{text}\nwherry.settings = '{digest}'\n"), digest }
}

const FOLLOWER: [&str; 6] = [
    // It has no clients, not even between its promotion and its stop.
    "listen_addresses = ''",
    "hot_standby = on",
    "recovery_min_apply_delay = 0",
    "wal_receiver_status_interval = 1s",
    "wal_receiver_timeout = 5s",
    "wal_retrieve_retry_interval = 500ms",
];

/// How a follower connects. The timeout ends a dead connection, which would keep the slot and delay a shutdown.
pub fn connection(duty: &SyncDuty, primary: Ipv4Addr) -> String {
    format!(
        "host={primary} port={} user={ROLE} passfile={DIRECTORY}/{PASSWORD_FILE} application_name={} \
         connect_timeout=2 options='-c wal_sender_timeout=5s'",
        duty.port,
        follower_name(duty)
    )
}

/// The log that slots may keep: at most a quarter of the free space, in steps, so that it seldom changes.
fn retained_mib(free_bytes: u64) -> u64 {
    1 << ((free_bytes >> 20) / 4).clamp(RETAINED_MIN_MIB, RETAINED_MAX_MIB).ilog2()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_get_a_share_of_any_disk() {
        assert_eq!([0, 700 << 20, 40 << 30, u64::MAX].map(retained_mib), [64, 128, 8 << 10, 16 << 10]);
    }

    #[test]
    fn only_a_primary_that_must_wait_and_was_not_released_names_its_follower() {
        let waits = |role, is_released| {
            let duty = SyncDuty { role, follower: 7, ..SyncDuty::default() };
            let text = settings(&duty, Circumstances { is_released, ..Circumstances::default() }).text;
            text.contains("synchronous_standby_names = 'wherry_follower_7'")
        };
        assert!(waits(SyncRole::Wait, false) && !waits(SyncRole::Wait, true));
        assert!([SyncRole::Alone, SyncRole::Feed, SyncRole::Follow].iter().all(|role| !waits(*role, false)));
    }
}
