//! Decides one task's next step.
//!
//! Other tasks matter only through the `blocked` argument. Called by `diff`.

use proto::assignment::{Assignment, Desired};
use proto::revision::Time;
use proto::task_state::Phase;

use super::action::Step;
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
    Rest,
}

/// The task's next step. `blocked`: an old container in its slot must go first. `making`: called if one is created.
pub fn next(
    assignment: &Assignment,
    observed: &Observed,
    memory: &TaskMemory,
    blocked: bool,
    making: impl FnOnce() -> CreateOptions,
    now: Time,
) -> NextStep {
    if memory.busy.is_some() || memory.unsure {
        return NextStep::Rest;
    }
    if let Some(at) = memory.attempts.not_before.filter(|at| now < *at) {
        return NextStep::Wait(at);
    }
    match assignment.desired {
        Desired::Prepare => next_ahead(memory, now),
        Desired::Run => next_running(assignment, observed, memory, blocked, making, now),
        Desired::Stop => next_stopping(assignment, observed, memory, now),
    }
}

/// The next step of a task that may not start yet: prefetch its image and files. Ignores any container it has.
fn next_ahead(memory: &TaskMemory, now: Time) -> NextStep {
    match memory.retry_at.filter(|at| now < *at) {
        _ if memory.status.phase == Phase::Prepared => NextStep::Rest,
        Some(at) => NextStep::Wait(at),
        None => NextStep::Do(Step::Fetch),
    }
}

fn next_running(
    assignment: &Assignment,
    observed: &Observed,
    memory: &TaskMemory,
    blocked: bool,
    making: impl FnOnce() -> CreateOptions,
    now: Time,
) -> NextStep {
    let current = current(assignment, observed);
    let keep = current.map(|c| c.id.as_str());
    if let Some(other) = observed.of_task(assignment.task).find(|c| Some(c.id.as_str()) != keep) {
        return NextStep::Do(dismiss(other, assignment.container.stop_grace_ms));
    }
    match current {
        None => next_without_container(memory, blocked, making, now),
        Some(container) => next_with_container(assignment, container, memory, blocked, now),
    }
}

/// The next step of a task that must stop: running containers drain first, others are removed at once.
fn next_stopping(assignment: &Assignment, observed: &Observed, memory: &TaskMemory, now: Time) -> NextStep {
    let drained_at = memory.drained_at(assignment).filter(|at| now < *at);
    let drains = |c: &Container| drained_at.is_some() && c.state.needs_stop();
    let next = observed.of_task(assignment.task).find(|c| !drains(c));
    match (next, drained_at) {
        (Some(container), _) => NextStep::Do(dismiss(container, assignment.container.stop_grace_ms)),
        (None, Some(at)) if observed.of_task(assignment.task).next().is_some() => NextStep::Wait(at),
        (None, _) => NextStep::Rest,
    }
}

fn next_without_container(
    memory: &TaskMemory,
    blocked: bool,
    making: impl FnOnce() -> CreateOptions,
    now: Time,
) -> NextStep {
    if memory.finished || blocked {
        return NextStep::Rest;
    }
    match memory.retry_at.filter(|at| now < *at) {
        Some(at) => NextStep::Wait(at),
        None => {
            let CreateOptions { names, volumes } = making();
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
        return NextStep::Do(dismiss(container, grace_ms));
    }
    match &container.state {
        ContainerState::Running { .. } if memory.condemned.is_some() => NextStep::Do(dismiss(container, grace_ms)),
        ContainerState::Running { .. } => match health::effective(&assignment.health, memory.image_check.as_ref()) {
            Effective::Unknown => NextStep::Do(Step::ReadImage),
            Effective::None | Effective::Check(_) if memory.waits_for_hooks(assignment) => {
                NextStep::Do(Step::PostStart { container: container.id.clone() })
            }
            Effective::None | Effective::Check(_) => NextStep::Rest,
        },
        ContainerState::Exited(_) if memory.finished => NextStep::Rest,
        ContainerState::Created | ContainerState::Exited(_) if blocked => NextStep::Rest,
        ContainerState::Created | ContainerState::Exited(_) => match memory.retry_at.filter(|at| now < *at) {
            Some(at) => NextStep::Wait(at),
            None => NextStep::Do(Step::Start { container: container.id.clone() }),
        },
        ContainerState::Transitional(_) => NextStep::Rest,
        ContainerState::Dead => NextStep::Do(Step::Remove { container: container.id.clone() }),
    }
}

/// Stop the container if it runs, otherwise remove it.
pub fn dismiss(container: &Container, grace_ms: u64) -> Step {
    if container.state.needs_stop() {
        Step::Stop { container: container.id.clone(), grace_ms }
    } else {
        Step::Remove { container: container.id.clone() }
    }
}
