//! Chooses the tasks that yield to a service of a project with a higher priority.
//!
//! A task yields only if it reserves CPU or memory, and can be started again without a loss. Tasks that write data,
//! jobs and global services never do.

use proto_model::id::{NodeId, TaskId};
use proto_model::spec::Reservations;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::FreeCapacity;
use super::filter::{Refusal, TaskRequirements, check_node};
use crate::model::{Node, Service, Task};
use crate::state::State;

/// A node on which a task fits once `victims` have stopped. There may be none, if enough are stopping already.
#[derive(Debug)]
pub struct Preemption<'a> {
    pub node: NodeId,
    pub victims: Vec<&'a Task>,
}

/// For a task that fits nowhere. `leaving`: the tasks that the plan stops already.
pub fn find<'a>(
    state: &'a State,
    free: &FreeCapacity,
    service: &Service,
    required_node: Option<NodeId>,
    leaving: &BTreeSet<TaskId>,
) -> Option<Preemption<'a>> {
    let own = state.quota(&service.key.project).priority;
    let has_lower = || state.previews().next().is_some() || state.all_settings().any(|(_, it)| it.quota.priority < 0);
    if own == 0 && !has_lower() {
        return None;
    }
    let wanted = TaskRequirements::of(state, service);
    let nodes = state.nodes().filter(|node| required_node.is_none_or(|required| required == node.info.id));
    let options = nodes.filter_map(|node| {
        Some(Preemption { node: node.info.id, victims: victims_on(state, free, &wanted, node, own, leaving)? })
    });
    let mut costly = Vec::new();
    for option in options {
        if option.victims.is_empty() {
            return Some(option);
        }
        costly.push(option);
    }
    costly
        .into_iter()
        .min_by_key(|option| (option.victims.iter().map(|task| priority(state, task)).max(), option.victims.len()))
}

fn victims_on<'a>(
    state: &'a State,
    free: &FreeCapacity,
    wanted: &TaskRequirements,
    node: &Node,
    own: i32,
    leaving: &BTreeSet<TaskId>,
) -> Option<Vec<&'a Task>> {
    if !matches!(check_node(state, free, wanted, node), Err(Refusal::Cpu { .. } | Refusal::Memory { .. })) {
        return None;
    }
    let tasks = state.tasks_on(node.info.id).map(|task| &**task);
    let (gone, mut able): (Vec<_>, Vec<_>) = tasks.partition(|task| !task.is_wanted() || leaving.contains(&task.id));
    let mut free = free.clone();
    gone.into_iter().for_each(|task| free.release(task));
    able.retain(|task| priority(state, task) < own);
    // The lowest priority first, and of one service the highest slot.
    able.sort_by_cached_key(|task| (priority(state, task), Reverse(task.slot)));
    let mut victims = Vec::new();
    loop {
        let helps: fn(&Reservations) -> bool = match check_node(state, &free, wanted, node) {
            Ok(()) => return Some(victims),
            Err(Refusal::Cpu { .. }) => |reserved| reserved.cpu_millis > 0,
            Err(Refusal::Memory { .. }) => |reserved| reserved.memory_bytes > 0,
            Err(_) => return None,
        };
        let next = able.remove(able.iter().position(|task| helps(&task.reservations) && can_yield(state, task))?);
        free.release(next);
        victims.push(next);
    }
}

fn priority(state: &State, task: &Task) -> i32 {
    state.quota(&task.service.project).priority
}

pub(super) fn can_yield(state: &State, task: &Task) -> bool {
    let keeps_running = |s: &Service| {
        s.is_active() && !s.is_global() && !s.is_one_off() && !state.must_complete(s) && s.spec.restart.starts_again(1)
    };
    (task.written().is_none() || !state.policy(&task.service.project).protects_data)
        && !task.is_complete()
        && state.service(&task.service).is_some_and(|service| keeps_running(service))
}
