//! Records the scheduled times of jobs, and creates and ends their runs. `crate::jobs` says which are due.

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use proto_model::chain::shorten;
use proto_model::command;
use proto_model::compat::versions::OTHER_COMMANDS;
use proto_model::id::{NodeId, ServiceKey, ServiceName};
use proto_model::label;
use proto_model::revision::Wall;
use proto_model::spec::{Concurrency, Constraint};
use proto_model::states::RunState;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::refusal::{self, refused};
use super::release::mark_removing;
use super::{done, one_off};
use crate::jobs::runs::{self, Transition, nodes_of_runs, sibling};
use crate::jobs::timetable::{self, MISSED_COUNTED_MAX};
use crate::model::job::{JobRecord, JobRun, JobStep, RunOrder};
use crate::model::{EventKind, Lifecycle, RunOptions, Service};
use crate::outcome::Outcome;
use crate::state::State;
use crate::words::span;

/// Of runs that have succeeded, have failed, were omitted, had another command, and of the rest, so that one kind never hides another.
pub const RUNS_KEPT: usize = 5;
/// With `concurrency: allow`.
pub const OVERLAPPING_MAX: usize = 10;
pub const FIRED_RANGES_MAX: usize = 16;
pub const CAUSE_MAX_BYTES: usize = 600;
/// `Transition::RemoveContainer` comes long before.
pub const CONTAINER_KEPT_MAX_MS: u64 = 3_600_000;

/// Gives each job a record and no other service, whichever command has changed them.
pub(super) fn follow_services(state: &mut State, before: &OrdMap<ServiceKey, Arc<Service>>) {
    if before.ptr_eq(&state.services) {
        return;
    }
    for change in before.diff(&state.services.clone()) {
        let (DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. }) = change;
        match state.service(key).filter(|service| service.spec.job.is_some() && !service.removing).cloned() {
            Some(job) => arm(state, &job),
            None => forget(state, key),
        }
    }
}

fn arm(state: &mut State, job: &Service) {
    let (basis, wall) = (timetable::basis(state, job), state.wall);
    if state.job(&job.key).is_none_or(|record| record.armed_for != basis) {
        let record = record(state, job);
        // A time that has just come still fires, if the new schedules have it too.
        let from = record.next.take().map_or(wall, |next| wall.min(Wall(next.0.saturating_sub(1))));
        (record.armed_for, record.armed_at, record.cursor) = (basis, from, from);
    }
}

fn forget(state: &mut State, job: &ServiceKey) {
    for run in state.jobs.remove(job).iter().flat_map(|record| &record.runs) {
        remove_container(state, job, run);
    }
}

fn record<'a>(state: &'a mut State, job: &Service) -> &'a mut JobRecord {
    Arc::make_mut(state.jobs.entry(job.key.clone()).or_default())
}

pub(super) fn step(state: &mut State, steps: &[(ServiceKey, JobStep)]) -> Outcome {
    for (key, step) in steps {
        let Some(job) = state.job(key).and(state.service(key)).cloned() else { continue };
        arm(state, &job);
        advance(state, &job);
        match *step {
            JobStep::Fire { after, due, missed, start } => fire(state, &job, (after, due), missed, start),
            JobStep::Await { after, next } if record(state, &job).cursor == after => {
                record(state, &job).next = Some(next)
            }
            JobStep::Rewind => rewind(state, &job),
            JobStep::Advance | JobStep::Await { .. } => continue,
        }
        advance(state, &job);
    }
    done(state, true)
}

fn rewind(state: &mut State, job: &Service) {
    let (cursor, wall) = (record(state, job).cursor, state.wall);
    if wall < cursor {
        let known = record(state, job);
        (known.cursor, known.next) = (wall, None);
        let message = format!(
            "the clock went back by at least {}; scheduled runs that were already triggered are not repeated",
            span(cursor.0 - wall.0)
        );
        state.record(&job.key, EventKind::JobClockChanged, message);
    }
}

