//! Compares desired with observed state and returns the node's next actions and deadline.
//!
//! Pure and deterministic. Stops come before starts. An unassigned container is touched only when the server orders it.
//! Called by the worker.

use proto_model::assignment::{Assignment, AssignmentSet, Desired, Verdict};
use proto_model::digest::short_hash;
use proto_model::label::container_name;
use proto_model::limits::STOP_GRACE_DEFAULT_MS;
use proto_model::node::OrphanedContainer;
use proto_model::revision::Time;
use proto_model::task_state::Phase;

use super::action::{Action, Step};
use super::memory::{Memory, TaskMemory};
use super::observed::{Container, ContainerState, Observed, current};
use super::task_state::{self, CreateOptions, NextStep};
use super::volumes;

/// The actions to take now, in order. Until a full container list has been observed, only lost processes are reported.
pub fn diff(set: &AssignmentSet, observed: &Observed, memory: &Memory, now: Time) -> Vec<Action> {
    if !observed.is_complete() {
        let lost = |assignment: &Assignment| {
            report(set, assignment, memory.task(assignment.task).filter(|task| task.status.has_lost_process())?)
        };
        return set.tasks.values().filter_map(lost).collect();
    }
    let mut actions: Vec<Action> = Vec::new();
    for (id, assignment) in &set.tasks {
        let Some(task) = memory.tasks.get(id) else { continue };
        actions.extend(report(set, assignment, task));
        actions.extend(cancel(assignment, task));
        if let NextStep::Do(step) = allowed_next(set, assignment, observed, memory, now) {
            actions.push(Action::Task { task: *id, step });
        }
    }
    if memory.old_list.is_none() {
        actions.extend(orphan_cleanups(set, observed, memory, now));
        actions.extend(volume_removals(set, memory, now));
    }
    actions.sort_by_key(Action::rank);
    actions
}

/// The earliest time at which `diff` could change without any new event.
pub fn next_deadline(set: &AssignmentSet, observed: &Observed, memory: &Memory, now: Time) -> Option<Time> {
    if !observed.is_complete() {
        return None;
    }
    let tasks = set.tasks.iter().filter_map(|(id, assignment)| {
        let task = memory.tasks.get(id)?;
        let wait = match allowed_next(set, assignment, observed, memory, now) {
            NextStep::Wait(at) => Some(at),
            NextStep::Do(_) | NextStep::Idle => None,
        };
        let rename = task.renaming.not_before.filter(|at| *at > now);
        wait.into_iter().chain(task.failures_reset_at()).chain(rename).min()
    });
    let volumes = memory.volumes.values().filter(|v| !v.removed && !v.refused).map(|v| &v.attempts);
    let others = memory.orphans.values().chain(volumes).filter(|a| !a.busy).filter_map(|a| a.not_before);
    tasks.chain(others.filter(|at| *at > now)).min()
}

/// Lists orphaned containers: they have our labels, but their task is not assigned to this node. The server decides
/// whether to stop them.
pub fn orphans(set: &AssignmentSet, observed: &Observed) -> Vec<OrphanedContainer> {
    observed
        .containers()
        .filter(|c| !set.tasks.contains_key(&c.task))
        .map(|c| OrphanedContainer {
            container_id: c.id.clone(),
            name: c.name.clone(),
            task: c.task,
            service: c.service.clone(),
            running: c.state.needs_stop(),
        })
        .collect()
}

/// The next step, unless the list is too old for it.
fn allowed_next(
    set: &AssignmentSet,
    assignment: &Assignment,
    observed: &Observed,
    memory: &Memory,
    now: Time,
) -> NextStep {
    let Some(task) = memory.task(assignment.task) else { return NextStep::Idle };
    let next = next(set, assignment, observed, task, now);
    let Some(old_list) = &memory.old_list else { return next };
    match next {
        NextStep::Do(Step::Prepare { .. } | Step::Start { .. }) => match old_list.starts_at(assignment.task) {
            None => NextStep::Idle,
            Some(at) if now < at => NextStep::Wait(at),
            Some(_) => next,
        },
        // No later list takes a stop back, so a container that is in the way of its successor can go.
        NextStep::Do(Step::Remove { .. })
            if assignment.desired == Desired::Stop && !set.stops_for_successor(assignment) =>
        {
            NextStep::Idle
        }
        next => next,
    }
}

fn next(set: &AssignmentSet, assignment: &Assignment, observed: &Observed, task: &TaskMemory, now: Time) -> NextStep {
    let blocked = is_blocked(set, assignment, observed);
    let create_options = || CreateOptions {
        names: names(set, assignment).to_vec(),
        volumes: volumes::inherited(set, assignment, observed, &task.status),
    };
    match task_state::next(assignment, observed, task, blocked, create_options, now) {
        NextStep::Do(Step::Start { container }) if volumes::are_in_use(set, assignment, observed, &container) => {
            NextStep::Idle
        }
        NextStep::Idle if let Some(container) = without_network(assignment, observed, task) => {
            NextStep::Do(task_state::stop_or_remove(container, assignment.container.stop_grace_ms))
        }
        next @ (NextStep::Idle | NextStep::Wait(_)) => {
            rename(set, assignment, observed, task, now).map_or(next, NextStep::Do)
        }
        next => next,
    }
}

