//! Rolling updates: which slots to update next, when to stop old tasks, and what to do on failure.
//!
//! # Flow
//! A slot's update begins when fewer than `parallelism` are updating and `delay` has passed since the last one
//! finished. The new task runs next to the old one until it has been ready for `monitor` without a restart; the slot is
//! then done, and the old task drains and stops. If the two would share a host port, volume or host data, or the
//! manifest says stop-first, the new task is prepared, the old one stops, and then the new one starts. `overlap`
//! lets a slot begin earlier.
//!
//! # Guarantees
//! Except with stop-first, a serving task is not stopped before its replacement is done. A rollback does not restart
//! tasks that still have the restored spec. A slot with no serving task is updated without waiting for its turn.
//!
//! Called by `reconcile` before `replicas`. The timers are in `next_deadline`.

use proto_model::id::{NodeId, Slot};
use proto_model::node::FEATURE_PREPARE;
use proto_model::revision::Time;
use proto_model::spec::FailureAction;
use proto_model::task_state::Phase;
use std::collections::BTreeSet;

use super::dependencies::may_start;
use super::draft::Draft;
use super::slots::{SlotTasks, Slots, done_at, is_on_live_node, overdue_at, serves, slots};
use super::worklist::Worklist;
use super::{moves, overlap};
use crate::liveness::failover;
use crate::model::incident::UPDATE_WATCHED_MS;
use crate::model::{Rollout, RolloutState, Service, StopFirst, Task};
use crate::placement;
use crate::placement::preemption::Evict;
use crate::placement::slot_set::SlotSet;
use crate::plan::{Change, Requires, Unplaceable};
use crate::reason::Reason;
use crate::state::State;
use crate::words::describe_exit;

pub(super) fn pass(draft: &mut Draft<'_>, services: &[&Service], now: Time) {
    let state = draft.state;
    for service in services.iter().filter(|s| has_unfinished_rollout(s)) {
        // Once this plan rolls a project back, skip its services: their specs are about to change.
        let rolls_back = |draft: &Draft<'_>| draft.rolling_back.contains(&service.key.project);
        if rolls_back(draft) || draft.evicting.contains(&service.key) {
            continue;
        }
        let set = draft.slot_set(service);
        let slots = slots(state, service, &set);
        if check_failures(draft, service, &set, &slots, now) && !rolls_back(draft) {
            match service.open_canary() {
                Some(canary) => start_canaries(draft, service, &set, &slots, canary.slots(set.count())),
                None => advance(draft, service, &set, &slots, now),
            }
        }
    }
}

/// Whether the service has an unfinished rollout. Otherwise it has no outdated tasks.
fn has_unfinished_rollout(service: &Service) -> bool {
    service.is_active() && service.rollout.as_ref().is_some_and(|r| !r.is_done())
}

// --- Failures ---

/// Records failed slots, and applies the failure action if there are too many. Returns true if the rollout may advance.
fn check_failures(draft: &mut Draft<'_>, service: &Service, set: &SlotSet, slots: &Slots<'_>, now: Time) -> bool {
    let Some(rollout) = service.rollout.as_ref().filter(|r| r.is_running()) else { return true };
    let before = draft.plan.changes.len();
    for slot in set.iter() {
        if !rollout.failed.contains_key(&slot) {
            let required_node = draft.required_node(service, set, slot);
            check_slot(draft, service, rollout, (slot, required_node), slots.get(&slot), now);
        }
    }
    if draft.plan.changes.len() > before {
        return false;
    }
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let failed = count(rollout.failed.keys().filter(|s| set.contains(**s)).count());
    let per_mille =
        if service.open_canary().is_some() { 0 } else { u64::from(service.policy().max_failures_per_mille) };
    let allowed = count((per_mille * u64::from(set.count()) / 1000) as usize);
    let Some(mut change) = failure_action(service, rollout).filter(|_| failed > allowed) else { return true };
    if matches!(change, Change::RollBack { .. })
        && slots.values().flat_map(|s| &s.current).any(|t| may_be_initializing_data(t))
    {
        change = Change::PauseRollout { service: service.key.clone() };
    }
    if matches!(change, Change::RollBack { .. }) && !draft.rolling_back.insert(service.key.project.clone()) {
        return false;
    }
    draft.change(change, requires(service, &[]), Reason::TooManyFailed { failed, allowed });
    false
}

