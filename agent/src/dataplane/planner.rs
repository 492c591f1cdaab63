//! Works out the data plane's plan from the node's assignments, the endpoint table and what the worker sees.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::network::plan::Certificates;
use agent_dataplane::network::plan::{Interface, LocalTask, NetworkPlan};
use agent_dataplane::publish::publish;
use proto::assignment::{Assignment, AssignmentSet};
use proto::endpoint::EndpointTable;
use proto::id::{NodeId, TaskId};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::shutdown::Shutdown;
use crate::view::View;

/// How long after its start an updated or autoscaled task may refuse connections without its clients noticing.
const WARM_UP: Duration = Duration::from_secs(30);
/// How long connections are held back for a task that is replaced. One that still runs after that ignores its stop
/// signal or takes its time, and serves on until it ends.
const PAUSE: Duration = Duration::from_secs(3);

/// Publishes a new plan whenever one of its sources changes, until they end.
pub async fn run(
    mut accepted: watch::Receiver<Option<Arc<AssignmentSet>>>,
    mut tables: watch::Receiver<Arc<EndpointTable>>,
    mut views: watch::Receiver<View>,
    mut interfaces: watch::Receiver<Option<BTreeMap<Ipv4Addr, Interface>>>,
    mut certificates: watch::Receiver<Certificates>,
    shutdown: Shutdown,
    plans: watch::Sender<Option<Arc<NetworkPlan>>>,
) {
    let (mut updates, mut shutting_down) = (Updates::default(), shutdown.begun.subscribe());
    let mut table = Arc::clone(&tables.borrow());
    // Tasks from before this agent started have had their time.
    updates.warm_at.extend(accepted.borrow().iter().flat_map(|set| set.tasks.keys()).map(|id| (*id, Instant::now())));
    loop {
        let (set, now) = (accepted.borrow_and_update().clone(), Instant::now());
        if let Some(set) = set {
            let view = views.borrow_and_update().clone();
            let newest = Arc::clone(&tables.borrow_and_update());
            if !counts_as_lost(&newest, set.node) {
                table = newest;
            } else if newest.gateway.zone.is_none() && table.gateway.zone.is_some() {
                // A removed node gets no further table.
                Arc::make_mut(&mut Arc::make_mut(&mut table).gateway).zone = None;
            }
            shutdown.set_in_dns(is_in_dns(&table, set.node));
            let (changing, paused) = updates.changing_and_paused(&set, &table, &view, now);
            let plan = NetworkPlan {
                cluster: set.cluster,
                node: set.node,
                network: set.network,
                bridge: view.bridge,
                table: Arc::clone(&table),
                own: view.own,
                forwards: set.forwards.clone(),
                tasks: local_tasks(&set, &table),
                interfaces: interfaces.borrow_and_update().clone(),
                changing,
                paused,
                certificates: certificates.borrow_and_update().clone(),
                shutting_down: *shutting_down.borrow_and_update(),
                egress: Arc::clone(&table.egress),
            };
            publish(&plans, Some(Arc::new(plan)));
        }
        let deadline = updates.warm_at.values().chain(updates.resume_at.values()).filter(|at| **at > now).min();
        tokio::select! {
            Ok(()) = accepted.changed() => {}
            Ok(()) = tables.changed() => {}
            Ok(()) = views.changed() => {}
            Ok(()) = interfaces.changed() => {}
            Ok(()) = certificates.changed() => {}
            Ok(()) = shutting_down.changed() => {}
            () = tokio::time::sleep_until(deadline.copied().unwrap_or(now)), if deadline.is_some() => {}
            else => return,
        }
    }
}

/// A node that was only slow reads such a table just before the one in which it is back. The table does not say which
/// of the node's own tasks are ready, so following it would send clients to tasks that do not listen.
fn counts_as_lost(table: &EndpointTable, node: NodeId) -> bool {
    table.nodes.iter().any(|known| known.id == node && !known.up)
}

