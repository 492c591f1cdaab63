//! How much of each shared pool is in use, for `ctl quota`. The rules are beside what each pool holds.

use proto_model::id::ProjectName;
use proto_model::pool::Pool;

use crate::admission::pools::{files_used, mounted_secrets_used};
use crate::admission::registrations;
use crate::shipping::artifacts;
use crate::state::State;

/// In bytes.
pub fn used(state: &State, project: &ProjectName, pool: Pool) -> u64 {
    match pool {
        Pool::Files => files_used(state, Some(project)),
        Pool::MountedSecrets => mounted_secrets_used(state, project),
        Pool::Images => artifacts::used(state, project),
        Pool::Registrations => registrations::used(state, project),
    }
}

/// What admission compares with the limit for all projects.
pub fn used_by_all(state: &State, pool: Pool) -> u64 {
    if pool == Pool::Images {
        return artifacts::counted_in_all(state);
    }
    let shared = if pool == Pool::Files { files_used(state, None) } else { 0 };
    state.project_names().into_iter().map(|project| used(state, project, pool)).fold(shared, u64::saturating_add)
}
