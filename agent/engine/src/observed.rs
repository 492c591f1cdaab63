//! The agent's cache of Docker's container states.
//!
//! Complete only after a full list. A container is dropped only if a full list lacks it or Docker reports it as not
//! found. Filled by the worker, read by `diff`.

use proto_model::assignment::Assignment;
use proto_model::id::{ServiceKey, Slot, TaskId};
use proto_model::revision::Wall;
use std::collections::{BTreeMap, BTreeSet};

/// Containers of ours on this node, by Docker id.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Observed {
    complete: bool,
    /// Whether one list has been applied for all tasks.
    is_filled: bool,
    containers: BTreeMap<String, Container>,
}

/// Maps a path in the container to a Docker volume name.
pub type VolumesByPath = BTreeMap<String, String>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    pub id: String,
    pub name: String,
    /// Read from the container's labels, like the next four fields.
    pub task: TaskId,
    pub service: ServiceKey,
    pub slot: Slot,
    pub generation: u64,
    /// Hash of the spec it was made from.
    pub spec_hash: String,
    /// Both named and anonymous volumes.
    pub volumes: VolumesByPath,
    /// Set if it is somebody's copy of our container, with the same labels, that differs from it: says how.
    pub drift: Option<&'static str>,
    /// It runs a database whose settings were mounted from a directory that has since been replaced or deleted.
    pub has_lost_settings: bool,
    pub state: ContainerState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContainerState {
    /// Made, never started.
    Created,
    Running {
        /// Docker's start time, which distinguishes one run of a container from the next.
        started_at: Wall,
        /// The process id on the host.
        pid: i64,
    },
    Exited(Exit),
    /// Paused, restarting or unrecognized: wait and inspect again. The text is for diagnosis only.
    Transitional(String),
    /// Half removed: it can only be removed.
    Dead,
}

/// How a process ended.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exit {
    pub started_at: Option<Wall>,
    pub finished_at: Option<Wall>,
    /// `None` if unknown.
    pub code: Option<i32>,
    pub oom_killed: bool,
    /// Docker's error message, if any.
    pub error: String,
    /// Exited with 0 without being asked to stop. False if unknown.
    pub by_itself: bool,
    /// Somebody asked Docker to stop or kill it, while Docker itself kept running. False if unknown.
    pub on_request: bool,
}

impl ContainerState {
    /// Says whether somebody asked for the exit, if it has exited. `None`: nothing tells.
    pub fn ended(self, on_request: Option<bool>) -> ContainerState {
        match self {
            ContainerState::Exited(exit) => {
                let by_itself = exit.code == Some(0) && on_request == Some(false);
                ContainerState::Exited(Exit { by_itself, on_request: on_request == Some(true), ..exit })
            }
            other => other,
        }
    }

    /// The start time of the current or last run, if known.
    pub fn started_at(&self) -> Option<Wall> {
        match self {
            ContainerState::Running { started_at, .. } => Some(*started_at),
            ContainerState::Exited(exit) => exit.started_at,
            ContainerState::Created | ContainerState::Transitional(_) | ContainerState::Dead => None,
        }
    }

    /// Whether the container must be stopped before it can be removed.
    pub fn needs_stop(&self) -> bool {
        matches!(self, ContainerState::Running { .. } | ContainerState::Transitional(_))
    }
}

impl Observed {
    /// Whether a full list has arrived since Docker was last unreachable.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    pub fn containers(&self) -> impl Iterator<Item = &Container> {
        self.containers.values()
    }

    pub fn of_task(&self, task: TaskId) -> impl Iterator<Item = &Container> {
        self.containers.values().filter(move |c| c.task == task)
    }

    pub fn get(&self, id: &str) -> Option<&Container> {
        self.containers.get(id)
    }

    /// Applies a full container list, except for the tasks in `newer`, whose cached state is more recent.
    ///
    /// Before the first list, the cache has no such state. If that list is outdated for a task, the cache stays
    /// incomplete, and the caller must list again. The task would otherwise seem to have no container.
    pub fn replace_all(&mut self, list: Vec<Container>, newer: &BTreeSet<TaskId>) {
        self.is_filled |= list.iter().all(|c| !newer.contains(&c.task));
        self.containers.retain(|_, c| newer.contains(&c.task));
        for container in list {
            if !newer.contains(&container.task) {
                self.containers.insert(container.id.clone(), container);
            }
        }
        self.complete = self.is_filled;
    }

    /// Stores the result of an inspect.
    pub fn put(&mut self, container: Container) {
        self.containers.insert(container.id.clone(), container);
    }

    /// Drops a container that Docker reported as not found.
    pub fn gone(&mut self, id: &str) {
        self.containers.remove(id);
    }

    /// Marks the cache as stale when Docker is unreachable. `diff` does nothing until the next full list.
    pub fn mark_stale(&mut self) {
        self.complete = false;
    }
}

/// Whether the container was created from the current assignment.
fn matches(assignment: &Assignment, container: &Container) -> bool {
    container.task == assignment.task
        && container.spec_hash == assignment.spec_hash
        && container.generation == assignment.generation
        && container.drift.is_none()
}

/// The container that matches the current assignment, preferring a running one.
pub fn current<'a>(assignment: &Assignment, observed: &'a Observed) -> Option<&'a Container> {
    observed.of_task(assignment.task).filter(|c| matches(assignment, c)).max_by_key(|c| (rank(&c.state), &c.id))
}

fn rank(state: &ContainerState) -> u8 {
    match state {
        ContainerState::Dead => 0,
        ContainerState::Created => 1,
        ContainerState::Exited(_) => 2,
        ContainerState::Transitional(_) => 3,
        ContainerState::Running { .. } => 4,
    }
}
