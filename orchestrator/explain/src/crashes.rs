//! Recognises a replica that fails again and again, also while it is ready between two failures.

use proto_model::command;
use proto_model::revision::Time;

use orchestrator_engine::model::alert::{FAILURES_COUNTED, FAILURES_WITHIN_MS};
use orchestrator_engine::model::{Service, Task};
use orchestrator_engine::placement::filter::Bytes;
use orchestrator_engine::state::State;

/// A loop is over once its replica has been healthy for this long, and for twice the time between two of its failures.
/// Without the latter, a slow loop would end and begin again with each failure.
const HEALTHY_FOR_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy)]
pub(super) struct CrashLoop<'a> {
    pub task: &'a Task,
    /// Whether the last failure was for lack of memory.
    pub is_for_memory: bool,
}

/// The service's looping replicas. There are none during an update, which decides by itself what a failure means.
pub(super) fn loops<'a>(state: &'a State, service: &'a Service, now: Time) -> impl Iterator<Item = CrashLoop<'a>> {
    let is_updated = service.rollout.as_ref().is_some_and(|rollout| rollout.is_running());
    // Once told, a loop lasts until the crashes have stopped. Slow ones would otherwise begin and end it again and again.
    let is_told = state.alerts().has_told_of_crashes(&service.key);
    let watched =
        state.tasks_of(&service.key).filter(move |task| !is_updated && task.is_wanted() && !task.is_complete());
    watched.filter_map(move |task| {
        let failures = state.alerts().failures.get(&(service.key.clone(), task.slot))?;
        let (first, last) = (failures.last.first()?, failures.last.last()?);
        let (since, _) = if is_told { last } else { first };
        let is_looping = failures.last.len() >= FAILURES_COUNTED
            && failures.spec_hash == service.spec_hash
            && now.since_ms(*since) <= FAILURES_WITHIN_MS
            && !has_recovered(task, &failures.last, now);
        is_looping.then_some(CrashLoop { task, is_for_memory: last.1 })
    })
}

fn has_recovered(task: &Task, failures: &[(Time, bool)], now: Time) -> bool {
    let Some((last, _)) = failures.last() else { return true };
    let healthy_since = match (&task.setback, task.ready_since) {
        // Such as the task that has replaced the failing one. Its own start must not bring the loop back.
        (None, _) => *last,
        (Some(_), Some(ready)) => ready.max(*last),
        (Some(_), None) => return false,
    };
    let between_ms = failures.windows(2).map(|pair| pair[1].0.since_ms(pair[0].0)).min().unwrap_or_default();
    now.since_ms(healthy_since) >= HEALTHY_FOR_MS.max(between_ms.saturating_mul(2))
}

impl CrashLoop<'_> {
    /// What is wrong, after the name of the service.
    pub(super) fn what(&self) -> &'static str {
        if self.is_for_memory { "keeps running out of memory" } else { "keeps crashing" }
    }

    pub(super) fn remedy(&self) -> String {
        match (self.is_for_memory, self.task.container.limits.memory_bytes) {
            (false, _) => format!("see `{}`", command!("ctl logs {}", self.task.service)),
            (true, Some(limit)) => {
                format!("raise the container's memory limit of {}, or make it use less memory", Bytes(limit))
            }
            (true, None) => {
                "the host ran out of memory (the container has no memory limit). Run `ctl top` to see what uses it"
                    .to_owned()
            }
        }
    }
}
