//! Stops a global service's tasks that are on the wrong node, after a label or constraint changed or the service
//! switched from replicated mode.
//!
//! A task on an ineligible node stops at once. One that merely has another node's slot number keeps serving until that
//! slot's own task (of any spec) is ready, unless it blocks other tasks. Called by `replicas` for each service.

use proto_model::id::Slot;

use super::draft::Draft;
use super::slots::{SlotTasks, Slots, serves};
use crate::model::{Service, Task};
use crate::placement::filter::check_eligible;
use crate::placement::slot_set::SlotSet;
use crate::plan::{Change, Requires};
use crate::reason::Reason;

pub(super) fn stop(draft: &mut Draft<'_>, service: &Service, set: &SlotSet, slots: &Slots<'_>) {
    let takes_over = slots.values().flat_map(SlotTasks::current_and_outdated).any(|t| serves(draft.state, t));
    for (slot, tasks) in slots {
        for task in &tasks.misplaced {
            if draft.liveness_changed.contains(&task.node) || is_kept(draft, service, set, *slot, tasks, task) {
                continue;
            }
            let Some(node) = draft.state.node(task.node) else { continue };
            let because = match check_eligible(&service.spec, node) {
                Err(refusal) => refusal.to_string(),
                Ok(()) if node.draining => format!("{} is being drained", node.info.hostname),
                Ok(()) => match set.node_of(*slot).and_then(|owner| draft.state.node(owner)) {
                    Some(owner) => format!("replica {slot} is on {}", owner.info.hostname),
                    None => format!("no node has replica {slot}"),
                },
            };
            let mut requires = vec![
                Requires::Service(service.key.clone(), service.modified),
                Requires::Task(task.id, task.modified),
                Requires::Node(task.node, node.modified),
            ];
            if node.draining {
                // Global tasks leave last, so no other service there may have become a replicated one meanwhile.
                let others = draft.state.tasks_on(task.node).filter_map(|other| draft.state.service(&other.service));
                requires.extend(others.map(|other| Requires::Service(other.key.clone(), other.modified)));
            }
            let drain_ms = if takes_over && serves(draft.state, task) { service.spec.drain_ms } else { 0 };
            draft.change(Change::StopTask { task: task.id, drain_ms }, requires, Reason::Misplaced { because });
        }
    }
}

/// Whether a misplaced task may keep serving until its slot's own task is ready: its node is eligible and it blocks no
/// one.
fn is_kept(
    draft: &Draft<'_>,
    service: &Service,
    set: &SlotSet,
    slot: Slot,
    tasks: &SlotTasks<'_>,
    task: &Task,
) -> bool {
    let may_stay = draft.state.node(task.node).is_some_and(|n| check_eligible(&service.spec, n).is_ok());
    let is_useful = serves(draft.state, task) && tasks.stop_first(service).is_none();
    let is_awaited = set.contains(slot) && !tasks.current_and_outdated().any(|t| serves(draft.state, t));
    if !(may_stay && is_useful && is_awaited) {
        return false;
    }
    // Avoids a deadlock between two full nodes whose tasks have each other's slots.
    !tasks.current.is_empty() || draft.can_place(service, set, slot)
}
