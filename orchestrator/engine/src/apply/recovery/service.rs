//! Rebuilds a service from what its nodes know, so that reconciling it starts and stops nothing.
//!
//! Nodes do not know placement, reservations, update settings, dependencies or service labels. These stay as the backup
//! has them, and `doubts` notes whether they have changed since. A service that it lacks is held to the nodes that it
//! is on, until its Compose file is applied again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proto_model::assignment::Assignment;
use proto_model::endpoint::{OPEN_NETWORK, ServiceEndpoints};
use proto_model::id::{NodeId, ServiceKey};
use proto_model::limits::REPLICAS_MAX;
use proto_model::route::Route;
use proto_model::spec::{
    Connectivity, Constraint, Failover, NetworkAttachment, OnLost, PortMode, PortSpec, ServiceMode, ServiceSpec,
};

use crate::model::{FoundTask, Lifecycle, Origin, Rollout, RolloutState, Scaling, Service, Task};
use crate::networking::networks;
use crate::networking::routes::Obstacles;
use crate::placement::slot_set::slot_of;
use crate::state::State;
use proto_model::compat::versions::{LINEAGE, ROUTE_CLASHES};

pub(super) fn blank(state: &State, assigned: &Assignment) -> Service {
    let spec = ServiceSpec {
        container: assigned.container.clone(),
        replicas: 1,
        restart: assigned.restart,
        health: assigned.health.clone(),
        ports: assigned.host_ports.clone(),
        failover: Failover {
            on_lost: Some(if assigned.fenced { OnLost::Fence } else { OnLost::Wait }),
            lost_after_ms: None,
        },

        connectivity: Some(Connectivity::default()),
        ..ServiceSpec::default()
    };
    Service {
        key: assigned.service.clone(),
        uid: state.uid(),
        spec: Arc::new(spec),
        volumes: assigned.volumes.clone(),
        generation: assigned.generation,
        spec_hash: assigned.spec_hash.clone(),
        gates: BTreeMap::new(),
        rollout: None,
        removing: false,
        lifecycle: Lifecycle::Started,
        created_at: state.wall,
        modified: state.revision,
        address: None,
        names_since: None,
        scaling: None,
        successors: Default::default(),
        maintenance: String::new(),
        last_stop: None,
    }
}

/// Adapts a service to the tasks that State has now. `before` is State without them.
pub(super) fn follow_tasks(state: &mut State, before: &State, key: &ServiceKey, found: &[Arc<FoundTask>]) {
    let Some(mut service) = state.service(key).filter(|s| !s.is_one_off()).map(|s| (**s).clone()) else { return };
    let (tasks, earlier, known) = (wanted(state, key), wanted(before, key), before.service(key));
    // What was changed after the cluster resumed is newer than anything that a late node knows.
    let is_settled = known.is_some_and(|known| is_settled(before, known));
    if !is_settled && !tasks.iter().map(|task| task.id).eq(earlier.iter().map(|task| task.id)) {
        let proven = without_canary(&service, &tasks);
        take_container(state, &mut service, &proven);
        take_count(&mut service, &tasks, &earlier);
    }
    if let Some(newest) = found.last().filter(|_| known.is_none() || state.is_paused() && !is_settled) {
        take_settings(state, &mut service, newest);
    }
    if known.is_none() {
        hold_in_place(state, &mut service, &tasks);
        service.lifecycle = if tasks.is_empty() { Lifecycle::Stopped } else { Lifecycle::Started };
    }
    keep_mixed_versions(state, &mut service, &tasks);
    if known.is_none_or(|known| **known != service) {
        service.modified = state.revision;
        resolve_clashes(state, &mut service);
        state.services.insert(key.clone(), Arc::new(service));
    }
}

fn is_settled(state: &State, service: &Service) -> bool {
    let Some(after) = state.recovery().and_then(|recovery| recovery.settled_after()) else { return false };
    // An adoption or the end of an update also changes a service, but only what somebody has decided overrules a node.
    let is_decided = state.project(&service.key.project).is_some_and(|project| {
        project.modified > after && project.releases.last().is_some_and(|release| release.origin != Origin::Adopted)
    });
    service.modified > after && (state.version < LINEAGE || is_decided || !service.is_active())
}

fn wanted<'a>(state: &'a State, key: &'a ServiceKey) -> Vec<&'a Task> {
    state.tasks_of(key).filter(|task| task.is_wanted()).map(|task| &**task).collect()
}

