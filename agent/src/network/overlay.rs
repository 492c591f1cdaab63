//! Tunnels to the other nodes: which there should be, their MTU, whether they work, and their entries in the kernel.
//!
//! A tunnel's entries are written when it changes, and those of a few tunnels again each second, in turn. That repairs
//! them without reading back some thousand entries. `kernel` calls this, and loads the rules that go with it.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use netlink_packet_route::AddressFamily;
use netlink_packet_route::rule::RuleAttribute;
use proto::assignment::NodeNetwork;
use proto::endpoint::OverlayNode;

use super::peer_probe::{PeerProbe, TunnelHealth};
use super::plan::NetworkPlan;
use super::routes::{self, NetDevice};
use super::vxlan::{self, CONTAINER_MTU, OVERHEAD_BYTES, UDP_PORT, Vxlan};

const PROBE_EVERY: Duration = Duration::from_secs(1);
/// Tunnels whose entries are written again with each probe.
const REWRITTEN: usize = 16;
/// What every IPv4 link carries.
const MTU_MIN: u32 = 576;
/// Marks connections that another node's forwarder opened from a client's address; the bits outside the mask name that node.
pub(super) const ENTRY_MARK: u32 = 0x5900_0000;
pub(super) const ENTRY_MASK: u32 = 0xff00_0000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Tunnel {
    pub network: NodeNetwork,
    pub host: Ipv4Addr,
    pub mtu: u32,
    pub health: TunnelHealth,
}

#[derive(Debug, Default)]
pub(super) struct Overlay {
    pub(super) tunnels: Vec<Tunnel>,
    /// The nodes that `tunnels` was worked out from, and when.
    planned: Option<(Vec<OverlayNode>, Instant)>,
    /// What was last written into the kernel; `None` before the first time.
    written: Option<Vec<Tunnel>>,
    device: Option<Device>,
    /// Which `REWRITTEN` tunnels are next.
    turn: usize,
}

#[derive(Debug)]
struct Device {
    vxlan: Vxlan,
    bridge_index: u32,
    local: Ipv4Addr,
    probe: PeerProbe,
    probed_at: Option<Instant>,
}

impl Tunnel {
    pub(super) fn entry_mark(&self) -> u32 {
        ENTRY_MARK | u32::from(self.network.subnet) >> 8
    }
}

impl Overlay {
    /// Works out `tunnels` anew if the nodes have changed or a probe is due. Returns whether `write` should follow.
    pub(super) fn plan(&mut self, plan: &NetworkPlan) -> bool {
        if self.planned.as_ref().is_some_and(|(nodes, at)| *nodes == plan.table.nodes && at.elapsed() < PROBE_EVERY) {
            return false;
        }
        self.planned = Some((plan.table.nodes.clone(), Instant::now()));
        self.device.iter_mut().for_each(|device| device.probe.receive());
        let local = local_address(plan);
        let tunnel = |peer: &OverlayNode| {
            let host = peer.tunnel_address().ok().filter(|host| local.is_some_and(|local| local != *host))?;
            let health = self.device.as_ref().map_or(TunnelHealth::Works, |d| d.probe.health(peer.network.gateway));
            let mtu =
                path_mtu(host).unwrap_or(CONTAINER_MTU).saturating_sub(OVERHEAD_BYTES).clamp(MTU_MIN, CONTAINER_MTU);
            Some(Tunnel { network: peer.network, host, mtu, health })
        };
        self.tunnels = plan.table.nodes.iter().filter_map(tunnel).collect();
        true
    }

