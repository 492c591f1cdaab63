//! What a user asked for, resolved and typed: the form in which a manifest leaves ctl and lives in State.
//!
//! Never knows YAML, the wire or Docker. `cli/manifest` lowers into it, admission judges it, the agent translates it.
//! Rules of the keys: Compose Specification, sections 05 (services) to 09 (secrets).

mod auto_update;
mod auto_update_rules;
mod connectivity;
mod container;
mod copies;
mod copy_rules;
mod discovery_rules;
mod failover;
mod hooks;
mod isolation;
mod job;
mod kernel;
mod overlap_rules;
mod placement;
mod ports;
mod postgres_rules;
#[cfg(any(test, feature = "samples"))]
pub mod samples;
mod scale;
mod scaling_rules;
mod update;
mod upload;
mod versions;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use crate::discovery::DiscoveryApi;
use crate::id::{BlobDigest, ProjectName, ServiceName};
use crate::limits::DRAIN_DEFAULT_MS;
use crate::route::Route;
use crate::states::states;
pub use auto_update::{AUTO_UPDATE_SCHEDULE_DEFAULT, AutoUpdate, MIN_AGE_DEFAULT_MS, MIN_AGE_MAX_MS};
pub use auto_update_rules::{auto_update_problems, update_risk};
pub use connectivity::{Connectivity, EndpointMode, NetworkAttachment};
pub use container::{
    BlobKind, ContainerSpec, FileMount, HostEntry, Limits, Logging, Mount, MountSource, Naming, PullPolicy, Relabel,
    SealedValue, is_configuration, is_file,
};
pub use copies::{
    BACKUP_EXCLUDES_MAX, BACKUP_HOOK_DEFAULT_MS, BACKUP_HOOKS_MAX, BackupHook, BackupPolicy, CopyPolicy,
    MAX_PAUSE_DEFAULT_MS, MAX_PAUSE_MS, RestoreTest, Retention, STANDBY_EVERY_DEFAULT_MS, STANDBY_EVERY_MS,
    StandbyPolicy, SyncKind, WAL_KEEP_MS, is_path_in_volume,
};
pub use copy_rules::{CopyProblem, copy_problems};
pub use discovery_rules::{DiscoveryProblem, discovery_problems};
pub use failover::{Failover, OnLost};
pub use hooks::{Hook, Hooks};
pub use isolation::{Device, DeviceRequest, Isolation, Namespace};
pub use job::{Concurrency, Cron, JOB_RETRIES_MAX, JOB_SCHEDULES_MAX, JobSchedule, JobSpec};
pub use kernel::{BlockIo, CpuTuning, DeviceRate, Kernel, MemoryTuning, Ulimit};
pub use overlap_rules::{is_database_directory, overlap_problems};
pub use placement::{Affinity, Constraint, PlacementSpec, Reservations};
pub use ports::{ExposedPort, PortMode, PortRange, PortSpec, Protocol};
pub use postgres_rules::{database_of, label_databases};
pub use scale::{ScaleMetric, ScaleSpec};
pub use scaling_rules::{ScalingProblem, scaling_problems};
pub use update::{BLUE_GREEN_STEPS, CANARY_EACH_DEFAULT_MS, CanarySpec, FailureAction, UpdateOrder, UpdateSpec};
pub use upload::{Directory, DirectoryMode, Upload};

/// The version of State that knows services which are complete once they end by themselves.
const COMPLETES: u32 = 10;
/// The version of State that has service addresses, separate networks and routes.
const CONNECTIVITY: u32 = 10;

/// A whole project as applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProjectSpec {
    pub name: ProjectName,
    /// Its services by name.
    pub services: BTreeMap<ServiceName, ServiceSpec>,
    /// Its named volumes.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Its networks' names, `default` among them when a service uses it.
    pub networks: BTreeSet<String>,
    /// What was decided for the Compose file's relative paths, by paths such as `./data`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub directories: BTreeMap<String, Directory>,
    /// By the keys of `volumes`. It is apart from them, because a change of a volume replaces containers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub copies: BTreeMap<String, CopyPolicy>,
}

