//! Whether a condition of `depends_on` is met.

use proto_model::id::Slot;
use proto_model::spec::DependencyCondition;
use proto_model::task_state::Phase;
use std::collections::BTreeSet;

use crate::model::{Service, Task};
use crate::placement::slot_set::SlotSet;
use crate::state::State;

/// Is the condition met now, by tasks of the dependency's present spec?
pub fn is_condition_met(state: &State, target: &Service, condition: DependencyCondition) -> bool {
    let met = |task: &Task| match condition {
        DependencyCondition::Started => task.status.phase == Phase::Running || task.is_complete(),
        DependencyCondition::Healthy => task.status.is_ready(),
        DependencyCondition::Completed => task.is_complete(),
    };
    // Slots, not tasks: while one task replaces another, both may be ready.
    let set = SlotSet::of(state, target);
    // During canary steps the old version is the one that serves, perhaps for hours.
    let counts = |task: &Task| task.spec_hash == target.spec_hash || target.open_canary().is_some();
    let own = state.tasks_of(&target.key).filter(|t| t.is_wanted() && counts(t));
    let slots: BTreeSet<Slot> =
        own.filter(|t| set.contains(t.slot) && set.includes_task(t) && met(t)).map(|t| t.slot).collect();
    // A global service with no eligible node never meets a condition.
    set.has_any() && slots.len() >= set.count() as usize
}
