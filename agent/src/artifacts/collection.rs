//! Removes the artifacts that the servers have forgotten, from the store and from the engine.
//!
//! Without the servers' answer nothing is removed but what an interrupted upload has left.

use proto::artifact::{is_build_name, local_name};
use proto::v1;
use shipping::engine::Engine;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use super::store::{self, Store};

/// The artifacts to ask the servers about. Only those older than `grace` are: a new manifest is on disk before its record
/// is in State, and an upload that was cut may go on.
pub fn candidates(data_dir: &Path, grace: Duration) -> Vec<v1::ArtifactKey> {
    let keys = |store: Store| {
        let ids = store.ids(grace).into_iter();
        ids.map(move |id| v1::ArtifactKey { project: store.project.to_string(), id })
    };
    Store::all(data_dir).into_iter().flat_map(keys).collect()
}

pub async fn remove(data_dir: &Path, engine: &Engine, unused: &[v1::ArtifactKey], grace: Duration) {
    for store in Store::all(data_dir) {
        // One that was sent again since the question is new.
        let old = store.ids(grace);
        for key in unused.iter().filter(|key| key.project == store.project.as_str() && old.contains(&key.id)) {
            // The engine refuses while a container has the image. Then the next collection tries again.
            if engine.untag(&local_name(&store.project, &key.id)).await.is_ok()
                && store.remove_manifest(&key.id).is_ok()
            {
                tracing::info!(
                    project = key.project,
                    id = key.id,
                    "removed a stored image or upload that no release uses"
                );
            }
        }
        if let Err(error) = store.remove_unlisted(grace) {
            tracing::warn!(project = %store.project, %error, "cannot remove unused layers");
        }
    }
}

/// The images that were built on this node and never imported, because their ctl was stopped in between.
#[derive(Debug, Default)]
pub struct AbandonedBuilds(BTreeMap<String, Instant>);

impl AbandonedBuilds {
    /// Removes those that an earlier call has seen at least `grace` ago.
    pub async fn remove(&mut self, engine: &Engine, grace: Duration) {
        let Ok(names) = engine.image_names().await else { return };
        let mut earlier = std::mem::take(&mut self.0);
        for name in names.into_iter().filter(|name| is_build_name(name)) {
            let since = earlier.remove(&name).unwrap_or_else(Instant::now);
            if since.elapsed() < grace || engine.untag(&name).await.is_err() {
                self.0.insert(name, since);
            }
        }
    }
}

/// Removes all of them when the node is torn down.
pub async fn teardown(data_dir: &Path, engine: &Engine) {
    for store in Store::all(data_dir) {
        for id in store.ids(Duration::ZERO) {
            // Fails harmlessly if someone else's container uses the image.
            let _ = engine.untag(&local_name(&store.project, &id)).await;
        }
    }
    let _ = std::fs::remove_dir_all(store::root(data_dir));
}
