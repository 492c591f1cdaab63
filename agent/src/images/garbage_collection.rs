//! Removes images that this node pulled, or that ctl built for it, once no release refers to them.
//!
//! Never removes other images or images that a container uses, and never forces. The servers say which images are
//! unused; without their answer nothing is removed.
//!
//! Each image is tracked by an empty file named after its id, with its last use as mtime. ctl writes these too.

use proto::id::NodeId;
use proto::v1;
use proto::wall_clock::SteadyRun;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio_util::sync::CancellationToken;

use crate::artifacts::collection;
use crate::clock::Clock;
use crate::history::NodeHistory;
use crate::link::Link;
use crate::runtime::{ContainerRuntime, RuntimeError};
use crate::sources;

const LOOK_EVERY: Duration = Duration::from_secs(600);
/// How long an unused image is kept. A freshly built image is not part of a release yet.
const KEPT_FOR: Duration = Duration::from_secs(3_600);

/// The directory of marker files for the images that this node may garbage-collect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnImages {
    dir: PathBuf,
}

// === impl OwnImages ===

impl OwnImages {
    pub fn of(data_dir: &Path) -> OwnImages {
        OwnImages { dir: data_dir.join("images") }
    }

    /// Marks the image with this Docker id as ours and as just used.
    pub fn note(&self, id: &str) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        File::create(self.path(id))?.set_modified(SystemTime::now())
    }

    /// Marks an image that was just built or pulled, unless someone else had put it there. `before`: the ids of all
    /// images before the build or pull.
    pub fn note_new<E>(&self, id: &str, before: Result<BTreeSet<String>, E>) {
        let is_ours = before.is_ok_and(|before| !before.contains(id)) || self.path(id).exists();
        if let Err(error) = if is_ours { self.note(id) } else { Ok(()) } {
            tracing::debug!(%error, image = id, "cannot record an image for cleanup; it will not be removed");
        }
    }

    /// The ids of all tracked images, each with the time since its last use.
    pub fn all(&self) -> Vec<(String, Duration)> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().filter_map(Result::ok);
        let mut all: Vec<(String, Duration)> = entries
            .filter_map(|entry| {
                let id = entry.file_name().to_str()?.replacen('-', ":", 1);
                let since = entry.metadata().ok()?.modified().ok()?.elapsed().unwrap_or_default();
                Some((id, since))
            })
            .collect();
        all.sort();
        all
    }

    fn forget(&self, id: &str) {
        // On failure the next collection tries again.
        let _ = fs::remove_file(self.path(id));
    }

    fn path(&self, id: &str) -> PathBuf {
        self.dir.join(id.replace([':', '/'], "-"))
    }

    /// Removes images that have been unused for `kept_for`. `unused`: the ids that no release refers to.
    pub async fn clear(&self, runtime: &dyn ContainerRuntime, unused: &[String], kept_for: Duration) {
        for (id, since) in self.all() {
            // Its age is 0 while its date is in the future.
            if !unused.contains(&id) || since.is_zero() && !kept_for.is_zero() {
                let _ = self.note(&id);
            } else if since >= kept_for {
                match runtime.remove_image(&id).await {
                    Ok(()) => {
                        tracing::info!(image = id, "removed an image that no release uses");
                        self.forget(&id);
                    }
                    // A container still uses the image, or someone added tags to it.
                    Err(RuntimeError::Conflict { .. }) => {}
                    Err(error) => tracing::debug!(image = id, %error, "cannot remove an unused image"),
                }
            }
        }
    }
}

/// The pause between collections, and how long what is unused is kept. Tests shorten both, in debug builds only.
fn periods() -> (Duration, Duration) {
    let of_test = std::env::var("WHERRY_TEST_COLLECT_MS").ok().filter(|_| cfg!(debug_assertions));
    let of_test = of_test.and_then(|ms| ms.parse().ok()).map(Duration::from_millis);
    of_test.map_or((LOOK_EVERY, KEPT_FOR), |kept_for| (kept_for / 6, kept_for))
}

