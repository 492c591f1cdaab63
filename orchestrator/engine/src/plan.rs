//! The output of `reconcile`: fully specified changes, each with its preconditions and its reason.

use proto_model::assignment::Verdict;
use proto_model::id::{BlobDigest, NodeId, ProjectName, ServiceKey, ServiceName, Slot, TaskId};
use proto_model::revision::Revision;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

use super::model::{VolumeKey, is_default};
use super::reason::Reason;
use super::words::span;
use proto_model::compat::versions::FIRST_VERSION;

/// Changes proposed against one revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The revision it was made from.
    pub base: Revision,
    /// In the order they are to be made.
    pub changes: Vec<Planned>,
    /// Unschedulable slots. For diagnostics only; not written to the Raft log.
    #[serde(skip)]
    pub unplaced: Vec<Unplaced>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Planned {
    pub change: Change,
    /// Preconditions: the change is rejected if any of these objects was modified since.
    pub requires: Vec<Requires>,
    pub reason: Reason,
}

/// What a plan can do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Creates a task that starts right away.
    CreateTask { service: ServiceKey, slot: Slot, node: NodeId },
    /// Creates a task that pulls its image but does not start, because its predecessor still runs.
    PrepareTask {
        service: ServiceKey,
        slot: Slot,
        node: NodeId,
        /// The task to be replaced.
        succeeds: TaskId,
    },
    /// A prepared task starts.
    RunTask { task: TaskId },
    /// Asks a task to stop. It leaves State when its stop is confirmed.
    StopTask {
        task: TaskId,
        /// Time between leaving discovery and the stop signal, in milliseconds; 0 when nobody takes over.
        #[serde(default, skip_serializing_if = "is_default")]
        drain_ms: u64,
    },
    /// A slot's new task failed.
    FailSlot {
        service: ServiceKey,
        slot: Slot,
        /// The failed task; `None` if the slot was unschedulable.
        task: Option<TaskId>,
        cause: String,
    },
    /// Records that a slot is due for an update but unschedulable, which starts its deadline.
    HoldSlot { service: ServiceKey, slot: Slot },
    /// Restores every service that the failed release changed, as a new release.
    RollBack {
        /// The service whose rollout failed.
        service: ServiceKey,
    },
    /// A rollout waits for an operator.
    PauseRollout { service: ServiceKey },
    /// Marks a rollout as failed without rolling back.
    FailRollout { service: ServiceKey },
    /// A rollout is over.
    FinishRollout { service: ServiceKey },
    /// Records that a `depends_on` condition was met. It is not checked again in this generation.
    LatchGate { service: ServiceKey, dependency: ServiceName },
    /// A node is lost.
    MarkDown { node: NodeId },
    /// A lost node sends heartbeats again.
    MarkUp { node: NodeId },
    /// Holds back the replacement of a lost node's tasks, or ends that.
    SetBrake { node: NodeId, on: bool },
    /// Stops a task whose lease has expired, and lets the next one of its slot have a lease.
    FenceTask { task: TaskId },
    /// Has these tasks, which may be none, replaced on a node that has joined or returned.
    Refill { node: NodeId, tasks: Vec<TaskId> },
    /// A task that a rebalancing wanted elsewhere stays.
    CancelMove { task: TaskId },
    /// Ends the lock of a volume, if it has expired.
    UnlockVolume { volume: VolumeKey },
    /// A service whose last task has gone leaves State.
    ForgetService { service: ServiceKey },
    /// A project whose last service has gone leaves State.
    ForgetProject { project: ProjectName },
    /// A volume is to be removed by its node.
    RemoveVolume { volume: VolumeKey },
    /// A removed volume leaves State.
    ForgetVolume { volume: VolumeKey },
    /// A deleted volume has expired, and is to be destroyed by its node.
    PurgeVolume { node: NodeId, kept_as: String },
    /// Deletes an unreferenced config or secret.
    ForgetBlob { digest: BlobDigest },
    /// Decides what to do with an orphan: a container with Wherry's labels that is not assigned to the node.
    #[serde(rename = "judge_stranger")]
    DecideOrphan {
        node: NodeId,
        /// Its Docker id.
        container: String,
        /// Keep or stop; `None`: it is gone, forget the verdict.
        verdict: Option<Verdict>,
    },
}

/// Why no node took a task: how many nodes each filter refused, with one example each.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Unplaceable {
    /// The number of nodes considered.
    pub nodes: u32,
    /// By filter name: the number of rejected nodes, and the first rejection's text.
    pub refusals: BTreeMap<String, (u32, String)>,
    /// The hostname, if the slot is tied to a single node.
    pub only: Option<String>,
    /// The slot is tied to that node by its volumes, not by being global.
    pub has_data: bool,
}

