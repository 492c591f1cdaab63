//! Applies the task statuses that agents report, ignoring stale ones.

use proto_model::assignment::Desired;
use proto_model::compat::causes::Cause;
use proto_model::id::{NodeId, TaskId};
use proto_model::task_state::{Health, Phase, TaskStatus};
use std::sync::Arc;

use super::{done, rollout};
use crate::model::{EventKind, EventSubject, Setback, Task, VolumeKey};
use crate::outcome::Outcome;
use crate::state::State;
use crate::words::{describe_exit, span};
use proto_model::compat::versions::{KILLS, OUTAGES, SLOW_STARTS};

/// Consecutive failures to prepare or start before a task counts as failed; a single one may be a registry glitch.
const PREPARES_TRIED: u32 = 3;

/// Stores each report that is newer than the known status. A confirmed stop removes a task that was asked to stop.
pub(super) fn report(state: &mut State, node: NodeId, reports: &[(TaskId, TaskStatus)]) -> Outcome {
    let mut changed = false;
    for (id, status) in reports {
        let Some(known) = state.tasks.get(id).cloned() else { continue };
        if known.node != node || !status.supersedes(&known.status) {
            continue;
        }
        changed = true;
        // An agent that lost its local state counts from zero again, so never lower the count.
        let restarts = status.restarts.max(known.status.restarts);
        let status = TaskStatus { restarts, ..status.clone() };
        record_event(state, &known, &status);
        if state.version >= KILLS {
            record_kill_event(state, &known, &status);
        }
        rollout::add_late_log(state, &known, &status);
        put_volumes(state, &known, &status);
        if status.phase == Phase::Stopped && known.desired == Desired::Stop {
            state.remove_task(*id);
            continue;
        }
        let mut task = (*known).clone();
        task.was_ready |= status.is_ready();
        task.status = status;
        update_timestamps(state, &mut task, &known.status);
        super::alerts::count_failure(state, &known, &task);
        task.modified = state.revision;
        state.tasks.insert(*id, Arc::new(task));
        super::completions::follow_status(state, &known);
    }
    done(state, changed)
}

/// Records the task's anonymous volumes, so that its replacement gets the same ones.
fn put_volumes(state: &mut State, task: &Task, status: &TaskStatus) {
    for (path, docker_name) in &status.volumes {
        let key = VolumeKey::of_slot(&task.service, task.slot, path, task.node);
        if state.volumes.get(&key).is_some_and(|v| !v.removing && v.docker_name == *docker_name) {
            continue;
        }
        state.insert_volume(state.new_volume(key, docker_name.clone()));
    }
}

/// Updates the task's `ready_since`, `phase_since` and last failure after a status change.
fn update_timestamps(state: &State, task: &mut Task, before: &TaskStatus) {
    let status = &task.status;
    let goes_on = status.incarnation == before.incarnation || is_same_process(before, status);
    task.ready_since = match (status.is_ready(), task.ready_since) {
        (false, _) => None,
        (true, Some(since)) if goes_on && before.is_ready() => Some(since),
        (true, _) => Some(state.clock),
    };
    let stage = |status: &TaskStatus| (status.incarnation, status.phase, status.has_lost_process());
    if stage(before) != stage(status) {
        task.phase_since = state.clock;
    }
    // Failures reported while a node is marked down are blamed on the outage, not on the task.
    let is_on_live_node = state.node(task.node).is_some_and(|n| n.is_up());
    let may_be_slow = !task.was_ready && status.cause() != Cause::PostStart && state.version >= SLOW_STARTS;
    if let Some(cause) = setback(before, task, may_be_slow).filter(|_| is_on_live_node && task.is_wanted()) {
        let (incarnation, log) = (status.incarnation, status.last_log.clone());
        let at = (state.version >= OUTAGES).then_some(state.clock);
        task.setback = Some(Arc::new(Setback { revision: state.revision, at, incarnation, cause, log }));
    } else if let Some(known) = task.setback.as_ref().filter(|s| s.log.is_empty() && !status.last_log.is_empty()) {
        task.setback = Some(Arc::new(Setback { log: status.last_log.clone(), ..(**known).clone() }));
    }
}

