//! Keeps the host's rules and routes equal to the plan, and repairs them when another program changes them.
//!
//! All calls block. What is set up here stays when the process ends; only `remove` takes it away.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, LazyLock};

use netlink_packet_route::AddressFamily;
use netlink_packet_route::rule::RuleAttribute;
use proto::assignment::NodeNetwork;
use proto::ranges::Cidr;

use super::beacon::Beacon;
use super::changes::NetworkChanges;
use super::commits::Commits;
use super::conntrack;
use super::egress::{self, RESTRICTED_CLIENT, RestrictedBuilds};
use super::entry_zones::EntryZones;
use super::nftables::{self, Table};
use super::overlay::{Overlay, Tunnel, loose_filter, smallest_mtu};
use super::plan::{NetworkPlan, link_local};
use super::routes::{self, NetDevice};
use super::ruleset::{
    FORWARDER_MARK, Ruleset, echo_address, expire_closed_connections, keep_udp_clients, ruleset, table_names,
};
use super::service_elements::ServiceElements;
use super::vxlan;
use super::wireguard::{self, Launcher};
use crate::dns::zone::Zone;

/// Whether the kernel was built with `NF_CONNTRACK_TIMEOUT`.
static HAS_TIMEOUTS: LazyLock<bool> = LazyLock::new(|| {
    let mut sample = Table::new("inet wherry_sample".to_owned());
    expire_closed_connections(&mut sample);
    let warn = |error: &io::Error| tracing::warn!(%error, "cannot set conntrack timeouts, so updating a service may reset a few connections");
    nftables::dry_run(&sample.load()).inspect_err(warn).is_ok()
});

/// What was last put into the kernel.
#[derive(Debug)]
pub struct Kernel {
    elements: ServiceElements,
    entry_zones: EntryZones,
    loaded: Option<(RuleInputs, Ruleset)>,
    overlay: Overlay,
    /// Why the tunnels could not be set up. The node works without them.
    overlay_failure: Option<String>,
    commits: Option<Commits>,
    /// Another program may have changed our tables at the same time as we did.
    is_in_doubt: bool,
    changes: NetworkChanges,
    /// The last `reconcile` has done all of its work.
    is_complete: bool,
}

#[derive(Debug)]
struct RuleInputs {
    plan: Arc<NetworkPlan>,
    bridge: NetDevice,
    tunnels: Vec<Tunnel>,
}

/// The outcome of `Kernel::reconcile`.
#[derive(Debug)]
pub struct Reconciled {
    pub bridge_index: u32,
    /// What another program had changed or removed.
    pub repaired: Vec<&'static str>,
    pub overlay_problem: Option<String>,
    pub tunnel_mtu: Option<u32>,
    pub peer_beacons: BTreeMap<Ipv4Addr, Beacon>,
}

impl Kernel {
    pub fn new(wireguard: Launcher) -> Kernel {
        let (elements, overlay) = (ServiceElements::default(), Overlay::new(wireguard));
        Kernel {
            elements,
            entry_zones: EntryZones::default(),
            loaded: None,
            overlay,
            overlay_failure: None,
            commits: None,
            is_in_doubt: false,
            changes: NetworkChanges::default(),
            is_complete: false,
        }
    }

    /// The next pings tell the peers.
    pub fn set_beacon(&mut self, beacon: Option<Beacon>) {
        self.overlay.beacon = beacon;
    }

    /// By the address of each peer's bridge. Empty without a delegated zone.
    pub fn peer_beacons(&self) -> BTreeMap<Ipv4Addr, Beacon> {
        self.overlay.beacon.map(|_| self.overlay.peer_beacons()).unwrap_or_default()
    }

    /// Returns true if `reconcile` would only probe the tunnels, and then does that itself. It does not block.
    pub fn probe_if_settled(&mut self, plan: &Arc<NetworkPlan>) -> bool {
        let Some((old, _)) = self.loaded.as_ref().filter(|(old, _)| Arc::ptr_eq(&old.plan, plan)) else {
            return false;
        };
        self.is_in_doubt |= self.commits.as_ref().is_none_or(|commits| commits.take() > 0);
        // The kernel sends no notification for some of these.
        let of_tunnels = [Some(loose_filter(&old.bridge.name)), EntryZones::sysctl()].into_iter().flatten();
        let mut sysctls =
            forwarding_sysctls(&old.bridge.name).into_iter().chain(of_tunnels.filter(|_| !old.tunnels.is_empty()));
        let are_set = sysctls.all(|(key, value)| routes::has_sysctl(&key, value).unwrap_or(false));
        self.note_changes();
        self.is_complete && !self.is_in_doubt && are_set && self.overlay.probe_if_settled(plan)
    }

    fn note_changes(&mut self) {
        if self.changes.take() {
            self.is_complete = false;
            self.overlay.doubt();
        }
    }

