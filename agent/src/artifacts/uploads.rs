//! Unpacks uploads: a copy for each task that mounts one, and the first content of a new volume.
//!
//! # Guarantees
//! A task never sees half a copy. A volume that exists is never written to, unless this agent has created it to fill it
//! and was stopped before it could; a marker file says so.

use proto::assignment::Assignment;
use proto::id::ProjectName;
use proto::label;
use proto::spec::{MountSource, Upload};
use rustix::fs::{CWD, RenameFlags, renameat_with, syncfs};
use shipping::chunks::blocking;
use shipping::load::Layers;
use shipping::{layer, times, tree};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use super::Artifacts;
use crate::runtime::access::ContainerAccess;
use crate::runtime::{Identity, translate};

type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Artifacts {
    /// Unpacks what is missing of a task's uploads below `dir`. Returns the host's path for each path in the container.
    pub async fn place_uploads(
        &self,
        assignment: &Assignment,
        dir: &Path,
    ) -> Result<BTreeMap<String, PathBuf>, String> {
        let mut placed = BTreeMap::new();
        for (index, mount) in assignment.container.mounts.iter().enumerate() {
            let MountSource::Upload(upload) = &mount.source else { continue };
            let path = dir.join(format!("upload-{index}"));
            if !path.exists() {
                let unpacked = self.unpack(&assignment.service.project, upload, dir).await;
                let renamed = unpacked.and_then(|(_scratch, content)| Ok(fs::rename(content, &path)?));
                renamed.map_err(|why| format!("`{}` {}: {why}", upload.name, proto::compat::causes::NOT_SHIPPED))?;
            }
            placed.insert(mount.target.clone(), path);
        }
        Ok(placed)
    }

    /// Unpacks into a new directory within `parent`, and syncs. Returns that directory, and the content in it.
    async fn unpack(
        &self,
        project: &ProjectName,
        upload: &Upload,
        parent: &Path,
    ) -> Result<(tempfile::TempDir, PathBuf), Failure> {
        let (sealed, store) = match upload.blob() {
            Some(digest) => (self.source.fetch(&digest).await?, None),
            None => (Vec::new(), Some(self.fetched(project, &upload.digest).await?.0)),
        };
        let (parent, Upload { digest, times, .. }) = (parent.to_owned(), upload.clone());
        let unpack = move || {
            let scratch = tempfile::tempdir_in(parent)?;
            let content = match &store {
                Some(store) => {
                    store.verify(&digest).and_then(|()| tree::unpack(&mut store.open(&digest)?, scratch.path()))
                }
                None => tree::unpack(&mut layer::decompressed(&sealed[..])?, scratch.path()),
            }?;
            times::set(&content, &times)?;
            sync(&content, scratch.path()).map(|()| (scratch, content))
        };
        Ok(blocking(unpack).await?)
    }

    /// Creates the task's volumes that have a seed and do not exist yet.
    pub async fn fill_volumes(&self, identity: &Identity, assignment: &Assignment) -> Result<(), String> {
        let Some(access) = self.runtime.access() else { return Ok(()) };
        for wanted in translate::wanted_volumes(assignment).map_err(|error| error.to_string())? {
            let Some(seed) = assignment.volumes.get(&wanted.key).and_then(|volume| volume.seed.as_ref()) else {
                continue;
            };
            let labels = translate::volume_body(identity, assignment, &wanted).labels.into_iter().flatten().collect();
            let must_exist = translate::must_exist(assignment, &wanted.name);
            let volume =
                NewVolume { name: &wanted.name, must_exist, labels, project: &assignment.service.project, seed };
            let filled = self.fill(access, identity, volume).await;
            filled.map_err(|why| {
                format!("Docker volume `{}` cannot be filled from `{}`: {why}", wanted.name, seed.name)
            })?;
        }
        Ok(())
    }

    async fn fill(
        &self,
        access: &dyn ContainerAccess,
        identity: &Identity,
        volume: NewVolume<'_>,
    ) -> Result<(), Failure> {
        let _lock = self.lock(volume.name).await;
        let markers = self.data_dir.join("filling");
        let marker = markers.join(volume.name);
        let is_unfinished = |dir: &Path| marker.exists() && is_empty(dir);
        if !volume.must_exist && !self.runtime.has_volume(volume.name).await?
            || access.plain_volume_dir(volume.name).await?.is_some_and(|dir| is_unfinished(&dir))
        {
            // A volume of its own is on the same file system, and is removed at the agent's next start at the latest.
            let incoming = format!("{}.incoming-{}", volume.name, proto::peer::now_ms());
            let labels = [(label::INCOMING.to_owned(), identity.node.to_string())].into();
            let scratch = access.volume_dir(&incoming, Some(&labels)).await?;
            let filled = self.fill_from(&scratch, access, &volume, &marker).await;
            let _ = self.runtime.remove_volume(&incoming).await;
            filled?;
        }
        match fs::remove_file(&marker) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => Ok(removed.and_then(|()| File::open(&markers)?.sync_all())?),
        }
    }

    async fn fill_from(
        &self,
        scratch: &Path,
        access: &dyn ContainerAccess,
        volume: &NewVolume<'_>,
        marker: &Path,
    ) -> Result<(), Failure> {
        let (_unpacked, content) = self
            .unpack(volume.project, volume.seed, scratch)
            .await
            .map_err(|why| format!("the upload {}: {why}", proto::compat::causes::NOT_SHIPPED))?;
        if !content.is_dir() {
            return Err("that path is not a directory, and only a directory can be copied into a volume".into());
        }
        let markers = marker.parent().unwrap_or(marker);
        fs::DirBuilder::new().recursive(true).mode(0o700).create(markers)?;
        File::create(marker).and_then(|_| File::open(markers)?.sync_all())?;
        let dir = access.volume_dir(volume.name, Some(&volume.labels)).await?;
        // Somebody else may have created it in the meantime.
        if is_empty(&dir) {
            renameat_with(CWD, &content, CWD, &dir, RenameFlags::EXCHANGE)?;
            File::open(dir.parent().unwrap_or(&dir))?.sync_all()?;
        }
        Ok(())
    }
}

struct NewVolume<'a> {
    name: &'a str,
    /// The node has had it, so the seed must not take the place of its data.
    must_exist: bool,
    labels: BTreeMap<String, String>,
    project: &'a ProjectName,
    seed: &'a Upload,
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none())
}

/// Syncs a few files one by one, because syncing the whole file system waits for everything that the host has written.
fn sync(content: &Path, on: &Path) -> io::Result<()> {
    const FEW: usize = 64;
    let (mut paths, mut next) = (vec![content.to_owned()], 0);
    while let Some(path) = paths.get(next).filter(|_| paths.len() <= FEW).cloned() {
        let entries = if path.is_dir() { Vec::from_iter(fs::read_dir(path)?.take(FEW + 1)) } else { Vec::new() };
        paths.extend(entries.into_iter().flatten().map(|entry| entry.path()).filter(|path| !path.is_symlink()));
        next += 1;
    }
    if paths.len() > FEW || next < paths.len() {
        return Ok(syncfs(File::open(on)?)?);
    }
    paths.iter().try_for_each(|path| File::open(path)?.sync_all())
}
