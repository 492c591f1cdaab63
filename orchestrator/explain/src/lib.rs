//! Human-readable status of tasks, services and nodes, and the answers of `ctl why`. For display only.
//!
//! It is pure, like the engine, and only reads State. The server's `api` turns it into answers.

use orchestrator_engine::placement::data::DataRules;
use proto_model::assignment::Desired;
use proto_model::command;
use proto_model::compat::causes::{Cause, WAITS_FOR_NODE, lacks_address};
use proto_model::id::{ServiceKey, Slot};
use proto_model::node::ForwardStatus;
use proto_model::states::{ServiceState, TaskState};
use proto_model::task_state::{Health, Phase, TaskStatus};
use std::collections::BTreeSet;

use orchestrator_engine::model::{Node, Service, Task};
use orchestrator_engine::placement::affinity::{self, AffinityRules};
use orchestrator_engine::placement::slot_set::SlotSet;
use orchestrator_engine::placement::{self, FreeCapacity, preemption};
use orchestrator_engine::state::State;
use orchestrator_engine::words::{describe_exit, span};

pub mod alert_log;
pub mod alerts;
pub mod calls;
pub mod canary;
pub mod causes;
pub mod clock_gap;
pub mod clones;
pub mod copies;
mod crashes;
mod data;
pub mod dns;
pub mod drain;
pub mod dry_run;
pub mod export;
pub mod failed_requests;
pub mod gateway_ports;
mod global;
pub mod host_loss;
pub mod images;
pub mod incidents;
pub mod job;
mod lost;
pub mod lost_data;
mod migrations;
pub mod node;
mod ports;
pub mod preview;
pub mod project;
pub mod reach;
pub mod rollout;
pub mod route;
pub mod scaling;
pub mod set_aside;
pub mod source;
pub mod stopped;
pub mod sync_standby;
#[cfg(test)]
mod tests;
pub mod tokens;
pub mod undo;
mod unplaced;
pub mod unstable;
pub mod wal;
pub mod warnings;
mod why;
pub mod zone;
pub use global::NODES_LISTED_MAX;
pub use unplaced::{FilterCount, NoNode};
pub use why::{last_exit, why};

/// The status of an object in one word, and the reason for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary<S> {
    pub state: S,
    /// One line; empty when all is well.
    pub reason: String,
    /// `reason` says why a rollout is paused, has failed or is being rolled back.
    pub is_rollout_cause: bool,
}

/// The answer of `ctl why`: current status, cause, next step, and details.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Explanation {
    pub now: String,
    pub cause: String,
    pub next: Next,
    /// Last log lines, counts of nodes per filter.
    pub detail: Vec<String>,
}

impl Explanation {
    fn new(now: String, cause: impl Into<String>, next: impl Into<Next>) -> Explanation {
        Explanation { now, cause: cause.into(), next: next.into(), detail: Vec::new() }
    }
}

/// What happens next and when, or what to do.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum Next {
    /// The object does not exist.
    #[default]
    Unknown,
    /// It is in its desired state, so a lesser matter may take this line.
    Nothing,
    Step(String),
}

impl<T: Into<String>> From<T> for Next {
    fn from(text: T) -> Next {
        Next::Step(text.into())
    }
}

impl std::fmt::Display for Next {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Next::Unknown => "",
            Next::Nothing => "nothing; it is in the desired state",
            Next::Step(text) => text,
        })
    }
}

impl<S> Summary<S> {
    fn new(state: S, reason: impl Into<String>) -> Summary<S> {
        Summary { state, reason: reason.into(), is_rollout_cause: false }
    }
}

/// The hint for giving up on a lost node.
fn removal_hint(host: &str) -> String {
    format!("if the node does not come back, run `{}`", command!("ctl node remove {}", host))
}

