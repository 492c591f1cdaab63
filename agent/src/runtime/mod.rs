//! The container runtime abstraction: one trait, its Docker implementation and a scripted fake.
//!
//! Makes no decisions. Called by the worker, the prober and log streams. An unparsable response is an error and never
//! means that an object is gone.

pub mod access;
pub mod docker;
#[cfg(any(test, feature = "fake"))]
pub mod fake;
pub mod pauses;
pub mod sealed;
pub mod translate;

use async_trait::async_trait;
use futures_util::stream::BoxStream;
use proto::assignment::{Assignment, NodeNetwork};
use proto::compat::causes::NOT_PULLED;
use proto::id::{ClusterId, NodeId, TaskId};
use proto::inventory::Inventory;
use proto::label::LabelsByName;
use proto::login::RegistryAccess;
use proto::needs::{Grants, Lack};
use proto::revision::{Epoch, Wall};
use proto::spec::{ContainerSpec, HealthCheck, Hook};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

pub use crate::engine::observed::{Container, ContainerState, Exit};

/// The cluster and node, as used in the labels and names of Docker objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub epoch: Epoch,
    pub node: NodeId,
}

impl Identity {
    pub fn of(set: &proto::assignment::AssignmentSet) -> Identity {
        Identity { cluster: set.cluster, epoch: set.epoch, node: set.node }
    }

    /// Name of the node's network in Docker.
    pub fn network_name(&self) -> String {
        format!("wherry-{}", self.cluster.short())
    }

    pub fn bridge_name(&self) -> String {
        proto::label::bridge_name(self.cluster)
    }
}

/// A Docker event for one of our containers. Only a hint to inspect it again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hint {
    pub container_id: String,
    pub task: TaskId,
    /// Docker's event action: `die`, `start`, `destroy`, `oom`, ...
    pub action: String,
}

/// All that is needed to make one container.
#[derive(Debug, Clone)]
pub struct CreateRequest {
    pub identity: Identity,
    pub assignment: Assignment,
    /// The node's network: its Docker network's name and addresses.
    pub network: NodeNetwork,
    /// Host path to the resolv.conf to mount over the container's.
    pub resolv_conf: PathBuf,
    /// Configs, secrets and uploads: container path to host path.
    pub files: BTreeMap<String, PathBuf>,
    /// Container name to use.
    pub name: String,
    /// Anonymous volumes, including those that the image declares: container path to Docker volume name.
    pub volumes: BTreeMap<String, String>,
    /// For `network_mode: service:NAME`, the container whose network namespace is joined.
    pub network_container: Option<String>,
    /// Docker's id of the image, by which a copy of the container with another image is recognised. May be empty.
    pub image_id: String,
}

/// What an inventory covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Only the names that are asked for, and the containers that run. Quick, however many volumes the host has.
    Asked,
    All,
}

/// A Docker event after which the inventory may differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataHint {
    /// It is about a volume, or a container that is not a task.
    Any,
    /// A task has started or ended, and may have changed its host paths.
    Task,
}

/// One line or part of a container's output.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogChunk {
    pub stderr: bool,
    /// Docker's timestamp of the line.
    pub at_unix_ns: Option<u64>,
    /// Bytes as written, the line end included.
    pub bytes: Vec<u8>,
    /// Set in a chunk without bytes, which stands for a damaged part of Docker's log file.
    pub damage: Option<agent_export::Damage>,
}

impl LogChunk {
    /// Docker's timestamp of the line, in milliseconds.
    pub fn at(&self) -> Option<Wall> {
        self.at_unix_ns.map(|at| Wall(at / 1_000_000))
    }
}

/// Which part of a log is asked for.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogQuery {
    /// Keep streaming new lines.
    pub follow: bool,
    /// Only this many lines from the end; `None` for all.
    pub tail: Option<u64>,
    pub since: Option<Wall>,
}

/// The result of a command run inside a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExecOutcome {
    pub exit_code: i64,
    /// The end of its output, at most 4 KiB.
    pub output: String,
}

/// Version and capacity of the node's Docker Engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineInfo {
    pub version: String,
    pub api_version: String,
    /// For example `linux`.
    pub os: String,
    /// For example `x86_64`.
    pub arch: String,
    pub cpus: u64,
    pub memory_bytes: u64,
    /// Capabilities and allowed privileges, which the scheduler matches against `proto::needs`.
    pub features: BTreeSet<String>,
}

