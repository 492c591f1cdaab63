//! Words for a task that is ready, but does not listen on the port that a route leads to.

use super::Next;
use proto_model::id::ServiceKey;
use proto_model::node::ClosedPort;

use orchestrator_engine::model::{Node, Task};
use orchestrator_engine::state::State;

pub(super) const REMEDY: &str = "requests get 502 until the service listens on that port on 0.0.0.0; if the port is wrong, correct the \
     route's `port` and apply";

/// What to say beside the task.
pub(super) fn closed(node: &Node, task: &Task) -> Option<String> {
    node.conditions.closed_ports.iter().find(|closed| closed.task == task.id).map(describe)
}

fn describe(ClosedPort { port, listening, .. }: &ClosedPort) -> String {
    let instead = if listening.is_empty() { "no TCP port".to_owned() } else { listening.join(", ") };
    format!("nothing listens on port {port}, which the route forwards to; the service listens on {instead}")
}

/// One line for each ready task of the service on which this port, or without one any, is closed.
pub(super) fn closed_in(state: &State, key: &ServiceKey, port: Option<u16>) -> Vec<String> {
    let line = |task: &Task| {
        let mut all = state.node(task.node).filter(|node| node.is_up())?.conditions.closed_ports.iter();
        let closed = all.find(|closed| closed.task == task.id && port.is_none_or(|port| port == closed.port))?;
        Some(format!("{}.{}: {}", key.service, task.slot, describe(closed)))
    };
    state
        .tasks_of(key)
        .filter(|task| task.is_wanted() && task.status.is_ready())
        .filter_map(|task| line(task))
        .collect()
}

/// For a published port that is taken.
pub(crate) fn keeps_trying(port: u16) -> Next {
    format!("the agent keeps trying port {port}, and publishes it as soon as it is free").into()
}
