//! Retires the containers of a Docker Compose project for a take-over, and restores them.
//!
//! The name changes first when retiring and last when restoring, because it records the restart policy. Either can
//! therefore be repeated after an interruption.

use bollard::models::{ContainerInspectResponse, ContainerUpdateBody, HealthStatusEnum, RestartPolicy};
use bollard::query_parameters::InspectContainerOptions;
use futures_util::future::try_join_all;
use proto::limits::STOP_GRACE_DEFAULT_MS;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::super::translate::compose::{self, Original};
use super::super::translate::neighbours;
use super::super::translate::seen::Listed;
use super::super::{ContainerRuntime, RuntimeError};
use super::DockerRuntime;
use super::failure::Object;

const CHANGE: &str = "change a container created by Docker Compose";
/// The longest that a container waits for one that it depends on to be healthy.
const HEALTHY_WITHIN: Duration = Duration::from_secs(60);
const HEALTH_POLL: Duration = Duration::from_millis(200);

impl DockerRuntime {
    pub(super) async fn neighbours(&self, project: &str) -> Result<proto::v1::Neighbours, RuntimeError> {
        Ok(neighbours::of(project, &self.listed(HashMap::new()).await?))
    }

    pub(super) async fn retire(
        &self,
        project: &str,
        depends_on: &BTreeMap<String, Vec<String>>,
    ) -> Result<(), RuntimeError> {
        let all = self.compose_containers(project).await?;
        let mut grace_ms = BTreeMap::new();
        for listed in &all {
            let inspected = self.inspect_fully(&listed.id).await?;
            if Original::of(listed.name()).is_none() {
                let restart = inspected.host_config.and_then(|host| host.restart_policy).unwrap_or_default();
                let original = Original {
                    name: listed.name().to_owned(),
                    policy: restart.name.map(|name| name.to_string()).unwrap_or_default(),
                    retries: restart.maximum_retry_count.unwrap_or_default(),
                    was_running: listed.is_running(),
                };
                self.rename_container(&listed.id, &original.retired_name()).await?;
            }
            self.set_restart_policy(&listed.id, "no", 0).await?;
            let seconds = inspected.config.and_then(|config| u64::try_from(config.stop_timeout?).ok());
            grace_ms.insert(&listed.id, seconds.map_or(STOP_GRACE_DEFAULT_MS, |seconds| seconds * 1_000));
        }
        for group in compose::start_order(&all, depends_on).into_iter().rev() {
            try_join_all(group.iter().map(|listed| self.stop(&listed.id, grace_ms[&listed.id]))).await?;
        }
        Ok(())
    }

    /// A container that cannot be restored does not keep the others from it.
    pub(super) async fn restore(&self, project: &str) -> Result<(), RuntimeError> {
        let all = self.compose_containers(project).await?;
        let mut result = Ok(());
        for group in compose::start_order(&all, &BTreeMap::new()) {
            let mut awaited = Vec::new();
            for (listed, original) in group.into_iter().filter_map(|one| Some((one, Original::of(one.name())?))) {
                result = result.and(self.restore_one(&listed.id, &original).await);
                awaited.extend((original.was_running && compose::is_awaited(listed, &all)).then_some(&listed.id));
            }
            for id in awaited {
                let _ = tokio::time::timeout(HEALTHY_WITHIN, self.until_started(id)).await;
            }
        }
        result
    }

    async fn restore_one(&self, id: &str, original: &Original) -> Result<(), RuntimeError> {
        self.set_restart_policy(id, &original.policy, original.retries).await?;
        if original.was_running {
            self.start_container(id).await?;
        }
        self.rename_container(id, &original.name).await
    }

    async fn until_started(&self, id: &str) {
        let status = |inspected: ContainerInspectResponse| inspected.state?.health?.status;
        while self.inspect_fully(id).await.ok().and_then(status) == Some(HealthStatusEnum::STARTING) {
            tokio::time::sleep(HEALTH_POLL).await;
        }
    }

    async fn compose_containers(&self, project: &str) -> Result<Vec<Listed>, RuntimeError> {
        let filters = HashMap::from([("label".to_owned(), vec![format!("{}={project}", compose::PROJECT)])]);
        Ok(self.listed(filters).await?.into_iter().filter(|listed| compose::container(listed).is_some()).collect())
    }

    pub(super) async fn inspect_fully(&self, id: &str) -> Result<ContainerInspectResponse, RuntimeError> {
        let inspect = |docker: bollard::Docker| async move {
            docker.inspect_container(id, None::<InspectContainerOptions>).await
        };
        self.call(CHANGE, Object::Container(id), self.deadlines().look, inspect).await
    }

    async fn set_restart_policy(&self, id: &str, name: &str, retries: i64) -> Result<(), RuntimeError> {
        let name = name.parse().map_err(|cause| RuntimeError::Refused { call: CHANGE, cause })?;
        let restart_policy = Some(RestartPolicy { name: Some(name), maximum_retry_count: Some(retries) });
        let body = ContainerUpdateBody { restart_policy, ..ContainerUpdateBody::default() };
        let update = |docker: bollard::Docker| async move { docker.update_container(id, body).await };
        self.call(CHANGE, Object::Container(id), self.deadlines().make, update).await
    }
}
