//! Garbage collection of unreferenced configs and secrets.

use proto::id::BlobDigest;
use proto::revision::Time;
use proto::spec::ServiceSpec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::draft::Draft;
use super::worklist::Worklist;
use crate::model::{Project, Service, Task};
use crate::plan::Change;
use crate::reason::Reason;
use crate::state::State;

/// How long an unreferenced blob is kept, because an apply uploads it before the spec that references it.
pub const BLOB_KEPT_MS: u64 = 3_600_000;

/// How often tasks, releases and rollouts refer to each blob.
#[derive(Debug, Clone, Default)]
pub(super) struct BlobReferences(BTreeMap<BlobDigest, isize>);

pub(super) fn pass(draft: &mut Draft<'_>, now: Time) {
    for (digest, _) in expiries(draft.work).filter(|(_, at)| *at <= now) {
        draft.change(Change::ForgetBlob { digest: digest.clone() }, Vec::new(), Reason::Unreferenced);
    }
}

pub(super) fn next_deadline(work: &Worklist, now: Time) -> Option<Time> {
    expiries(work).map(|(_, at)| at).filter(|at| *at > now).min()
}

fn expiries(work: &Worklist) -> impl Iterator<Item = (&BlobDigest, Time)> {
    let of_gateway: BTreeSet<&BlobDigest> = work.state.gateway().blobs().collect();
    let unreferenced = work
        .state
        .blobs()
        .filter(move |blob| !of_gateway.contains(&blob.digest) && !work.blob_references.0.contains_key(&blob.digest));
    unreferenced.map(|blob| (&blob.digest, blob.put_at.after_ms(BLOB_KEPT_MS)))
}

fn digests(spec: &ServiceSpec) -> impl Iterator<Item = BlobDigest> {
    spec.blobs().map(|(_, _, digest)| digest)
}

impl BlobReferences {
    pub(super) fn of(state: &State) -> BlobReferences {
        let mut references = BlobReferences::default();
        references.advance(&State::empty(), state);
        references
    }

    pub(super) fn advance(&mut self, before: &State, after: &State) {
        self.recount(State::tasks_moved(before, after), |task: &Task| {
            task.container.files.iter().map(|file| file.digest.clone())
        });
        self.recount(State::projects_moved(before, after), |project: &Project| {
            project.releases.iter().flat_map(|r| r.spec.services.values()).flat_map(digests)
        });
        self.recount(State::services_moved(before, after), |service: &Service| {
            service.rollout.iter().flat_map(|rollout| &rollout.from).flat_map(|from| digests(&from.spec))
        });
    }

    fn recount<'a, T: 'a, Digests: Iterator<Item = BlobDigest>>(
        &mut self,
        changed: impl Iterator<Item = [Option<&'a Arc<T>>; 2]>,
        digests: impl Fn(&'a T) -> Digests,
    ) {
        for (object, step) in changed.flat_map(|[old, new]| [(new, 1), (old, -1)]) {
            for digest in object.into_iter().flat_map(|object| digests(object)) {
                let count = self.0.entry(digest.clone()).or_default();
                *count += step;
                if *count == 0 {
                    self.0.remove(&digest);
                }
            }
        }
    }
}
