//! Executes one step against Docker and returns its outcome and the container's resulting state.
//!
//! Makes no decisions. Each step runs in its own Tokio task, so a stuck container blocks no other.

use crate::engine::data;
use crate::runtime::Scope;
use proto::assignment::{Assignment, NodeNetwork};
use proto::compat::causes::{DATA_BLOCKED, NO_MOUNT_SOURCE};
use proto::id::TaskId;
use proto::label::{AWAITS_ATTACH, volume_name};
use proto::spec::{MountSource, PullPolicy};
use std::path::Path;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

use super::image_source::{ImageLimit, ImageRequest, ImageSource};
use super::start_limit::{StartLimit, has_idle_processor};
use super::step_failure::step_failure;
use crate::artifacts::Artifacts;
use crate::copies::UnfinishedInstalls;
use crate::dataplane::gate::NetworkGate;
use crate::engine::health::ImageCheck;
use crate::engine::observed::VolumesByPath;
use crate::engine::volumes::left_behind;
use crate::engine::{Container, Outcome, Step, StepFailure};
use crate::export::LogSpool;
use crate::files::{Files, TaskFiles};
use crate::history::NodeHistory;
use crate::hooks;
use crate::images::garbage_collection::OwnImages;
use crate::replication::start::{Starts, clean_up, clean_up_orphan};
use crate::runtime::{ContainerRuntime, CreateRequest, Created, Identity, ImageInfo, RuntimeError};

/// The result of inspecting a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContainerLook {
    Container(Box<Container>),
    Gone(String),
    /// The container was not inspected, or the inspect failed.
    Unknown,
}

#[derive(Debug, Clone)]
pub struct StepRunner {
    runtime: Arc<dyn ContainerRuntime>,
    files: Arc<Files>,
    images: ImageSource,
    artifacts: Artifacts,
    installs: UnfinishedInstalls,
    databases: Starts,
    creates: Arc<StartLimit>,
    gate: NetworkGate,
    history: NodeHistory,
    log_spool: LogSpool,
}

/// The task and node that a step acts on.
#[derive(Debug, Clone)]
pub struct StepContext {
    pub identity: Identity,
    pub network: NodeNetwork,
    pub assignment: Assignment,
    /// Set if the task may run only under a lease.
    pub fence: Option<agent_dataplane::fence::Fence>,
    /// Aborts work that is safe to abandon, such as a pull.
    pub cancel: CancellationToken,
    /// For `network_mode: service:NAME`, the running container of that service.
    pub network_container: Option<String>,
    /// The task's process, if it stops to make way for its successor.
    pub replaced_pid: Option<i64>,
    /// The volumes of the container that the task has now.
    pub mounted: VolumesByPath,
}

/// How a step ended early.
enum StepError {
    Cancelled,
    Failed(StepFailure),
}

impl From<RuntimeError> for StepError {
    fn from(error: RuntimeError) -> StepError {
        StepError::Failed(step_failure(&error))
    }
}

impl StepRunner {
    pub fn new(
        runtime: Arc<dyn ContainerRuntime>,
        files: Arc<Files>,
        data_dir: &Path,
        gate: NetworkGate,
        history: NodeHistory,
        log_spool: LogSpool,
        image_limit: ImageLimit,
    ) -> StepRunner {
        let creates = Arc::new(StartLimit::new(has_idle_processor));
        let artifacts = Artifacts::new(data_dir, runtime.clone(), files.source().clone());
        let own = OwnImages::of(data_dir);
        let images = ImageSource::new(runtime.clone(), files.source().clone(), artifacts.clone(), own, image_limit);
        StepRunner {
            databases: Starts { runtime: runtime.clone(), files: files.clone(), data_dir: data_dir.to_owned() },
            runtime,
            files,
            images,
            artifacts,
            installs: UnfinishedInstalls::of(data_dir),
            gate,
            history,
            log_spool,
            creates,
        }
    }