/// Leaves out the version of a canary that the backup does not know, so that adoption aborts it instead of promoting it.
fn without_canary<'a>(service: &Service, tasks: &[&'a Task]) -> Vec<&'a Task> {
    let first_slot = || tasks.iter().filter(|task| task.slot.0 == 1 && task.is_satisfied()).map(|task| &task.spec_hash);
    let is_tried =
        |new: &&String| service.spec.canary.is_some() && **new != service.spec_hash && first_slot().next() != Some(new);
    let tried = first_slot().next_back().filter(is_tried);
    tasks.iter().filter(|task| Some(&task.spec_hash) != tried).copied().collect()
}

/// If the newest task is of another version, the service becomes that of the newest one that works.
fn take_container(state: &State, service: &mut Service, tasks: &[&Task]) {
    // Servers that went back may have made tasks of an old version before a witness came, and those have higher ids.
    let has_gone_back = state.recovery().is_some_and(|recovery| recovery.has_witnesses());
    let age = |task: &Task| (has_gone_back.then_some(task.generation), task.id);
    let is_other = tasks.iter().max_by_key(|task| age(task)).is_some_and(|task| task.spec_hash != service.spec_hash);
    let Some(task) = tasks.iter().max_by_key(|task| (task.is_satisfied(), age(task))).filter(|_| is_other) else {
        return;
    };
    let spec = Arc::make_mut(&mut service.spec);
    (spec.container, spec.health) = (task.container.clone(), task.health.clone());
    take_ports(spec, PortMode::Host, &task.host_ports);
    if task.lease_ms.is_some() != spec.failover.lease_ms().is_some() {
        spec.failover = Failover { on_lost: task.lease_ms.map(|_| OnLost::Fence), lost_after_ms: None };
    }
    (service.volumes, service.spec_hash) = (task.volumes.clone(), task.spec_hash.clone());
    (service.generation, service.rollout) = (task.generation, None);
}

fn take_count(service: &mut Service, tasks: &[&Task], earlier: &[&Task]) {
    let highest = |tasks: &[&Task]| tasks.iter().map(|task| task.slot.0.min(REPLICAS_MAX)).max();
    let Some(slots) = highest(tasks) else {
        service.lifecycle = Lifecycle::Stopped;
        return;
    };
    service.lifecycle = Lifecycle::Started;
    service.maintenance.clear();
    service.removing &= tasks.iter().all(|task| earlier.iter().any(|known| known.id == task.id));
    if service.spec.scale.is_some() {
        service.scaling = Some(Arc::new(Scaling { replicas: slots, ..Scaling::default() }));
    } else if !service.is_global() && (slots > service.spec.replicas || Some(slots) < highest(earlier)) {
        Arc::make_mut(&mut service.spec).replicas = slots;
    }
}

fn take_ports(spec: &mut ServiceSpec, mode: PortMode, ports: &[PortSpec]) {
    if !spec.ports.iter().filter(|port| port.mode == mode).eq(ports) {
        spec.ports.retain(|port| port.mode != mode);
        spec.ports.extend_from_slice(ports);
    }
}

/// The settings that change without a new container.
fn take_settings(state: &State, service: &mut Service, found: &FoundTask) {
    let spec = Arc::make_mut(&mut service.spec);
    (spec.restart, spec.expose) = (found.assignment.restart, found.assignment.expose.clone());
    take_ports(spec, PortMode::Ingress, &found.ingress);
    take_routes(state, &mut spec.routes, &found.routes);
    let Some(discovery) = &found.discovery else { return };
    spec.links.clone_from(&discovery.links);
    spec.discovery = discovery.network.discovery.as_ref().map(|known| known.apis.clone()).unwrap_or_default();
    service.address = discovery.network.address;
    let is_new = service.uid == state.uid();
    let differs = is_new || networks::of(state, service) != discovery.network.aliases;
    if differs && service.spec.container.isolation.is_on_bridge() {
        take_networks(service, discovery);
    }
}

/// An older route may lack a login that was added since. Nodes do not know of routes that are not served.
pub(super) fn take_routes(state: &State, routes: &mut Vec<Route>, served: &[Route]) {
    routes.retain(|route| served.is_empty() && Obstacles::of(state).to(route).is_some());
    routes.extend_from_slice(served);
}