fn fire(state: &mut State, job: &Service, (after, due): (Wall, Wall), missed: u32, start: Option<Concurrency>) {
    let known = record(state, job);
    if known.cursor != after || due <= after || known.fired_through(due).is_some() || !job.is_active() {
        return;
    }
    (known.cursor, known.next) = (due, None);
    if start.is_some() {
        note_fired(&mut known.fired, (if missed == 0 { after } else { due }, due));
    }
    let order = RunOrder { scheduled: Some(due), concurrency: start.unwrap_or_default(), ..RunOrder::default() };
    let omitted = missed + u32::from(start.is_none());
    if omitted > 0 {
        let times = match omitted {
            1 => "1 scheduled time".to_owned(),
            MISSED_COUNTED_MAX.. => format!("{MISSED_COUNTED_MAX} or more scheduled times"),
            _ => format!("{omitted} scheduled times"),
        };
        let rest = if start.is_some() { "the latest time runs now" } else { "missed runs are skipped" };
        omit(
            state,
            job,
            order.clone(),
            RunState::Missed,
            format!("{times} passed while no server led, or the clock jumped; {rest}"),
        );
    }
    for only_on in start.map(|_| nodes_of_runs(state, job)).unwrap_or_default() {
        let order = RunOrder { only_on, ..order.clone() };
        match blocking_run(state, job, &order) {
            Some(name) => omit(
                state,
                job,
                order,
                RunState::Skipped,
                format!("the earlier run {name} was still active at the scheduled time"),
            ),
            None => request(state, job, None, order),
        }
    }
}

/// When there are too many ranges, the nearest two become one. That can only keep a time from firing that was missed.
fn note_fired(ranges: &mut Vec<(Wall, Wall)>, range: (Wall, Wall)) {
    ranges.push(range);
    ranges.sort();
    while let Some((gap, at)) =
        (1..ranges.len()).map(|at| (ranges[at].0.0.saturating_sub(ranges[at - 1].1.0), at)).min()
        && (gap == 0 || ranges.len() > FIRED_RANGES_MAX)
    {
        let (_, end) = ranges.remove(at);
        ranges[at - 1].1 = ranges[at - 1].1.max(end);
    }
}

/// The oldest active run, if there are too many for another.
fn blocking_run(state: &State, job: &Service, order: &RunOrder) -> Option<ServiceName> {
    let most = match order.concurrency {
        Concurrency::Forbid => 1,
        Concurrency::Queue => 2,
        Concurrency::Allow => OVERLAPPING_MAX,
    };
    let active = Vec::from_iter(state.job(&job.key)?.active().filter(|run| run.competes_with(order)));
    (active.len() >= most).then(|| active[0].name.clone())
}

/// `ctl run JOB`.
pub(super) fn run(state: &mut State, key: &ServiceKey, name: &ServiceName, options: &RunOptions) -> Outcome {
    let job = Arc::clone(&state.services[key]);
    let spec = job.spec.job.clone().unwrap_or_default();
    if let Some(refusal) = refusal::unless_started(&job) {
        return refusal;
    } else if spec.forbids_manual {
        return refused(
            key,
            "the job cannot be run manually",
            "remove `manual: false` from the job's `triggers`".to_owned(),
        );
    } else if name.as_str().contains('.') {
        // It would be a host name on shared networks, and a run that starts later is not checked for that.
        return refused(&sibling(key, name), "the name of a run cannot contain dots", "choose another name".to_owned());
    } else if one_off::is_name_taken(state, &sibling(key, name)) {
        return refused(&sibling(key, name), "the name is already in use", "choose another name".to_owned());
    }
    advance(state, &job);
    let concurrency = spec.schedules.first().map(|schedule| schedule.concurrency).unwrap_or_default();
    let has_other_command = state.version >= OTHER_COMMANDS && replaces_command(&job, options);
    let order =
        RunOrder { concurrency, has_other_command, options: Some(Box::new(options.clone())), ..RunOrder::default() };
    if let Some(other) = blocking_run(state, &job, &order) {
        let hint = format!(
            "wait for that run to finish, or cancel it with `{}`",
            command!("ctl delete service {}", sibling(key, &other))
        );
        return refused(key, &format!("the job's run {other} has not finished"), hint);
    }
    request(state, &job, Some(name.clone()), order);
    advance(state, &job);
    done(state, true)
}

fn replaces_command(job: &Service, options: &RunOptions) -> bool {
    let [own, asked] = [&RunOptions::default(), options].map(|options| one_off::spec(&job.spec, options).container);
    (&own.entrypoint, &own.command) != (&asked.entrypoint, &asked.command)
}

