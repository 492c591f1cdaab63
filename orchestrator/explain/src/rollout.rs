//! Explains a rollout: its progress, what blocks it, and what happens next.
//!
//! Pure. Uses the time of the last command, since timeouts take effect only through commands.

use proto_model::command;
use proto_model::compat::causes::is_failure_of;
use proto_model::id::Slot;
use proto_model::revision::Wall;
use proto_model::states::ServiceState;
use proto_model::task_state::Phase;
use std::sync::Arc;

use super::{Explanation, Summary, counts, span};
use orchestrator_engine::model::{Back, CanaryPhase, Origin, Rollout, RolloutState, Service, Setback, Task};
use orchestrator_engine::placement::slot_set::SlotSet;
use orchestrator_engine::reconcile::{SlotProgress, progress};
use orchestrator_engine::state::State;
use orchestrator_engine::words::ago;

/// A service's status during a rollout; `None` if no rollout is unfinished.
pub(super) fn summarize(state: &State, service: &Service, worst: &str) -> Option<Summary<ServiceState>> {
    let rollout = service.rollout.as_ref().filter(|rollout| !is_superseded(state, service, rollout))?;
    let with_cause = |state| Some(Summary { state, reason: rollout.cause().to_owned(), is_rollout_cause: true });
    match (&rollout.state, &rollout.back) {
        (RolloutState::Running, None) if let Some(canary) = service.open_canary() => {
            let starts = canary.phase == CanaryPhase::Starting && !worst.is_empty();
            let summary = super::canary::summary(canary);
            Some(Summary::new(ServiceState::Updating, if starts { format!("{summary}; {worst}") } else { summary }))
        }
        (RolloutState::Running, None) if worst.is_empty() && state.guarded_rollout(service).is_some() => {
            let done = done_words(state, service);
            Some(Summary::new(ServiceState::Updating, format!("{done}; its requests are being watched for errors")))
        }
        (RolloutState::Running, None) if worst.is_empty() => {
            Some(Summary::new(ServiceState::Updating, done_words(state, service)))
        }
        (RolloutState::Running, None) => {
            Some(Summary::new(ServiceState::Updating, format!("{}; {worst}", done_words(state, service))))
        }
        (RolloutState::Running, Some(_)) => with_cause(ServiceState::RollingBack),
        (RolloutState::Paused { .. }, _) => with_cause(ServiceState::Paused),
        (RolloutState::Failed { .. }, _) if counts(state, service).ready == 0 => with_cause(ServiceState::Failed),
        (RolloutState::Failed { .. }, _) => with_cause(ServiceState::Degraded),
        (RolloutState::Done, _) => None,
    }
}

/// Whether a rollout that stands still no longer explains the service, because a task now waits for its node or its data.
fn is_superseded(state: &State, service: &Service, rollout: &Rollout) -> bool {
    let is_held = |task: &Task| super::lost::is_lost(state, task) || super::data::next(task).is_some();
    let is_replaced = |task: &Task| state.tasks_in(&task.service, task.slot).any(|t| t.is_wanted() && !is_held(t));
    let has_ended = matches!(rollout.state, RolloutState::Failed { .. } | RolloutState::Done);
    let is_down = !rollout.is_running() && counts(state, service).ready == 0;
    (has_ended || is_down) && state.tasks_of(&service.key).any(|t| t.is_wanted() && is_held(t) && !is_replaced(t))
}

/// `1 of 4 slots done`.
pub fn done_words(state: &State, service: &Service) -> String {
    let slots = slots(state, service);
    let done = slots.iter().filter(|(_, p)| *p == SlotProgress::Done).count();
    format!("{done} of {} replicas done", slots.len())
}

/// The rollout progress of each slot.
pub fn slots(state: &State, service: &Service) -> Vec<(Slot, SlotProgress)> {
    let all = progress(state, service, state.clock());
    let far = |slot| (slot, all.get(&slot).copied().unwrap_or(SlotProgress::Waits));
    SlotSet::of(state, service).iter().map(far).collect()
}

