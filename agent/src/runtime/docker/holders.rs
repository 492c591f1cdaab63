//! Keeps `docker volume prune` away from the volumes of stopped services.
//!
//! Docker prunes the volumes that no container mounts. Compose leaves its stopped containers in place, while a stopped
//! task has none. So each such volume gets a *holder*: a container of an empty image, which is never started.

use bollard::models::{ContainerCreateBody, HostConfig, Mount, MountType, MountVolumeOptions};
use bollard::query_parameters::{CreateContainerOptions, CreateImageOptions, InspectImageOptions, RemoveImageOptions};
use futures_util::TryStreamExt;
use proto::id::NodeId;
use proto::label;
use std::collections::{BTreeSet, HashMap};

use super::super::translate::{MUST_EXIST_OPTION, only_if_it_exists};
use super::super::{Identity, RuntimeError};
use super::DockerRuntime;
use super::failure::Object;

const HOLD: &str = "protect a volume from pruning";
const REPOSITORY: &str = "wherry-holder";
/// A tar archive without files.
const EMPTY_ARCHIVE: [u8; 1024] = [0; 1024];

fn holder_name(node: NodeId, volume: &str) -> String {
    format!("{REPOSITORY}-{volume}-{:.6}", node.to_string())
}

impl DockerRuntime {
    pub(super) async fn remove_holder(&self, node: NodeId, volume: &str) -> Result<(), RuntimeError> {
        self.remove_container(&holder_name(node, volume)).await
    }

    /// Gives one more volume a holder.
    pub(super) async fn add_holder(&self, identity: &Identity, volume: &str) -> Result<(), RuntimeError> {
        self.remove_holder(identity.node, volume).await?;
        self.create_holder(identity, &format!("{REPOSITORY}:{}", identity.node), volume).await
    }

    /// Creates and removes holders, so that exactly the volumes among `names` that exist have one.
    pub(super) async fn keep_holders(&self, identity: &Identity, names: &BTreeSet<String>) -> Result<(), RuntimeError> {
        let ours = format!("{}={}", label::HOLDER, identity.node);
        let mut holders = self.listed(HashMap::from([("label".to_owned(), vec![ours])])).await?;
        // A task's container has the labels of its image too.
        holders.retain(|holder| holder.label(label::TASK).is_empty());
        let mut missing = names.clone();
        for holder in &holders {
            if !holder.mounts.iter().flatten().any(|mount| missing.remove(&mount.name)) {
                self.remove_container(&holder.id).await?;
            }
        }
        let image = format!("{REPOSITORY}:{}", identity.node);
        if names.is_empty() && !holders.is_empty() {
            let image = &image;
            let remove = |docker: bollard::Docker| async move {
                docker.remove_image(image, None::<RemoveImageOptions>, None).await
            };
            self.call(HOLD, Object::Image(image), self.deadlines().remove, remove).await?;
        }
        let mut result = Ok(());
        for name in missing {
            if self.volume(&name).await?.is_some() {
                result = result.and(self.create_holder(identity, &image, &name).await);
            }
        }
        result
    }

    async fn create_holder(&self, identity: &Identity, image: &str, volume: &str) -> Result<(), RuntimeError> {
        let limit = self.deadlines().make;
        let inspect =
            |docker: bollard::Docker| async move { docker.inspect_image(image, None::<InspectImageOptions>).await };
        if self.call(HOLD, Object::Image(image), limit, inspect).await.is_err() {
            let (from_src, repo) = (Some("-".to_owned()), Some(image.to_owned()));
            let options = CreateImageOptions { from_src, repo, ..CreateImageOptions::default() };
            let import = |docker: bollard::Docker| async move {
                let archive = bollard::body_full(EMPTY_ARCHIVE.to_vec().into());
                docker.create_image(Some(options), Some(archive), None).try_collect::<Vec<_>>().await
            };
            self.call(HOLD, Object::Image(image), limit, import).await?;
        }
        let (no_copy, driver_config) = (Some(true), Some(only_if_it_exists()));
        let mount = Mount {
            typ: Some(MountType::VOLUME),
            source: Some(volume.to_owned()),
            target: Some("/held".to_owned()),
            read_only: Some(true),
            volume_options: Some(MountVolumeOptions { no_copy, driver_config, ..MountVolumeOptions::default() }),
            ..Mount::default()
        };
        let labels = [(label::CLUSTER, identity.cluster.to_string()), (label::HOLDER, identity.node.to_string())];
        let host = HostConfig { mounts: Some(vec![mount]), network_mode: Some("none".into()), ..HostConfig::default() };
        let body = ContainerCreateBody {
            image: Some(image.to_owned()),
            cmd: Some(vec!["never-started".to_owned()]),
            labels: Some(labels.map(|(key, value)| (key.to_owned(), value)).into()),
            host_config: Some(host),
            ..ContainerCreateBody::default()
        };
        let name = Some(holder_name(identity.node, volume));
        let options = CreateContainerOptions { name, ..CreateContainerOptions::default() };
        let create = |docker: bollard::Docker| async move { docker.create_container(Some(options), body).await };
        match self.call(HOLD, Object::Image(image), limit, create).await {
            // The volume has just been deleted, which the next inventory reports.
            Err(RuntimeError::Refused { cause, .. }) if cause.contains(MUST_EXIST_OPTION) => Ok(()),
            created => created.map(drop),
        }
    }
}
