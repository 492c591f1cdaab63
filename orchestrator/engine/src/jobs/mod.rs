//! Decides when jobs run, and what has become of their runs. `apply/jobs` records the steps.
//!
//! # Flow
//! A job is a service without replicas. The leader calls `steps` with its wall time and proposes the result. Each run is
//! first only a record, and gets a one-off service once its dependencies are ready and it is its turn.
//!
//! # Guarantees
//! A scheduled time starts at most one run, whichever servers lead and whatever their clocks do: see `JobRecord::fired`.
//! A time that starts none is counted in an event. A run whose outcome is unknown is not retried.

pub mod runs;
pub mod timetable;

use proto_model::id::{ProjectName, ServiceKey};
use proto_model::revision::{Time, Wall};
use std::collections::BTreeMap;

use crate::model::job::JobStep;
use crate::state::State;

/// In one project. Each holds an address of its node until it is removed.
pub const ONE_OFFS_MAX: usize = 100;
/// In one command. The rest follows in the next.
pub const STEPS_MAX: usize = 1_000;

pub fn steps(state: &State, now: Time, wall: Wall) -> Vec<(ServiceKey, JobStep)> {
    let jobs = state.jobs().filter(|_| !state.is_on_hold());
    let step = jobs.filter_map(|(key, record)| {
        let job = state.service(key)?;
        let advances = || {
            record.armed_for != timetable::basis(state, job)
                || record.runs.iter().any(|run| runs::transition(state, job, run, now).is_some())
        };
        let scheduled = timetable::step(job, record, wall).filter(|_| !state.is_rehearsal());
        let step = scheduled.or_else(|| advances().then_some(JobStep::Advance))?;
        Some((key.clone(), step))
    });
    let (mut steps, mut depths) = (Vec::from_iter(step.take(STEPS_MAX)), BTreeMap::new());
    // A run requests one of each idle job that it depends on, and that job's own scheduled runs would then be skipped.
    steps.sort_by_cached_key(|(key, _)| depth(state, key, &mut depths));
    steps
}

/// The length of the longest chain of jobs that this one depends on.
fn depth(state: &State, job: &ServiceKey, known: &mut BTreeMap<ServiceKey, usize>) -> usize {
    if !known.contains_key(job) {
        // A rollback of one service could close a cycle.
        known.insert(job.clone(), 0);
        let names = state.service(job).into_iter().flat_map(|job| job.spec.depends_on.keys());
        let jobs = names.map(|name| runs::sibling(job, name)).filter(|key| state.job(key).is_some());
        let own = jobs.map(|key| depth(state, &key, known) + 1).max().unwrap_or(0);
        known.insert(job.clone(), own);
    }
    known[job]
}

/// The time until `steps` may have another answer for the same State. `None` if there is no job.
pub fn next_look_ms(state: &State, wall: Wall) -> Option<u64> {
    // The clock may jump.
    const AT_LEAST_EVERY_MS: u64 = 10_000;
    const WHILE_ACTIVE_MS: u64 = 500;
    let looks = state.jobs().map(|(key, record)| {
        let is_busy = record.runs.iter().any(|run| run.state.is_active() || runs::service(state, key, run).is_some());
        let next = record.next.filter(|_| !state.is_on_hold() && !state.is_rehearsal());
        let limit = if is_busy { WHILE_ACTIVE_MS } else { AT_LEAST_EVERY_MS };
        next.map_or(limit, |next| next.0.saturating_sub(wall.0).min(limit))
    });
    looks.min()
}

pub(crate) fn has_too_many_one_offs(state: &State, project: &ProjectName) -> bool {
    state.services_of(project).filter(|service| service.is_one_off() && !service.is_follower()).count() >= ONE_OFFS_MAX
}
