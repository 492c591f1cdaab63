//! Applies rollout transitions from plans (fail, pause, roll back, finish) and operators (pause, resume).

use proto_model::compat::versions::OUTAGES;
use proto_model::id::{ServiceKey, Slot, TaskId};
use proto_model::states::ReleaseOutcome;
use proto_model::task_state::TaskStatus;
use std::sync::Arc;

use super::release;
use super::rollout_start::{fresh, note_outcome};
use super::{Refused, done};
use crate::model::project::restore_service;
use crate::model::service::volumes_used;
use crate::model::{
    Back, Canary, CanaryPhase, EventKind, EventSubject, Origin, Outage, Project, Rollout, RolloutState, Service,
    SlotFailure, Task,
};
use crate::outages;
use crate::outcome::{Outcome, Rejection};
use crate::placement::slot_set::SlotSet;
use crate::reason::Reason;
use crate::state::State;

/// Changes a service's rollout.
pub(super) fn edit(
    state: &mut State,
    key: &ServiceKey,
    change: impl FnOnce(&mut Rollout),
) -> Result<Arc<Service>, Refused> {
    let mut service = (**state.services.get(key).ok_or("its service is gone")?).clone();
    let rollout = service.rollout.as_mut().ok_or("nothing is being rolled out")?;
    change(rollout);
    service.modified = state.revision;
    let service = Arc::new(service);
    state.services.insert(key.clone(), service.clone());
    Ok(service)
}

pub(super) fn fail_slot(
    state: &mut State,
    key: &ServiceKey,
    slot: Slot,
    task: Option<TaskId>,
    cause: &str,
) -> Result<(), Refused> {
    let log = task.and_then(|id| state.tasks.get(&id)).map(|t| log_of(t)).unwrap_or_default();
    let failure = SlotFailure { task, at: state.wall, cause: cause.to_owned(), log };
    let service = state.service(key).filter(|_| state.version >= OUTAGES);
    let found = service.map(|service| outages::around(state, service, state.clock, state.clock));
    edit(state, key, |rollout| {
        rollout.failed.insert(slot, failure);
        rollout.outages = outages::merged(&rollout.outages, found.unwrap_or_default());
    })?;
    state.record(EventSubject::slot(key, slot), EventKind::SlotFailed, cause.to_owned());
    Ok(())
}

/// The last log lines recorded for a failed task.
fn log_of(task: &Task) -> Vec<String> {
    match &task.setback {
        Some(setback) if !setback.log.is_empty() => setback.log.clone(),
        _ => task.status.last_log.clone(),
    }
}

/// Adds a task's last log lines to its recorded failure; agents report them after the exit itself.
pub(super) fn add_late_log(state: &mut State, task: &Task, status: &TaskStatus) {
    if status.last_log.is_empty() {
        return;
    }
    let Some(project) = state.services.get(&task.service).map(|s| s.key.project.clone()) else { return };
    let waiting: Vec<ServiceKey> =
        state.services_of(&project).filter(|s| lacks_log(s, task.id)).map(|s| s.key.clone()).collect();
    for key in waiting {
        let _ = edit(state, &key, |rollout| {
            for failure in rollout.failed.values_mut().filter(|f| f.task == Some(task.id) && f.log.is_empty()) {
                failure.log.clone_from(&status.last_log);
            }
            if let Some(back) = rollout.back.as_ref().filter(|b| b.task == Some(task.id) && b.log.is_empty()) {
                rollout.back = Some(Arc::new(Back { log: status.last_log.clone(), ..(**back).clone() }));
            }
        });
    }
}

fn lacks_log(service: &Service, task: TaskId) -> bool {
    service.rollout.as_ref().is_some_and(|r| {
        r.failed.values().any(|f| f.task == Some(task) && f.log.is_empty())
            || r.back.as_ref().is_some_and(|b| b.task == Some(task) && b.log.is_empty())
    })
}

pub(super) fn hold_slot(state: &mut State, key: &ServiceKey, slot: Slot, reason: &Reason) -> Result<(), Refused> {
    let since = state.clock;
    edit(state, key, |rollout| {
        rollout.unplaced.insert(slot, since);
    })?;
    state.record(EventSubject::slot(key, slot), EventKind::SlotHeld, reason.to_string());
    Ok(())
}

