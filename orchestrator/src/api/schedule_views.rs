//! Jobs and the copies of volumes as the API shows them.

use proto::v1;

use crate::engine::model::Service;
use crate::engine::{State, jobs};
use crate::explain;
use crate::explain::copies::CopyStatus;

pub(super) fn job(state: &State, job: &Service) -> Option<v1::Job> {
    let (spec, record) = (job.spec.job.as_ref()?, state.job(&job.key));
    let runs = record.into_iter().flat_map(|record| &record.runs).map(|run| v1::JobRun {
        name: run.name.to_string(),
        state: run.state.to_string(),
        reason: explain::job::reason(state, job, run),
        scheduled_unix_ms: run.order.scheduled.map(|at| at.0),
        created_at_unix_ms: run.created_at.0,
        started_at_unix_ms: run.started_at.map(|at| at.0),
        finished_at_unix_ms: run.finished_at.map(|at| at.0),
        exit_code: run.exit_code,
        node: run.node.map(|node| state.node_name(node)).unwrap_or_default(),
        retry: run.order.retry,
        other_command: run.order.has_other_command,
    });
    let next_unix_ms =
        record.filter(|_| !state.is_rehearsal()).and_then(|record| jobs::timetable::next(job, record)).map(|at| at.0);
    Some(v1::Job { spec: Some(spec.into()), next_unix_ms, runs: runs.collect() })
}

pub(super) fn copy_status(status: CopyStatus) -> v1::CopyStatus {
    let copy = status.last_good.as_ref();
    v1::CopyStatus {
        taken_at_unix_ms: copy.map(|copy| copy.taken_at.0),
        bytes: copy.map_or(0, |copy| copy.bytes),
        pause_ms: copy.map_or(0, |copy| copy.pause_ms),
        outdated: status.is_outdated,
        empty: copy.is_some_and(|copy| copy.is_empty_snapshot()),
        in_sync: status.in_sync,
        place: status.place,
        problem: status.problem.unwrap_or_default(),
    }
}
