//! The next step of one run: it waits, starts, runs and ends, and then its container is removed.

use proto_model::command;
use proto_model::compat::versions::{GIVING_WAY, SLEEP_WITH_JOBS_AND_DATA};
use proto_model::id::{NodeId, ServiceKey, ServiceName};
use proto_model::revision::Time;
use proto_model::spec::{Concurrency, Dependency};
use proto_model::states::RunState;
use proto_model::task_state::Phase;
use std::sync::Arc;

use super::{ONE_OFFS_MAX, has_too_many_one_offs};
use crate::dependency::is_condition_met;
use crate::model::job::JobRun;
use crate::model::{Node, Service, Task};
use crate::placement::filter::check_eligible;
use crate::placement::{self, FreeCapacity};
use crate::state::State;
use crate::words::{describe_exit, span};

pub const OVERDUE_MS: u64 = 300_000;
pub const START_WITHIN_MS: u64 = 3_000_000;
/// How long a run's node may be away. Its agent may only be restarting, and knows the outcome when it is back.
pub const NODE_AWAITED_MS: u64 = 300_000;
/// Time for `ctl run` to see the exit.
pub const CONTAINER_KEPT_MS: u64 = 5_000;
const ATTACH_AWAITED_MS: u64 = 60_000;
/// The exit code after Ctrl-C.
const INTERRUPTED: i32 = 130;
const START_ATTEMPTS: u32 = 3;
/// The delay of a retry doubles from the first to the last.
const RETRY_MS: [u64; 2] = [5_000, 240_000];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transition {
    Start,
    Running,
    Overdue(String),
    End(RunState, String),
    RemoveContainer,
}

/// Why a run has no service yet.
#[derive(Debug)]
enum Obstacle {
    EarlierRun(ServiceName),
    Passing(String),
    /// A job that it depends on, which has limits of its own.
    Job(ServiceName),
    Final(String),
}

/// The run's one-off service, while it has one.
pub fn service<'a>(state: &'a State, job: &ServiceKey, run: &JobRun) -> Option<&'a Arc<Service>> {
    state.service(&sibling(job, &run.name)).filter(|service| service.is_one_off())
}

pub fn task<'a>(state: &'a State, job: &ServiceKey, run: &JobRun) -> Option<&'a Arc<Task>> {
    state.tasks_of(&service(state, job, run)?.key).last()
}

pub fn sibling(job: &ServiceKey, name: &ServiceName) -> ServiceKey {
    ServiceKey { project: job.project.clone(), service: name.clone() }
}

pub fn transition(state: &State, job: &Service, run: &JobRun, now: Time) -> Option<Transition> {
    let own = service(state, &job.key, run).filter(|service| !service.removing);
    match run.state {
        RunState::Waiting if job.is_stopped() => {
            Some(Transition::End(RunState::Cancelled, "the job was stopped".to_owned()))
        }
        RunState::Waiting => match obstacle(state, job, run, now) {
            None => Some(Transition::Start),
            Some(Obstacle::Final(why)) => Some(Transition::End(RunState::Failed, why)),

            Some(Obstacle::EarlierRun(_) | Obstacle::Job(_)) if run.is_overdue => None,
            Some(_) => if_late(state, job, run, now),
        },
        RunState::Starting | RunState::Running => match (own, task(state, &job.key, run)) {
            (Some(_), Some(task)) => of_task(state, job, run, task, now),
            (Some(service), None) if service.is_active() => if_late(state, job, run, now),
            _ => Some(Transition::End(
                RunState::Lost,
                "the run's container no longer exists, so its outcome is unknown".to_owned(),
            )),
        },
        _ => {
            let has_exited = task(state, &job.key, run).is_some_and(|task| task.status.phase == Phase::Exited);
            own.filter(|_| !has_exited || now.since_ms(run.since) >= CONTAINER_KEPT_MS)
                .map(|_| Transition::RemoveContainer)
        }
    }
}

