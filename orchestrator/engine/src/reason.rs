//! Why a change is planned: the event users see and part of the answer of `ctl why`.

use proto_model::compat::causes::MAKES_ROOM_FOR;
use proto_model::id::{NodeId, ServiceKey, ServiceName, TaskId};
use proto_model::limits::LEASE_MS;
use proto_model::spec::DependencyCondition;
use serde::{Deserialize, Serialize};
use std::fmt;

use super::model::StopFirst;
use super::state::State;
use super::words::span;
use crate::liveness::failover::BRAKE_MS;
use proto_model::compat::versions::{
    ENGINE_LOSS, FAILOVER, FIRST_VERSION, HOST_PATHS, LIFECYCLE, SCALING, SHUTDOWNS, SLOT_VOLUMES,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// A wanted slot has no task.
    SlotEmpty,
    /// The container's spec changed; the new one starts before the old one stops.
    SpecChanged,
    /// The container's spec changed; the old one must stop first.
    SpecChangedStopFirst,
    /// The spec changed; the new task pulls its image while the old one runs, and starts after that one stops.
    Prepares {
        because: StopFirst,
    },
    /// The task being replaced has stopped.
    PredecessorStopped,
    /// A task of the new spec failed.
    NewTaskFailed,
    /// A task of the new spec was started and did not get ready.
    NotReadyInTime {
        ms: u64,
    },
    /// No node could hold a task of the new spec.
    NotPlacedInTime {
        ms: u64,
    },
    /// The slot is due for an update, but its new task is unschedulable.
    NoNodeNow,
    /// More slots failed than `max_failure_ratio` allows.
    TooManyFailed {
        failed: u32,
        allowed: u32,
    },
    /// Those slots that did not fail are done.
    OthersDone,
    /// Every slot is done.
    AllDone,
    /// Every slot that a node can hold is done.
    PlacedDone {
        /// Slots that no node can hold.
        without_node: u32,
    },
    /// Its successor is ready.
    Superseded {
        by: TaskId,
    },
    /// Its spec was replaced by a later one before it became ready.
    NeverReady,
    /// Fewer replicas are wanted.
    ScaledDown {
        replicas: u32,
    },
    /// A global service's task is on an ineligible node, or in another node's slot.
    Misplaced {
        because: String,
    },
    /// The task's service was deleted or pruned.
    ServiceRemoved,
    ServiceStopped,
    OneOffExpired,
    /// The project of the task or volume is being deleted.
    ProjectDeleted,
    /// The task's node is marked down.
    NodeLost {
        node: NodeId,
    },
    /// The task does not run, and its node's Docker Engine cannot start it.
    EngineDown {
        node: NodeId,
    },
    /// A replacement is not needed after all.
    NodeCameBack {
        node: NodeId,
    },
    /// The task failed repeatedly on its node.
    KeptFailing {
        /// Failures in a row.
        failures: u32,
    },
    /// The node was silent for longer than its lease.
    LeaseExpired,
    /// A lost node sends heartbeats again.
    HeardAgain,
    /// Most nodes fell silent at once, so the fault may be on the servers' side.
    ManySilent {
        silent: u32,
        nodes: u32,
    },
    /// The time of the brake is over.
    StillSilent,
    /// The nodes that seemed to fall silent with this one were only late.
    OthersAnswer,
    /// A fenced task's lease was not renewed.
    FenceExpired {
        ms: u64,
    },
    /// An operator wants the task's node empty.
    NodeDraining {
        node: NodeId,
    },
    /// The host of the task's node is shutting down.
    HostShuttingDown {
        node: NodeId,
    },
    /// The task does not serve, and the disk of its node is full.
    DiskFull {
        node: NodeId,
    },
    /// Another node has fewer tasks.
    Rebalancing,
    /// The target of a rebalancing cannot hold the task, or its replacement failed there.
    MoveFailed,
    /// The task has volumes that its service went on without.
    VolumeAbandoned,
    /// The task has a volume that an operator copies.
    VolumeLocked,
    /// Nobody prolonged the lock of a volume.
    LockExpired,
    /// A deleted volume has been kept for its time.
    DeletionExpired,
    /// A dependency's condition is met.
    DependencyMet {
        dependency: ServiceName,
        condition: DependencyCondition,
    },
    /// An optional dependency does not exist.
    DependencyAbsent {
        dependency: ServiceName,
    },
    /// The last task of a service or project being deleted has stopped.
    NothingLeft,
    /// Nothing refers to it any more.
    Unreferenced,
    /// An orphaned container belongs to a task that was already confirmed stopped.
    StoppedBefore,
    /// An orphaned container has a task id that State does not account for; it is kept for an operator to decide.
    NeverMade,
    /// An orphaned container no longer exists.
    ContainerGone,
    /// A service of a project with a higher priority needs the task's reservations.
    Preempted {
        by: ServiceKey,
    },
    /// The task's node breaks a rule of `x-wherry.placement`.
    AffinityBroken {
        because: String,
    },
}

