//! Tunnels to the other nodes: which there should be, their MTU, whether they work, and their entries in the kernel.
//!
//! A tunnel's entries are written when it changes. After the kernel has reported any change, those of a few tunnels are
//! written again each second, in turn. That repairs them without reading back some thousand entries. Otherwise an idle
//! node only pings its peers. `kernel` calls this, and loads the rules that go with it.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::sync::Arc;
use std::time::{Duration, Instant};

use netlink_packet_route::AddressFamily;
use netlink_packet_route::rule::RuleAttribute;
use proto::assignment::NodeNetwork;
use proto::overlay::{OverlayNode, Transport};

use super::beacon::Beacon;
use super::changes::NeighbourChanges;
use super::peer_probe::{PeerProbe, TunnelHealth};
use super::plan::NetworkPlan;
use super::routes::{self, NetDevice};
use super::tunnel_problem::{Evidence, describe};
use super::vxlan::{self, CONTAINER_MTU, OVERHEAD_BYTES, UDP_PORT, Vxlan};
use super::wireguard::config::{Peer, Peers};
use super::wireguard::{self, Launcher, Wanted, Wireguard, inner_address};

const PROBE_EVERY: Duration = Duration::from_secs(1);
/// Tunnels whose entries are written again with one probe.
const REWRITTEN: usize = 16;
/// For the changes of which the kernel sends no notification.
const REWRITE_EVERY: Duration = Duration::from_secs(10);
/// What every IPv4 link carries.
const MTU_MIN: u32 = 576;
/// Where packets end that must be encrypted while WireGuard does not work.
const LOOPBACK_INDEX: u32 = 1;
/// Marks connections that another node's forwarder opened from a client's address; the bits outside the mask name that node.
pub(super) const ENTRY_MARK: u32 = 0x5900_0000;
pub(super) const ENTRY_MASK: u32 = 0xff00_0000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tunnel {
    pub network: NodeNetwork,
    pub host: Ipv4Addr,
    pub transport: Transport,
    pub mtu: u32,
    pub health: TunnelHealth,
}

#[derive(Debug)]
pub(super) struct Overlay {
    pub(super) tunnels: Vec<Tunnel>,
    /// The nodes that `tunnels` was worked out from, and when.
    planned: Option<(Arc<Vec<OverlayNode>>, Instant)>,
    /// What was last written into the kernel; `None` before the first time.
    written: Option<Vec<Tunnel>>,
    device: Option<Device>,
    wireguard: Wireguard,
    /// Index of the WireGuard device, if one is needed, or why there is none.
    encryption: Option<Result<u32, String>>,
    /// Which `REWRITTEN` tunnels are next.
    turn: usize,
    /// How many more turns are due at once, and when the last one was.
    turns_due: usize,
    rewritten_at: Instant,
    neighbours: NeighbourChanges,
    /// What the pings tell the peers.
    pub(super) beacon: Option<Beacon>,
}

#[derive(Debug)]
struct Device {
    vxlan: Vxlan,
    bridge_index: u32,
    local: Ipv4Addr,
    probe: PeerProbe,
    probed_at: Option<Instant>,
}

impl Device {
    fn send_probes(&mut self, tunnels: &[Tunnel], beacon: Option<Beacon>) {
        if self.probed_at.is_none_or(|at| at.elapsed() >= PROBE_EVERY / 2) {
            self.probe.send(tunnels.iter().map(|tunnel| (tunnel.network.gateway, tunnel.mtu)), beacon);
            self.probed_at = Some(Instant::now());
        }
    }
}

impl Tunnel {
    /// One that works, over an ordinary Ethernet.
    pub fn plain(network: NodeNetwork, host: Ipv4Addr) -> Tunnel {
        let mtu = CONTAINER_MTU - OVERHEAD_BYTES;
        Tunnel { network, host, transport: Transport::Plain, mtu, health: TunnelHealth::Works }
    }

    pub(super) fn entry_mark(&self) -> u32 {
        ENTRY_MARK | u32::from(self.network.subnet) >> 8
    }
}

