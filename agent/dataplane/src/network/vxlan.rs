//! The node's VXLAN device, a port of its bridge, and the four permanent kernel entries that lead to another node: a route,
//! a neighbour, and a forwarding entry each in the bridge and in the device. Nothing is learned from traffic.

use std::io;
use std::net::Ipv4Addr;

use netlink_packet_core::{NLM_F_CREATE, NLM_F_REPLACE};
use netlink_packet_route::link::{
    InfoBridgePort, InfoData, InfoKind, InfoVxlan, LinkAttribute, LinkFlags, LinkInfo, LinkMessage,
};
use netlink_packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteMetric, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage as Message};
use proto::assignment::NodeNetwork;
use proto::id::ClusterId;

use super::routes::{self, NetDevice, add, request};

pub(super) const UDP_PORT: u16 = proto::overlay::VXLAN_PORT;
/// IP, UDP, VXLAN and the inner Ethernet header.
pub(super) const OVERHEAD_BYTES: u32 = 50;
/// The MTU of containers' interfaces. The device has it too, or it would lower the bridge's; routes carry the real one.
pub(super) const CONTAINER_MTU: u32 = 1500;
/// `1 << RTAX_MTU`, for `RouteMetric::Lock`.
const LOCK_MTU: u32 = 1 << 2;

/// The network identifier keeps clusters on the same hosts apart.
pub(super) fn vni(cluster: ClusterId) -> u32 {
    (cluster.0 & 0xff_ffff) as u32
}

pub(super) fn device_name(cluster: ClusterId) -> String {
    format!("wx-{}", cluster.short())
}

/// The hardware address that stands for a node inside tunnels. No interface has it: the bridge rules translate it.
pub(super) fn node_mac(gateway: Ipv4Addr) -> [u8; 6] {
    let [a, b, c, d] = gateway.octets();
    [0x0a, 0x57, a, b, c, d]
}

/// Interface indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Vxlan {
    bridge: u32,
    device: u32,
}

impl Vxlan {
    /// Creates the device unless it is there, and makes it a working port of the bridge that sends from `local`.
    pub(super) fn open(cluster: ClusterId, bridge: &NetDevice, local: Ipv4Addr) -> io::Result<Vxlan> {
        let name = device_name(cluster);
        let link = |options| {
            let mut link = LinkMessage::default();
            (link.header.flags, link.header.change_mask) = (LinkFlags::Up, LinkFlags::Up);
            let info = vec![LinkInfo::Kind(InfoKind::Vxlan), LinkInfo::Data(InfoData::Vxlan(options))];
            link.attributes = vec![
                LinkAttribute::IfName(name.clone()),
                LinkAttribute::Controller(bridge.index),
                LinkAttribute::LinkInfo(info),
            ];
            link
        };
        let mut new = link(vec![
            InfoVxlan::Id(vni(cluster)),
            InfoVxlan::Port(UDP_PORT),
            InfoVxlan::Local(local),
            InfoVxlan::Learning(false),
        ]);
        new.attributes.push(LinkAttribute::Mtu(CONTAINER_MTU));
        if !add(Message::NewLink(new))? {
            request(Message::NewLink(link(vec![InfoVxlan::Local(local)])), 0)?;
        }
        let device = routes::link_named(&name)?.ok_or(rustix::io::Errno::NODEV)?.index;
        let options = [
            InfoBridgePort::Learning,
            InfoBridgePort::UnicastFlood,
            InfoBridgePort::MulticastFlood,
            InfoBridgePort::BroadcastFlood,
        ];
        routes::set_port_options(device, options.map(|option| option(false)).into())?;
        Ok(Vxlan { bridge: bridge.index, device })
    }

    /// The indexes of the links that have its entries.
    pub(super) fn links(self) -> [u32; 2] {
        [self.bridge, self.device]
    }

    /// Packets leave by the link `via` or not at all, if one is given. Returns whether an entry was missing.
    pub(super) fn put_peer(self, peer: &NodeNetwork, host: Ipv4Addr, via: Option<u32>, mtu: u32) -> io::Result<bool> {
        let [neighbour, in_bridge, mut in_device] = self.entries(peer.gateway, node_mac(peer.gateway));
        in_device.attributes.push(NeighbourAttribute::Destination(NeighbourAddress::Inet(host)));
        in_device.attributes.extend(via.map(NeighbourAttribute::IfIndex));
        let mut route = self.route_via(peer.gateway, RouteHeader::RT_TABLE_MAIN.into(), mtu);
        route.header.destination_prefix_length = peer.prefix;
        route.attributes.push(RouteAttribute::Destination(RouteAddress::Inet(peer.subnet)));
        put([in_device, in_bridge, neighbour].map(Message::NewNeighbour).into_iter().chain([Message::NewRoute(route)]))
    }

