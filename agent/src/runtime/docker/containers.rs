//! Creates, starts, stops, removes, lists and inspects containers.

use super::super::translate::seen::{self, Inspected, LabelError, Listed};
use super::super::translate::{self, Facts};
use super::super::{Container, ContainerState, CreateRequest, Created, Identity, RuntimeError};
use super::failure::Object;
use super::{DockerRuntime, gone_is_fine, plain};
use agent_postgres::settings::DIRECTORY;
use bollard::errors::Error;
use bollard::models::ContainerCreateBody;
use bollard::query_parameters::{
    CreateContainerOptions, InspectContainerOptions, KillContainerOptions, ListContainersOptions,
    RemoveContainerOptions, RenameContainerOptions, StartContainerOptions, WaitContainerOptions,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::label;
use proto::needs::Grants;
use proto::spec::{ContainerSpec, Logging};
use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(super) const CREATE: &str = "create a container";
pub(super) const STOP: &str = "stop a container";
pub(super) const REMOVE: &str = "remove a container";
const START: &str = "start a container";
const RENAME: &str = "rename a container";
const LIST: &str = "list containers";
pub(super) const INSPECT: &str = "inspect a container";
/// Concurrent inspect calls during a list.
const INSPECTIONS: usize = 8;
/// Polling interval for changes that Docker does not signal.
const POLL: Duration = Duration::from_millis(100);

/// Puts Docker's refusal of `translate::MUST_EXIST_OPTION` in an operator's words.
fn name_deleted_volume(request: &CreateRequest, error: RuntimeError) -> RuntimeError {
    let RuntimeError::Refused { cause, .. } = &error else { return error };
    let is_meant =
        |name: &&String| cause.contains(translate::MUST_EXIST_OPTION) && cause.contains(&format!(" {name}:"));
    let deleted = request.assignment.data_checks.iter().map(|check| &check.name).find(is_meant);
    deleted.map_or(error, |name| super::network::deleted_meanwhile(name))
}

impl DockerRuntime {
    pub(super) async fn create_container(&self, request: &CreateRequest) -> Result<Created, RuntimeError> {
        let facts = self.facts(request).await?;
        let body = translate::create_body(request, &facts)?;
        // The network may have been pruned while no container used it.
        if !request.assignment.container.isolation.no_network {
            self.network_ready(&request.identity, &request.network).await?;
        }
        let mut warnings = Vec::new();
        for wanted in translate::wanted_volumes(&request.assignment)? {
            warnings.extend(self.volume_ready(request, &wanted).await?);
        }
        for (path, name) in &request.volumes {
            self.slot_volume_ready(request, path, name).await?;
        }
        let made = Box::pin(self.make_bounded(request, facts, body)).await?;
        warnings.extend(made.warnings);
        self.shared.created.lock().insert(made.id.clone());
        Ok(Created { id: made.id, warnings })
    }

    /// Creates the container, with log rotation if neither the manifest nor Docker's configuration limits its logs.
    async fn make_bounded(
        &self,
        request: &CreateRequest,
        facts: Facts,
        body: ContainerCreateBody,
    ) -> Result<Created, RuntimeError> {
        let made = self.make(request, body).await?;
        if self.logs_without_end().is_some() || request.assignment.container.logging != Logging::default() {
            return Ok(made);
        }
        // Docker's log defaults show only on a created container, and changing them means recreating it.
        let without_end = seen::logs_without_end(&self.look_at(&made.id, self.deadlines().look).await?);
        self.learn_logs(Some(without_end));
        if !without_end {
            return Ok(made);
        }
        let bounds = translate::LOG_FILES.map(|(option, value)| format!("{option}={value}")).join(", ");
        tracing::info!(
            bounds,
            "Docker has no log size limit on this node, so Wherry sets one for services without a `logging` setting"
        );
        self.remove_container(&made.id).await?;
        self.make(request, translate::create_body(request, &Facts { logs_without_end: true, ..facts })?).await
    }

    async fn make(&self, request: &CreateRequest, mut body: ContainerCreateBody) -> Result<Created, RuntimeError> {
        let reference = &self.known_name(request).await?;
        body.image = Some(reference.clone());
        let platform = request.assignment.container.platform.clone().unwrap_or_default();
        let options = CreateContainerOptions { name: Some(request.name.clone()), platform };
        let limit = self.deadlines().make;
        let made = self
            .call(CREATE, Object::Image(reference), limit, |docker| async move {
                docker.create_container(Some(options), body).await
            })
            .await
            .map_err(|error| name_deleted_volume(request, error))?;
        Ok(Created { id: made.id, warnings: made.warnings })
    }

    async fn facts(&self, request: &CreateRequest) -> Result<Facts, RuntimeError> {
        let spec = &*request.assignment.container;
        let cpus = match (spec.limits.cpu_millis, self.shared.cpus.load(Ordering::Relaxed)) {
            (Some(_), 0) => self.engine_info().await?.cpus,
            (_, known) => known,
        };
        let image_entrypoint = match translate::needs_image_entrypoint(spec) {
            true => self.image_entrypoint(&self.known_name(request).await?).await?,
            false => None,
        };
        let features = self.features().await?;
        let logs_without_end = self.logs_without_end().unwrap_or(false);
        let engine_socket = self.socket_path().to_owned();
        Ok(Facts { cpus, image_entrypoint, features, engine_socket, logs_without_end })
    }

    async fn features(&self) -> Result<BTreeSet<String>, RuntimeError> {
        let version = self.client().await.map_err(|e| self.failed(CREATE, Object::Engine, e))?.client_version();
        let api_version = format!("{}.{}", version.major_version, version.minor_version);
        Ok(self.features_at(&api_version))
    }

    pub(super) async fn admits_container(&self, spec: &ContainerSpec, granted: &Grants) -> Result<(), RuntimeError> {
        // Volume drivers and options are checked later, at creation.
        let volumes = proto::needs::Volumes::new();
        let lack = proto::needs::lack(spec, &volumes, &self.features().await?, granted, &[self.socket_path()]);
        lack.map_or(Ok(()), |lack| Err(RuntimeError::Lacking { lack }))
    }

    pub(super) async fn start_container(&self, id: &str) -> Result<(), RuntimeError> {
        self.call(START, Object::Container(id), self.deadlines().make, |docker| async move {
            docker.start_container(id, None::<StartContainerOptions>).await.map(drop)
        })
        .await
    }

    /// Sends the stop signal, waits for `grace`, then sends SIGKILL. Docker's own stop call takes only whole seconds.
    pub(super) async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        let inspected = match self.look_at(id, self.deadlines().look).await {
            Err(RuntimeError::NotFound { .. }) => return Ok(()),
            other => other?,
        };
        if !has_process(&inspected) {
            return Ok(());
        }
        let signal = inspected.config.stop_signal.filter(|s| !s.is_empty()).unwrap_or_else(|| "SIGTERM".to_owned());
        self.signal(id, &signal).await?;
        if let Ok(ended) = tokio::time::timeout(grace, self.ended(id)).await {
            return ended;
        }
        self.signal(id, "SIGKILL").await?;
        self.ended(id).await
    }

    /// A container that is gone or stopped already is fine.
    async fn signal(&self, id: &str, signal: &str) -> Result<(), RuntimeError> {
        let options = KillContainerOptions { signal: signal.to_owned() };
        let sent = self
            .call(STOP, Object::Container(id), self.deadlines().make, |docker| async move {
                docker.kill_container(id, Some(options)).await
            })
            .await;
        match sent {
            Err(RuntimeError::Conflict { .. }) => Ok(()),
            other => gone_is_fine(other),
        }
    }

    /// Waits until the container has exited. The caller provides the timeout.
    async fn ended(&self, id: &str) -> Result<(), RuntimeError> {
        loop {
            let options = WaitContainerOptions { condition: "not-running".to_owned() };
            let docker = self.client().await.map_err(|e| self.failed(STOP, Object::Container(id), e))?;
            match docker.wait_container(id, Some(options)).next().await {
                Some(Ok(_) | Err(Error::DockerContainerWaitError { .. })) => return Ok(()),
                Some(Err(error)) => return gone_is_fine(Err(self.failed(STOP, Object::Container(id), error))),
                None => tokio::time::sleep(POLL).await,
            }
        }
    }

    pub(super) async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        let limit = self.deadlines().remove;
        let inspected = match self.look_at(id, self.deadlines().look).await {
            Err(RuntimeError::NotFound { .. }) => return Ok(()),
            other => other?,
        };
        let v = seen::may_clear_volumes(&inspected);
        self.shared.created.lock().remove(id);
        loop {
            let options = RemoveContainerOptions { v, force: false, link: false };
            let removed = self
                .call(REMOVE, Object::Container(id), limit, |docker| async move {
                    docker.remove_container(id, Some(options)).await
                })
                .await;
            match removed {
                // Another removal is in progress; poll until the container is gone.
                Err(RuntimeError::Conflict { cause, .. }) if cause.contains("already in progress") => {
                    tokio::time::sleep(POLL).await;
                }
                other => return gone_is_fine(other),
            }
        }
    }

    pub(super) async fn rename_container(&self, id: &str, name: &str) -> Result<(), RuntimeError> {
        let options = RenameContainerOptions { name: name.to_owned() };
        self.call(RENAME, Object::Container(id), self.deadlines().make, |docker| async move {
            docker.rename_container(id, options).await
        })
        .await
    }

    pub(super) async fn inspect_container(&self, id: &str) -> Result<Container, RuntimeError> {
        let inspected = self.look_at(id, self.deadlines().look).await?;
        let on_request = self.ended_on_request(&inspected, self.deadlines().look).await?;
        let seen = seen::container(&inspected)
            .map_err(|error| RuntimeError::Nonsense { call: INSPECT, cause: error.to_string() })?;
        let (drift, has_lost_settings) = (self.drift(&inspected), self.has_lost_settings(seen.task, &inspected));
        let container = Container { state: seen.state.ended(on_request), drift, has_lost_settings, ..seen };
        self.shared.last_seen.lock().insert(container.id.clone(), container.clone());
        Ok(container)
    }

    fn drift(&self, inspected: &Inspected) -> Option<&'static str> {
        seen::drift(inspected).filter(|_| !self.shared.created.lock().contains(&inspected.id))
    }

    fn has_lost_settings(&self, task: proto::id::TaskId, Inspected { id, state, mounts, .. }: &Inspected) -> bool {
        let Some(agent_dir) = self.shared.agent_dir.get() else { return false };
        let own = || crate::task_paths::database_settings(task);
        // The file may mount a directory of its own there.
        let is_ours =
            |mount: &seen::MountPoint| mount.destination == DIRECTORY && Path::new(&mount.source).ends_with(own());
        mounts.iter().any(is_ours)
            && super::process::has_other_directory(state.pid, id, DIRECTORY, &agent_dir.join(own()))
    }

    /// The container as it was last seen, if the kernel still has that process in it.
    fn still_running(&self, id: &str) -> Option<Container> {
        let known = self.shared.last_seen.lock().get(id).cloned()?;
        matches!(known.state, ContainerState::Running { pid, .. } if super::process::belongs_to(pid, id))
            .then_some(known)
    }

    /// Inspects a container, falling back to lenient parsing if bollard cannot decode the response.
    pub(super) async fn look_at(&self, id: &str, limit: Duration) -> Result<Inspected, RuntimeError> {
        let thing = Object::Container(id);
        let typed = self
            .call(INSPECT, thing, limit, |docker| async move {
                docker.inspect_container(id, None::<InspectContainerOptions>).await
            })
            .await;
        let mut inspected: Inspected = match typed {
            Ok(full) => full.into(),
            Err(RuntimeError::Nonsense { .. }) => {
                let path = format!("/containers/{}/json", plain::encode(id));
                self.call(INSPECT, thing, limit, |_| plain::get(self.socket_path(), &path)).await?
            }
            Err(other) => return Err(other),
        };
        // It quotes a command that could not be started.
        inspected.sealed_values().hide_in(&mut inspected.state.error);
        if inspected.state.status == "exited" {
            inspected.state.oom_killed |=
                self.shared.oom_kills.lock().have_hit(&inspected.id, &inspected.state.finished_at);
        }
        Ok(inspected)
    }

    pub(super) async fn list_containers(&self, identity: &Identity) -> Result<Vec<Container>, RuntimeError> {
        let mut ours = Vec::new();
        for listed in self.listed(HashMap::from([("label".to_owned(), our_labels(identity))])).await? {
            let none = HashMap::new();
            let name = listed.names.as_deref().unwrap_or_default().first().map_or("", String::as_str);
            let labels = listed.labels.as_ref().unwrap_or(&none);
            match seen::identify(&listed.id, name, labels, ContainerState::Transitional("not inspected yet".to_owned()))
            {
                Ok(container) => ours.push(container),
                Err(error @ LabelError::OtherVersion { .. }) => {
                    let cause = format!("container `{}`: {error}", listed.id);
                    return Err(RuntimeError::Nonsense { call: LIST, cause });
                }
                Err(error) => tracing::warn!(container = listed.id, %error, "ignoring a container with invalid labels"),
            }
        }
        let looks = ours.into_iter().map(|container| self.clone().completed(container));
        let seen: Vec<Option<Container>> = stream::iter(looks).buffer_unordered(INSPECTIONS).try_collect().await?;
        let mut seen: Vec<Container> = seen.into_iter().flatten().collect();
        seen.sort_by(|a, b| (a.task, &a.id).cmp(&(b.task, &b.id)));
        *self.shared.last_seen.lock() =
            seen.iter().map(|container| (container.id.clone(), container.clone())).collect();
        Ok(seen)
    }

    /// Lists the containers that match `filters`. The result has no timestamps or exit codes.
    pub(super) async fn listed(&self, filters: HashMap<String, Vec<String>>) -> Result<Vec<Listed>, RuntimeError> {
        let query = format!("all=1&filters={}", plain::encode(&serde_json::json!(filters).to_string()));
        let options = ListContainersOptions { all: true, filters: Some(filters), ..ListContainersOptions::default() };
        let limit = self.deadlines().look;
        let typed = self
            .call(LIST, Object::Engine, limit, |docker| async move { docker.list_containers(Some(options)).await })
            .await;
        match typed {
            Ok(full) => Ok(full.into_iter().map(Listed::from).collect()),
            Err(RuntimeError::Nonsense { .. }) => {
                let path = format!("/containers/json?{query}");
                self.call(LIST, Object::Engine, limit, |_| plain::get(self.socket_path(), &path)).await
            }
            Err(other) => Err(other),
        }
    }

    /// Fills in a listed container's state. `None` if it has vanished; `ContainerState::Transitional` if the inspect fails.
    async fn completed(self, mut container: Container) -> Result<Option<Container>, RuntimeError> {
        match self.look_at(&container.id, self.deadlines().look_within_list).await {
            Ok(inspected) => {
                (container.volumes, container.drift) = (seen::volumes(&inspected), self.drift(&inspected));
                container.has_lost_settings = self.has_lost_settings(container.task, &inspected);
                container.state = match self.ended_on_request(&inspected, self.deadlines().look_within_list).await {
                    Ok(on_request) => seen::state(&inspected.state).ended(on_request),
                    Err(gone @ RuntimeError::Unreachable { .. }) => return Err(gone),
                    Err(error) => ContainerState::Transitional(error.to_string()),
                }
            }
            Err(RuntimeError::NotFound { .. }) => return Ok(None),
            Err(gone @ RuntimeError::Unreachable { .. }) => return Err(gone),
            // Docker answers no inspect for as long as files are copied to or from the container.
            Err(RuntimeError::Deadline { .. }) if let Some(known) = self.still_running(&container.id) => {
                (container.state, container.volumes) = (known.state, known.volumes);
            }
            Err(error) => container.state = ContainerState::Transitional(error.to_string()),
        }
        Ok(Some(container))
    }
}

/// The label filter that selects this cluster's containers on this node.
pub(super) fn our_labels(identity: &Identity) -> Vec<String> {
    vec![format!("{}={}", label::CLUSTER, identity.cluster), format!("{}={}", label::NODE, identity.node)]
}

/// Unknown states count as running, so that a stop is never skipped by mistake.
pub(super) fn has_process(inspected: &Inspected) -> bool {
    !matches!(inspected.state.status.as_str(), "created" | "exited" | "dead" | "removing")
}
