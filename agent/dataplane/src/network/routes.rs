//! Links, addresses, routes, routing rules and sysctls of the calling thread's network namespace.
//!
//! Functions that add something are idempotent, and return whether it was missing.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use netlink_packet_core::{NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL, NLM_F_REPLACE};
use netlink_packet_route::address::{AddressAttribute, AddressHeaderFlags, AddressMessage};
use netlink_packet_route::link::{
    InfoBridgePort, InfoKind, InfoPortData, InfoPortKind, LinkAttribute, LinkFlags, LinkInfo, LinkMessage,
};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteHeader, RouteMessage, RouteMetric, RouteProtocol, RouteScope, RouteType,
};
use netlink_packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage as Message};
use proto::ranges::Cidr;
use rustix::io::Errno;

use super::netlink;

/// Ahead of the rules of VPNs (Tailscale: 5210, wg-quick: 32764), which would take our packets into their tunnel.
const RULE_PRIORITY: u32 = 87;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct NetDevice {
    pub(super) index: u32,
    pub(super) name: String,
    pub(super) mac: String,
    /// Index of a veth's other end, if that is in another namespace.
    pub(super) peer: Option<u32>,
    /// Index of the bridge that the link is a port of.
    pub(super) bridge: Option<u32>,
    pub(super) is_up: bool,
    pub(super) is_tun: bool,
}

pub(super) fn request(message: Message, flags: u16) -> io::Result<Vec<Message>> {
    netlink::request(None, message, flags)
}

pub(super) fn add(message: Message) -> io::Result<bool> {
    match request(message, NLM_F_CREATE | NLM_F_EXCL) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(false),
        outcome => outcome.map(|_| true),
    }
}

// === Links ===

pub(super) fn links() -> io::Result<Vec<NetDevice>> {
    get_links(LinkMessage::default(), NLM_F_DUMP)
}

pub(super) fn link_named(name: &str) -> io::Result<Option<NetDevice>> {
    let mut query = LinkMessage::default();
    query.attributes.push(LinkAttribute::IfName(name.to_owned()));
    Ok(get_links(query, 0)?.pop())
}

pub(super) fn link_at(index: u32) -> io::Result<Option<NetDevice>> {
    let mut query = LinkMessage::default();
    query.header.index = index;
    Ok(get_links(query, 0)?.pop())
}

fn get_links(query: LinkMessage, flags: u16) -> io::Result<Vec<NetDevice>> {
    let replies = match request(Message::GetLink(query), flags) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::NODEV) => Vec::new(),
        replies => replies?,
    };
    let parse = |reply| {
        let Message::NewLink(message) = reply else { return None };
        let mut link = NetDevice {
            index: message.header.index,
            is_up: message.header.flags.contains(LinkFlags::Up),
            ..NetDevice::default()
        };
        let leaves = message.attributes.iter().any(|a| matches!(a, LinkAttribute::LinkNetNsId(_)));
        for attribute in message.attributes {
            match attribute {
                LinkAttribute::IfName(name) => link.name = name,
                LinkAttribute::Address(mac) => link.mac = mac_text(&mac),
                LinkAttribute::Link(peer) if leaves => link.peer = Some(peer),
                LinkAttribute::Controller(bridge) => link.bridge = Some(bridge),
                LinkAttribute::LinkInfo(info) => link.is_tun = info.contains(&LinkInfo::Kind(InfoKind::Tun)),
                _ => {}
            }
        }
        Some(link)
    };
    Ok(replies.into_iter().filter_map(parse).collect())
}

pub(super) fn mac_text(mac: &[u8]) -> String {
    mac.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}

pub(super) fn set_port_options(port: u32, options: Vec<InfoBridgePort>) -> io::Result<()> {
    let mut change = LinkMessage::default();
    change.header.index = port;
    let info = vec![LinkInfo::PortKind(InfoPortKind::Bridge), LinkInfo::PortData(InfoPortData::BridgePort(options))];
    change.attributes.push(LinkAttribute::LinkInfo(info));
    request(Message::NewLink(change), 0).map(drop)
}