/// `ctl delete service RUN`. `None` if that is not a run.
pub(super) fn cancel(state: &mut State, key: &ServiceKey) -> Option<Outcome> {
    let (job, _) = state.job_run(key).filter(|_| state.service(key).is_none_or(|service| service.is_one_off()))?;
    let job = Arc::clone(state.service(job)?);
    advance(state, &job);
    let active = record(state, &job).runs.iter().position(|run| run.name == key.service && run.state.is_active());
    if let Some(at) = active {
        end(state, &job, at, RunState::Cancelled, "an operator cancelled the run");
        advance(state, &job);
    }
    Some(done(state, active.is_some()))
}

/// A restored cluster has found a run on a node. As an ordinary service it would join the release, and run again.
pub(super) fn adopt_run(state: &mut State, key: &ServiceKey) {
    let of_job = |service: &Arc<Service>| service.spec.container.labels.get(label::JOB)?.parse().ok();
    let Some(job) = state.service(key).and_then(of_job).map(|name| sibling(key, &name)) else { return };
    Arc::make_mut(&mut state.services[key]).lifecycle =
        Lifecycle::OneOff { placed: true, keep_ms: CONTAINER_KEPT_MAX_MS };
    let Some(job) = state.job(&job).and(state.service(&job)).cloned() else { return };
    record(state, &job).runs.retain(|run| run.name != key.service);
    add(state, &job, Some(key.service.clone()), RunOrder::default());
    let last = record(state, &job).runs.len() - 1;
    enter(state, &job, last, RunState::Starting);
}

/// What was due or waiting in the backup may have run since, so none of it starts.
pub(super) fn resume_after_restore(state: &mut State) {
    for job in Vec::from_iter(state.jobs().filter_map(|(key, _)| state.service(key).cloned())) {
        let known = record(state, &job);
        (known.next, known.armed_for) = (None, String::new());
        arm(state, &job);
        for (at, run) in record(state, &job).runs.clone().iter().enumerate() {
            if run.state.is_active() && runs::task(state, &job.key, run).is_none() {
                end(state, &job, at, RunState::Lost, "the cluster was restored, so the run's outcome is unknown");
                remove_container(state, &job.key, run);
            }
        }
    }
}

/// Adds a run, and one of each idle job that it depends on.
fn request(state: &mut State, job: &Service, name: Option<ServiceName>, order: RunOrder) {
    add(state, job, name, RunOrder { batch: state.revision, ..order });
    for key in job.spec.depends_on.keys().map(|name| sibling(&job.key, name)) {
        let is_idle = |record: &&Arc<JobRecord>| !record.regular().any(|run| run.state.is_active());
        let idle = state.job(&key).filter(is_idle).and(state.service(&key));
        let may_run =
            |other: &&Arc<Service>| other.is_active() && other.spec.job.iter().all(|spec| !spec.forbids_manual);
        if let Some(other) = idle.filter(may_run).cloned() {
            request(state, &other, None, RunOrder::default());
        }
    }
}

fn omit(state: &mut State, job: &Service, order: RunOrder, how: RunState, cause: String) {
    add(state, job, None, order);
    let last = record(state, job).runs.len() - 1;
    end(state, job, last, how, &cause);
}

fn add(state: &mut State, job: &Service, name: Option<ServiceName>, order: RunOrder) {
    let run = JobRun {
        name: name.unwrap_or_else(|| next_name(state, job)),
        state: RunState::Waiting,
        since: state.clock,
        cause: String::new(),
        node: order.only_on,
        order,
        created_at: state.wall,
        started_at: None,
        finished_at: None,
        exit_code: None,
        is_overdue: false,
        is_retried: false,
        timeout_ms: None,
    };
    record(state, job).runs.push(run);
}

fn next_name(state: &mut State, job: &Service) -> ServiceName {
    loop {
        let record = record(state, job);
        record.last_number += 1;
        let name = format!("{:.40}-run-{}", job.key.service.as_str().replace('.', "-"), record.last_number);
        let name = name.parse().expect("the start of a name, with letters and digits after it, is a name");
        if !one_off::is_name_taken(state, &sibling(&job.key, &name)) {
            return name;
        }
    }
}

