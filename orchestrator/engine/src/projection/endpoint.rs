//! Projection: what discovery may answer.

use proto_model::assignment::Desired;
use proto_model::endpoint::{Endpoint, EndpointState, EndpointTable, NamedPort, ServiceEndpoints, ServiceNetwork};
use proto_model::id::{NodeId, ServiceKey};
use proto_model::ranges::only_v4;
use proto_model::spec::EndpointMode;
use proto_model::task_state::Phase;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use super::overlay::overlay_nodes;
use super::{discovery, exports, gateway};
use crate::model::{Service, Task};
use crate::networking::networks;
use crate::state::State;

/// Failures in a row after which clients of a service address are refused, instead of waiting for the next start.
const CRASH_LOOP_FAILURES: u32 = 3;

/// Every service with its endpoints; a service without any is in it too, because its name exists.
pub fn endpoints(state: &State) -> EndpointTable {
    EndpointProjection::new(state).table
}

/// The endpoint table, kept up to date at the cost of what changes.
#[derive(Debug, Clone)]
pub struct EndpointProjection {
    table: EndpointTable,
    state: State,
    internal: BTreeSet<String>,
}

impl EndpointProjection {
    pub fn new(state: &State) -> EndpointProjection {
        let internal = networks::internal(state);
        let table = EndpointTable {
            epoch: state.epoch(),
            revision: state.revision(),
            services: state.services().map(|service| (service.key.clone(), entry(state, service, &internal))).collect(),
            nodes: overlay_nodes(state).into(),
            gateway: Arc::new(gateway::table(state)),
            exports: Arc::new(exports::for_nodes(state)),
            egress: Arc::new(state.egress_policy()),
            ranges: state.ranges().and_then(|r| r.nets()),
        };
        EndpointProjection { table, state: state.clone(), internal }
    }

    /// Its revision is that of its last change.
    pub fn table(&self) -> &EndpointTable {
        &self.table
    }

    /// Moves on to a later State. Returns whether the table has changed.
    pub fn advance(&mut self, state: &State) -> bool {
        let before = std::mem::replace(&mut self.state, state.clone());
        let mut concerned = self.concerned(&before, state);
        let declared = |service: Option<&Arc<Service>>| service.map(|s| networks::internal_of(s)).unwrap_or_default();
        if State::services_changed(&before, state).any(|[old, new]| declared(old) != declared(new)) {
            // Any project may use such a network as an external one.
            self.internal = networks::internal(state);
            concerned.extend(self.table.services.keys().cloned());
        }
        let table = &mut self.table;
        let mut changed = replace(&mut table.epoch, state.epoch());
        // A witness takes a table only if it is newer than the one that it has from a lost history.
        let held =
            |state: &State| state.recovery().filter(|it| it.has_witnesses()).map(|it| (it.resumed, it.reported.len()));
        changed |= held(&before) != held(state);
        changed |= replace(&mut table.ranges, state.ranges().and_then(|r| r.nets()));
        let has_same_egress = (before.version(), before.network_settings())
            == (state.version(), state.network_settings())
            && before.previews.ptr_eq(&state.previews)
            && before.preview_policies.ptr_eq(&state.preview_policies);
        if !has_same_egress {
            changed |= replace(&mut table.egress, Arc::new(state.egress_policy()));
        }
        if before.exports != state.exports {
            changed |= replace(&mut table.exports, Arc::new(exports::for_nodes(state)));
        }
        if changed_nodes(&before, state).next().is_some() || !before.servers().eq(state.servers()) {
            changed |= replace(&mut table.nodes, overlay_nodes(state).into());
        }
        // Any service may be the one that a forward-auth URL names.
        let respecified = State::services_changed(&before, state)
            .any(|[old, new]| old.map(|s| (&s.spec, s.removing)) != new.map(|s| (&s.spec, s.removing)));
        let names_services = || table.gateway.routes.iter().any(|served| served.route.forward_auths().next().is_some());
        if gateway::may_differ(&before, state) || (respecified && names_services()) {
            changed |= replace(&mut table.gateway, Arc::new(gateway::table(state)));
        }
        for key in concerned {
            let now = state.service(&key).map(|service| Arc::new(entry(state, service, &self.internal)));
            if table.services.get(&key) != now.as_ref() {
                changed = true;
                match now {
                    Some(now) => table.services.insert(key, now),
                    None => table.services.remove(&key),
                };
            }
        }
        if changed {
            table.revision = state.revision();
        }
        changed
    }

