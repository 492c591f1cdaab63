//! The data plane at work: each plan becomes a zone, which the resolver, the forwarder and the kernel's rules follow.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use tokio::sync::{Mutex, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::discovery::Discovery;
use crate::dns::lookups::Lookups;
use crate::dns::zone::Zone;
use crate::health::{self, HealthUrl};
use crate::ingress::Ingress;
use crate::network::beacon::Beacon;
use crate::network::dial_log::DialLog;
use crate::network::forwarder::{Dialer, Forwarder, ReturnPath};
use crate::network::kernel::{self, Kernel};
use crate::network::plan::NetworkPlan;
use crate::protocol::DataplaneStatus;
use crate::public_dns::{PeerBeacons, PublicDns};
use crate::publish::publish;
use crate::resolver::Resolver;
use crate::sockets::Sockets;

/// How often the kernel is compared with the plan, and an address that could not be bound is tried again.
const CHECK_EVERY: Duration = Duration::from_millis(500);
/// How often the host's routes are searched for overlaps.
const OVERLAPS_EVERY: Duration = Duration::from_secs(10);

/// What the data plane has as a process of its own.
#[derive(Debug)]
pub struct HostParts {
    pub kernel: Kernel,
    pub ingress: Ingress,
    pub dir: PathBuf,
    pub lookups: Arc<Lookups>,
}

/// Serves until `stop`, or after a handover until the last connection has ended. `status` is `None` until the first plan
/// is in effect. Without `host`, only names and ports are served.
pub async fn serve(
    mut plans: watch::Receiver<Option<Arc<NetworkPlan>>>,
    status: watch::Sender<Option<DataplaneStatus>>,
    host: Option<HostParts>,
    sockets: Sockets,
    stop: CancellationToken,
) {
    let (kernel, mut ingress, dir, lookups) = match host {
        Some(HostParts { kernel, ingress, dir, lookups }) => (Some(kernel), Some(ingress), Some(dir), lookups),
        None => Default::default(),
    };
    let (zone, return_path) = (watch::Sender::default(), watch::Sender::default());
    let mut resolver = Resolver::new(zone.subscribe(), Arc::clone(&lookups), sockets.clone(), stop.clone());
    let demand = ingress.as_ref().map(|ingress| Arc::clone(&ingress.demand)).unwrap_or_default();
    let mut dial_log = kernel.as_ref().map(|_| DialLog::default());
    let mut forwarder = Forwarder::new(
        zone.subscribe(),
        Dialer(return_path.subscribe()),
        Arc::clone(&demand),
        sockets.clone(),
        stop.clone(),
    );
    let kernel = kernel.map(|kernel| Arc::new(Mutex::new(kernel)));
    let mut rules = Rules::new(kernel, return_path);
    let (mut health, mut public_dns) = (HealthUrl::new(sockets.clone()), PublicDns::new(sockets.clone()));
    let mut discovery = dir.as_deref().map(Discovery::new);
    let mut current: Option<Arc<NetworkPlan>> = None;
    loop {
        let latest = plans.borrow_and_update().clone();
        if let Some(plan) = latest {
            let before = current.replace(Arc::clone(&plan));
            if before.as_ref().is_some_and(|before| before.node != plan.node) {
                zone.send_replace(Arc::default());
            }
            if before.is_none_or(|before| !Arc::ptr_eq(&before, &plan)) {
                // In place: readers only borrow the zone.
                zone.send_modify(|zone| plan.update_zone(Arc::make_mut(zone)));
                lookups.follow(&plan.tasks.iter().map(|(id, task)| (*id, (&task.service, task.address))).collect());
                publish(&demand.policies, zone.borrow().load_policies().clone());
            }
            let discovery_problem = match &mut discovery {
                Some(discovery) => discovery.follow(&plan, &zone).await.err(),
                None => None,
            };
            // Rules before ports: a successor must not accept clients before it can pass their addresses on.
            let names = Arc::clone(&zone.borrow());
            let mut now = rules.reconcile(&plan, names).await;
            now.registrations = discovery.as_mut().map(Discovery::report).unwrap_or_default();
            now.has_load = !demand.policies.borrow().is_empty();
            dial_log.iter_mut().for_each(|log| log.follow(&plan, &zone.borrow(), &demand));
            if let Err(failure) = resolver.follow(&plan) {
                now.failure = failure;
            }
            now.forwards = forwarder.adjust(&plan.forwards).await;
            // Before the status confirms this table: a draining task is stopped on that word.
            now.gateway_problem =
                ingress.as_mut().map(|ingress| ingress.follow(&plan, &zone.borrow())).unwrap_or_default();
            let gateway = ingress.as_ref().filter(|ingress| ingress.has_all_ports()).map(|_| plan.network.gateway);
            if zone.borrow().gateway != gateway {
                zone.send_modify(|zone| Arc::make_mut(zone).gateway = gateway);
            }
            let is_broken = !now.failure.is_empty() || ingress.as_ref().is_some_and(Ingress::lacks_port);
            let verdict = health::verdict(&plan, is_broken);
            rules.is_withdrawn = verdict.is_some() || plan.lacks_keys();
            let zone_problem =
                ingress.as_ref().and_then(|_| public_dns.follow(&plan, rules.beacon(&plan), &rules.peers));
            if let Some(problem) = health.follow(&plan, verdict).err().or(zone_problem).or(discovery_problem) {
                now.warning = problem;
            }
            sockets.close_unclaimed();
            publish(&status, Some(now));
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            () = sockets.handed_over.cancelled() => break,
            Ok(()) = plans.changed() => {}
            () = tokio::time::sleep(CHECK_EVERY) => {}
        }
    }
    drop((health, public_dns, dial_log));
    let requests = async { stop.run_until_cancelled(ingress?.close()).await };
    tokio::join!(resolver.close(), forwarder.close(), requests, OptionFuture::from(discovery.map(Discovery::close)));
}

