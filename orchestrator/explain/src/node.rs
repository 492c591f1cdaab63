//! The answer of `ctl why` for a node: its status, its tasks, and which services cannot be scheduled on it.
//!
//! Pure. Uses the scheduler's own filters, as `unplaced` does. Called by `api`.

use proto_model::command;
use proto_model::id::{NodeId, ProjectName};
use proto_model::limits::LEASE_MS;
use proto_model::revision::Wall;
use proto_model::states::{NodeState, TaskState};
use proto_model::wall_clock::describe_difference;
use std::collections::BTreeMap;

use super::{Explanation, Next, Summary, global, port_problem_of};
use orchestrator_engine::model::node::CLOSED_GRACE_MS;
use orchestrator_engine::model::{Brake, EventKind, Node, Reachability, Recovery, Service, Task};
use orchestrator_engine::placement::FreeCapacity;
use orchestrator_engine::placement::filter::{self, Bytes, Cpus};
use orchestrator_engine::placement::moves;
use orchestrator_engine::state::State;
use orchestrator_engine::words::{ago, first_few, span};

/// Maximum detail lines per section.
pub const LINES_MAX: usize = 20;
/// Tasks that one line names.
const NAMED: usize = 4;

/// A node's status and reason.
pub fn summarize(state: &State, node: &Node, wall: Wall) -> Summary<NodeState> {
    let (id, conditions) = (node.info.id, &node.conditions);
    if let Some(cause) = super::lost::went_back(state, id) {
        return Summary::new(if node.is_up() { NodeState::Degraded } else { NodeState::Down }, cause);
    }
    let is_restored = |recovery: &&Recovery| !recovery.has_witnesses();
    if state.recovery().filter(is_restored).is_some_and(|it| it.holds(id) && it.reported.contains(&id)) {
        return Summary::new(
            NodeState::Down,
            "the cluster's state was restored. The node's containers keep running, and the node is waiting for you \
             to run `ctl cluster adopt`",
        );
    }
    if let Reachability::Down { since_wall, .. } = node.reachability {
        let more = match node.brake {
            _ if state.is_node_revoked(id) => {
                "; the node was revoked, so it can only come back if you join it again with a new token".to_owned()
            }
            Brake::On => format!("; {}", super::lost::brake()),
            _ if node.is_shutting_down() => "; its host was shut down".to_owned(),
            _ if node.draining => "; it is drained".to_owned(),
            Brake::Off | Brake::Overridden => String::new(),
        };
        let silence = span(wall.0.saturating_sub(since_wall.0) + LEASE_MS);
        return Summary::new(NodeState::Down, format!("no heartbeat for {silence}{more}"));
    }
    if node.is_shutting_down() {
        return Summary::new(NodeState::Draining, "the host is shutting down");
    }
    if let Some(problem) = [&conditions.engine_problem, &conditions.disk_problem].into_iter().find(|p| !p.is_empty()) {
        return Summary::new(NodeState::Degraded, problem);
    }
    match node.draining.then(|| moves::active_on(state, id).count()) {
        Some(0) if orchestrator_engine::networking::zone::cached_for_ms(state, node, wall) > 0 => {
            Summary::new(NodeState::Draining, "resolvers may still have its address from the cluster's DNS zone")
        }
        Some(0) => Summary::new(NodeState::Drained, ""),
        Some(left) => Summary::new(NodeState::Draining, format!("tasks left: {left}")),
        None if conditions.network_problem.is_empty() => {
            let warnings = [&conditions.certificate_problem, &conditions.disk_warning];
            Summary::new(
                NodeState::Ready,
                warnings.into_iter().find(|text| !text.is_empty()).cloned().unwrap_or_default(),
            )
        }
        None => Summary::new(NodeState::Ready, &conditions.network_problem),
    }
}

/// The answer of `ctl why` for a node.
pub fn why(state: &State, id: NodeId, wall: Wall) -> Option<Explanation> {
    why_with_session(state, id, wall, true)
}

