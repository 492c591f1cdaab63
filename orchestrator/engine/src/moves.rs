//! Which tasks are to leave a node that is up, which cannot, and the forecast of a drain.
//!
//! A move is a replacement in the same slot on another node; `reconcile/moves` carries it out.

use proto::id::{NodeId, Slot, TaskId};
use proto::spec::{OnLost, UpdateOrder};

use crate::explain;
use crate::model::{Node, Service, Task, Volume};
use crate::placement::{FreeCapacity, Placer, Refusal, filter};
use crate::reason::Reason;
use crate::state::State;

/// Why the task is to be replaced on another node; `None` if it need not be, or cannot.
pub fn cause(state: &State, service: &Service, task: &Task) -> Option<Reason> {
    let node = state.node(task.node)?;
    let reason = if node.draining {
        Reason::NodeDraining { node: task.node }
    } else if !node.conditions.disk_problem.is_empty() && !task.is_satisfied() {
        Reason::DiskFull { node: task.node }
    } else {
        task.move_to.map(|_| Reason::Rebalancing)?
    };
    (service.is_active()
        && is_active(service, task)
        && !service.is_global()
        && obstacle(state, service, task).is_none())
    .then_some(reason)
}

/// Whether the task runs, or will again.
fn is_active(service: &Service, task: &Task) -> bool {
    !task.is_complete() && !service.gave_up(task)
}

/// The data that keep a task on its node. A written `on_lost` says that other nodes have the same host paths and
/// external volumes.
pub fn obstacle(state: &State, service: &Service, task: &Task) -> Option<String> {
    if state.is_bound(service, task) {
        let names: Vec<String> = state.volumes_of(task).map(|volume| format!(" `{}`", volume.key.name)).collect();
        return Some(format!("its volume{} is on this node; see `ctl volume move`", names.join(",")));
    }
    let is_shared = matches!(service.spec.failover.on_lost, Some(OnLost::Replace | OnLost::Fence));
    let written = task.written().filter(|_| !is_shared)?;
    Some(format!("it writes to {written}; if other nodes have that too, write `x-wherry: {{on_lost: replace}}`"))
}

/// Whether two tasks of a slot may not run at once, even on different nodes.
pub fn stops_first(service: &Service) -> bool {
    let spec = &service.spec;
    let shares_data = spec.container.written().is_some() && service.stop_first().is_some();
    spec.failover.lease_ms().is_some() || service.policy().order == Some(UpdateOrder::StopFirst) || shares_data
}

/// The tasks of a node that have not ended for good.
pub fn active_on(state: &State, node: NodeId) -> impl Iterator<Item = (&Service, &Task)> {
    let tasks = state.tasks_on(node).filter_map(|task| Some((&**state.service(&task.service)?, &**task)));
    tasks.filter(|(service, task)| !task.is_wanted() || is_active(service, task))
}

/// Whether a drain has left only tasks of global services. They stop last, as the others may need them.
pub fn is_vacated(state: &State, node: &Node) -> bool {
    node.draining && active_on(state, node.info.id).all(|(service, _)| service.is_global())
}

/// Checks that the services of a locked volume could run on `to`, once all locked volumes have moved there.
pub fn can_follow(state: &State, volume: &Volume, to: NodeId) -> Result<(), String> {
    let (key, capacity) = (&volume.key, FreeCapacity::of(state));
    let node = state.node(to).ok_or("there is no such node")?;
    for service in state.services_of(&key.project).filter(|service| service.volumes.contains_key(&key.name)) {
        let cannot = |why: String| Err(format!("{} could not run on {}: {why}", service.key, node.info.hostname));
        if service.is_global() {
            return cannot("it is global, and has a volume of its own on each node".to_owned());
        }
        if (1..=service.spec.replicas).any(|slot| state.data_home(service, Slot(slot)).is_some()) {
            return cannot("it also has a volume without a name, which cannot be moved".to_owned());
        }
        let mut others = service.volumes.keys().flat_map(|name| state.volumes_named(&key.project, name));
        if let Some(other) =
            others.find(|v| v.key.node == key.node && !v.external && !v.abandoned && v.locked_until.is_none())
        {
            return cannot(format!("it also needs volume `{}`; name both in one command", other.key.name));
        }
        match filter::judge(state, &capacity, &filter::TaskRequirements::on(state, service, to), node) {
            Ok(()) | Err(Refusal::VolumeElsewhere(_)) => {}
            Err(refusal) => return cannot(refusal.to_string()),
        }
    }
    Ok(())
}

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
    let mut placer = Placer::new(state, state.clock());
    let mut tasks: Vec<_> = active_on(state, node).collect();
    tasks.sort_by_key(|(service, task)| (service.is_global(), &task.service, task.slot));
    let mut all: Vec<Forecast> = Vec::new();
    for (service, task) in tasks {
        let fate = match service.is_global() {
            _ if !state.is_node_up(node) => Err(explain::task(state, task).reason),
            _ if !task.is_wanted() || service.removing || service.is_stopped() => Ok((None, "is stopping".to_owned())),
            _ if service.is_one_off() => Ok((None, "runs once: the drain waits for its end".to_owned())),
            true if all.iter().any(|other| other.stays) => Err("global: it stays while other tasks do".to_owned()),
            true => Ok((None, "global: stops last".to_owned())),
            false => destination(state, &mut placer, service, task),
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
    service: &Service,
    task: &Task,
) -> Result<(Option<NodeId>, String), String> {
    let mut others = state.tasks_in(&task.service, task.slot).filter(|t| t.node != task.node);
    if let Some(next) = others.find(|t| t.is_wanted() && state.is_node_up(t.node)) {
        let judged = explain::task(state, next);
        let note = format!("its replacement is {}: {}", judged.state, judged.reason);
        return Ok((Some(next.node), note.trim_end_matches(": ").to_owned()));
    }
    if let Some(why) = obstacle(state, service, task) {
        return Err(why);
    }
    if task.spec_hash != service.spec_hash && service.rollout.as_ref().is_some_and(|r| !r.is_running()) {
        return Err("its update has stopped halfway; see `ctl rollout`".to_owned());
    }
    if let Some(owner) = &task.container.isolation.network_of {
        return Ok((None, format!("follows `{owner}`, whose network it uses")));
    }
    let to = placer.choose(service, Some(task.node)).map_err(|why| why.to_string())?;
    placer.take(to, service);
    Ok((Some(to), if stops_first(service) { "stops before its replacement starts" } else { "" }.to_owned()))
}
