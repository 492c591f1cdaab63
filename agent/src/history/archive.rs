//! Runs the archive of logs: tells it of this node's containers, gives it turns, and counts the searches in it.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use agent_archive::{Archive, Coverage, Limits, Progress, Query, Search};
use proto::endpoint::EndpointTable;
use proto::id::ProjectName;
use proto::sync::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::runtime::{ContainerRuntime, RuntimeError};
use crate::view::View;

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Without containers, only the limits have to be kept.
const UNUSED_LOOK_EVERY: Duration = Duration::from_secs(60);
/// A log that has just needed a turn may rotate again soon, and so may that of a new container.
const BUSY_LOOK_EVERY: Duration = Duration::from_millis(200);
const BUSY_FOR: Duration = Duration::from_secs(10);
/// A successor may be waiting for the removal.
const SAVE_WITHIN: Duration = Duration::from_secs(5);
const SEARCHES_MAX: usize = 12;
/// The rest is for projects that have none, because a slow reader keeps its search open.
const CONTESTED_SEARCHES: usize = 6;
const PROJECT_SEARCHES_MAX: usize = 4;

/// The default keeps nothing, for nodes whose containers are simulated.
#[derive(Debug, Clone, Default)]
pub struct LogArchive {
    archive: Option<Arc<Archive>>,
    searches: Arc<Mutex<Vec<Weak<BTreeSet<ProjectName>>>>>,
}

/// A search counts until this is dropped.
pub type SearchPermit = Arc<BTreeSet<ProjectName>>;

impl LogArchive {
    pub fn of(data_dir: &Path, limits: Limits) -> LogArchive {
        LogArchive { archive: Some(Arc::new(Archive::new(data_dir.join("logs"), limits))), ..LogArchive::default() }
    }

    fn is_on(&self) -> bool {
        self.archive.as_ref().is_some_and(|archive| !archive.limits().is_disabled())
    }

    pub(super) async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Archive, u64) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let archive = self.archive.clone().ok_or(io::ErrorKind::Unsupported)?;
        let judged = move || {
            let now_ns = agent_export::unix_ns(SystemTime::now());
            archive.doubt_clock(!crate::clock::is_wall_trusted());
            work(&archive, now_ns)
        };
        tokio::task::spawn_blocking(judged).await?
    }

    pub async fn run(
        self,
        runtime: Arc<dyn ContainerRuntime>,
        views: watch::Receiver<View>,
        tables: watch::Receiver<Arc<EndpointTable>>,
        is_new_node: bool,
    ) {
        if let Err(error) = self.call(move |archive, now_ns| archive.resume(is_new_node, now_ns)).await {
            tracing::warn!(%error, "cannot open the archive of logs");
        }
        if self.is_on() {
            let (began, beginnings) = watch::channel(());
            tokio::join!(self.follow_containers(&*runtime, views, began), self.run_archiver(beginnings, tables));
        }
        std::future::pending().await
    }

    async fn follow_containers(
        &self,
        runtime: &dyn ContainerRuntime,
        mut views: watch::Receiver<View>,
        began: watch::Sender<()>,
    ) {
        let mut followed = BTreeSet::new();
        loop {
            let ids = BTreeSet::from_iter(views.borrow_and_update().containers.values().map(|(id, _)| id.clone()));
            followed.retain(|id| ids.contains(id));
            for id in &ids - &followed {
                // An engine that does not answer and a full disk are conditions of the node.
                let Ok(source) = runtime.log_source(&id).await else { continue };
                if self.call(move |archive, _| source.map_or(Ok(()), |source| archive.follow(&source))).await.is_ok() {
                    followed.insert(id);
                    began.send_replace(());
                }
            }
            tokio::select! {
                Ok(()) = views.changed() => {}
                () = sleep(LOOK_EVERY), if followed != ids => {}
                else => return,
            }
        }
    }

    async fn run_archiver(&self, mut beginnings: watch::Receiver<()>, mut tables: watch::Receiver<Arc<EndpointTable>>) {
        let (mut busy_at, mut has_failed) = (Instant::now(), false);
        // The saved table is left out: by an old one, newer projects would count as deleted and lose their logs first.
        loop {
            if let Some(archive) = self.archive.as_ref().filter(|_| tables.has_changed().unwrap_or(false)) {
                let table = Arc::clone(&tables.borrow_and_update());
                archive.set_projects(table.services.keys().map(|key| key.project.clone()).collect());
            }
            let worked = self.call(|archive, now_ns| Ok(archive.work(now_ns))).await;
            let (progress, failure) = worked.unwrap_or_else(|error| (Progress::Idle, Some(error)));
            if !std::mem::replace(&mut has_failed, failure.is_some())
                && let Some(error) = failure
            {
                tracing::warn!(%error, "cannot archive a container's log; trying again");
            }
            match progress {
                Progress::Behind => continue,
                Progress::CaughtUp => busy_at = Instant::now(),
                Progress::Idle | Progress::Unused => {}
            }
            let pause = if progress == Progress::Unused { UNUSED_LOOK_EVERY } else { LOOK_EVERY };
            if busy_at.elapsed() < BUSY_FOR {
                sleep(BUSY_LOOK_EVERY).await;
            } else if timeout(pause, beginnings.changed()).await.is_ok() {
                busy_at = Instant::now();
            }
        }
    }

    /// Before a container is removed. If the disk fails, the removal goes ahead, and searches report the gap.
    pub async fn save(&self, runtime: &dyn ContainerRuntime, container: &str) -> Result<(), RuntimeError> {
        if self.is_on()
            && let Some(source) = runtime.log_source(container).await?
            && let Ok(Err(error)) =
                timeout(SAVE_WITHIN, self.call(move |archive, now| archive.save(&source, now))).await
        {
            tracing::warn!(container, %error, "cannot archive the log of a container that is being removed");
        }
        Ok(())
    }

    /// `None` if too many searches are running.
    pub fn admit(&self, projects: BTreeSet<ProjectName>) -> Option<SearchPermit> {
        let mut searches = self.searches.lock();
        searches.retain(|search| search.strong_count() > 0);
        let own = searches.iter().filter_map(Weak::upgrade).filter(|other| !other.is_disjoint(&projects)).count();
        let max = if own == 0 { SEARCHES_MAX } else { CONTESTED_SEARCHES };
        let permit = (searches.len() < max && own < PROJECT_SEARCHES_MAX).then(|| Arc::new(projects))?;
        searches.push(Arc::downgrade(&permit));
        Some(permit)
    }

    /// Blocks. `None` on a node without an archive.
    pub fn search(&self, query: Query) -> io::Result<Option<(Search, Coverage)>> {
        self.archive.as_ref().map(|archive| archive.search(query)).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_project_leaves_searches_for_the_others() {
        let archive = LogArchive::default();
        let fill = |name: &str| Vec::from_iter(std::iter::from_fn(|| archive.admit([name.parse().unwrap()].into())));
        let mut held = ["a", "b", "c", "d", "e", "f", "g", "h", "i"].map(fill);
        assert_eq!(held.each_ref().map(Vec::len), [PROJECT_SEARCHES_MAX, 2, 1, 1, 1, 1, 1, 1, 0]);
        held[0].pop();
        assert_eq!(["b", "i"].map(|name| fill(name).len()), [0, 1]);
    }
}