/// Marks the slot as failed if its new task has failed, or was not ready or not placed in time.
fn check_slot(
    draft: &mut Draft<'_>,
    service: &Service,
    rollout: &Rollout,
    (slot, required_node): (Slot, Option<NodeId>),
    tasks: Option<&SlotTasks<'_>>,
    now: Time,
) {
    let fail = |task: Option<&Task>, cause: String| Change::FailSlot {
        service: service.key.clone(),
        slot,
        task: task.map(|t| t.id),
        cause,
    };
    for task in tasks.into_iter().flat_map(|t| &t.current) {
        if let Some(setback) = task.setback.as_ref().filter(|s| s.revision > rollout.since) {
            let change = fail(Some(task), setback.cause.clone());
            draft.change(change, requires(service, &[task]), Reason::NewTaskFailed);
            return;
        }
        // A task that a rollback returns to may have exited earlier and will never be restarted.
        if service.gave_up(task) {
            let change = fail(Some(task), describe_exit(&task.status));
            draft.change(change, requires(service, &[task]), Reason::NewTaskFailed);
            return;
        }
        if tasks.is_some_and(|tasks| tasks.has_exited_prematurely(service, task)) {
            let cause = "exit code 0, but a service with ports or routes must keep running; correct its command, or set \
                         `restart: \"no\"`, and apply again";
            draft.change(fail(Some(task), cause.to_owned()), requires(service, &[task]), Reason::NewTaskFailed);
            return;
        }
        if overdue_at(service, task).is_some_and(|at| at <= now) {
            let cause = match task.status.message.as_str() {
                "" => "the task started but is not ready",
                message => message,
            };
            let ms = service.ready_within_ms();
            draft.change(fail(Some(task), cause.to_owned()), requires(service, &[task]), Reason::NotReadyInTime { ms });
            return;
        }
    }
    let ms = service.policy().deadline_ms;
    if rollout.unplaced.get(&slot).is_some_and(|since| since.after_ms(ms) <= now) {
        let why = placement::place_slot(draft.state, draft.placer.free_capacity(), service, required_node).err();
        let cause = why.map_or_else(|| "no node could run the task".to_owned(), |why| why.to_string());
        draft.change(fail(None, cause), requires(service, &[]), Reason::NotPlacedInTime { ms });
    }
}

/// Whether a running, never-ready task writes persistent data. It may be in an import or recovery that a rollback would
/// interrupt, so the rollout pauses for an operator instead.
fn may_be_initializing_data(task: &Task) -> bool {
    task.status.phase == Phase::Running && !task.was_ready && task.written().is_some()
}

/// Returns the change that `failure_action` in the manifest asks for, or `None` if the rollout is to continue.
fn failure_action(service: &Service, rollout: &Rollout) -> Option<Change> {
    let key = service.key.clone();
    match (service.policy().on_failure, &rollout.from) {
        _ if service.open_canary().is_some() => Some(Change::RollBack { service: key }),
        (FailureAction::Continue, _) => None,
        (FailureAction::Pause, _) => Some(Change::PauseRollout { service: key }),
        (FailureAction::Rollback, Some(_)) if rollout.back.is_none() => Some(Change::RollBack { service: key }),
        (FailureAction::Rollback, _) => Some(Change::FailRollout { service: key }),
    }
}

// --- Progress ---

fn advance(draft: &mut Draft<'_>, service: &Service, set: &SlotSet, slots: &Slots<'_>, now: Time) {
    let before = draft.plan.changes.len();
    let changing = changing_slots(draft.state, service, set, slots, now);
    let mut budget = RolloutBudget::of(service, slots, changing.len(), now);
    let open = may_start(draft, service);
    if open && budget.free == 0 && service.policy().delay_ms == 0 {
        let next = overlap::next_slot(draft.state, service, (set, slots), &changing, now);
        draft.overlapping.extend(next.map(|slot| (service.key.clone(), slot)));
    }
    if !budget.is_paused {
        stop_on_lost_nodes(draft, service, set, slots);
    }
    for slot in set.iter() {
        let Some(tasks) = slots.get(&slot) else { continue };
        start_prepared(draft, service, tasks);
        // If this plan marks the task's node up or down, leave the task to the next plan.
        if let Some(done) = tasks.done(service, now).filter(|t| !draft.liveness_changed.contains(&t.node)) {
            // Where updates overlap, most slots may have begun by the time somebody pauses.
            if !(budget.is_paused && service.spec.overlap_updates) {
                stop_for(draft, service, tasks, done, now);
            }
            continue;
        }
        stop_never_ready(draft, service, tasks);
        free_volumes(draft, service, tasks);
        match tasks.current.last() {
            Some(current) => hand_over(draft, service, slots, slot, tasks, current),
            None if open => begin(draft, service, (slot, set), tasks, &mut budget),
            None => {}
        }
    }
    if draft.plan.changes.len() == before {
        conclude(draft, service, set, slots, now);
    }
}