/// `why` for the leader, which knows whether the node's agent has a session.
pub fn why_with_session(state: &State, id: NodeId, wall: Wall, has_session: bool) -> Option<Explanation> {
    let node = state.node(id)?;
    let host = &node.info.hostname;
    let summary = summarize(state, node, wall);
    let mut tasks: Vec<&Task> = state.tasks_on(id).map(|t| &**t).collect();
    tasks.sort_by_key(|t| (&t.service, t.slot, t.id));
    let (replaced, tasks): (Vec<&Task>, Vec<&Task>) =
        tasks.into_iter().partition(|t| super::lost::is_replaced(state, t));
    let now = format!("{host} is {}{}; {}", summary.state, since(state, node, wall), held(&tasks, &replaced));
    let is_ready = summary.state == NodeState::Ready;
    let (cause, next) = match (node.reachability, node.conditions.engine_problem.as_str()) {
        (Reachability::Down { .. }, _) => {
            let hint = super::lost_data::node_hint(state, id);
            let of_lost = || format!("{}; {hint}", next_of_lost(state, host, &tasks));
            (summary.reason, super::lost::until_adopted(state, id).unwrap_or_else(of_lost).into())
        }
        (Reachability::Up, _) if let Some(next) = super::lost::until_adopted(state, id) => {
            (summary.reason, next.into())
        }
        (Reachability::Up, _) if node.is_shutting_down() => {
            (summary.reason, "tasks without data move to other nodes; the others wait until the node is back".into())
        }
        (Reachability::Up, "") if let Some(ms) = state.clocks().differences.get(&id).filter(|_| is_ready) => (
            format!("the node's clock is {} the leader's", describe_difference(*ms)),
            "run `date -u` on both hosts, and synchronise the clock that is wrong".into(),
        ),
        (Reachability::Up, _) if !has_session => (
            "the node's agent is not connected; it may be restarting, or the servers may be refusing it".to_owned(),
            format!(
                "Wherry waits up to {} for the agent before the node counts as down. If it does not come back, run \
                 `sudo wherry doctor --local` on that host",
                span(CLOSED_GRACE_MS)
            )
            .into(),
        ),
        (Reachability::Up, "") if summary.state == NodeState::Degraded => (
            summary.reason,
            "the node gets no new tasks until it has free disk space; tasks that are not serving move to other nodes"
                .into(),
        ),
        (Reachability::Up, "") if node.draining => (
            "an operator drained the node with `ctl node drain`".to_owned(),
            format!("the node gets no tasks until you run `{}`", command!("ctl node activate {}", host)).into(),
        ),
        (Reachability::Up, "") => (
            format!("the node's agent is connected and its Docker Engine is responding; {}", load(state, node)),
            Next::Nothing,
        ),
        (Reachability::Up, problem) if node.conditions.dataplane_failed => (
            problem.to_owned(),
            "the node gets no new tasks until the problem is fixed; run `ctl doctor` to check the host".into(),
        ),
        (Reachability::Up, problem) => (
            format!("the node's Docker Engine cannot be used: {problem}"),
            format!(
                "running containers stay on this node. The others are replaced on other nodes, unless their data \
                 is on this node. To bring Docker back, {}",
                super::lost::start_docker(state, id)
            )
            .into(),
        ),
    };
    let mut detail = running(state, &tasks);
    if !replaced.is_empty() {
        let names = replaced.iter().map(|task| format!("{}.{}", task.service, task.slot));
        detail.push(format!("replaced on other nodes: {}", first_few(names, NAMED)));
    }
    detail.extend(conditions(state, node));
    let warnings = [&node.conditions.certificate_problem, &node.conditions.disk_warning];
    detail.extend(warnings.into_iter().filter(|text| !text.is_empty()).cloned());
    let lacks_space = !(node.conditions.disk_warning.is_empty() && node.conditions.disk_problem.is_empty());
    detail.extend(super::set_aside::space_to_gain(state, id).filter(|_| lacks_space));
    detail.extend(node.conditions.gateway_problem.lines().map(|problem| format!("gateway: {problem}")));
    detail.extend(held_back(state, node));
    detail.extend(cannot_hold(state, node));
    let next = match port_problem_of(state, node) {
        Some(problem) if node.is_up() && next == Next::Nothing => super::ports::keeps_trying(problem.port.published),
        _ => next,
    };
    let (cause, next) = match (super::clones::refused(state, node, wall), super::clones::awaited(node, wall)) {
        (Some((clone, remedy)), _) if next == Next::Nothing => {
            detail.insert(0, cause);
            (clone, remedy.into())
        }
        (Some((clone, remedy)), _) => {
            detail.splice(0..0, [clone, remedy]);
            (cause, next)
        }
        (None, Some(awaited)) => (cause, awaited.into()),
        (None, None) => (cause, next),
    };
    Some(Explanation { now, cause, next, detail })
}

