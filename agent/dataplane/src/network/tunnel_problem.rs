//! Names the likeliest cause of a tunnel that fails its probes, and the remedy. Pure.

use std::net::IpAddr;

use proto::command;
use proto::overlay::{OverlayNode, Transport, is_private};

use super::peer_probe::TunnelHealth;
use super::vxlan::{CONTAINER_MTU, OVERHEAD_BYTES, UDP_PORT};

pub(super) struct Evidence {
    pub(super) health: TunnelHealth,
    /// Source address and MTU of this host's route to the peer.
    pub(super) route: Option<(IpAddr, u32)>,
    /// The advertised address is on an interface of this host.
    pub(super) has_own_address: bool,
    pub(super) had_handshake: bool,
    /// Name of the VXLAN device.
    pub(super) device: String,
}

pub(super) fn describe(own: &OverlayNode, peer: &OverlayNode, seen: &Evidence) -> Option<String> {
    let (name, local, (host, transport)) = (&peer.name, own.address?, own.tunnel_to(peer).ok()?);
    let remedy = match (seen.health, transport, seen.route) {
        (TunnelHealth::Works, ..) => return None,
        (TunnelHealth::DropsLargePackets, _, route) => {
            let bytes = route.map_or(CONTAINER_MTU, |(_, mtu)| mtu.min(CONTAINER_MTU + OVERHEAD_BYTES));
            return Some(format!(
                "small packets reach node {name}, but packets of {bytes} bytes do not; set a smaller MTU on this \
                 host's network interface, or on its route to {host}"
            ));
        }
        (TunnelHealth::BadChecksums, ..) => {
            return Some(format!(
                "packets to node {name} arrive only when checksum offload is not used, so this host's network card or \
                 hypervisor computes checksums incorrectly; run `{}` on this host",
                command!("ethtool -K {} tx off", seen.device)
            ));
        }
        (_, Transport::Encrypted { .. }, _) => encrypted_remedy(own, peer, seen)?,
        (_, _, None) => format!("this host has no route to {host}"),
        _ if !seen.has_own_address => {
            format!(
                "this node advertises {local}, which is not an address of this host. If the host's address has just \
                changed, wait a minute for the agent to follow. If the host is behind NAT, start its agent with \
                --encrypt. If you have set --advertise-ip, correct it"
            )
        }
        (_, _, Some((source, _))) if source != local => {
            format!(
                "this node sends from {local} instead of the host's outgoing address, so a cloud provider's source \
                check would drop the packets. Start this node's agent with {}, and allow UDP port {UDP_PORT}",
                command!("--advertise-ip {}", source)
            )
        }
        (TunnelHealth::OneWay, ..) => {
            format!(
                "a firewall is dropping the packets that this node sends. In the firewall, allow UDP port \
                {UDP_PORT} from {local} to {host}, and allow ping on the wh-* interface of {name}"
            )
        }
        _ => format!(
            "allow UDP port {UDP_PORT} between this host and {host}, and allow ping on the wh-* interfaces \
            of both hosts. If there is NAT between the hosts, also start the agent with --encrypt"
        ),
    };
    Some(format!("the tunnel to node {name} gets no answer; {remedy}"))
}

fn encrypted_remedy(own: &OverlayNode, peer: &OverlayNode, seen: &Evidence) -> Option<String> {
    let called = if is_private(peer.address?) && !is_private(own.address?) { own } else { peer };
    let (host, port) = (called.address?, called.wireguard?.port);
    Some(if seen.had_handshake {
        format!(
            "a firewall may be blocking traffic inside the tunnel. On both hosts, allow UDP port {UDP_PORT} on \
            the ww-* devices and ping on the wh-* devices. UDP port {port} of {host} must also stay open"
        )
    } else if own.behind_nat && peer.behind_nat {
        format!(
            "both hosts are behind NAT. If they share a network, allow UDP port {port} in their firewalls. \
            Otherwise, forward UDP port {port} to one host, and start its agent with --advertise-ip set to its public \
            address"
        )
    } else {
        format!("allow UDP port {port} on {host}")
    })
}