/// During canary steps: gives the first `count` slots a new task, all at once, and stops no old task that serves.
fn start_canaries(draft: &mut Draft<'_>, service: &Service, set: &SlotSet, slots: &Slots<'_>, count: u32) {
    let (open, is_paused) = (may_start(draft, service), is_paused(service));
    for (slot, tasks) in slots.iter().filter(|(slot, _)| set.contains(**slot)) {
        stop_never_ready(draft, service, tasks);
        if open && tasks.current.is_empty() {
            let mut budget = RolloutBudget { free: usize::from(slot.0 <= count && !is_paused), is_paused };
            begin(draft, service, (*slot, set), tasks, &mut budget);
        }
    }
}

/// How many more slots may start updating now.
struct RolloutBudget {
    free: usize,
    is_paused: bool,
}

impl RolloutBudget {
    fn of(service: &Service, slots: &Slots<'_>, changing: usize, now: Time) -> RolloutBudget {
        let policy = service.policy();
        let parallelism = if policy.parallelism == 0 { usize::MAX } else { policy.parallelism as usize };
        let is_paused = is_paused(service);
        let waits = is_paused || delayed_until(service, slots, now).is_some_and(|at| at > now);
        RolloutBudget { free: if waits { 0 } else { parallelism.saturating_sub(changing) }, is_paused }
    }
}

/// The slots whose update has begun, and is neither done nor failed.
fn changing_slots<'s, 'a>(
    state: &State,
    service: &Service,
    set: &SlotSet,
    slots: &'s Slots<'a>,
    now: Time,
) -> Vec<&'s SlotTasks<'a>> {
    let rollout = service.rollout.as_ref();
    let failed = |slot: &Slot| rollout.is_some_and(|r| r.failed.contains_key(slot));
    let in_change = |(slot, tasks): &(&Slot, &SlotTasks<'_>)| {
        // A global service's task on a lost node is stopped without a successor, and stays until the node returns.
        let is_handing_over = tasks.outdated.is_empty() && !tasks.stopping.is_empty() && set.contains(**slot);
        let is_begun = !tasks.current.is_empty() || tasks.began_elsewhere(service) || is_handing_over;
        // Docker may be back in a moment, and the slot's old task may be gone already.
        let is_interrupted = tasks.lost.iter().any(|task| {
            state.is_stranded(task)
                && rollout.is_some_and(|r| task.created >= r.began)
                && done_at(service, task, tasks.must_complete).is_none_or(|at| at > now)
        });
        (is_begun || is_interrupted) && tasks.done(service, now).is_none() && !failed(slot)
    };
    slots
        .iter()
        .filter(|(slot, _)| set.contains_even_if_down(**slot))
        .filter(in_change)
        .map(|(_, tasks)| tasks)
        .collect()
}

/// When the update `delay` after the most recently finished slot ends.
fn delayed_until(service: &Service, slots: &Slots<'_>, now: Time) -> Option<Time> {
    let began = service.rollout.as_ref()?.began;
    let own = slots
        .values()
        .flat_map(|s| s.current.iter().map(|t| (*t, s.must_complete)))
        .filter(|(t, _)| t.created >= began);
    let last = own.filter_map(|(t, must_complete)| done_at(service, t, must_complete)).filter(|at| *at <= now).max()?;
    Some(last.after_ms(service.policy().delay_ms))
}

/// Stops a global service's outdated tasks on lost nodes. New tasks are created when the nodes return.
fn stop_on_lost_nodes(draft: &mut Draft<'_>, service: &Service, set: &SlotSet, slots: &Slots<'_>) {
    for (_, tasks) in slots.iter().filter(|(slot, _)| set.is_global() && !set.contains(**slot)) {
        // Stop prepared tasks too: nothing would start them after the rollout has ended.
        let prepared = tasks.lost.iter().filter(|t| t.is_prepared_only());
        for old in tasks
            .outdated
            .iter()
            .chain(prepared)
            .filter(|t| !draft.liveness_changed.contains(&t.node))
            .collect::<Vec<_>>()
        {
            stop(draft, service, old, None, Reason::NodeLost { node: old.node });
        }
    }
}