/// One line for each task that has not left a draining or lost node, and has a reason.
fn held_back(state: &State, node: &Node) -> Vec<String> {
    let line = |task: &Task, why: String| format!("{}.{}: {why}", task.service, task.slot);
    let lines = if node.draining {
        let noted = super::drain::forecast(state, node.info.id).into_iter().filter(|f| !f.note.is_empty());
        noted.filter_map(|f| Some(line(state.task(f.task)?, f.note))).collect()
    } else {
        let free = moves::active_on(state, node.info.id).filter(|(s, t)| t.is_wanted() && !state.is_bound(s, t));
        free.filter_map(|(service, task)| Some(line(task, super::lost::held(state, service, task)?))).collect()
    };
    capped(lines, "see `ctl ps`")
}

/// Says when the node joined or last came back; empty if it is down.
fn since(state: &State, node: &Node, wall: Wall) -> String {
    if !node.is_up() {
        return String::new();
    }
    let of_node = state.events().rev().take_while(|e| e.at >= node.registered_at);
    let back = of_node.filter(|e| e.subject == node.info.hostname).find(|e| e.kind == EventKind::NodeUp);
    match back {
        Some(event) => format!(", reconnected {}", ago(event.at, wall)),
        None => format!(", joined {}", ago(node.registered_at, wall)),
    }
}

/// The node's task count as a phrase.
fn held(tasks: &[&Task], replaced: &[&Task]) -> String {
    match tasks.len() {
        0 if !replaced.is_empty() => "all its tasks were replaced".to_owned(),
        0 => "nothing runs on it".to_owned(),
        1 => "it has 1 task".to_owned(),
        count => format!("it has {count} tasks"),
    }
}

/// `1.5 of 4 CPUs and 2.0 GiB of 8.0 GiB of memory are reserved`.
fn load(state: &State, node: &Node) -> String {
    let reserved = FreeCapacity::of(state).reserved(node.info.id);
    let cpus = (Cpus(reserved.cpu_millis), Cpus(node.info.cpu_millis));
    let memory = (Bytes(reserved.memory_bytes), Bytes(node.info.memory_bytes));
    format!("{} of {} CPUs and {} of {} of memory are reserved", cpus.0, cpus.1, memory.0, memory.1)
}

fn is_bound(state: &State, task: &Task) -> bool {
    state.service(&task.service).is_some_and(|service| state.is_bound(service, task))
}

fn next_of_lost(state: &State, host: &str, tasks: &[&Task]) -> String {
    let tasks: Vec<&Task> = tasks.iter().copied().filter(|t| !super::lost::stays_complete(state, t)).collect();
    let is_global = |t: &Task| state.service(&t.service).is_some_and(|s| s.is_global());
    let is_held = |t: &Task| state.service(&t.service).is_some_and(|s| super::lost::held(state, s, t).is_some());
    let waits = tasks.iter().filter(|t| t.is_wanted() && (is_bound(state, t) || is_global(t))).count();
    let because = match tasks.iter().any(|t| t.is_wanted() && is_global(t)) {
        true => "their data is there, or they belong to global services",
        false => "their data is there",
    };
    let moves = tasks.iter().filter(|t| t.is_wanted()).count() - waits;
    match (moves, waits) {
        (0, 0) => format!("no tasks are waiting for this node; {host} is used again once its agent reconnects"),
        (_, 0) if tasks.iter().any(|t| is_held(t)) => {
            "the node's tasks are replaced on other nodes, but some only after a delay (`ctl ps` shows why)".to_owned()
        }
        (_, 0) => "the node's tasks are replaced as soon as another node can run them".to_owned(),
        (0, _) => format!("the node's tasks wait until {host} is back, because {because}"),
        (_, 1) => "the node's tasks are replaced on other nodes, except for one task that can run only on this node"
            .to_owned(),
        _ => format!(
            "the node's tasks are replaced on other nodes, except for {waits} tasks. Those wait because {because}"
        ),
    }
}