fn take_networks(service: &mut Service, ServiceEndpoints { network, .. }: &ServiceEndpoints) {
    let (prefix, spec) = (format!("{}_", service.key.project), Arc::make_mut(&mut service.spec));
    let mut connectivity = Connectivity { endpoint_mode: network.mode, networks: BTreeMap::new() };
    spec.aliases.clear();
    for (name, aliases) in network.aliases.iter().filter(|(name, _)| *name != OPEN_NETWORK) {
        let key = name.strip_prefix(&prefix).filter(|key| !network.aliases.contains_key(*key)).unwrap_or(name);
        let attachment =
            NetworkAttachment { name: Some(name.clone()), internal: network.internal, ..Default::default() };
        connectivity.networks.insert(key.to_owned(), attachment);
        spec.aliases.insert(key.to_owned(), aliases.clone());
    }
    spec.networks = connectivity.networks.keys().cloned().collect();
    spec.connectivity = network.names().all(|name| name != OPEN_NETWORK).then_some(connectivity);
}

/// Stands in for the constraints that are not known: another node may lack the service's host paths.
fn hold_in_place(state: &State, service: &mut Service, tasks: &[&Task]) {
    let spec = Arc::make_mut(&mut service.spec);
    let task_nodes: BTreeSet<NodeId> = tasks.iter().map(|task| task.node).collect();
    let constraint =
        |node: &NodeId, equal| Constraint { attribute: "node.id".to_owned(), equal, value: node.to_string() };
    spec.placement.constraints = match task_nodes.len() {
        0 | 1 => task_nodes.iter().map(|node| constraint(node, true)).collect(),
        _ => state.nodes.keys().filter(|node| !task_nodes.contains(node)).map(|node| constraint(node, false)).collect(),
    };
    // A global service has a slot for each node. As a replicated one it would get tasks for the gaps.
    let is_by_node = tasks.iter().all(|task| state.node(task.node).is_some_and(|node| slot_of(node) == task.slot));
    if is_by_node
        && (1..spec.replicas as usize).contains(&task_nodes.len())
        && crate::adoption::missing(state).is_empty()
    {
        spec.mode = ServiceMode::Global;
    }
}

/// Tasks of several versions need a rollout. It is paused, unless the others are only on nodes that are lost.
fn keep_mixed_versions(state: &State, service: &mut Service, tasks: &[&Task]) {
    let mut others =
        tasks.iter().filter(|task| task.spec_hash != service.spec_hash || task.is_prepared_only()).peekable();
    if others.peek().is_none() || service.rollout.as_ref().is_some_and(|rollout| !rollout.is_done()) {
        return;
    }
    let runs =
        others.any(|task| task.status.is_ready() && state.recovery().is_some_and(|r| r.reported.contains(&task.node)));
    let cause = "after the cluster was restored, its nodes ran several versions of this service".to_owned();
    service.rollout = Some(Rollout {
        from: None,
        to: service.generation,
        release: state.project(&service.key.project).map_or(1, |project| project.release),
        began: state.clock,
        began_at: state.wall,
        since: state.revision,
        state: if runs { RolloutState::Paused { cause } } else { RolloutState::Running },
        back: None,
        failed: BTreeMap::new(),
        unplaced: BTreeMap::new(),
        ended_at: None,
        canary: None,
        outages: Vec::new(),
        resumed_at: None,
    });
}

/// An address or a published port may have passed from one service to another. The nodes know better than a backup, but
/// not better than a cluster that has resumed.
fn resolve_clashes(state: &mut State, service: &mut Service) {
    let is_gone = state.version >= ROUTE_CLASHES && wanted(state, &service.key).is_empty();
    for (key, mut other) in state.services.clone() {
        if key == service.key || !clashes(service, &other) {
            continue;
        }
        if state.is_paused() && !is_gone {
            give_way(Arc::make_mut(&mut other), service);
            state.services.insert(key, other);
        } else {
            give_way(service, &other);
        }
    }
}

fn clashes(one: &Service, other: &Service) -> bool {
    one.address.is_some() && one.address == other.address || one.spec.ports.iter().any(|port| publishes(other, port))
}

fn give_way(loser: &mut Service, winner: &Service) {
    loser.address = loser.address.filter(|address| Some(*address) != winner.address);
    Arc::make_mut(&mut loser.spec).ports.retain(|port| !publishes(winner, port));
}

fn publishes(service: &Service, port: &PortSpec) -> bool {
    let socket = |port: &PortSpec| (port.mode, port.host_ip, port.published, port.protocol);
    port.mode == PortMode::Ingress
        && port.published != 0
        && service.spec.ports.iter().any(|own| socket(own) == socket(port))
}