/// Clears a slot's unschedulable mark now that it has a task.
pub(super) fn slot_placed(state: &mut State, key: &ServiceKey, slot: Slot) {
    let is_held = |s: &Arc<Service>| s.rollout.as_ref().is_some_and(|r| r.unplaced.contains_key(&slot));
    if state.services.get(key).is_some_and(is_held) {
        let _ = edit(state, key, |rollout| {
            rollout.unplaced.remove(&slot);
        });
    }
}

pub(super) fn pause(state: &mut State, key: &ServiceKey, reason: &Reason) -> Result<(), Refused> {
    let cause = describe_failure(state, key).ok_or("nothing is being rolled out")?.0;
    state.record(key, EventKind::RolloutPaused, format!("{cause} ({reason})"));
    edit(state, key, |rollout| rollout.state = RolloutState::Paused { cause }).map(drop)
}

pub(super) fn fail(state: &mut State, key: &ServiceKey, reason: &Reason) -> Result<(), Refused> {
    let cause = describe_failure(state, key).ok_or("nothing is being rolled out")?.0;
    let wall = state.wall;
    state.record(key, EventKind::RolloutFailed, format!("{cause} ({reason})"));
    let service = edit(state, key, |rollout| {
        rollout.state = RolloutState::Failed { cause };
        rollout.ended_at = Some(wall);
    })?;
    let release = service.rollout.as_ref().map_or(0, |r| r.release);
    note_outcome(state, key, release, ReleaseOutcome::Failed, None);
    Ok(())
}

/// The rollout's first failure: a summary such as `web.1: exit code 1`, the last log lines, and the task.
fn describe_failure(state: &State, key: &ServiceKey) -> Option<(String, Vec<String>, Option<TaskId>)> {
    let rollout = state.services.get(key)?.rollout.as_ref()?;
    let Some((slot, failure)) = rollout.first_failure() else { return Some((String::new(), Vec::new(), None)) };
    let more = match rollout.failed.len() {
        1 => String::new(),
        n => format!(" (and {} more)", n - 1),
    };
    let log = failure.task.and_then(|id| state.tasks.get(&id)).map(|t| log_of(t)).unwrap_or_default();
    let log = if log.is_empty() { failure.log.clone() } else { log };
    Some((format!("{}.{slot}: {}{more}", key.service, failure.cause), log, failure.task))
}

pub(super) fn finish(state: &mut State, key: &ServiceKey, reason: &Reason) -> Result<(), Refused> {
    let service = state.services.get(key).cloned().ok_or("its service is gone")?;
    // An empty slot is unschedulable and does not block the rollout.
    let is_done = |slot: Slot| {
        let wanted = || state.tasks_of(key).filter(|t| t.slot == slot && t.is_wanted());
        wanted().next().is_none() || wanted().any(|t| t.spec_hash == service.spec_hash && t.is_satisfied())
    };
    if !SlotSet::of(state, &service).iter().all(is_done) {
        return Err("a replica is not ready with the new version");
    }
    let wall = state.wall;
    let service = edit(state, key, |rollout| {
        rollout.state = RolloutState::Done;
        rollout.failed.clear();
        rollout.unplaced.clear();
        rollout.ended_at = Some(wall);
    })?;
    let Some(rollout) = &service.rollout else { return Ok(()) };
    let (kind, outcome, message) = match &rollout.back {
        Some(back) => (EventKind::RolledBack, ReleaseOutcome::RolledBack, back.cause.clone()),
        None => (EventKind::RolloutDone, ReleaseOutcome::Done, reason.to_string()),
    };
    state.record(key, kind, message);
    note_outcome(state, key, rollout.release, outcome, None);
    Ok(())
}

// --- Rollback ---

