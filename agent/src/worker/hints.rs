//! Reacts to Docker's events, and to what the kernel shows of a container's process.

use std::time::Duration;

use proto::id::TaskId;

use super::{Event, Worker};
use crate::engine::ContainerState;
use crate::runtime::Hint;

/// A container whose main process was killed for memory has exited by then.
const OOM_SETTLES: Duration = Duration::from_secs(1);

impl Worker {
    /// Handles a Docker event. `die` removes the task from discovery without waiting for an inspect.
    pub(super) fn hinted(&mut self, hint: &Hint) {
        let ended = matches!(hint.action.as_str(), "die" | "destroy" | "kill" | "oom");
        if hint.action == "die" && self.memory.note_die_event(hint.task, &hint.container_id) {
            // Treat inspects that began before this event as stale.
            self.mark_settled(hint.task);
            self.publish();
        }
        if hint.action == "oom" && self.memory.note_oom_event(hint.task, &hint.container_id) {
            let (events, task) = (self.events.clone(), hint.task);
            tokio::spawn(async move {
                tokio::time::sleep(OOM_SETTLES).await;
                let _ = events.send(Event::OomSettled(task));
            });
        }
        if self.is_busy(hint.task) {
            if ended {
                self.look_again.insert(hint.task);
            }
        } else if hint.action != "kill" && hint.action != "oom" {
            self.look(hint.task, &hint.container_id);
        }
    }

    pub(super) fn process_seen(&mut self, task: TaskId, container: &str, pid: Option<i64>, exists: bool) {
        let shown = match self.observed.get(container).map(|container| &container.state) {
            Some(ContainerState::Running { pid, .. }) => Some(*pid),
            Some(_) => return,
            None => None,
        };
        // Otherwise Docker has said something newer meanwhile.
        let Some(set) = self.set.as_ref().filter(|_| shown == pid) else { return };
        self.memory.note_process(set, task, container, exists);
        if !exists && !self.is_busy(task) {
            self.look(task, container);
        }
    }
}