/// The answer of `ctl why` for a service whose rollout is unfinished or was rolled back.
pub(super) fn why(state: &State, service: &Service, wall: Wall) -> Option<Explanation> {
    let rollout = service.rollout.as_ref().filter(|r| !r.is_done() || r.back.is_some())?;
    if is_superseded(state, service, rollout) {
        return None;
    }
    let summary = super::unstable::service_at(state, service, wall);
    let now = format!(
        "{} is {}: {}, {} ready",
        service.key,
        summary.state,
        done_words(state, service),
        counts(state, service).ready
    );
    let began = ago(rollout.began_at, wall);
    let cause = match (&rollout.state, &rollout.back) {
        (RolloutState::Paused { cause }, _) => format!("the rollout of release {} is paused: {cause}", rollout.release),
        (RolloutState::Failed { cause }, _) => format!("the rollout of release {} failed: {cause}", rollout.release),
        (_, Some(back)) => format!("release {} was rolled back to {} ({began}): {}", back.of, back.to, back.cause),
        (_, None) => format!(
            "release {} started replacing the service's containers {began}; {}",
            rollout.release, summary.reason
        ),
    };
    let next = next(state, service, rollout);
    let results = rollout.canary.iter().flat_map(|canary| &canary.results).filter(|line| !cause.ends_with(*line));
    let obstacle = obstacle(state, service).filter(|line| !rollout.is_done() && !cause.contains(line.as_str()));
    let failed = failures(service, rollout).into_iter().chain(other_failures(state, service, rollout));
    let detail = results.cloned().chain(failed).chain(obstacle).collect();
    Some(Explanation { now, cause, next: next.into(), detail })
}

/// The failures that an unfinished rollout does not record: those during a pause, which a resume ignores, and those of
/// the tasks that it has yet to replace.
fn unrecorded<'a>(
    state: &'a State,
    service: &'a Service,
    rollout: &'a Rollout,
) -> impl Iterator<Item = (&'a Task, &'a Setback)> {
    let is_paused = matches!(rollout.state, RolloutState::Paused { .. });
    let is_unrecorded = move |task: &&Task| match task.spec_hash == service.spec_hash {
        true => is_paused && !rollout.failed.contains_key(&task.slot),
        false => !rollout.is_done() && rollout.back.is_none() && !task.is_satisfied(),
    };
    let tasks = state.tasks_of(&service.key).map(|task| &**task).filter(|task| task.is_wanted()).filter(is_unrecorded);
    tasks.filter_map(|task| Some((task, task.setback.as_deref().filter(|setback| setback.revision > rollout.since)?)))
}

fn other_failures(state: &State, service: &Service, rollout: &Rollout) -> Vec<String> {
    let mut lines = Vec::new();
    for (task, setback) in unrecorded(state, service, rollout) {
        let when = if task.spec_hash == service.spec_hash { "during the pause" } else { "in its previous version" };
        lines.push(format!("{}.{} failed {when}: {}", service.key.service, task.slot, setback.cause));
        lines.extend(setback.log.iter().map(|line| format!("log | {line}")));
    }
    lines
}

/// Of the logs that `why` shows for an unfinished rollout, the one that says most about the present. The failure that
/// began a rollback comes last, because its version is no longer wanted.
pub(super) fn log<'a>(state: &'a State, service: &'a Service) -> Option<&'a [String]> {
    let rollout = service.rollout.as_ref().filter(|r| !r.is_done() && !is_superseded(state, service, r))?;
    let failed = rollout.failed.values().map(|failure| &failure.log);
    let others = unrecorded(state, service, rollout).map(|(_, setback)| &setback.log);
    let logs = failed.chain(others).chain(own_rollback(service, rollout).map(|back| &back.log));
    logs.map(Vec::as_slice).find(|lines| !lines.is_empty())
}

/// The whole release is rolled back when one of its services fails, and the log is that one's.
fn own_rollback<'a>(service: &Service, rollout: &'a Rollout) -> Option<&'a Back> {
    let is_own = |back: &&Back| is_failure_of(&back.cause, service.key.service.as_str());
    rollout.back.as_deref().filter(|back| rollout.failed.is_empty() && is_own(back))
}

/// What holds a rollout up from outside. The cause of a rollback or a failure is older, and does not say so.
fn obstacle(state: &State, service: &Service) -> Option<String> {
    let cause = service.rollout.as_ref()?.cause();
    let cannot_start =
        |task: &Arc<Task>| task.status.phase == Phase::Failed && !cause.contains(task.status.message.as_str());
    // A rollback also waits for the node of a completed task, which is not shown as lost.
    let on_lost_node = || {
        let task = state
            .tasks_of(&service.key)
            .find(|task| task.is_wanted() && super::lost::stays_complete(state, task) && state.is_task_lost(task))?;
        Some(format!("{}.{}: {}", service.key.service, task.slot, super::lost::reason(state, task)))
    };
    let is_held = service.unmet_dependencies().next().is_some()
        || state.tasks_of(&service.key).any(|task| super::lost::is_lost(state, task) || cannot_start(task))
        || super::unplaced(state, service) > 0
        || service.rollout.as_ref().is_some_and(|rollout| rollout.is_running() && !rollout.unplaced.is_empty());
    super::worst(state, service, &SlotSet::of(state, service))
        .filter(|_| is_held)
        .map(|(_, line)| line)
        .or_else(on_lost_node)
}