impl Overlay {
    pub(super) fn new(launcher: Launcher) -> Overlay {
        let wireguard = Wireguard::new(launcher);
        Overlay {
            tunnels: Vec::new(),
            planned: None,
            written: None,
            device: None,
            wireguard,
            encryption: None,
            turn: 0,
            turns_due: 0,
            rewritten_at: Instant::now(),
            neighbours: NeighbourChanges::default(),
            beacon: None,
        }
    }

    /// Works out `tunnels` anew if the nodes have changed or a probe is due. Returns whether `write` should follow.
    pub(super) fn plan(&mut self, plan: &NetworkPlan) -> bool {
        if !self.is_due(plan) {
            return false;
        }
        self.planned = Some((plan.table.nodes.clone(), Instant::now()));
        self.tunnels = self.present_tunnels(plan);
        true
    }

    /// Has all entries written again, because another program may have changed them.
    pub(super) fn doubt(&mut self) {
        self.turns_due = self.tunnels.len().div_ceil(REWRITTEN);
    }

    /// Sends the probes if they are due, and nothing else is. Returns false if `plan` and `write` have work instead.
    pub(super) fn probe_if_settled(&mut self, plan: &NetworkPlan) -> bool {
        if !self.is_due(plan) || self.device.is_none() && self.tunnels.is_empty() {
            return true;
        }
        // WireGuard sends no notifications.
        if self.is_rewrite_due() || self.encryption.is_some() || Some(self.present_tunnels(plan)) != self.written {
            return false;
        }
        self.planned = Some((plan.table.nodes.clone(), Instant::now()));
        self.device.iter_mut().for_each(|device| device.send_probes(&self.tunnels, self.beacon));
        true
    }

    fn is_due(&self, plan: &NetworkPlan) -> bool {
        self.planned.as_ref().is_none_or(|(nodes, at)| *nodes != plan.table.nodes || at.elapsed() >= PROBE_EVERY)
    }

    fn is_rewrite_due(&mut self) -> bool {
        if self.device.as_ref().is_some_and(|device| self.neighbours.take(device.vxlan.links())) {
            self.doubt();
        }
        self.turns_due > 0 || self.rewritten_at.elapsed() >= REWRITE_EVERY
    }

    /// With what the probes have shown so far, and the MTU of each path.
    fn present_tunnels(&mut self, plan: &NetworkPlan) -> Vec<Tunnel> {
        self.device.iter_mut().for_each(|device| device.probe.receive());
        let own = own_node(plan);
        let tunnel = |peer: &OverlayNode| {
            let (host, transport) = own?.tunnel_to(peer).ok()?;
            let health = self.device.as_ref().map_or(TunnelHealth::Works, |d| d.probe.health(peer.network.gateway));
            let path = route_to(host).map_or(CONTAINER_MTU, |(_, mtu)| mtu);
            let room = if transport == Transport::Plain { path } else { wireguard::inner_mtu(path) };
            let mtu = room.saturating_sub(OVERHEAD_BYTES).clamp(MTU_MIN, CONTAINER_MTU);
            Some(Tunnel { network: peer.network, host, transport, mtu, health })
        };
        plan.table.nodes.iter().filter_map(tunnel).collect()
    }

