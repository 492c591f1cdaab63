//! A task: one replica placed on one node. It is restarted in place or replaced, but never moved.

use proto_model::assignment::Desired;
use proto_model::compat::causes::Cause;
use proto_model::id::{NodeId, ServiceKey, Slot, TaskId};
use proto_model::revision::{Revision, Time, Uid, Wall};
use proto_model::spec::{ContainerSpec, HealthSpec, PortSpec, Reservations, Upload, VolumeSpec};
use proto_model::task_state::{Phase, TaskStatus};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::data::name_of;
use super::is_default;

/// A task. It holds its address and reservations until its stop is confirmed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Task {
    pub id: TaskId,
    pub uid: Uid,
    pub service: ServiceKey,
    pub slot: Slot,
    pub node: NodeId,
    /// The service's generation it was made from.
    pub generation: u64,
    /// The service's `spec_hash` when the task was created.
    pub spec_hash: String,
    pub container: Arc<ContainerSpec>,
    /// Named volumes it mounts.
    pub volumes: BTreeMap<String, VolumeSpec>,
    /// Ports Docker binds for it.
    pub host_ports: Vec<PortSpec>,
    /// The CPU and memory reserved for the task.
    pub reservations: Reservations,
    pub addresses: Vec<IpAddr>,
    pub desired: Desired,
    /// The status last reported by the agent.
    pub status: TaskStatus,
    pub created_at: Wall,
    /// `created_at` in cluster time.
    pub created: Time,
    /// Whether the task has ever been ready.
    pub was_ready: bool,
    /// Last revision that changed it.
    pub modified: Revision,
    /// Since when the current process has been continuously ready.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ready_since: Option<Time>,
    /// When its incarnation or phase last changed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub phase_since: Time,
    /// The task's most recent failure.
    #[serde(default, skip_serializing_if = "is_default")]
    pub setback: Option<Arc<Setback>>,
    /// With `Desired::Stop`: time between leaving discovery and the stop signal, in milliseconds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub drain_ms: u64,
    /// While the task is only prepared: the task that it will replace.
    #[serde(default, skip_serializing_if = "is_default")]
    pub succeeds: Option<TaskId>,
    /// The node on which a rebalancing wants it replaced.
    #[serde(default, skip_serializing_if = "is_default")]
    pub move_to: Option<NodeId>,
    /// The length of its lease, if its service was fenced when it was created.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lease_ms: Option<u64>,
    /// Its lease has expired and is never renewed: it does not run, whatever its status says.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fenced_off: bool,
    /// The health check that it was created with.
    pub health: HealthSpec,
    /// Set when it completes, if its service or a dependency has data. Since State version 12.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ran_on: Option<Arc<RanOn>>,
}

/// The data that has a completed task's work.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RanOn {
    /// The revision at which the completion was reported.
    pub completed: Revision,
    /// The `replaced_data::identity` of each copy.
    pub copies: BTreeSet<String>,
}

/// A task failure: its process exited, it became unhealthy, or it repeatedly failed to start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Setback {
    /// The revision at which the failure was reported.
    pub revision: Revision,
    /// The time of that report. Since State version 13.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at: Option<Time>,
    /// The start attempt that failed.
    pub incarnation: u32,
    pub cause: String,
    /// Last lines of its log.
    pub log: Vec<String>,
}

impl Task {
    /// Whether the task has not been asked to stop.
    pub fn is_wanted(&self) -> bool {
        self.desired != Desired::Stop
    }

    /// Whether the task only pulls its image for now, and starts once its predecessor has stopped.
    pub fn is_prepared_only(&self) -> bool {
        self.desired == Desired::Prepare
    }

    /// Whether its node has reported a container for it, running or not.
    pub fn has_container(&self) -> bool {
        matches!(self.status.phase, Phase::Starting | Phase::Running | Phase::Exited)
    }

    /// Whether the task is ready or has completed, and is not stopping.
    pub fn is_satisfied(&self) -> bool {
        self.is_wanted() && (self.status.is_ready() || self.is_complete())
    }

    /// Whether it has had a setback, and has not worked for a while since.
    pub fn has_failed(&self) -> bool {
        self.setback.is_some() && (!self.is_satisfied() || self.status.failures_in_a_row > 0)
    }

    /// Describes a persistent volume or host path that the task writes to, if any.
    pub fn written(&self) -> Option<String> {
        let anonymous = || self.status.volumes.keys().next().map(|path| format!("the volume at `{path}`"));
        self.container.written().or_else(anonymous)
    }

    /// Its process ended with 0 and is not to be started again.
    pub fn is_complete(&self) -> bool {
        // The agent counts even exit code 0 as a failure if the restart policy restarts the process.
        let is_counted = self.status.failures_in_a_row > 0 || self.status.retry_at.is_some();
        self.status.phase == Phase::Exited && self.status.exit_code == Some(0) && !is_counted
    }

    /// Whether somebody has stopped its container, and `restart: unless-stopped` leaves it so.
    pub fn is_stopped_from_outside(&self) -> bool {
        self.status.phase == Phase::Exited && self.status.cause() == Cause::StoppedFromOutside
    }

    /// Whether its last try to get its image has failed.
    pub fn lacks_image(&self) -> bool {
        !self.has_container() && self.status.cause() == Cause::ImagePull
    }

    /// The uploads that it mounts, and those that its volumes are created with.
    pub fn uploads(&self) -> impl Iterator<Item = &Upload> {
        self.container.uploads().chain(self.volumes.values().flat_map(|volume| &volume.seed))
    }

    /// Whether its container mounts the volume or host path of this name.
    pub fn mounts(&self, name: &str) -> bool {
        let is_it = |mount| name_of(&self.service.project, mount, &self.volumes).is_some_and(|own| own == name);
        self.container.mounts.iter().any(is_it) || self.status.volumes.values().any(|own| own == name)
    }
}