impl Reason {
    /// The minimum State version that supports this reason.
    pub fn version(&self) -> u32 {
        match self {
            Reason::Prepares { because: StopFirst::SlotVolume { .. } } => SLOT_VOLUMES,
            Reason::Prepares { because: StopFirst::HostPath { .. } } => HOST_PATHS,
            Reason::ServiceStopped | Reason::OneOffExpired => LIFECYCLE,
            Reason::HostShuttingDown { .. } => SHUTDOWNS,
            Reason::EngineDown { .. } => ENGINE_LOSS,
            Reason::Preempted { .. } | Reason::AffinityBroken { .. } => SCALING,
            Reason::Prepares { because: StopFirst::Fenced }
            | Reason::ManySilent { .. }
            | Reason::StillSilent
            | Reason::OthersAnswer
            | Reason::FenceExpired { .. }
            | Reason::NodeDraining { .. }
            | Reason::DiskFull { .. }
            | Reason::Rebalancing
            | Reason::MoveFailed
            | Reason::VolumeAbandoned
            | Reason::VolumeLocked
            | Reason::LockExpired => FAILOVER,
            Reason::DeletionExpired => proto_model::compat::versions::DELETED_VOLUMES,
            _ => FIRST_VERSION,
        }
    }

    /// The text of its event, with nodes by their names. Older logs replay to the words that they had.
    pub fn in_words(&self, state: &State) -> String {
        let is_old = state.version() < FAILOVER;
        match self {
            Reason::LeaseExpired if is_old => "silent for longer than its lease".to_owned(),
            Reason::NodeLost { node } if is_old => format!("node {node} is lost"),
            Reason::NodeCameBack { node } if is_old => {
                format!("node {node} came back before the replacement was ready")
            }
            Reason::NodeLost { node }
            | Reason::NodeCameBack { node }
            | Reason::NodeDraining { node }
            | Reason::EngineDown { node }
            | Reason::HostShuttingDown { node }
            | Reason::DiskFull { node } => self.to_string().replace(&node.to_string(), &state.node_name(*node)),
            _ => self.to_string(),
        }
    }