/// Starts a prepared task once no other task of its slot could conflict with it.
fn start_prepared(draft: &mut Draft<'_>, service: &Service, tasks: &SlotTasks<'_>) {
    let Some(task) = tasks.current.last().filter(|t| t.is_prepared_only()) else { return };
    let mut others = tasks.outdated.iter().chain(&tasks.stopping).chain(&tasks.lost).filter(|t| !t.fenced_off);
    // A node that this plan marks may be coming back up, so its tasks count as conflicts for now.
    let collides = others
        .any(|t| t.node == task.node || is_on_live_node(draft.state, t) || draft.liveness_changed.contains(&t.node));
    if !collides {
        draft.change(Change::RunTask { task: task.id }, requires(service, &[task]), Reason::PredecessorStopped);
    }
}

/// Drains and stops a slot's outdated tasks once their replacement is done. A completed job is kept while a rollback is
/// still possible, so that it is not run again against newer data.
fn stop_for(draft: &mut Draft<'_>, service: &Service, tasks: &SlotTasks<'_>, done: &Task, now: Time) {
    for old in &tasks.outdated {
        if !old.is_complete() || is_release_finished(draft.state, service, now) {
            stop(draft, service, old, Some(done), Reason::Superseded { by: done.id });
        }
    }
}

/// Whether all services updated by the same release have finished all their slots.
fn is_release_finished(state: &State, service: &Service, now: Time) -> bool {
    let release = |s: &Service| s.rollout.as_ref().filter(|r| r.back.is_none()).map(|r| r.release);
    let mut with_it =
        state.services_of(&service.key.project).filter(|s| has_unfinished_rollout(s) && release(s) == release(service));
    release(service).is_none()
        || with_it.all(|other| {
            let set = SlotSet::of(state, other);
            let slots = slots(state, other, &set);
            set.iter().all(|slot| slots.get(&slot).is_some_and(|tasks| tasks.done(other, now).is_some()))
                && watched_until(state, other, &slots).is_none_or(|at| at <= now)
        })
}

/// Stops outdated tasks that are not needed: those never ready, and duplicates of the one that serves.
fn stop_never_ready(draft: &mut Draft<'_>, service: &Service, tasks: &SlotTasks<'_>) {
    let keeper = tasks.served_by(draft.state);
    for old in tasks.outdated.iter().filter(|t| keeper.is_none_or(|k| k.id != t.id)) {
        match keeper {
            _ if !old.was_ready && !old.is_complete() => stop(draft, service, old, None, Reason::NeverReady),
            Some(keeper) => stop(draft, service, old, Some(keeper), Reason::Superseded { by: keeper.id }),
            None => {}
        }
    }
}

/// Stops the old task if a start-first replacement turns out to need its anonymous volume, and is waiting for it.
fn free_volumes(draft: &mut Draft<'_>, service: &Service, tasks: &SlotTasks<'_>) {
    let Some(current) = tasks.current.last().filter(|t| !t.is_prepared_only() && !is_paused(service)) else { return };
    let shares = |old: &Task| old.status.volumes.values().any(|v| current.status.volumes.values().any(|own| own == v));
    for old in tasks.outdated.iter().filter(|old| old.node == current.node && shares(old)) {
        stop(draft, service, old, None, Reason::SpecChangedStopFirst);
    }
}

fn is_paused(service: &Service) -> bool {
    service.rollout.as_ref().is_some_and(|r| matches!(r.state, RolloutState::Paused { .. }))
}

/// Stop-first: stops the slot's old tasks once the new task is prepared.
fn hand_over(
    draft: &mut Draft<'_>,
    service: &Service,
    slots: &Slots<'_>,
    slot: Slot,
    tasks: &SlotTasks<'_>,
    current: &Task,
) {
    let is_ready = current.is_prepared_only() && current.status.phase == Phase::Prepared;
    if !is_ready || is_paused(service) {
        return;
    }
    let mut others = slots.iter().filter(|(s, _)| **s != slot).flat_map(|(_, t)| t.current.iter().chain(&t.outdated));
    let other = others.find(|t| serves(draft.state, t)).copied();
    for old in &tasks.outdated {
        stop(draft, service, old, other, Reason::SpecChangedStopFirst);
    }
}

