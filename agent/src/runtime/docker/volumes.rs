//! Lists the named volumes, and finds a volume's directory on the host, for copying it.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use bollard::models::VolumeCreateRequest;
use bollard::query_parameters::ListVolumesOptions;
use proto::id::ClusterId;
use proto::label::{self, LabelsByName};

use super::super::Identity;
use super::super::translate::inventory::is_plain;
use super::DockerRuntime;
use super::failure::Object;
use crate::runtime::RuntimeError;
use crate::runtime::access::VolumeUser;
use bollard::models::Volume;
use proto::inventory::is_generated_name;
use proto::revision::Wall;

const OPEN: &str = "open a volume";

impl DockerRuntime {
    pub(super) async fn all_volumes(&self) -> Result<Vec<Volume>, RuntimeError> {
        let list = |docker: bollard::Docker| async move { docker.list_volumes(None::<ListVolumesOptions>).await };
        Ok(self.call("list volumes", Object::Engine, self.deadlines().make, list).await?.volumes.unwrap_or_default())
    }

    /// `None` if it does not exist.
    pub(super) async fn volume(&self, name: &str) -> Result<Option<Volume>, RuntimeError> {
        let inspect = |docker: bollard::Docker| async move { docker.inspect_volume(name).await };
        match self.call("inspect a volume", Object::Volume(name), self.deadlines().look, inspect).await {
            Err(RuntimeError::NotFound { .. }) => Ok(None),
            other => other.map(Some),
        }
    }

    /// Removes the volumes into which archives were unpacked before `before`, whose names end with that time; and the
    /// directories `_data.wherry-N` that earlier releases used for the same.
    pub(super) async fn clear_incoming(&self, identity: &Identity, before: Wall) -> Result<(), RuntimeError> {
        let (node, mut homes) = (identity.node.to_string(), Vec::new());
        for volume in self.all_volumes().await?.iter().filter(|volume| is_plain(volume) && !volume.labels.is_empty()) {
            let begun = volume.name.rsplit('-').next().and_then(|ms| ms.parse().ok()).map(Wall);
            if volume.labels.get(label::INCOMING) == Some(&node) && begun.is_some_and(|begun| begun < before) {
                self.volume_gone(&volume.name).await?;
            } else {
                homes.extend(Path::new(&volume.mountpoint).parent().map(PathBuf::from));
            }
        }
        let clear = move || {
            let entries = homes.into_iter().filter_map(|home| std::fs::read_dir(home).ok()).flatten().flatten();
            for entry in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("_data.wherry-")) {
                if let Err(error) = agent_mirror::remove_tree(&entry.path()) {
                    tracing::warn!(%error, path = %entry.path().display(), "cannot remove an unfinished copy \
                        of a volume, so it still takes up disk space");
                }
            }
        };
        let _ = tokio::task::spawn_blocking(clear).await;
        Ok(())
    }

    pub(super) async fn volumes_of(&self, cluster: ClusterId) -> Result<LabelsByName, RuntimeError> {
        let (found, cluster) = (self.all_volumes().await?, cluster.to_string());
        let named = found.into_iter().filter(|volume| !is_generated_name(&volume.name)).map(|volume| {
            let is_ours = volume.labels.get(label::CLUSTER) == Some(&cluster);
            (volume.name, if is_ours { volume.labels.into_iter().collect() } else { BTreeMap::new() })
        });
        Ok(named.collect())
    }

    pub(super) async fn users_of(&self, volumes: &[(String, PathBuf)]) -> Result<Vec<VolumeUser>, RuntimeError> {
        let mut users = Vec::new();
        // The list lags behind a container that is starting, so the state comes from an inspect.
        for listed in self.listed(HashMap::new()).await? {
            let mut mounts = listed.mounts.unwrap_or_default();
            mounts.retain(|mount| {
                volumes.iter().any(|(name, dir)| mount.name == *name || Path::new(&mount.source).starts_with(dir))
            });
            let Some(can_write) = mounts.iter().map(|mount| mount.writable).max() else { continue };
            let state = match self.look_at(&listed.id, self.deadlines().look).await {
                Err(RuntimeError::NotFound { .. }) => continue,
                other => other?.state,
            };
            if state.status != "created" {
                let pid = Some(state.pid).filter(|pid| *pid > 0);
                users.push(VolumeUser { id: listed.id, pid, started_at: state.started_at, can_write });
            }
        }
        Ok(users)
    }

    pub(super) async fn idle_volume_dir(
        &self,
        name: &str,
        create: Option<&BTreeMap<String, String>>,
    ) -> Result<PathBuf, RuntimeError> {
        let open = |docker: bollard::Docker| async move {
            let Some(labels) = create.map(|labels| labels.clone().into_iter().collect()) else {
                return docker.inspect_volume(name).await;
            };
            docker
                .create_volume(VolumeCreateRequest {
                    name: Some(name.to_owned()),
                    labels: Some(labels),
                    ..Default::default()
                })
                .await
        };
        let volume = self.call(OPEN, Object::Volume(name), self.deadlines().make, open).await?;
        if !is_plain(&volume) {
            let cause = format!(
                "Docker volume `{name}` has a driver or driver options, so Wherry cannot copy its data; use \
                    the tools of its storage system"
            );
            return Err(RuntimeError::Precondition { cause });
        }
        let states = ["running", "paused", "restarting"].map(str::to_owned).to_vec();
        let filters = HashMap::from([("volume".to_owned(), vec![name.to_owned()]), ("status".to_owned(), states)]);
        match self.listed(filters).await?.first() {
            None => Ok(volume.mountpoint.into()),
            Some(user) => Err(RuntimeError::Conflict {
                what: format!("Docker volume `{name}`"),
                cause: format!("container {:.12} is using the volume; stop that container first", user.id),
            }),
        }
    }
}