    /// Puts the tunnels into the kernel, and probes them. Returns whether another program had removed something.
    pub(super) fn write(&mut self, plan: &NetworkPlan, bridge: &NetDevice) -> io::Result<bool> {
        let mut written = self.written.take();
        let (Some(local), Some(mtu), Some(ranges)) =
            (local_address(plan), smallest_mtu(&self.tunnels), plan.table.ranges)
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
        let (mut repaired, written) = (!is_plugged_in, written.unwrap_or_default());
        self.turn = (self.turn + 1) % self.tunnels.len().div_ceil(REWRITTEN);
        for (_, tunnel) in
            self.tunnels.iter().enumerate().filter(|(at, t)| at / REWRITTEN == self.turn || !written.contains(t))
        {
            let was_missing = device.vxlan.put_peer(&tunnel.network, tunnel.host, tunnel.mtu)?;
            repaired |= was_missing && written.iter().any(|old| old.network == tunnel.network);
        }
        let placeholder = ranges.services.address();
        if written != self.tunnels {
            device
                .vxlan
                .retain_peers(|via| via == placeholder || self.tunnels.iter().any(|t| t.network.gateway == via))?;
        }
        repaired |=
            route_back_to_entry(device.vxlan, plan.network.gateway, bridge, placeholder, mtu)? && !written.is_empty();
        if device.probed_at.is_none_or(|at| at.elapsed() >= PROBE_EVERY / 2) {
            device.probe.send(self.tunnels.iter().map(|tunnel| (tunnel.network.gateway, tunnel.mtu)));
            device.probed_at = Some(Instant::now());
        }
        self.written = Some(self.tunnels.clone());
        Ok(repaired)
    }

    /// What keeps this node from another that is up, and the remedy.
    pub(super) fn problem(&self, plan: &NetworkPlan) -> Option<String> {
        let (nodes, own) = (&plan.table.nodes, plan.table.nodes.iter().find(|node| node.id == plan.node)?);
        if let Some(why) = own.tunnel_address().err().filter(|_| nodes.len() > 1) {
            return Some(format!("containers on this node cannot reach other nodes: {why}"));
        }
        self.tunnels.iter().filter(|tunnel| tunnel.health != TunnelHealth::Works).find_map(|tunnel| {
            let name = &nodes.iter().find(|node| node.network == tunnel.network && node.up)?.name;
            let (host, bytes) = (tunnel.host, tunnel.mtu + OVERHEAD_BYTES);
            Some(match tunnel.health {
                TunnelHealth::DropsLargePackets => format!(
                    "small packets reach node {name}, but those of {bytes} bytes do not; lower the MTU of the route to {host}"
                ),
                _ => format!(
                    "the tunnel to node {name} gets no answer; allow UDP port {UDP_PORT} between this host and {host}, and \
                     ping on their bridges"
                ),
            })
        })
    }
}

pub(super) fn smallest_mtu(tunnels: &[Tunnel]) -> Option<u32> {
    tunnels.iter().map(|tunnel| tunnel.mtu).min()
}

fn local_address(plan: &NetworkPlan) -> Option<Ipv4Addr> {
    plan.table.nodes.iter().find(|node| node.id == plan.node)?.tunnel_address().ok()
}

/// The MTU of the route to a host, with what the kernel has learned of the path. Sends nothing.
fn path_mtu(host: Ipv4Addr) -> Option<u32> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((host, UDP_PORT)).ok()?;
    rustix::net::sockopt::ip_mtu(&socket).ok()
}

/// Replies to a client that came in by another node's published port go back to that node, not straight to the client.
fn route_back_to_entry(
    vxlan: Vxlan,
    gateway: Ipv4Addr,
    bridge: &NetDevice,
    placeholder: Ipv4Addr,
    mtu: u32,
) -> io::Result<bool> {
    // Such a client's packets arrive by the bridge, which strict reverse path filtering would refuse.
    routes::set_sysctl(&format!("ipv4/conf/{}/rp_filter", bridge.name), "2")?;
    // With the interface in the rule, the tunnel's outer packet, which has the same mark, is not routed into the tunnel.
    let marked = vec![
        RuleAttribute::Iifname(bridge.name.clone()),
        RuleAttribute::FwMark(ENTRY_MARK),
        RuleAttribute::FwMask(ENTRY_MASK),
    ];
    let table = u32::from(gateway);
    Ok(vxlan.put_default(table, placeholder, vxlan::node_mac(gateway), mtu)?
        | routes::add_rule(AddressFamily::Inet, marked, table)?)
}
