//! Decides whether a task fits on a node, and which tasks must give way to it.
//!
//! Updates, replacements, promotions, restores, moves and drains all ask `fit`. Every task of a preview gives way. One of
//! another project with a lower priority does only if it can be started again without a loss: tasks that write data,
//! jobs and global services never do. A task that reserves neither CPU nor memory is in nobody's way.

use proto_model::id::{NodeId, TaskId};
use proto_model::spec::Reservations;
use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::FreeCapacity;
use super::filter::{Refusal, TaskRequirements, check_node};
use crate::model::{Node, Service, Task};
use crate::state::{Rank, State};

/// Whose tasks may be stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Evict {
    /// For a task that does not run, or is about to lose its node.
    LowerPriority,
    /// For a task that can stay where it is, as in a drain.
    Previews,
}

/// Who asks for room.
#[derive(Debug, Clone, Copy)]
pub struct Claim<'a> {
    pub service: &'a Service,
    pub evict: Evict,
    /// The tasks whose room counts as free, although State does not show them as stopping.
    pub leaving: &'a BTreeSet<TaskId>,
}

#[derive(Debug)]
pub struct Fit<'a> {
    /// What the filters say once the victims, and the tasks that are stopping already, have gone.
    pub verdict: Result<(), Refusal>,
    pub victims: Vec<&'a Task>,
}

/// A node on which a task fits once `victims` have stopped. There may be none, if enough are stopping already.
#[derive(Debug)]
pub struct Preemption<'a> {
    pub node: NodeId,
    pub victims: Vec<&'a Task>,
}

pub fn fit<'a>(
    state: &'a State,
    free: &FreeCapacity,
    claim: Claim<'_>,
    wanted: &TaskRequirements,
    node: &Node,
) -> Fit<'a> {
    let mut fit = Fit { verdict: check_node(state, free, wanted, node), victims: Vec::new() };
    if lacking(&fit.verdict).is_none() {
        return fit;
    }
    let tasks = state.tasks_on(node.info.id).map(|task| &**task);
    let (gone, mut able): (Vec<_>, Vec<_>) =
        tasks.partition(|task| !task.is_wanted() || claim.leaving.contains(&task.id));
    let (mut free, own) = (free.clone(), state.rank(&claim.service.key.project));
    gone.into_iter().for_each(|task| free.release(task));
    able.retain(|task| gives_way(state, task, own, claim.evict));
    // The lowest priority first, and of one service the highest slot.
    able.sort_by_cached_key(|task| (rank(state, task), Reverse(task.slot)));
    loop {
        fit.verdict = check_node(state, &free, wanted, node);
        let helpful = lacking(&fit.verdict).and_then(|of| able.iter().position(|task| of(&task.reservations) > 0));
        let Some(next) = helpful.map(|at| able.remove(at)) else { return fit };
        free.release(next);
        fit.victims.push(next);
    }
}

/// The resource of which a node has too little, if that is why it refuses.
pub(super) fn lacking(verdict: &Result<(), Refusal>) -> Option<fn(&Reservations) -> u64> {
    match verdict {
        Err(Refusal::Cpu { .. }) => Some(|reserved| reserved.cpu_millis),
        Err(Refusal::Memory { .. }) => Some(|reserved| reserved.memory_bytes),
        _ => None,
    }
}

/// The node that costs the least to free, for a task that fits nowhere.
pub fn find<'a>(
    state: &'a State,
    free: &FreeCapacity,
    claim: Claim<'_>,
    required_node: Option<NodeId>,
) -> Option<Preemption<'a>> {
    let has_lower = || state.previews().next().is_some() || state.all_settings().any(|(_, it)| it.quota.priority < 0);
    if state.quota(&claim.service.key.project).priority == 0 && !has_lower() {
        return None;
    }
    let wanted = TaskRequirements::of(state, claim.service);
    let nodes = state.nodes().filter(|node| required_node.is_none_or(|required| required == node.info.id));
    let mut costly = Vec::new();
    for node in nodes.filter(|node| lacking(&check_node(state, free, &wanted, node)).is_some()) {
        match fit(state, free, claim, &wanted, node) {
            Fit { verdict: Err(_), .. } => {}
            Fit { victims, .. } if victims.is_empty() => return Some(Preemption { node: node.info.id, victims }),
            Fit { victims, .. } => costly.push(Preemption { node: node.info.id, victims }),
        }
    }
    costly
        .into_iter()
        .min_by_key(|option| (option.victims.iter().map(|task| rank(state, task)).max(), option.victims.len()))
}

fn rank(state: &State, task: &Task) -> Rank {
    state.rank(&task.service.project)
}

/// Whether the task is stopped if a project of the rank `to` needs its room.
pub(super) fn gives_way(state: &State, task: &Task, to: Rank, evict: Evict) -> bool {
    rank(state, task) < to
        && (state.policy(&task.service.project).always_gives_way
            || evict == Evict::LowerPriority && restarts_without_loss(state, task))
}

fn restarts_without_loss(state: &State, task: &Task) -> bool {
    let keeps_running = |s: &Service| {
        s.is_active() && !s.is_global() && !s.is_one_off() && !state.must_complete(s) && s.spec.restart.starts_again(1)
    };
    task.written().is_none()
        && !task.is_complete()
        && state.service(&task.service).is_some_and(|service| keeps_running(service))
}

impl<'a> Claim<'a> {
    /// For a task that does not run, with State as it is.
    pub fn of(service: &'a Service) -> Claim<'a> {
        static NONE: BTreeSet<TaskId> = BTreeSet::new();
        Claim { service, evict: Evict::LowerPriority, leaving: &NONE }
    }
}
