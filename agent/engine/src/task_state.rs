//! Decides one task's next step.
//!
//! Other tasks matter only through the `blocked` argument. Called by `diff`.

use proto_model::assignment::{Assignment, Desired};
use proto_model::revision::Time;
use proto_model::task_state::Phase;

use super::action::Step;
use super::data;
use super::health::{self, Effective};
use super::memory::TaskMemory;
use super::observed::{Container, ContainerState, Observed, VolumesByPath, current};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateOptions {
    /// Names to try, in order.
    pub names: Vec<String>,
    /// The slot's existing anonymous volumes, to be reused.
    pub volumes: VolumesByPath,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NextStep {
    Do(Step),
    /// Nothing to do until this time.
    Wait(Time),
    /// Nothing to do until the next event.
    Idle,
}

/// Returns the task's next step. `blocked` means that an old container in its slot must be removed first.
/// `create_options` is called only if a container is to be created.
pub fn next(
    assignment: &Assignment,
    observed: &Observed,
    memory: &TaskMemory,
    blocked: bool,
    create_options: impl FnOnce() -> CreateOptions,
    now: Time,
) -> NextStep {
    if memory.busy.is_some() || memory.outcome_unknown {
        return NextStep::Idle;
    }
    if let Some(at) = memory.attempts.not_before.filter(|at| now < *at) {
        return NextStep::Wait(at);
    }
    match assignment.desired {
        Desired::Prepare => next_prefetching(memory, now),
        Desired::Run => next_running(assignment, observed, memory, blocked, create_options, now),
        Desired::Stop => next_stopping(assignment, observed, memory, now),
    }
}

/// The next step of a task that may not start yet: prefetch its image and files. Ignores any container it has.
fn next_prefetching(memory: &TaskMemory, now: Time) -> NextStep {
    match memory.retry_at.filter(|at| now < *at) {
        _ if memory.status.phase == Phase::Prepared => NextStep::Idle,
        Some(at) => NextStep::Wait(at),
        None => NextStep::Do(Step::Fetch),
    }
}

fn next_running(
    assignment: &Assignment,
    observed: &Observed,
    memory: &TaskMemory,
    blocked: bool,
    create_options: impl FnOnce() -> CreateOptions,
    now: Time,
) -> NextStep {
    let current = current(assignment, observed);
    let keep = current.map(|c| c.id.as_str());
    if let Some(other) = observed.of_task(assignment.task).find(|c| Some(c.id.as_str()) != keep) {
        // A second writer gets no time to finish: each moment beside the first may corrupt the data.
        let is_second_writer = memory.writes_data(assignment) && current.is_some_and(|c| c.state.needs_stop());
        return NextStep::Do(stop_or_remove(
            other,
            if is_second_writer { 0 } else { assignment.container.stop_grace_ms },
        ));
    }
    match current {
        // The container is kept, and starts again if an operator chooses this data.
        _ if data::reverted(assignment).is_some() => match current.filter(|c| c.state.needs_stop()) {
            Some(container) => NextStep::Do(stop_or_remove(container, assignment.container.stop_grace_ms)),
            None => NextStep::Idle,
        },
        None => next_without_container(memory, blocked, create_options, now),
        Some(container) => next_with_container(assignment, container, memory, blocked, now),
    }
}

/// The next step of a task that must stop: running containers drain first, others are removed at once.
fn next_stopping(assignment: &Assignment, observed: &Observed, memory: &TaskMemory, now: Time) -> NextStep {
    let drained_at = memory.drained_at(assignment).filter(|at| now < *at);
    let drains = |c: &Container| drained_at.is_some() && c.state.needs_stop();
    let next = observed.of_task(assignment.task).find(|c| !drains(c));
    match (next, drained_at) {
        (Some(container), _) => NextStep::Do(stop_or_remove(container, assignment.container.stop_grace_ms)),
        (None, Some(at)) if observed.of_task(assignment.task).next().is_some() => NextStep::Wait(at),
        (None, _) => NextStep::Idle,
    }
}

fn next_without_container(
    memory: &TaskMemory,
    blocked: bool,
    create_options: impl FnOnce() -> CreateOptions,
    now: Time,
) -> NextStep {
    if memory.finished || blocked {
        return NextStep::Idle;
    }
    match memory.retry_at.filter(|at| now < *at) {
        Some(at) => NextStep::Wait(at),
        None => {
            let CreateOptions { names, volumes } = create_options();
            NextStep::Do(Step::Prepare { names, fetched: memory.status.phase == Phase::Prepared, volumes })
        }
    }
}

fn next_with_container(
    assignment: &Assignment,
    container: &Container,
    memory: &TaskMemory,
    blocked: bool,
    now: Time,
) -> NextStep {
    let grace_ms = assignment.container.stop_grace_ms;
    if memory.recreate && !matches!(container.state, ContainerState::Running { .. }) {
        return NextStep::Do(stop_or_remove(container, grace_ms));
    }
    match &container.state {
        ContainerState::Running { .. } if memory.unhealthy_stop_reason.is_some() => {
            NextStep::Do(stop_or_remove(container, grace_ms))
        }
        ContainerState::Running { .. } => match health::effective(&assignment.health, memory.image_check.as_ref()) {
            Effective::Unknown => NextStep::Do(Step::ReadImage),
            Effective::None | Effective::Check(_) if memory.waits_for_hooks(assignment) => {
                NextStep::Do(Step::PostStart { container: container.id.clone() })
            }
            Effective::None | Effective::Check(_) => NextStep::Idle,
        },
        ContainerState::Exited(_) if memory.finished => NextStep::Idle,
        ContainerState::Created | ContainerState::Exited(_) if blocked => NextStep::Idle,
        ContainerState::Created | ContainerState::Exited(_) => match memory.retry_at.filter(|at| now < *at) {
            Some(at) => NextStep::Wait(at),
            None => NextStep::Do(Step::Start { container: container.id.clone() }),
        },
        ContainerState::Transitional(_) => NextStep::Idle,
        ContainerState::Dead => NextStep::Do(Step::Remove { container: container.id.clone() }),
    }
}

/// Stop the container if it runs, otherwise remove it.
pub fn stop_or_remove(container: &Container, grace_ms: u64) -> Step {
    if container.state.needs_stop() {
        Step::Stop { container: container.id.clone(), grace_ms }
    } else {
        Step::Remove { container: container.id.clone() }
    }
}
