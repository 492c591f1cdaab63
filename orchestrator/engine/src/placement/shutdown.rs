//! Decides how long a host that shuts down should wait for its tasks to move.
//!
//! The moves themselves are those of a drain, without its pacing: see `moves`. The dispatcher sends this count with each
//! answer to a heartbeat.

use proto_model::id::NodeId;
use proto_model::node::FEATURE_SERVER_HOST;

use crate::model::{Service, Task};
use crate::placement::Placer;
use crate::placement::moves::{active_on, cause};
use crate::state::State;

/// A task that is older than this was not created by the shutdown.
const RECENT_MS: u64 = 60_000;

/// The number of tasks that are worth waiting for; `None` unless the node is shutting down.
pub fn tasks_to_hand_over(state: &State, id: NodeId) -> Option<usize> {
    let node = state.node(id).filter(|node| node.is_shutting_down())?;
    let stays_up = |task: &Task| state.is_node_up(task.node) && !state.is_node_shutting_down(task.node);
    let mut placer = Placer::new(state, state.clock());
    let mut will_move = |service: &Service, task: &Task| {
        let has_replacement = state.tasks_in(&task.service, task.slot).any(|next| next.is_wanted() && stays_up(next));
        let can_move = cause(state, service, task).is_some() && !service.is_one_off();
        can_move && (has_replacement || placer.choose(service, Some(id)).is_ok())
    };
    let leaving = active_on(state, id).filter(|(service, task)| !task.is_wanted() || will_move(service, task)).count();
    if !node.info.features.contains(FEATURE_SERVER_HOST) {
        return Some(leaving);
    }
    // The quorum may end with this host. Nodes would then never learn that a task which stopped first is ready again.
    let is_starting = |task: &Task| {
        let is_new = !task.was_ready && task.setback.is_none() && state.clock().since_ms(task.created) < RECENT_MS;
        is_new && task.is_wanted() && !task.is_satisfied() && stays_up(task)
    };
    Some(leaving + state.tasks().filter(|task| is_starting(task)).count())
}
