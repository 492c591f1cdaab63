//! Begins the moves of a drain or a rebalancing, paced by `update_config`, and those of a shutdown.
//! `duplicates` ends them.

use proto_model::id::ServiceKey;
use proto_model::revision::Time;
use std::collections::BTreeSet;

use super::draft::Draft;
use super::slots::{SlotTasks, Slots, done_at, serves};
use super::worklist::Worklist;
use crate::model::{Service, Task};
use crate::placement::moves::{active_on, cause, evicts, retry_at, stops_first};
use crate::placement::{self, rebalance};
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::state::State;

/// Called by `replicas` for each replicated service. Slots with an outdated task are left to `rollout`.
pub(super) fn begin(draft: &mut Draft<'_>, service: &Service, slots: &Slots<'_>) {
    let state = draft.state;
    let (mut budget, mut serving) = (None, None);
    for (_, tasks) in slots.iter().filter(|(slot, t)| slot.0 <= service.replicas() && t.outdated.is_empty()) {
        let Some(task) = tasks.current.first().filter(|t| !draft.liveness_changed.contains(&t.node)) else { continue };
        let Some(reason) = cause(state, service, task) else { continue };
        let target = task.move_to.filter(|_| reason == Reason::Rebalancing);
        if let Some(next) = tasks.current.iter().find(|t| cause(state, service, t).is_none()) {
            if target.is_some() && next.setback.is_some() {
                draft.change(Change::CancelMove { task: task.id }, Vec::new(), Reason::MoveFailed);
            }
            continue;
        }
        // An even spread is not worth an outage. A service with a layout may be making way for one that has no node.
        let serving = serving.get_or_insert_with(|| serving_slots(state, service, slots));
        let spreads_writers = target.is_some() && service.spec.overlap_writers && stops_first(service);
        if spreads_writers && serves(state, task) && *serving <= 1 && draft.layout(service).is_none() {
            if service.replicas() == 1 {
                draft.change(Change::CancelMove { task: task.id }, Vec::new(), Reason::ScaledDown { replicas: 1 });
            }
            continue;
        }
        let budget = budget.get_or_insert_with(|| move_budget(state, service, slots, draft.now));
        // A host that shuts down does not wait for its turn.
        if *budget == 0 && task.is_satisfied() && !state.is_node_shutting_down(task.node) {
            continue;
        }
        let placed = match target {
            Some(node) => placement::place_on(state, draft.placer.free_capacity(), service, node),
            None => draft.choose_freely(service, task.slot, Some(task.node)),
        };
        match placed {
            Ok(node) => {
                *budget = budget.saturating_sub(1);
                *serving = serving.saturating_sub(serves(state, task).into());
                draft.placer.take(node, service);
                let mut requires = draft.requires_node(service, node);
                requires.push(Requires::Task(task.id, task.modified));
                let change = match stops_first(service) && tasks.current.len() == 1 {
                    true => Change::StopTask { task: task.id, drain_ms: drain_ms(service, slots, task) },
                    false => Change::CreateTask { service: service.key.clone(), slot: task.slot, node },
                };
                draft.change(change, requires, reason);
            }
            // An old task of an update is about to make room.
            Err(_)
                if slots
                    .values()
                    .flat_map(|s| &s.stopping)
                    .any(|t| Some(t.node) == target && state.is_node_up(t.node)) => {}
            Err(_) if target.is_some() => {
                draft.change(Change::CancelMove { task: task.id }, Vec::new(), Reason::MoveFailed);
            }
            Err(why) => {
                if draft.make_room(service, None, evicts(&reason), None) {
                    *budget = budget.saturating_sub(1);
                }
                draft.cannot_place(service, task.slot, why);
            }
        }
    }
}

fn serving_slots(state: &State, service: &Service, slots: &Slots<'_>) -> usize {
    let kept = slots.iter().filter(|(slot, _)| slot.0 <= service.replicas());
    kept.filter(|(_, tasks)| tasks.current_and_outdated().any(|task| serves(state, task))).count()
}

fn drain_ms(service: &Service, slots: &Slots<'_>, task: &Task) -> u64 {
    let takes_over = slots.values().flat_map(|s| &s.current).any(|t| t.id != task.id && t.status.is_ready());
    if takes_over && task.status.is_ready() { service.spec.drain_ms } else { 0 }
}

/// How many more slots may begin to move now. If the service stops first, every slot that does not serve takes a turn.
fn move_budget(state: &State, service: &Service, slots: &Slots<'_>, now: Time) -> usize {
    let policy = service.policy();
    let done = |task: &Task| done_at(service, task, false).filter(|at| *at <= now);
    let last = slots.values().flat_map(|s| &s.current).filter_map(|t| done(t)).max();
    if last.is_some_and(|at| now.since_ms(at) < policy.delay_ms) {
        return 0;
    }
    let is_at_rest =
        |s: &&SlotTasks<'_>| s.current.iter().any(|t| done(t).is_some() || cause(state, service, t).is_some());
    let moving = match stops_first(service) {
        true => (service.replicas() as usize).saturating_sub(slots.values().filter(is_at_rest).count()),
        false => slots.values().filter(|s| s.current.len() > 1).count(),
    };
    if policy.parallelism == 0 { usize::MAX } else { (policy.parallelism as usize).saturating_sub(moving) }
}

/// Gives work to a node that has come back empty, or to any new one if the cluster's settings say so. One such node a
/// plan, since each changes what the next should get.
pub(super) fn refill(draft: &mut Draft<'_>) {
    let (state, now) = (draft.state, draft.now);
    for node in state.nodes().filter(|n| n.refill_at.is_some_and(|at| at <= now)).map(|n| n.info.id) {
        let is_empty = active_on(state, node).all(|(service, task)| service.is_global() || !task.is_wanted());
        let wants_work = is_empty || state.settings().auto_rebalance;
        let moves = if wants_work { rebalance::plan(state, Some(node)) } else { Vec::new() };
        let tasks = moves.into_iter().map(|(task, _)| task).collect();
        draft.change(Change::Refill { node, tasks }, Vec::new(), Reason::Rebalancing);
        if wants_work {
            return;
        }
    }
}

/// Called by `rollout` when the update that started at `began` ends.
pub(super) fn spread_again(draft: &mut Draft<'_>, service: &Service, began: Time) {
    for (task, node) in rebalance::after_update(draft.state, service, began) {
        draft.change(Change::Refill { node, tasks: vec![task] }, Vec::new(), Reason::Rebalancing);
    }
}

/// When refills are due, and when `monitor`, `delay` and the wait for a retry end in services that have a task to move.
pub(super) fn deadlines(work: &Worklist) -> impl Iterator<Item = Time> {
    let state = &work.state;
    let drained = state.nodes().filter(|n| n.draining).flat_map(|n| state.tasks_on(n.info.id));
    let keys: BTreeSet<&ServiceKey> =
        drained.chain(work.tasks().filter(|t| t.move_to.is_some())).map(|t| &t.service).collect();
    let paced = keys.into_iter().filter_map(|key| state.service(key)).flat_map(|service| {
        let done = state.tasks_of(&service.key).filter_map(|task| done_at(service, task, false));
        let retries = state.tasks_of(&service.key).filter_map(|task| retry_at(service, task));
        done.flat_map(|at| [at, at.after_ms(service.policy().delay_ms)]).chain(retries)
    });
    paced.chain(state.nodes().filter_map(|node| node.refill_at))
}
