//! Starts a rollout when a service changes, superseding any unfinished one.

use proto_model::id::ServiceKey;
use proto_model::states::ReleaseOutcome;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::{Canary, CanaryPhase, Earlier, Rollout, RolloutState, Service, Task};
use crate::state::State;
use proto_model::compat::versions::{OUTAGES, UNDO_TO_SERVED};

/// The service's rollout after an apply; `None` if a service being removed returns and has no outdated tasks.
/// `replaces`: containers are replaced.
pub(super) fn begun(
    state: &State,
    present: &Service,
    spec_hash: &str,
    replaces: bool,
    release: u64,
) -> Option<Rollout> {
    let unfinished = present.rollout.as_ref().filter(|r| !r.is_done() && !present.removing);
    if let Some(rollout) = unfinished.filter(|_| !replaces) {
        // A rejected canary rolls back the whole release that began it.
        let release = if present.open_canary().is_some() { rollout.release } else { release };
        return Some(Rollout { release, ..rollout.clone() });
    }
    let is_left = has_outdated(state, present, spec_hash);
    if present.removing && !is_left {
        return None;
    }
    let from = last_good(state, present).filter(|from| !replaces || from.spec_hash != spec_hash);
    let from = from.filter(|_| !present.removing);
    let generation = present.generation + u64::from(replaces || present.removing);
    Some(Rollout {
        canary: superseded(present, spec_hash),
        ..fresh(state, from, generation, release, replaces || is_left)
    })
}

/// Remembers which tasks were only being tried, so that they do not outlast the proven ones.
fn superseded(present: &Service, spec_hash: &str) -> Option<Arc<Canary>> {
    let mut canary = present.canary().filter(|canary| canary.phase != CanaryPhase::Promoted)?.clone();
    canary.unproven.remove(spec_hash);
    Some(Arc::new(Canary { phase: CanaryPhase::Superseded, percent: 0, results: Vec::new(), ..canary }))
}

fn has_outdated(state: &State, service: &Service, spec_hash: &str) -> bool {
    state.tasks_of(&service.key).any(|t| t.is_wanted() && t.spec_hash != spec_hash)
}

pub(super) fn fresh(state: &State, from: Option<Arc<Earlier>>, to: u64, release: u64, runs: bool) -> Rollout {
    Rollout {
        from,
        to,
        release,
        began: state.clock,
        began_at: state.wall,
        since: state.revision,
        state: if runs { RolloutState::Running } else { RolloutState::Done },
        back: None,
        failed: BTreeMap::new(),
        unplaced: BTreeMap::new(),
        ended_at: (!runs).then_some(state.wall),
        canary: None,
        outages: Vec::new(),
        resumed_at: None,
    }
}

/// The rollback target: the last fully rolled-out spec, or the initial spec if it was ever ready.
fn last_good(state: &State, present: &Service) -> Option<Arc<Earlier>> {
    let own = || {
        Some(Arc::new(Earlier {
            release: state.projects.get(&present.key.project).map_or(0, |p| p.release),
            generation: present.generation,
            spec_hash: present.spec_hash.clone(),
            spec: present.spec.clone(),
            volumes: present.volumes.clone(),
            gates: present.gates.clone(),
        }))
    };
    let is_proven = || {
        let mut own = state.tasks_of(&present.key).filter(|t| t.spec_hash == present.spec_hash);
        own.any(|t| t.was_ready || t.is_complete())
    };
    // A stopped service has no task that could prove it, and `on_errors` guards no update without a target.
    let is_guarded = state.version >= OUTAGES && present.is_stopped() && present.spec.update.rollback_on_errors;
    match &present.rollout {
        Some(rollout) if rollout.is_done() => own(),
        Some(Rollout { from: Some(from), .. }) => Some(from.clone()),
        _ if present.spec.job.is_some() || present.is_asleep() || is_guarded || is_proven() => own(),
        _ => None,
    }
}

/// Records in its release that an unfinished rollout was superseded.
pub(super) fn note_superseded(state: &mut State, present: &Service) {
    if let Some(rollout) = present.rollout.as_ref().filter(|r| !r.is_done()) {
        let (outcome, cause) = match &rollout.state {
            RolloutState::Failed { cause } => (ReleaseOutcome::Failed, Some(cause.as_str())),
            RolloutState::Paused { cause } => (ReleaseOutcome::Superseded, Some(cause.as_str())),
            RolloutState::Running | RolloutState::Done => (ReleaseOutcome::Superseded, None),
        };
        note_outcome(state, &present.key, rollout.release, outcome, cause);
    } else if present.rollout.is_none() && state.version >= UNDO_TO_SERVED && has_only_failed(state, present) {
        let release = state.project(&present.key.project).map_or(0, |project| project.release);
        note_outcome(state, &present.key, release, ReleaseOutcome::Failed, None);
    }
}

/// Whether a service's first version has failed without ever working. It has no rollout that would say so.
fn has_only_failed(state: &State, service: &Service) -> bool {
    let has_failed = |task: &Arc<Task>| task.status.failures_in_a_row > 0 && !task.was_ready;
    state.tasks_of(&service.key).next().is_some() && state.tasks_of(&service.key).all(has_failed)
}

pub(super) fn note_outcome(
    state: &mut State,
    key: &ServiceKey,
    release: u64,
    how: ReleaseOutcome,
    cause: Option<&str>,
) {
    let Some(at) = state.project(&key.project).and_then(|p| p.releases.iter().position(|r| r.number == release)) else {
        return;
    };
    // One command may end the rollouts of all services, and copies the project only for the first.
    if let Some(project) = state.projects.get_mut(&key.project).map(Arc::make_mut) {
        let noted = cause.map_or_else(|| how.to_string(), |cause| format!("{how}: {cause}"));
        project.releases[at].outcomes.insert(key.service.clone(), noted);
    }
}