    /// Returns `None` while the bridge does not exist. Runs no program unless the plan or our tables changed.
    pub fn reconcile(&mut self, plan: &Arc<NetworkPlan>, zone: &Zone) -> io::Result<Option<Reconciled>> {
        self.note_changes();
        self.is_complete = false;
        let Some(bridge) = plan.bridge.as_deref().map(routes::link_named).transpose()?.flatten() else {
            return Ok(None);
        };
        let had_routes = self.loaded.as_ref().is_some_and(|(old, ..)| old.plan.table.ranges == plan.table.ranges);
        let mut repaired = Vec::new();
        let has_overlay_work = self.overlay.plan(plan);
        if self.reconcile_rules(plan, zone, &bridge)? {
            repaired.push("nftables rules");
        }
        let has_set_sysctls = set_forwarding_sysctls(&bridge.name)? && had_routes;
        if add_routes(plan, &bridge)? && had_routes {
            repaired.push("routes");
        }
        let has_disabled_demux = !self.overlay.tunnels.is_empty() && self.entry_zones.disable_early_demux()?;
        if has_set_sysctls || has_disabled_demux {
            repaired.push("sysctls");
        }
        // After the rules, which keep hosts outside the cluster out of the tunnels.
        if has_overlay_work {
            let written = self.overlay.write(plan, &bridge);
            repaired.extend(matches!(written, Ok(true)).then_some("tunnels"));
            self.overlay_failure = written.err().map(|error| format!("cannot set up tunnels to other nodes: {error}; the kernel needs VXLAN, and UDP port 4789 must be free"));
        }
        let overlay_problem = self.overlay_failure.clone().or_else(|| self.overlay.problem(plan));
        self.is_complete = overlay_problem.is_none();
        Ok(Some(Reconciled {
            bridge_index: bridge.index,
            repaired,
            overlay_problem,
            tunnel_mtu: smallest_mtu(&self.overlay.tunnels),
            peer_beacons: self.peer_beacons(),
        }))
    }

    /// Returns whether the tables had been tampered with.
    fn reconcile_rules(&mut self, plan: &Arc<NetworkPlan>, zone: &Zone, bridge: &NetDevice) -> io::Result<bool> {
        let commits = self.commits.take().map_or_else(Commits::subscribe, Ok)?;
        let commits = &*self.commits.insert(commits);
        let was_touched = std::mem::take(&mut self.is_in_doubt) | (commits.take() > 0);
        let is_damaged = |rules: &Ruleset| was_touched && !rules.iter().all(Table::is_loaded);
        let was_damaged = self.loaded.take_if(|(_, rules)| is_damaged(rules)).is_some();
        let tunnels = &self.overlay.tunnels;
        if self
            .loaded
            .as_ref()
            .is_some_and(|(old, _)| Arc::ptr_eq(&old.plan, plan) && old.bridge == *bridge && old.tunnels == *tunnels)
        {
            return Ok(false);
        }
        // Taken out, so that after a failure the next call loads everything.
        let old = self.loaded.take().filter(|(old, _)| (old.plan.node, old.plan.network) == (plan.node, plan.network));
        let old = old.map(|(_, rules)| rules);
        if old.is_none() {
            self.elements = ServiceElements::default();
        }
        let lost_endpoint = self.elements.update(plan, zone, tunnels);
        let mut wanted = ruleset(plan, zone, &self.elements, [&format!("\"{}\"", bridge.name), &bridge.mac], tunnels);
        super::dial_log::add_rules(&mut wanted[0], plan, zone);
        egress::add_rules(&mut wanted[0], plan, &bridge.name);
        if old.is_none() {
            self.entry_zones = EntryZones::read();
        }
        self.entry_zones.add_rules(&mut wanted[0], plan, &bridge.name);
        if *HAS_TIMEOUTS {
            expire_closed_connections(&mut wanted[0]);
            keep_udp_clients(&mut wanted[0], plan);
        }
        let has_committed = match &old {
            Some(old) => nftables::update(&wanted, old)?,
            None => nftables::load(&wanted)?,
        };
        self.is_in_doubt = commits.take() > usize::from(has_committed);
        if let Some(ranges) = plan.table.ranges
            && (old.is_none() || lost_endpoint)
        {
            let is_stale = |dialled, endpoint| {
                dialled != echo_address(ranges.services) && self.elements.is_stale(ranges.services, dialled, endpoint)
            };
            if let Err(error) = conntrack::delete_stale(is_stale) {
                tracing::warn!(%error, "cannot delete conntrack entries; UDP clients may keep sending to a removed task");
            }
        }
        self.loaded =
            Some((RuleInputs { plan: Arc::clone(plan), bridge: bridge.clone(), tunnels: tunnels.clone() }, wanted));
        Ok(was_damaged)
    }
}