impl ProjectSpec {
    /// What its volumes are created with, including those that no service mounts now.
    pub fn initial_contents(&self) -> impl Iterator<Item = &Upload> {
        let remembered = self.directories.values().flat_map(|directory| &directory.seed);
        self.volumes.values().flat_map(|volume| &volume.seed).chain(remembered)
    }

    /// Every schedule, after its kind (`job`, `backup` or `restore-test`) and its job or volume.
    pub fn schedules(&self) -> Vec<(&'static str, &str, &Cron)> {
        let mut all = Vec::new();
        for (name, service) in &self.services {
            all.extend(service.job.iter().flat_map(|job| &job.schedules).map(|one| ("job", name.as_str(), &one.cron)));
        }
        for (key, copies) in &self.copies {
            let Some(backup) = &copies.backup else { continue };
            all.push(("backup", key.as_str(), &backup.schedule));
            all.extend(backup.test.iter().map(|test| ("restore-test", key.as_str(), &test.schedule)));
        }
        all
    }

    /// The State version that it needs; `None` if every release can read it.
    pub fn version(&self) -> Option<u32> {
        versions::needed(self)
    }

    /// The same for a State of an earlier version: a default that it does not know is the default of then.
    pub fn for_version(mut self, version: u32) -> ProjectSpec {
        let unknown = |s: &&mut ServiceSpec| match s.restart {
            RestartPolicy::UnlessComplete {} => version < COMPLETES,
            RestartPolicy::UnlessStopped {} => version < versions::UNLESS_STOPPED,
            RestartPolicy::Always | RestartPolicy::OnFailure { .. } | RestartPolicy::No => false,
        };
        self.services.values_mut().filter(unknown).for_each(|s| s.restart = RestartPolicy::Always);
        for service in self.services.values_mut().filter(|_| version < CONNECTIVITY) {
            service.connectivity.take_if(|connectivity| !connectivity.is_binding());
            service.routes.retain(|route| !route.from_labels);
        }
        let routes = self.services.values_mut().flat_map(|service| &mut service.routes);
        routes.filter(|_| version < versions::NEWER_ROUTES).for_each(|route| route.lower_to_state_10());
        self.services
            .values_mut()
            .for_each(|service| service.overlap_updates &= version >= crate::compat::versions::OVERLAP);
        self
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServiceSpec {
    /// What changes only by replacing the container.
    pub container: Arc<ContainerSpec>,
    pub replicas: u32,
    /// When its process ends, what then.
    pub restart: RestartPolicy,
    /// How its health is judged.
    pub health: HealthSpec,
    /// Ports published on hosts.
    pub ports: Vec<PortSpec>,
    /// Ports it serves inside, for SRV records and the wiser error message.
    pub expose: Vec<ExposedPort>,
    /// What must be so before it starts the first time in a release.
    pub depends_on: BTreeMap<ServiceName, Dependency>,
    /// What the scheduler must keep free for each of its tasks.
    pub reservations: Reservations,
    /// Networks it is on, by the manifest's names.
    pub networks: BTreeSet<String>,
    /// Replicated, or one on every node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mode: ServiceMode,
    /// How a change of its container is rolled out.
    #[serde(default, skip_serializing_if = "is_default")]
    pub update: UpdateSpec,
    /// How a failed change is rolled back.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rollback: UpdateSpec,
    /// Where its tasks may be, and where they rather are.
    #[serde(default, skip_serializing_if = "is_default")]
    pub placement: PlacementSpec,
    /// Further names in discovery, by the network they are for.
    #[serde(default, skip_serializing_if = "is_default")]
    pub aliases: BTreeMap<String, BTreeSet<String>>,
    /// The user's labels of the service itself (`deploy.labels`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
    /// Time between leaving discovery and the stop signal, in milliseconds, when another task takes over.
    #[serde(default = "drain_default_ms", skip_serializing_if = "is_drain_default")]
    pub drain_ms: u64,
    /// That time is the manifest's, though it is the default: it is not made longer for connections that are open.
    #[serde(default, skip_serializing_if = "is_default")]
    pub drain_fixed: bool,
    /// Once one replica is updated, each further one begins when the one before it is ready, if a node has the capacity.
    #[serde(default, skip_serializing_if = "is_default")]
    pub overlap_updates: bool,
    /// In an update, the old and the new container may write to its named volumes and host paths at the same time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub overlap_writers: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub failover: Failover,
    /// Host paths, and volumes by the manifest's names, that hold the same data on every node that has them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shared_storage: BTreeSet<String>,
    /// What its containers call other services of its project, in lower case.
    #[serde(default, skip_serializing_if = "is_default")]
    pub links: BTreeMap<String, ServiceName>,
    /// `None` in specs of the first release and of programs written for it: such services have no service address, and all
    /// reach each other.
    #[serde(default, skip_serializing_if = "is_default")]
    pub connectivity: Option<Connectivity>,
    /// How the gateway reaches it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub routes: Vec<Route>,
    /// Set for a job, whose `replicas` is 0.
    #[serde(default, skip_serializing_if = "is_default")]
    pub job: Option<JobSpec>,
    /// With it, `replicas` is only the count that the service starts with.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scale: Option<ScaleSpec>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub canary: Option<CanarySpec>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub affinity: Affinity,
    /// The APIs of other service registries that its tasks may call.
    #[serde(default, skip_serializing_if = "is_default")]
    pub discovery: BTreeSet<DiscoveryApi>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub auto_update: Option<AutoUpdate>,
}

impl ServiceSpec {
    /// The configs, secrets, sealed values and sealed uploads that it uses, with their names.
    pub fn blobs(&self) -> impl Iterator<Item = (BlobKind, &str, BlobDigest)> {
        let files = self.container.contents().map(|(kind, name, digest)| (kind, name, digest.clone()));
        let secrets = self.routes.iter().flat_map(|route| &route.certificate);
        let uploads = self.container.uploads().filter_map(|u| Some((BlobKind::Secret, u.name.as_str(), u.blob()?)));
        files
            .chain(uploads)
            .chain(secrets.map(|secret| (BlobKind::Secret, secret.name.as_str(), BlobDigest(secret.digest.clone()))))
    }

    /// Whether `shared_storage` names a volume's key, or a host path or a directory above it.
    pub fn is_shared_storage(&self, key_or_path: &str) -> bool {
        self.shared_storage.iter().any(|shared| std::path::Path::new(key_or_path).starts_with(shared))
    }

    /// The most replicas that it may have without another release.
    pub fn replicas_max(&self) -> u32 {
        self.scale.as_ref().map_or(self.replicas, |scale| scale.max)
    }

    /// Whether the gateway counts the errors of one of its routes.
    pub fn is_watched(&self) -> bool {
        self.routes.iter().any(|route| route.error_threshold().is_some())
    }

    /// Whether its routes show the errors of a dependency that has none, as those of a proxy do.
    pub fn is_proxy_for(&self, name: &ServiceName, other: &ServiceSpec) -> bool {
        self.is_watched() && self.depends_on.contains_key(name) && !other.is_watched()
    }

    /// Whether it scales to zero.
    pub fn can_sleep(&self) -> bool {
        self.scale.as_ref().is_some_and(|scale| scale.min == 0)
    }

    /// How many tasks it has, in words: `3`, or `one on each node`.
    pub fn how_many(&self) -> String {
        match self.mode {
            ServiceMode::Replicated if let Some(scale) = &self.scale => format!("{} to {}", scale.min, scale.max),
            ServiceMode::Replicated => self.replicas.to_string(),
            ServiceMode::Global => "one on each node".to_owned(),
        }
    }

    /// Longest time between leaving discovery and the stop signal, in milliseconds, while clients are connected.
    pub fn drain_max_ms(&self) -> u64 {
        let is_written = self.drain_fixed || self.drain_ms != DRAIN_DEFAULT_MS;
        if is_written { self.drain_ms } else { self.drain_ms.max(self.container.stop_grace_ms) }
    }

    /// What two containers of one slot would get in each other's way over; `None`: they may run side by side.
    pub fn collision(&self) -> Option<Collision> {
        let written = self.container.mounts.iter().find_map(|m| match &m.source {
            MountSource::Volume { name, .. } if !m.read_only => Some(Collision::Volume(name.clone())),
            _ => None,
        });
        let port = self.fixed_host_port().map(Collision::HostPort);
        if self.overlap_writers { port } else { written.or(port).or_else(|| self.shared_path()) }
    }

    fn fixed_host_port(&self) -> Option<u16> {
        self.ports.iter().find(|p| p.mode == PortMode::Host && p.published != 0).map(|p| p.published)
    }

    /// A path of the host where it may keep data. Several replicas have it at once anyway.
    fn shared_path(&self) -> Option<Collision> {
        let is_shared = self.mode == ServiceMode::Replicated && self.replicas_max() > 1;
        let mut mounts = self.container.mounts.iter().filter(|_| !is_shared);
        mounts.find_map(Mount::data_path).map(|path| Collision::HostPath(path.to_owned()))
    }
}

/// What only one container of a slot can have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Collision {
    /// A port of the host that Docker binds.
    HostPort(u16),
    /// A named volume that it writes to.
    Volume(String),
    /// A path of the host that it may write to. A manifest that says `order: start-first` knows better.
    HostPath(String),
}

impl fmt::Display for Collision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Collision::HostPort(port) => write!(f, "both containers need host port {port}"),
            Collision::Volume(volume) => write!(f, "both containers write to volume `{volume}`"),
            Collision::HostPath(path) => {
                write!(f, "both containers can write to `{path}` (if they only read it, mount it with `:ro`)")
            }
        }
    }
}