/// The kernel's part of the work, and what is reported of it.
struct Rules {
    kernel: Option<Arc<Mutex<Kernel>>>,
    return_path: watch::Sender<Option<ReturnPath>>,
    status: DataplaneStatus,
    repairs: u64,
    overlaps_at: Option<Instant>,
    overlap: Option<String>,
    /// What the pings tell the peers, and what theirs have told.
    is_withdrawn: bool,
    peers: PeerBeacons,
}

impl Rules {
    fn new(kernel: Option<Arc<Mutex<Kernel>>>, return_path: watch::Sender<Option<ReturnPath>>) -> Rules {
        let (status, peers) = Default::default();
        Rules { kernel, return_path, status, repairs: 0, overlaps_at: None, overlap: None, is_withdrawn: false, peers }
    }

    fn beacon(&self, plan: &NetworkPlan) -> Beacon {
        Beacon { is_withdrawn: self.is_withdrawn, table: (plan.table.epoch, plan.table.revision) }
    }

    async fn reconcile(&mut self, plan: &Arc<NetworkPlan>, zone: Arc<Zone>) -> DataplaneStatus {
        let Some(kernel) = self.kernel.clone() else {
            return DataplaneStatus { endpoints: plan.table.revision, ..DataplaneStatus::default() };
        };
        let (mut kernel, wanted) = (kernel.lock_owned().await, Arc::clone(plan));
        kernel.set_beacon(plan.table.gateway.zone.is_some().then(|| self.beacon(plan)));
        if !self.are_overlaps_due() && kernel.probe_if_settled(plan) {
            self.peers = kernel.peer_beacons();
            return self.status.clone();
        }
        self.peers.clear();
        let work = tokio::task::spawn_blocking(move || kernel.reconcile(&wanted, &zone));
        let outcome = work.await.unwrap_or_else(|panic| Err(panic.into()));
        if outcome.is_ok() {
            self.status.endpoints = plan.table.revision;
        }
        match outcome {
            Ok(Some(done)) => self.loaded(plan, &done),
            // The last attempt may have failed because the bridge was going. Only a new task brings it back.
            Ok(None) => self.status.failure.clear(),
            Err(error) => {
                let failure = kernel::advice(&error);
                if failure != self.status.failure {
                    tracing::error!("{failure}");
                }
                self.status.failure = failure;
            }
        }
        self.status.clone()
    }

    fn are_overlaps_due(&self) -> bool {
        self.overlaps_at.is_none_or(|at| at.elapsed() >= OVERLAPS_EVERY)
    }

    fn loaded(&mut self, plan: &NetworkPlan, done: &kernel::Reconciled) {
        let known = plan.tasks.iter().filter(|(_, task)| plan.table.services.contains_key(&task.service));
        self.status.tasks = known.map(|(id, _)| *id).collect();
        self.status.paused.clone_from(&plan.paused);
        self.status.restricts_egress = true;
        self.peers.clone_from(&done.peer_beacons);
        self.status.failure.clear();
        self.status.tunnelled = plan.table.ranges.zip(done.tunnel_mtu);
        if !done.repaired.is_empty() {
            self.repairs += 1;
            let (what, count) = (done.repaired.join(" and "), self.repairs);
            self.status.repair =
                format!("another program changed the node's {what}; Wherry restored them (repairs so far: {count})");
            tracing::warn!("{}", self.status.repair);
        }
        if self.are_overlaps_due() {
            self.overlaps_at = Some(Instant::now());
            self.overlap = kernel::overlap(plan, done.bridge_index);
        }
        self.status.warning = done.overlay_problem.clone().or_else(|| self.overlap.clone()).unwrap_or_default();
        let ipv6 = plan.interfaces.iter().flatten().filter(|(_, i)| i.ipv6).map(|(at, i)| (*at, i.pid)).collect();
        let others = plan.table.nodes.iter().filter(|node| node.id != plan.node);
        let hosts = others
            .flat_map(|node| node.address.iter().chain(&node.other_addresses).map(|at| (*at, node.network.cidr())));
        let path =
            ReturnPath { containers: plan.containers(), bridge_index: done.bridge_index, ipv6, hosts: hosts.collect() };
        publish(&self.return_path, Some(path));
    }
}
