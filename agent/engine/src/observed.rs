//! What the Docker Engine says, in our words.
//!
//! Never guesses: it is complete only after a whole list, and a container is gone only when a whole list lacks it or
//! the engine said so of that very container. Filled by the worker, read by `diff`.

use proto::id::{ServiceKey, Slot, TaskId};
use proto::revision::Wall;
use std::collections::{BTreeMap, BTreeSet};

/// Containers of ours on this node, by Docker id.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Observed {
    complete: bool,
    containers: BTreeMap<String, Container>,
}

/// Docker's volumes by the path inside at which a container has them; the value is the name in Docker.
pub type VolumesByPath = BTreeMap<String, String>;

/// One container of ours.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container {
    /// Docker's id.
    pub id: String,
    pub name: String,
    /// The task its label names.
    pub task: TaskId,
    /// Its service by its labels.
    pub service: ServiceKey,
    /// Its slot by its label.
    pub slot: Slot,
    /// Its generation by its label.
    pub generation: u64,
    /// Hash of the spec it was made from.
    pub spec_hash: String,
    /// With a name or without.
    pub volumes: VolumesByPath,
    pub state: ContainerState,
}

/// Where a container is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ContainerState {
    /// Made, never started.
    Created,
    /// Its process runs.
    Running {
        /// Since when, by the engine's clock: tells one run of a container from the next.
        started_at: Wall,
        /// On the host.
        pid: i64,
    },
    /// Its process ended.
    Exited(Exit),
    /// Paused, restarting, or a word we do not know: wait and look again. The text is for diagnosis only.
    Transitional(String),
    /// Half removed: it can only be removed.
    Dead,
}

/// How a process ended.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exit {
    /// When it had started.
    pub started_at: Option<Wall>,
    pub finished_at: Option<Wall>,
    /// Its exit code; `None` when nobody can say.
    pub code: Option<i32>,
    /// Killed by the kernel for memory.
    pub oom_killed: bool,
    /// What the engine says of it.
    pub error: String,
    /// With code 0: nobody had asked it to end. False where nobody knows.
    pub by_itself: bool,
}

impl ContainerState {
    /// Sets `Exit::by_itself`, if it has exited.
    pub fn ended(self, by_itself: bool) -> ContainerState {
        match self {
            ContainerState::Exited(exit) => ContainerState::Exited(Exit { by_itself, ..exit }),
            other => other,
        }
    }

    /// When its present or last process began; `None` if there was none, or nobody can say.
    pub fn started_at(&self) -> Option<Wall> {
        match self {
            ContainerState::Running { started_at, .. } => Some(*started_at),
            ContainerState::Exited(exit) => exit.started_at,
            ContainerState::Created | ContainerState::Transitional(_) | ContainerState::Dead => None,
        }
    }

    /// It must be stopped before it can be removed.
    pub fn needs_stop(&self) -> bool {
        matches!(self, ContainerState::Running { .. } | ContainerState::Transitional(_))
    }
}

impl Observed {
    /// Has everything been seen since the engine was last known to answer?
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// All containers, by Docker id.
    pub fn containers(&self) -> impl Iterator<Item = &Container> {
        self.containers.values()
    }

    /// Containers of one task.
    pub fn of_task(&self, task: TaskId) -> impl Iterator<Item = &Container> {
        self.containers.values().filter(move |c| c.task == task)
    }

    pub fn get(&self, id: &str) -> Option<&Container> {
        self.containers.get(id)
    }

    /// A whole list came. What it says of tasks in `newer` is older than what is known of them and is left out.
    pub fn replace_all(&mut self, list: Vec<Container>, newer: &BTreeSet<TaskId>) {
        self.containers.retain(|_, c| newer.contains(&c.task));
        for container in list {
            if !newer.contains(&container.task) {
                self.containers.insert(container.id.clone(), container);
            }
        }
        self.complete = true;
    }

    /// One container was looked at.
    pub fn put(&mut self, container: Container) {
        self.containers.insert(container.id.clone(), container);
    }

    /// The engine said that this very container does not exist.
    pub fn gone(&mut self, id: &str) {
        self.containers.remove(id);
    }

    /// The engine does not answer: nothing is done until the next whole list.
    pub fn doubt(&mut self) {
        self.complete = false;
    }
}