/// How many tasks of a service there are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum ServiceMode {
    /// So many as `replicas` says.
    #[default]
    Replicated,
    /// One on every node that may hold it; its slots are nodes.
    Global,
}

/// What happens when the process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum RestartPolicy {
    /// Start it again, whatever its exit code. The default here.
    #[default]
    Always,
    /// Start it again after a non-zero exit, at most so many times in a row (0: without limit).
    OnFailure {
        /// Highest number of restarts.
        max: u32,
    },
    /// Leave it: exit 0 is complete, another code is failed.
    No,
    /// Start it again, unless it ended by itself with 0: then it is complete. What a manifest means that says nothing.
    ///
    /// With braces it is written as a map, whose key says which version knows it (`versions`).
    UnlessComplete {},
    /// Like `Always`, but a container that somebody stops with Docker's own commands stays stopped.
    UnlessStopped {},
}

// === impl RestartPolicy ===

impl RestartPolicy {
    /// Is a process complete that ended with 0? `by_itself`: nobody had asked it to.
    pub fn completes(self, by_itself: bool) -> bool {
        match self {
            RestartPolicy::Always | RestartPolicy::UnlessStopped {} => false,
            RestartPolicy::UnlessComplete {} => by_itself,
            RestartPolicy::OnFailure { .. } | RestartPolicy::No => true,
        }
    }

