//! Decides which tasks are to leave a node that is up, and which cannot.
//!
//! A move is a replacement in the same slot on another node; `reconcile/moves` carries it out.

use proto_model::command;
use proto_model::compat::versions::COMPANIONS;
use proto_model::id::{NodeId, ServiceKey, Slot};
use proto_model::inventory::describe;
use proto_model::revision::Time;
use proto_model::spec::{OnLost, RestartPolicy, UpdateOrder};

use crate::model::{Need, Node, Service, Task, Tie, Volume};
use crate::placement::arrivals::Arrivals;
use crate::placement::data::DataRefusal;
use crate::placement::holders::{self, Reader};
use crate::placement::preemption::{self, Claim, Evict};
use crate::placement::{Refusal, affinity, filter};
use crate::reason::Reason;
use crate::state::State;

pub(crate) const RETRY_AFTER_MS: u64 = 60_000;

/// Why the task is to be replaced on another node; `None` if it need not be, or cannot.
pub fn cause(state: &State, service: &Service, task: &Task) -> Option<Reason> {
    let node = state.node(task.node)?;
    let reason = if node.is_shutting_down() {
        Reason::HostShuttingDown { node: task.node }
    } else if node.draining {
        Reason::NodeDraining { node: task.node }
    } else if !node.conditions.disk_problem.is_empty() && !task.is_satisfied() {
        Reason::DiskFull { node: task.node }
    } else if let Some(rule) = affinity::broken(state, service, task.node) {
        Reason::AffinityBroken { because: rule.to_string() }
    } else {
        task.move_to.map(|_| Reason::Rebalancing)?
    };
    (service.is_active()
        && is_active(service, task)
        && !service.is_global()
        && obstacle(state, service, task).is_none())
    .then_some(reason)
}

/// Whose tasks give way to a move. A drain can wait, but a host that shuts down or has no disk space cannot.
pub fn evicts(cause: &Reason) -> Evict {
    match cause {
        Reason::HostShuttingDown { .. } | Reason::DiskFull { .. } => Evict::LowerPriority,
        _ => Evict::Previews,
    }
}

/// When a replacement that has exited for good makes way for another. Without one, its slot's move would never end.
pub(crate) fn retry_at(service: &Service, replacement: &Task) -> Option<Time> {
    service.gave_up(replacement).then(|| replacement.phase_since.after_ms(RETRY_AFTER_MS))
}

/// Whether the task runs, or will again.
fn is_active(service: &Service, task: &Task) -> bool {
    !task.is_complete() && !service.gave_up(task)
}

/// The data that keep a task on its node. `shared_storage`, and a written `on_lost`, say that other nodes have the same
/// host paths and external volumes.
pub fn obstacle(state: &State, service: &Service, task: &Task) -> Option<String> {
    if state.is_bound(service, task) {
        let volumes = state.tying_volumes(task);
        if let Some(name) = volumes.iter().find(|v| v.is_path() || v.external).map(|volume| &volume.key.name) {
            let hint =
                format!("if that data is on shared storage, such as NFS, set `x-wherry: {{shared_storage: [{name}]}}`");
            return Some(format!("the task needs {} on this node; {hint}", describe(name)));
        }
        if let Some(volume) = volumes.iter().find(|v| v.key.slot().is_some() && !service.mounts(&v.docker_name)) {
            let hint = format!(
                "make it a named volume with `name: {}` in the Compose file, apply, and then use `ctl volume move`",
                volume.docker_name
            );
            return Some(format!("the task's anonymous volume `{}` is on this node; {hint}", volume.key.name));
        }
        let names: Vec<String> = volumes.iter().map(|volume| format!(" `{}`", volume.key.name)).collect();
        return Some(format!("the task's volume{} is on this node; see `ctl volume move`", names.join(",")));
    }
    if let Some(borrower) = immovable_network_user(state, task) {
        let name = &borrower.key.service;
        return Some(format!("`{name}` uses the task's network and has its data on this node; see `ctl volume move`"));
    }
    let is_shared = matches!(service.spec.failover.on_lost, Some(OnLost::Replace | OnLost::Fence));
    let written = task.written().filter(|_| !is_shared && !state.has_inventories())?;
    Some(format!(
        "the task writes to {written}; if that is on shared storage, such as NFS, set `x-wherry: {{on_lost: replace}}`"
    ))
}

/// A service that would lose its network if the task left, because it cannot follow.
fn immovable_network_user<'a>(state: &'a State, owner: &'a Task) -> Option<&'a Service> {
    let key = &owner.service;
    let borrowers = state
        .services_of(&key.project)
        .filter(|s| s.spec.container.isolation.network_of.as_ref() == Some(&key.service));
    borrowers.map(|service| &**service).find(|service| {
        let mut here = state.tasks_of(&service.key).filter(|task| task.node == owner.node && task.is_wanted());
        here.any(|task| is_active(service, task) && state.is_bound(service, task))
    })
}