/// A task's status and reason.
pub fn task(state: &State, task: &Task) -> Summary<TaskState> {
    let status = &task.status;
    if lost::is_lost(state, task) {
        return Summary::new(TaskState::Lost, lost::reason(state, task));
    }
    if status.has_lost_process() {
        return Summary::new(TaskState::Stopping, status.message.clone());
    }
    if status.cause() == Cause::StillRegistered {
        return Summary::new(TaskState::Stopping, status.message.clone());
    }
    if task.desired == Desired::Stop {
        return Summary::new(TaskState::Stopping, format!("{} is stopping the task", state.node_name(task.node)));
    }
    match status.phase {
        Phase::Pending => Summary::new(TaskState::Pending, pending_reason(state, task)),
        Phase::Preparing => Summary::new(TaskState::Preparing, preparing_reason(status)),
        Phase::Prepared => Summary::new(
            TaskState::Prepared,
            "the image has been pulled; the new task starts once the old task has stopped",
        ),
        Phase::Starting if task.lease_ms.is_some() => Summary::new(
            TaskState::Starting,
            "the task starts once the servers confirm that no earlier task of this replica is still running \
             (`on_lost: fence`)",
        ),
        Phase::Starting => Summary::new(TaskState::Starting, "the container's process is starting"),
        Phase::Running if status.is_ready() => Summary::new(TaskState::Ready, warning(state, task).unwrap_or_default()),
        Phase::Running => running(status),
        Phase::Exited if task.is_complete() => Summary::new(TaskState::Complete, ""),
        Phase::Exited | Phase::Failed if status.retry_at.is_some() => {
            Summary::new(TaskState::BackingOff, describe_failure(status))
        }
        Phase::Exited | Phase::Failed => Summary::new(TaskState::Failed, describe_failure(status)),
        Phase::Stopped => Summary::new(TaskState::Stopping, "stopped; waiting to be removed"),
    }
}

/// What to say beside a task that looks well, about its node or its data.
fn warning(state: &State, task: &Task) -> Option<String> {
    let node = state.node(task.node).filter(|node| node.is_up())?;
    let of_task = || ports::closed(node, task).or_else(|| misplaced(state, node, task));
    lost::warning(node).or_else(|| data::warning(state, task)).or_else(of_task)
}

/// A task stays where it is when the labels of its node change.
fn misplaced(state: &State, node: &Node, task: &Task) -> Option<String> {
    let service = state.service(&task.service).filter(|s| s.spec_hash == task.spec_hash && !s.is_one_off())?;
    let refusal = placement::filter::check_eligible(&service.spec, node)
        .err()
        .or_else(|| affinity::broken(state, service, task.node).map(placement::Refusal::Affinity))?;
    Some(format!(
        "the task still runs on {}, but that node no longer meets its placement rules: {refusal}",
        node.info.hostname
    ))
}

fn pending_reason(state: &State, task: &Task) -> String {
    if let Some(name) = data::blocking_orphan(state, task) {
        let node = state.node_name(task.node);
        return format!(
            "container {name} belongs to no task and might write to this task's data; to let the task replace that \
             container, run `{}` on {node}",
            command!("docker stop {}", name)
        );
    }
    match state.node(task.node).map(|n| n.conditions.engine_problem.as_str()) {
        Some("") | None => "the node has not started the task yet".to_owned(),
        Some(problem) => format!("the node's Docker Engine cannot be used: {problem}"),
    }
}

fn preparing_reason(status: &TaskStatus) -> String {
    if status.message.is_empty() { "image and container are being prepared".to_owned() } else { status.message.clone() }
}

fn running(status: &TaskStatus) -> Summary<TaskState> {
    match status.health {
        Health::None | Health::Healthy => Summary::new(TaskState::Ready, ""),
        Health::Starting if status.cause() == Cause::PostStart => {
            Summary::new(TaskState::Starting, status.message.clone())
        }
        Health::Starting if status.message.is_empty() => {
            Summary::new(TaskState::Starting, "no health check has succeeded yet")
        }
        Health::Starting => {
            let output = if let Cause::CheckFailed(output) = status.cause() { output } else { &status.message };
            Summary::new(TaskState::Starting, format!("no health check has succeeded yet: {output}"))
        }
        Health::Unhealthy => Summary::new(TaskState::Unhealthy, status.unhealthy_words()),
    }
}