/// Whether both statuses describe one process. A restarted agent may raise the incarnation without a real restart.
fn is_same_process(before: &TaskStatus, status: &TaskStatus) -> bool {
    let is_known = !before.container_id.is_empty() && before.started_at.is_some();
    is_known && (&before.container_id, before.started_at) == (&status.container_id, status.started_at)
}

/// Describes a failure between two statuses, if any. With `may_be_slow`, a failing health check does not count.
fn setback(before: &TaskStatus, task: &Task, may_be_slow: bool) -> Option<String> {
    let status = &task.status;
    let moved = (before.incarnation, before.phase) != (status.incarnation, status.phase);
    match status.phase {
        Phase::Exited if moved && !task.is_complete() => Some(describe_exit(status)),
        Phase::Failed if status.failures_in_a_row >= PREPARES_TRIED => Some(status.message.clone()),
        Phase::Running if !may_be_slow && status.health == Health::Unhealthy && before.health != Health::Unhealthy => {
            Some(status.unhealthy_words())
        }
        _ if before.phase == Phase::Running && moved && !is_same_process(before, status) => {
            (status.incarnation > before.incarnation).then(|| "its process ended and was started again".to_owned())
        }
        _ => None,
    }
}

fn record_event(state: &mut State, task: &Task, status: &TaskStatus) {
    let before = &task.status;
    let moved = (before.incarnation, before.phase) != (status.incarnation, status.phase);
    let subject = EventSubject::slot(&task.service, task.slot);
    if let Some(kills) = status.child_kills().filter(|kills| before.child_kills() != Some(kills)) {
        state.record(subject.clone(), EventKind::TaskOutOfMemory, kills.clone());
    } else if before.warnings != status.warnings && !status.warnings.is_empty() {
        state.record(
            subject.clone(),
            EventKind::TaskWarned,
            proto_model::compat::causes::attributed(&status.warnings.join("; ")),
        );
    }
    if moved {
        let (kind, message) = match status.phase {
            // Only the agent restarted; the task's process did not.
            Phase::Running if status.restarts.is_some() && is_same_process(before, status) => return,
            Phase::Running if status.restarts_told() > 0 => {
                (EventKind::TaskRestarted, format!("restart {} of the container", status.restarts_told()))
            }
            Phase::Running => (EventKind::TaskRunning, String::new()),
            Phase::Exited => (EventKind::TaskExited, describe_exit(status)),
            Phase::Failed => (EventKind::TaskFailed, status.message.clone()),
            Phase::Stopped => (EventKind::TaskStopped, String::new()),
            Phase::Pending | Phase::Preparing | Phase::Prepared | Phase::Starting => return,
        };
        state.record(subject, kind, message);
    } else if before.health != status.health {
        match status.health {
            Health::Unhealthy => state.record(subject, EventKind::TaskUnhealthy, status.message.clone()),
            Health::Healthy => state.record(subject, EventKind::TaskHealthy, String::new()),
            Health::None | Health::Starting => {}
        }
    }
}

/// Exit code of a process that SIGKILL ended.
const KILLED: i32 = 137;

/// Records an event with advice when a stopping task had to be killed after its grace period.
fn record_kill_event(state: &mut State, task: &Task, status: &TaskStatus) {
    // A fence kills at once, without the stop signal.
    let is_news = !task.fenced_off && status.exit_code == Some(KILLED) && task.status.exit_code != Some(KILLED);
    let asks = task.container.stop_signal.as_deref().unwrap_or("SIGTERM");
    if task.desired != Desired::Stop || !is_news || status.oom_killed || asks.ends_with("KILL") || asks == "9" {
        return;
    }
    let remedy = if task.container.init { "make it handle the signal" } else { "set `init: true`" };
    let grace = span(task.container.stop_grace_ms);
    let message = format!(
        "the container had not exited {grace} after {asks}. If the program ignores {asks}, {remedy}. If it needs \
         more time, increase `stop_grace_period`"
    );
    state.record(EventSubject::slot(&task.service, task.slot), EventKind::TaskKilled, message);
}
