//! Starts the next replica of an update while earlier ones are still monitored, for services that allow it.
//!
//! # Guarantees
//! One replica has been monitored to its end before any other follows, and each replica that is still monitored has its
//! old task serving beside it. The extra task takes only capacity that no other task waits for, and preempts nothing.
//! If it fits nowhere, its slot waits for its ordinary turn, without a deadline.

use proto_model::id::Slot;
use proto_model::revision::Time;
use proto_model::spec::Reservations;

use super::draft::Draft;
use super::slots::{SlotTasks, Slots, done_at, is_on_live_node};
use crate::liveness::failover;
use crate::model::Service;
use crate::placement::Refusal;
use crate::placement::slot_set::SlotSet;
use crate::plan::Unplaced;
use crate::reason::Reason;
use crate::state::State;

/// The slots of a service that run two containers at once, also while the old one stops. They may reserve nothing.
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
    let is_doubled = |tasks: &&SlotTasks<'_>| {
        !tasks.current.is_empty() && tasks.outdated.iter().chain(&tasks.stopping).any(|old| is_on_live_node(state, old))
    };
    let may_overlap = service.spec.overlap_updates
        && slots.values().filter(is_doubled).count() < OVERLAPPING_SLOTS_MAX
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
    // Small tasks would take each bit of capacity that is freed, and a larger one would wait until its deadline.
    let lacks_capacity =
        |slot: &Unplaced| [Refusal::CPU, Refusal::MEMORY].iter().any(|filter| slot.why.refusals.contains_key(*filter));
    let is_scarce = draft.plan.unplaced.iter().any(lacks_capacity);
    for (key, slot) in std::mem::take(&mut draft.overlapping) {
        let is_obsolete = draft.rolling_back.contains(&key.project)
            || draft.evicting.contains(&key)
            || draft.chosen.keys().any(|(chosen, _)| *chosen == key);
        let Some(service) = draft.state.service(&key).filter(|_| !is_obsolete && !draft.is_full()) else { continue };
        if is_scarce && service.spec.reservations != Reservations::default() {
            continue;
        }
        if let Ok(node) = draft.choose(service, &draft.slot_set(service), slot, None) {
            draft.create_task(service, slot, node, Reason::SpecChanged);
        }
    }
}
