//! `ContainerRuntime` for the Docker Engine's unix socket, using bollard.
//!
//! bollard's timeout covers only response headers, so every call gets our own deadline, which includes the body. Called
//! by the worker, the prober and streams.

mod access;
mod compose;
mod containers;
mod ends;
mod events;
mod exec;
pub mod failure;
mod hijack;
mod holders;
mod images;
mod inventory;
mod log_files;
mod logs;
mod network;
mod oom_kills;
mod plain;
mod process;
mod scratch;
mod sealed;
mod set_aside;
mod volumes;

use super::translate;
use super::{
    Container, ContainerRuntime, ContainerState, CreateRequest, Created, DataHint, EngineInfo, ExecOutcome, Hint,
    Identity, ImageInfo, LogChunk, LogQuery, RuntimeError, Scope,
};
use async_trait::async_trait;
use bollard::errors::Error;
use bollard::{API_DEFAULT_VERSION, Docker};
use failure::Object;
use futures_util::stream::BoxStream;
use proto::assignment::NodeNetwork;
use proto::inventory::Inventory;
use proto::login::RegistryAccess;
use proto::needs::{Grants, Permission};
use proto::revision::Wall;
use proto::spec::{ContainerSpec, Hook};
use proto::sync::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

pub const DEFAULT_ENDPOINT: &str = "unix:///var/run/docker.sock";
/// bollard's own timeout, set so high that our deadlines always fire first.
const CLIENT_TIMEOUT_SECONDS: u64 = 7 * 24 * 3600;
/// Maximum concurrent image pulls.
const PULLS: usize = 4;

/// Timeouts per kind of Docker call, from the request to the end of the response body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Deadlines {
    /// List, inspect and other read-only calls.
    pub look: Duration,
    /// Each inspect during a list. Shorter, so that one stuck container does not hold up the rest.
    pub look_within_list: Duration,
    /// Create and start.
    pub make: Duration,
    /// Time allowed for a stop on top of the container's grace period.
    pub stop_beyond_grace: Duration,
    pub remove: Duration,
    /// Calls for which Docker contacts a registry.
    pub registry: Duration,
    /// Longest time without progress during a pull.
    pub pull_silence: Duration,
}

impl Default for Deadlines {
    fn default() -> Deadlines {
        Deadlines {
            look: Duration::from_secs(10),
            look_within_list: Duration::from_secs(5),
            make: Duration::from_secs(30),
            stop_beyond_grace: Duration::from_secs(15),
            remove: Duration::from_secs(30),
            registry: Duration::from_secs(4),
            pull_silence: Duration::from_secs(60),
        }
    }
}

/// A node's Docker Engine. Cheap to clone; connects at the first call and again after the engine went away.
#[derive(Debug, Clone)]
pub struct DockerRuntime {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    endpoint: String,
    deadlines: Deadlines,
    /// Privileges that containers on this node may request (`--allow`).
    allowed: BTreeSet<Permission>,
    /// Those that not even the cluster's admin can grant (`--deny`).
    denied: BTreeSet<Permission>,
    /// The data directory of the agent whose containers these are.
    agent_dir: std::sync::OnceLock<std::path::PathBuf>,
    /// The digests that are known to be in a registry.
    in_registry: Mutex<BTreeSet<String>>,
    /// The client, after API version negotiation. Cleared on disconnect, since Docker may come back upgraded.
    client: Mutex<Option<Docker>>,
    pulls: Semaphore,
    /// Docker's CPU count; 0 until it has been queried.
    cpus: std::sync::atomic::AtomicU64,
    /// Whether the node's bridge is visible in the agent's network namespace; `None` until known.
    sees_bridge: Mutex<Option<bool>>,
    /// Whether Docker's default log settings have no size limit. Learned from the first container created, and reset on
    /// disconnect, since Docker may have been reconfigured.
    logs_without_end: Mutex<Option<bool>>,
    /// Where Docker has last kept its containers' files.
    containers_dir: Mutex<Option<std::path::PathBuf>>,
    /// Caches whether containers exited on their own, because Docker's event history is short.
    ends: Mutex<ends::Ends>,
    oom_kills: Mutex<oom_kills::OomKills>,
    /// The containers of the last list, and those inspected since.
    last_seen: Mutex<BTreeMap<String, Container>>,
    /// Containers that this process has created, and that are therefore no copies, whatever Docker shows of them.
    created: Mutex<BTreeSet<String>>,
    /// Held while holders are created or a volume is removed: Docker creates a missing volume for a new container.
    volume_changes: tokio::sync::Mutex<()>,
    /// Host paths whose file system has not answered yet.
    stalled_paths: Mutex<BTreeSet<String>>,
    /// Containers that an operator is attached to.
    attached: tokio::sync::watch::Sender<BTreeSet<String>>,
    pauses: super::pauses::Pauses,
}

