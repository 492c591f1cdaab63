//! Keeps the standby copy of a PostgreSQL database in sync. See `docs/decisions/0074-synchronous-standby.md`.
//!
//! # Flow
//! `next` proposes one step for each volume, and `apply` makes it if `rules` still allows it. `duty` turns the record
//! into assignments, and the nodes' reports lead to the next step. `place` chooses the follower's node.
//!
//! # Guarantees
//! - A copy is recorded as in sync only on a report of the current round, in which commits have always waited.
//! - A primary is told to commit alone only by a State in which its copy is not in sync.
//! - Only a copy that is in sync is promoted by itself. Its primary is released only if the promotion is given up first.
//! - The copy of a follower that is given up stays until there is a newer one.

mod duty;
mod next;
mod place;
mod rules;
mod status;

pub use duty::{concerned_nodes, duty, primary_task};
pub use next::{SyncWork, change, due, lossless, replaces_passes};
pub(crate) use place::follower_spec;
pub use place::{FOLLOWERS_MAX, place};
pub(crate) use rules::primary_report;
pub use rules::{admit_reports, check, is_followers_mirror, may_switch, mirror_name};
pub use status::{SyncStatus, status};

use crate::model::{Task, Volume};
use crate::state::State;
use std::sync::Arc;

pub fn is_in_sync(state: &State, volume: &Volume) -> bool {
    state.is_in_sync(volume)
}

pub fn follower_task<'a>(state: &'a State, volume: &Volume) -> Option<&'a Arc<Task>> {
    state.follower_task(volume)
}

/// Whether time alone can bring work.
pub fn is_in_use(state: &State) -> bool {
    state.volumes().any(|volume| volume.sync.is_some() || state.wants_sync(volume))
}
