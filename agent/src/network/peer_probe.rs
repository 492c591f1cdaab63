//! Pings other nodes' gateways through the tunnels, with a small packet and with one of the tunnel's full size.
//!
//! The other kernel answers, so a node passes while its agent and its data plane are away. Never blocks.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddrV4};

use socket2::{Domain, Protocol, Socket, Type};

/// Unanswered pings in a row after which a size counts as not passing.
const MISSES_MAX: u32 = 3;
/// Type 8, code 0, the checksum, our identifier, sequence 0. Zeros behind it leave the checksum as it is.
const ECHO_REQUEST: [u8; 8] = [8, 0, 0xa0, 0x86, 0x57, 0x79, 0, 0];
const IP_HEADER_BYTES: usize = 20;
/// Room for one round of replies from some hundred nodes.
const RECEIVE_BUFFER_BYTES: usize = 2 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TunnelHealth {
    Works,
    DropsLargePackets,
    Silent,
}

#[derive(Debug)]
pub(super) struct PeerProbe {
    socket: Socket,
    /// Small and large pings sent to each gateway since its last answer of that size.
    unanswered: BTreeMap<Ipv4Addr, [u32; 2]>,
}

impl PeerProbe {
    pub(super) fn on(bridge: &str) -> io::Result<PeerProbe> {
        let socket = Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(Protocol::ICMPV4))?;
        // Without its route, a ping must not leave by the default route.
        socket.bind_device(Some(bridge.as_bytes()))?;
        rustix::net::sockopt::set_socket_recv_buffer_size_force(&socket, RECEIVE_BUFFER_BYTES)?;
        Ok(PeerProbe { socket, unanswered: BTreeMap::new() })
    }

    /// Sends one round to each gateway; the number is its tunnel's MTU.
    pub(super) fn send(&mut self, peers: impl Iterator<Item = (Ipv4Addr, u32)>) {
        let before = std::mem::take(&mut self.unanswered);
        for (gateway, mtu) in peers {
            let mut large = ECHO_REQUEST.to_vec();
            large.resize(mtu as usize - IP_HEADER_BYTES, 0);
            for packet in [&ECHO_REQUEST[..], &large] {
                // One that cannot be sent is one without an answer.
                let _ = self.socket.send_to(packet, &SocketAddrV4::new(gateway, 0).into());
            }
            self.unanswered.insert(gateway, before.get(&gateway).unwrap_or(&[0; 2]).map(|n| n.saturating_add(1)));
        }
    }

    /// Reads the replies that have come; a bounded number, since containers can send pings too.
    pub(super) fn receive(&mut self) {
        let mut packet = [0; 64];
        for _ in 0..RECEIVE_BUFFER_BYTES / 256 {
            let Ok(length) = self.socket.read(&mut packet) else { return };
            let (source, icmp) =
                (Ipv4Addr::new(packet[12], packet[13], packet[14], packet[15]), &packet[IP_HEADER_BYTES..]);
            if let Some(unanswered) =
                self.unanswered.get_mut(&source).filter(|_| icmp[0] == 0 && icmp[4..8] == ECHO_REQUEST[4..])
            {
                unanswered[usize::from(length == packet.len())] = 0;
            }
        }
    }

    pub(super) fn health(&self, gateway: Ipv4Addr) -> TunnelHealth {
        match self.unanswered.get(&gateway).unwrap_or(&[0; 2]).map(|sent| sent > MISSES_MAX) {
            [_, false] => TunnelHealth::Works,
            [false, true] => TunnelHealth::DropsLargePackets,
            [true, true] => TunnelHealth::Silent,
        }
    }
}
