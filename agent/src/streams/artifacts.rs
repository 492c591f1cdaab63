//! Serves the streams by which layers arrive and leave, and by which images are pulled ahead of a release.

use futures_util::TryStreamExt;
use proto::artifact::Manifest;
use proto::convert::checked_manifest;
use proto::streams::{CHUNK_BYTES, Input, Output};
use proto::v1;
use shipping::chunks::{self, blocking};
use shipping::engine::Engine;
use tokio_util::io::ReaderStream;

use super::{Inputs, Outputs, StreamError, Streams, problem};
use crate::artifacts::images;
use crate::artifacts::quota::Quota;
use crate::artifacts::store::Store;
use crate::images::garbage_collection::OwnImages;

impl Streams {
    fn store(&self, project: &str) -> Result<Store, StreamError> {
        Ok(Store::of(&self.data_dir, &project.parse().map_err(|error| problem(format!("{error}")))?))
    }

    pub(super) fn engine(&self) -> Result<Engine, StreamError> {
        self.runtime.engine().ok_or_else(|| problem("this node's images are simulated"))
    }

    async fn quota(&self, store: &Store, limits: Option<v1::ArtifactRoom>) -> Result<Quota, StreamError> {
        let (quotas, store) = (self.quotas.clone(), store.clone());
        Ok(blocking(move || Ok(quotas.open(&store.project, limits, || store.bytes()))).await?)
    }

    /// Says which layers it lacks, and confirms each with `eof` once it is on disk.
    pub(super) async fn put_artifact(
        &self,
        put: v1::PutArtifactAction,
        inputs: &mut Inputs,
        outputs: &Outputs,
    ) -> Result<(), StreamError> {
        let store = self.store(&put.project)?;
        let manifest = checked_manifest(put.manifest).map_err(|error| problem(error.to_string()))?;
        let (reports_sizes, quota) = (put.room.is_some(), self.quota(&store, put.room).await?);
        let layers = store.wanted(&manifest, &quota);
        if !layers.is_empty() {
            let bytes = layers.iter().filter_map(|layer| put.sizes.get(layer)).fold(0, |sum, n| n.saturating_add(sum));
            shipping::layer::require_room(&std::fs::File::open(store.dir()?)?, bytes)?;
        }
        outputs.send(Output::Ready(v1::StreamReady { layers: layers.clone(), ..Default::default() })).await?;
        for digest in layers {
            let ((sender, mut reader), store, quota) = (chunks::reader(), store.clone(), quota.clone());
            let stored = async { Ok(blocking(move || store.put_layer(&digest, &mut reader, &quota)).await?) };
            let received = async {
                let sender = sender;
                while let Input::Data(data) = inputs.next().await? {
                    // If the writer has ended, its result tells why.
                    let _ = sender.send(data).await;
                }
                Ok::<(), StreamError>(())
            };
            tokio::try_join!(stored, received)?;
            outputs.send(Output::Eof(true)).await?;
        }
        let (store, manifest) = blocking(move || store.put_manifest(&manifest).map(|()| (store, manifest))).await?;
        if reports_sizes { send_sizes(store, manifest, outputs).await } else { Ok(()) }
    }

    pub(super) async fn read_layer(&self, read: v1::ReadLayerAction, outputs: &Outputs) -> Result<(), StreamError> {
        let store = self.store(&read.project)?;
        if read.verify {
            return Ok(blocking(move || store.verify(&read.digest)).await?);
        }
        let mut parts =
            ReaderStream::with_capacity(tokio::fs::File::from(store.compressed(&read.digest)?), CHUNK_BYTES);
        while let Some(data) = parts.try_next().await? {
            outputs.send(Output::Data(data)).await?;
        }
        Ok(())
    }

    pub(super) async fn import(&self, import: v1::ImportAction, outputs: &Outputs) -> Result<(), StreamError> {
        let (engine, store) = (self.engine()?, self.store(&import.project)?);
        let (reports_sizes, quota) = (import.room.is_some(), self.quota(&store, import.room).await?);
        let imported = images::import(&engine, &store, &import.reference, &import.name, &quota).await;
        let Some(manifest) = imported.map_err(problem)? else { return Ok(()) };
        outputs.send(Output::Manifest((&manifest).into())).await?;
        if reports_sizes { send_sizes(store, manifest, outputs).await } else { Ok(()) }
    }

    pub(super) async fn pull(&self, pull: v1::PullAction) -> Result<(), StreamError> {
        let before = self.runtime.images().await;
        self.runtime.pull(&pull.image, pull.platform.as_deref(), &pull.access.unwrap_or_default().into()).await?;
        if let Some(image) = self.runtime.image(&pull.image).await? {
            OwnImages::of(&self.data_dir).note_new(&image.id, before);
        }
        Ok(())
    }
}

async fn send_sizes(store: Store, manifest: Manifest, outputs: &Outputs) -> Result<(), StreamError> {
    let bytes = blocking(move || store.sizes(&manifest)).await?;
    outputs.send(Output::LayerSizes(v1::LayerSizes { bytes })).await
}