    /// Whether a process is started again whatever its exit code.
    pub fn never_completes(self) -> bool {
        !self.completes(true)
    }

    /// Is a process that failed so many times in a row started again?
    pub fn starts_again(self, failures: u32) -> bool {
        match self {
            RestartPolicy::Always | RestartPolicy::UnlessComplete {} | RestartPolicy::UnlessStopped {} => true,
            RestartPolicy::OnFailure { max } => max == 0 || failures <= max,
            RestartPolicy::No => false,
        }
    }
}

/// How health is judged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(rename_all = "snake_case")]
pub enum HealthSpec {
    /// The image's HEALTHCHECK, if it has one.
    #[default]
    FromImage,
    /// None, also when the image has one.
    Disabled,
    Check(HealthCheck),
}

/// A health check, run by the agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HealthCheck {
    pub probe: Probe,
    /// Time between checks once one succeeded.
    pub interval_ms: u64,
    /// Time one check may take.
    pub timeout_ms: u64,
    /// Failures in a row that make it unhealthy.
    pub retries: u32,
    /// Time after the start in which failures do not count.
    pub start_period_ms: u64,
    /// Time between checks until the first success.
    pub start_interval_ms: u64,
}

/// What a check asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Probe {
    /// A command inside the container; exit 0 is healthy.
    Exec {
        /// Program and arguments. A shell form is lowered to `/bin/sh -c`.
        argv: Vec<String>,
    },
    /// GET answers 200 to 399.
    Http {
        /// Port inside.
        port: u16,
        /// Path, `/` first.
        path: String,
    },
    /// `grpc.health.v1.Health/Check` answers SERVING. An empty `service` means the whole server.
    Grpc { port: u16, service: String },
    /// A connection is accepted.
    Tcp {
        /// Port inside.
        port: u16,
    },
}