/// Starts updating a slot that has only outdated tasks, if the budget allows.
fn begin(
    draft: &mut Draft<'_>,
    service: &Service,
    slot: (Slot, &SlotSet),
    tasks: &SlotTasks<'_>,
    budget: &mut RolloutBudget,
) {
    let is_held = |old: &&Task| failover::hold(draft.state, service, old, draft.now).is_some();
    if tasks.outdated.is_empty() || tasks.outdated.iter().all(is_held) {
        return;
    }
    let served = tasks.served_by(draft.state);
    // A slot served by a misplaced task also waits for its turn, unless a misplaced task already has the new spec.
    let is_served_elsewhere = tasks.misplaced.iter().any(|t| serves(draft.state, t)) && !tasks.began_elsewhere(service);
    let needs_budget = served.is_some() || is_served_elsewhere;
    if needs_budget && budget.free == 0 {
        return;
    }
    let before = draft.plan.changes.len();
    // The old task that a stop-first update waits for. Never-ready ones were just stopped by `stop_never_ready`.
    let keeps = served.or_else(|| tasks.outdated.iter().rev().find(|t| t.was_ready).copied());
    // A completed task conflicts with nothing, and is kept as the record that the job ran.
    let has_ended = keeps.is_some_and(|t| t.is_complete()) && draft.can_place(service, slot.1, slot.0);
    match (tasks.stop_first(service), keeps) {
        (None, _) => start_beside(draft, service, slot, budget),
        (Some(_), Some(_)) if has_ended => start_beside(draft, service, slot, budget),
        (Some(because), Some(old)) => prepare(draft, service, slot, old, because, budget),
        (Some(_), None) => {}
    }
    // A failed slot that is still unschedulable does not use up the budget.
    let is_failed = service.rollout.as_ref().is_some_and(|r| r.failed.contains_key(&slot.0));
    if needs_budget && !(is_failed && draft.plan.changes.len() == before) {
        budget.free = budget.free.saturating_sub(1);
    }
}

fn start_beside(draft: &mut Draft<'_>, service: &Service, (slot, set): (Slot, &SlotSet), budget: &RolloutBudget) {
    if draft.is_full() {
        return;
    }
    match draft.choose(service, set, slot, None) {
        Ok(node) => draft.create_task(service, slot, node, Reason::SpecChanged),
        Err(why) => {
            draft.preempt(service, set, slot);
            hold(draft, service, slot, why, budget);
        }
    }
}

fn prepare(
    draft: &mut Draft<'_>,
    service: &Service,
    (slot, set): (Slot, &SlotSet),
    old: &Task,
    because: StopFirst,
    budget: &RolloutBudget,
) {
    let required_node = draft.required_node(service, set, slot);
    match placement::place_replacement(draft.state, draft.placer.free_capacity(), service, old, required_node) {
        // Older agents cannot prepare a task, so stop the old one right away.
        Ok(node) if !can_prepare(draft.state, node) => {
            stop(draft, service, old, None, Reason::SpecChangedStopFirst);
        }
        Ok(node) => {
            draft.placer.take(node, service);
            let change = Change::PrepareTask { service: service.key.clone(), slot, node, succeeds: old.id };
            let mut requires = draft.requires_node(service, node);
            requires.push(Requires::Task(old.id, old.modified));
            let reason = Some(Reason::Prepares { because }).filter(|reason| reason.version() <= draft.state.version());
            draft.change(change, requires, reason.unwrap_or(Reason::Prepares { because: StopFirst::Asked }));
        }
        Err(why) => {
            draft.make_room(service, required_node, Evict::LowerPriority, Some(old));
            hold(draft, service, slot, why, budget);
        }
    }
}

fn can_prepare(state: &State, node: NodeId) -> bool {
    state.node(node).is_some_and(|n| n.info.features.contains(FEATURE_PREPARE))
}

/// Reports the slot as unschedulable and starts its deadline, unless a node is down and may come back.
fn hold(draft: &mut Draft<'_>, service: &Service, slot: Slot, why: Unplaceable, budget: &RolloutBudget) {
    draft.cannot_place(service, slot, why);
    let all_nodes_up =
        draft.liveness_changed.is_empty() && draft.state.nodes().all(|n| n.is_up() && n.engine_down_since.is_none());
    let counts = service.rollout.as_ref().is_some_and(|r| r.is_running() && !r.unplaced.contains_key(&slot));
    if counts && all_nodes_up && !budget.is_paused {
        let change = Change::HoldSlot { service: service.key.clone(), slot };
        draft.change(change, requires(service, &[]), Reason::NoNodeNow);
    }
}

