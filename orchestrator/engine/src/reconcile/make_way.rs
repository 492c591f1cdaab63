//! Moves a task without local data if a service that is tied to it can have no node otherwise.

use proto_model::revision::Time;
use proto_model::spec::RestartPolicy;
use std::collections::BTreeSet;

use super::draft::Draft;
use super::worklist::Worklist;
use crate::model::{EventKind, Service, Task};
use crate::placement;
use crate::placement::moves::{self, RETRY_AFTER_MS};
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::state::State;

/// One move for each project in a plan, since each changes what the next should be.
pub(super) fn pass(draft: &mut Draft<'_>, services: &[&Service]) {
    let waiting = BTreeSet::from_iter(draft.plan.unplaced.iter().map(|slot| slot.service.clone()));
    let mut served = BTreeSet::new();
    for service in services.iter().filter(|service| waiting.contains(&service.key)) {
        if draft.liveness_changed.is_empty() && !served.contains(&service.key.project) && begin_move(draft, service) {
            served.insert(&service.key.project);
        }
    }
}

fn begin_move(draft: &mut Draft<'_>, waiting: &Service) -> bool {
    let (state, now) = (draft.state, draft.now);
    let Some(layout) = draft.layout(waiting) else { return false };
    for (service, task, nodes) in layout.tasks_to_move(draft.effort(waiting)) {
        // The task's own layout has no one-offs, so after a stop it would return to its node.
        let would_return = waiting.is_one_off() && state.job_run(&waiting.key).is_none() && moves::stops_first(service);
        if would_return || !may_move(state, service, task, now) {
            continue;
        }
        let mut fitting = placement::ranked(state, draft.placer.free_capacity(), service).into_iter();
        let Some(node) = fitting.find(|node| *node != task.node && nodes.contains(node)) else {
            if nodes.iter().any(|node| draft.preempt_on(service, Some(*node))) {
                return true;
            }
            continue;
        };
        draft.placer.take(node, service);
        let requires = vec![Requires::Task(task.id, task.modified)];
        draft.change(Change::Refill { node, tasks: vec![task.id] }, requires, Reason::Rebalancing);
        return true;
    }
    false
}

fn may_move(state: &State, service: &Service, task: &Task, now: Time) -> bool {
    let subject = format!("{}.{}", task.service, task.slot);
    service.is_active()
        // Its work, such as a migration, must not be cut off or done twice.
 && service.spec.restart != RestartPolicy::No
        && task.spec_hash == service.spec_hash
        && task.move_to.is_none()
        && state.tasks_in(&service.key, task.slot).filter(|other| other.is_wanted() && !state.is_task_lost(other)).count() == 1
        && moves::obstacle(state, service, task).is_none()
        && retries(state).all(|(failed, at)| failed != subject || at <= now)
}

/// The slots whose move has failed lately, and when it may be tried again.
fn retries(state: &State) -> impl Iterator<Item = (&str, Time)> {
    let recent = state
        .events()
        .rev()
        .map_while(|event| Some((event, RETRY_AFTER_MS.checked_sub(state.wall().0.abs_diff(event.at.0))?)));
    let failed = recent.filter(|(event, _)| event.kind == EventKind::MoveCancelled);
    failed.map(|(event, left_ms)| (event.subject.as_str(), state.clock().after_ms(left_ms)))
}

pub(super) fn deadlines(work: &Worklist) -> impl Iterator<Item = Time> {
    retries(&work.state).map(|(_, at)| at)
}