/// A running container with `network_mode: service:NAME` whose owner has ended or restarted. It is left in a namespace
/// without an interface, and has to restart to join the new one.
fn without_network<'a>(assignment: &Assignment, observed: &'a Observed, task: &TaskMemory) -> Option<&'a Container> {
    let since =
        |c: &Container| if let ContainerState::Running { started_at, .. } = c.state { Some(started_at) } else { None };
    let owner = assignment.network_service().filter(|_| task.busy.is_none() && !task.outcome_unknown)?;
    let container = current(assignment, observed)?;
    let joined_at = since(container)?;
    let mut owners = observed.containers().filter(|c| c.service == owner && c.state.needs_stop());
    owners.all(|owner| since(owner) > Some(joined_at)).then_some(container)
}

/// During a replacement, moves the slot's canonical container name from the draining container to its successor.
fn rename(
    set: &AssignmentSet,
    assignment: &Assignment,
    observed: &Observed,
    task: &TaskMemory,
    now: Time,
) -> Option<Step> {
    let is_idle = task.busy.is_none() && !task.outcome_unknown && task.renaming.not_before.is_none_or(|at| at <= now);
    let container = current(assignment, observed)
        .filter(|c| is_idle && !matches!(c.state, ContainerState::Transitional(_) | ContainerState::Dead))?;
    let [expected, aside] = names(set, assignment);
    let name = match assignment.desired {
        Desired::Run if observed.containers().all(|other| other.name != expected) => expected,
        Desired::Stop if container.name == expected && has_successor(set, assignment, observed) => aside,
        Desired::Prepare | Desired::Run | Desired::Stop => return None,
    };
    Some(Step::Rename { container: container.id.clone(), name })
}

/// Whether a replacement task's container is already running in the same slot.
fn has_successor(set: &AssignmentSet, assignment: &Assignment, observed: &Observed) -> bool {
    let stays = |c: &Container| set.tasks.get(&c.task).is_some_and(|a| a.desired == Desired::Run);
    let mut others = observed.containers().filter(|c| c.slot == assignment.slot && c.service == assignment.service);
    others.any(|c| c.task != assignment.task && stays(c) && matches!(c.state, ContainerState::Running { .. }))
}

fn report(set: &AssignmentSet, assignment: &Assignment, task: &TaskMemory) -> Option<Action> {
    let unsaid = task.status.sequence > task.reported;
    let stopped = assignment.desired == Desired::Stop && task.status.phase == Phase::Stopped;
    // Report the stop again for each new assignment set that still requests it.
    let unconfirmed = stopped && task.confirmed != Some((set.epoch, set.revision));
    (unsaid || unconfirmed).then(|| Action::Report { task: assignment.task, status: task.status.clone() })
}

fn cancel(assignment: &Assignment, task: &TaskMemory) -> Option<Action> {
    let create_options =
        matches!(task.busy, Some(Step::Fetch | Step::Prepare { .. } | Step::Start { .. } | Step::PostStart { .. }))
            && !task.cancelled;
    (assignment.desired == Desired::Stop && create_options).then_some(Action::Cancel { task: assignment.task })
}

/// Whether an old container in the same slot must be removed first. A draining one may run alongside its successor.
fn is_blocked(set: &AssignmentSet, assignment: &Assignment, observed: &Observed) -> bool {
    // After a restore the cluster keeps containers that it does not know, and may assign their predecessors.
    let shares_data = |c: &Container| {
        !set.tasks.contains_key(&c.task) && c.state.needs_stop() && assignment.container.written().is_some()
    };
    observed.containers().any(|c| {
        c.task != assignment.task
            && c.slot == assignment.slot
            && c.service == assignment.service
            && (must_be_removed(set, c) || shares_data(c))
    })
}

fn must_be_removed(set: &AssignmentSet, container: &Container) -> bool {
    match set.tasks.get(&container.task) {
        Some(assignment) => assignment.desired == Desired::Stop && assignment.drain_ms == 0,
        None => set.verdicts.get(&container.id) == Some(&Verdict::Stop),
    }
}

/// The canonical container name, and a fallback with a unique suffix.
fn names(set: &AssignmentSet, assignment: &Assignment) -> [String; 2] {
    let asked = assignment.container.container_name.clone().filter(|_| assignment.slot.0 == 1);
    let name = asked.unwrap_or_else(|| container_name(&assignment.service, assignment.slot));
    let unique = format!("{name}-{}", &short_hash(&(set.cluster, assignment.task))[..6]);
    [name, unique]
}

fn orphan_cleanups<'a>(
    set: &'a AssignmentSet,
    observed: &'a Observed,
    memory: &'a Memory,
    now: Time,
) -> impl Iterator<Item = Action> + 'a {
    observed
        .containers()
        .filter(|c| !set.tasks.contains_key(&c.task) && set.verdicts.get(&c.id) == Some(&Verdict::Stop))
        .filter(move |c| memory.orphans.get(&c.id).is_none_or(|a| !a.busy && a.not_before.is_none_or(|at| at <= now)))
        .filter(|c| memory.tasks.get(&c.task).is_none_or(|t| t.busy.is_none()))
        .map(|c| Action::CleanUpOrphan {
            container: c.id.clone(),
            step: task_state::stop_or_remove(c, STOP_GRACE_DEFAULT_MS),
        })
}

fn volume_removals<'a>(set: &'a AssignmentSet, memory: &'a Memory, now: Time) -> impl Iterator<Item = Action> + 'a {
    set.remove_volumes
        .iter()
        .filter(move |name| {
            memory.volumes.get(*name).is_none_or(|v| {
                !v.removed && !v.refused && !v.attempts.busy && v.attempts.not_before.is_none_or(|at| at <= now)
            })
        })
        .map(|name| Action::RemoveVolume { name: name.clone() })
}