    pub async fn perform(&self, step: &Step, context: &StepContext) -> (Outcome, ContainerLook) {
        let ended = match step {
            Step::Fetch => self.fetch(context).await,
            Step::Prepare { names, fetched, volumes } => self.prepare(names, *fetched, volumes, context).await,
            Step::Start { container } => self.start(container, context).await,
            Step::PostStart { container } => self.post_start(container, context).await,
            Step::Stop { container, grace_ms } => {
                if let Some(pid) = context.replaced_pid {
                    self.gate.before_replacement(&context.assignment, pid).await;
                }
                let before = &context.assignment.container.hooks.pre_stop;
                let left_ms = hooks::pre_stop(&*self.runtime, container, before, *grace_ms).await;
                self.stop(container, left_ms).await
            }
            Step::Remove { container } => {
                self.history.save_log(&*self.runtime, container, &context.assignment).await;
                Box::pin(clean_up(&*self.runtime, &self.databases.data_dir, &context.assignment)).await;
                self.remove(container).await
            }
            Step::ReadImage => self.read_image(context).await,
            Step::Rename { container, name } => self.rename(container, name).await,
        };
        match ended {
            Ok(ended) => ended,
            Err(StepError::Cancelled) => (Outcome::Cancelled, ContainerLook::Unknown),
            Err(StepError::Failed(failure)) => (Outcome::Failed(failure), self.after_failure(step).await),
        }
    }

    /// Stops or removes a container outside a task's normal steps. Returns whether that succeeded.
    pub async fn clean_up_orphan(&self, task: TaskId, step: &Step) -> (bool, ContainerLook) {
        let ended = match step {
            Step::Stop { container, grace_ms } => self.stop(container, *grace_ms).await,
            Step::Remove { container } => {
                Box::pin(clean_up_orphan(&*self.runtime, &self.databases.data_dir, task)).await;
                self.remove(container).await
            }
            Step::Fetch
            | Step::Prepare { .. }
            | Step::Start { .. }
            | Step::PostStart { .. }
            | Step::ReadImage
            | Step::Rename { .. } => {
                return (false, ContainerLook::Unknown);
            }
        };
        ended.map_or((false, ContainerLook::Unknown), |(outcome, seen)| (outcome == Outcome::Done, seen))
    }

    async fn fetch(&self, context: &StepContext) -> Result<(Outcome, ContainerLook), StepError> {
        paths(context).await?;
        let image = self.image(context, context.assignment.container.pull).await?;
        keeps_data(context, &image)?;
        self.files(context).await?;
        Ok((Outcome::Fetched(image_check(image)), ContainerLook::Unknown))
    }

    async fn prepare(
        &self,
        names: &[String],
        fetched: bool,
        volumes: &VolumesByPath,
        context: &StepContext,
    ) -> Result<(Outcome, ContainerLook), StepError> {
        let pull = match context.assignment.container.pull {
            PullPolicy::Always if fetched => PullPolicy::Missing,
            policy => policy,
        };
        paths(context).await?;
        let image = self.image(context, pull).await?;
        keeps_data(context, &image)?;
        let mut placed = self.files(context).await?;
        let mounts = Box::pin(self.databases.mounts(context.identity.node, &context.assignment)).await;
        placed.files.extend(mounts.map_err(|why| StepError::Failed(StepFailure::Refused(why)))?);
        let filled = self.with_sealed_values(context).await?;
        self.fill_volumes(context).await?;
        let permit = tokio::select! {
            permit = self.creates.acquire() => permit,
            () = context.cancel.cancelled() => return Err(StepError::Cancelled),
        };
        let volumes = slot_volumes(context, &image, volumes);
        self.check_data(context, &volumes).await?;
        let Created { id, warnings } = self.create(names, &filled, &placed, &volumes, &image).await?;
        let seen = self.look(&id).await;
        drop(permit);
        Ok((Outcome::Prepared { container: id, image_check: image_check(image), warnings }, seen))
    }

