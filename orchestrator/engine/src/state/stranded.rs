//! Which tasks are stranded: they should run and do not, and their node's Docker Engine cannot start them.
//!
//! They are replaced like the tasks of a lost node. A container that runs on is not stranded, so an engine that only
//! hangs, or restarts with live-restore, costs none.

use proto_model::spec::RestartPolicy;
use proto_model::task_state::Phase;

use super::State;
use crate::model::{Service, Task};

impl State {
    pub fn is_stranded(&self, task: &Task) -> bool {
        let node = self.node(task.node).filter(|node| node.is_up() && node.engine_down_since.is_some());
        let Some(service) = node.and(self.service(&task.service)).filter(|service| !service.is_global()) else {
            return false;
        };
        let has_ended = task.is_complete() || service.gave_up(task) || task.is_stopped_from_outside();
        let is_idle = task.status.has_lost_process() || task.status.phase != Phase::Running && !has_ended;
        // A job may have started or succeeded, and must not run twice. Docker will tell.
        is_idle && !service.is_one_off() && !self.must_complete(service)
    }

    /// Whether a task is on a lost node, or stranded.
    pub fn is_task_lost(&self, task: &Task) -> bool {
        !self.is_node_up(task.node) || self.is_stranded(task)
    }

    /// Whether another service waits for this one to complete.
    pub fn must_complete(&self, service: &Service) -> bool {
        let waits = |s: &Service| s.awaits_completion_of(&service.key.service);
        matches!(service.spec.restart, RestartPolicy::No | RestartPolicy::OnFailure { .. })
            && self.services_of(&service.key.project).any(|s| !s.removing && waits(s))
    }
}
