//! The answer of `ctl why` for a service or one of its slots.
//!
//! Pure. A task's status covers only its current run, so earlier exits come from the event log. Called by `api`.

use proto_model::command;
use proto_model::compat::causes::Cause;
use proto_model::id::{ServiceKey, Slot};
use proto_model::limits::RESTART_BACKOFF_MAX_MS;
use proto_model::revision::Wall;
use proto_model::spec::{DependencyCondition, RestartPolicy};
use proto_model::states::{ServiceState, TaskState};
use proto_model::task_state::{Health, Phase, TaskStatus};
use std::sync::Arc;

use super::causes::{self, words};
use super::unplaced::{self, NoNode};
use super::{
    Explanation, Next, Summary, counts, crashes, describe_unmet_dependencies, global, port_problem,
    service as summarize_service, span,
};
use orchestrator_engine::model::calls::CallProblem;
use orchestrator_engine::model::{Event, EventKind, Service, Task};
use orchestrator_engine::outages::time_of;
use orchestrator_engine::placement::slot_set::SlotSet;
use orchestrator_engine::placement::{self, FreeCapacity};
use orchestrator_engine::state::State;
use orchestrator_engine::words::ago;

/// Explains a service or one slot. `wall` is the current time, for computing ages.
pub fn why(state: &State, key: &ServiceKey, slot: Option<Slot>, wall: Wall) -> Option<Explanation> {
    if let Some(mut told) = super::job::why(state, key, wall) {
        let job = state.service(state.job_run(key).map_or(key, |(job, _)| job));
        let calls = job.into_iter().flat_map(|job| state.failing_calls(job).map(move |call| (job, call)));
        told.detail.extend(calls.map(|(job, call)| super::calls::describe(state, job, call).0));
        return Some(told);
    }
    let service = state.service(key)?;
    let causes = causes::rank(state, service, state.clock().max(time_of(state, wall)));
    let mut explained = match service.removing {
        true => of_removed(state, service),
        false => of_present(state, service, slot, &causes, wall),
    };
    super::incidents::add_to(&mut explained, state, service, wall);
    add_dependencies(&mut explained, state, service, &causes);
    add_calls(&mut explained, state, service, &causes);
    super::calls::add_callers(&mut explained, state, service);
    explained.detail.extend(earlier_rollback(state, service, wall).filter(|_| slot.is_none()));
    explained.detail.extend(orchestrator_engine::shipping::artifacts::at_risk(state, service));
    explained.detail.extend(orchestrator_engine::admission::registrations::unlisted(state, service));
    explained.detail.extend(super::warnings::of_service(state, key).iter().map(|text| format!("warning: {text}")));
    super::copies::add_to(&mut explained, state, service, wall);
    super::scaling::add_to(&mut explained, service, wall);
    super::migrations::add_to_service(&mut explained, state, service);
    Some(match unusable_engine(state, service, slot) {
        Some((host, problem)) => Explanation {
            cause: format!("the Docker Engine of {host} cannot be used: {problem}; this status may be out of date"),
            next: format!("the agent keeps retrying; nothing is started or stopped on {host} until Docker responds")
                .into(),
            ..explained
        },
        None => explained,
    })
}

/// Explains a service by its rollout or its tasks, and names an outage behind their failures first.
fn of_present(
    state: &State,
    service: &Service,
    slot: Option<Slot>,
    ranked: &[causes::Cause],
    wall: Wall,
) -> Explanation {
    let now = state.clock().max(time_of(state, wall));
    let of_update = of_rollout(state, service, slot, wall);
    // The failure of an update is a past event, which a present outage must not excuse.
    let of_failure = of_update.as_ref().map(|_| causes::of_rollout(state, service, now)).unwrap_or_default();
    let (causes, retry) =
        if of_failure.is_empty() { (ranked, None) } else { (&of_failure[..], words::retry(state, service, now)) };
    // Otherwise these causes are those of failing requests, or of an earlier rollback.
    let is_present = !of_failure.is_empty() || causes::has_failing_tasks(causes);
    let told = of_update.unwrap_or_else(|| from_last_statuses(state, service, slot, wall));
    let told = with_crash_loop(state, service, slot, wall, told);
    let Some(when) = causes.first().and_then(words::when).filter(|_| is_present && told.next != Next::Nothing) else {
        return told;
    };
    let next = words::steps(state, service, causes, retry.unwrap_or_else(|| told.next.to_string()), now);
    Explanation { cause: format!("it failed {when}: {}", told.cause), next: next.into(), ..told }
}