    async fn create(
        &self,
        names: &[String],
        context: &StepContext,
        placed: &TaskFiles,
        volumes: &VolumesByPath,
        image: &ImageInfo,
    ) -> Result<Created, StepError> {
        let mut taken = None;
        for name in names {
            let request = CreateRequest {
                identity: context.identity.clone(),
                assignment: context.assignment.clone(),
                network: context.network,
                network_container: context.network_container.clone(),
                resolv_conf: placed.resolv_conf.clone(),
                files: placed.files.clone(),
                name: name.clone(),
                volumes: volumes.clone(),
                image_id: image.id.clone(),
            };
            match self.runtime.create(&request).await {
                Ok(created) => return Ok(created),
                Err(error @ RuntimeError::Conflict { .. }) => taken = Some(error),
                Err(error) => return Err(error.into()),
            }
        }
        let none = || {
            StepError::Failed(StepFailure::Refused(
                "cannot create the container, because every name that Wherry tried is in use; look for leftover \
                 containers with `docker ps -a` on the node"
                    .into(),
            ))
        };
        Err(taken.map_or_else(none, StepError::from))
    }

    /// Comes immediately before Docker's call, which would create what is missing without a word.
    async fn check_data(&self, context: &StepContext, volumes: &VolumesByPath) -> Result<(), StepError> {
        let checks = data::checks(&context.assignment, volumes);
        let mut verified = Ok(());
        if !checks.is_empty() {
            let names = checks.iter().map(|check| check.name.clone()).collect();
            let now = self.runtime.inventory(&context.identity, &names, Scope::Asked).await?;
            verified = data::verify(&context.assignment, &checks, &now);
        }
        let whole = self.check_installs(&context.assignment, volumes);
        whole.and(verified).map_err(|why| StepError::Failed(StepFailure::Refused(why)))
    }

    /// Covers all volumes, because read-only, new and shared mounts may have no `DataCheck`.
    fn check_installs(&self, assignment: &Assignment, volumes: &VolumesByPath) -> Result<(), String> {
        let named = assignment.volumes.iter().map(|(key, v)| v.name_in_docker(&assignment.service.project, key));
        let names = Vec::from_iter(named.chain(volumes.values().cloned()));
        if names.is_empty() {
            return Ok(());
        }
        self.installs.check(&names).map_err(|why| format!("{DATA_BLOCKED}{why}"))
    }

    async fn image(&self, context: &StepContext, policy: PullPolicy) -> Result<ImageInfo, StepError> {
        let get = Box::pin(self.images.get(ImageRequest::of(&context.assignment), policy));
        let got = context.cancel.run_until_cancelled(get).await;
        got.ok_or(StepError::Cancelled)?.map_err(StepError::Failed)
    }

    async fn files(&self, context: &StepContext) -> Result<TaskFiles, StepError> {
        let (project, naming) = (&context.assignment.service.project, &context.assignment.container.naming);
        let resolv_conf =
            agent_dataplane::dns::resolv_conf::resolv_conf(context.network.gateway.into(), project, naming);
        let place = async {
            let mut placed = self.files.ensure(&context.assignment, &resolv_conf).await.map_err(|e| e.to_string())?;
            placed.files.extend(self.artifacts.place_uploads(&context.assignment, &placed.dir).await?);
            Ok(placed)
        };
        let placed = context.cancel.run_until_cancelled(Box::pin(place)).await.ok_or(StepError::Cancelled)?;
        placed.map_err(|why| StepError::Failed(StepFailure::Fetch(why)))
    }

    /// A copy for creating the container, and for nothing else.
    async fn with_sealed_values(&self, context: &StepContext) -> Result<Box<StepContext>, StepError> {
        let (mut filled, spec) = (Box::new(context.clone()), &context.assignment.container);
        if !spec.sealed.is_empty() {
            let names = proto::variable::referenced_by(spec, &context.assignment.health);
            let fetch = Box::pin(self.files.sealed_values(spec, &names));
            let values = context.cancel.run_until_cancelled(fetch).await.ok_or(StepError::Cancelled)?;
            let values = values.map_err(|error| StepError::Failed(StepFailure::Fetch(error.to_string())))?;
            let container = values.filled(spec).map_err(|why| StepError::Failed(StepFailure::Refused(why)))?;
            filled.assignment.container = Arc::new(container);
        }
        Ok(filled)
    }