impl fmt::Display for Unplaceable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.nodes == 0 {
            return write!(f, "there is no node");
        }
        if let Some(only) = &self.only {
            let why = self.refusals.values().map(|(_, words)| words.as_str()).next().unwrap_or_default();
            let because = if self.has_data { "which has the task's data" } else { "which this replica belongs to" };
            return write!(f, "{only}, {because}, cannot run it: {why}");
        }
        write!(f, "0 of {} node{} can run it: ", self.nodes, if self.nodes == 1 { "" } else { "s" })?;
        for (i, (count, example)) in self.refusals.values().enumerate() {
            if i > 0 {
                write!(f, "; ")?;
            }
            match self.nodes {
                1 => write!(f, "{example}")?,
                _ => write!(f, "on {count} of them, {example}")?,
            }
        }
        Ok(())
    }
}

/// A precondition of a change: the object was last modified at the given revision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Requires {
    Service(ServiceKey, Revision),
    Task(TaskId, Revision),
    Node(NodeId, Revision),
    Project(ProjectName, Revision),
}

/// A slot that could not be filled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unplaced {
    pub service: ServiceKey,
    pub slot: Slot,
    pub why: Unplaceable,
}

impl Plan {
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// The minimum State version for this plan's reasons. A new `Change` variant must be accounted for here too.
    pub fn version(&self) -> u32 {
        self.changes.iter().map(|p| p.reason.version()).max().unwrap_or(FIRST_VERSION)
    }
}

// === impl Change ===

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Change::CreateTask { service, slot, node } => write!(f, "create {service}.{slot} on {node}"),
            Change::PrepareTask { service, slot, node, succeeds } => {
                write!(f, "prepare {service}.{slot} on {node} in place of {succeeds}")
            }
            Change::RunTask { task } => write!(f, "start {task}"),
            Change::StopTask { task, drain_ms: 0 } => write!(f, "stop {task}"),
            Change::StopTask { task, drain_ms } => write!(f, "drain {task} for {} and stop it", span(*drain_ms)),
            Change::FailSlot { service, slot, cause, .. } => {
                write!(f, "mark the update of {service}.{slot} as failed ({cause})")
            }
            Change::HoldSlot { service, slot } => write!(f, "hold {service}.{slot}"),
            Change::RollBack { service } => write!(f, "roll back {service}"),
            Change::PauseRollout { service } => write!(f, "pause the rollout of {service}"),
            Change::FailRollout { service } => write!(f, "mark the update of {service} as failed"),
            Change::FinishRollout { service } => write!(f, "end the rollout of {service}"),
            Change::LatchGate { service, dependency } => write!(f, "unblock {service} (depends on {dependency})"),
            Change::MarkDown { node } => write!(f, "mark {node} down"),
            Change::MarkUp { node } => write!(f, "mark {node} up"),
            Change::SetBrake { node, on: true } => write!(f, "hold the tasks of {node}"),
            Change::SetBrake { node, on: false } => write!(f, "release the tasks of {node}"),
            Change::FenceTask { task } => write!(f, "fence {task} off"),
            Change::Refill { node, tasks } => write!(f, "move {} tasks to {node}", tasks.len()),
            Change::CancelMove { task } => write!(f, "leave {task} where it is"),
            Change::UnlockVolume { volume } => write!(f, "unlock volume {}/{}", volume.project, volume.name),
            Change::ForgetService { service } => write!(f, "forget service {service}"),
            Change::ForgetProject { project } => write!(f, "forget project {project}"),
            Change::RemoveVolume { volume } => write!(f, "remove volume {}/{}", volume.project, volume.name),
            Change::ForgetVolume { volume } => write!(f, "forget volume {}/{}", volume.project, volume.name),
            Change::PurgeVolume { kept_as, .. } => write!(f, "purge volume {kept_as}"),
            Change::ForgetBlob { digest } => write!(f, "forget content {}", &digest.0[..digest.0.len().min(12)]),
            Change::DecideOrphan { container, verdict, .. } => {
                let word = match verdict {
                    Some(Verdict::Keep) => "keep",
                    Some(Verdict::Stop) => "stop",
                    None => "forget",
                };
                write!(f, "{word} orphaned container {}", &container[..container.floor_char_boundary(12)])
            }
        }
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for planned in &self.changes {
            writeln!(f, "{}: {}", planned.change, planned.reason)?;
        }
        for unplaced in &self.unplaced {
            writeln!(f, "cannot place {}.{}: {}", unplaced.service, unplaced.slot, unplaced.why)?;
        }
        Ok(())
    }
}