/// A rollback that is no longer the cause still tells that the service's last update has not arrived.
fn earlier_rollback(state: &State, service: &Service, wall: Wall) -> Option<String> {
    let rollout = service.rollout.as_ref().filter(|_| causes::is_rollback_history(state, service))?;
    let (release, when) = (rollout.back.as_ref()?.of, ago(rollout.began_at, wall));
    Some(format!("its last update, in release {release}, was rolled back ({when})"))
}

/// A dependency that is down is the cause if nothing else is wrong. Otherwise it is a detail, unless it is named already.
fn add_dependencies(told: &mut Explanation, state: &State, service: &Service, causes: &[causes::Cause]) {
    let named = causes.first().and_then(causes::Cause::outage).filter(|_| told.next != Next::Nothing);
    let named = named.map(|outage| causes::Kind::Dependency(outage.service.clone()));
    let others = causes.iter().filter(|cause| Some(&cause.kind) != named.as_ref());
    for (cause, next) in others.filter_map(|cause| words::of_dependency(state, service, cause)) {
        if told.next == Next::Nothing {
            (told.cause, told.next) = (cause, next.into());
        } else {
            told.detail.push(cause);
        }
    }
}

/// A failing call is the cause if nothing else is wrong, and comes before the failures of tasks and requests that it
/// explains. After a cause that outranks it, it is a detail.
fn add_calls(told: &mut Explanation, state: &State, service: &Service, causes: &[causes::Cause]) {
    let is_release = |cause: &&causes::Cause| matches!(cause.kind, causes::Kind::Release(_));
    let first = causes.iter().find(|cause| !is_release(cause));
    for cause in causes {
        let causes::Kind::Call(call) = &cause.kind else { continue };
        let (text, next) = super::calls::describe(state, service, call);
        if Some(cause) != first || cause.evidence == causes::Evidence::Coincidence {
            let is_blocked = matches!(call.problem, CallProblem::Blocked(_));
            told.detail.push(if is_blocked { format!("{text}; {next}") } else { text });
        } else if !state.is_present_call(service, call) {
            told.cause = format!("{}; {text}", told.cause);
        } else if told.next == Next::Nothing {
            (told.cause, told.next) = (text, next.into());
        } else {
            told.detail.insert(0, std::mem::replace(&mut told.cause, text));
            told.next = format!("{next}; {}", told.next).into();
        }
    }
}

/// Between two failures a looping replica is ready, but there is still something to do.
fn with_crash_loop(state: &State, service: &Service, slot: Option<Slot>, wall: Wall, told: Explanation) -> Explanation {
    let now = state.clock().after_ms(wall.0.saturating_sub(state.wall().0));
    let mut loops = crashes::loops(state, service, now).peekable();
    let meant = loops.peek().and_then(|_| slot.or_else(|| first_troubled(state, service)));
    let Some(found) = loops.find(|found| meant.is_none_or(|slot| found.task.slot == slot)) else { return told };
    if super::lost::is_lost(state, found.task) || has_own_remedy(state, service, slot, found.task) {
        return told;
    } else if told.next != Next::Nothing {
        return Explanation { next: format!("{}; {}", told.next, found.remedy()).into(), ..told };
    }
    let child_kills = found.task.status.child_kills().filter(|_| found.is_for_memory);
    let name = format!("{}.{}", service.key.service, found.task.slot);
    let cause = child_kills.cloned().unwrap_or_else(|| match has_earlier_run(state, found.task) {
        true => describe_earlier_run(state, found.task, wall),
        false => format!(
            "this task replaces a task that kept failing; see `{}`",
            command!("ctl logs --previous {}", service.key)
        ),
    });
    Explanation {
        now: told.now,
        detail: told.detail.into_iter().filter(|line| !line.ends_with(&cause)).collect(),
        cause: format!("{name}: {cause}"),
        next: format!("the container {}; {}", found.what(), found.remedy()).into(),
    }
}