    /// A stable word, which the API gives for each change of a plan.
    pub fn kind(&self) -> &'static str {
        match self {
            Reason::SlotEmpty => "slot-empty",
            Reason::SpecChanged => "spec-changed",
            Reason::SpecChangedStopFirst => "spec-changed-stop-first",
            Reason::Prepares { .. } => "prepares",
            Reason::PredecessorStopped => "predecessor-stopped",
            Reason::NewTaskFailed => "new-task-failed",
            Reason::NotReadyInTime { .. } => "not-ready-in-time",
            Reason::NotPlacedInTime { .. } => "not-placed-in-time",
            Reason::NoNodeNow => "no-node-now",
            Reason::TooManyFailed { .. } => "too-many-failed",
            Reason::OthersDone => "others-done",
            Reason::AllDone => "all-done",
            Reason::PlacedDone { .. } => "placed-done",
            Reason::Superseded { .. } => "superseded",
            Reason::NeverReady => "never-ready",
            Reason::ScaledDown { .. } => "scaled-down",
            Reason::Misplaced { .. } => "misplaced",
            Reason::ServiceStopped => "service-stopped",
            Reason::OneOffExpired => "one-off-expired",
            Reason::ServiceRemoved => "service-removed",
            Reason::ProjectDeleted => "project-deleted",
            Reason::NodeLost { .. } => "node-lost",
            Reason::EngineDown { .. } => "engine-down",
            Reason::NodeCameBack { .. } => "node-came-back",
            Reason::KeptFailing { .. } => "kept-failing",
            Reason::LeaseExpired => "lease-expired",
            Reason::HeardAgain => "heard-again",
            Reason::ManySilent { .. } => "many-silent",
            Reason::StillSilent => "still-silent",
            Reason::OthersAnswer => "others-answer",
            Reason::FenceExpired { .. } => "fence-expired",
            Reason::NodeDraining { .. } => "node-draining",
            Reason::HostShuttingDown { .. } => "host-shutting-down",
            Reason::DiskFull { .. } => "disk-full",
            Reason::Rebalancing => "rebalancing",
            Reason::MoveFailed => "move-failed",
            Reason::VolumeAbandoned => "volume-abandoned",
            Reason::VolumeLocked => "volume-locked",
            Reason::LockExpired => "lock-expired",
            Reason::DeletionExpired => "deletion-expired",
            Reason::DependencyMet { .. } => "dependency-met",
            Reason::DependencyAbsent { .. } => "dependency-absent",
            Reason::NothingLeft => "nothing-left",
            Reason::Unreferenced => "unreferenced",
            Reason::StoppedBefore => "stopped-before",
            Reason::NeverMade => "never-made",
            Reason::ContainerGone => "container-gone",
            Reason::Preempted { .. } => "preempted",
            Reason::AffinityBroken { .. } => "affinity-broken",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::SlotEmpty => write!(f, "a replica is missing"),
            Reason::SpecChanged => {
                write!(f, "the configuration changed; the old task serves until the new task is ready")
            }
            Reason::SpecChangedStopFirst => {
                write!(f, "the configuration changed; the new task starts once the old task has stopped")
            }
            Reason::Prepares { because } => {
                write!(
                    f,
                    "the configuration changed. The new task starts only after the old task has stopped, \
                     because {because}"
                )
            }
            Reason::PredecessorStopped => write!(f, "the old task has stopped"),
            Reason::NewTaskFailed => write!(f, "a task with the new configuration failed"),
            Reason::NotReadyInTime { ms } => write!(f, "still not ready after the time limit of {}", span(*ms)),
            Reason::NotPlacedInTime { ms } => {
                write!(f, "the time limit of {} for finding a node has passed", span(*ms))
            }
            Reason::NoNodeNow => write!(f, "this replica is next to be updated, but no node can run it now"),
            Reason::TooManyFailed { failed, allowed } => {
                write!(f, "too many replicas failed: {failed}, with {allowed} allowed")
            }
            Reason::OthersDone => write!(f, "at least one replica failed to update; any others are updated"),
            Reason::AllDone => write!(f, "all replicas are updated"),
            Reason::PlacedDone { without_node } => {
                write!(f, "all replicas are updated, except for {without_node} that no node can run")
            }
            Reason::Superseded { by } => write!(f, "the replacement task {by} is ready"),
            Reason::NeverReady => write!(f, "a newer configuration replaced the task before it was ready"),
            Reason::ScaledDown { replicas } => write!(f, "scaled down to {replicas}"),
            Reason::Misplaced { because } => write!(f, "the task is on the wrong node: {because}"),
            Reason::ServiceStopped => write!(f, "an operator stopped the service"),
            Reason::OneOffExpired => {
                write!(f, "automatic cleanup of a one-off container that is not running")
            }
            Reason::ServiceRemoved => write!(f, "the service is being removed"),
            Reason::ProjectDeleted => write!(f, "the project is being deleted"),
            Reason::NodeLost { node } => write!(f, "{node} is lost"),
            Reason::EngineDown { node } => write!(f, "the Docker Engine of {node} is down"),
            Reason::NodeCameBack { node } => {
                write!(f, "this replacement is not needed, because the original task still runs on {node}")
            }
            Reason::KeptFailing { failures } => {
                write!(f, "the previous task failed {failures} times in a row on the node where it ran")
            }
            Reason::LeaseExpired => write!(f, "no heartbeat for {}", span(LEASE_MS)),
            Reason::HeardAgain => write!(f, "the node is responding again"),
            Reason::ManySilent { silent, nodes } => write!(
                f,
                "{silent} of {nodes} nodes stopped responding at the same time, which may be a network fault. \
                 Wherry waits {} before it replaces their tasks. To skip the wait for a node that is really down, \
                 run `ctl node confirm-lost NODE`",
                span(BRAKE_MS)
            ),
            Reason::StillSilent => write!(f, "still not responding after {}", span(BRAKE_MS)),
            Reason::OthersAnswer => {
                write!(
                    f,
                    "this node is still down, but other nodes respond again, so Wherry no longer delays \
                     replacing its tasks"
                )
            }
            Reason::FenceExpired { ms } => {
                write!(
                    f,
                    "the task's node was out of contact for {}, so the task was killed, as `on_lost: fence` requires",
                    span(*ms)
                )
            }
            Reason::NodeDraining { node } => write!(f, "{node} is being drained"),
            Reason::HostShuttingDown { node } => write!(f, "{node} is shutting down"),
            Reason::DiskFull { node } => write!(f, "the disk of {node} is full"),
            Reason::Rebalancing => write!(f, "tasks are being rebalanced across the nodes"),
            Reason::MoveFailed => write!(f, "the task cannot run on the destination node"),
            Reason::VolumeAbandoned => {
                write!(f, "the task uses an old copy of a volume, which its service no longer uses")
            }
            Reason::VolumeLocked => write!(f, "the task's volume is being copied"),
            Reason::DeletionExpired => write!(f, "the time for undoing its deletion is over"),
            Reason::LockExpired => write!(f, "an operation that was copying the volume's data did not finish"),
            Reason::DependencyMet { dependency, condition } => {
                write!(f, "`{dependency}` is {condition}")
            }
            Reason::DependencyAbsent { dependency } => write!(f, "the optional dependency `{dependency}` is absent"),
            Reason::NothingLeft => write!(f, "its last task has been removed"),
            Reason::Unreferenced => write!(f, "no longer used by any service"),
            Reason::StoppedBefore => write!(f, "the container's task has already stopped"),
            Reason::NeverMade => write!(
                f,
                "has Wherry's labels but belongs to no known task, so Wherry leaves it alone. If you do not \
                 need the container, remove it with Docker"
            ),
            Reason::ContainerGone => write!(f, "the container no longer exists"),
            // The task's own project reads this, so it does not name the other.
            Reason::Preempted { .. } => write!(f, "{MAKES_ROOM_FOR}a project with a higher priority"),
            Reason::AffinityBroken { because } => {
                write!(f, "moving off a node that breaks a placement rule ({because})")
            }
        }
    }
}