pub(super) fn set_up(index: u32, mtu: u32) -> io::Result<()> {
    let mut link = LinkMessage::default();
    (link.header.index, link.header.flags, link.header.change_mask) = (index, LinkFlags::Up, LinkFlags::Up);
    link.attributes.push(LinkAttribute::Mtu(mtu));
    request(Message::SetLink(link), 0).map(drop)
}

pub(super) fn delete_link(index: u32) -> io::Result<()> {
    let mut link = LinkMessage::default();
    link.header.index = index;
    request(Message::DelLink(link), 0).map(drop)
}

pub(super) fn add_address(link: u32, address: Ipv4Addr, prefix: u8) -> io::Result<bool> {
    let mut message = AddressMessage::default();
    (message.header.family, message.header.prefix_len, message.header.index) = (AddressFamily::Inet, prefix, link);
    message.attributes.push(AddressAttribute::Local(address.into()));
    add(Message::NewAddress(message))
}

/// Switches IPv6 on for a link, and gives it an address that is usable at once.
pub(super) fn add_link_local(link: &NetDevice, address: Ipv6Addr) -> io::Result<bool> {
    set_sysctl(&format!("ipv6/conf/{}/accept_ra", link.name), "0")?;
    set_sysctl(&format!("ipv6/conf/{}/disable_ipv6", link.name), "0")?;
    let mut message = AddressMessage::default();
    (message.header.family, message.header.prefix_len) = (AddressFamily::Inet6, 64);
    (message.header.index, message.header.flags) = (link.index, AddressHeaderFlags::Nodad);
    message.attributes.push(AddressAttribute::Address(address.into()));
    add(Message::NewAddress(message))
}

/// `key` is a path below /proc/sys/net.
pub(super) fn has_sysctl(key: &str, value: &str) -> io::Result<bool> {
    Ok(std::fs::read_to_string(format!("/proc/sys/net/{key}"))?.trim() == value)
}

pub(super) fn set_sysctl(key: &str, value: &str) -> io::Result<bool> {
    let differs = !has_sysctl(key, value)?;
    if differs {
        std::fs::write(format!("/proc/sys/net/{key}"), value)?;
    }
    Ok(differs)
}

// === Routes ===

pub(super) fn route(family: AddressFamily, kind: RouteType, link: u32, table: u32) -> RouteMessage {
    let mut route = RouteMessage::default();
    (route.header.address_family, route.header.kind) = (family, kind);
    route.header.protocol = RouteProtocol::Static;
    route.attributes = vec![RouteAttribute::Oif(link), RouteAttribute::Table(table)];
    route
}

/// `ip route add NET dev LINK metric METRIC`.
pub(super) fn add_link_route(net: Cidr, link: u32, metric: u32) -> io::Result<bool> {
    let mut route = route(AddressFamily::Inet, RouteType::Unicast, link, RouteHeader::RT_TABLE_MAIN.into());
    (route.header.destination_prefix_length, route.header.scope) = (net.prefix(), RouteScope::Link);
    route
        .attributes
        .extend([RouteAttribute::Destination(RouteAddress::Inet(net.address())), RouteAttribute::Priority(metric)]);
    add(Message::NewRoute(route))
}

/// `ip route replace NET via GATEWAY dev LINK [mtu MTU]`.
pub(super) fn set_route(net: Cidr, gateway: Ipv4Addr, link: u32, mtu: Option<u32>) -> io::Result<()> {
    let mut route = route(AddressFamily::Inet, RouteType::Unicast, link, RouteHeader::RT_TABLE_MAIN.into());
    route.header.destination_prefix_length = net.prefix();
    route.attributes.extend([
        RouteAttribute::Destination(RouteAddress::Inet(net.address())),
        RouteAttribute::Gateway(RouteAddress::Inet(gateway)),
    ]);
    route.attributes.extend(mtu.map(|mtu| RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)])));
    request(Message::NewRoute(route), NLM_F_CREATE | NLM_F_REPLACE).map(drop)
}