impl DockerRuntime {
    /// `endpoint` is `unix:///path` or a plain path. Does not connect yet.
    pub fn new(endpoint: &str) -> DockerRuntime {
        DockerRuntime::with_deadlines(endpoint, Deadlines::default())
    }

    /// Like `new`, with the privileges that containers may request.
    pub fn allowing(endpoint: &str, allowed: BTreeSet<Permission>) -> DockerRuntime {
        DockerRuntime::with_policy(endpoint, allowed, BTreeSet::new())
    }

    /// Like `allowing`, with the privileges that are forbidden in any case.
    pub fn with_policy(endpoint: &str, allowed: BTreeSet<Permission>, denied: BTreeSet<Permission>) -> DockerRuntime {
        DockerRuntime::made(endpoint, Deadlines::default(), [allowed, denied])
    }

    /// Lets it notice containers that mount their settings from another directory than this agent's.
    pub fn of_agent(self, data_dir: &std::path::Path) -> DockerRuntime {
        self.shared.agent_dir.get_or_init(|| data_dir.to_owned());
        *self.shared.oom_kills.lock() = oom_kills::OomKills::from_now_on();
        self
    }

    /// Like `new`, with custom timeouts.
    pub fn with_deadlines(endpoint: &str, deadlines: Deadlines) -> DockerRuntime {
        DockerRuntime::made(endpoint, deadlines, Default::default())
    }

    fn made(endpoint: &str, deadlines: Deadlines, [allowed, denied]: [BTreeSet<Permission>; 2]) -> DockerRuntime {
        DockerRuntime {
            shared: Arc::new(Shared {
                endpoint: endpoint.to_owned(),
                deadlines,
                allowed,
                denied,
                agent_dir: Default::default(),
                in_registry: Mutex::default(),
                client: Mutex::new(None),
                pulls: Semaphore::new(PULLS),
                cpus: std::sync::atomic::AtomicU64::new(0),
                sees_bridge: Mutex::new(None),
                logs_without_end: Mutex::new(None),
                containers_dir: Mutex::default(),
                ends: Mutex::default(),
                oom_kills: Mutex::default(),
                last_seen: Mutex::default(),
                created: Mutex::default(),
                volume_changes: Default::default(),
                stalled_paths: Mutex::default(),
                attached: Default::default(),
                pauses: Default::default(),
            }),
        }
    }

    pub fn endpoint(&self) -> &str {
        &self.shared.endpoint
    }

    /// What the node allows and can do, with an engine of this API version.
    fn features_at(&self, api_version: &str) -> BTreeSet<String> {
        let denials = self.shared.denied.iter().map(|permission| permission.denial());
        translate::abilities::features(&self.shared.allowed, api_version).into_iter().chain(denials).collect()
    }

    fn deadlines(&self) -> &Deadlines {
        &self.shared.deadlines
    }

    fn socket_path(&self) -> &str {
        let endpoint = self.endpoint();
        endpoint.strip_prefix("unix://").unwrap_or(endpoint)
    }

    /// The cached client, connecting if needed. Holds no lock meanwhile, so callers do not queue behind a hung Docker.
    async fn client(&self) -> Result<Docker, Error> {
        let known = self.shared.client.lock().clone();
        if let Some(client) = known {
            return Ok(client);
        }
        let client = Docker::connect_with_unix(self.socket_path(), CLIENT_TIMEOUT_SECONDS, API_DEFAULT_VERSION)?
            .negotiate_version()
            .await?;
        *self.shared.client.lock() = Some(client.clone());
        Ok(client)
    }

