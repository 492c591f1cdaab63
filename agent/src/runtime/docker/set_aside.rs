//! Removes a volume, and keeps its content in another one. Docker cannot rename a volume, so the directory moves.
//!
//! # Guarantees
//! No data is copied. The content is in exactly one of the two volumes, and a repeat goes on from wherever it is. Once
//! it has moved, the old volume has no directory, so a container fails to start on it instead of starting empty. If the
//! content cannot move, or Docker refuses the removal, the volume stays as it was.

use proto::assignment::KeptVolume;
use proto::label;
use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::super::Identity;
use super::super::translate::inventory::is_plain;
use super::DockerRuntime;
use crate::runtime::RuntimeError;

impl DockerRuntime {
    pub(super) async fn set_aside(&self, identity: &Identity, name: &str, to: &KeptVolume) -> Result<(), RuntimeError> {
        let kept_as = &to.name;
        let conflict = |cause: String| RuntimeError::Conflict { what: format!("Docker volume `{name}`"), cause };
        let failed = |error: io::Error| conflict(format!("cannot move its directory to `{kept_as}`: {error}"));
        let Some(volume) = self.volume(name).await? else { return Ok(()) };
        // The files of any other are not in Docker's directory.
        if !is_plain(&volume) {
            return self.volume_gone(name).await;
        }
        let (dir, earlier) = (PathBuf::from(&volume.mountpoint), self.volume(kept_as).await?);
        if earlier.as_ref().is_some_and(|it| it.labels.get(label::PREVIOUS_OF).is_none_or(|of| of != name)) {
            return Err(conflict(format!("something else has created `{kept_as}`")));
        }
        let mut kept = earlier.map(|it| PathBuf::from(it.mountpoint));
        // An agent that does not see Docker's files must not take the directory for moved.
        dir.parent().map_or(Ok(()), |home| home.metadata().map(drop)).map_err(failed)?;
        let has_content = |dir: &Option<PathBuf>| dir.as_deref().map_or(Ok(false), has_files).map_err(failed);
        let has_moved = !dir.exists() || has_content(&kept)? && !has_files(&dir).map_err(failed)?;
        if dir.is_symlink() {
            return Err(conflict("its directory is a symbolic link, which could not be recovered".to_owned()));
        } else if !has_moved {
            if let Some(user) =
                self.listed(HashMap::from([("volume".to_owned(), vec![name.to_owned()])])).await?.first()
            {
                return Err(conflict(format!("container {:.12} mounts it", user.id)));
            }
            let target = self.idle_volume_dir(kept_as, Some(&labels(identity, name, to))).await?;
            self.add_holder(identity, kept_as).await?;
            if has_files(&target).map_err(failed)? {
                return Err(conflict(format!("`{kept_as}` has other data")));
            }
            if let Err(error) = move_directory(&dir, &target).await {
                if has_files(&target).is_ok_and(|has| !has) {
                    self.discard(identity, kept_as).await?;
                }
                return Err(failed(error));
            }
            kept = Some(target);
        }
        let removed = self.volume_gone(name).await;
        if let (Err(RuntimeError::Conflict { .. }), Some(kept)) = (&removed, kept)
            && !has_files(&dir).map_err(failed)?
        {
            fs::create_dir_all(&dir).map_err(failed)?;
            move_directory(&kept, &dir).await.map_err(failed)?;
            self.discard(identity, kept_as).await?;
        }
        removed
    }

    async fn discard(&self, identity: &Identity, name: &str) -> Result<(), RuntimeError> {
        self.remove_holder(identity.node, name).await?;
        self.volume_gone(name).await
    }
}

/// Without Docker Compose's labels, so that it does not count the volume as its own.
fn labels(identity: &Identity, of: &str, to: &KeptVolume) -> BTreeMap<String, String> {
    let cluster = identity.cluster.to_string();
    let all = [(label::CLUSTER, &*cluster), (label::PROJECT, &to.project), (label::PREVIOUS_OF, of)];
    all.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}

fn has_files(dir: &Path) -> io::Result<bool> {
    match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        entries => Ok(entries?.next().is_some()),
    }
}

/// `to` is an empty directory.
async fn move_directory(from: &Path, to: &Path) -> io::Result<()> {
    let (from, to) = (from.to_owned(), to.to_owned());
    let work = move || {
        fs::rename(&from, &to)?;
        [to.parent(), from.parent()].into_iter().flatten().try_for_each(|home| File::open(home)?.sync_all())
    };
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}
