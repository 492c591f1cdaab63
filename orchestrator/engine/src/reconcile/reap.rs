//! Garbage collection of unreferenced configs and secrets.

use proto::id::BlobDigest;
use proto::revision::Time;
use std::collections::BTreeSet;

use super::draft::Draft;
use crate::plan::Change;
use crate::reason::Reason;
use crate::state::State;

/// How long an unreferenced blob is kept, because an apply uploads it before the spec that references it.
pub const BLOB_KEPT_MS: u64 = 3_600_000;

pub(super) fn pass(draft: &mut Draft<'_>, now: Time) {
    let referenced = referenced(draft.state);
    for blob in draft.state.blobs() {
        let is_old = now.since_ms(blob.put_at) >= BLOB_KEPT_MS;
        if is_old && !referenced.contains(&blob.digest) {
            draft.change(Change::ForgetBlob { digest: blob.digest.clone() }, Vec::new(), Reason::Unreferenced);
        }
    }
}

/// When the next unreferenced blob expires.
pub(super) fn next_deadline(state: &State, now: Time) -> Option<Time> {
    state.blobs().next()?;
    let referenced = referenced(state);
    let due = state.blobs().filter(|b| !referenced.contains(&b.digest)).map(|b| b.put_at.after_ms(BLOB_KEPT_MS));
    due.filter(|at| *at > now).min()
}

fn referenced(state: &State) -> BTreeSet<BlobDigest> {
    if state.blobs().next().is_none() {
        return BTreeSet::new();
    }
    let of_tasks = state.tasks().flat_map(|t| t.container.files.iter());
    let of_releases = state.projects().flat_map(|p| p.releases.iter()).flat_map(|r| r.spec.services.values());
    let gone_back_to = state.services().filter_map(|s| Some(&*s.rollout.as_ref()?.from.as_ref()?.spec));
    let of_specs = of_releases.chain(gone_back_to).flat_map(|spec| spec.blobs().map(|(_, _, digest)| digest));
    of_tasks.map(|file| &file.digest).chain(state.gateway().blobs()).cloned().chain(of_specs).collect()
}