/// Whether two tasks of a slot may not run at once, even on different nodes.
pub fn stops_first(service: &Service) -> bool {
    let spec = &service.spec;
    // `overlap_writers` speaks only of updates.
    let shares_data = spec.container.written().is_some() && (spec.overlap_writers || service.stop_first().is_some());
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

/// Checks that the services of a volume could run on `to`, once what gives way to them has stopped. When the volume is
/// locked, all their other volumes must be locked too, since they move together. Those of a lost node are restored one
/// by one.
pub fn can_follow(state: &State, volume: &Volume, to: NodeId, reader: Reader) -> Result<(), String> {
    let (key, arrivals) = (&volume.key, Arrivals::before(state, volume, to));
    let capacity = arrivals.free();
    let node = state.node(to).ok_or("there is no such node")?;
    let is_up = state.is_node_up(key.node) && !state.is_engine_down(key.node);
    if volume.is_path() {
        let (title, host) = (key.title(), &node.info.hostname);
        return Err(format!(
            "Wherry does not copy host paths; stop the services that use the path, copy the directory, and run `{}`",
            command!("ctl volume use {} --node {}", title, host)
        ));
    }
    if let Some(other) =
        state.record_on(&key.project, &volume.docker_name, to).filter(|v| state.is_closed_to(&key.project, v))
    {
        return Err(format!(
            "{} has a volume of that name, which belongs to project {}",
            node.info.hostname, other.key.project
        ));
    }
    for service in state.services().filter(|service| !service.removing && service.mounts(&volume.docker_name)) {
        let cannot = |why: String| Err(format!("{} could not run on {}: {why}", service.key, node.info.hostname));
        if service.is_global() {
            let why = "the service is global, and has a separate copy of the data on each node";
            match (volume.is_primary, service.is_stopped()) {
                (true, true) => continue,
                (true, false) => {
                    return cannot(format!(
                        "{why}. To move this copy anyway, run `{}` first",
                        command!("ctl stop {}", service.key)
                    ));
                }
                (false, _) => return cannot(why.to_owned()),
            }
        }
        if let Some((need, there)) = restored_elsewhere(state, service, volume, to).filter(|_| !is_up) {
            return cannot(format!("the service also needs {need}, which is on {}", state.node_name(there)));
        }
        if is_up
            && (1..=service.replicas().max(service.is_asleep().into()))
                .any(|slot| state.volume_node(service, Slot(slot)).is_some())
        {
            return cannot(
                "the service also has an anonymous volume; give that volume a name in the Compose file".to_owned(),
            );
        }
        for need in state.needs(service).iter().filter(|need| is_up && need.tie == Tie::Node) {
            match state.record_on(&service.key.project, &need.name, key.node).filter(|other| other.is_live()) {
                Some(other) if other.is_path() || other.external => {
                    return cannot(format!("the service also needs {need}, which cannot be moved"));
                }
                Some(other) if volume.locked_until.is_some() && other.locked_until.is_none() => {
                    return cannot(format!(
                        "the service also needs {need}; list both volumes in one `ctl volume move` command"
                    ));
                }
                _ => {}
            }
        }
        let wanted = filter::TaskRequirements::on(state, service, to);
        let wanted = if would_owner_follow(state, service, node) { wanted.without_network_owner() } else { wanted };
        match preemption::fit(state, capacity, Claim::of(service), &wanted, node).verdict {
            Ok(())
            | Err(Refusal::Data(DataRefusal::Elsewhere(..) | DataRefusal::Ambiguous(_) | DataRefusal::Apart(_))) => {}
            Err(refusal) => return cannot(holders::describe(state, service, to, capacity, &refusal, reader)),
        }
    }
    Ok(())
}

/// Whether the service uses the network of one that could run on the node, and so would be moved there for it.
fn would_owner_follow(state: &State, service: &Service, node: &Node) -> bool {
    let name = service.spec.container.isolation.network_of.clone().filter(|_| state.version() >= COMPANIONS);
    let owner =
        name.and_then(|name| state.service(&ServiceKey { project: service.key.project.clone(), service: name }));
    let own = state.needs(service);
    let has_other_data = |other: &Service| {
        let is_other = |need: &Need| need.tie == Tie::Node && own.iter().all(|own| own.name != need.name);
        state.volume_node(other, Slot(1)).is_some() || state.needs(other).iter().any(is_other)
    };
    owner.is_some_and(|owner| {
        let borrows = |other: &Service| other.spec.container.isolation.network_of.as_ref() == Some(&owner.key.service);
        let is_held = owner.spec.restart == RestartPolicy::No
            || state.services_of(&owner.key.project).any(|other| borrows(other) && has_other_data(other));
        !is_held
            && state.volume_node(owner, Slot(1)).is_none()
            && crate::placement::fits_now(state, owner, node, None).is_ok()
    })
}

/// Other data of a service whose only copy is on a third node that is up.
fn restored_elsewhere(state: &State, service: &Service, volume: &Volume, to: NodeId) -> Option<(Need, NodeId)> {
    let mut others =
        state.needs(service).into_iter().filter(|need| need.tie == Tie::Node && need.name != volume.docker_name);
    others.find_map(|need| {
        let copies = state.copies(&service.key.project, &need.name);
        let [only] = Vec::from_iter(copies.into_iter().filter(|copy| copy.is_live()))[..] else { return None };
        (only.key.node != to && state.is_node_up(only.key.node)).then_some((need, only.key.node))
    })
}
