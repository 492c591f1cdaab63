//! The actions that `diff` returns, and the steps of a task. Containers are identified by Docker id.
//!
//! Types only. The worker executes them, and `Memory` tracks which are in flight.

use proto_model::id::TaskId;
use proto_model::task_state::TaskStatus;

use super::observed::VolumesByPath;

/// An action for the worker to execute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Send a task's full status to the server.
    Report {
        task: TaskId,
        status: TaskStatus,
    },
    /// Abort the task's step in progress, because the task must stop.
    Cancel {
        task: TaskId,
    },
    /// Stop or remove an unassigned container, as the server has ordered.
    CleanUpOrphan {
        container: String,
        step: Step,
    },
    Task {
        task: TaskId,
        step: Step,
    },
    /// Remove a named volume on the operator's request.
    RemoveVolume {
        /// The volume's name in Docker.
        name: String,
    },
}

impl Action {
    /// Execution order: actions that free resources come before those that use them.
    pub(super) fn rank(&self) -> u8 {
        match self {
            Action::Report { .. } => 0,
            Action::Cancel { .. } => 1,
            Action::Task { step: Step::Stop { .. }, .. } | Action::CleanUpOrphan { step: Step::Stop { .. }, .. } => 2,
            Action::CleanUpOrphan { .. } | Action::Task { step: Step::Remove { .. }, .. } => 3,
            Action::RemoveVolume { .. } => 4,
            Action::Task { .. } => 5,
        }
    }
}

/// An operation on a task. Each task runs at most one at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Pull the image and write configs and secrets, without creating a container.
    Fetch,
    /// Pull the image, write configs and secrets, and create the container.
    Prepare {
        /// Container names to try, in order.
        names: Vec<String>,
        /// `Fetch` has already run, so pull only if the image has since been removed.
        fetched: bool,
        /// The slot's existing anonymous volumes, reused if the image or manifest still declares their paths.
        volumes: VolumesByPath,
    },
    /// Start a created or exited container.
    Start { container: String },
    /// Run its `post_start` hooks.
    PostStart { container: String },
    /// Send the stop signal, then SIGKILL after the grace period.
    Stop { container: String, grace_ms: u64 },
    /// Remove a stopped container.
    Remove { container: String },
    /// Read the image's `HEALTHCHECK`.
    ReadImage,
    /// Rename a container, so that a slot's current container has the canonical name.
    Rename { container: String, name: String },
}