    /// The services whose entries may differ.
    fn concerned(&self, before: &State, after: &State) -> BTreeSet<ServiceKey> {
        let registering = State::nodes_changed(before, after).filter_map(|[old, new]| {
            (old?.conditions.registrations != new?.conditions.registrations).then_some(new?.info.id)
        });
        let on_nodes = changed_nodes(before, after).chain(registering).flat_map(|node| after.tasks_on(node));
        let tasks = State::tasks_changed(before, after).flatten().flatten().chain(on_nodes);
        let services = State::services_changed(before, after).flatten().flatten();
        let direct: BTreeSet<&ServiceKey> = tasks.map(|t| &t.service).chain(services.map(|s| &s.key)).collect();
        // With a `network_mode`, addresses and networks are those of other services of the project.
        let borrows = |service: &&Arc<Service>| {
            !service.spec.container.isolation.is_on_bridge()
                || self.table.services.get(&service.key).is_some_and(|known| known.network.borrowed)
        };
        let projects: BTreeSet<_> = direct.iter().map(|key| &key.project).collect();
        let borrowers = projects.into_iter().flat_map(|project| after.services_of(project)).filter(borrows);
        borrowers.map(|service| &service.key).chain(direct.iter().copied()).cloned().collect()
    }
}

/// The nodes that differ in what the table shows. A node's record also changes with each task that it gets.
fn changed_nodes<'a>(before: &'a State, after: &'a State) -> impl Iterator<Item = NodeId> {
    State::nodes_changed(before, after).filter_map(|versions| {
        let [old, new] = versions.map(|node| {
            node.map(|node| (&node.info, node.is_up(), node.is_shutting_down(), node.draining, node.network))
        });
        old.or(new).filter(|_| old != new).map(|(info, ..)| info.id)
    })
}

/// Returns whether the value is another.
fn replace<T: PartialEq>(place: &mut T, value: T) -> bool {
    std::mem::replace(place, value) != *place
}

fn entry(state: &State, service: &Service, internal: &BTreeSet<String>) -> ServiceEndpoints {
    let serves = |t: &Task| t.desired == Desired::Run && t.status.is_ready() && is_on_live_node(state, t);
    let serving = || state.tasks_of(&service.key).filter(|t| serves(t));
    let is_served = serving().next().is_some();
    let stays_served = serving().any(|t| !state.is_node_shutting_down(t.node));
    ServiceEndpoints {
        ports: named_ports(service),
        endpoints: state.tasks_of(&service.key).filter_map(|t| endpoint(state, t, is_served, stays_served)).collect(),
        aliases: networks::aliases(service),
        links: service.spec.links.clone(),
        network: network(state, service, internal),
    }
}

