//! Bounds how much of some work a node does at once, so that no project keeps the others waiting.
//!
//! Permits are given in the order of arrival. A project gets only a part of them, and the rest of its work waits outside
//! of that queue.

use proto::sync::WeakMap;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A kind of work, and a project. The node's own queue has no project.
type Queue<K> = (K, Option<String>);

#[derive(Debug, Clone)]
pub struct ConcurrencyLimit<K>(Arc<WeakMap<Queue<K>, Semaphore>>);

/// It is given back when it is dropped.
#[derive(Debug, Default)]
pub struct Permit(Vec<OwnedSemaphorePermit>);

impl<K> Default for ConcurrencyLimit<K> {
    fn default() -> Self {
        ConcurrencyLimit(Arc::default())
    }
}

impl<K: Ord + Copy> ConcurrencyLimit<K> {
    /// The limits must always be the same for one kind.
    pub async fn take(&self, kind: K, project: &str, project_max: usize, node_max: usize) -> Permit {
        let mut permit = Permit::default();
        for (whose, max) in [(Some(project.to_owned()), project_max), (None, node_max)] {
            let queue = self.0.get_or_create((kind, whose), || Semaphore::new(max));
            // Nothing closes a queue.
            permit.0.extend(queue.acquire_owned().await.ok());
        }
        permit
    }
}
