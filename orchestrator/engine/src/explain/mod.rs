//! Human-readable status of tasks, services and nodes, and the answers of `ctl why`. For display only.
//!
//! Pure, like the rest of the engine; `api` turns it into answers.

use proto::assignment::Desired;
use proto::cause::{Cause, WAITS_FOR_NODE};
use proto::id::{ServiceKey, Slot};
use proto::node::ForwardStatus;
use proto::spec::DependencyCondition;
use proto::states::{ServiceState, TaskState};
use proto::task_state::{Health, Phase, TaskStatus};
use std::collections::BTreeSet;

use super::model::{Node, Service, Task};
use super::placement::{self, FreeCapacity};
use super::slot_set::SlotSet;
use super::state::State;
use super::words::{exit_words, span};

pub mod drain;
mod global;
mod lost;
pub mod node;
pub mod project;
pub mod reach;
pub mod rollout;
pub mod route;
mod stopped;
mod unplaced;
mod why;
pub use unplaced::{FilterCount, NoNode};
pub use why::why;

/// A one-word status and the reason for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Judgement<S> {
    pub state: S,
    /// One line; empty when all is well.
    pub reason: String,
}

/// The answer of `ctl why`: current status, cause, next step, and details.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Explanation {
    pub now: String,
    pub cause: String,
    /// What happens next, and when.
    pub next: String,
    /// Last log lines, counts of nodes per filter.
    pub detail: Vec<String>,
}

/// The `next` line when everything is in its desired state.
const AS_ASKED: &str = "nothing; it is in the desired state";

fn word<S>(state: S, reason: impl Into<String>) -> Judgement<S> {
    Judgement { state, reason: reason.into() }
}

/// The hint for giving up on a lost node.
fn if_gone(host: &str) -> String {
    format!("if it does not come back: `ctl node remove {host}`")
}

/// A task's status and reason.
pub fn task(state: &State, task: &Task) -> Judgement<TaskState> {
    let status = &task.status;
    if !state.is_node_up(task.node) || task.fenced_off {
        return word(TaskState::Lost, lost::reason(state, task));
    }
    if status.cause() == Cause::StillRegistered {
        return word(TaskState::Stopping, status.message.clone());
    }
    if task.desired == Desired::Stop {
        return word(TaskState::Stopping, format!("{} is stopping it", state.node_name(task.node)));
    }
    match status.phase {
        Phase::Pending => word(TaskState::Pending, pending_reason(state, task)),
        Phase::Preparing => word(TaskState::Preparing, preparing_reason(status)),
        Phase::Prepared => word(TaskState::Prepared, "its image is pulled; it starts once the old task has stopped"),
        Phase::Starting if task.lease_ms.is_some() => {
            word(TaskState::Starting, "it starts once it has its lease: no earlier task of its slot may still run")
        }
        Phase::Starting => word(TaskState::Starting, "its process is being started"),
        Phase::Running if status.is_ready() => {
            word(TaskState::Ready, state.node(task.node).and_then(|n| lost::warning(n)).unwrap_or_default())
        }
        Phase::Running => running(status),
        Phase::Exited if task.is_complete() => word(TaskState::Complete, ""),
        Phase::Exited | Phase::Failed if status.retry_at.is_some() => {
            word(TaskState::BackingOff, failure_words(status))
        }
        Phase::Exited | Phase::Failed => word(TaskState::Failed, failure_words(status)),
        Phase::Stopped => word(TaskState::Stopping, "stopped; waiting to be removed"),
    }
}

fn pending_reason(state: &State, task: &Task) -> String {
    let mut strangers = state.node(task.node).into_iter().flat_map(|node| &node.conditions.strangers);
    if let Some(other) =
        strangers.find(|s| s.running && s.service == task.service && task.container.written().is_some())
    {
        let (name, node) = (&other.name, state.node_name(task.node));
        return format!(
            "container {name}, which is no task, may write to its data; to replace it: `docker stop {name}` on {node}"
        );
    }
    match state.node(task.node).map(|n| n.conditions.engine_problem.as_str()) {
        Some("") | None => "its node has not started it yet".to_owned(),
        Some(problem) => format!("its node's Docker Engine cannot be used: {problem}"),
    }
}