    /// Puts the tunnels into the kernel, and probes them. Returns whether another program had removed something.
    pub(super) fn write(&mut self, plan: &NetworkPlan, bridge: &NetDevice) -> io::Result<bool> {
        let was_replaced = self.update_encryption(plan)?;
        let (is_rewriting, mut written) = (self.is_rewrite_due(), self.written.take());
        let (Some(local), Some(mtu), Some(ranges)) =
            (self.local_address(plan), smallest_mtu(&self.tunnels), plan.table.ranges)
        else {
            if written.is_none_or(|tunnels| !tunnels.is_empty()) {
                vxlan::remove(plan.cluster)?;
            }
            (self.device, self.written) = (None, Some(Vec::new()));
            return Ok(false);
        };
        let device = match &mut self.device {
            Some(device) if (device.bridge_index, device.local) == (bridge.index, local) => device,
            other => {
                written = None;
                let (vxlan, probe) = (Vxlan::open(plan.cluster, bridge, local)?, PeerProbe::on(&bridge.name)?);
                other.insert(Device { vxlan, bridge_index: bridge.index, local, probe, probed_at: None })
            }
        };
        let is_plugged_in = routes::link_named(&vxlan::device_name(plan.cluster))?
            .is_some_and(|link| link.is_up && link.bridge == Some(bridge.index));
        if !is_plugged_in || written.is_none() {
            (device.vxlan, written) = (Vxlan::open(plan.cluster, bridge, local)?, None);
        }
        let (mut repaired, written) = (!is_plugged_in || was_replaced, written.unwrap_or_default());
        if is_rewriting {
            self.turn = (self.turn + 1) % self.tunnels.len().div_ceil(REWRITTEN);
            (self.turns_due, self.rewritten_at) = (self.turns_due.saturating_sub(1), Instant::now());
        }
        let (before, wanted) = (by_gateway(&written), by_gateway(&self.tunnels));
        for (at, tunnel) in self.tunnels.iter().enumerate() {
            let old = before.get(&tunnel.network.gateway);
            if !(is_rewriting && at / REWRITTEN == self.turn) && old == Some(&tunnel) {
                continue;
            }
            let (host, via) = match (tunnel.transport, &self.encryption) {
                (Transport::Plain, _) => (tunnel.host, None),
                (_, Some(Ok(index))) => (inner_address(tunnel.network.gateway), Some(*index)),
                _ => (inner_address(tunnel.network.gateway), Some(LOOPBACK_INDEX)),
            };
            let was_missing = device.vxlan.put_peer(&tunnel.network, host, via, tunnel.mtu)?;
            repaired |= was_missing && old.is_some();
        }
        let placeholder = ranges.services.address();
        if written != self.tunnels {
            device.vxlan.retain_peers(|via| via == placeholder || wanted.contains_key(&via))?;
        }
        repaired |=
            route_back_to_entry(device.vxlan, plan.network.gateway, bridge, placeholder, mtu)? && !written.is_empty();
        device.send_probes(&self.tunnels, self.beacon);
        self.written = Some(self.tunnels.clone());
        Ok(repaired)
    }

    /// Creates or removes the WireGuard device. Returns whether one that worked had to be replaced.
    fn update_encryption(&mut self, plan: &NetworkPlan) -> io::Result<bool> {
        let now = self.write_wireguard(plan);
        if now.is_none() && (self.encryption.is_some() || self.written.is_none()) {
            wireguard::remove(plan.node)?;
        }
        if now.is_some() && now != self.encryption {
            // The tunnels' entries name the device.
            self.written = None;
        }
        let before = std::mem::replace(&mut self.encryption, now);
        Ok(matches!((before, &self.encryption), (Some(Ok(old)), Some(Ok(new))) if old != *new))
    }

    /// `None` if no tunnel is encrypted.
    fn write_wireguard(&mut self, plan: &NetworkPlan) -> Option<Result<u32, String>> {
        let peer = |tunnel: &Tunnel| {
            let Transport::Encrypted { key, endpoint } = tunnel.transport else { return None };
            Some((key, Peer { allowed: vec![inner_address(tunnel.network.gateway)], endpoint }))
        };
        let peers: Peers = self.tunnels.iter().filter_map(peer).collect();
        let own = own_node(plan)?.wireguard.filter(|_| !peers.is_empty())?;
        let wanted =
            Wanted { node: plan.node, own, gateway: plan.network.gateway, containers: plan.containers(), peers };
        Some(self.wireguard.reconcile(&wanted).map_err(|error| match error.kind() {
            io::ErrorKind::AddrInUse => {
                format!("cannot encrypt tunnels: UDP port {} is in use; choose another with --wireguard-port", own.port)
            }
            _ => format!("cannot encrypt tunnels: {error}"),
        }))
    }

