//! Maintains each service's replicas: fills empty slots, stops surplus tasks, reschedules lost or failing ones.
//!
//! Slots with an outdated task are left to `rollout`.

use proto_model::compat::versions::SCALING;
use proto_model::id::{NodeId, ServiceKey, ServiceName, Slot};
use proto_model::limits::ESCALATE_AFTER_FAILURES;

use super::dependencies::may_start;
use super::draft::Draft;
use super::slots::{SlotTasks, Slots, serves, slots};
use super::{duplicates, misplaced, moves};
use crate::liveness::failover;
use crate::model::{Service, Task};
use crate::placement::Refusal;
use crate::placement::slot_set::SlotSet;
use crate::plan::{Change, Requires};
use crate::reason::Reason;
use crate::state::State;

pub(super) fn pass(draft: &mut Draft<'_>, services: &[&Service]) {
    let state = draft.state;
    for service in services.iter().filter(|s| s.is_active()) {
        if draft.is_full() {
            return;
        }
        if draft.rolling_back.contains(&service.key.project) || draft.evicting.contains(&service.key) {
            continue;
        }
        let set = draft.slot_set(service);
        let slots = slots(state, service, &set);
        match &set {
            SlotSet::Replicas(replicas) => stop_surplus(draft, service, *replicas, &slots),
            SlotSet::Nodes(_) => misplaced::stop(draft, service, &set, &slots),
        }
        let open = may_start(draft, service);
        let none = SlotTasks::default();
        for slot in set.iter() {
            settle_slot(draft, service, &set, slot, slots.get(&slot).unwrap_or(&none), open);
        }
        if open && !set.is_global() {
            moves::begin(draft, service, &slots);
        }
    }
}

fn stop_surplus(draft: &mut Draft<'_>, service: &Service, replicas: u32, slots: &Slots<'_>) {
    let mut stay =
        slots.iter().filter(|(slot, _)| slot.0 <= replicas).flat_map(|(_, t)| t.current.iter().chain(&t.outdated));
    // New clients of a service that falls asleep wait for its next task, so the last one drains too.
    let takes_over = service.is_asleep() || stay.any(|t| serves(draft.state, t));
    for (_, tasks) in slots.iter().filter(|(slot, _)| slot.0 > replicas) {
        for task in tasks.current.iter().chain(&tasks.lost).chain(&tasks.outdated) {
            let requires = vec![Requires::Service(service.key.clone(), service.modified)];
            let drain_ms = if takes_over && task.status.is_ready() { service.spec.drain_ms } else { 0 };
            draft.change(Change::StopTask { task: task.id, drain_ms }, requires, Reason::ScaledDown { replicas });
        }
    }
}

fn settle_slot(draft: &mut Draft<'_>, service: &Service, set: &SlotSet, slot: Slot, tasks: &SlotTasks<'_>, open: bool) {
    duplicates::settle(draft, service, tasks);
    if !tasks.outdated.is_empty() {
        return;
    }
    if let Some((task, owner)) = tasks.current.iter().find_map(|task| Some((task, departed_owner(draft.state, task)?)))
    {
        let because = Refusal::NetworkOwnerElsewhere(owner).to_string();
        let requires = vec![Requires::Task(task.id, task.modified)];
        draft.change(Change::StopTask { task: task.id, drain_ms: 0 }, requires, Reason::AffinityBroken { because });
    } else if let Some(current) = tasks.current.last() {
        escalate(draft, service, set, slot, current, tasks);
    } else if !tasks.lost.is_empty() {
        replace_lost(draft, service, set, slot, tasks);
    } else {
        let is_in_the_way = |t: &&Task| !t.fenced_off && !draft.state.has_abandoned_volumes(t);
        let stops_first = tasks.stop_first(service).is_some() || crate::placement::moves::stops_first(service);
        let waits_for_stop = stops_first && tasks.stopping.iter().any(is_in_the_way);
        // A node whose agent has died counts as up for a while.
        let silent = tasks.stopping.iter().rfind(|t| t.fenced_off).map(|t| t.node);
        if open && !waits_for_stop {
            create(draft, service, set, slot, silent, Reason::SlotEmpty);
        }
    }
}

/// The service whose network the task uses, if that now runs only on other nodes. The task cannot work without it.
fn departed_owner(state: &State, task: &Task) -> Option<ServiceName> {
    let service =
        task.container.isolation.network_of.clone().filter(|_| !task.is_complete() && state.version() >= SCALING)?;
    let owner = ServiceKey { project: task.service.project.clone(), service };
    let has_left =
        state.tasks_of(&owner).any(|own| own.is_wanted()) && state.tasks_of(&owner).all(|own| own.node != task.node);
    has_left.then_some(owner.service)
}

/// Reschedules a task from a lost node, unless its volumes are there: it must not restart with empty ones.
fn replace_lost(draft: &mut Draft<'_>, service: &Service, set: &SlotSet, slot: Slot, tasks: &SlotTasks<'_>) {
    let Some(lost) = tasks.lost.last() else { return };
    if draft.state.is_bound(service, lost) || lost.is_complete() || draft.liveness_changed.contains(&lost.node) {
        return;
    }
    if failover::hold(draft.state, service, lost, draft.now).is_none() {
        let node = lost.node;
        let reason =
            if draft.state.is_stranded(lost) { Reason::EngineDown { node } } else { Reason::NodeLost { node } };
        create(draft, service, set, slot, Some(node), reason);
    }
}

/// A task that keeps failing where it is gets a successor on another node, if another can hold it.
fn escalate(
    draft: &mut Draft<'_>,
    service: &Service,
    set: &SlotSet,
    slot: Slot,
    current: &Task,
    tasks: &SlotTasks<'_>,
) {
    // A global service's task cannot move to another node, and a fenced one cannot run beside its successor.
    if set.is_global() || current.lease_ms.is_some() {
        return;
    }
    let failures = current.status.failures_in_a_row;
    if failures < ESCALATE_AFTER_FAILURES || current.is_satisfied() || draft.state.is_bound(service, current) {
        return;
    }
    let alone = tasks.current.len() == 1 && tasks.stopping.is_empty();
    if alone
        && crate::placement::moves::cause(draft.state, service, current).is_none()
        && draft.placer.choose(service, Some(current.node)).is_ok()
    {
        create(draft, service, set, slot, Some(current.node), Reason::KeptFailing { failures });
    }
}

fn create(draft: &mut Draft<'_>, service: &Service, set: &SlotSet, slot: Slot, avoid: Option<NodeId>, reason: Reason) {
    if draft.is_full() {
        return;
    }
    match draft.choose(service, set, slot, avoid) {
        Ok(node) if draft.preempt_instead(service, slot, node) => {}
        Ok(node) => draft.create_task(service, slot, node, reason),
        Err(why) => {
            draft.preempt(service, set, slot);
            draft.cannot_place(service, slot, why);
        }
    }
}