fn preparing_reason(status: &TaskStatus) -> String {
    if status.message.is_empty() { "image and container are being prepared".to_owned() } else { status.message.clone() }
}

fn running(status: &TaskStatus) -> Judgement<TaskState> {
    match status.health {
        Health::None | Health::Healthy => word(TaskState::Ready, ""),
        Health::Starting if status.cause() == Cause::PostStart => word(TaskState::Starting, status.message.clone()),
        Health::Starting if status.message.is_empty() => word(TaskState::Starting, "no health check has succeeded yet"),
        Health::Starting => word(TaskState::Starting, format!("no health check has succeeded yet: {}", status.message)),
        Health::Unhealthy => word(TaskState::Unhealthy, status.unhealthy_words()),
    }
}

/// Describes a task's exit, or its failure to start.
pub fn failure_words(status: &TaskStatus) -> String {
    match status.phase {
        Phase::Exited => exit_words(status),
        _ => status.message.clone(),
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counts {
    /// Ready tasks of any spec.
    pub ready: u32,
    /// Tasks with the current spec, in any state.
    pub current: u32,
    /// Tasks with the current spec that are ready or complete.
    pub current_satisfied: u32,
    pub complete: u32,
}

/// Counts a service's tasks, excluding those that are stopping or on lost nodes.
pub fn counts(state: &State, service: &Service) -> Counts {
    let mut counts = Counts::default();
    let set = SlotSet::of(state, service);
    for task in state.tasks_of(&service.key) {
        let is_heard = state.node(task.node).is_some_and(|n| n.is_up());
        if !is_heard || !task.is_wanted() {
            continue;
        }
        let is_current = task.spec_hash == service.spec_hash && (!set.is_global() || set.is_at_home(task));
        counts.ready += u32::from(task.status.is_ready());
        counts.complete += u32::from(task.is_complete());
        counts.current += u32::from(is_current);
        counts.current_satisfied += u32::from(is_current && task.is_satisfied());
    }
    counts
}

/// A service's status and reason.
pub fn service(state: &State, service: &Service) -> Judgement<ServiceState> {
    if service.removing {
        return word(ServiceState::Deleting, removing_reason(state, service));
    }
    if service.is_stopped() {
        return stopped::judge(state, service);
    }
    let counts = counts(state, service);
    let set = SlotSet::of(state, service);
    let wanted = set.count();
    if let Some(problem) = port_problem(state, &service.key) {
        return word(ServiceState::Degraded, problem.problem.clone());
    }
    if !set.has_any() {
        return word(ServiceState::Failed, global::nowhere(state, service));
    }
    let surplus = state.tasks_of(&service.key).any(|t| !t.is_wanted());
    let is_under_way = service.rollout.as_ref().is_some_and(|r| !r.is_done());
    if counts.current_satisfied >= wanted && !has_outdated(state, service) && !surplus && !is_under_way {
        let all_complete = wanted > 0 && counts.complete >= wanted;
        let nodes = state.tasks_of(&service.key).filter_map(|t| state.node(t.node));
        let warning = nodes.filter(|n| n.is_up() && !all_complete).find_map(|n| lost::warning(n)).unwrap_or_default();
        return word(if all_complete { ServiceState::Complete } else { ServiceState::Running }, warning);
    }
    let reason = worst(state, service, &set);
    let is_failed = reason.as_ref().is_some_and(|r| r.0);
    let text = reason.map(|r| r.1).unwrap_or_default();
    if let Some(judged) = rollout::judge(state, service, &text) {
        return judged;
    }
    if has_outdated(state, service) {
        let text = if text.is_empty() { "its old tasks are handing over".to_owned() } else { text };
        return word(ServiceState::Updating, text);
    }
    if counts.current == 0 && service.unmet_dependencies().next().is_some() {
        return word(ServiceState::Waiting, gate_words(state, service));
    }
    if counts.current_satisfied >= wanted {
        return word(ServiceState::Running, "");
    }
    match (is_failed, counts.ready) {
        (true, 0) => word(ServiceState::Failed, text),
        (true, _) => word(ServiceState::Degraded, text),
        (false, _) => word(ServiceState::Starting, text),
    }
}

fn has_outdated(state: &State, service: &Service) -> bool {
    state.tasks_of(&service.key).any(|t| t.is_wanted() && t.spec_hash != service.spec_hash)
}

fn removing_reason(state: &State, service: &Service) -> String {
    let dependant = state
        .services_of(&service.key.project)
        .find(|s| s.removing && s.spec.depends_on.contains_key(&service.key.service));
    match dependant {
        Some(d) if state.tasks_of(&d.key).next().is_some() => format!("waits until `{}` has stopped", d.key.service),
        _ => match state.tasks_of(&service.key).find_map(|t| state.node(t.node).filter(|n| !n.is_up())) {
            Some(node) => {
                format!("{WAITS_FOR_NODE} {0}, which is lost; {1}", node.info.hostname, if_gone(&node.info.hostname))
            }
            None => "its tasks are stopping".to_owned(),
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
            .filter(|t| t.slot == slot && t.is_wanted() && t.spec_hash == service.spec_hash && set.is_at_home(t))
            .last();
        let (is_failed, reason) = match current {
            Some(t) if t.is_satisfied() && state.node(t.node).is_some_and(|n| n.is_up()) => continue,
            Some(t) => {
                let judged = task(state, t);
                // A task that was never ready counts as starting, even if its health check fails.
                let is_sick =
                    judged.state == TaskState::Unhealthy && (t.was_ready || t.status.cause() == Cause::PostStart);
                (
                    is_sick || matches!(judged.state, TaskState::Failed | TaskState::BackingOff | TaskState::Lost),
                    judged.reason,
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
        return gate_words(state, service);
    }
    let others: Vec<_> = state.tasks_of(&service.key).filter(|t| t.slot == slot).collect();
    if others.iter().any(|t| t.is_wanted()) {
        "the old task serves until this slot is updated".to_owned()
    } else if others.is_empty() {
        "it was just requested".to_owned()
    } else {
        "its predecessor is stopping".to_owned()
    }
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
    ledger: FreeCapacity,
    anywhere: Option<Option<String>>,
}

// === impl Unplaceable ===

impl<'a> Unplaceable<'a> {
    fn of(state: &'a State, service: &'a Service, set: &'a SlotSet) -> Unplaceable<'a> {
        Unplaceable { state, service, set, ledger: FreeCapacity::of(state), anywhere: None }
    }

    /// Why this empty slot is unschedulable; `None` if a node fits, or if it waits for something else.
    fn why(&mut self, slot: Slot) -> Option<String> {
        let Unplaceable { state, service, set, ledger, anywhere } = self;
        // A node reports no features until its Docker has answered, so it is too early to tell.
        let is_silent =
            |n: &Node| n.is_up() && n.info.engine_version.is_empty() && n.conditions.engine_problem.is_empty();
        if service.unmet_dependencies().next().is_some() || state.nodes().any(|n| is_silent(n)) {
            return None;
        }
        let ask = |home| placement::place_slot(state, ledger, service, home).err().map(|why| why.to_string());
        match set.home(slot).or_else(|| state.data_home(service, slot)) {
            Some(home) => ask(Some(home)),
            None => anywhere.get_or_insert_with(|| ask(None)).clone(),
        }
    }
}

/// What holds a service back: `waits for db to be healthy`.
pub fn gate_words(state: &State, service: &Service) -> String {
    let mut waits: Vec<String> = Vec::new();
    for (name, dependency) in service.unmet_dependencies() {
        let condition = match dependency.condition {
            DependencyCondition::Started => "started",
            DependencyCondition::Healthy => "healthy",
            DependencyCondition::Completed => "completed",
        };
        let key = ServiceKey { project: service.key.project.clone(), service: name.clone() };
        let is = state.service(&key).map_or("absent", |target| self::service(state, target).state.as_str());
        waits.push(format!("waits for `{name}` to be {condition} (it is {is})"));
    }
    waits.join("; ")
}

/// A published port that the node could not bind, if there is one.
fn port_problem_of(node: &Node) -> Option<&ForwardStatus> {
    node.conditions.forwards.iter().find(|f| !f.problem.is_empty())
}

/// A published port of the service that some node could not bind, if any.
pub fn port_problem<'a>(state: &'a State, key: &ServiceKey) -> Option<&'a ForwardStatus> {
    let up = state.nodes().filter(|n| n.is_up());
    up.flat_map(|n| n.conditions.forwards.iter()).find(|f| f.service == *key && !f.problem.is_empty())
}