    /// Comes after a check of the data, since it creates what is missing. It is never abandoned half way.
    async fn fill_volumes(&self, context: &StepContext) -> Result<(), StepError> {
        if context.assignment.volumes.values().all(|volume| volume.seed.is_none()) {
            return Ok(());
        }
        self.check_data(context, &VolumesByPath::new()).await?;
        let filled = Box::pin(self.artifacts.fill_volumes(&context.identity, &context.assignment)).await;
        filled.map_err(|why| StepError::Failed(StepFailure::Fetch(why)))
    }

    async fn start(&self, container: &str, context: &StepContext) -> Result<(Outcome, ContainerLook), StepError> {
        paths(context).await?;
        self.files(context).await?;
        if let Some(access) =
            self.runtime.access().filter(|_| context.assignment.container.labels.contains_key(AWAITS_ATTACH))
        {
            context.cancel.run_until_cancelled(access.until_attached(container)).await.ok_or(StepError::Cancelled)?;
        }
        let rules = context.cancel.run_until_cancelled(self.gate.before_start(&context.assignment)).await;
        rules.ok_or(StepError::Cancelled)?.map_err(|why| StepError::Failed(StepFailure::Fetch(why)))?;
        let prepare = Box::pin(self.databases.prepare(context.identity.node, &context.assignment));
        let prepared = context.cancel.run_until_cancelled(prepare).await.ok_or(StepError::Cancelled)?;
        let _lent = prepared.map_err(|why| StepError::Failed(StepFailure::Refused(why)))?;
        // A fenced start waits for no permit: its lease could end meanwhile.
        if let Some(fence) = &context.fence {
            let lease =
                context.cancel.run_until_cancelled(fence.before_start(context.assignment.task, container)).await;
            let unwatched = |error| {
                StepError::Failed(StepFailure::Fetch(format!(
                    "cannot set up fencing, which stops the container if its node loses contact with the servers: {error}"
                )))
            };
            lease.ok_or(StepError::Cancelled)?.map_err(unwatched)?;
            self.check_data(context, &context.mounted).await?;
            self.runtime.start(container).await?;
            return self.certain(container).await;
        }
        let _permit = tokio::select! {
            permit = self.creates.acquire() => permit,
            () = context.cancel.cancelled() => return Err(StepError::Cancelled),
        };
        self.check_data(context, &context.mounted).await?;
        self.runtime.start(container).await?;
        self.certain(container).await
    }

    async fn post_start(&self, container: &str, context: &StepContext) -> Result<(Outcome, ContainerLook), StepError> {
        let failure = tokio::select! {
            ran = hooks::post_start(&*self.runtime, container, &context.assignment.container.hooks.post_start) => ran?,
            () = context.cancel.cancelled() => return Err(StepError::Cancelled),
        };
        Ok((Outcome::PostStarted(failure), self.look(container).await))
    }

    async fn stop(&self, container: &str, grace_ms: u64) -> Result<(Outcome, ContainerLook), StepError> {
        self.runtime.stop(container, grace_ms).await?;
        let (outcome, seen) = self.certain(container).await?;
        if matches!(&seen, ContainerLook::Container(c) if c.state.needs_stop()) {
            let why = "Docker accepted the request to stop the container, but the container is still running; check \
                 Docker's log on the node"
                .into();
            return Err(StepError::Failed(StepFailure::Refused(why)));
        }
        Ok((outcome, seen))
    }

    async fn rename(&self, container: &str, name: &str) -> Result<(Outcome, ContainerLook), StepError> {
        self.runtime.rename(container, name).await?;
        self.certain(container).await
    }

    async fn remove(&self, container: &str) -> Result<(Outcome, ContainerLook), StepError> {
        if !self.log_spool.save(&*self.runtime, container).await? {
            return Err(StepError::Cancelled);
        }
        self.history.archive.save(&*self.runtime, container).await?;
        self.runtime.remove(container).await?;
        Ok((Outcome::Done, ContainerLook::Gone(container.to_owned())))
    }