/// What a service waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Dependency {
    /// What must be so.
    pub condition: DependencyCondition,
    /// Absent dependency: an error (true) or a notice (false).
    pub required: bool,
    /// Replace the tasks of whoever waits, too, when a release replaces those of the dependency.
    #[serde(default, skip_serializing_if = "is_default")]
    pub restart: bool,
}

states! {
    /// What must be so of a dependency.
    DependencyCondition {
        /// Every replica's process runs.
        Started = "started",
        /// Every replica is healthy.
        Healthy = "healthy",
        /// It ran and exited 0.
        Completed = "completed",
    }
}

/// A named volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct VolumeSpec {
    /// Name in Docker; `None`: `PROJECT_NAME`, as Compose names it.
    pub docker_name: Option<String>,
    /// It exists already and is neither made nor removed.
    pub external: bool,
    /// The user's labels.
    pub labels: BTreeMap<String, String>,
    /// The engine's volume driver; `None`: `local`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub driver: Option<String>,
    /// The driver's options; of `local` what is mounted (`type`, `device`, `o`).
    #[serde(default, skip_serializing_if = "is_default")]
    pub driver_opts: BTreeMap<String, String>,
    /// What a node puts into the volume when it creates it. An existing volume is never touched.
    #[serde(default, skip_serializing_if = "is_default")]
    pub seed: Option<Upload>,
}

impl VolumeSpec {
    /// The name in Docker of the project's volume `key`.
    pub fn name_in_docker(&self, project: &ProjectName, key: &str) -> String {
        self.docker_name.clone().unwrap_or_else(|| format!("{project}_{key}"))
    }
}

impl Default for ServiceSpec {
    fn default() -> Self {
        ServiceSpec {
            container: Arc::default(),
            replicas: 1,
            restart: RestartPolicy::default(),
            health: HealthSpec::default(),
            ports: Vec::new(),
            expose: Vec::new(),
            depends_on: BTreeMap::new(),
            reservations: Reservations::default(),
            networks: BTreeSet::new(),
            mode: ServiceMode::default(),
            update: UpdateSpec::default(),
            rollback: UpdateSpec::default(),
            placement: PlacementSpec::default(),
            aliases: BTreeMap::new(),
            labels: BTreeMap::new(),
            drain_ms: DRAIN_DEFAULT_MS,
            drain_fixed: false,
            overlap_updates: false,
            overlap_writers: false,
            shared_storage: BTreeSet::new(),
            routes: Vec::new(),
            job: None,
            scale: None,
            canary: None,
            auto_update: None,
            affinity: Affinity::default(),
            discovery: BTreeSet::new(),
            failover: Failover::default(),
            links: BTreeMap::new(),
            connectivity: None,
        }
    }
}

/// What an earlier version wrote without a field has that field's default; writing it out would change hashes.
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn drain_default_ms() -> u64 {
    DRAIN_DEFAULT_MS
}

fn is_drain_default(ms: &u64) -> bool {
    *ms == DRAIN_DEFAULT_MS
}