/// Describes a task's exit, or its failure to start.
pub fn describe_failure(status: &TaskStatus) -> String {
    match status.phase {
        Phase::Exited => describe_exit(status),
        _ => status.message.clone(),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// Ready tasks of any spec.
    pub ready: u32,
    /// Tasks with the current spec, in any state.
    pub current: u32,
    /// Slots in which a task with the current spec is ready or complete.
    pub current_satisfied: u32,
    pub complete: u32,
    /// Slots with a ready or complete task. During an update, one slot may have two.
    pub served_slots: u32,
}

/// Counts a service's tasks, excluding those that are stopping or lost.
pub fn counts(state: &State, service: &Service) -> Counts {
    let mut counts = Counts::default();
    let [mut served, mut satisfied] = <[std::collections::BTreeSet<Slot>; 2]>::default();
    let set = SlotSet::of(state, service);
    for task in state.tasks_of(&service.key) {
        if state.is_task_lost(task) && !lost::stays_complete(state, task) || !task.is_wanted() {
            continue;
        }
        let is_current = task.spec_hash == service.spec_hash && (!set.is_global() || set.includes_task(task));
        counts.ready += u32::from(task.status.is_ready());
        counts.complete += u32::from(task.is_complete());
        if task.status.is_ready() || task.is_complete() {
            counts.served_slots += u32::from(served.insert(task.slot));
        }
        counts.current += u32::from(is_current);
        counts.current_satisfied += u32::from(is_current && task.is_satisfied() && satisfied.insert(task.slot));
    }
    counts
}

/// A service's status and reason.
pub fn service(state: &State, service: &Service) -> Summary<ServiceState> {
    let summary = by_tasks(state, service);
    match causes::present_incident(state, service).filter(|_| summary.state == ServiceState::Running) {
        Some(incident) => {
            let outdated = failed_requests::outdated(state, service, &incident.latest);
            Summary::new(ServiceState::Degraded, outdated.unwrap_or_else(|| incident.latest.to_string()))
        }
        None => summary,
    }
}

/// Whether the service would be `running` if its requests did not fail.
pub fn only_requests_fail(state: &State, service: &Service) -> bool {
    causes::present_incident(state, service).is_some() && by_tasks(state, service).state == ServiceState::Running
}

fn by_tasks(state: &State, service: &Service) -> Summary<ServiceState> {
    if service.removing {
        return Summary::new(ServiceState::Deleting, removing_reason(state, service));
    }
    if service.is_stopped() {
        return stopped::summarize(state, service);
    }
    if service.spec.job.is_some() && state.tasks_of(&service.key).next().is_none() {
        return Summary::new(ServiceState::Running, "");
    }
    let counts = counts(state, service);
    let set = SlotSet::of(state, service);
    let wanted = set.count();
    if let Some(problem) = port_problem(state, &service.key) {
        return Summary::new(ServiceState::Degraded, problem.problem.clone());
    }
    if service.is_asleep() {
        return scaling::sleeping(state, service);
    }
    if !set.has_any() {
        return Summary::new(ServiceState::Failed, global::nowhere(state, service));
    }
    let surplus = state.tasks_of(&service.key).any(|t| !t.is_wanted());
    let is_under_way = service.rollout.as_ref().is_some_and(|r| !r.is_done());
    if counts.current_satisfied >= wanted && !has_outdated(state, service) && !surplus && !is_under_way {
        let all_complete = wanted > 0 && counts.complete >= wanted;
        let mut tasks = state.tasks_of(&service.key).filter(|task| !lost::is_lost(state, task));
        let warning = match all_complete {
            true => orchestrator_engine::copies::replaced_data::of(state, service).map(|replaced| replaced.notice()),
            false => tasks.find_map(|task| warning(state, task)).or_else(|| scaling::limit(service)),
        };
        let warning = warning.unwrap_or_default();
        return Summary::new(if all_complete { ServiceState::Complete } else { ServiceState::Running }, warning);
    }
    let reason = worst(state, service, &set);
    let is_failed = reason.as_ref().is_some_and(|r| r.0);
    let text = reason.map(|r| r.1).unwrap_or_default();
    if let Some(summary) = rollout::summarize(state, service, &text) {
        return summary;
    }
    if has_outdated(state, service) {
        let text = if text.is_empty() { "the old tasks are being replaced".to_owned() } else { text };
        return Summary::new(ServiceState::Updating, text);
    }
    if counts.current == 0 && service.unmet_dependencies().next().is_some() {
        return Summary::new(ServiceState::Waiting, describe_unmet_dependencies(state, service));
    }
    if counts.current_satisfied >= wanted {
        // A lost node may never confirm that the task of an earlier release is gone.
        let is_rest_lost = state.tasks_of(&service.key).all(|task| task.is_wanted() || lost::is_lost(state, task));
        let is_complete = wanted > 0 && counts.complete >= wanted && is_rest_lost;
        return Summary::new(if is_complete { ServiceState::Complete } else { ServiceState::Running }, "");
    }
    match (is_failed, counts.ready) {
        (true, 0) => Summary::new(ServiceState::Failed, text),
        (true, _) => Summary::new(ServiceState::Degraded, text),
        (false, _) => Summary::new(ServiceState::Starting, text),
    }
}

fn has_outdated(state: &State, service: &Service) -> bool {
    state.tasks_of(&service.key).any(|t| t.is_wanted() && t.spec_hash != service.spec_hash)
}

fn removing_reason(state: &State, service: &Service) -> String {
    if service.is_standing_in() {
        let names = orchestrator_engine::words::first_few(service.successors.iter().map(|name| format!("`{name}`")), 3);
        return format!("serves until its successors can take over: {names}");
    }
    let dependant = state
        .services_of(&service.key.project)
        .find(|s| s.removing && s.spec.depends_on.contains_key(&service.key.service));
    match dependant {
        Some(d) if state.tasks_of(&d.key).next().is_some() => format!("waits until `{}` has stopped", d.key.service),
        _ => match state.tasks_of(&service.key).find_map(|t| state.node(t.node).filter(|n| !n.is_up())) {
            Some(node) => {
                format!(
                    "{WAITS_FOR_NODE} {0}, which is lost; {1}",
                    node.info.hostname,
                    removal_hint(&node.info.hostname)
                )
            }
            None => "the service's tasks are stopping".to_owned(),
        },
    }
}

/// Describes the service's worst slot, and returns whether that slot is failing.
fn worst(state: &State, service: &Service, set: &SlotSet) -> Option<(bool, String)> {
    let mut unplaceable = Unplaceable::of(state, service, set);
    let mut worst: Option<(bool, String)> = None;
    for slot in set.iter() {
        let current = state
            .tasks_of(&service.key)
            .filter(|t| t.slot == slot && t.is_wanted() && t.spec_hash == service.spec_hash && set.includes_task(t))
            .last();
        let (is_failed, reason) = match current {
            Some(t) if t.is_satisfied() && state.is_node_up(t.node) || lost::stays_complete(state, t) => continue,
            Some(t) => {
                let summary = task(state, t);
                // A task that was never ready counts as starting, even if its health check fails.
                let is_sick =
                    summary.state == TaskState::Unhealthy && (t.was_ready || t.status.cause() == Cause::PostStart);
                (
                    is_sick || matches!(summary.state, TaskState::Failed | TaskState::BackingOff | TaskState::Lost),
                    summary.reason,
                )
            }
            None => match unplaceable.why(slot) {
                Some(why) => (true, why),
                None => (false, no_task_reason(state, service, slot)),
            },
        };
        let line = format!("{}.{slot}: {reason}", service.key.service);
        if worst.as_ref().is_none_or(|w| is_failed && !w.0) {
            worst = Some((is_failed, line));
        }
    }
    worst
}

/// Why a schedulable slot has no task with the current spec.
fn no_task_reason(state: &State, service: &Service, slot: Slot) -> String {
    if service.unmet_dependencies().next().is_some() {
        return describe_unmet_dependencies(state, service);
    }
    let others: Vec<_> = state.tasks_of(&service.key).filter(|t| t.slot == slot).collect();
    if let Some(last) = others.last().filter(|_| others.iter().all(|t| lost::is_lost(state, t))) {
        lost::reason(state, last)
    } else if let Some(old) = others.iter().find(|t| t.is_wanted() && t.setback.is_some() && !t.is_satisfied()) {
        format!("the old task is not serving: {}", task(state, old).reason)
    } else if others.iter().any(|t| t.is_wanted()) {
        "the old task keeps serving until this replica is updated".to_owned()
    } else if others.is_empty() {
        brief_wait(state, service).unwrap_or_else(|| "the task was just requested".to_owned())
    } else {
        "the previous task is stopping".to_owned()
    }
}

/// What an empty slot waits for, if that will end by itself.
fn brief_wait(state: &State, service: &Service) -> Option<String> {
    let free = FreeCapacity::of(state);
    let beside = || {
        Some(format!(
            "the task is scheduled once `{}` has been assigned to a node",
            AffinityRules::own(state, service).awaited(state, &free)?
        ))
    };
    let victims = || {
        let found = preemption::find(state, &free, preemption::Claim::of(service), None)?;
        Some(format!("the task waits for other tasks to stop on {}", state.node_name(found.node)))
    };
    DataRules::of(state, service).brief_wait(state).or_else(beside).or_else(victims)
}

/// How many slots of a service have no task because no node can hold one now.
pub fn unplaced(state: &State, service: &Service) -> u32 {
    if !service.is_active() {
        return 0;
    }
    let set = SlotSet::of(state, service);
    if !set.has_any() {
        return 1;
    }
    let filled: BTreeSet<Slot> = state.tasks_of(&service.key).filter(|t| t.is_wanted()).map(|t| t.slot).collect();
    let mut unplaceable = Unplaceable::of(state, service, &set);
    let cannot = set.iter().filter(|slot| !filled.contains(slot) && unplaceable.why(*slot).is_some()).count();
    u32::try_from(cannot).unwrap_or(u32::MAX)
}

/// Finds why a service's empty slots are unschedulable. The answer for slots not tied to a node is cached.
struct Unplaceable<'a> {
    state: &'a State,
    service: &'a Service,
    set: &'a SlotSet,
    free_capacity: FreeCapacity,
    anywhere: Option<Option<String>>,
    waits_briefly: Option<bool>,
}

