//! Rebuilds the DNS zone when endpoints or local tasks change, and rebinds the server when the bridge changes.
//!
//! Does no name lookups. Spawned by the agent's composition root.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use proto::assignment::{Assignment, AssignmentSet, NodeNetwork};
use proto::endpoint::EndpointTable;
use proto::id::NodeId;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::host_resolvers::HostResolvers;
use super::server::{DnsConfig, DnsServer};
use super::upstream::{OwnServers, Resolvers};
use super::zone::Zone;
use crate::worker::View;

/// Time after which an address that could not be bound is tried again.
const BIND_AGAIN: Duration = Duration::from_secs(1);

/// Rebuilds the zone on each change: the endpoint table, overlaid with this node's view of its own tasks.
pub async fn keep_zone(
    node: NodeId,
    mut table: watch::Receiver<Arc<EndpointTable>>,
    mut view: watch::Receiver<View>,
    zone: watch::Sender<Arc<Zone>>,
) {
    let mut before = None;
    loop {
        let own = view.borrow_and_update().own.clone();
        let latest = Arc::clone(&table.borrow_and_update());
        let changed = before.as_ref().is_none_or(|(t, o)| !Arc::ptr_eq(t, &latest) || *o != own);
        if changed {
            zone.send_replace(Arc::new(Zone::new(&latest, node, &own)));
            before = Some((latest, own));
        }
        let more = tokio::select! {
            changed = table.changed() => changed,
            changed = view.changed() => changed,
        };
        if more.is_err() {
            return;
        }
    }
}

/// Runs the DNS server on the bridge's address once the bridge exists, and rebinds if the address changes.
pub async fn run(
    mut accepted: watch::Receiver<Option<Arc<AssignmentSet>>>,
    mut view: watch::Receiver<View>,
    zone: watch::Receiver<Arc<Zone>>,
    problem: watch::Sender<String>,
    stop: CancellationToken,
) {
    let (own_servers, own_servers_seen) = watch::channel(Arc::new(OwnServers::new()));
    let mut answering: Option<(NodeNetwork, CancellationToken)> = None;
    let mut servers = JoinSet::new();
    let mut before: Option<Arc<AssignmentSet>> = None;
    loop {
        let set = accepted.borrow_and_update().clone();
        // This loop wakes on every task state change; per-task DNS servers change only with the assignment set.
        if set.as_ref().map(Arc::as_ptr) != before.as_ref().map(Arc::as_ptr) {
            own_servers.send_replace(Arc::new(set.as_deref().map(own_servers_of).unwrap_or_default()));
            before.clone_from(&set);
        }
        let network = set.map(|set| set.network);
        let ready = view.borrow_and_update().bridge.is_some();
        let mut again = false;
        if let Some(network) = network.filter(|n| ready && answering.as_ref().is_none_or(|(now, _)| now != n)) {
            if let Some((_, earlier)) = answering.take() {
                earlier.cancel();
            }
            match bind(&network, zone.clone(), own_servers_seen.clone()) {
                Ok(server) => {
                    let ends = stop.child_token();
                    servers.spawn(server.run(ends.clone()));
                    answering = Some((network, ends));
                    problem.send_if_modified(|now| !std::mem::take(now).is_empty());
                }
                Err(why) => {
                    again = true;
                    problem.send_if_modified(|now| std::mem::replace(now, why.clone()) != why);
                }
            }
        }
        tokio::select! {
            changed = accepted.changed() => if changed.is_err() { break },
            changed = view.changed() => if changed.is_err() { break },
            () = tokio::time::sleep(BIND_AGAIN), if again => {}
            () = stop.cancelled() => break,
        }
    }
    stop.cancelled().await;
    while servers.join_next().await.is_some() {}
}

fn bind(
    network: &NodeNetwork,
    zone: watch::Receiver<Arc<Zone>>,
    own_servers: watch::Receiver<Arc<OwnServers>>,
) -> Result<DnsServer, String> {
    let address = SocketAddr::new(network.gateway.into(), super::PORT);
    let clients = proto::ranges::Cidr::containing(network.subnet, network.prefix).map_err(|e| e.to_string())?;
    let resolvers = Resolvers::Host(Box::new(HostResolvers::new(vec![network.gateway.into()])));
    let config = DnsConfig { address, resolvers, clients: vec![clients], own_servers };
    DnsServer::bind(config, zone).map_err(|error| format!("DNS is down on this node: {error}"))
}

/// The custom DNS servers (Compose `dns:`) of the tasks that have any, by task address.
fn own_servers_of(set: &AssignmentSet) -> OwnServers {
    let with_own = set.tasks.values().filter(|a| !a.container.naming.servers.is_empty());
    let of_task = |a: &Assignment| -> Vec<SocketAddr> {
        a.container.naming.servers.iter().map(|server| SocketAddr::new(*server, super::PORT)).collect()
    };
    with_own.flat_map(|a| a.addresses.iter().map(move |address| (*address, of_task(a)))).collect()
}