/// Whether the explanation of a looping task already gives the operator something else to do.
fn has_own_remedy(state: &State, service: &Service, slot: Option<Slot>, task: &Task) -> bool {
    let is_left_running = task.status.health == Health::Unhealthy && !task.was_ready && task.written().is_some();
    !service.is_active()
        || slot.is_none() && service.is_updating()
        || is_left_running
        || super::data::next(task).is_some()
        || of_misplaced(state, task).is_some()
}

/// The hostname and error of a node of these tasks whose Docker is unusable, which makes their statuses stale.
fn unusable_engine<'a>(state: &'a State, service: &Service, slot: Option<Slot>) -> Option<(&'a str, &'a str)> {
    let slot = slot.or_else(|| first_troubled(state, service));
    let tasks = state.tasks_of(&service.key).filter(|t| slot.is_none_or(|slot| t.slot == slot));
    let tasks = tasks.filter(|task| !super::lost::is_lost(state, task));
    let mut nodes = tasks.filter_map(|t| state.node(t.node)).filter(|n| n.is_up());
    let node = nodes.find(|n| !n.conditions.engine_problem.is_empty())?;
    Some((&node.info.hostname, &node.conditions.engine_problem))
}

/// `None` unless the service's rollout explains it.
fn of_rollout(state: &State, service: &Service, slot: Option<Slot>, wall: Wall) -> Option<Explanation> {
    let is_idle = service.is_stopped() || service.is_asleep() && port_problem(state, &service.key).is_none();
    let rollout = service.rollout.as_ref().filter(|_| !is_idle && slot.is_none())?;
    // A finished rollback explains a service only while nothing else has happened to it.
    let has_failed_since = |task: &Arc<Task>| task.setback.as_ref().is_some_and(|s| s.revision > rollout.since);
    let is_well = || first_troubled(state, service).is_none() && summarize_service(state, service).reason.is_empty();
    let is_latest =
        || !state.tasks_of(&service.key).any(has_failed_since) && !causes::is_rollback_history(state, service);
    let is_present = !rollout.is_done() || is_well() && is_latest();
    if is_present && SlotSet::of(state, service).has_any() { super::rollout::why(state, service, wall) } else { None }
}

fn from_last_statuses(state: &State, service: &Service, slot: Option<Slot>, wall: Wall) -> Explanation {
    if service.is_stopped() {
        return super::stopped::why(state, service);
    } else if service.is_asleep() && port_problem(state, &service.key).is_none() {
        return super::scaling::why_asleep(state, service, wall);
    }
    let troubled = first_troubled(state, service);
    let Some(first) = slot.or(troubled) else {
        return of_service(state, service, wall);
    };
    let alike = if slot.is_some() { vec![first] } else { empty_slots(state, service) };
    let slot = first;
    let tasks = state.tasks_of(&service.key).filter(|t| t.slot == slot);
    let task = tasks.max_by_key(|t| (t.is_wanted(), t.spec_hash == service.spec_hash, t.id));
    let Some(task) = task else { return of_empty_slot(state, service, slot, &alike) };
    let mut told = of_task(state, service, task, wall);
    if told.next == Next::Nothing && task.spec_hash != service.spec_hash {
        let status = command!("ctl rollout status {}", service.key);
        told.next =
            format!("the task still has an earlier configuration; `{status}` shows how the update stands").into();
    }
    told
}

/// Explains a service that is being removed; this overrides any other explanation.
fn of_removed(state: &State, service: &Service) -> Explanation {
    let left: Vec<_> = state.tasks_of(&service.key).collect();
    let grace_max = left.iter().map(|t| t.container.stop_grace_ms).max();
    Explanation::new(
        format!("{} is being removed; tasks remaining: {}", service.key, left.len()),
        format!("the service was deleted or pruned; {}", super::removing_reason(state, service)),
        match grace_max {
            _ if service.is_standing_in() => {
                format!(
                    "it stops when they are ready; to stop it now, run `{}`",
                    proto_model::command!("ctl delete service {}", service.key)
                )
            }
            Some(grace) => {
                format!(
                    "containers that have not exited {} after the stop signal are killed; then the service is removed",
                    span(grace)
                )
            }
            None => "the service's record will be removed".to_owned(),
        },
    )
}

