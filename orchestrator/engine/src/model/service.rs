//! A service: a spec with a name and history.

use proto_model::id::{ServiceKey, ServiceName};
use proto_model::revision::{Revision, Uid, Wall};
use proto_model::spec::{
    Collision, Dependency, DependencyCondition, HealthSpec, MountSource, PortMode, PortSpec, ServiceMode, ServiceSpec,
    UpdateOrder, UpdateSpec, VolumeSpec,
};
use proto_model::task_state::Phase;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::Ipv4Addr;
use std::sync::Arc;

use super::data::{copies_wanted, name_of};
use super::{Canary, CanaryPhase, Lifecycle, Rollout, Scaling, Stop, Task, is_default};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Service {
    pub key: ServiceKey,
    pub uid: Uid,
    pub spec: Arc<ServiceSpec>,
    /// Its named volumes, by the manifest's names.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Counts the changes that needed new containers, from 1.
    pub generation: u64,
    /// Hash of the settings that need a new container. A task with a different hash is outdated.
    pub spec_hash: String,
    /// Dependencies whose condition was met once in this generation.
    pub gates: BTreeMap<ServiceName, Revision>,
    /// The latest rollout; `None` if the service has not changed since it was created.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rollout: Option<Rollout>,
    /// The service is being removed and waits for its tasks to stop.
    pub removing: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub lifecycle: Lifecycle,
    pub created_at: Wall,
    /// The revision of the last change to the desired state.
    pub modified: Revision,
    /// The service address: given with the first spec that has `connectivity`, and kept from then on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub address: Option<Ipv4Addr>,
    /// When it got each of its names, by `name_key`: on a shared network, the oldest claim to a name wins. `None` while
    /// its project names no network, and for names from before State version 11.
    #[serde(default, skip_serializing_if = "is_default")]
    pub names_since: Option<BTreeMap<String, Revision>>,
    /// It counts only while the spec has `scale`, and is kept for a rollback to such a spec. Since State version 11.
    #[serde(default, skip_serializing_if = "is_default")]
    pub scaling: Option<Arc<Scaling>>,
    /// While it is being removed: the new services that take over its hosts or published ports. It stands in for them
    /// until they are ready. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub successors: BTreeSet<ServiceName>,
    /// While it is stopped: the message for its visitors, or an empty text. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub maintenance: String,
    /// Its latest stop. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub last_stop: Option<Stop>,
}

impl Service {
    /// How many slots it has now, unless it is global.
    pub fn replicas(&self) -> u32 {
        match (&self.spec.scale, &self.scaling) {
            (Some(scale), Some(scaling)) => scale.limit(scaling.replicas),
            _ => self.spec.replicas,
        }
    }

    /// Whether it is scaled to zero, and a request would wake it.
    pub fn is_asleep(&self) -> bool {
        self.is_active() && self.spec.can_sleep() && self.replicas() == 0
    }

    pub fn is_updating(&self) -> bool {
        self.rollout.as_ref().is_some_and(|rollout| !rollout.is_done())
    }

    /// The canary of an unfinished rollout, in any phase.
    pub fn canary(&self) -> Option<&Canary> {
        self.rollout.as_ref().filter(|rollout| !rollout.is_done())?.canary.as_deref()
    }

    /// The canary for whose sake all old tasks keep running: it has been neither promoted nor rolled back.
    pub fn open_canary(&self) -> Option<&Canary> {
        let is_forward = self.rollout.as_ref()?.back.is_none();
        self.canary()
            .filter(|canary| is_forward && !matches!(canary.phase, CanaryPhase::Promoted | CanaryPhase::Superseded))
    }

    /// Whether its slots are kept filled and up to date.
    pub fn is_active(&self) -> bool {
        !self.removing && matches!(self.lifecycle, Lifecycle::Started | Lifecycle::OneOff { placed: false, .. })
    }

    pub fn is_standing_in(&self) -> bool {
        !self.successors.is_empty()
    }

