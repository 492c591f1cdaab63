//! Records what the kernel has done to a running container: ended its process, or killed one of its children.

use proto_model::assignment::{AssignmentSet, Desired};
use proto_model::compat::causes::{CHILD_KILLED, PROCESS_GONE, child_kills};
use proto_model::id::TaskId;
use proto_model::task_state::{Health, Phase};

use super::{Memory, TaskMemory};
use crate::observed::Exit;

/// The exit code of a process that SIGKILL has ended.
const KILLED: i32 = 137;

impl Memory {
    fn running(&mut self, id: TaskId, container: &str) -> Option<&mut TaskMemory> {
        let is_it =
            |task: &&mut TaskMemory| task.status.phase == Phase::Running && task.status.container_id == container;
        self.tasks.get_mut(&id).filter(is_it)
    }

    /// Records whether the process of a container exists, for the time in which Docker does not tell. Without it the task
    /// is not ready. Its phase stays: only Docker knows the exit code, on which the restart policy depends.
    pub fn note_process(&mut self, set: &AssignmentSet, id: TaskId, container: &str, exists: bool) {
        let Some(task) = self.running(id, container) else { return };
        let health = task.history.health;
        if !exists && set.tasks.get(&id).is_some_and(|assignment| assignment.desired == Desired::Run) {
            task.change(|status| (status.health, status.message) = (Health::Starting, PROCESS_GONE.to_owned()));
        } else if exists && task.status.has_lost_process() {
            task.change(|status| (status.health, status.message) = (health, String::new()));
        }
    }

    /// Handles Docker's `oom` event. If it returns true, call `note_survived` once the container has had time to exit.
    pub fn note_oom_event(&mut self, id: TaskId, container: &str) -> bool {
        let task = self.tasks.get_mut(&id).filter(|task| task.status.container_id == container);
        let task = task.filter(|task| matches!(task.status.phase, Phase::Starting | Phase::Running));
        task.is_some_and(|task| !std::mem::replace(&mut task.oom_event_pending, true))
    }

    /// The container has outlived an `oom` event, so the victim was a child process.
    pub fn note_survived(&mut self, id: TaskId) {
        let survives = |task: &&mut TaskMemory| !task.die_event_pending && !task.status.has_lost_process();
        if let Some(task) = self.tasks.get_mut(&id).filter(survives)
            && std::mem::take(&mut task.oom_event_pending)
        {
            task.count_child_kill();
        }
    }
}

impl Exit {
    /// Docker's flag is also set by the kill of a child, and stays until the next start.
    pub(super) fn is_for_memory(&self) -> bool {
        self.oom_killed && self.code == Some(KILLED) && !self.on_request
    }
}

impl TaskMemory {
    /// A program often exits by itself right after its child was killed.
    pub(super) fn settle_oom_event(&mut self, exit: &Exit) {
        let is_untold = exit.oom_killed && self.status.child_kills().is_none();
        if (std::mem::take(&mut self.oom_event_pending) || is_untold) && !exit.is_for_memory() {
            self.count_child_kill();
        }
    }

    fn count_child_kill(&mut self) {
        let warning = match self.status.child_kills().and_then(|warning| child_kills(warning)) {
            None => CHILD_KILLED.to_owned(),
            Some(before) => format!("{CHILD_KILLED}, {} times so far", before.saturating_add(1)),
        };
        self.change(|status| {
            status.warnings.retain(|earlier| child_kills(earlier).is_none());
            status.warnings.push(warning);
        });
    }
}