/// Slots that have no task, or only stopping ones.
fn empty_slots(state: &State, service: &Service) -> Vec<Slot> {
    let is_filled = |slot: Slot| state.tasks_of(&service.key).any(|t| t.slot == slot && t.is_wanted());
    SlotSet::of(state, service).iter().filter(|slot| !is_filled(*slot)).collect()
}

/// The slot to explain: a failing one, else an empty one, else one that is starting.
fn first_troubled(state: &State, service: &Service) -> Option<Slot> {
    let rank = |slot: &Slot| {
        let current = state
            .tasks_of(&service.key)
            .filter(|t| t.slot == *slot && t.is_wanted() && t.spec_hash == service.spec_hash)
            .last();
        match current.map(|t| super::task(state, t).state) {
            Some(TaskState::Ready | TaskState::Complete) => None,
            Some(TaskState::Failed | TaskState::BackingOff | TaskState::Unhealthy | TaskState::Lost) => Some(0),
            None => Some(1),
            _ => Some(2),
        }
    };
    SlotSet::of(state, service).iter().filter_map(|slot| Some((rank(&slot)?, slot))).min().map(|(_, slot)| slot)
}

/// Explains a service with no troubled slot: a service-level problem, or else its latest restart.
fn of_service(state: &State, service: &Service, wall: Wall) -> Explanation {
    let summary = summarize_service(state, service);
    let set = SlotSet::of(state, service);
    let word = super::unstable::service_at(state, service, wall).state;
    let now = format!("{} is {word}: {} of {} ready", service.key, counts(state, service).ready, set.count());
    if !set.has_any() {
        let next = "the task is scheduled as soon as a node is eligible: label a node \
             (`ctl node label NODE KEY=VALUE`), or relax the service's requirements"
            .into();
        return Explanation { now, cause: summary.reason, next, detail: global::node_by_node(state, service) };
    }
    if let Some(problem) = port_problem(state, &service.key) {
        let next = super::ports::keeps_trying(problem.port.published);
        return Explanation::new(now, problem.problem.clone(), next);
    }
    if let Some(cause) = super::ports::closed_in(state, &service.key, None).into_iter().next() {
        return Explanation::new(now, cause, super::ports::REMEDY);
    }
    if let Some(next) = state.tasks_of(&service.key).find_map(|task| of_misplaced(state, task)) {
        return Explanation::new(now, summary.reason, next);
    }
    let restarted = state.tasks_of(&service.key).filter(|t| has_earlier_run(state, t) && summary.reason.is_empty());
    let Some(last) = restarted.max_by_key(|t| t.status.started_at) else {
        let started = match state.tasks_of(&service.key).find(|task| super::lost::is_lost(state, task)) {
            Some(task) => {
                let fate = if service.is_global() { "is lost" } else { "was replaced" };
                format!("{}.{} {fate}: {}", service.key.service, task.slot, super::lost::reason(state, task))
            }
            None if summary.state == ServiceState::Complete => "all of the service's tasks have completed".to_owned(),
            None => "all of the service's tasks started and none has exited".to_owned(),
        };
        let cause = if summary.reason.is_empty() { started } else { summary.reason };
        let warned = state.tasks_of(&service.key).flat_map(|t| warnings(t)).take(1);
        let elsewhere = if set.is_global() { global::node_by_node(state, service) } else { Vec::new() };
        let detail = warned.chain(elsewhere).collect();
        return Explanation { now, cause, next: Next::Nothing, detail };
    };
    let name = format!("{}.{}", last.service.service, last.slot);
    Explanation {
        now,
        cause: format!("{name}: {}", describe_earlier_run(state, last, wall)),
        next: Next::Nothing,
        detail: warnings(last).chain(last.status.last_log.iter().map(|line| format!("{name} | {line}"))).collect(),
    }
}