/// One line per task with a problem, then a summary of the other tasks by project.
fn running(state: &State, tasks: &[&Task]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut well: BTreeMap<(&ProjectName, &str), Vec<String>> = BTreeMap::new();
    for task in tasks {
        let summary = super::task(state, task);
        let is_well = matches!(summary.state, TaskState::Ready | TaskState::Complete | TaskState::Lost);
        match is_well || summary.reason.is_empty() {
            true => well
                .entry((&task.service.project, summary.state.as_str()))
                .or_default()
                .push(format!("{}.{}", task.service.service, task.slot)),
            false => lines.push(format!("{}.{} is {}: {}", task.service, task.slot, summary.state, summary.reason)),
        }
    }
    let lines = capped(lines, "see `ctl ps`");
    lines
        .into_iter()
        .chain(well.into_iter().map(|((project, state), names)| of_project(project, state, &names)))
        .collect()
}

/// `5 of shop are ready: cart.1, front.1, product.1, and 2 more`.
fn of_project(project: &ProjectName, state: &str, names: &[String]) -> String {
    let are = if names.len() == 1 { "is" } else { "are" };
    let more = names.len().saturating_sub(NAMED);
    let named = names.iter().take(NAMED).cloned().collect::<Vec<_>>().join(", ");
    let more = if more > 0 { format!(", and {more} more") } else { String::new() };
    format!("{} of {project} {are} {state}: {named}{more}", names.len())
}

fn capped(mut lines: Vec<String>, what: &str) -> Vec<String> {
    if lines.len() > LINES_MAX {
        let more = lines.len() - LINES_MAX;
        lines.truncate(LINES_MAX);
        lines.push(format!("and {more} more, {what}"));
    }
    lines
}

fn conditions(state: &State, node: &Node) -> Vec<String> {
    let mut lines: Vec<String> =
        Some(node.conditions.network_problem.clone()).filter(|p| !p.is_empty()).into_iter().collect();
    for forward in super::forwards_of(state, node).filter(|f| !f.problem.is_empty()) {
        lines.push(format!(
            "port {} of {} is not published: {}",
            forward.port.published, forward.service, forward.problem
        ));
    }
    for orphan in &node.conditions.strangers {
        let runs = if orphan.running { "runs" } else { "exists" };
        lines.push(format!(
            "container {} of {} {runs} but belongs to no task (an orphaned container)",
            orphan.name, orphan.service
        ));
    }
    capped(lines, "see `ctl describe node`")
}

/// For each service with an unschedulable slot, why this node rejects it.
fn cannot_hold(state: &State, node: &Node) -> Vec<String> {
    let free_capacity = FreeCapacity::of(state);
    let refusal = |service: &Service| {
        let wanted = filter::TaskRequirements::on(state, service, node.info.id);
        filter::check_node(state, &free_capacity, &wanted, node).err()
    };
    let without = state.services().filter(|service| super::unplaced(state, service) > 0);
    let without = without.filter(|s| !s.is_global() || global::lacks_its_task(state, s, node));
    let lines =
        without.filter_map(|s| Some(format!("{} cannot be scheduled on this node: {}", s.key, refusal(s)?))).collect();
    capped(lines, "see `ctl get services`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_names_are_counted_and_few_are_told() {
        let shop = "shop".parse().expect("a name");
        let names: Vec<String> = (1..=6).map(|slot| format!("web.{slot}")).collect();
        assert_eq!(of_project(&shop, "ready", &names[..1]), "1 of shop is ready: web.1");
        let six = "6 of shop are ready: web.1, web.2, web.3, web.4, and 2 more";
        assert_eq!(of_project(&shop, "ready", &names), six);
    }

    #[test]
    fn a_long_list_ends_with_what_was_left_out() {
        let lines = capped((0..23).map(|n| n.to_string()).collect(), "elsewhere");
        assert_eq!((lines.len(), lines[20].as_str()), (21, "and 3 more, elsewhere"));
    }
}