    /// What the VXLAN device sends from. WireGuard peers take only the inner address, so with any of them each route
    /// chooses. Source NAT is no way out: it spoils the checksum of a packet that has another inside.
    fn local_address(&self, plan: &NetworkPlan) -> Option<Ipv4Addr> {
        if self.encryption.is_some() { Some(Ipv4Addr::UNSPECIFIED) } else { own_node(plan)?.address }
    }

    pub(super) fn peer_beacons(&self) -> BTreeMap<Ipv4Addr, Beacon> {
        self.device.iter().flat_map(|device| device.probe.beacons()).collect()
    }

    /// What keeps this node from another that is up, and the remedy.
    pub(super) fn problem(&self, plan: &NetworkPlan) -> Option<String> {
        let own = own_node(plan)?;
        let peers = || plan.table.nodes.iter().filter(|node| node.up && node.id != own.id);
        // A peer without an address says so itself, if its agent can.
        let mut candidates = peers().filter(|peer| peer.address.is_some() || own.address.is_none());
        if let Some(why) = candidates.find_map(|peer| own.tunnel_to(peer).err()) {
            return Some(format!("containers on this node cannot reach all other nodes: {why}"));
        }
        if let Some(Err(why)) = &self.encryption {
            return Some(why.clone());
        }
        self.tunnels.iter().filter(|tunnel| tunnel.health != TunnelHealth::Works).find_map(|tunnel| {
            let peer = peers().find(|node| node.network == tunnel.network)?;
            describe(
                own,
                peer,
                &Evidence {
                    health: tunnel.health,
                    route: route_to(tunnel.host),
                    has_own_address: UdpSocket::bind((own.address?, 0)).is_ok(),
                    had_handshake: peer.wireguard.is_some_and(|peer| self.wireguard.has_met(peer.public_key)),
                    device: vxlan::device_name(plan.cluster),
                },
            )
        })
    }
}

pub(super) fn smallest_mtu(tunnels: &[Tunnel]) -> Option<u32> {
    tunnels.iter().map(|tunnel| tunnel.mtu).min()
}

fn by_gateway(tunnels: &[Tunnel]) -> BTreeMap<Ipv4Addr, &Tunnel> {
    tunnels.iter().map(|tunnel| (tunnel.network.gateway, tunnel)).collect()
}

fn own_node(plan: &NetworkPlan) -> Option<&OverlayNode> {
    plan.table.nodes.iter().find(|node| node.id == plan.node)
}

/// Source address and MTU of the route to a host, with what the kernel has learned of the path. Sends nothing.
fn route_to(host: Ipv4Addr) -> Option<(IpAddr, u32)> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((host, UDP_PORT)).ok()?;
    Some((socket.local_addr().ok()?.ip(), rustix::net::sockopt::ip_mtu(&socket).ok()?))
}

/// The packets of a client of another node's published port arrive by the bridge. Strict filtering would refuse them.
pub(super) fn loose_filter(bridge: &str) -> (String, &'static str) {
    (format!("ipv4/conf/{bridge}/rp_filter"), "2")
}

/// Replies to a client that came in by another node's published port go back to that node, not straight to the client.
fn route_back_to_entry(
    vxlan: Vxlan,
    gateway: Ipv4Addr,
    bridge: &NetDevice,
    placeholder: Ipv4Addr,
    mtu: u32,
) -> io::Result<bool> {
    let (key, value) = loose_filter(&bridge.name);
    let has_set_filter = routes::set_sysctl(&key, value)?;
    // With the interface in the rule, the tunnel's outer packet, which has the same mark, is not routed into the tunnel.
    let marked = vec![
        RuleAttribute::Iifname(bridge.name.clone()),
        RuleAttribute::FwMark(ENTRY_MARK),
        RuleAttribute::FwMask(ENTRY_MASK),
    ];
    let table = u32::from(gateway);
    Ok(has_set_filter
        | vxlan.put_default(table, placeholder, vxlan::node_mac(gateway), mtu)?
        | routes::add_rule(AddressFamily::Inet, marked, table)?)
}
