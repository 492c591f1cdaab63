//! Names the likeliest cause of a tunnel that fails its probes, and the remedy. Pure.

use std::net::IpAddr;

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
                "small packets reach node {name}, but those of {bytes} bytes do not; lower the MTU of the route to {host}"
            ));
        }
        (TunnelHealth::BadChecksums, ..) => {
            return Some(format!(
                "packets to node {name} arrive only without checksum offload, so this host's network card or hypervisor \
                 gets it wrong; run `ethtool -K {} tx off` here",
                seen.device
            ));
        }
        (_, Transport::Encrypted { .. }, _) => encrypted_remedy(own, peer, seen)?,
        (_, _, None) => format!("this host has no route to {host}"),
        _ if !seen.has_own_address => {
            format!("{local} is no address of this host: correct --advertise-ip, or add --encrypt if it is a NAT's")
        }
        (_, _, Some((source, _))) if source != local => format!(
            "{local} is not the address of this host's route there, which a cloud's source check drops: use \
             --advertise-ip {source}, or turn that check off; also allow UDP port {UDP_PORT}"
        ),
        (TunnelHealth::OneWay, ..) => format!(
            "its packets arrive here, so a firewall drops ours: allow UDP port {UDP_PORT} from {local} to {host}, and ping \
             on the bridge there"
        ),
        _ => format!(
            "allow UDP port {UDP_PORT} between this host and {host}, and ping on their bridges; if there is NAT between \
             them, use --encrypt"
        ),
    };
    Some(format!("the tunnel to node {name} gets no answer; {remedy}"))
}

fn encrypted_remedy(own: &OverlayNode, peer: &OverlayNode, seen: &Evidence) -> Option<String> {
    let called = if is_private(peer.address?) && !is_private(own.address?) { own } else { peer };
    let (host, port) = (called.address?, called.wireguard?.port);
    Some(if seen.had_handshake {
        format!(
            "WireGuard has connected before: allow UDP port {UDP_PORT} on the ww-* devices of both hosts and ping on their \
             bridges, and check UDP port {port} of {host}"
        )
    } else if own.behind_nat && peer.behind_nat {
        format!(
            "both are behind NAT: forward UDP port {port} to one of them, and start that agent with --advertise-ip of its \
             public address; if they share a network, allow that port"
        )
    } else {
        format!("allow UDP port {port} on {host}")
    })
}
