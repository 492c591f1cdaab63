//! What a running server says about itself, and the names by which it knows what is ours.

use proto_model::replication::SyncDuty;
use serde::Deserialize;

use crate::lsn::Lsn;

pub const ROLE: &str = "wherry_follower";
pub const SLOT_PREFIX: &str = "wherry_";
pub const ARCHIVE_SLOT: &str = "wherry_archive";

/// Of the follower's connection and of its slot. No earlier follower has it, so none can acknowledge a commit.
pub fn follower_name(duty: &SyncDuty) -> String {
    format!("{ROLE}_{}", duty.follower)
}

/// A primary at one moment. The default has nothing in the way of a follower, and nothing prepared for one.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
pub struct Reading {
    pub port: u16,
    pub data_directory: String,
    /// The digest of the agent's settings that it has read; empty if it has read none.
    pub settings: String,
    /// The effective `synchronous_standby_names`.
    pub waits_for: String,
    pub flushed: Lsn,
    pub follower: Option<Link>,
    /// Only ours.
    pub slots: Vec<Slot>,
    /// The salt of the replication role's password; `None` if there is no such role.
    pub salt: Option<String>,
    pub is_follower_refused: bool,
    pub are_slots_unbounded: bool,
    /// Each says why this server can have no follower.
    pub obstacles: Vec<String>,
    /// Each names a setting with which a commit can be lost nevertheless.
    pub warnings: Vec<String>,
}

/// The follower's connection, as the primary sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
pub struct Link {
    pub is_streaming: bool,
    pub is_synchronous: bool,
    pub flushed: Lsn,
    pub replayed: Lsn,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
pub struct Slot {
    pub name: String,
    /// It has passed its bound, and the log that it kept is gone.
    pub is_lost: bool,
    pub is_active: bool,
    pub keeps_from: Lsn,
}

/// A follower at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
pub struct FollowerReading {
    pub settings: String,
    pub is_in_recovery: bool,
    /// It is connected, and has replayed all that it has received.
    pub is_current: bool,
    pub replayed: Lsn,
}

impl Reading {
    pub fn slot(&self, name: &str) -> Option<&Slot> {
        self.slots.iter().find(|slot| slot.name == name)
    }
}
