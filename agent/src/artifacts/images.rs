//! Moves an image from this node's store into its engine, and from its engine into the store.

use proto::artifact::{ArtifactOrigin, ImageManifest, Manifest, belongs_to_others, is_shipped_name, local_name};
use shipping::chunks::{self, blocking};
use shipping::engine::Engine;
use shipping::load::write_archive;
use shipping::saved::SavedImage;
use std::time::Duration;

use super::quota::Quota;
use super::store::Store;

/// Leaves out the layers that the engine has from the project's earlier images. If that fails, it loads all of them.
pub(super) async fn load(engine: &Engine, store: &Store, manifest: &Manifest) -> Result<(), String> {
    let arch = engine.facts().await.map_err(|error| error.to_string())?.arch;
    let image = manifest.image_for(&arch).or(manifest.images.first()).ok_or("the node's image copy is invalid")?;
    let name = local_name(&store.project, &manifest.id);
    let load = async |known| {
        let (image, tag, store) = (image.clone(), name.clone(), store.clone());
        let loaded = engine.load(chunks::written(move |out| write_archive(&image, &tag, known, &store, out))).await;
        if loaded.is_err() {
            // The containerd store lists an image that it could not unpack.
            let _ = engine.untag(&name).await;
        }
        loaded
    };
    let known = known_layers(engine, store, image).await;
    if known > 0 && load(known).await.is_ok() {
        return Ok(());
    }
    let Err(error) = load(0).await else { return Ok(()) };
    // A layer that has rotted on disk is removed by this, and fetched again with the next try.
    let (store, manifest) = (store.clone(), manifest.clone());
    let checked = blocking(move || manifest.layers().into_iter().try_for_each(|layer| store.verify(layer))).await;
    Err(checked.err().map_or_else(|| format!("Docker cannot load the image: {error}"), |damage| damage.to_string()))
}

/// How many of the image's lowest layers the engine has, from an image that was loaded the same way.
async fn known_layers(engine: &Engine, store: &Store, image: &ImageManifest) -> usize {
    let shared = |other: &ImageManifest| other.layers.iter().zip(&image.layers).take_while(|(a, b)| a == b).count();
    let manifests = store.ids(Duration::ZERO).into_iter().filter_map(|id| store.manifest(&id));
    let mut others =
        Vec::from_iter(manifests.filter_map(|other| Some((other.images.iter().map(shared).max()?, other.id))));
    others.sort_unstable();
    while let Some((count, id)) = others.pop().filter(|(count, _)| *count > 0) {
        if engine.image(&local_name(&store.project, &id)).await.is_ok_and(|found| found.is_some()) {
            return count;
        }
    }
    0
}

/// Stores the image that a release has pinned by its id, or that a build has just named. `None` if there is none.
pub async fn import(
    engine: &Engine,
    store: &Store,
    reference: &str,
    name: &str,
    quota: &Quota,
) -> Result<Option<Manifest>, String> {
    let text = |error: &dyn std::fmt::Display| format!("cannot keep a copy of image `{name}`: {error}");
    if let Some(manifest) = store.whole(reference) {
        return Ok(Some(manifest));
    }
    let is_build = is_shipped_name(reference);
    let mut found = engine.image(reference).await.map_err(|e| text(&e))?;
    if found.is_none() && !is_build {
        found = engine.image(&local_name(&store.project, reference)).await.map_err(|e| text(&e))?;
    }
    let Some(found) = found.filter(|image| !belongs_to_others(&image.names, &store.project)) else { return Ok(None) };
    let saved = SavedImage::of(engine, &found.id, store.dir().map_err(|e| text(&e))?).await.map_err(|e| text(&e))?;
    let images = vec![saved.manifest.clone()];
    let manifest = match is_build {
        true => Manifest::of_images(name, ArtifactOrigin::Built, images),
        false => Manifest {
            id: reference.to_owned(),
            name: name.to_owned(),
            origin: ArtifactOrigin::Imported,
            images,
            inputs: None,
        },
    };
    manifest.check().map_err(|e| text(&e))?;
    if let Err(error) = copy_layers(saved, store, &manifest, quota).await {
        if is_build && error.kind() == std::io::ErrorKind::QuotaExceeded {
            let _ = engine.untag(reference).await;
        }
        return Err(text(&error));
    }
    if is_build {
        engine.tag(reference, &local_name(&store.project, &manifest.id)).await.map_err(|e| text(&e))?;
        engine.untag(reference).await.map_err(|e| text(&e))?;
    }
    Ok(Some(manifest))
}

async fn copy_layers(saved: SavedImage, store: &Store, manifest: &Manifest, quota: &Quota) -> std::io::Result<()> {
    for digest in store.wanted(manifest, quota) {
        let (saved, store, layer, quota) = (saved.clone(), store.clone(), digest.clone(), quota.clone());
        let (mut reader, mut writer) = std::io::pipe()?;
        let compress = blocking(move || saved.write_layer(&layer, &mut writer));
        match tokio::join!(compress, blocking(move || store.put_layer(&digest, &mut reader, &quota))) {
            (Err(error), _) if error.kind() != std::io::ErrorKind::BrokenPipe => return Err(error),
            (_, stored) => stored?,
        }
    }
    let (store, manifest) = (store.clone(), manifest.clone());
    blocking(move || store.put_manifest(&manifest)).await
}