/// Marks the rollout as finished or failed, if it is. Called when no slot needed a change.
fn conclude(draft: &mut Draft<'_>, service: &Service, set: &SlotSet, slots: &Slots<'_>, now: Time) {
    let Some(rollout) = service.rollout.as_ref().filter(|r| !r.is_done()) else { return };
    // The set of live nodes is changing, so decide in the next plan.
    if !draft.liveness_changed.is_empty() {
        return;
    }
    let (mut done, mut undone, mut failed, mut without_node) = (0, 0, 0, 0);
    for slot in set.iter() {
        match slots.get(&slot) {
            Some(tasks) if tasks.done(service, now).is_some() && tasks.outdated.is_empty() => done += 1,
            // An empty, unschedulable slot has nothing to replace and does not block the rollout.
            None if !draft.can_place(service, set, slot) => without_node += 1,
            _ => {
                undone += 1;
                failed += usize::from(rollout.failed.contains_key(&slot));
            }
        }
    }
    let is_watched = || watched_until(draft.state, service, slots).is_some_and(|at| at > now);
    if undone == 0 && (is_watched() || is_paused_by_errors(service, rollout)) {
        return;
    }
    let key = service.key.clone();
    let is_whole = undone == 0 && (done > 0 || *set == SlotSet::Replicas(0));
    if is_whole && !slots.values().any(|t| !t.outdated.is_empty() || !t.misplaced.is_empty()) {
        let reason = if without_node > 0 { Reason::PlacedDone { without_node } } else { Reason::AllDone };
        draft.change(Change::FinishRollout { service: key }, requires(service, &[]), reason);
        moves::spread_again(draft, service, rollout.began);
    } else if rollout.is_running() && undone > 0 && undone == failed {
        draft.change(Change::FailRollout { service: key }, requires(service, &[]), Reason::OthersDone);
    }
}

/// Whether errors rose during an outage. The new tasks are ready, but only an operator can say that they work.
fn is_paused_by_errors(service: &Service, rollout: &Rollout) -> bool {
    matches!(rollout.state, RolloutState::Paused { .. })
        && service.spec.update.rollback_on_errors
        && !rollout.outages.is_empty()
        && rollout.failed.values().any(|failure| failure.task.is_none())
}

// --- Shared functions ---

/// Until when an update stays open, so that rising errors can still roll it back.
fn watched_until(state: &State, service: &Service, slots: &Slots<'_>) -> Option<Time> {
    let resumed_at = state.guarded_rollout(service)?.resumed_at.unwrap_or_default();
    let last_ready = slots.values().flat_map(|tasks| &tasks.current).filter_map(|task| task.ready_since).max()?;
    Some(last_ready.max(resumed_at).after_ms(UPDATE_WATCHED_MS))
}

/// Asks a task to stop. It drains first if it is receiving traffic and another task takes over.
fn stop(draft: &mut Draft<'_>, service: &Service, old: &Task, takes_over: Option<&Task>, reason: Reason) {
    let is_answered = old.status.is_ready() && is_on_live_node(draft.state, old);
    let drain_ms = if is_answered && takes_over.is_some() { service.spec.drain_ms } else { 0 };
    let mut tasks = vec![old];
    tasks.extend(takes_over);
    draft.change(Change::StopTask { task: old.id, drain_ms }, requires(service, &tasks), reason);
}

fn requires(service: &Service, tasks: &[&Task]) -> Vec<Requires> {
    let of_service = Requires::Service(service.key.clone(), service.modified);
    std::iter::once(of_service).chain(tasks.iter().map(|t| Requires::Task(t.id, t.modified))).collect()
}

/// The next time that a monitor period, delay or deadline of any rollout ends.
pub(super) fn next_deadline(work: &Worklist, now: Time) -> Option<Time> {
    let (state, services) = (&work.state, work.services().filter(|s| has_unfinished_rollout(s)));
    services.flat_map(|s| deadlines(state, s, now)).filter(|at| *at > now).min()
}

fn deadlines(state: &State, service: &Service, now: Time) -> BTreeSet<Time> {
    let slots = slots(state, service, &SlotSet::of(state, service));
    let mut deadlines = BTreeSet::new();
    for (task, must_complete) in slots.values().flat_map(|s| s.current.iter().map(|t| (*t, s.must_complete))) {
        deadlines.extend(done_at(service, task, must_complete));
        deadlines.extend(overdue_at(service, task));
    }
    deadlines.extend(delayed_until(service, &slots, now));
    deadlines.extend(watched_until(state, service, &slots));
    let held = service.rollout.iter().flat_map(|r| r.unplaced.values());
    deadlines.extend(held.map(|since| since.after_ms(service.policy().deadline_ms)));
    deadlines
}