fn network(state: &State, service: &Service, internal: &BTreeSet<String>) -> ServiceNetwork {
    let isolation = &service.spec.container.isolation;
    let will_run =
        |t: &Task| !t.is_complete() && !service.gave_up(t) && t.status.failures_in_a_row < CRASH_LOOP_FAILURES;
    let connectivity = service.spec.connectivity.as_ref().filter(|_| !isolation.host_network);
    let lost =
        state.tasks_of(&service.key).filter(|t| !is_on_live_node(state, t) && t.container.isolation.is_on_bridge());
    let fixed = state.outside_addresses(&service.spec);
    let wanted = || state.tasks_of(&service.key).filter(|task| task.is_wanted());
    let wakes = service.is_active() && service.spec.can_sleep() && wanted().next().is_none();
    ServiceNetwork {
        address: service.address,
        mode: connectivity.map_or(EndpointMode::Dnsrr, |connectivity| connectivity.endpoint_mode),
        aliases: networks::of(state, service),
        names_since: networks::name_dates(state, service),
        internal: networks::is_internal(state, service, internal),
        borrowed: state.tasks_of(&service.key).any(|task| task.container.isolation.borrows_network()),
        fixed_addresses: fixed
            .map(|(key, on, address)| (on.name_in_cluster(&service.key.project, key), address))
            .collect(),
        on_lost_nodes: lost.flat_map(|task| only_v4(&task.addresses)).collect(),
        expects_endpoint: wakes || wanted().any(|task| will_run(task)),
        load: crate::load::policy(state, service).map(Arc::new),
        discovery: discovery::of_service(service).map(Arc::new),
        maintenance: service.maintenance.clone(),
    }
}

/// Where a task listens: with a `network_mode`, at its node's gateway or at another task's address.
fn addresses(state: &State, task: &Task) -> Option<Vec<IpAddr>> {
    let isolation = &task.container.isolation;
    if isolation.host_network {
        return Some(vec![state.node(task.node)?.network.gateway.into()]);
    }
    let Some(service) = isolation.network_of.clone() else { return Some(task.addresses.clone()) };
    let key = ServiceKey { project: task.service.project.clone(), service };
    // While both are replaced, the old task is still in the namespace of the old owner.
    let owners = state.tasks_of(&key).filter(|owner| owner.node == task.node);
    owners.max_by_key(|owner| (owner.id < task.id, owner.id)).map(|owner| owner.addresses.clone())
}

fn is_on_live_node(state: &State, task: &Task) -> bool {
    state.node(task.node).is_some_and(|n| n.is_up())
}

/// `is_served`: a task of its service that is to go on is ready. `stays_served`: and its host is not shutting down.
fn endpoint(state: &State, task: &Task, is_served: bool, stays_served: bool) -> Option<Endpoint> {
    let is_on_live_node = is_on_live_node(state, task);
    // What is only prepared has nobody at its address, under no name.
    // Without a network nobody can reach its address.
    let is_reachable = !task.container.isolation.no_network && !task.fenced_off;
    if !is_on_live_node || !is_reachable || task.status.phase == Phase::Stopped || task.desired == Desired::Prepare {
        return None;
    }
    let addresses = addresses(state, task)?;
    let registrations = discovery::registrations_of(state, task);
    let state = match task.desired {
        // Nobody takes over: it answers for as long as it can.
        Desired::Stop if task.drain_ms == 0 && !is_served && task.status.is_ready() => EndpointState::Ready,
        Desired::Stop => EndpointState::Draining,
        // Also a task that cannot move gets no more connections, before Docker stops it.
        Desired::Run if stays_served && state.is_node_shutting_down(task.node) => EndpointState::Draining,
        Desired::Run if task.status.is_ready() => EndpointState::Ready,
        Desired::Run if task.status.phase == Phase::Running && !task.status.has_lost_process() => {
            EndpointState::Running
        }
        Desired::Prepare | Desired::Run => EndpointState::Starting,
    };
    Some(Endpoint {
        task: task.id,
        slot: task.slot,
        node: task.node,
        addresses,
        state,
        incarnation: task.status.incarnation,
        sequence: task.status.sequence,
        registrations,
    })
}

fn named_ports(service: &Service) -> Vec<NamedPort> {
    let published = service.spec.ports.iter().map(|p| NamedPort {
        name: p.name.clone().unwrap_or_else(|| p.target.to_string()),
        port: p.target,
        protocol: p.protocol,
    });
    let exposed =
        service.spec.expose.iter().map(|e| NamedPort { name: e.port.to_string(), port: e.port, protocol: e.protocol });
    let all: BTreeSet<NamedPort> = published.chain(exposed).collect();
    all.into_iter().collect()
}
