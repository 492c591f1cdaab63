//! `ctl ps`, `ctl why`, the metrics' counts and the alerts agree with each other, and with what the nodes have reported.
//! Once a node has reported that a process is gone, no other node is told to send it connections.

use orchestrator::engine::State;
use orchestrator::engine::model::{Service, Task};
use orchestrator::explain;
use orchestrator::explain::alerts::{Conditions, Moment, conditions};
use proto::states::{AlertKind, ServiceState, TaskState};

use super::Promise;
use super::global::wanted;
use crate::sim::World;
use crate::sim::event::Fact;

/// Explaining everything is slow, and a wrong answer lasts for many revisions.
const EVERY_REVISIONS: u64 = 8;

#[derive(Debug)]
pub(super) struct Truthful;

impl Promise for Truthful {
    fn name(&self) -> &'static str {
        "truthful"
    }

    fn hold(&mut self, world: &World, fact: &Fact) -> Result<(), String> {
        match fact {
            Fact::Committed { after, .. } if after.revision().0 % EVERY_REVISIONS == 0 => agree(after),
            Fact::Rested { agent, .. } => no_dead_task_is_ready(world, *agent),
            _ => Ok(()),
        }
    }
}

/// What an agent reports while its engine is away.
fn no_dead_task_is_ready(world: &World, agent: usize) -> Result<(), String> {
    let (host, body) = (&world.hosts[agent], &world.agents[agent]);
    let assigned = body.accepted.iter().filter(|_| host.away_until > world.now).flat_map(|set| set.tasks.values());
    for task in assigned.filter(|task| task.desired == proto::assignment::Desired::Run) {
        if body.memory.task(task.task).is_some_and(|t| t.status.is_ready())
            && host.running_of(task.task).next().is_none()
        {
            return Err(format!("agent {agent} calls {} ready, whose process is gone", task.task));
        }
    }
    Ok(())
}

fn agree(state: &State) -> Result<(), String> {
    let alerts = conditions(state, &Moment { now: state.clock(), wall: state.wall(), ..Moment::default() });
    for node in state.nodes().filter(|node| !node.draining) {
        let is_usable = node.is_up() && node.conditions.engine_problem.is_empty();
        if alerts.contains_key(&format!("host/{}", node.info.hostname)) == is_usable {
            return Err(format!(
                "{} is usable: {is_usable}, but the alerts are {:?}",
                node.info.hostname,
                alerts.keys()
            ));
        }
    }
    let mut active = state.services().filter(|service| service.is_active() && !service.is_one_off());
    active.try_for_each(|service| of_service(state, service, &alerts).map_err(|lie| format!("{}: {lie}", service.key)))
}

fn of_service(state: &State, service: &Service, alerts: &Conditions) -> Result<(), String> {
    let tasks = || state.tasks_of(&service.key).filter(|task| task.is_wanted());
    let shown = |word: TaskState| tasks().filter(|task| explain::task(state, task).state == word).count() as u32;
    let (counts, slots) = (explain::counts(state, service), wanted(state, service));
    if counts.ready != shown(TaskState::Ready) {
        return Err(format!("{} tasks count as ready, and ps shows {}", counts.ready, shown(TaskState::Ready)));
    }
    let (summary, name) = (explain::service(state, service), service.key.to_string());
    let why = explain::why(state, &service.key, None, state.wall()).unwrap_or_default();
    let names_it = |line: &String| line.starts_with(&format!("{name} "));
    let own = alerts.values().find(|found| found.alert.subject == name);
    let is_told = own.is_some() || alerts.values().any(|found| found.alert.affected.values().flatten().any(names_it));
    let is_short = ((counts.ready + counts.complete) as usize) < slots.len();
    let says_short =
        own.is_some_and(|own| matches!(own.alert.kind, AlertKind::NoReadyTask | AlertKind::ReplicasMissing));
    let looks_well = matches!(summary.state, ServiceState::Running | ServiceState::Complete);
    if is_short && (!is_told || looks_well || why.next == explain::Next::Nothing) || says_short && looks_well {
        return Err(format!("{counts:?} of {}, {summary:?}, alert: {is_told}, {why:?}", slots.len()));
    }
    // With one slot and no update under way, the cause can only be what has happened to its task.
    let is_idle = service.rollout.as_ref().is_none_or(|rollout| !rollout.is_running());
    let is_lost = |task: &&std::sync::Arc<Task>| state.is_task_lost(task) && task.spec_hash == service.spec_hash;
    if let [task] = Vec::from_iter(tasks())[..]
        && is_lost(&task)
        && !task.is_complete()
        && is_idle
        && slots.keys().eq([&task.slot])
        && !service.is_global()
        && !why.cause.contains(&state.node_name(task.node))
    {
        return Err(format!("its task on {} is lost, and why says: {}", state.node_name(task.node), why.cause));
    }
    Ok(())
}