fn of_task(state: &State, job: &Service, run: &JobRun, task: &Task, now: Time) -> Option<Transition> {
    let end = |state, cause| Some(Transition::End(state, cause));
    let is_attached = run.order.options.as_ref().is_some_and(|options| options.attach);
    let away_since = state.node(task.node).and_then(|node| node.down_since());
    match task.status.phase {
        Phase::Exited if task.is_wanted() && task.is_complete() => end(RunState::Succeeded, String::new()),
        Phase::Exited if task.is_wanted() && task.status.exit_code.is_none() => {
            end(RunState::Lost, describe_exit(&task.status))
        }
        Phase::Exited if is_attached && task.status.exit_code == Some(INTERRUPTED) => {
            end(RunState::Cancelled, "an operator interrupted the run".to_owned())
        }
        Phase::Exited if task.is_wanted() => end(RunState::Failed, describe_exit(&task.status)),
        _ if task.fenced_off
            || away_since.is_some_and(|since| !task.is_wanted() || now.since_ms(since) >= NODE_AWAITED_MS) =>
        {
            end(RunState::Lost, format!("{} was lost, so the run's outcome is unknown", state.node_name(task.node)))
        }
        _ if away_since.is_some() => None,
        _ if !task.is_wanted() && state.version() >= GIVING_WAY && state.policy(&job.key.project).always_gives_way => {
            end(
                RunState::Failed,
                "the run was stopped to make room for another project, or to replace its data".to_owned(),
            )
        }
        _ if !task.is_wanted() => {
            end(RunState::Failed, "the run was stopped, because its volume was copied or replaced".to_owned())
        }
        // `ctl run` gives up at the first failure.
        Phase::Failed
            if is_attached || task.status.failures_in_a_row >= START_ATTEMPTS || task.status.retry_at.is_none() =>
        {
            end(RunState::Failed, format!("the run could not start: {}", task.status.message))
        }
        Phase::Starting if is_attached && now.since_ms(task.phase_since) >= ATTACH_AWAITED_MS => {
            end(RunState::Cancelled, "the `ctl run` command that started the run did not connect in time".to_owned())
        }
        Phase::Running if run.state == RunState::Starting => Some(Transition::Running),
        Phase::Running => {
            let limit_ms = run.timeout_ms.filter(|limit_ms| now.since_ms(run.since) >= *limit_ms)?;
            end(RunState::TimedOut, format!("the run was stopped after its timeout of {}", span(limit_ms)))
        }
        _ => if_late(state, job, run, now),
    }
}

fn if_late(state: &State, job: &Service, run: &JobRun, now: Time) -> Option<Transition> {
    let why = |limit_ms| {
        format!("the run did not start within {} (last status: {})", span(limit_ms), waits_for(state, job, run, now))
    };
    match now.since_ms(run.since) {
        OVERDUE_MS.. if !run.is_overdue => Some(Transition::Overdue(why(OVERDUE_MS))),
        START_WITHIN_MS.. => Some(Transition::End(RunState::Failed, why(START_WITHIN_MS))),
        _ => None,
    }
}

/// Why an active run is not running now; empty if it is.
pub fn waits_for(state: &State, job: &Service, run: &JobRun, now: Time) -> String {
    match (service(state, &job.key, run), task(state, &job.key, run)) {
        (_, Some(task)) if !state.is_node_up(task.node) => format!("{} cannot be reached", state.node_name(task.node)),
        (_, Some(_)) if run.state == RunState::Running => String::new(),
        (_, Some(task)) if task.status.message.is_empty() => "the run's container is being prepared".to_owned(),
        (_, Some(task)) => task.status.message.clone(),
        (Some(service), None) => placement::place_slot(state, &FreeCapacity::of(state), service, None)
            .map_or_else(|why| why.to_string(), |_| "the run is being scheduled on a node".to_owned()),
        (None, None) => match obstacle(state, job, run, now) {
            Some(Obstacle::EarlierRun(name)) => format!("the run waits for {name} to finish"),
            Some(Obstacle::Job(name)) => format!("the run waits for the job `{name}`"),
            Some(Obstacle::Passing(why) | Obstacle::Final(why)) => why,
            None => "the run is about to start".to_owned(),
        },
    }
}

