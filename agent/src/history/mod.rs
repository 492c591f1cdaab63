//! What this node remembers: two weeks of resource usage and requests, and the last output of removed containers.
//!
//! Nothing depends on it. It is bounded by size, and begins anew if it cannot be read.

mod archive;
pub(crate) mod kernel;
mod logs;
mod previews;
mod store;
mod timeline;
mod traffic;
mod usage;

use proto::sync::Mutex;
use proto::v1;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use tokio::sync::broadcast;

pub use archive::{LogArchive, SearchPermit};
use store::HistoryStore;
use timeline::Timeline;
pub use traffic::TrafficWindow;
pub use usage::Sampler;

/// The default keeps nothing, for nodes whose containers are simulated.
#[derive(Debug, Clone, Default)]
pub struct NodeHistory {
    pub archive: LogArchive,
    store: Option<Arc<Mutex<HistoryStore>>>,
    /// The samples of the last minutes, closer together than those on disk.
    recent: Arc<Mutex<VecDeque<(u64, v1::GetUsageResponse)>>>,
    pub(crate) timeline: Arc<Timeline>,
    windows: Arc<OnceLock<broadcast::Sender<Arc<TrafficWindow>>>>,
}

impl NodeHistory {
    pub fn of(data_dir: &Path) -> NodeHistory {
        NodeHistory {
            store: Some(Arc::new(Mutex::new(HistoryStore::new(data_dir.join("history"))))),
            timeline: Arc::new(Timeline::new(data_dir.join("timeline"))),
            ..NodeHistory::default()
        }
    }

    /// Starts `work` on a blocking thread at once. The error reads on from "node NAME".
    fn with_store<T: Send + 'static, W: FnOnce(&mut HistoryStore) -> std::io::Result<T> + Send + 'static>(
        &self,
        work: W,
    ) -> impl Future<Output = Result<T, String>> + use<T, W> {
        let store = self.store.clone();
        let done = tokio::task::spawn_blocking(move || {
            let store = store.ok_or("keeps no history of resource usage and logs, as its containers are simulated")?;
            let mut store = store.lock();
            store.doubts_clock = !crate::clock::is_wall_trusted();
            work(&mut store).map_err(|error| store.after_failure(&error))
        });
        async {
            done.await.unwrap_or_else(|error| {
                Err(format!("cannot read its usage and log history; try again (internal error: {error})"))
            })
        }
    }
}
