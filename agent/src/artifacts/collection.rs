//! Removes the artifacts that the servers have forgotten, from the store and from the engine.
//!
//! Without the servers' answer nothing is removed but what an interrupted upload has left.

use proto::artifact::local_name;
use proto::v1;
use shipping::engine::Engine;
use std::path::Path;
use std::time::Duration;

use super::store::{self, Store};

/// A new manifest is on disk before its record is in State, and an upload that was cut may go on.
const GRACE: Duration = Duration::from_secs(3_600);

/// The artifacts to ask the servers about.
pub fn candidates(data_dir: &Path) -> Vec<v1::ArtifactKey> {
    let keys = |store: Store| {
        let ids = store.ids(GRACE).into_iter();
        ids.map(move |id| v1::ArtifactKey { project: store.project.to_string(), id })
    };
    Store::all(data_dir).into_iter().flat_map(keys).collect()
}

pub async fn remove(data_dir: &Path, engine: &Engine, unused: &[v1::ArtifactKey]) {
    for store in Store::all(data_dir) {
        // One that was sent again since the question is new.
        let old = store.ids(GRACE);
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
        if let Err(error) = store.remove_unlisted(GRACE) {
            tracing::warn!(project = %store.project, %error, "cannot remove unused layers");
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
