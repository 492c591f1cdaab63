//! The agent's work inside running containers' network namespaces: setting them up, and watching draining ones for
//! clients. Entering a namespace needs privileges that the data plane does not have.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use agent_dataplane::network::changes::NetworkChanges;
use agent_dataplane::network::connections::{Connections, has_clients};
use agent_dataplane::network::namespace::{self, NamespaceSetup};
use agent_dataplane::network::plan::Interface;
use agent_dataplane::protocol::DataplaneStatus;
use agent_dataplane::publish::publish;
use proto::assignment::{Assignment, AssignmentSet, Desired};
use proto::endpoint::EndpointTable;
use proto::id::TaskId;
use proto::ranges::Ranges;
use tokio::sync::watch;

use crate::view::View;

/// Docker can give a running container another veth, and the host can gain IPv6, without any event of Docker's.
const RECHECK_EVERY: Duration = Duration::from_secs(2);
const CLIENTS_EVERY: Duration = Duration::from_millis(200);

type Accepted = watch::Receiver<Option<Arc<AssignmentSet>>>;
type Configured = BTreeMap<Ipv4Addr, (NamespaceSetup, Interface)>;

/// Sets up each container once it runs, and publishes how all are plugged in. Never returns.
pub async fn set_up(
    mut accepted: Accepted,
    mut views: watch::Receiver<View>,
    tables: watch::Receiver<Arc<EndpointTable>>,
    status: watch::Receiver<Option<DataplaneStatus>>,
    interfaces: watch::Sender<Option<BTreeMap<Ipv4Addr, Interface>>>,
) {
    let (mut done, mut changes) = (Configured::new(), NetworkChanges::default());
    let routing = || (status.borrow().as_ref().and_then(|status| status.tunnelled), tables.borrow().ranges);
    loop {
        let (set, view) = (accepted.borrow_and_update().clone(), views.borrow_and_update().clone());
        let ((tunnelled, ranges), mut is_complete) = (routing(), true);
        if let (Some(set), Some(pids), Some(bridge)) = (set, view.pids, view.bridge) {
            let running = set.tasks.values().filter(|task| pids.contains_key(&task.task));
            let wanted = Vec::from_iter(running.filter_map(Assignment::own_address));
            let work =
                tokio::task::spawn_blocking(move || set_up_missing(done, &set, &pids, &bridge, tunnelled, ranges));
            done = work.await.unwrap_or_default();
            is_complete = wanted.iter().all(|address| done.contains_key(address));
            publish(&interfaces, Some(done.iter().map(|(at, (_, interface))| (*at, interface.clone())).collect()));
        }
        let until_outdated = async {
            tokio::time::sleep(RECHECK_EVERY).await;
            while !changes.take() && is_complete && routing() == (tunnelled, ranges) {
                tokio::time::sleep(RECHECK_EVERY).await;
            }
        };
        tokio::select! {
            Ok(()) = accepted.changed() => {}
            Ok(()) = views.changed() => {}
            () = until_outdated => {}
        }
    }
}

fn set_up_missing(
    mut done: Configured,
    set: &AssignmentSet,
    pids: &BTreeMap<TaskId, i64>,
    bridge: &str,
    tunnelled: Option<(Ranges, u32)>,
    ranges: Option<Ranges>,
) -> Configured {
    let (ports, has_ipv6) = (namespace::host_interfaces(), namespace::host_has_ipv6());
    let configure = |task: &Assignment| {
        let (pid, address) = (*pids.get(&task.task)?, task.own_address()?);
        let disables = |(key, value): (&String, &String)| key.ends_with(".disable_ipv6") && value != "0";
        let wants_ipv6 = has_ipv6 && !task.container.kernel.sysctls.iter().any(disables);
        let published = set.forwards.iter().filter(|forward| wants_ipv6 && forward.service == task.service);
        let ipv6_ports = published.map(|forward| forward.port.target).collect();
        let isolation = &task.container.isolation;
        let can_route = isolation.privileged || ["ALL", "NET_ADMIN"].iter().any(|c| isolation.cap_add.contains(*c));
        let (gateway, local) = (set.network.gateway, ranges.filter(|_| can_route));
        let setup = NamespaceSetup { pid, address, gateway, ipv6_ports, tunnelled, local };
        let interface = match done.remove(&address) {
            Some((before, interface)) if before == setup && ports.contains(&interface.port) => Ok(interface),
            _ => namespace::set_up(&setup, bridge),
        };
        // Not found: the container has just ended.
        if let Some(error) = interface.as_ref().err().filter(|error| error.kind() != std::io::ErrorKind::NotFound) {
            tracing::warn!(%error, service = %task.service, "cannot set up a container's network; trying again");
        }
        Some((address, (setup, interface.ok()?)))
    };
    set.tasks.values().filter_map(configure).collect()
}

/// Keeps `connections` up to date while any task drains.
pub async fn watch_clients(mut accepted: Accepted, views: watch::Receiver<View>, connections: Connections) {
    loop {
        let set = accepted.borrow_and_update().clone();
        let drains = |task: &&Assignment| task.desired == Desired::Stop && task.drain_max_ms > task.drain_ms;
        let draining: Vec<&Assignment> = set.iter().flat_map(|set| set.tasks.values()).filter(drains).collect();
        let mut connected = BTreeSet::new();
        for task in &draining {
            let pid = views.borrow().pids.as_ref().and_then(|pids| pids.get(&task.task).copied());
            if let Some(pid) = pid
                && has_clients(pid).await
            {
                connected.extend(&task.addresses);
            }
        }
        connections.replace(connected);
        tokio::select! {
            Ok(()) = accepted.changed() => {}
            () = tokio::time::sleep(CLIENTS_EVERY), if !draining.is_empty() => {}
            else => return,
        }
    }
}
