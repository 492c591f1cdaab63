//! The node's one slot for builds that must not starve production: those of Git sources, and those that ask for it.
//!
//! Whoever has the slot builds in a cgroup with a memory ceiling and a low CPU weight. Afterwards the cache of such
//! builds is cut back to its budget. Docker's own work, such as pulling and exporting layers, is outside that cgroup.

mod cache;
mod cgroup;

use proto::id::NodeId;
use proto::v1;
use shipping::engine::Engine;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::{Mutex, oneshot};

use cache::CacheLedger;
use cgroup::BuildCgroup;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BuildLimits {
    /// `None` derives it from the host's memory, for each build.
    pub memory_mib: Option<u32>,
    pub cache_mib: u32,
}

impl Default for BuildLimits {
    fn default() -> BuildLimits {
        BuildLimits { memory_mib: None, cache_mib: 10 << 10 }
    }
}

#[derive(Debug)]
pub struct BuildSlot {
    node: NodeId,
    ledger: PathBuf,
    limits: BuildLimits,
    /// Fair, so builds run in the order in which they came.
    turns: Arc<Mutex<()>>,
}

/// Dropping it cleans up in the background, and then frees the slot.
#[derive(Debug)]
pub struct Turn {
    _ended: oneshot::Sender<()>,
}

impl BuildSlot {
    pub fn new(node: NodeId, data_dir: &Path, limits: BuildLimits) -> BuildSlot {
        BuildSlot { node, ledger: data_dir.join("build-cache"), limits, turns: Arc::default() }
    }

    pub fn is_taken(&self) -> bool {
        self.turns.try_lock().is_err()
    }

    /// Waits for the slot. Where builds cannot be limited they still take turns, and the answer says why.
    pub async fn take(&self, engine: Engine) -> (v1::BuildSlot, Turn) {
        let (turn, (ended, end)) = (Arc::clone(&self.turns).lock_owned().await, oneshot::channel());
        let (mut ledger, mut slot) = (None, v1::BuildSlot::default());
        let prepared = async {
            require_docker_23(&engine).await?;
            let opened = CacheLedger::open(&self.ledger, &engine).await;
            ledger = opened.inspect_err(|error| tracing::warn!(%error, "cannot read the build cache")).ok();
            let memory_bytes = self.limits.memory_mib.map_or_else(cgroup::spare_memory, |mib| u64::from(mib) << 20);
            let driver = engine.cgroup_driver().await.map_err(|error| error.to_string())?;
            let cgroup = BuildCgroup::create(self.node, &driver, memory_bytes).await?;
            (slot.cgroup_parent, slot.memory_bytes) = (cgroup.parent(), memory_bytes);
            Ok::<_, String>(cgroup)
        };
        let cgroup = Box::pin(prepared).await.map_err(|problem| slot.problem = problem).ok();
        let budget = u64::from(self.limits.cache_mib) << 20;
        tokio::spawn(async move {
            let _ = end.await;
            if let Some(ledger) = ledger
                && let Err(error) = ledger.trim(&engine, budget).await
            {
                tracing::warn!(%error, "cannot trim the build cache");
            }
            drop((cgroup, turn));
        });
        (slot, Turn { _ended: ended })
    }
}

/// An older BuildKit ignores the cgroup without a word.
async fn require_docker_23(engine: &Engine) -> Result<(), String> {
    let version = engine.facts().await.map_err(|error| error.to_string())?.version;
    match version.split('.').next().and_then(|major| major.parse::<u32>().ok()) {
        Some(..23) => Err(format!("limits need Docker 23 or later, and the node has Docker {version}")),
        _ => Ok(()),
    }
}