/// The image metadata that the agent uses.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ImageInfo {
    /// Docker's id of the image, `sha256:...`.
    pub id: String,
    /// Its HEALTHCHECK, if it has one that is not NONE.
    pub health: Option<HealthCheck>,
    /// Ports it exposes, tcp and udp together.
    pub exposed: Vec<proto::spec::ExposedPort>,
    /// `OS/ARCH[/VARIANT]`; empty if the image does not specify it.
    pub platform: String,
    /// The image's `VOLUME` paths. Each gets a volume even if the manifest does not mention it.
    pub volumes: Vec<String>,
    /// Local tags, as `NAME:TAG`.
    pub names: Vec<String>,
    /// Registry digests, as `NAME@sha256:...`.
    pub digests: Vec<String>,
    /// The digests of its uncompressed layers, which are the same in both image stores.
    pub layers: Vec<String>,
    /// A hash of its layers, configuration and date. Empty if the engine does not tell them.
    pub content: String,
    /// When it was built.
    pub created: Option<Wall>,
    /// The engine runs it, but does not tell its configuration: the containerd store lacks one of its compressed layers.
    pub is_opaque: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Created {
    pub id: String,
    /// Warnings about settings that could not be applied.
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RuntimeError {
    /// Docker does not respond, so the outcome is unknown.
    #[error("the Docker Engine at {endpoint} does not answer: {cause}")]
    Unreachable { endpoint: String, cause: String },
    /// Our own deadline passed; the outcome is unknown.
    #[error(
        "the Docker Engine did not finish `{call}` within {after_ms} ms, and may still be working on it; check the \
         node's load"
    )]
    Deadline { call: &'static str, after_ms: u64 },
    /// Only for an explicit 404 about the requested object itself.
    #[error("{what} does not exist")]
    NotFound { what: String },
    #[error("image `{image}` {NOT_PULLED}: {cause}")]
    Pull { image: String, cause: String },
    /// The spec needs a privilege or Docker feature that this node lacks. Detected before calling Docker.
    #[error("{lack}")]
    Lacking { lack: Lack },
    /// The agent itself found that something the call needs is missing or unsuitable.
    #[error("{cause}")]
    Precondition { cause: String },
    /// A name, address or port is taken.
    #[error("{what} is in use: {cause}")]
    Conflict { what: String, cause: String },
    /// An exec timed out and was killed. Docker itself is responsive.
    #[error("the command did not finish within {after_ms} ms and was killed")]
    CommandTimeout {
        after_ms: u64,
        /// The last 4 KiB of the command's output.
        output: String,
    },
    #[error("the Docker Engine refused `{call}`: {cause}")]
    Refused { call: &'static str, cause: String },
    /// Docker's response could not be parsed, so the outcome is unknown.
    #[error("the Docker Engine sent an invalid response to the request `{call}`: {cause}")]
    Nonsense { call: &'static str, cause: String },
}

/// Container operations on one node. Every call has a timeout, which includes reading the response body.
#[async_trait]
pub trait ContainerRuntime: Send + Sync + std::fmt::Debug + 'static {
    /// `None` if the containers are simulated.
    fn access(&self) -> Option<&dyn access::ContainerAccess> {
        None
    }
    /// For moving images in and out; `None` if they are simulated.
    fn engine(&self) -> Option<shipping::engine::Engine> {
        None
    }
    async fn info(&self) -> Result<EngineInfo, RuntimeError>;

    /// The cheapest call, with a short deadline.
    async fn ping(&self) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Where the engine keeps images, containers and volumes; `None` if unknown.
    async fn data_dir(&self) -> Option<PathBuf> {
        None
    }
    /// Makes the node's network (a bridge with that subnet and gateway) when it is absent; checks it when it is there.
    /// Returns the bridge's interface name.
    async fn ensure_network(&self, identity: &Identity, network: &NodeNetwork) -> Result<String, RuntimeError>;
    async fn remove_network(&self, identity: &Identity) -> Result<(), RuntimeError>;
    /// The image, `None` when it is absent.
    async fn image(&self, reference: &str) -> Result<Option<ImageInfo>, RuntimeError>;
    /// Pulls an image, optionally for a given platform, and waits for completion.
    async fn pull(&self, reference: &str, platform: Option<&str>, access: &RegistryAccess) -> Result<(), RuntimeError>;
    /// Docker's ids of all images.
    async fn images(&self) -> Result<BTreeSet<String>, RuntimeError> {
        Ok(BTreeSet::new())
    }
    /// The image that a container was created from; `None` if unknown.
    async fn image_of(&self, _container_id: &str) -> Result<Option<ImageInfo>, RuntimeError> {
        Ok(None)
    }
    /// Resolves `reference` to its current digest in the registry, without pulling.
    async fn registry_digest(&self, reference: &str, _: &RegistryAccess) -> Result<String, RuntimeError> {
        Err(RuntimeError::NotFound { what: format!("`{reference}` in a registry") })
    }
    /// Whether the registry has this `NAME@DIGEST`. The containerd store gives every image a digest, so that proves nothing.
    async fn is_in_registry(&self, _reference: &str) -> bool {
        true
    }
    /// Tags an image, unless another image already has that tag.
    async fn name_image(&self, _reference: &str, _name: &str) -> Result<(), RuntimeError> {
        Ok(())
    }
    /// Removes an unused image. An absent one is Ok; one in use, or with several tags, is `Conflict`.
    async fn remove_image(&self, _id: &str) -> Result<(), RuntimeError> {
        Ok(())
    }
    /// Returns `Lacking` if the spec needs a privilege or Docker feature that this node lacks. Lets callers fail before
    /// pulling the image; `create` checks again.
    async fn admits(&self, spec: &ContainerSpec, granted: &Grants) -> Result<(), RuntimeError>;
    /// Makes a container, not started. Named volumes are made when absent.
    async fn create(&self, request: &CreateRequest) -> Result<Created, RuntimeError>;
    /// Starts a made or exited container.
    async fn start(&self, container_id: &str) -> Result<(), RuntimeError>;
    /// Sends the stop signal, waits the grace, then SIGKILL. An absent or stopped container is Ok.
    async fn stop(&self, container_id: &str, grace_ms: u64) -> Result<(), RuntimeError>;
    /// Removes a stopped container but keeps its data volumes. An absent container is Ok.
    async fn remove(&self, container_id: &str) -> Result<(), RuntimeError>;
    /// Gives a container another name, running or not.
    async fn rename(&self, container_id: &str, name: &str) -> Result<(), RuntimeError>;
    /// All containers labelled for this cluster and node. Never returns a partial list.
    async fn list(&self, identity: &Identity) -> Result<Vec<Container>, RuntimeError>;
    async fn inspect(&self, container_id: &str) -> Result<Container, RuntimeError>;
    /// Subscribes to container events. The stream ends on disconnect; the caller must then list again.
    async fn events(&self, identity: &Identity)
    -> Result<BoxStream<'static, Result<Hint, RuntimeError>>, RuntimeError>;
    /// Runs a command inside; killed at the deadline (`CommandTimeout`). `Deadline` says the engine hung instead.
    async fn exec(&self, container_id: &str, argv: &[String], timeout_ms: u64) -> Result<ExecOutcome, RuntimeError>;
    /// `UID:GID` of the container's application, if not root. Many images start as root and then drop privileges.
    async fn server_user(&self, _container_id: &str) -> Option<String> {
        None
    }
    /// Like `exec`, with the hook's user, directory, environment and privileges. The default, for fakes, ignores those.
    async fn run_hook(&self, container_id: &str, hook: &Hook, timeout_ms: u64) -> Result<ExecOutcome, RuntimeError> {
        self.exec(container_id, &hook.command, timeout_ms).await
    }
    async fn logs(
        &self,
        container_id: &str,
        query: &LogQuery,
    ) -> Result<BoxStream<'static, Result<LogChunk, RuntimeError>>, RuntimeError>;
    /// Where a container's log files are; `None` if it is gone, or its output is discarded.
    async fn log_source(&self, _container_id: &str) -> Result<Option<agent_export::Source>, RuntimeError> {
        Ok(None)
    }
    /// All named volumes, with their labels only if they were made for this cluster.
    async fn named_volumes(&self, _: ClusterId) -> Result<LabelsByName, RuntimeError> {
        Ok(LabelsByName::new())
    }
    /// The volumes and host paths that the node has now.
    async fn inventory(
        &self,
        identity: &Identity,
        asked: &BTreeSet<String>,
        scope: Scope,
    ) -> Result<Inventory, RuntimeError>;
    /// The stream ends on disconnect.
    async fn data_hints(&self) -> Result<BoxStream<'static, DataHint>, RuntimeError>;
    /// Protects exactly these volumes, as far as they exist, from `docker volume prune`.
    async fn hold_volumes(&self, _: &Identity, _names: &BTreeSet<String>) -> Result<(), RuntimeError> {
        Ok(())
    }
    /// Removes what the restores and moves of earlier agent processes have left half unpacked.
    async fn clear_unfinished_copies(&self, _: &Identity, _before: Wall) -> Result<(), RuntimeError> {
        Ok(())
    }
    async fn has_volume(&self, _name: &str) -> Result<bool, RuntimeError> {
        Ok(true)
    }
    /// Removes a named volume. An absent volume is Ok; one in use is `Conflict`.
    async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError>;
    /// The same, but its content moves into a new volume, which gets a holder.
    async fn set_volume_aside(
        &self,
        _: &Identity,
        _name: &str,
        _: &proto::assignment::KeptVolume,
    ) -> Result<(), RuntimeError> {
        Err(RuntimeError::Precondition { cause: "this node's volumes are simulated".to_owned() })
    }
    /// Like `remove_volume`, for a volume that `hold_volumes` may be protecting for this node.
    async fn remove_held_volume(&self, _: NodeId, name: &str) -> Result<(), RuntimeError> {
        self.remove_volume(name).await
    }
}
