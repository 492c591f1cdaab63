//! Starts the next replica of an update while earlier ones are still monitored, for services that allow it.
//!
//! # Guarantees
//! One replica has been monitored to its end before any other follows, and each replica that is still monitored has its
//! old task serving beside it. The extra task takes only capacity that the other passes have left: it preempts nothing,
//! and if it fits nowhere, its slot waits for its ordinary turn, without a deadline.

use proto_model::id::Slot;
use proto_model::revision::Time;

use super::draft::Draft;
use super::slots::{SlotTasks, Slots, done_at};
use crate::failover;
use crate::model::Service;
use crate::plan::Change;
use crate::reason::Reason;
use crate::slot_set::SlotSet;
use crate::state::State;

/// The slots of a service that are updated at once. Each runs two containers, which may reserve nothing.
pub const OVERLAPPING_SLOTS_MAX: usize = 10;

/// The slot that may begin although those in `changing` have used up the update's parallelism.
pub(super) fn next_slot(
    state: &State,
    service: &Service,
    (set, slots): (&SlotSet, &Slots<'_>),
    changing: &[&SlotTasks<'_>],
    now: Time,
) -> Option<Slot> {
    let rollout = service.rollout.as_ref().filter(|rollout| rollout.is_running() && rollout.back.is_none())?;
    let is_proven = |tasks: &SlotTasks<'_>| tasks.done(service, now).is_some_and(|task| task.created >= rollout.began);
    let is_monitored = |tasks: &&SlotTasks<'_>| {
        tasks.served_by(state).is_some()
            && tasks.current.iter().any(|task| done_at(service, task, tasks.must_complete).is_some())
    };
    let may_overlap = service.spec.overlap_updates
        && changing.len() < OVERLAPPING_SLOTS_MAX
        && changing.iter().all(is_monitored)
        && slots.values().any(is_proven);
    let can_start_first = |tasks: &SlotTasks<'_>| {
        tasks.current.is_empty()
            && tasks.stop_first(service).is_none()
            && tasks.served_by(state).is_some_and(|old| failover::hold(state, service, old, now).is_none())
    };
    may_overlap.then(|| set.iter().find(|slot| slots.get(slot).is_some_and(can_start_first)))?
}

pub(super) fn pass(draft: &mut Draft<'_>) {
    for (key, slot) in std::mem::take(&mut draft.overlapping) {
        let is_obsolete = draft.rolling_back.contains(&key.project)
            || draft.evicting.contains(&key)
            || draft.chosen.keys().any(|(chosen, _)| *chosen == key);
        let Some(service) = draft.state.service(&key).filter(|_| !is_obsolete && !draft.is_full()) else { continue };
        if let Ok(node) = draft.choose(service, &draft.slot_set(service), slot, None) {
            draft.placer.take(node, service);
            let requires = draft.requires_node(service, node);
            draft.change(Change::CreateTask { service: key, slot, node }, requires, Reason::SpecChanged);
        }
    }
}