/// Restores every service that the failed release changed, as a new release.
pub(super) fn roll_back(state: &mut State, key: &ServiceKey, reason: &Reason) -> Result<(), Refused> {
    let failed = state.services.get(key).cloned().ok_or("its service is gone")?;
    let project = state.projects.get(&key.project).cloned().ok_or("its project is gone")?;
    let rollout = failed.rollout.as_ref().filter(|r| r.back.is_none()).ok_or("it is rolling back already")?;
    let to = rollout.from.as_ref().map(|f| f.release).ok_or("there is no release to roll back to")?;
    let (cause, log, task) = describe_failure(state, key).ok_or("nothing is being rolled out")?;
    let back = Arc::new(Back { of: rollout.release, to, cause: cause.clone(), log, task });
    let (mut spec, changed) = restored(state, &project, rollout.release);
    let revives = undo_renames(&project, rollout.release, &mut spec);
    let inadmissible = crate::admission::admit(state, &spec).first().map(ToString::to_string);
    let pause = |state: &mut State, problem: String| {
        let cause = format!("{cause}; cannot roll back to release {to}: {problem}");
        state.record(key, EventKind::RolloutPaused, cause.clone());
        edit(state, key, |rollout| rollout.state = RolloutState::Paused { cause }).map(drop)
    };
    if let Some(problem) = inadmissible.or_else(|| volume_conflict(state, &spec, &changed)) {
        return pause(state, problem);
    }
    // Otherwise a release that fails on purpose would bring back a host or name that is another project's by now.
    let before = (project.restricted_release > to).then(|| state.clone());
    let message = format!("release {} is being rolled back to {to} after a failure of {cause} ({reason})", back.of);
    state.record(key, EventKind::RollingBack, message);
    let release = project.release + 1;
    for service in changed {
        note_outcome(state, &service.key, back.of, ReleaseOutcome::RolledBack, None);
        let mut outages = rollout.outages.clone();
        outages.iter_mut().for_each(|outage| outage.is_dependency &= service.key == *key);
        restore(state, &service, (&back, outages), release);
    }
    if revives {
        release::put_services(state, &spec, release, &[]);
    }
    let project = state.projects.get(&key.project).cloned().ok_or("its project is gone")?;
    release::give_addresses(state, &spec);
    let ambiguity = before.as_ref().and_then(|before| crate::admission::forward_auth::admit(before, state, &spec));
    release::put_release(state, Some(&project), spec, Origin::RolledBack { of: back.of, to, cause: cause.clone() });
    if let Some(before) = before
        && let Some(intrusion) = ambiguity
            .or_else(|| crate::admission::isolation::intrusions(&before, state, &key.project).into_iter().next())
    {
        *state = before;
        return pause(state, intrusion.to_string());
    }
    Ok(())
}

/// The project's spec with the services changed by `release` restored, and the list of those services.
fn restored(state: &State, project: &Project, release: u64) -> (proto_model::spec::ProjectSpec, Vec<Arc<Service>>) {
    let mut spec = (**project.spec()).clone();
    let mut changed = Vec::new();
    for service in state.services_of(&project.name).filter(|s| !s.removing) {
        let Some(rollout) = service.rollout.as_ref().filter(|r| r.release == release && r.back.is_none()) else {
            continue;
        };
        let Some(from) = &rollout.from else { continue };
        for (name, volume) in &from.volumes {
            // Before `INVENTORIES`, the manifest kept a volume's newer definition while its services went back.
            if state.has_inventories() || !spec.volumes.contains_key(name) {
                spec.volumes.insert(name.clone(), volume.clone());
            }
        }
        spec.networks.extend(from.spec.networks.iter().cloned());
        spec.services.insert(service.key.service.clone(), (*from.spec).clone());
        changed.push(service.clone());
    }
    (spec, changed)
}

/// The restored services may need what a Git source has pruned with the failed release. So that returns, and what the
/// release has added goes. Returns whether there was any.
pub(super) fn undo_renames(project: &Project, failed: u64, spec: &mut proto_model::spec::ProjectSpec) -> bool {
    let Some((earlier, release)) = project.before_pruning(failed).zip(project.releases.last()) else { return false };
    spec.services.retain(|name, _| earlier.spec.services.contains_key(name));
    release.pruned.iter().for_each(|name| restore_service(spec, &earlier.spec, name));
    true
}

/// A manifest has one definition of each volume. If it is not the one that a service has after the rollback, the next
/// `ctl scale` or `ctl restart` would give that service other data without a word.
fn volume_conflict(state: &State, spec: &proto_model::spec::ProjectSpec, changed: &[Arc<Service>]) -> Option<String> {
    let mut services =
        state.services_of(&spec.name).filter(|s| state.has_inventories() && !s.removing && !s.is_one_off());
    services.find_map(|service| {
        let goes_back = changed.iter().any(|other| other.key == service.key);
        let from = service.rollout.as_ref().and_then(|rollout| rollout.from.as_ref()).filter(|_| goes_back);
        let volumes = from.map_or(&service.volumes, |from| &from.volumes);
        let (key, _) = volumes.iter().find(|(key, volume)| spec.volumes.get(*key) != Some(volume))?;
        Some(format!(
            "service `{}` would then use a different definition of volume `{key}` than its project does. Apply a \
             corrected Compose file",
            service.key.service
        ))
    })
}