// === impl Unplaceable ===

impl<'a> Unplaceable<'a> {
    fn of(state: &'a State, service: &'a Service, set: &'a SlotSet) -> Unplaceable<'a> {
        Unplaceable { state, service, set, free_capacity: FreeCapacity::of(state), anywhere: None, waits_briefly: None }
    }

    /// Why this empty slot is unschedulable; `None` if a node fits, or if it waits for something else.
    fn why(&mut self, slot: Slot) -> Option<String> {
        let Unplaceable { state, service, set, free_capacity, anywhere, waits_briefly } = self;
        // A node reports no features until its Docker has answered, so it is too early to tell.
        let is_silent =
            |n: &Node| n.is_up() && n.info.engine_version.is_empty() && n.conditions.engine_problem.is_empty();
        if service.unmet_dependencies().next().is_some() || state.nodes().any(|n| is_silent(n)) {
            return None;
        }
        if *waits_briefly.get_or_insert_with(|| brief_wait(state, service).is_some()) {
            return None;
        }
        let ask = |required_node| {
            placement::place_slot(state, free_capacity, service, required_node).err().map(|why| why.to_string())
        };
        match set.node_of(slot).or_else(|| state.volume_node(service, slot)) {
            Some(required_node) => ask(Some(required_node)),
            None => anywhere.get_or_insert_with(|| ask(None)).clone(),
        }
    }
}

/// What holds a service back: `waits for db to be healthy`.
pub fn describe_unmet_dependencies(state: &State, service: &Service) -> String {
    let mut waits: Vec<String> = Vec::new();
    for (name, dependency) in service.unmet_dependencies() {
        let condition = dependency.condition;
        let key = ServiceKey { project: service.key.project.clone(), service: name.clone() };
        let is = state.service(&key).map_or("absent", |target| self::service(state, target).state.as_str());
        waits.push(format!("waits for `{name}` to be {condition} (it is {is})"));
    }
    waits.join("; ")
}

/// The published ports of a node, without those on an address that another node has, or has not reported on yet.
pub fn forwards_of<'a>(state: &'a State, node: &'a Node) -> impl Iterator<Item = &'a ForwardStatus> {
    let lacks_address = |status: &ForwardStatus| lacks_address(&status.problem);
    let all_lack_it = move |wanted: &ForwardStatus| {
        let agrees = |f: &ForwardStatus| f.service == wanted.service && f.port == wanted.port && lacks_address(f);
        state.nodes().filter(|other| other.is_up()).all(|other| other.conditions.forwards.iter().any(agrees))
    };
    node.conditions.forwards.iter().filter(move |status| !lacks_address(status) || all_lack_it(status))
}

/// A published port that the node could not bind, if there is one.
fn port_problem_of<'a>(state: &'a State, node: &'a Node) -> Option<&'a ForwardStatus> {
    forwards_of(state, node).find(|f| !f.problem.is_empty())
}

/// A published port of the service that some node could not bind, if any.
pub fn port_problem<'a>(state: &'a State, key: &ServiceKey) -> Option<&'a ForwardStatus> {
    let up = state.nodes().filter(|n| n.is_up());
    up.flat_map(|node| forwards_of(state, node)).find(|f| f.service == *key && !f.problem.is_empty())
}
