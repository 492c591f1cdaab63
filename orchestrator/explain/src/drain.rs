//! Forecasts what draining a node does with each of its tasks: where it goes, or why it stays.

use proto_model::id::{NodeId, TaskId};
use std::collections::BTreeSet;

use orchestrator_engine::model::{Service, Task};
use orchestrator_engine::placement::Placer;
use orchestrator_engine::placement::moves::{active_on, obstacle, stops_first};
use orchestrator_engine::placement::preemption::{self, Claim, Evict};
use orchestrator_engine::state::State;

/// What a drain does with a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forecast {
    pub task: TaskId,
    pub to: Option<NodeId>,
    pub stays: bool,
    pub note: String,
}

/// What draining the node would do from now on, whether or not that has begun.
pub fn forecast(state: &State, node: NodeId) -> Vec<Forecast> {
    let (mut placer, mut evicted) = (Placer::new(state, state.clock()), BTreeSet::new());
    let mut tasks: Vec<_> = active_on(state, node).collect();
    tasks.sort_by_key(|(service, task)| (service.is_global(), &task.service, task.slot));
    let mut all: Vec<Forecast> = Vec::new();
    for (service, task) in tasks {
        let fate = match service.is_global() {
            _ if !state.is_node_up(node) => Err(super::task(state, task).reason),
            _ if !task.is_wanted() || service.removing || service.is_stopped() => Ok((None, "is stopping".to_owned())),
            _ if service.is_follower() => {
                Ok((None, "is a follower: it stops, and another node gets a new one".to_owned()))
            }
            _ if service.is_one_off() => Ok((None, "is a one-off task: the drain waits for it to finish".to_owned())),
            true if all.iter().any(|other| other.stays) => {
                Err("the service is global, so this task stops only after all other tasks have left the node"
                    .to_owned())
            }
            true => Ok((None, "global service: stops last".to_owned())),
            false => destination(state, &mut placer, &mut evicted, service, task),
        };
        let stays = fate.is_err();
        let (to, note) = fate.unwrap_or_else(|why| (None, why));
        all.push(Forecast { task: task.id, to, stays, note });
    }
    all
}

fn destination(
    state: &State,
    placer: &mut Placer<'_>,
    evicted: &mut BTreeSet<TaskId>,
    service: &Service,
    task: &Task,
) -> Result<(Option<NodeId>, String), String> {
    let mut others = state.tasks_in(&task.service, task.slot).filter(|t| t.node != task.node);
    if let Some(next) = others.find(|t| t.is_wanted() && state.is_node_up(t.node)) {
        let summary = super::task(state, next);
        let note = format!("its replacement is {}: {}", summary.state, summary.reason);
        return Ok((Some(next.node), note.trim_end_matches(": ").to_owned()));
    }
    if let Some(why) = obstacle(state, service, task) {
        return Err(why);
    }
    if task.spec_hash != service.spec_hash && service.rollout.as_ref().is_some_and(|r| !r.is_running()) {
        return Err("the service's update stopped before it finished; see `ctl rollout status SERVICE`".to_owned());
    }
    if let Some(owner) = &task.container.isolation.network_of {
        return Ok((None, format!("moves with `{owner}`, whose network it uses")));
    }
    let mut notes = Vec::from_iter(stops_first(service).then_some("stops before its replacement starts"));
    let to = match placer.choose(service, Some(task.node)) {
        Ok(to) => to,
        Err(why) => {
            // The drain may not have begun, so the task's own node is not refused yet.
            let mut free = placer.free_capacity().clone();
            free.lose(task.node);
            let claim = Claim { service, evict: Evict::Previews, leaving: evicted };
            let found = preemption::find(state, &free, claim, None).ok_or_else(|| why.to_string())?;
            notes.extend((!found.victims.is_empty()).then_some("a preview gives way to it"));
            evicted.extend(found.victims.iter().map(|victim| victim.id));
            found.node
        }
    };
    placer.take(to, service);
    Ok((Some(to), notes.join("; ")))
}
