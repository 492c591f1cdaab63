//! Chooses among several up-to-date tasks of one slot, after a lost node has returned or while a task moves.
//!
//! The oldest that serves stays, so that a short silence changes nothing; of tasks that write data, the newest. One that
//! is to leave its node goes once its replacement has been ready for `monitor`, or is ready if the host shuts down.
//! Called by `replicas` for each slot.

use super::draft::Draft;
use super::slots::{SlotTasks, done_at};
use crate::liveness::failover::PROBATION_MS;
use crate::model::{Service, Task};
use crate::placement::moves;
use crate::plan::{Change, Requires};
use crate::reason::Reason;

pub(super) fn settle(draft: &mut Draft<'_>, service: &Service, tasks: &SlotTasks<'_>) {
    stop_stranded(draft, service, tasks);
    if tasks.current.len() < 2 || tasks.current.iter().any(|t| draft.liveness_changed.contains(&t.node)) {
        return;
    }
    let (state, now) = (draft.state, draft.now);
    let leaves = |task: &Task| moves::cause(state, service, task).is_some();
    let is_unsure = |task: &Task| state.node(task.node).is_none_or(|n| !n.conditions.engine_problem.is_empty());
    let on_probation =
        |task: &Task| state.node(task.node).and_then(|n| n.returned).is_some_and(|at| now.since_ms(at) < PROBATION_MS);
    let newest_wins = must_run_alone(service, tasks);
    let serving = tasks.current.iter().copied().filter(|t| t.is_satisfied());
    let rank =
        |t: &&Task| (!t.is_complete(), leaves(t), is_unsure(t), if newest_wins { u64::MAX - t.id.0 } else { t.id.0 });
    let Some(keeper) = serving.min_by_key(rank).filter(|keeper| !on_probation(keeper)) else { return };
    let has_lasted = done_at(service, keeper, false).is_some_and(|at| at <= now);
    for other in tasks.current.iter().filter(|t| t.id != keeper.id) {
        let is_awaited = leaves(keeper) && !leaves(other) && moves::retry_at(service, other).is_none_or(|at| at > now);
        let hands_over =
            leaves(other) && other.is_satisfied() && !has_lasted && !state.is_node_shutting_down(other.node);
        // After a reboot its container may be running again in a moment.
        let may_recover = on_probation(other) && !newest_wins;
        if is_awaited || hands_over || may_recover {
            continue;
        }
        let reason = if other.id < keeper.id {
            Reason::Superseded { by: keeper.id }
        } else {
            Reason::NodeCameBack { node: keeper.node }
        };
        let mut requires = draft.requires_node(service, keeper.node);
        requires.extend([keeper, other].map(|task| Requires::Task(task.id, task.modified)));
        let drain_ms = if other.status.is_ready() { service.spec.drain_ms } else { 0 };
        draft.change(Change::StopTask { task: other.id, drain_ms }, requires, reason);
    }
}

fn must_run_alone(service: &Service, tasks: &SlotTasks<'_>) -> bool {
    moves::stops_first(service) || tasks.current.iter().any(|t| t.written().is_some())
}

/// Its agent still listens, and would start it beside its successor when Docker is back.
fn stop_stranded(draft: &mut Draft<'_>, service: &Service, tasks: &SlotTasks<'_>) {
    let Some(successor) = tasks.current.last().filter(|_| must_run_alone(service, tasks)) else { return };
    let state = draft.state;
    // A stop-first update does not wait for it.
    let is_replaced = tasks.stop_first(service).is_some() && !successor.is_prepared_only();
    let earlier = tasks.lost.iter().chain(tasks.outdated.iter().filter(|_| is_replaced));
    for stranded in earlier.filter(|task| task.id < successor.id && state.is_stranded(task)) {
        let requires = [successor, stranded].map(|task| Requires::Task(task.id, task.modified)).into();
        let reason = Reason::EngineDown { node: stranded.node };
        draft.change(Change::StopTask { task: stranded.id, drain_ms: 0 }, requires, reason);
    }
}
