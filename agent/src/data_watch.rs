//! Keeps the node's inventory up to date for the session, and holds the volumes that the servers want held.
//!
//! # Flow
//! A scan follows each new question of the servers at once, and each Docker event about a volume or a foreign container
//! after a pause. No event tells of host paths, so they are polled while any is asked for, and scanned again
//! when an operator asks about one.
//!
//! # Guarantees
//! Scans do not overlap, so an inventory is never older than the one before it. A name is in `asked` only if the scan
//! began after the question. Nothing is removed, not even a holder, before a server has sent assignments.

use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use proto::assignment::AssignmentSet;
use proto::inventory::{Inventory, is_path};
use proto::revision::Wall;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::runtime::{ContainerRuntime, DataHint, Identity, RuntimeError, Scope};
use agent_dataplane::publish::publish;

const RETRY_AFTER: Duration = Duration::from_secs(1);
const PATHS_EVERY: Duration = Duration::from_secs(30);
/// Docker may drop events.
const ALL_EVERY: Duration = Duration::from_secs(600);
/// The pause between a scan and one that an event asks for: at least this, and `PAUSE_FACTOR` times the scan's length.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_FACTOR: u32 = 4;

type Sets = watch::Receiver<Option<Arc<AssignmentSet>>>;

/// What the servers want of this task.
#[derive(Debug, Clone, PartialEq, Eq)]
struct WantedData {
    identity: Identity,
    asked: BTreeSet<String>,
    hold: BTreeSet<String>,
}

impl WantedData {
    fn of(set: &AssignmentSet) -> WantedData {
        WantedData { identity: Identity::of(set), asked: set.asked_data.clone(), hold: set.hold_volumes.clone() }
    }
}

struct Watcher {
    runtime: Arc<dyn ContainerRuntime>,
    sets: Sets,
    rescan: Arc<Notify>,
    inventories: watch::Sender<Option<Arc<Inventory>>>,
    /// When this process began, until the unfinished copies from before are cleared.
    began: Option<Wall>,
    /// Holders may exist.
    has_holders: bool,
    /// The assignments are still the saved ones, which may be of any age.
    is_list_old: bool,
}

/// Runs until the assignments end.
pub async fn run(
    runtime: Arc<dyn ContainerRuntime>,
    sets: Sets,
    rescan: Arc<Notify>,
    inventories: watch::Sender<Option<Arc<Inventory>>>,
) {
    let began = Some(Wall(proto::peer::now_ms()));
    let is_list_old = sets.borrow().is_some();
    let mut watcher = Watcher { runtime, sets, rescan, inventories, began, has_holders: true, is_list_old };
    // The clone leaves a change unseen.
    while watcher.sets.clone().wait_for(Option::is_some).await.is_ok() && watcher.sets.has_changed().is_ok() {
        // The worker reports an engine that does not answer.
        if let Err(error) = watcher.follow().await {
            tracing::debug!(%error, "cannot list the volumes on this node");
        }
        sleep(RETRY_AFTER).await;
    }
}

impl Watcher {
    /// Returns when Docker's events or the assignments end.
    async fn follow(&mut self) -> Result<(), RuntimeError> {
        let mut hints = self.runtime.data_hints().await?;
        loop {
            let wanted = {
                let set = self.sets.borrow_and_update();
                self.is_list_old &= !set.has_changed();
                set.as_deref().map(WantedData::of)
            };
            let Some(wanted) = wanted else { return Ok(()) };
            let begun = Instant::now();
            self.hold(&wanted).await;
            let inventory = match self.runtime.inventory(&wanted.identity, &wanted.asked, Scope::All).await {
                // A broken volume plugin must not keep the node from answering for the other volumes.
                Err(RuntimeError::Refused { .. } | RuntimeError::Nonsense { .. }) => {
                    self.runtime.inventory(&wanted.identity, &wanted.asked, Scope::Asked).await?
                }
                other => other?,
            };
            publish(&self.inventories, Some(Arc::new(inventory)));
            let pause = PAUSE_MIN.max(begun.elapsed() * PAUSE_FACTOR);
            if let Some(began) = self.began.take_if(|_| !self.is_list_old)
                && let Err(error) = self.runtime.clear_unfinished_copies(&wanted.identity, began).await
            {
                tracing::warn!(%error, "cannot remove the unfinished copies of volumes, \
                    so they still take up disk space");
            }
            if !self.until_due(&wanted, &mut hints, Instant::now() + pause).await {
                return Ok(());
            }
        }
    }

    async fn hold(&mut self, wanted: &WantedData) {
        if !self.is_list_old && (self.has_holders || !wanted.hold.is_empty()) {
            let held = self.runtime.hold_volumes(&wanted.identity, &wanted.hold).await;
            self.has_holders = held.is_err() || !wanted.hold.is_empty();
            held.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot protect idle volumes from pruning; do not prune Docker's \
                    volumes until this error is fixed")
            });
        }
    }

    /// Waits until the next scan is due. Returns false if a source has ended.
    async fn until_due(
        &mut self,
        last: &WantedData,
        hints: &mut BoxStream<'static, DataHint>,
        earliest: Instant,
    ) -> bool {
        let has_paths = last.asked.iter().any(|name| is_path(name));
        let mut due = Instant::now() + if has_paths { PATHS_EVERY } else { ALL_EVERY };
        loop {
            tokio::select! {
                changed = self.sets.changed() => match changed {
                    Err(_) => return false,
                    Ok(()) if std::mem::take(&mut self.is_list_old) => return true,
                    Ok(()) if self.sets.borrow().as_deref().map(WantedData::of).as_ref() != Some(last) => return true,
                    // A new task may be refused for its path, which the servers must then know to be missing.
                    Ok(()) if has_paths => due = due.min(earliest),
                    Ok(()) => {}
                },
                hint = hints.next() => match hint {
                    None => return false,
                    Some(DataHint::Task) if !has_paths => {}
                    Some(_) => due = due.min(earliest),
                },
                () = self.rescan.notified(), if has_paths => due = due.min(earliest),
                () = sleep_until(due) => return true,
            }
        }
    }
}