/// `ip route add local default dev LINK table TABLE`: whatever is looked up in that table goes to a local socket.
pub(super) fn add_local_default(family: AddressFamily, link: u32, table: u32) -> io::Result<bool> {
    let mut route = route(family, RouteType::Local, link, table);
    route.header.scope = RouteScope::Host;
    add(Message::NewRoute(route))
}

/// `ip -6 route add default via GATEWAY dev LINK table TABLE`.
pub(super) fn add_default_via(gateway: Ipv6Addr, link: u32, table: u32) -> io::Result<bool> {
    let mut route = route(AddressFamily::Inet6, RouteType::Unicast, link, table);
    route.attributes.push(RouteAttribute::Gateway(RouteAddress::Inet6(gateway)));
    add(Message::NewRoute(route))
}

pub(super) fn all_routes(family: AddressFamily) -> io::Result<impl Iterator<Item = (RouteMessage, u32)>> {
    let mut query = RouteMessage::default();
    query.header.address_family = family;
    Ok(request(Message::GetRoute(query), NLM_F_DUMP)?.into_iter().filter_map(|reply| {
        let Message::NewRoute(route) = reply else { return None };
        let link =
            route.attributes.iter().find_map(|a| if let RouteAttribute::Oif(l) = a { Some(*l) } else { None })?;
        Some((route, link))
    }))
}

/// Destination and link of the IPv4 unicast routes in all tables.
pub(super) fn destinations() -> io::Result<Vec<(Cidr, u32)>> {
    let unicast = all_routes(AddressFamily::Inet)?.filter(|(route, _)| route.header.kind == RouteType::Unicast);
    let destination = |(route, link): (RouteMessage, u32)| {
        route.attributes.iter().find_map(|attribute| match attribute {
            RouteAttribute::Destination(RouteAddress::Inet(address)) => {
                Some((Cidr::containing(*address, route.header.destination_prefix_length).ok()?, link))
            }
            _ => None,
        })
    };
    Ok(unicast.filter_map(destination).collect())
}

// === Rules ===

/// `ip rule add SELECTORS lookup TABLE`.
pub(super) fn add_rule(family: AddressFamily, selectors: Vec<RuleAttribute>, table: u32) -> io::Result<bool> {
    let mut rule = RuleMessage::default();
    (rule.header.family, rule.header.action) = (family, RuleAction::ToTable);
    if selectors.iter().any(|selector| matches!(selector, RuleAttribute::Source(IpAddr::V6(_)))) {
        rule.header.src_len = 128;
    }
    rule.attributes = selectors;
    // systemd-networkd deletes rules that it did not make, except those marked as the kernel's.
    let owner = RuleAttribute::Protocol(RouteProtocol::Kernel);
    rule.attributes.extend([RuleAttribute::Priority(RULE_PRIORITY), RuleAttribute::Table(table), owner]);
    add(Message::NewRule(rule))
}

/// Deletes the rules and routes that this module added for a bridge.
pub(super) fn remove_all(bridge: &str) -> io::Result<()> {
    let index = link_named(bridge)?.map(|link| link.index);
    for family in [AddressFamily::Inet, AddressFamily::Inet6] {
        let mut rule = RuleMessage::default();
        rule.header.family = family;
        rule.attributes = vec![RuleAttribute::Priority(RULE_PRIORITY), RuleAttribute::Iifname(bridge.to_owned())];
        // Each request deletes one matching rule; the last one finds none.
        while request(Message::DelRule(rule.clone()), 0).is_ok() {}
        for (route, link) in all_routes(family)? {
            if Some(link) == index && route.header.protocol == RouteProtocol::Static {
                request(Message::DelRoute(route), 0)?;
            }
        }
    }
    Ok(())
}
