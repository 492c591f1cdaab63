//! Runs the DNS server on the bridge's address, and moves it if that address changes. Driven by the data plane.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use proto::assignment::NodeNetwork;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::dns;
use crate::dns::host_resolvers::HostResolvers;
use crate::dns::lookups::Lookups;
use crate::dns::server::{DnsConfig, DnsServer};
use crate::dns::upstream::{OwnServers, Resolvers};
use crate::dns::zone::Zone;
use crate::network::plan::{LocalTask, NetworkPlan};
use crate::sockets::Sockets;

/// Time for queries under way after a handover. Open TCP connections would otherwise get stale answers for ever.
const FINISH_WITHIN: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct Resolver {
    zone: watch::Receiver<Arc<Zone>>,
    own_servers: watch::Sender<Arc<OwnServers>>,
    lookups: Arc<Lookups>,
    sockets: Sockets,
    bound: Option<(NodeNetwork, DropGuard)>,
    servers: TaskTracker,
    stop: CancellationToken,
}

impl Resolver {
    pub fn new(
        zone: watch::Receiver<Arc<Zone>>,
        lookups: Arc<Lookups>,
        sockets: Sockets,
        stop: CancellationToken,
    ) -> Resolver {
        Resolver {
            zone,
            own_servers: watch::Sender::default(),
            lookups,
            sockets,
            bound: None,
            servers: TaskTracker::new(),
            stop,
        }
    }

    /// Binds the plan's gateway address once the bridge exists.
    pub fn follow(&mut self, plan: &NetworkPlan) -> Result<(), String> {
        self.own_servers.send_replace(Arc::new(own_servers(plan)));
        let network = plan.network;
        if plan.bridge.is_none() || self.bound.as_ref().is_some_and(|(bound, _)| *bound == network) {
            return Ok(());
        }
        let config = DnsConfig {
            address: SocketAddr::new(network.gateway.into(), dns::PORT),
            resolvers: Resolvers::Host(Box::new(HostResolvers::new(vec![network.gateway.into()]))),
            clients: vec![network.cidr()],
            own_servers: self.own_servers.subscribe(),
            lookups: Arc::clone(&self.lookups),
            sockets: self.sockets.clone(),
        };
        let server = DnsServer::bind(config, self.zone.clone());
        let server = server.map_err(|error| format!("DNS is down on this node: {error}"))?;
        let ends = self.stop.child_token();
        self.servers.spawn(server.run(ends.clone()));
        self.bound = Some((network, ends.drop_guard()));
        Ok(())
    }

    /// Waits for the server to end, after a stop or a handover.
    pub async fn close(self) {
        self.servers.close();
        // Dropping `bound` ends whatever is left.
        let _ = tokio::time::timeout(FINISH_WITHIN, self.servers.wait()).await;
    }
}

fn own_servers(plan: &NetworkPlan) -> OwnServers {
    let servers = |task: &LocalTask| {
        // As under Docker, `dns: [127.0.0.1]` means a server in the container itself.
        let meant = |ip: &IpAddr| if *ip == Ipv4Addr::LOCALHOST { task.address.into() } else { *ip };
        task.resolvers.iter().map(|ip| SocketAddr::new(meant(ip), dns::PORT)).collect()
    };
    plan.tasks.values().filter(|t| !t.resolvers.is_empty()).map(|task| (task.address.into(), servers(task))).collect()
}
