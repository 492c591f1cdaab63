//! The node's one slot for builds that must not starve production: those of Git sources, and those that ask for it.
//!
//! Whoever has the slot builds in a cgroup with a memory ceiling and a low CPU weight. Afterwards the cache of such
//! builds is cut back to its budget, which shrinks with the free space. It also gives way whenever the disk runs short.
//! Docker's own work, such as pulling and exporting layers, is outside that cgroup.

mod cache;
mod cgroup;
mod disk;
mod restriction;

use proto::id::NodeId;
use proto::v1;
use shipping::engine::Engine;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, oneshot, watch};
use tokio::time::{Instant, sleep};

use cache::CacheLedger;
use cgroup::BuildCgroup;
use disk::Disk;
pub use restriction::{Blocked, restrict};

use crate::runtime::ContainerRuntime;

/// Docker deletes what a failed step has written at once, so a full disk is seen only briefly.
const LOOK_DURING_BUILD_EVERY: Duration = Duration::from_millis(100);
const LOOK_WHILE_IDLE_EVERY: Duration = Duration::from_secs(5);
const LOOK_AT_LEAST_EVERY: Duration = Duration::from_secs(300);
/// While the disk stays short.
const TRIM_AGAIN_AFTER: Duration = Duration::from_secs(5);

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
    pub node: NodeId,
    ledger: PathBuf,
    limits: BuildLimits,
    /// Fair, so builds run in the order in which they came.
    turns: Arc<Mutex<()>>,
    /// Whether a build has ever left records, and some may still be there.
    has_cache: watch::Sender<bool>,
    /// When a build last ran on a full disk.
    full_at: watch::Sender<Option<Instant>>,
    pub builders: Builders,
}

/// The projects that have had a connection to this node's BuildKit since the slot was last taken.
#[derive(Debug, Default)]
pub struct Builders(proto::sync::Mutex<BTreeSet<Arc<str>>>);

impl Builders {
    /// The connection holds the result.
    pub fn enter(&self, project: &str) -> Arc<str> {
        let mut all = self.0.lock();
        let entry = all.get(project).cloned().unwrap_or_else(|| project.into());
        all.insert(Arc::clone(&entry));
        entry
    }

    fn forget_ended(&self) {
        self.0.lock().retain(|entry| Arc::strong_count(entry) > 1);
    }

    pub fn has_other_than(&self, project: &str) -> bool {
        self.0.lock().iter().any(|other| **other != *project)
    }
}

/// Dropping it cleans up in the background, and then frees the slot.
#[derive(Debug)]
pub struct Turn {
    _ended: oneshot::Sender<()>,
}

impl BuildSlot {
    pub fn new(node: NodeId, data_dir: &Path, limits: BuildLimits) -> BuildSlot {
        let ledger = data_dir.join("build-cache");
        let has_cache = watch::Sender::new(lists_records(&ledger));
        let (turns, full_at, builders) = Default::default();
        BuildSlot { node, ledger, limits, turns, has_cache, full_at, builders }
    }

    pub fn has_filled_disk_since(&self, then: Instant) -> bool {
        self.full_at.borrow().is_some_and(|at| at >= then)
    }

    /// Gives the cache up when something else fills the disk. It sleeps while there is no cache.
    pub async fn watch_disk(self: Arc<Self>, runtime: Arc<dyn ContainerRuntime>) {
        let (mut has_cache, mut docker_dir, mut pause) = (self.has_cache.subscribe(), None, LOOK_WHILE_IDLE_EVERY);
        while has_cache.wait_for(|has| *has).await.is_ok() {
            sleep(pause).await;
            if docker_dir.is_none() {
                docker_dir = runtime.data_dir().await;
            }
            if docker_dir.as_deref().and_then(Disk::of).is_some_and(Disk::is_short)
                && let (Some(engine), Ok(_turn)) = (runtime.engine(), self.turns.try_lock())
                && let Ok(ledger) = CacheLedger::open(&self.ledger, &engine).await
            {
                self.trim(&ledger, &engine, docker_dir.as_deref()).await;
                // What is left may be in use by somebody else's build.
                pause = (pause * 2).min(LOOK_AT_LEAST_EVERY);
            } else {
                pause = LOOK_WHILE_IDLE_EVERY;
            }
        }
    }

