//! Sets up the network namespace of a container that has started, and finds its port on the bridge. All calls block.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;

use netlink_packet_route::AddressFamily::Inet6;
use netlink_packet_route::link::InfoBridgePort;
use netlink_packet_route::rule::{RuleAttribute, RulePortRange};
use proto::ranges::Ranges;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::plan::{Interface, link_local};
use super::routes::{self, NetDevice};
use super::{nftables, ruleset};

/// The routing table, inside a container, for replies to IPv6 clients.
const REPLY_TABLE: u32 = 87;
/// Higher than that of the route through the gateway.
const UNUSED_METRIC: u32 = 1_000;

/// What a container's namespace should have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamespaceSetup {
    pub pid: i64,
    pub address: Ipv4Addr,
    pub gateway: Ipv4Addr,
    /// Container ports that IPv6 clients reach through published ports.
    pub ipv6_ports: BTreeSet<u16>,
    /// The ranges that may lie behind a tunnel, and its MTU. Left to path MTU discovery, a container would lose its first
    /// large datagram, and with br_netfilter every one to a service address.
    pub tunnelled: Option<(Ranges, u32)>,
    /// The cluster's ranges, for a container that may be a VPN client. Such a client sends all into its tunnel but the
    /// networks that it finds routed without a gateway, so each range gets such a route, too, which is never chosen.
    pub local: Option<Ranges>,
}

/// Runs `act` in a network namespace, on a thread that ends there.
pub fn within<T: Send>(namespace: &File, act: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let enter = || {
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        act()
    };
    std::thread::scope(|scope| scope.spawn(enter).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Runs `act` in a new, empty network namespace.
#[cfg(test)]
pub(super) fn in_new(act: impl FnOnce() + Send) {
    use std::io::Read;
    use std::process::{Command, Stdio};

    let mut holder = Command::new("unshare")
        .args(["--net", "sh", "-c", "echo; read x"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("unshare");
    holder.stdout.take().expect("piped").read_exact(&mut [0]).expect("a network namespace needs root");
    let own = of_process(holder.id().into()).expect("it runs");
    holder.wait().expect("it ends with its input");
    let entered = within(&own, || {
        act();
        Ok(())
    });
    entered.expect("root may enter it");
}

pub fn of_process(pid: i64) -> io::Result<File> {
    File::open(format!("/proc/{pid}/ns/net"))
}

pub fn set_up(setup: &NamespaceSetup, bridge: &str) -> io::Result<Interface> {
    let namespace = of_process(setup.pid)?;
    let (inside, port) = veth_pair(&namespace, bridge)?;
    // With br_netfilter, a packet that a service address sends back to its sender leaves by the port it came from.
    routes::set_port_options(port.index, vec![InfoBridgePort::HairpinMode(true)])?;
    let ipv6 = within(&namespace, || {
        routes::set_sysctl(&format!("ipv4/conf/{}/route_localnet", inside.name), "1")?;
        let (tunnelled, mtu) = setup.tunnelled.unzip();
        for net in tunnelled.or(setup.local).into_iter().flat_map(|ranges| [ranges.containers, ranges.services]) {
            routes::set_route(net, setup.gateway, inside.index, mtu)?;
            if setup.local.is_some() {
                routes::add_link_route(net, inside.index, UNUSED_METRIC)?;
            }
        }
        nftables::run(&ruleset::in_container(setup.gateway).load())?;
        Ok(!setup.ipv6_ports.is_empty() && route_ipv6_replies(setup, &inside).is_ok())
    })?;
    Ok(Interface { port: port.name, mac: inside.mac, pid: setup.pid, ipv6 })
}

/// The port on `bridge` of the container with this process.
pub fn port_of(pid: i64, bridge: &str) -> io::Result<String> {
    Ok(veth_pair(&of_process(pid)?, bridge)?.1.name)
}

/// The container's end and the host's. Finding it also proves that the process id has not gone to another program.
fn veth_pair(namespace: &File, bridge: &str) -> io::Result<(NetDevice, NetDevice)> {
    let bridge = routes::link_named(bridge)?.ok_or(io::ErrorKind::NotFound)?;
    for inside in within(namespace, routes::links)? {
        if let Some(port) = inside.peer.map(routes::link_at).transpose()?.flatten()
            && (port.bridge, port.peer) == (Some(bridge.index), Some(inside.index))
        {
            return Ok((inside, port));
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

/// Only replies get an IPv6 route. With a default route, programs would try IPv6 for their own connections, and fail.
fn route_ipv6_replies(setup: &NamespaceSetup, link: &NetDevice) -> io::Result<()> {
    let address = link_local(setup.address);
    routes::add_link_local(link, address)?;
    routes::add_default_via(link_local(setup.gateway), link.index, REPLY_TABLE)?;
    // A UDP reply has no source address yet when it is routed, only a port.
    let ports = setup.ipv6_ports.iter().map(|&p| RuleAttribute::SourcePortRange(RulePortRange { start: p, end: p }));
    for selector in ports.chain([RuleAttribute::Source(address.into())]) {
        routes::add_rule(Inet6, vec![selector], REPLY_TABLE)?;
    }
    Ok(())
}

/// Names of the host's interfaces.
pub fn host_interfaces() -> BTreeSet<String> {
    let table = std::fs::read_to_string("/proc/thread-self/net/dev").unwrap_or_default();
    table.lines().filter_map(|line| Some(line.split_once(':')?.0.trim().to_owned())).collect()
}

/// Whether the host has an IPv6 address of global scope, so that IPv6 clients can reach it.
pub fn host_has_ipv6() -> bool {
    let table = std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
    table.lines().any(|line| line.split_whitespace().nth(3) == Some("00"))
}