/// Returns whether anything was missing.
fn add_routes(plan: &NetworkPlan, bridge: &NetDevice) -> io::Result<bool> {
    let (name, mut added) = (&bridge.name, false);
    if let Some(ranges) = plan.table.ranges {
        added |= routes::add_link_route(ranges.services, bridge.index, 0)?;
    }
    // Replies are routed before their NAT is undone, and a host may have no default route.
    routes::add_link_route(Cidr::host(RESTRICTED_CLIENT), bridge.index, 0)?;
    let to_forwarder = |family| {
        // The subnet's address is a table number that no other cluster on this host has.
        let table = u32::from(plan.network.subnet);
        let marked = vec![RuleAttribute::Iifname(name.clone()), RuleAttribute::FwMark(FORWARDER_MARK)];
        io::Result::Ok(
            routes::add_local_default(family, bridge.index, table)? | routes::add_rule(family, marked, table)?,
        )
    };
    added |= to_forwarder(AddressFamily::Inet)?;
    if plan.interfaces.iter().flatten().any(|(_, interface)| interface.ipv6) {
        routes::add_link_local(bridge, link_local(plan.network.gateway))?;
        to_forwarder(AddressFamily::Inet6)?;
    }
    Ok(added)
}

fn forwarding_sysctls(bridge: &str) -> [(String, &'static str); 3] {
    [
        (format!("ipv4/conf/{bridge}/forwarding"), "1"),
        // The host routes between neighbours on purpose. Other interfaces keep sending redirects by their own setting.
        (format!("ipv4/conf/{bridge}/send_redirects"), "0"),
        ("ipv4/conf/all/send_redirects".to_owned(), "0"),
    ]
}

/// Returns whether any had another value.
fn set_forwarding_sysctls(bridge: &str) -> io::Result<bool> {
    let mut changed = false;
    for (key, value) in forwarding_sysctls(bridge) {
        changed |= routes::set_sysctl(&key, value)?;
    }
    Ok(changed)
}

/// A warning if the host routes some of the cluster's addresses elsewhere too, as a VPN or an office network does.
pub fn overlap(plan: &NetworkPlan, bridge_index: u32) -> Option<String> {
    let ours = [Some(plan.containers()), plan.table.ranges.map(|ranges| ranges.services)];
    // VPNs that take all traffic do so by 0.0.0.0/1 and 128.0.0.0/1: these count as default routes.
    let mut others = routes::destinations().ok()?.into_iter().filter(|(net, l)| *l != bridge_index && net.prefix() > 1);
    let (net, link, range) =
        others.find_map(|(net, link)| Some((net, link, ours.into_iter().flatten().find(|r| r.overlaps(net))?)))?;
    let link = routes::link_at(link).ok()??.name;
    Some(format!(
        "this host routes {net} over {link}, which overlaps the cluster's {range}. Some of these addresses \
        are unreachable until you remove that route. If you need the route, you must create a new cluster with \
        another --range"
    ))
}

/// Checks that this host can load our rules, and says what to do if not.
pub fn check_host() -> Result<(), String> {
    // Addresses for documentation; nothing is committed.
    let network = NodeNetwork { subnet: [192, 0, 2, 0].into(), prefix: 24, gateway: [192, 0, 2, 1].into() };
    let plan = NetworkPlan::empty(network);
    let sample = ruleset(&plan, &Zone::default(), &ServiceElements::default(), ["none0", "02:00:00:00:00:01"], &[]);
    let script: String = sample.iter().map(Table::load).collect();
    nftables::generation().and_then(|_| nftables::dry_run(&script)).map_err(|error| advice(&error))
}

pub fn advice(error: &io::Error) -> String {
    let (cause, remedy) = match error.kind() {
        io::ErrorKind::NotFound => ("`nft` is not installed".to_owned(), "install the package nftables"),
        io::ErrorKind::PermissionDenied => (
            error.to_string(),
            "Wherry must run as root with CAP_NET_ADMIN. If this began with an upgrade, run the installer again to \
             update the systemd units",
        ),
        _ => (
            error.to_string(),
            "the host needs Linux 5.10 or later with nftables (inet and bridge), nft_nat, nft_numgen and nft_socket",
        ),
    };
    format!("cannot set up the containers' network: {cause}; {remedy}")
}

/// Removes the node's tunnels, tables, routes and routing rules.
pub fn remove(plan: &NetworkPlan, bridge: &str) -> io::Result<()> {
    vxlan::remove(plan.cluster)?;
    wireguard::remove(plan.node)?;
    nftables::run(&table_names(&plan.network).map(|table| nftables::removal(&table)).concat())?;
    nftables::run(&nftables::removal(&super::calls::table_name(&plan.network)))?;
    RestrictedBuilds::remove(plan.node)?;
    routes::remove_all(bridge)
}