    /// Runs one Docker call with the timeout `limit`. `call` and `thing` are used to classify and describe errors.
    async fn call<T, F, A>(
        &self,
        call: &'static str,
        thing: Object<'_>,
        limit: Duration,
        ask: F,
    ) -> Result<T, RuntimeError>
    where
        F: FnOnce(Docker) -> A,
        A: Future<Output = Result<T, Error>>,
    {
        let asked = async { ask(self.client().await?).await };
        match tokio::time::timeout(limit, asked).await {
            Ok(answer) => answer.map_err(|error| self.failed(call, thing, error)),
            Err(_) => Err(deadline(call, limit)),
        }
    }

    fn logs_without_end(&self) -> Option<bool> {
        *self.shared.logs_without_end.lock()
    }

    fn learn_logs(&self, without_end: Option<bool>) {
        *self.shared.logs_without_end.lock() = without_end;
    }

    /// Converts a bollard error, and drops the cached client if Docker is unreachable.
    fn failed(&self, call: &'static str, thing: Object<'_>, error: Error) -> RuntimeError {
        let meant = failure::classify(self.endpoint(), call, thing, error);
        if matches!(meant, RuntimeError::Unreachable { .. }) {
            *self.shared.client.lock() = None;
            self.learn_logs(None);
        }
        meant
    }
}

fn deadline(call: &'static str, limit: Duration) -> RuntimeError {
    RuntimeError::Deadline { call, after_ms: u64::try_from(limit.as_millis()).unwrap_or(u64::MAX) }
}

/// Runs several Docker calls under one timeout.
async fn within<T>(
    call: &'static str,
    limit: Duration,
    steps: impl Future<Output = Result<T, RuntimeError>>,
) -> Result<T, RuntimeError> {
    tokio::time::timeout(limit, steps).await.unwrap_or_else(|_| Err(deadline(call, limit)))
}

/// Treats `NotFound` as success.
fn gone_is_fine(result: Result<(), RuntimeError>) -> Result<(), RuntimeError> {
    match result {
        Err(RuntimeError::NotFound { .. }) => Ok(()),
        other => other,
    }
}