    pub fn is_stopped(&self) -> bool {
        self.lifecycle == Lifecycle::Stopped
    }

    pub fn is_one_off(&self) -> bool {
        matches!(self.lifecycle, Lifecycle::OneOff { .. })
    }

    /// Whether it keeps the standby copy of a database in sync.
    pub fn is_follower(&self) -> bool {
        self.is_one_off() && self.spec.container.labels.contains_key(proto_model::label::FOLLOWER_OF)
    }

    pub fn awaits_completion_of(&self, other: &ServiceName) -> bool {
        self.spec.depends_on.get(other).is_some_and(|dependency| dependency.condition == DependencyCondition::Completed)
    }

    /// Whether it has one task on each eligible node instead of a number of replicas.
    pub fn is_global(&self) -> bool {
        self.spec.mode == ServiceMode::Global
    }

    /// Whether its manifest mounts the volume or host path of this name.
    pub fn mounts(&self, name: &str) -> bool {
        let is_it = |mount| name_of(&self.key.project, mount, &self.volumes).is_some_and(|own| own == name);
        self.spec.container.mounts.iter().any(is_it)
    }

    /// Like `mounts`, for the spec that an unfinished update would go back to.
    pub fn would_mount_after_rollback(&self, name: &str) -> bool {
        let from = self.rollout.as_ref().filter(|r| !r.is_done() && r.back.is_none()).and_then(|r| r.from.as_ref());
        from.is_some_and(|from| {
            let mut names = from.spec.container.mounts.iter().map(|m| name_of(&self.key.project, m, &from.volumes));
            names.any(|own| own.as_deref() == Some(name))
        })
    }

    /// Whether all its tasks use one copy of their data, which makes that the primary copy. A one-off task only borrows
    /// the copy of the service that it was made from.
    pub fn uses_primary_copy(&self) -> bool {
        copies_wanted(&self.spec) == 1 && !self.is_one_off()
    }

    /// The dependencies whose `depends_on` condition has not been met in this generation. A job has none: each of its
    /// runs waits by itself.
    pub fn unmet_dependencies(&self) -> impl Iterator<Item = (&ServiceName, &Dependency)> {
        self.spec.depends_on.iter().filter(|(name, _)| self.spec.job.is_none() && !self.gates.contains_key(*name))
    }

    /// Ports that Docker itself binds on the task's host.
    pub fn host_ports(&self) -> Vec<PortSpec> {
        self.spec.ports.iter().filter(|p| p.mode == PortMode::Host).cloned().collect()
    }

    /// Why the spec requires stop-first updates; `None` means start-first. `State::stop_first` also considers volumes
    /// declared by the image.
    ///
    /// The old and new container would conflict over a host port, or over data unless the spec lets writers overlap.
    pub fn stop_first(&self) -> Option<StopFirst> {
        match (self.spec.collision(), self.policy().order) {
            _ if self.spec.failover.lease_ms().is_some() => Some(StopFirst::Fenced),
            (Some(Collision::Volume(volume)), _) => Some(StopFirst::Volume { volume }),
            (Some(Collision::HostPort(port)), _) => Some(StopFirst::HostPort { port }),
            (_, Some(UpdateOrder::StopFirst)) => Some(StopFirst::Asked),
            (Some(Collision::HostPath(path)), None) => Some(StopFirst::HostPath { path }),
            (Some(Collision::HostPath(_)) | None, _) => None,
        }
    }