/// Collects unused images, artifacts, logs of Git sources and histories of previews periodically until `stop`.
pub async fn collect_periodically(
    data_dir: PathBuf,
    runtime: Arc<dyn ContainerRuntime>,
    link: Link,
    node: NodeId,
    history: NodeHistory,
    stop: CancellationToken,
) {
    let (own, mut builds) = (OwnImages::of(&data_dir), collection::AbandonedBuilds::default());
    let (look_every, kept_for) = periods();
    let (clock, mut run) = (Clock::real(), SteadyRun::default());
    let started = clock.now();
    run.observe(started, clock.wall());
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(look_every) => {}
        }
        // After a jump of the clock, what was just built would seem old.
        let now = clock.now();
        let steady_ms = run.observe(now, clock.wall());
        if steady_ms < now.since_ms(started) && Duration::from_millis(steady_ms) < kept_for {
            continue;
        }
        let mut images = Vec::new();
        for (id, _) in own.all() {
            match runtime.image(&id).await {
                Ok(Some(info)) => images.push(v1::OwnImage { id, digests: info.digests }),
                Ok(None) => own.forget(&id),
                Err(_) => {}
            }
        }
        let (artifacts, mut unused) = (collection::candidates(&data_dir, kept_for), Vec::new());
        let source_logs = sources::projects_with_logs(&data_dir, kept_for);
        let histories = history.possible_previews().await;
        if !images.is_empty() || !artifacts.is_empty() || !source_logs.is_empty() || !histories.is_empty() {
            let asked =
                v1::FindUnusedImagesRequest { node: node.to_string(), images, artifacts, source_logs, histories };
            if let Ok(answer) = link.client().find_unused_images(asked).await.map(tonic::Response::into_inner) {
                own.clear(&*runtime, &answer.ids, kept_for).await;
                sources::remove_logs(&data_dir, &answer.source_logs, kept_for);
                history.forget(&answer.histories).await;
                unused = answer.artifacts;
            }
        }
        if let Some(engine) = runtime.engine() {
            collection::remove(&data_dir, &engine, &unused, kept_for).await;
            builds.remove(&engine, kept_for).await;
        }
    }
}

/// Removes our untagged images when the node is torn down.
pub async fn clear_nameless(own: &OwnImages, runtime: &dyn ContainerRuntime) {
    for (id, _) in own.all() {
        if matches!(runtime.image(&id).await, Ok(Some(info)) if info.names.is_empty()) {
            // Fails harmlessly if someone else's container uses the image.
            let _ = runtime.remove_image(&id).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::fake::FakeRuntime;

    #[test]
    fn what_is_noted_is_known_until_it_is_forgotten() {
        let dir = tempfile::tempdir().unwrap();
        let own = OwnImages::of(dir.path());
        assert!(own.all().is_empty());
        own.note("sha256:b").unwrap();
        let before = |ids: &[&str]| Ok::<_, ()>(ids.iter().map(|id| (*id).to_owned()).collect());
        own.note_new("sha256:a", before(&["sha256:c"]));
        own.note_new("sha256:a", before(&["sha256:a"]));
        own.note_new("sha256:c", before(&["sha256:c"]));
        own.note_new("sha256:d", Err(()));
        let ids: Vec<String> = own.all().into_iter().map(|(id, _)| id).collect();
        assert_eq!(ids, ["sha256:a", "sha256:b"]);
        own.forget("sha256:a");
        assert_eq!(own.all().len(), 1);
    }

    #[tokio::test]
    async fn only_what_is_unused_for_long_goes() {
        let dir = tempfile::tempdir().unwrap();
        let own = OwnImages::of(dir.path());
        let runtime = FakeRuntime::new();
        for id in ["sha256:new", "sha256:used", "sha256:old"] {
            own.note(id).unwrap();
        }
        let long_ago = SystemTime::now() - Duration::from_secs(7_200);
        for id in ["sha256:used", "sha256:old"] {
            File::options().write(true).open(own.path(id)).unwrap().set_modified(long_ago).unwrap();
        }
        let unused = ["sha256:new", "sha256:old"].map(str::to_owned);
        own.clear(&runtime, &unused, KEPT_FOR).await;
        let left = own.all();
        let ids: Vec<&str> = left.iter().map(|(id, _)| id.as_str()).collect();
        assert_eq!(ids, ["sha256:new", "sha256:used"]);
        assert!(left.iter().all(|(_, since)| *since < KEPT_FOR), "what is used counts anew: {left:?}");
    }
}
