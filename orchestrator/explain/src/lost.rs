//! Words for tasks whose node is lost or in trouble.

use proto_model::id::NodeId;

use super::removal_hint;
use orchestrator_engine::liveness::failover::{self, BRAKE_MS, Hold};
use orchestrator_engine::model::{Node, Service, Task};
use orchestrator_engine::state::State;
use orchestrator_engine::words::span;

/// Whether a task is shown as lost: nothing can be expected of it until its node, or its node's engine, is back.
pub(super) fn is_lost(state: &State, task: &Task) -> bool {
    let is_engine_down = state.node(task.node).is_some_and(|node| node.engine_down_since.is_some());
    let is_missed = state.is_task_lost(task) && !stays_complete(state, task);
    is_missed || task.fenced_off || is_engine_down && task.status.has_lost_process()
}

/// Whether a lost task's replica has a task on another node, so that nothing waits for this one.
pub(super) fn is_replaced(state: &State, task: &Task) -> bool {
    let mut others = state.tasks_in(&task.service, task.slot).filter(|other| other.node != task.node);
    is_lost(state, task) && others.any(|other| other.is_wanted() && !is_lost(state, other))
}

/// Whether a task has completed its replica's work, so that the loss of its node does not affect the service.
pub(super) fn stays_complete(state: &State, task: &Task) -> bool {
    task.is_wanted()
        && task.is_complete()
        && state
            .service(&task.service)
            .is_some_and(|s| s.spec_hash == task.spec_hash && !s.is_global() && !s.is_one_off())
}

pub(super) fn start_docker(state: &State, node: NodeId) -> String {
    let host = state.node_name(node);
    if state.node(node).is_some_and(|node| node.conditions.out_of_memory) {
        // A restart would stop every container.
        return format!(
            "wait until the kernel of {host} has killed a process, or reboot that host if this takes more than a few \
             minutes; then give the service that took the memory a `mem_limit`"
        );
    }
    format!("run `sudo systemctl restart docker` on {host}")
}

/// The `next` line for a lost task whose node is up; `None` for any other.
pub(super) fn without_engine(state: &State, service: &Service, task: &Task) -> Option<String> {
    let node = state.node(task.node).filter(|node| node.is_up() && node.engine_down_since.is_some())?;
    let what = match held(state, service, task) {
        _ if !task.is_wanted() => "the container is removed when Docker is available again".to_owned(),
        _ if state.is_bound(service, task) => "the task waits for Docker, because its data is on that node".to_owned(),
        _ if !state.is_stranded(task) => "the task waits for Docker".to_owned(),
        Some(held) => held,
        None => "the task is replaced as soon as another node can run it".to_owned(),
    };
    Some(format!("{what}. To bring Docker back, {}", start_docker(state, node.info.id)))
}

/// The reason beside a task on a lost node.
pub(super) fn reason(state: &State, task: &Task) -> String {
    let host = state.node_name(task.node);
    match state.recovery().filter(|recovery| recovery.holds(task.node) && !task.fenced_off && !state.has_gone_back()) {
        Some(recovery) if recovery.reported.contains(&task.node) => {
            return format!(
                "{host} has reported its running containers, and is waiting for you to run `ctl cluster adopt`"
            );
        }
        Some(_) => {
            return format!(
                "{host} has not reported since the restore of the cluster's state; see `ctl cluster adopt`"
            );
        }
        None => {}
    }
    let is_engine_down = state.node(task.node).is_some_and(|node| node.is_up() && node.engine_down_since.is_some());
    if is_engine_down || state.is_node_up(task.node) && !task.fenced_off {
        return format!("the container is not running, and the Docker Engine of {host} does not respond");
    }
    let rest = match state.service(&task.service) {
        _ if task.fenced_off => "; the task was killed because of `on_lost: fence`".to_owned(),
        _ if super::data::keeps_slot_empty(state, task) => "; the task's data is on that node".to_owned(),
        _ if !task.is_wanted() => format!(", so the task stops when the node returns; {}", removal_hint(&host)),
        Some(service) if state.is_bound(service, task) => "; the task's data is on that node".to_owned(),
        Some(service) => held(state, service, task).map(|why| format!("; {why}")).unwrap_or_default(),
        None => String::new(),
    };
    format!("{host} cannot be reached{rest}")
}

/// Why a node is held, if that is because the servers went back. For any other node that is down, its silence is the cause.
pub(super) fn went_back(state: &State, node: NodeId) -> Option<&'static str> {
    let recovery = state.recovery().filter(|recovery| recovery.has_witnesses() && recovery.holds(node))?;
    match recovery.witnesses.contains_key(&node) {
        true if state.is_node_up(node) || !recovery.is_paused() => Some(
            "the servers went back to an earlier state, and this node has seen a later one. Its containers keep \
             running, and the node is waiting for you to run `ctl cluster adopt`",
        ),
        _ => state.is_node_up(node).then_some(
            "the servers went back to an earlier state, so the cluster is paused until you run `ctl cluster adopt`",
        ),
    }
}

/// The `next` line for a node that counts as down only because of a restore, and for its tasks.
pub(super) fn until_adopted(state: &State, node: NodeId) -> Option<String> {
    let is_held = state.recovery().is_some_and(|recovery| recovery.holds(node));
    is_held.then(|| {
        format!("nothing is started or stopped on {} until you run `ctl cluster adopt`", state.node_name(node))
    })
}

/// What the replacement of a lost task waits for, if anything.
pub(super) fn held(state: &State, service: &Service, task: &Task) -> Option<String> {
    Some(match failover::hold(state, service, task, state.clock()).filter(|_| !service.is_global())? {
        Hold::Return if state.is_node_up(task.node) => "the task waits for Docker (`on_lost: wait`)".to_owned(),
        Hold::Return => {
            format!("the task waits for its node (`on_lost: wait`); {}", removal_hint(&state.node_name(task.node)))
        }
        Hold::Brake => brake(),
        Hold::Fence => {
            format!(
                "the task is replaced once it has certainly stopped, which takes about {} (`on_lost: fence`)",
                span(task.lease_ms?)
            )
        }
        Hold::Until(_) => {
            format!(
                "the task is replaced once its node has been unreachable for {} (`lost_after`)",
                span(failover::lost_after_ms(state, service))
            )
        }
    })
}

pub(super) fn brake() -> String {
    format!(
        "most nodes stopped responding at the same time, so no tasks are replaced for {}. To skip the wait for a \
         node that is really down, run `ctl node confirm-lost NODE`",
        span(BRAKE_MS)
    )
}

/// What to say beside a task that looks well, about its node.
pub(super) fn warning(node: &Node) -> Option<String> {
    let (host, conditions) = (&node.info.hostname, &node.conditions);
    if !conditions.engine_problem.is_empty() {
        return Some(format!("the Docker Engine of {host} cannot be used; this status may be out of date"));
    }
    let problem = [&conditions.disk_problem, &conditions.certificate_problem].into_iter().find(|p| !p.is_empty())?;
    Some(format!("{host}: {problem}"))
}