fn of_task(state: &State, service: &Service, of: &Task, wall: Wall) -> Explanation {
    let summary = super::task(state, of);
    let status = &of.status;
    let node = state.node(of.node).map_or_else(|| of.node.to_string(), |n| n.info.hostname.clone());
    let since = match (status.phase, status.started_at) {
        _ if summary.state == TaskState::Lost || status.has_lost_process() => String::new(),
        (Phase::Running, Some(at)) => format!(", running for {}", span(wall.0.saturating_sub(at.0))),
        _ => String::new(),
    };
    // A lost task is rescheduled. If no other node fits, list the reasons.
    let is_replaced = summary.state == TaskState::Lost && !state.is_bound(service, of) && !service.is_global();
    let elsewhere = is_replaced.then(|| NoNode::of(state, service, Some(of.node)));
    let why_not_elsewhere = elsewhere.filter(|n| n.fit == 0).map(|n| n.by_filter()).unwrap_or_default();
    let start = match status.restarts_told() {
        restarts if restarts > 0 && status.started_at.is_some() => format!(" (start {})", u64::from(restarts) + 1),
        _ => String::new(),
    };
    let next = super::lost::until_adopted(state, of.node).or_else(|| next(state, service, of, &summary, wall));
    let next = next.map_or(Next::Nothing, Next::Step);
    let cause = cause(state, of, &summary, wall);
    Explanation {
        now: format!("{}.{} is {} on {node}{since}{start}", service.key, of.slot, summary.state),
        // The reason of a lost task includes what happens next, for `ctl ps`.
        cause: cause.replace(&format!("; {next}"), ""),
        next,
        detail: warnings(of)
            .chain(status.last_log.iter().map(|line| format!("log | {line}")))
            .chain(why_not_elsewhere)
            .collect(),
    }
}

/// The warnings about the task's container.
fn warnings(of: &Task) -> impl Iterator<Item = String> {
    of.status.warnings.iter().map(|warning| proto_model::compat::causes::attributed(warning))
}

/// The task's current problem; for a healthy or starting task, how its previous run ended.
fn cause(state: &State, of: &Task, summary: &Summary<TaskState>, wall: Wall) -> String {
    let status = &of.status;
    let ended = matches!(status.phase, Phase::Exited | Phase::Failed | Phase::Stopped);
    match (summary.reason.as_str(), status.finished_at) {
        ("", _) => describe_earlier_run(state, of, wall),
        // The time is that of the exit, not of the loss of the node.
        (reason, Some(at)) if status.phase == Phase::Exited && summary.state != TaskState::Lost => {
            format!("{reason} ({})", ago(at, wall))
        }
        (reason, _) if !ended && has_earlier_run(state, of) => {
            format!("{reason}; previously: {}", describe_earlier_run(state, of, wall))
        }
        (reason, _) => reason.to_owned(),
    }
}

/// Whether the task was restarted or had a failed start.
fn has_earlier_run(state: &State, of: &Task) -> bool {
    of.status.restarts_told() > 0 || last_exit(state, of).is_some()
}

/// Describes how the task's previous run ended, and how soon it was restarted.
fn describe_earlier_run(state: &State, of: &Task, wall: Wall) -> String {
    let status = &of.status;
    let Some(end) = last_exit(state, of) else {
        return match status.restarts_told() {
            0 if of.is_complete() => "the container exited with code 0".to_owned(),
            0 => "the container started and has not exited since".to_owned(),
            restarts => {
                let starts = u64::from(restarts) + 1;
                format!("the container was started {starts} times; the earlier exits are no longer on record")
            }
        };
    };
    let how = if end.message.is_empty() { "the container exited" } else { &end.message };
    let again = match status.started_at.map(|at| at.0.saturating_sub(end.at.0)) {
        None => String::new(),
        // The exit is that of the last run.
        Some(0) if status.phase == Phase::Exited => String::new(),
        Some(0) => "; started again immediately".to_owned(),
        Some(ms) => format!("; started again {} later", span(ms)),
    };
    format!("{how}, {}{again}", ago(end.at, wall))
}

/// The newest exit or failure event of a task that was started more than once.
pub fn last_exit<'a>(state: &'a State, of: &Task) -> Option<&'a Event> {
    if of.status.incarnation <= 1 {
        return None;
    }
    let subject = format!("{}.{}", of.service, of.slot);
    let since_it_was_made = state.events().rev().take_while(|e| e.revision >= of.uid.created);
    let mut ends = since_it_was_made.filter(|e| matches!(e.kind, EventKind::TaskExited | EventKind::TaskFailed));
    ends.find(|e| e.subject == subject).map(|e| &**e)
}

