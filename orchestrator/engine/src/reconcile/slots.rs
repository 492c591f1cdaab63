//! Groups a service's tasks by slot and classifies them for `replicas`, `rollout` and `misplaced`.

use proto_model::id::Slot;
use proto_model::revision::Time;
use proto_model::spec::RestartPolicy;
use proto_model::task_state::Phase;
use std::collections::BTreeMap;

use crate::model::{Service, StopFirst, Task};
use crate::placement::slot_set::SlotSet;
use crate::state::State;

/// The tasks of one slot.
#[derive(Debug, Default)]
pub(super) struct SlotTasks<'a> {
    /// Up-to-date tasks on nodes that are up.
    pub(super) current: Vec<&'a Task>,
    /// Up-to-date tasks on lost nodes, and stranded ones.
    pub(super) lost: Vec<&'a Task>,
    /// Tasks with an older spec.
    pub(super) outdated: Vec<&'a Task>,
    /// A global service's tasks, of any spec, that are not on the slot's node or whose node is ineligible.
    pub(super) misplaced: Vec<&'a Task>,
    /// Asked to stop, not yet confirmed.
    pub(super) stopping: Vec<&'a Task>,
    /// Other services wait for this one to complete, so being ready does not finish its update.
    pub(super) must_complete: bool,
}

pub(super) type Slots<'a> = BTreeMap<Slot, SlotTasks<'a>>;

pub(super) fn slots<'a>(state: &'a State, service: &'a Service, set: &SlotSet) -> Slots<'a> {
    let mut slots: Slots<'a> = BTreeMap::new();
    for task in state.tasks_of(&service.key) {
        let slot = slots.entry(task.slot).or_default();
        if !task.is_wanted() {
            slot.stopping.push(task);
        } else if set.is_global() && !set.includes_task(task) {
            slot.misplaced.push(task);
        } else if task.spec_hash != service.spec_hash {
            slot.outdated.push(task);
        } else if is_on_live_node(state, task) {
            slot.current.push(task);
        } else {
            slot.lost.push(task);
        }
    }
    if let Some(canary) = service.canary() {
        // The last outdated task that serves is kept, and that must not be an earlier canary.
        slots.values_mut().for_each(|tasks| tasks.outdated.sort_by_key(|t| !canary.unproven.contains(&t.spec_hash)));
    }
    let must_complete = state.must_complete(service);
    slots.values_mut().for_each(|tasks| tasks.must_complete = must_complete);
    slots
}

/// Whether the task's node is up, and the task is not stranded there.
pub(super) fn is_on_live_node(state: &State, task: &Task) -> bool {
    !state.is_task_lost(task)
}

/// Whether the task is complete, or ready on a node that is up.
pub(super) fn serves(state: &State, task: &Task) -> bool {
    task.is_wanted() && task.is_complete() || task.is_satisfied() && is_on_live_node(state, task)
}

/// When a new task counts as updated: on completion or, unless `must_complete`, after staying ready for the monitor period.
pub(super) fn done_at(service: &Service, task: &Task, must_complete: bool) -> Option<Time> {
    if task.is_satisfied() && task.is_complete() {
        return Some(task.phase_since);
    }
    let since = task.ready_since.filter(|_| task.is_satisfied() && !must_complete)?;
    Some(since.after_ms(service.policy().monitor_ms))
}

/// The readiness deadline of a task that has started but is not ready.
pub(super) fn overdue_at(service: &Service, task: &Task) -> Option<Time> {
    let started = matches!(task.status.phase, Phase::Starting | Phase::Running);
    let since = service.rollout.as_ref().map_or(task.phase_since, |r| r.began.max(task.phase_since));
    (started && !task.status.is_ready()).then(|| since.after_ms(service.ready_within_ms()))
}

// === impl SlotTasks ===

impl<'a> SlotTasks<'a> {
    /// An up-to-date task that has been ready for the monitor period, or is complete.
    pub(super) fn done(&self, service: &Service, now: Time) -> Option<&'a Task> {
        let is_done = |task: &&Task| done_at(service, task, self.must_complete).is_some_and(|at| at <= now);
        self.current.iter().rev().copied().filter(|task| !self.has_exited_prematurely(service, task)).find(is_done)
    }

    /// Whether a new task has exited with 0 where its predecessor still serves clients. Without a `restart` policy that
    /// counts as complete, but the update would leave those clients with nothing.
    pub(super) fn has_exited_prematurely(&self, service: &Service, task: &Task) -> bool {
        let spec = &service.spec;
        task.is_complete()
            && !self.must_complete
            && spec.restart == (RestartPolicy::UnlessComplete {})
            && !(spec.ports.is_empty() && spec.routes.is_empty())
            && service.rollout.as_ref().is_some_and(|rollout| rollout.back.is_none())
            && self.outdated.iter().any(|old| old.was_ready && !old.is_complete())
    }

    /// Whether the slot has an up-to-date task on a node where it no longer belongs.
    pub(super) fn began_elsewhere(&self, service: &Service) -> bool {
        self.misplaced.iter().any(|t| t.spec_hash == service.spec_hash)
    }

    /// The slot's current and outdated tasks, excluding lost, misplaced and stopping ones.
    pub(super) fn current_and_outdated(&self) -> impl Iterator<Item = &'a Task> {
        self.current.iter().chain(&self.outdated).copied()
    }

    /// Why its old task stops before a new one starts.
    pub(super) fn stop_first(&self, service: &Service) -> Option<StopFirst> {
        service.stop_first_of(self.outdated.iter().chain(&self.stopping).copied())
    }

    /// The newest outdated task that is still serving. One that runs is preferred, since a newer one may have quit.
    pub(super) fn served_by(&self, state: &State) -> Option<&'a Task> {
        self.outdated.iter().filter(|t| serves(state, t)).max_by_key(|t| !t.is_complete()).copied()
    }
}

/// A slot's progress in a rollout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SlotProgress {
    /// The slot has no up-to-date task yet.
    Waits,
    /// Its new task is being prepared or started.
    Begun,
    /// The new task is ready and in its monitor period.
    Ready,
    Done,
}

/// The rollout progress of each slot that has tasks.
pub fn progress(state: &State, service: &Service, now: Time) -> BTreeMap<Slot, SlotProgress> {
    let far = |tasks: &SlotTasks<'_>| match (tasks.done(service, now), tasks.current.last()) {
        (Some(_), _) if service.open_canary().is_some() => SlotProgress::Ready,
        (Some(_), _) => SlotProgress::Done,
        (None, Some(task)) if task.is_satisfied() && !tasks.has_exited_prematurely(service, task) => {
            SlotProgress::Ready
        }
        (None, Some(_)) => SlotProgress::Begun,
        (None, None) => SlotProgress::Waits,
    };
    slots(state, service, &SlotSet::of(state, service)).iter().map(|(slot, tasks)| (*slot, far(tasks))).collect()
}
