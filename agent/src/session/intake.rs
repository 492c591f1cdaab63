//! Persists what the server sends, outside the session loop, so that a slow disk does not delay heartbeats.
//!
//! # Guarantees
//! An assignment set takes effect only once it is on disk. Of those that arrive during a write, only the newest is
//! kept.

use proto::assignment::AssignmentSet;
use proto::endpoint::EndpointTable;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};

use crate::ledger::Ledger;

/// Minimum interval between writes of the endpoint table.
const TABLE_EVERY: Duration = Duration::from_secs(1);
/// A revert to a snapshot that is younger than this may go unnoticed.
const MARK_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug, Clone)]
pub(super) struct Intake {
    /// The newest set that is not written yet.
    set: watch::Sender<Option<Arc<AssignmentSet>>>,
    /// The most recently received server addresses.
    servers: watch::Sender<Vec<String>>,
    accepted: watch::Sender<Option<Arc<AssignmentSet>>>,
    /// The servers' revision at the last heartbeat. It is not persisted, because it may change every second.
    seen_revision: Arc<AtomicU64>,
    /// The node's mark, as it is on the disk.
    mark: Arc<AtomicU64>,
    echoed: Arc<Notify>,
}

// === impl Intake ===

impl Intake {
    pub(super) fn new(accepted: watch::Sender<Option<Arc<AssignmentSet>>>, mark: u64) -> Intake {
        Intake {
            set: watch::channel(None).0,
            servers: watch::channel(Vec::new()).0,
            accepted,
            seen_revision: Arc::default(),
            mark: Arc::new(mark.into()),
            echoed: Arc::default(),
        }
    }

    pub(super) fn seen_revision(&self) -> u64 {
        self.seen_revision.load(Ordering::Relaxed)
    }

    pub(super) fn mark(&self) -> u64 {
        self.mark.load(Ordering::Relaxed)
    }

    pub(super) fn take_echo(&self, revision: u64) {
        self.seen_revision.store(revision, Ordering::Relaxed);
        self.echoed.notify_one();
    }

    /// The newest assignment set, whether pending or already persisted.
    pub(super) fn newest(&self) -> Option<Arc<AssignmentSet>> {
        self.set.borrow().clone().or_else(|| self.accepted.borrow().clone())
    }

    /// Queues an assignment set to be persisted and published, replacing any pending one.
    pub(super) fn take(&self, set: AssignmentSet) {
        self.set.send_replace(Some(Arc::new(set)));
    }

    /// Queues the server addresses to be persisted.
    pub(super) fn take_servers(&self, servers: Vec<String>) {
        self.servers.send_replace(servers);
    }

    /// Runs the writers. Never returns.
    pub(super) async fn run(self, ledger: Arc<Ledger>, tables: watch::Receiver<Arc<EndpointTable>>) {
        let (sets, servers) = (self.accept_sets(&ledger), self.keep_servers(&ledger));
        tokio::join!(sets, servers, self.raise_marks(&ledger), keep_tables(tables, &ledger));
    }

    /// The first echo shows that the leader has judged the mark with which the agent started. The wall clock takes the
    /// mark past those that a revert has lost.
    async fn raise_marks(&self, ledger: &Arc<Ledger>) {
        loop {
            self.echoed.notified().await;
            let (ledger, mark) = (Arc::clone(ledger), self.mark().saturating_add(1).max(proto::peer::now_ms()));
            match tokio::task::spawn_blocking(move || ledger.keep_mark(mark)).await {
                Ok(Ok(())) => self.mark.store(mark, Ordering::Relaxed),
                failed => tracing::debug!(?failed, "cannot save the node's mark"),
            }
            tokio::time::sleep(MARK_EVERY).await;
        }
    }

    async fn accept_sets(&self, ledger: &Arc<Ledger>) {
        let mut waiting = self.set.subscribe();
        loop {
            let next = waiting.borrow_and_update().clone();
            let Some(set) = next else {
                // Cannot fail: `self` owns the sender.
                let _ = waiting.changed().await;
                continue;
            };
            if self.is_kept(ledger, &set).await {
                self.accepted.send_replace(Some(Arc::clone(&set)));
            }
            self.set.send_if_modified(|now| {
                if now.as_ref().is_some_and(|now| Arc::ptr_eq(now, &set)) {
                    *now = None;
                }
                false
            });
        }
    }

    /// Persists the set if it changed. On failure returns false; the server will send the set again.
    async fn is_kept(&self, ledger: &Arc<Ledger>, set: &Arc<AssignmentSet>) -> bool {
        let accepted = self.accepted.borrow().clone();
        if accepted.is_some_and(|accepted| *accepted == AssignmentSet { session: accepted.session, ..(**set).clone() })
        {
            return true;
        }
        let (ledger, kept) = (Arc::clone(ledger), Arc::clone(set));
        match tokio::task::spawn_blocking(move || ledger.keep_assignments(&kept)).await {
            Ok(Ok(())) => true,
            Ok(Err(error)) => {
                tracing::error!(%error, "cannot save changes to this node's tasks, so they are not \
                    applied; check the agent's disk");
                false
            }
            Err(_) => false,
        }
    }

    async fn keep_servers(&self, ledger: &Arc<Ledger>) {
        let mut told = self.servers.subscribe();
        while told.changed().await.is_ok() {
            let servers = told.borrow_and_update().clone();
            let ledger = Arc::clone(ledger);
            let written = tokio::task::spawn_blocking(move || ledger.keep_servers(&servers)).await;
            if let Ok(Err(error)) = written {
                tracing::warn!(%error, "cannot save the server addresses; they will be lost if the agent restarts");
            }
        }
    }
}

/// Persists the endpoint table, at most once a second, so that DNS works after a restart without a server.
async fn keep_tables(mut tables: watch::Receiver<Arc<EndpointTable>>, ledger: &Arc<Ledger>) {
    while tables.changed().await.is_ok() {
        tokio::time::sleep(TABLE_EVERY).await;
        let (ledger, table) = (Arc::clone(ledger), Arc::clone(&tables.borrow_and_update()));
        let kept = tokio::task::spawn_blocking(move || ledger.keep_endpoints(&table)).await;
        if let Ok(Err(error)) = kept {
            tracing::error!(%error, "cannot save container addresses to disk; if the agent restarts, \
                DNS answers may be outdated until it reaches a server");
        }
    }
}