/// A completed task is kept while its release can be rolled back. Returns a service of that release which is not done.
fn awaited_by_completed<'a>(state: &'a State, service: &'a Service) -> Option<&'a Arc<Service>> {
    let is_done = |one: &Service| slots(state, one).iter().all(|(_, far)| *far == SlotProgress::Done);
    let release = |one: &Service| one.rollout.as_ref().filter(|r| !r.is_done()).map(|r| r.release);
    state.tasks_of(&service.key).find(|task| task.is_complete()).filter(|_| is_done(service))?;
    state.services_of(&service.key.project).find(|other| release(other) == release(service) && !is_done(other))
}

fn next(state: &State, service: &Service, rollout: &Rollout) -> String {
    let name = &service.key;
    let is_of_image_update = || {
        let failed = rollout.back.as_ref().and_then(|back| state.project(&name.project)?.numbered(back.of));
        failed.is_some_and(|release| matches!(release.origin, Origin::ImagesUpdated { .. }))
    };
    match &rollout.state {
        RolloutState::Done if is_of_image_update() => format!(
            "that image is not installed automatically again; see `{}`",
            command!("ctl get images -p {}", name.project)
        ),
        RolloutState::Done => {
            "nothing happens automatically; correct the app or its Compose file and apply again".to_owned()
        }
        // An undo could only lead back to the release that has failed.
        RolloutState::Paused { .. } if rollout.back.is_some() => format!(
            "nothing happens automatically. To continue the rollback, run `{}`, or correct the app or its Compose file \
             and apply again",
            command!("ctl rollout resume {}", name)
        ),
        RolloutState::Paused { .. } => {
            format!(
                "nothing happens automatically. To continue the update, run `{}`. To return to the previous version, \
                 run `{}`",
                command!("ctl rollout resume {}", name),
                command!("ctl rollout undo {}", name)
            )
        }
        // The previous version is the one that fails now.
        RolloutState::Failed { .. } if rollout.back.is_some() => {
            "the agents keep retrying; correct the app or its Compose file and apply again".to_owned()
        }
        RolloutState::Failed { .. } => {
            format!(
                "the agents keep retrying; correct the app or its Compose file and apply again. To return to the \
                 previous version meanwhile, run `{}`",
                command!("ctl rollout undo {}", name)
            )
        }
        RolloutState::Running => match rollout.unplaced.keys().next() {
            Some(slot) => format!(
                "{}.{slot} waits up to {} for a node; after that, its update counts as failed",
                name.service,
                span(service.policy().deadline_ms)
            ),
            None if let Some(canary) = service.open_canary() => super::canary::next(name, canary),
            None if state.guarded_rollout(service).is_some() && !super::has_outdated(state, service) => format!(
                "the update ends {} after {}, and is rolled back if errors rise until then",
                span(orchestrator_engine::model::incident::UPDATE_WATCHED_MS.max(service.policy().monitor_ms)),
                match rollout.resumed_at {
                    Some(_) => "it was resumed or its last new task became ready, whichever is later",
                    None => "its last new task became ready",
                }
            ),
            None => running_next(state, service),
        },
    }
}

fn running_next(state: &State, service: &Service) -> String {
    let policy = service.policy();
    let in_change =
        slots(state, service).into_iter().find(|(_, p)| matches!(p, SlotProgress::Begun | SlotProgress::Ready));
    match in_change {
        Some((slot, SlotProgress::Ready)) => format!(
            "{}.{slot} counts as done once it has stayed ready for {}; then the old task drains and stops",
            service.key.service,
            span(policy.monitor_ms)
        ),
        Some((slot, _)) => format!(
            "{}.{slot} must become ready within {} of starting, or its update counts as failed",
            service.key.service,
            span(service.ready_within_ms())
        ),
        None if let Some(other) = awaited_by_completed(state, service) => {
            format!("the update ends once `{}`, which is part of the same release, has been updated", other.key.service)
        }
        None if policy.delay_ms > 0 => {
            format!("the next replica is updated {} after the previous replica is done", span(policy.delay_ms))
        }
        None => "the next replica is updated as soon as possible".to_owned(),
    }
}

/// The failed slots, each with its last log lines.
pub fn failures(service: &Service, rollout: &Rollout) -> Vec<String> {
    let mut lines = Vec::new();
    for (slot, failure) in &rollout.failed {
        lines.push(format!("{}.{slot} failed: {}", service.key.service, failure.cause));
        lines.extend(failure.log.iter().map(|line| format!("log | {line}")));
    }
    if let Some(back) = own_rollback(service, rollout) {
        lines.extend(back.log.iter().map(|line| format!("log | {line}")));
    }
    lines
}
