//! Creates, reads and changes a device of the kernel's WireGuard, by netlink.

use std::io;
use std::net::IpAddr;

use netlink_packet_core::NLM_F_DUMP;
use netlink_packet_generic::GenlMessage;
use netlink_packet_generic::ctrl::nlas::GenlCtrlAttrs;
use netlink_packet_generic::ctrl::{GenlCtrl, GenlCtrlCmd};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::link::{InfoKind, LinkAttribute, LinkInfo, LinkMessage};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr as OfAddress, WireguardAttribute as OfDevice,
    WireguardCmd, WireguardMessage, WireguardPeer, WireguardPeerAttribute as OfPeer, WireguardPeerFlags,
};
use proto::overlay::WireguardKey;
use rustix::io::Errno;
use rustix::net::netlink::GENERIC;

use super::config::{Change, DeviceState, KEEPALIVE_SECONDS};
use crate::network::{netlink, routes};

/// An attribute has room for 64 KiB.
const PEERS_IN_A_MESSAGE: usize = 200;

/// Returns false if the kernel has no WireGuard.
pub(super) fn create(name: &str) -> io::Result<bool> {
    let mut link = LinkMessage::default();
    link.attributes = vec![
        LinkAttribute::IfName(name.to_owned()),
        LinkAttribute::LinkInfo(vec![LinkInfo::Kind(InfoKind::Wireguard)]),
    ];
    match routes::add(RouteNetlinkMessage::NewLink(link)) {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::OPNOTSUPP) => Ok(false),
        outcome => outcome.map(|_| true),
    }
}

pub(super) fn get(index: u32) -> io::Result<DeviceState> {
    let mut state = DeviceState::default();
    for attribute in request(WireguardCmd::GetDevice, vec![OfDevice::IfIndex(index)], NLM_F_DUMP)? {
        match attribute {
            OfDevice::PublicKey(key) => state.public_key = Some(WireguardKey(key)),
            OfDevice::ListenPort(port) => state.port = port,
            OfDevice::Peers(peers) => peers.iter().for_each(|peer| read_peer(&mut state, &peer.0)),
            _ => {}
        }
    }
    Ok(state)
}

/// The kernel may split a peer over two messages; each part begins with the key.
fn read_peer(state: &mut DeviceState, attributes: &[OfPeer]) {
    let Some(&OfPeer::PublicKey(key)) = attributes.first() else { return };
    let peer = state.peers.entry(WireguardKey(key)).or_default();
    let address = |part: &OfAddress| if let OfAddress::IpAddr(IpAddr::V4(ip)) = part { Some(*ip) } else { None };
    for attribute in attributes {
        match attribute {
            OfPeer::Endpoint(endpoint) => peer.endpoint = Some(*endpoint),
            OfPeer::LastHandshake(at) => state.met.extend((at.seconds > 0).then_some(WireguardKey(key))),
            OfPeer::AllowedIps(nets) => peer.allowed.extend(nets.iter().flat_map(|net| &net.0).filter_map(address)),
            _ => {}
        }
    }
}

pub(super) fn set(index: u32, change: &Change) -> io::Result<()> {
    let removal =
        |key: &WireguardKey| WireguardPeer(vec![OfPeer::PublicKey(key.0), OfPeer::Flags(WireguardPeerFlags::RemoveMe)]);
    let mut peers: Vec<WireguardPeer> = change.remove.iter().map(removal).collect();
    for (key, peer) in &change.put {
        let host =
            |ip| vec![OfAddress::Family(WireguardAddressFamily::Ipv4), OfAddress::IpAddr(ip), OfAddress::Cidr(32)];
        let mut attributes = vec![
            OfPeer::PublicKey(key.0),
            OfPeer::Flags(WireguardPeerFlags::ReplaceAllowedIps),
            OfPeer::PersistentKeepalive(KEEPALIVE_SECONDS),
            OfPeer::AllowedIps(peer.allowed.iter().map(|ip| WireguardAllowedIp(host((*ip).into()))).collect()),
        ];
        attributes.extend(peer.endpoint.map(OfPeer::Endpoint));
        peers.push(WireguardPeer(attributes));
    }
    let own = change.private_key.iter().map(|key| OfDevice::PrivateKey(key.to_bytes()));
    let peers = peers.chunks(PEERS_IN_A_MESSAGE).map(|peers| OfDevice::Peers(peers.to_vec()));
    for attribute in own.chain(change.port.map(OfDevice::ListenPort)).chain(peers) {
        request(WireguardCmd::SetDevice, vec![OfDevice::IfIndex(index), attribute], 0)?;
    }
    Ok(())
}

fn request(cmd: WireguardCmd, attributes: Vec<OfDevice>, flags: u16) -> io::Result<Vec<OfDevice>> {
    let query = GenlCtrl { cmd: GenlCtrlCmd::GetFamily, nlas: vec![GenlCtrlAttrs::FamilyName("wireguard".to_owned())] };
    let replies = netlink::request(Some(GENERIC), GenlMessage::from_payload(query), 0)?;
    let id = |attribute| if let GenlCtrlAttrs::FamilyId(id) = attribute { Some(id) } else { None };
    let family = replies.into_iter().flat_map(|reply| reply.payload.nlas).find_map(id).ok_or(Errno::OPNOTSUPP)?;
    let mut message = GenlMessage::from_payload(WireguardMessage { cmd, attributes });
    message.set_resolved_family_id(family);
    Ok(netlink::request(Some(GENERIC), message, flags)?
        .into_iter()
        .flat_map(|reply| reply.payload.attributes)
        .collect())
}