fn advance(state: &mut State, job: &Service) {
    let (mut at, now) = (0, state.clock);
    while let Some(run) = record(state, job).runs.get(at).cloned() {
        match runs::transition(state, job, &run, now) {
            None => at += 1,
            Some(Transition::Start) => start(state, job, at, &run),
            Some(Transition::Running) => enter(state, job, at, RunState::Running),
            Some(Transition::End(how, cause)) => end(state, job, at, how, &cause),
            Some(Transition::RemoveContainer) => remove_container(state, &job.key, &run),
            Some(Transition::Overdue(why)) => {
                record(state, job).runs[at].is_overdue = true;
                state.record(&job.key, EventKind::JobOverdue, format!("{}: {why}", run.name));
            }
        }
    }
    trim(state, job);
}

fn start(state: &mut State, job: &Service, at: usize, run: &JobRun) {
    let container = &job.spec.container;
    let own = RunOptions { terminal: container.tty, stdin: container.stdin_open, ..RunOptions::default() };
    let mut spec = one_off::spec(&job.spec, run.order.options.as_deref().unwrap_or(&own));
    // Unlike a copy of a service, a run has nobody to take these from.
    let made = Arc::make_mut(&mut spec.container);
    (made.hostname, made.mac_address) = (container.hostname.clone(), container.mac_address.clone());
    made.labels.insert(label::JOB.to_owned(), job.key.service.to_string());
    spec.failover = job.spec.failover;
    let on = |node: NodeId| Constraint { attribute: "node.id".to_owned(), equal: true, value: node.to_string() };
    spec.placement.constraints.extend(run.order.only_on.map(on));
    one_off::create(state, sibling(&job.key, &run.name), job, spec, CONTAINER_KEPT_MAX_MS);
    enter(state, job, at, RunState::Starting);
    state.record(&job.key, EventKind::JobStarted, run.name.to_string());
}

fn enter(state: &mut State, job: &Service, at: usize, next: RunState) {
    let mut run = JobRun { state: next, since: state.clock, ..record(state, job).runs[at].clone() };
    if next == RunState::Starting {
        run.timeout_ms = job.spec.job.as_ref().and_then(|spec| spec.timeout_ms);
    }
    if let Some(task) = runs::task(state, &job.key, &run) {
        (run.node, run.started_at, run.exit_code) = (Some(task.node), task.status.started_at, task.status.exit_code);
        run.finished_at = task.status.finished_at;
    }
    run.finished_at = (!next.is_active()).then(|| run.finished_at.unwrap_or(state.wall));
    record(state, job).runs[at] = run;
}

fn end(state: &mut State, job: &Service, at: usize, how: RunState, cause: &str) {
    let had_service = record(state, job).runs[at].state != RunState::Waiting;
    enter(state, job, at, how);
    let run = &mut record(state, job).runs[at];
    run.cause = shorten(cause, CAUSE_MAX_BYTES);
    let order = RunOrder { options: run.order.options.take(), retry: run.order.retry + 1, ..run.order.clone() };
    let message = if cause.is_empty() { run.name.to_string() } else { format!("{}: {}", run.name, run.cause) };
    state.record(&job.key, EventKind::Job(how), message);
    // Whoever is attached has seen the failure, and would not see a retry.
    let is_attached = order.options.as_ref().is_some_and(|options| options.attach);
    let has_retries = job.spec.job.as_ref().is_some_and(|spec| order.retry <= spec.retries);
    if matches!(how, RunState::Failed | RunState::TimedOut) && had_service && has_retries && !is_attached {
        record(state, job).runs[at].is_retried = true;
        add(state, job, None, order);
    }
}

fn remove_container(state: &mut State, job: &ServiceKey, run: &JobRun) {
    if let Some(service) = runs::service(state, job, run).filter(|service| !service.removing).cloned() {
        mark_removing(state, &service);
    }
}

fn trim(state: &mut State, job: &Service) {
    let mut all = std::mem::take(&mut record(state, job).runs);
    let (mut counts, nodes) = (BTreeMap::new(), nodes_of_runs(state, job));
    all.reverse();
    all.retain(|run| {
        let node = run.order.only_on.filter(|_| nodes.contains(&run.order.only_on));
        let outcome = (run.state == RunState::Succeeded, run.has_failed(), run.is_omitted());
        let count = counts.entry((node, (!run.order.has_other_command).then_some(outcome))).or_insert(0);
        *count += usize::from(!run.state.is_active());
        let most = if node.is_some() { 1 } else { RUNS_KEPT };
        *count <= most || run.state.is_active() || runs::service(state, &job.key, run).is_some()
    });
    all.reverse();
    record(state, job).runs = all;
}