    async fn read_image(&self, context: &StepContext) -> Result<(Outcome, ContainerLook), StepError> {
        let (project, spec) = (&context.assignment.service.project, &context.assignment.container);
        // If the image has been removed, assume that it has no health check.
        let image = crate::images::find(&*self.runtime, project, spec).await?.unwrap_or_default();
        Ok((Outcome::ImageRead(image_check(image)), ContainerLook::Unknown))
    }

    /// Inspects the container after a successful step. If that fails, the outcome counts as unknown.
    async fn certain(&self, container: &str) -> Result<(Outcome, ContainerLook), StepError> {
        match self.runtime.inspect(container).await {
            Ok(seen) => Ok((Outcome::Done, ContainerLook::Container(Box::new(seen)))),
            Err(RuntimeError::NotFound { .. }) => Ok((Outcome::Done, ContainerLook::Gone(container.to_owned()))),
            Err(error) => Err(StepError::Failed(StepFailure::Unknown(error.to_string()))),
        }
    }

    async fn after_failure(&self, step: &Step) -> ContainerLook {
        match step {
            Step::Start { container }
            | Step::PostStart { container }
            | Step::Stop { container, .. }
            | Step::Remove { container }
            | Step::Rename { container, .. } => self.look(container).await,
            Step::Fetch | Step::Prepare { .. } | Step::ReadImage => ContainerLook::Unknown,
        }
    }

    pub async fn look(&self, container: &str) -> ContainerLook {
        match self.runtime.inspect(container).await {
            Ok(seen) => ContainerLook::Container(Box::new(seen)),
            Err(RuntimeError::NotFound { .. }) => ContainerLook::Gone(container.to_owned()),
            Err(_) => ContainerLook::Unknown,
        }
    }
}

fn image_check(image: ImageInfo) -> ImageCheck {
    image.health.map_or(ImageCheck::Absent, ImageCheck::Present)
}

fn keeps_data(context: &StepContext, image: &ImageInfo) -> Result<(), StepError> {
    // An opaque image gets all the volumes of its slot.
    let refusal = left_behind(&context.assignment, &image.volumes).filter(|_| !image.is_opaque);
    refusal.map_or(Ok(()), |why| Err(StepError::Failed(StepFailure::Refused(why))))
}

/// Names an anonymous volume for each `VOLUME` of the image and each bare path in the manifest. Reuses the slot's
/// `known` volumes.
fn slot_volumes(context: &StepContext, image: &ImageInfo, known: &VolumesByPath) -> VolumesByPath {
    let (assignment, spec) = (&context.assignment, &context.assignment.container);
    let written = spec.mounts.iter().filter(|m| m.source == MountSource::Anonymous).map(|m| &m.target);
    let unlisted = known.keys().filter(|_| image.is_opaque);
    let is_copy = |path: &str| assignment.sync.as_ref().is_some_and(|duty| Path::new(&duty.target) == Path::new(path));
    let paths = image.volumes.iter().chain(written).chain(unlisted).filter(|path| !spec.covers(path) && !is_copy(path));
    let clean = paths.map(|path| format!("/{}", path.trim_matches('/')));
    clean
        .map(|path| {
            let fresh = || volume_name(context.identity.cluster, &assignment.service, assignment.slot, &path);
            let name = known.get(&path).cloned().unwrap_or_else(fresh);
            (path, name)
        })
        .collect()
}

/// Checks that bind mount sources exist; Docker would otherwise create a directory where a file was meant.
async fn paths(context: &StepContext) -> Result<(), StepError> {
    for mount in &context.assignment.container.mounts {
        let Some(path) = mount.needed_on_host() else { continue };
        // Errors other than a missing path are left for Docker to report.
        if let Err(error) = tokio::fs::metadata(path).await
            && error.kind() == std::io::ErrorKind::NotFound
        {
            let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
            let why = format!(
                "{NO_MOUNT_SOURCE}{path}` (for {}) does not exist on {host}; copy the file or directory \
             to that host",
                mount.target
            );
            return Err(StepError::Failed(StepFailure::Refused(why)));
        }
    }
    Ok(())
}