    /// Like `stop_first`, but also considers the anonymous volumes that replacements of `tasks` would inherit.
    pub fn stop_first_of<'a>(&self, tasks: impl IntoIterator<Item = &'a Task>) -> Option<StopFirst> {
        self.stop_first().or_else(|| {
            let mut paths = tasks.into_iter().flat_map(|t| t.status.volumes.keys());
            let path = paths.find(|path| !self.spec.container.covers(path))?;
            Some(StopFirst::SlotVolume { path: path.clone() })
        })
    }

    /// The settings for the current rollout: `rollback` during a rollback, otherwise `update`.
    pub fn policy(&self) -> &UpdateSpec {
        match self.rollout.as_ref().is_some_and(|r| r.back.is_some()) {
            true => &self.spec.rollback,
            false => &self.spec.update,
        }
    }

    /// Whether the task exited without completing and the restart policy will not restart it.
    pub fn gave_up(&self, task: &Task) -> bool {
        let status = &task.status;
        let starts_again = self.spec.restart.starts_again(status.failures_in_a_row);
        status.phase == Phase::Exited && status.retry_at.is_none() && !task.is_complete() && !starts_again
    }

    /// How long a started task may take until it is ready, in milliseconds.
    pub fn ready_within_ms(&self) -> u64 {
        let start_period_ms = match &self.spec.health {
            HealthSpec::Check(check) => check.start_period_ms,
            HealthSpec::FromImage | HealthSpec::Disabled => 0,
        };
        self.policy().deadline_ms.saturating_add(start_period_ms)
    }
}

/// Why the old task of a slot stops before the new one starts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StopFirst {
    /// The manifest says `order: stop-first`.
    Asked,
    /// The manifest says `on_lost: fence`.
    // Since version 10.
    Fenced,
    /// Both tasks would bind the same host port.
    HostPort { port: u16 },
    /// Both tasks would write to the same named volume.
    Volume {
        /// The volume's name in the manifest.
        volume: String,
    },
    /// Both tasks might write to the same host path.
    // Since version 10.
    HostPath { path: String },
    /// Both tasks would write to the same anonymous volume.
    // Since version 10.
    SlotVolume {
        /// The mount path in the container.
        path: String,
    },
}

impl fmt::Display for StopFirst {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StopFirst::Fenced => write!(f, "the service has `on_lost: fence`"),
            StopFirst::Asked => write!(f, "the service has `order: stop-first`"),
            StopFirst::HostPort { port } => write!(f, "{}", Collision::HostPort(*port)),
            StopFirst::Volume { volume } => write!(f, "{}", Collision::Volume(volume.clone())),
            StopFirst::HostPath { path } => write!(f, "{}", Collision::HostPath(path.clone())),
            StopFirst::SlotVolume { path } => write!(f, "both write to the anonymous volume at `{path}`"),
        }
    }
}

/// Hash of the container, volumes, host ports and health check. A change triggers a rolling update.
pub fn replacement_hash(spec: &ServiceSpec, volumes: &BTreeMap<String, VolumeSpec>) -> String {
    proto_model::digest::short_hash(&(&*spec.container, volumes, host_ports(spec), &spec.health))
}

/// Like `replacement_hash`, but also covers reservations and the fence. Used since State version 10.
pub fn whole_hash(spec: &ServiceSpec, volumes: &BTreeMap<String, VolumeSpec>) -> String {
    let hash = proto_model::digest::short_hash(&(
        &*spec.container,
        volumes,
        host_ports(spec),
        &spec.health,
        &spec.reservations,
    ));
    match spec.failover.lease_ms() {
        Some(lease_ms) => proto_model::digest::short_hash(&(hash, lease_ms)),
        None => hash,
    }
}

fn host_ports(spec: &ServiceSpec) -> Vec<&PortSpec> {
    spec.ports.iter().filter(|p| p.mode == PortMode::Host).collect()
}

/// The volumes of `all` that the spec mounts.
pub fn volumes_used(spec: &ServiceSpec, all: &BTreeMap<String, VolumeSpec>) -> BTreeMap<String, VolumeSpec> {
    let mut used = BTreeMap::new();
    for mount in &spec.container.mounts {
        if let MountSource::Volume { name, .. } = &mount.source
            && let Some(volume) = all.get(name)
        {
            used.insert(name.clone(), volume.clone());
        }
    }
    used
}