/// Whether the delegated zone lists the node, and would list another in its place.
fn is_in_dns(table: &EndpointTable, node: NodeId) -> bool {
    let Some(zone) = &table.gateway.zone else { return false };
    let listed = || table.nodes.iter().filter(|one| one.up && !one.draining && zone.is_entry(one.id));
    listed().any(|one| one.id == node) && listed().any(|one| one.id != node)
}

/// A task's `dns:` may name the fixed address of a service. The node forwards queries from the host, where only the
/// service's own address leads there.
fn resolvers(task: &Assignment, table: &EndpointTable) -> Vec<IpAddr> {
    let own = table.services.get(&task.service).map(|service| &service.network.aliases);
    let is_shared = |network: &String| own.is_some_and(|own| own.contains_key(network));
    let reachable = |server: &IpAddr| {
        let of_project = table.services.iter().filter(|(key, _)| key.project == task.service.project);
        let mut networks = of_project.map(|(_, service)| &service.network);
        let meant = networks.find(|n| n.fixed_addresses.iter().any(|(name, at)| at == server && is_shared(name)));
        meant.and_then(|network| network.address).map_or(*server, IpAddr::V4)
    };
    // The host sends these queries, so the rules for a restricted task do not see them.
    let is_allowed = |server: &&IpAddr| match **server {
        _ if !table.egress.restricted.contains(&task.service.project) || reachable(server) != **server => true,
        IpAddr::V4(at) => {
            at == Ipv4Addr::LOCALHOST || !table.egress.blocks(&table.nodes, at, agent_dataplane::dns::PORT)
        }
        IpAddr::V6(at) => at.segments()[0] >> 13 == 1,
    };
    task.container.naming.servers.iter().filter(is_allowed).map(reachable).collect()
}

fn local_tasks(set: &AssignmentSet, table: &EndpointTable) -> BTreeMap<TaskId, LocalTask> {
    let can_spoof = |task: &&Assignment| {
        let isolation = &task.container.isolation;
        isolation.privileged || ["ALL", "NET_ADMIN", "NET_RAW"].iter().any(|c| isolation.cap_add.contains(*c))
    };
    let spoofers: BTreeSet<Ipv4Addr> = set.tasks.values().filter(can_spoof).filter_map(|t| set.address_of(t)).collect();
    let local = |task: &Assignment| {
        let (address, resolvers) = (task.own_address()?, resolvers(task, table));
        let can_spoof = spoofers.contains(&address);
        Some((task.task, LocalTask { service: task.service.clone(), address, resolvers, can_spoof }))
    };
    set.tasks.values().filter_map(local).collect()
}

/// Timers of the tasks that take part in an update.
#[derive(Debug, Default)]
struct Updates {
    warm_at: BTreeMap<TaskId, Instant>,
    resume_at: BTreeMap<TaskId, Instant>,
}

impl Updates {
    fn changing_and_paused(
        &mut self,
        set: &AssignmentSet,
        table: &EndpointTable,
        view: &View,
        now: Instant,
    ) -> (BTreeSet<Ipv4Addr>, BTreeSet<Ipv4Addr>) {
        self.warm_at.retain(|id, _| set.tasks.contains_key(id));
        self.resume_at.retain(|id, _| set.tasks.contains_key(id));
        let (mut changing, mut paused) = (BTreeSet::new(), BTreeSet::new());
        for (id, task) in &set.tasks {
            if view.pids.as_ref().is_some_and(|running| running.contains_key(id)) {
                self.warm_at.entry(*id).or_insert(now + WARM_UP);
            }
            let is_replaced = set.stops_for_successor(task);
            let is_scaled = table.services.get(&task.service).is_some_and(|service| service.network.load.is_some());
            let has_clients = task.generation > 1 || is_scaled;
            if is_replaced || (has_clients && self.warm_at.get(id).is_none_or(|at| now < *at)) {
                changing.extend(set.address_of(task));
            }
            if is_replaced && now < *self.resume_at.entry(*id).or_insert(now + PAUSE) {
                paused.extend(task.own_address());
            }
        }
        (changing, paused)
    }
}