/// `None` for a task in its desired state.
fn next(state: &State, service: &Service, of: &Task, summary: &Summary<TaskState>, wall: Wall) -> Option<String> {
    let TaskStatus { phase, retry_at, failures_in_a_row, .. } = &of.status;
    Some(match (summary.state, retry_at) {
        (TaskState::Ready, _) if state.node(of.node).is_some_and(|node| super::ports::closed(node, of).is_some()) => {
            super::ports::REMEDY.to_owned()
        }
        (TaskState::Ready, _) => of_misplaced(state, of)?,
        (TaskState::Lost, _) if let Some(next) = super::lost::without_engine(state, service, of) => next,
        (TaskState::Stopping, _) if of.status.has_lost_process() => "the agent is querying Docker".to_owned(),
        (TaskState::Complete, _) => "nothing; the task has completed".to_owned(),
        (TaskState::BackingOff | TaskState::Failed, _) if let Some(next) = super::data::next(of) => next,
        (TaskState::BackingOff, Some(at)) => {
            let when = match at.0.saturating_sub(wall.0) {
                0 => "now".to_owned(),
                // Capped, because the node's clock may differ from this server's.
                ms => format!("in {}", span(ms.min(RESTART_BACKOFF_MAX_MS))),
            };
            format!(
                "the agent tries again {when} (consecutive failures: {failures_in_a_row}; the delay doubles up to 60s)"
            )
        }
        (TaskState::Failed, _) if *phase == Phase::Exited && starts_again(service.spec.restart, &of.status) => {
            "the agent restarts the container immediately".to_owned()
        }
        (TaskState::Failed, _) if *phase == Phase::Exited => {
            format!(
                "the container is not restarted because of `restart: {}`; correct the app or its Compose \
                 file and apply again",
                policy(service.spec.restart)
            )
        }
        (TaskState::Failed, _) => {
            "nothing happens automatically; correct the app or its Compose file and apply again".to_owned()
        }
        (TaskState::Unhealthy, _) if of.status.cause() == Cause::PostStart => {
            "the container keeps running; fix its `post_start` command and apply again".to_owned()
        }
        (TaskState::Unhealthy, _) => of_unhealthy(service, of),
        (TaskState::Lost, _) if super::data::keeps_slot_empty(state, of) => super::data::waits_for_node(state, of),
        (TaskState::Lost, _) if !of.is_wanted() => "the container is removed when its node returns".to_owned(),
        (TaskState::Lost, _) if service.is_global() => {
            "the task waits for its node: a global service's tasks do not move".to_owned()
        }
        (TaskState::Lost, _) if state.is_bound(service, of) => super::data::waits_for_node(state, of),
        (TaskState::Lost, _) => super::lost::held(state, service, of)
            .unwrap_or_else(|| "the task is replaced as soon as another node can run it".to_owned()),
        (TaskState::Stopping, _) => {
            format!(
                "the container is killed if it has not exited {} after the stop signal",
                span(of.container.stop_grace_ms)
            )
        }
        (TaskState::Pending, _) if super::data::blocking_orphan(state, of).is_some() => {
            "the task waits until that container has stopped".to_owned()
        }
        _ => "the node's agent is working on the task".to_owned(),
    })
}

/// The `next` line for a ready task whose node no longer meets its constraints.
fn of_misplaced(state: &State, of: &Task) -> Option<String> {
    let node = state.node(of.node).filter(|node| node.is_up() && of.is_wanted() && of.status.is_ready())?;
    super::misplaced(state, node, of)?;
    let service = state.service(&of.service)?;
    let required_node = state.volume_node(service, of.slot);
    Some(match placement::place_slot(state, &FreeCapacity::of(state), service, required_node) {
        Ok(_) => {
            format!(
                "the task stays on its node until its next update, or until you run `{}`",
                command!("ctl restart {}", of.service)
            )
        }
        Err(_) if placement::affinity::broken(state, service, of.node).is_some() => {
            "the task moves once another node satisfies `x-wherry.placement`, unless it has local data".to_owned()
        }
        Err(_) => "the task keeps running there, because no other node can take it. If the node's labels are \
             wrong, correct them with `ctl node label`; otherwise change the service's constraints"
            .to_owned(),
    })
}