fn restore(state: &mut State, service: &Service, (back, outages): (&Arc<Back>, Vec<Outage>), release: u64) {
    let Some(from) = service.rollout.as_ref().and_then(|r| r.from.as_ref()) else { return };
    let replaces = from.spec_hash != service.spec_hash;
    let generation = service.generation + u64::from(replaces);
    let mut gates = from.gates.clone();
    gates.extend(service.gates.iter().map(|(name, at)| (name.clone(), *at)));
    gates.retain(|name, _| from.spec.depends_on.contains_key(name));
    let service = Service {
        spec: from.spec.clone(),
        volumes: volumes_used(&from.spec, &from.volumes),
        generation,
        spec_hash: from.spec_hash.clone(),
        gates,
        rollout: Some(Rollout {
            back: Some(back.clone()),
            outages,
            canary: service
                .open_canary()
                .map(|canary| Arc::new(Canary { phase: CanaryPhase::Rejected, percent: 0, ..canary.clone() })),
            ..fresh(state, Some(from.clone()), generation, release, replaces)
        }),
        modified: state.revision,
        ..service.clone()
    };
    state.services.insert(service.key.clone(), Arc::new(service));
}

// --- Operators ---

pub(super) fn refused(key: &ServiceKey, problem: impl Into<String>) -> Outcome {
    Outcome::Rejected(Rejection::NoRollout { service: key.clone(), problem: problem.into() })
}

pub(super) fn pause_by_operator(state: &mut State, service: &Service) -> Outcome {
    let key = &service.key;
    match service.rollout.as_ref().map(|r| &r.state) {
        Some(RolloutState::Running) => {}
        Some(RolloutState::Paused { .. }) => return done(state, false),
        _ => return refused(key, "there is no rollout in progress to pause"),
    }
    let cause = "an operator paused it".to_owned();
    state.record(key, EventKind::RolloutPaused, cause.clone());
    let _ = edit(state, key, |rollout| rollout.state = RolloutState::Paused { cause });
    done(state, true)
}

/// A stopped service starts with new tasks, so a rollout that had failed is judged again.
pub(super) fn retry_failed(state: &mut State, key: &ServiceKey) {
    let has_failed = |rollout: &Rollout| matches!(rollout.state, RolloutState::Failed { .. });
    if let Some(service) = state.service(key).filter(|s| s.rollout.as_ref().is_some_and(has_failed)).cloned() {
        resume(state, &service);
    }
}

/// Resumes a paused or failed rollout, resetting its failures and deadlines.
pub(super) fn resume(state: &mut State, service: &Service) -> Outcome {
    let key = &service.key;
    match service.rollout.as_ref().map(|r| &r.state) {
        Some(RolloutState::Paused { .. } | RolloutState::Failed { .. }) => {}
        Some(RolloutState::Running) => return done(state, false),
        _ => return refused(key, "no rollout is paused"),
    }
    let (revision, clock) = (state.revision, state.clock);
    let is_watched = state.version >= OUTAGES && service.spec.update.rollback_on_errors;
    state.record(key, EventKind::RolloutResumed, String::new());
    let _ = edit(state, key, |rollout| {
        rollout.state = RolloutState::Running;
        rollout.since = revision;
        if rollout.back.is_none() {
            rollout.outages.clear();
            rollout.resumed_at = is_watched.then_some(clock);
        }
        rollout.failed.clear();
        rollout.unplaced.clear();
        rollout.ended_at = None;
        let is_forward = rollout.back.is_none();
        if let Some(canary) = rollout.canary.as_mut().filter(|c| is_forward && c.phase == CanaryPhase::Rejected) {
            let (phase, results) = (CanaryPhase::Starting, Vec::new());
            *canary = Arc::new(Canary { step: 0, phase, round: revision, results, ..(**canary).clone() });
        }
    });
    let own: Vec<Arc<Task>> = state.tasks_of(key).filter(|t| !t.status.is_ready()).cloned().collect();
    for task in own {
        let task = Task { phase_since: clock, modified: revision, ..(*task).clone() };
        state.tasks.insert(task.id, Arc::new(task));
    }
    done(state, true)
}
