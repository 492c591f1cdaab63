//! Who works on which mirror or repository, and which mirrors the nodes may have. Only this server's memory has it.

use proto::id::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use tokio::sync::{Notify, OwnedMutexGuard};

/// Ends when it is dropped.
pub(super) type Claim = OwnedMutexGuard<()>;

#[derive(Debug, Clone, Default)]
pub(super) struct Claims {
    tables: Arc<Mutex<Tables>>,
    /// A node has got a mirror that it did not have.
    pub(super) written: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Tables {
    locks: BTreeMap<String, Weak<tokio::sync::Mutex<()>>>,
    mirrors: BTreeMap<NodeId, BTreeSet<String>>,
}

impl Claims {
    fn tables(&self) -> MutexGuard<'_, Tables> {
        let mut tables = self.tables.lock().unwrap_or_else(PoisonError::into_inner);
        tables.locks.retain(|_, lock| lock.strong_count() > 0);
        tables
    }

    fn lock(&self, name: &str) -> Arc<tokio::sync::Mutex<()>> {
        let mut tables = self.tables();
        let lock = tables.locks.get(name).and_then(Weak::upgrade).unwrap_or_default();
        tables.locks.insert(name.to_owned(), Arc::downgrade(&lock));
        lock
    }

    /// Waits for its turn.
    pub(super) async fn claim(&self, name: &str) -> Claim {
        self.lock(name).lock_owned().await
    }

    pub(super) fn try_claim(&self, name: &str) -> Option<Claim> {
        self.lock(name).try_lock_owned().ok()
    }

    pub(super) fn claimed(&self) -> BTreeSet<String> {
        self.tables().locks.keys().cloned().collect()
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
        self.tables().mirrors.entry(node).or_default().extend(mirrors);
    }

    pub(super) fn mirrors(&self) -> BTreeMap<NodeId, BTreeSet<String>> {
        self.tables().mirrors.clone()
    }

    pub(super) fn swept(&self, node: NodeId, kept: &BTreeSet<String>) {
        let mirrors = &mut self.tables().mirrors;
        mirrors.entry(node).or_default().retain(|name| kept.contains(name));
        mirrors.retain(|_, names| !names.is_empty());
    }
}
