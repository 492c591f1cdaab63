//! Reference counts of configs and secrets, updated incrementally. `reap` removes the blobs that have none.

use proto_model::id::BlobDigest;
use proto_model::spec::{ServiceSpec, Upload};
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::{Project, Service, Task};
use crate::state::State;

/// How often tasks, releases and rollouts refer to each blob.
#[derive(Debug, Clone, Default)]
pub(super) struct BlobReferences(BTreeMap<BlobDigest, isize>);

impl BlobReferences {
    pub(super) fn of(state: &State) -> BlobReferences {
        let mut references = BlobReferences::default();
        references.advance(&State::empty(), state);
        references
    }

    pub(super) fn contains(&self, digest: &BlobDigest) -> bool {
        self.0.contains_key(digest)
    }

    pub(super) fn advance(&mut self, before: &State, after: &State) {
        self.recount(State::tasks_changed(before, after), |task: &Task| {
            task.container.contents().map(|(.., digest)| digest.clone()).chain(task.uploads().filter_map(Upload::blob))
        });
        self.recount(State::projects_changed(before, after), |project: &Project| {
            let initial = project.releases.iter().flat_map(|r| r.spec.initial_contents()).filter_map(Upload::blob);
            project.releases.iter().flat_map(|r| r.spec.services.values()).flat_map(digests).chain(initial)
        });
        self.recount(State::services_changed(before, after), |service: &Service| {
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

fn digests(spec: &ServiceSpec) -> impl Iterator<Item = BlobDigest> {
    spec.blobs().map(|(_, _, digest)| digest)
}