    async fn trim(&self, ledger: &CacheLedger, engine: &Engine, docker_dir: Option<&Path>) {
        let room =
            |cache_bytes| docker_dir.and_then(Disk::of).map_or(u64::MAX, |disk| disk.room_for_cache(cache_bytes));
        let budget = |cache_bytes| room(cache_bytes).min(u64::from(self.limits.cache_mib) << 20);
        if let Err(error) = ledger.trim(engine, budget).await {
            tracing::warn!(%error, "cannot trim the build cache");
        }
        self.has_cache.send_replace(lists_records(&self.ledger));
    }

    /// Never returns. BuildKit keeps the records that the build is using.
    async fn make_room(&self, ledger: Option<&CacheLedger>, engine: &Engine, docker_dir: Option<&Path>) {
        let is = |state: fn(Disk) -> bool| docker_dir.and_then(Disk::of).is_some_and(state);
        let trimming = async {
            loop {
                if let Some(ledger) = ledger.filter(|_| is(Disk::is_short)) {
                    self.trim(ledger, engine, docker_dir).await;
                    sleep(TRIM_AGAIN_AFTER).await;
                }
                sleep(LOOK_DURING_BUILD_EVERY).await;
            }
        };
        let looking = async {
            loop {
                if is(Disk::is_full) {
                    self.full_at.send_replace(Some(Instant::now()));
                }
                sleep(LOOK_DURING_BUILD_EVERY).await;
            }
        };
        tokio::select! {
            () = Box::pin(trimming) => {}
            () = looking => {}
        }
    }

    pub fn is_taken(&self) -> bool {
        self.turns.try_lock().is_err()
    }

    /// Waits for the slot. Where builds cannot be limited they still take turns, and the answer says why.
    pub async fn take(self: Arc<Self>, engine: Engine, docker_dir: Option<PathBuf>) -> (v1::BuildSlot, Turn) {
        let (turn, (ended, end)) = (Arc::clone(&self.turns).lock_owned().await, oneshot::channel());
        self.builders.forget_ended();
        let (mut ledger, mut slot) = (None, v1::BuildSlot::default());
        let prepared = async {
            require_docker_23(&engine).await?;
            let opened = CacheLedger::open(&self.ledger, &engine).await;
            ledger = opened.inspect_err(|error| tracing::warn!(%error, "cannot read the build cache")).ok();
            if let Some(ledger) =
                ledger.as_ref().filter(|_| docker_dir.as_deref().and_then(Disk::of).is_some_and(Disk::is_short))
            {
                self.trim(ledger, &engine, docker_dir.as_deref()).await;
            }
            let memory_bytes = self.limits.memory_mib.map_or_else(cgroup::spare_memory, |mib| u64::from(mib) << 20);
            let driver = engine.cgroup_driver().await.map_err(|error| error.to_string())?;
            let cgroup = BuildCgroup::create(self.node, &driver, memory_bytes).await?;
            (slot.cgroup_parent, slot.memory_bytes) = (cgroup.parent(), memory_bytes);
            Ok::<_, String>(cgroup)
        };
        let cgroup = Box::pin(prepared).await.map_err(|problem| slot.problem = problem).ok();
        tokio::spawn(async move {
            tokio::select! {
                _ = end => {}
                () = self.make_room(ledger.as_ref(), &engine, docker_dir.as_deref()) => {}
            }
            if let Some(ledger) = ledger {
                self.trim(&ledger, &engine, docker_dir.as_deref()).await;
            }
            drop((cgroup, turn));
        });
        (slot, Turn { _ended: ended })
    }
}

fn lists_records(ledger: &Path) -> bool {
    ledger.metadata().is_ok_and(|file| file.len() > 0)
}

/// An older BuildKit ignores the cgroup without a word.
async fn require_docker_23(engine: &Engine) -> Result<(), String> {
    let version = engine.facts().await.map_err(|error| error.to_string())?.version;
    match version.split('.').next().and_then(|major| major.parse::<u32>().ok()) {
        Some(..23) => Err(format!("limits need Docker 23 or later, and the node has Docker {version}")),
        _ => Ok(()),
    }
}
