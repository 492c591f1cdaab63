//! The locally observed states of this node's endpoints, which override the server's endpoint table.
//!
//! A container that dies therefore leaves this node's DNS at once, without a round trip to a server.

use proto_model::assignment::{AssignmentSet, Desired};
use proto_model::endpoint::EndpointState;
use proto_model::id::TaskId;
use proto_model::task_state::Phase;
use std::collections::BTreeMap;

use super::memory::{Memory, TaskMemory};

/// All endpoints of this node's tasks: state, incarnation and sequence of each.
pub fn own_endpoints(memory: &Memory, set: &AssignmentSet) -> BTreeMap<TaskId, (EndpointState, u32, u64)> {
    set.tasks
        .iter()
        .filter_map(|(id, assignment)| {
            let task = memory.tasks.get(id)?;
            // Defer to the server's table: it keeps a stopping task in discovery if no other task takes over.
            let may_go_on = assignment.desired == Desired::Stop && assignment.drain_ms == 0;
            if may_go_on && task.status.is_ready() && !task.die_event_pending {
                return None;
            }
            Some((*id, (state(task, assignment.desired), task.status.incarnation, task.status.sequence)))
        })
        .collect()
}

fn state(task: &TaskMemory, desired: Desired) -> EndpointState {
    if desired == Desired::Stop {
        EndpointState::Draining
    } else if task.status.is_ready() && !task.die_event_pending {
        EndpointState::Ready
    } else if task.status.phase == Phase::Running && !task.die_event_pending && !task.status.has_lost_process() {
        EndpointState::Running
    } else {
        EndpointState::Starting
    }
}
