//! Lists the named volumes, and finds a volume's directory on the host, for copying it.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;

use bollard::models::VolumeCreateRequest;
use bollard::query_parameters::ListVolumesOptions;
use proto::id::ClusterId;
use proto::label::{self, LabelsByName};

use super::DockerRuntime;
use super::failure::Object;
use crate::runtime::RuntimeError;
use crate::runtime::translate::seen::is_anonymous_volume;

const OPEN: &str = "open a volume";

impl DockerRuntime {
    pub(super) async fn volumes_of(&self, cluster: ClusterId) -> Result<LabelsByName, RuntimeError> {
        let list = |docker: bollard::Docker| async move { docker.list_volumes(None::<ListVolumesOptions>).await };
        let found = self.call("list volumes", Object::Engine, self.deadlines().make, list).await?.volumes;
        let cluster = cluster.to_string();
        let named = found.into_iter().flatten().filter(|volume| !is_anonymous_volume(&volume.name)).map(|volume| {
            let is_ours = volume.labels.get(label::CLUSTER) == Some(&cluster);
            (volume.name, if is_ours { volume.labels.into_iter().collect() } else { BTreeMap::new() })
        });
        Ok(named.collect())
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
        if volume.driver != "local" || !volume.options.is_empty() {
            let cause = format!("`{name}` has a driver or driver options; copy it with the tools of its storage");
            return Err(RuntimeError::Refused { call: OPEN, cause });
        }
        let states = ["running", "paused", "restarting"].map(str::to_owned).to_vec();
        let filters = HashMap::from([("volume".to_owned(), vec![name.to_owned()]), ("status".to_owned(), states)]);
        match self.listed(filters).await?.first() {
            None => Ok(volume.mountpoint.into()),
            Some(user) => Err(RuntimeError::Conflict {
                what: format!("volume `{name}`"),
                cause: format!("container {:.12} runs with it; stop that first", user.id),
            }),
        }
    }
}