fn obstacle(state: &State, job: &Service, run: &JobRun, now: Time) -> Option<Obstacle> {
    let mut earlier = state.job(&job.key)?.runs.iter().take_while(|other| other.name != run.name);
    // One that was cancelled or has timed out still has its grace period.
    let may_run = |other: &JobRun| {
        let is_stopping = |task: &Arc<Task>| task.status.phase != Phase::Exited && state.is_node_up(task.node);
        other.state.is_active() || task(state, &job.key, other).is_some_and(is_stopping)
    };
    let overlaps = run.order.concurrency == Concurrency::Allow;
    if let Some(other) = earlier.find(|other| !overlaps && other.competes_with(&run.order) && may_run(other)) {
        return Some(Obstacle::EarlierRun(other.name.clone()));
    }
    let delay_ms = run.order.retry.checked_sub(1).map_or(0, |n| (RETRY_MS[0] << n.min(16)).min(RETRY_MS[1]));
    if now.since_ms(run.since) < delay_ms {
        return Some(Obstacle::Passing(format!(
            "retry {} starts {} after the failure",
            run.order.retry,
            span(delay_ms)
        )));
    }
    if state.service(&sibling(&job.key, &run.name)).is_some() {
        return Some(Obstacle::Final(
            "a service already uses the run's name; run the job again to get a new name".to_owned(),
        ));
    }
    let is_crowded = || has_too_many_one_offs(state, &job.key.project);
    let unmet =
        job.spec.depends_on.iter().find_map(|(name, how)| of_dependency(state, run, sibling(&job.key, name), *how));
    unmet.or_else(|| {
        is_crowded().then(|| {
            Obstacle::Passing(format!("the project has reached its limit of {ONE_OFFS_MAX} one-off containers"))
        })
    })
}

fn of_dependency(state: &State, run: &JobRun, key: ServiceKey, how: Dependency) -> Option<Obstacle> {
    let name = &key.service;
    let Some(target) = state.service(&key).filter(|target| target.is_active()) else {
        return how.required.then(|| {
            Obstacle::Passing(format!(
                "the run waits for `{name}`, which is stopped; start it with `{}`",
                command!("ctl start {}", key)
            ))
        });
    };
    if target.is_asleep() && state.version() >= SLEEP_WITH_JOBS_AND_DATA {
        return Some(Obstacle::Passing(format!("the run waits for `{name}`, which sleeps and is being woken")));
    }
    let Some(record) = state.job(&key) else {
        let condition = how.condition;
        let is_there = state.tasks_of(&key).any(|task| task.is_complete() || !state.is_task_lost(task));
        let is_met = is_there && is_condition_met(state, target, how.condition);
        return (!is_met).then(|| Obstacle::Passing(format!("the run waits for `{name}` to be {condition}")));
    };
    // Only what had been requested by then is waited for, because a busy job may never be idle.
    let counting = || record.regular().filter(|other| !other.is_omitted() && !other.is_retried);
    let batch = |batch| counting().filter(move |other| other.order.batch == batch);
    let batches = || counting().map(|other| other.order.batch);
    let awaited = batches().filter(|other| *other <= run.order.batch).max().unwrap_or_default();
    if batch(awaited).any(|other| other.state.is_active()) {
        return Some(Obstacle::Job(name.clone()));
    }
    let has_succeeded =
        batches().any(|one| one >= awaited && batch(one).all(|other| other.state == RunState::Succeeded));
    (how.required && !has_succeeded)
        .then(|| Obstacle::Final(format!("the run depends on the job `{name}`, which has not succeeded")))
}

/// The `RunOrder::only_on` of each run that a scheduled time starts.
///
/// If a job for every node has none, it gets one run all the same, which reports why it cannot be placed.
pub fn nodes_of_runs(state: &State, job: &Service) -> Vec<Option<NodeId>> {
    let is_everywhere = job.spec.job.as_ref().is_some_and(|spec| spec.every_node);
    let takes_it =
        |node: &&Arc<Node>| is_everywhere && node.is_up() && !node.draining && check_eligible(&job.spec, node).is_ok();
    let nodes = Vec::from_iter(state.nodes().filter(takes_it).map(|node| Some(node.info.id)));
    if nodes.is_empty() { vec![None] } else { nodes }
}