    /// Makes `table` send everything to the device, by way of a neighbour that does not exist. A bridge rule then puts the
    /// right node's address in the place of `mac`, so that one routing rule serves all nodes.
    pub(super) fn put_default(self, table: u32, placeholder: Ipv4Addr, mac: [u8; 6], mtu: u32) -> io::Result<bool> {
        let [neighbour, in_bridge, _] = self.entries(placeholder, mac).map(Message::NewNeighbour);
        put([in_bridge, neighbour, Message::NewRoute(self.route_via(placeholder, table, mtu))])
    }

    /// Removes the entries of each node whose gateway is not `wanted`.
    pub(super) fn retain_peers(self, wanted: impl Fn(Ipv4Addr) -> bool) -> io::Result<()> {
        for (route, link) in routes::all_routes(AddressFamily::Inet)? {
            let gateway = route
                .attributes
                .iter()
                .find_map(|a| if let RouteAttribute::Gateway(RouteAddress::Inet(via)) = a { Some(*via) } else { None });
            let is_ours = link == self.bridge && route.header.flags.contains(RouteFlags::Onlink);
            if let Some(gateway) = gateway.filter(|gateway| is_ours && !wanted(*gateway)) {
                request(Message::DelRoute(route), 0)?;
                for entry in self.entries(gateway, node_mac(gateway)) {
                    // One that is gone already is as good.
                    let _ = request(Message::DelNeighbour(entry), 0);
                }
            }
        }
        Ok(())
    }

    /// The neighbour, the bridge's forwarding entry, and the device's without its destination.
    fn entries(self, address: Ipv4Addr, mac: [u8; 6]) -> [NeighbourMessage; 3] {
        let entry = |family, ifindex, state, flags| {
            let mut entry = NeighbourMessage::default();
            (entry.header.family, entry.header.ifindex, entry.header.state, entry.header.flags) =
                (family, ifindex, state, flags);
            entry.attributes.push(NeighbourAttribute::LinkLayerAddress(mac.into()));
            entry
        };
        let mut neighbour = entry(AddressFamily::Inet, self.bridge, NeighbourState::Permanent, NeighbourFlags::empty());
        neighbour.attributes.push(NeighbourAttribute::Destination(NeighbourAddress::Inet(address)));
        [
            neighbour,
            entry(AddressFamily::Bridge, self.device, NeighbourState::Noarp, NeighbourFlags::Controller),
            entry(AddressFamily::Bridge, self.device, NeighbourState::Permanent, NeighbourFlags::Own),
        ]
    }

    fn route_via(self, gateway: Ipv4Addr, table: u32, mtu: u32) -> RouteMessage {
        let mut route = routes::route(AddressFamily::Inet, RouteType::Unicast, self.bridge, table);
        route.header.flags = RouteFlags::Onlink;
        route.attributes.push(RouteAttribute::Gateway(RouteAddress::Inet(gateway)));
        route.attributes.push(RouteAttribute::Metrics(vec![RouteMetric::Lock(LOCK_MTU), RouteMetric::Mtu(mtu)]));
        route
    }
}

/// Adds or replaces each entry. Returns whether one was missing.
fn put(entries: impl IntoIterator<Item = Message>) -> io::Result<bool> {
    let mut was_missing = false;
    for entry in entries {
        match add(entry.clone())? {
            true => was_missing = true,
            false => drop(request(entry, NLM_F_CREATE | NLM_F_REPLACE)?),
        }
    }
    Ok(was_missing)
}

/// Removes the device with all entries, if it is there.
pub(super) fn remove(cluster: ClusterId) -> io::Result<()> {
    let Some(device) = routes::link_named(&device_name(cluster))? else { return Ok(()) };
    Vxlan { bridge: device.bridge.unwrap_or_default(), device: device.index }.retain_peers(|_| false)?;
    routes::delete_link(device.index)
}
