//! The images and directories that this node keeps for projects, and how tasks get them.
//!
//! `store` has the files, and `quota` limits them. `images` moves them into and out of the engine, `uploads` unpacks
//! directories for tasks and volumes, and `collection` removes what no release uses. Layers arrive and leave through
//! `streams/artifacts`.

pub mod collection;
pub mod images;
pub mod quota;
pub mod store;
mod uploads;

use proto::artifact::Manifest;
use proto::id::ProjectName;
use proto::sync::WeakMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::files::BlobSource;
use crate::runtime::ContainerRuntime;
use store::Store;

/// Gets tasks the artifacts that they use.
#[derive(Debug, Clone)]
pub struct Artifacts {
    data_dir: PathBuf,
    runtime: Arc<dyn ContainerRuntime>,
    source: Arc<dyn BlobSource>,
    /// So that replicas which start together load an image, or fill a volume, once.
    locks: Arc<WeakMap<String, tokio::sync::Mutex<()>>>,
}

impl Artifacts {
    pub fn new(data_dir: &Path, runtime: Arc<dyn ContainerRuntime>, source: Arc<dyn BlobSource>) -> Artifacts {
        Artifacts { data_dir: data_dir.to_owned(), runtime, source, locks: Arc::default() }
    }

    async fn lock(&self, subject: &str) -> tokio::sync::OwnedMutexGuard<()> {
        self.locks.get_or_create(subject.to_owned(), Default::default).lock_owned().await
    }

    /// An artifact with all its layers on this node. It needs no server if it has been here before.
    async fn fetched(&self, project: &ProjectName, id: &str) -> Result<(Store, Manifest), String> {
        let store = Store::of(&self.data_dir, project);
        if store.whole(id).is_none() {
            self.source.fetch_artifact(project, id).await?;
        }
        let manifest = store.whole(id).ok_or("the download is incomplete")?;
        Ok((store, manifest))
    }

    /// Loads a shipped image into the engine, as `artifact::local_name`.
    pub async fn load_image(&self, project: &ProjectName, id: &str) -> Result<(), String> {
        let engine = self.runtime.engine().ok_or("no node has a copy")?;
        let name = proto::artifact::local_name(project, id);
        let _lock = self.lock(&name).await;
        if engine.image(&name).await.is_ok_and(|image| image.is_some()) {
            return Ok(());
        }
        let (store, manifest) = self.fetched(project, id).await?;
        images::load(&engine, &store, &manifest).await
    }
}
