//! Writes the records of volumes and host paths.
//!
//! # Guarantees
//! - A record exists before a task that may write the data does, so a later task always knows where to go.
//! - Once a node has reported a copy, only an operator can say that an empty one will do.
//! - Nothing here deletes data. `removing` asks the node to, and is withdrawn if Docker refuses.

mod actions;
mod by_key;
mod copies;
pub(super) mod deleted;
mod edit;
mod grants;
mod inventory;
mod migration;
mod records;
mod reverted;
pub(super) mod sync;
mod wal;

pub(super) use actions::{change, end_lock};
pub(super) use copies::change as change_copies;
pub(super) use edit::{forget, replace_tasks};
pub(super) use grants::grant;
pub(super) use inventory::{keep_refused, report as report_inventory};
pub(super) use migration::migrate;
pub(super) use records::{
    before_new_services, follow_manifest, follow_task, forget_paths, forget_stale_primaries, record_adopted,
    retry_removals,
};
pub(super) use reverted::doubt_all_on;
