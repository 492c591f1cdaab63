//! The answer of `ctl why` for a job or one of its runs, and what is wrong with a job.

use proto_model::command;
use proto_model::id::ServiceKey;
use proto_model::revision::Wall;
use proto_model::states::{AlertKind, RunState};
use proto_schedule::utc;

use super::Explanation;
use orchestrator_engine::jobs::runs::{self, NODE_AWAITED_MS, START_WITHIN_MS, nodes_of_runs, sibling};
use orchestrator_engine::jobs::timetable;
use orchestrator_engine::model::Service;
use orchestrator_engine::model::job::JobRun;
use orchestrator_engine::state::State;
use orchestrator_engine::words::{ago, span};

const RUNS_LISTED: usize = 10;

/// What a run waits for, or why it has not succeeded.
pub fn reason(state: &State, job: &Service, run: &JobRun) -> String {
    if run.state.is_active() { runs::waits_for(state, job, run, state.clock()) } else { run.cause.clone() }
}

/// The run that needs a person, if any. A failure counts until a later run has succeeded, unless a retry is under way.
pub(super) fn trouble<'a>(state: &'a State, job: &Service) -> Option<(AlertKind, &'a JobRun)> {
    let all = Vec::from_iter(state.job(&job.key).filter(|_| job.is_active())?.regular());
    let nodes = nodes_of_runs(state, job);
    let is_open = |(at, run): &(usize, &JobRun)| {
        let mut later = all[at + 1..].iter().copied().filter(|later| later.competes_with(&run.order));
        let settles = |later: &JobRun| later.state == RunState::Succeeded;
        (run.order.only_on.is_none() || nodes.contains(&run.order.only_on)) && !later.any(settles)
    };
    let newest = |kind, is_it: fn(&JobRun) -> bool| {
        all.iter().copied().enumerate().filter(|(_, run)| is_it(run)).rfind(is_open).map(|(_, run)| (kind, run))
    };
    newest(AlertKind::JobOverdue, |run| run.is_overdue && matches!(run.state, RunState::Waiting | RunState::Starting))
        .or_else(|| newest(AlertKind::JobFailed, JobRun::has_failed))
        .or_else(|| newest(AlertKind::JobSkipped, JobRun::is_omitted))
}

/// `None` unless the key is that of a run, or of a job that is not stopped.
pub(super) fn why(state: &State, key: &ServiceKey, wall: Wall) -> Option<Explanation> {
    if let Some((job, run)) = state.job_run(key).filter(|_| state.service(key).is_none_or(|s| s.is_one_off())) {
        let job = state.service(job)?;
        let cause = match (reason(state, job, run), run.order.scheduled) {
            (reason, _) if !reason.is_empty() => reason,
            (_, Some(time)) => format!("the run was scheduled for {}", utc(time.0)),
            (_, None) => {
                "the run was started on request (by a user or by a dependent job), not by a schedule".to_owned()
            }
        };
        let now = format!("{key} {}", status(state, run, wall));
        return Some(Explanation::new(now, cause, advice(state, job, run)));
    }
    let (job, record) = (state.service(key).filter(|job| job.is_active())?, state.job(key)?);
    let line = |run: &JobRun| match reason(state, job, run).as_str() {
        "" => format!("{} {}", run.name, status(state, run, wall)),
        reason => format!("{} {}: {reason}", run.name, status(state, run, wall)),
    };
    let coming = match timetable::next(job, record).filter(|_| !state.is_rehearsal()) {
        Some(time) => format!("the next run is scheduled for {}", utc(time.0)),
        None => format!("use `{}` to run the job", command!("ctl run {}", key)),
    };
    let notable = trouble(state, job).map(|(_, run)| run).or(record.active().next());
    Some(Explanation {
        now: format!(
            "{key} is a job, and {}",
            if record.active().next().is_some() { "has an active run" } else { "is idle" }
        ),
        cause: notable.or(record.regular().next_back()).map_or_else(|| "the job has not run yet".to_owned(), line),
        next: notable.map_or_else(|| coming.clone(), |run| format!("{}; {coming}", advice(state, job, run))).into(),
        detail: record.runs.iter().rev().take(RUNS_LISTED).filter(|_| record.runs.len() > 1).map(line).collect(),
    })
}

fn status(state: &State, run: &JobRun, wall: Wall) -> String {
    let on = run.node.map(|node| format!(" on {}", state.node_name(node))).unwrap_or_default();
    let when = ago(run.finished_at.unwrap_or(run.created_at), wall);
    let on = if run.order.has_other_command { format!("{on} with another command") } else { on };
    match run.state {
        active if active.is_active() => format!("is {active}{on}"),
        RunState::Succeeded | RunState::Failed => format!("{}{on} {when}", run.state),
        RunState::TimedOut => format!("timed out{on} {when}"),
        other => format!("was {other}{on} {when}"),
    }
}

fn advice(state: &State, job: &Service, run: &JobRun) -> String {
    let key = sibling(&job.key, &run.name);
    let is_away = runs::task(state, &job.key, run).is_some_and(|task| !state.is_node_up(task.node));
    match run.state {
        active if active.is_active() && is_away => {
            format!(
                "the run counts as lost once its node has been unreachable for {}; to abandon it now, run `{}`",
                span(NODE_AWAITED_MS),
                command!("ctl delete service {}", key)
            )
        }
        RunState::Waiting => {
            format!("the run starts as soon as possible; `{}` cancels it", command!("ctl delete service {}", key))
        }
        RunState::Starting => format!("the run fails unless it starts within {}", span(START_WITHIN_MS)),
        RunState::Running => {
            format!(
                "`{}` shows the run's output, and `{}` cancels it",
                command!("ctl logs {}", key),
                command!("ctl delete service {}", key)
            )
        }
        RunState::Skipped => {
            "if runs hang, set `x-wherry.timeout`. If they are only slow, set `concurrency: queue` to \
             make each run wait its turn"
                .to_owned()
        }
        RunState::Lost => "the run is not retried; check what it did before you run the job again".to_owned(),
        _ if run.started_at.is_some() => format!("`{}` shows the run's output", command!("ctl logs {}", key)),
        _ => "the run never started, so it has no output".to_owned(),
    }
}