/// The `next` line for an unhealthy task. One that was never ready may just be slow to start.
fn of_unhealthy(service: &Service, of: &Task) -> String {
    match of.written() {
        _ if service.spec.restart == RestartPolicy::No => {
            "the container is not restarted because of `restart: \"no\"`".to_owned()
        }
        _ if of.was_ready => "the agent restarts the container".to_owned(),
        Some(what) => format!(
            "the container has never been healthy and writes to {what}, so it is left running in case its first start \
             is slow. Check its progress with `{}`. If it is stuck, stop it with `{}`",
            command!("ctl logs {}", service.key),
            command!("ctl stop {}", service.key)
        ),
        None => {
            format!(
                "the agent restarts the container if it is not healthy {} after starting",
                span(service.ready_within_ms())
            )
        }
    }
}

fn starts_again(restart: RestartPolicy, status: &TaskStatus) -> bool {
    let is_complete = status.exit_code == Some(0) && restart.completes(status.failures_in_a_row == 0);
    !is_complete && restart.starts_again(status.failures_in_a_row)
}

/// A restart policy in Compose syntax.
fn policy(restart: RestartPolicy) -> String {
    match restart {
        RestartPolicy::Always => "always".to_owned(),
        RestartPolicy::UnlessStopped {} => "unless-stopped".to_owned(),
        RestartPolicy::OnFailure { max: 0 } => "on-failure".to_owned(),
        RestartPolicy::OnFailure { max } => format!("on-failure:{max}"),
        RestartPolicy::No => "\"no\"".to_owned(),
        RestartPolicy::UnlessComplete {} => "always, until it exits with code 0 on its own".to_owned(),
    }
}

/// Explains a slot without a task. `alike` lists all empty slots to report together.
fn of_empty_slot(state: &State, service: &Service, slot: Slot, alike: &[Slot]) -> Explanation {
    let name = format!("{}.{slot}", service.key);
    let set = SlotSet::of(state, service);
    if let Some(told) = global::of_surplus_slot(state, service, &set, slot).filter(|_| set.is_global()) {
        return told;
    }
    if !set.contains(slot) {
        return Explanation::new(
            format!("{name} is not supposed to run"),
            format!("the service's replica count is {}", service.replicas()),
            format!("nothing; to create this replica, run `{}`", command!("ctl scale {}={}", service.key, slot.0)),
        );
    }
    if service.unmet_dependencies().next().is_some() {
        return Explanation {
            now: format!("{name} is waiting"),
            cause: describe_unmet_dependencies(state, service),
            next: "the task starts as soon as that condition is met".into(),
            detail: held_by(state, service),
        };
    }
    if let Some(told) = away_from_its_data(state, service, slot) {
        return told;
    }
    let no_room = match set.is_global() {
        true => global::without_capacity(state, service, alike),
        false => unplaced::explain(state, service, alike),
    };
    no_room.unwrap_or_else(|| {
        Explanation::new(
            format!("{name} has no task yet"),
            "the task was just requested",
            "the task is being scheduled",
        )
    })
}

/// Explains a slot that does not fit on the node that holds its volumes.
fn away_from_its_data(state: &State, service: &Service, slot: Slot) -> Option<Explanation> {
    let required_node = state.volume_node(service, slot)?;
    let why = placement::place_on(state, &FreeCapacity::of(state), service, required_node).err()?;
    Some(Explanation {
        now: format!("{}.{slot} has no node", service.key),
        cause: why.to_string(),
        next: "the task is scheduled as soon as the node that has its data can run it".into(),
        detail: unplaced::holders(state, service, Some(required_node)),
    })
}

/// Detail lines on why each dependency has not met its condition yet.
fn held_by(state: &State, service: &Service) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, dependency) in service.unmet_dependencies() {
        let key = ServiceKey { project: service.key.project.clone(), service: name.clone() };
        let Some(target) = state.service(&key) else { continue };
        let summary = summarize_service(state, target);
        if !summary.reason.is_empty() {
            lines.push(format!("{name} is {}: {}", summary.state, summary.reason));
        } else if dependency.condition == DependencyCondition::Completed && summary.state == ServiceState::Running {
            lines.push(format!("{name} is still running, and must exit with code 0"));
        }
    }
    lines
}