#[async_trait]
impl ContainerRuntime for DockerRuntime {
    fn access(&self) -> Option<&dyn super::access::ContainerAccess> {
        Some(self)
    }
    async fn info(&self) -> Result<EngineInfo, RuntimeError> {
        self.engine_info().await
    }
    async fn ping(&self) -> Result<(), RuntimeError> {
        self.engine_ping().await
    }
    async fn log_source(&self, container_id: &str) -> Result<Option<agent_export::Source>, RuntimeError> {
        self.locate_log(container_id).await
    }
    async fn data_dir(&self) -> Option<std::path::PathBuf> {
        self.engine_dir().await
    }
    async fn ensure_network(&self, identity: &Identity, network: &NodeNetwork) -> Result<String, RuntimeError> {
        self.network_ready(identity, network).await
    }
    async fn remove_network(&self, identity: &Identity) -> Result<(), RuntimeError> {
        self.network_gone(&identity.network_name()).await
    }
    async fn image(&self, reference: &str) -> Result<Option<ImageInfo>, RuntimeError> {
        self.image_info(reference).await
    }
    async fn pull(&self, reference: &str, platform: Option<&str>, access: &RegistryAccess) -> Result<(), RuntimeError> {
        self.pull_image(reference, platform, access).await
    }
    async fn images(&self) -> Result<BTreeSet<String>, RuntimeError> {
        self.all_images().await
    }
    async fn image_of(&self, container_id: &str) -> Result<Option<ImageInfo>, RuntimeError> {
        self.image_of_container(container_id).await
    }
    async fn registry_digest(&self, reference: &str, access: &RegistryAccess) -> Result<String, RuntimeError> {
        self.digest_in_registry(reference, access).await
    }
    async fn is_in_registry(&self, reference: &str) -> bool {
        self.confirm_digest(reference).await
    }
    fn engine(&self) -> Option<shipping::engine::Engine> {
        Some(shipping::engine::Engine::at(self.endpoint()))
    }
    async fn has_volume(&self, name: &str) -> Result<bool, RuntimeError> {
        Ok(self.volume(name).await?.is_some())
    }
    async fn name_image(&self, reference: &str, name: &str) -> Result<(), RuntimeError> {
        self.name_if_free(reference, name).await
    }
    async fn remove_image(&self, id: &str) -> Result<(), RuntimeError> {
        self.remove_unused_image(id).await
    }
    async fn admits(&self, spec: &ContainerSpec, granted: &Grants) -> Result<(), RuntimeError> {
        within(containers::CREATE, self.deadlines().look, self.admits_container(spec, granted)).await
    }
    async fn create(&self, request: &CreateRequest) -> Result<Created, RuntimeError> {
        let steps = Box::pin(self.create_container(request));
        within(containers::CREATE, self.deadlines().make, steps).await
    }
    async fn start(&self, container_id: &str) -> Result<(), RuntimeError> {
        let mut started = self.start_container(container_id).await;
        if let Err(error) = &mut started {
            self.hide_sealed_in_error(container_id, error).await;
        }
        started
    }
    async fn stop(&self, container_id: &str, grace_ms: u64) -> Result<(), RuntimeError> {
        let grace = Duration::from_millis(grace_ms);
        let limit = grace.saturating_add(self.deadlines().stop_beyond_grace);
        within(containers::STOP, limit, self.stop_container(container_id, grace)).await
    }
    async fn remove(&self, container_id: &str) -> Result<(), RuntimeError> {
        within(containers::REMOVE, self.deadlines().remove, self.remove_container(container_id)).await
    }
    async fn rename(&self, container_id: &str, name: &str) -> Result<(), RuntimeError> {
        self.rename_container(container_id, name).await
    }
    async fn list(&self, identity: &Identity) -> Result<Vec<Container>, RuntimeError> {
        self.list_containers(identity).await
    }
    async fn inspect(&self, container_id: &str) -> Result<Container, RuntimeError> {
        self.inspect_container(container_id).await
    }
    async fn events(
        &self,
        identity: &Identity,
    ) -> Result<BoxStream<'static, Result<Hint, RuntimeError>>, RuntimeError> {
        self.hints(identity).await
    }
    async fn exec(&self, container_id: &str, argv: &[String], timeout_ms: u64) -> Result<ExecOutcome, RuntimeError> {
        self.exec_filled(container_id, translate::command(argv), timeout_ms).await
    }
    async fn server_user(&self, container_id: &str) -> Option<String> {
        match self.inspect_container(container_id).await.ok()?.state {
            ContainerState::Running { pid, .. } => process::server_user(pid),
            _ => None,
        }
    }
    async fn run_hook(&self, container_id: &str, hook: &Hook, timeout_ms: u64) -> Result<ExecOutcome, RuntimeError> {
        self.exec_filled(container_id, translate::hook(hook), timeout_ms).await
    }
    async fn logs(
        &self,
        container_id: &str,
        query: &LogQuery,
    ) -> Result<BoxStream<'static, Result<LogChunk, RuntimeError>>, RuntimeError> {
        self.log_stream(container_id, query).await
    }
    async fn named_volumes(&self, cluster: proto::id::ClusterId) -> Result<proto::label::LabelsByName, RuntimeError> {
        self.volumes_of(cluster).await
    }

    async fn inventory(
        &self,
        identity: &Identity,
        asked: &BTreeSet<String>,
        scope: Scope,
    ) -> Result<Inventory, RuntimeError> {
        self.take_inventory(identity, asked, scope).await
    }
    async fn data_hints(&self) -> Result<BoxStream<'static, DataHint>, RuntimeError> {
        self.data_events().await
    }
    async fn hold_volumes(&self, identity: &Identity, names: &BTreeSet<String>) -> Result<(), RuntimeError> {
        let _alone = self.shared.volume_changes.lock().await;
        self.keep_holders(identity, names).await
    }
    async fn clear_unfinished_copies(&self, identity: &Identity, before: Wall) -> Result<(), RuntimeError> {
        self.clear_scratch(identity, before).await.and(self.clear_incoming(identity, before).await)
    }
    async fn set_volume_aside(
        &self,
        identity: &Identity,
        name: &str,
        kept_as: &proto::assignment::KeptVolume,
    ) -> Result<(), RuntimeError> {
        let _alone = self.shared.volume_changes.lock().await;
        self.set_aside(identity, name, kept_as).await
    }
    async fn remove_held_volume(&self, node: proto::id::NodeId, name: &str) -> Result<(), RuntimeError> {
        let _alone = self.shared.volume_changes.lock().await;
        self.remove_holder(node, name).await?;
        self.volume_gone(name).await
    }
    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        let _alone = self.shared.volume_changes.lock().await;
        self.volume_gone(name).await
    }
}
