//! Who works on which mirror or repository, and which mirrors the nodes may have. Only this server's memory has it.

use proto::id::NodeId;
use proto::sync::{Mutex, WeakMap};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{Notify, OwnedMutexGuard};

/// Ends when it is dropped.
pub(super) type Claim = OwnedMutexGuard<()>;

#[derive(Debug, Clone, Default)]
pub(super) struct Claims {
    locks: Arc<WeakMap<String, tokio::sync::Mutex<()>>>,
    mirrors: Arc<Mutex<BTreeMap<NodeId, BTreeSet<String>>>>,
    /// A node has got a mirror that it did not have.
    pub(super) written: Arc<Notify>,
}

impl Claims {
    fn lock(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        self.locks.get_or_create(name.to_owned(), Default::default)
    }

    /// Waits for its turn.
    pub(super) async fn claim(&self, name: &str) -> Claim {
        self.lock(name).lock_owned().await
    }

    pub(super) fn try_claim(&self, name: &str) -> Option<Claim> {
        self.lock(name).try_lock_owned().ok()
    }

    pub(super) fn claimed(&self) -> BTreeSet<String> {
        self.locks.keys_in_use().into_iter().collect()
    }

    pub(super) fn sweep_of(node: NodeId) -> String {
        format!("sweep-{node}")
    }

    /// Waits for a sweep that began before the mirror was claimed, and so would delete it.
    pub(super) async fn before_writing(&self, node: NodeId, mirror: &str) {
        let _turn = self.claim(&Claims::sweep_of(node)).await;
        self.note(node, [mirror.to_owned()]);
        self.written.notify_one();
    }

    pub(super) fn note(&self, node: NodeId, mirrors: impl IntoIterator<Item = String>) {
        self.mirrors.lock().entry(node).or_default().extend(mirrors);
    }

    pub(super) fn mirrors(&self) -> BTreeMap<NodeId, BTreeSet<String>> {
        self.mirrors.lock().clone()
    }

    pub(super) fn swept(&self, node: NodeId, kept: &BTreeSet<String>) {
        let mut mirrors = self.mirrors.lock();
        mirrors.entry(node).or_default().retain(|name| kept.contains(name));
        mirrors.retain(|_, names| !names.is_empty());
    }
}
