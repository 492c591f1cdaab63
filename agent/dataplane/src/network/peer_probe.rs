//! Pings other nodes' gateways through the tunnels, with a packet of the tunnel's full size. A small one goes with it
//! once a large one is lost, and while the cluster has a delegated zone.
//!
//! Pings are never left to the network card for their checksum, as TCP and UDP are. So a new tunnel also gets two
//! datagrams to closed ports, one with offload and one without.
//!
//! The other kernel answers, so a node passes while its agent and its data plane are away. But its own pings come from
//! its data plane, and the small one carries a `Beacon`, which is what the delegated zone goes by. Never blocks.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::net::{Ipv4Addr, SocketAddrV4};

use rustix::net::SendFlags;
use socket2::{Domain, Protocol, Socket, Type};

use super::beacon::Beacon;

/// Unanswered pings in a row after which a size counts as not passing.
const MISSES_MAX: u32 = 3;
/// Type 8, code 0, the checksum, our identifier, sequence 0. Zeros behind it leave the checksum as it is.
const ECHO_REQUEST: [u8; 8] = [8, 0, 0xa0, 0x86, 0x57, 0x79, 0, 0];
// ICMP type and code.
const ECHO_REPLY: [u8; 2] = [0, 0];
const PORT_UNREACHABLE: [u8; 2] = [3, 3];
const ECHO: [u8; 2] = [8, 0];
const IP_HEADER_BYTES: usize = 20;
/// Room for one round with some hundred nodes.
const BUFFER_BYTES: usize = 2 << 20;
/// Rounds in which checksum offload is tested, unless it fails. A firewall may log each of these datagrams.
const OFFLOAD_ROUNDS: u32 = 8;
/// Traceroute's ports, on which nothing listens: for the datagram with offload, and the one without.
const CLOSED_PORTS: [u16; 2] = [33434, 33435];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TunnelHealth {
    Works,
    DropsLargePackets,
    BadChecksums,
    /// The peer's pings arrive, but it does not answer ours.
    OneWay,
    Silent,
}

#[derive(Debug)]
pub(super) struct PeerProbe {
    icmp: Socket,
    udp: Socket,
    /// By gateway.
    peers: BTreeMap<Ipv4Addr, Rounds>,
}

#[derive(Debug, Default)]
struct Rounds {
    /// Since the last answer to any ping, and to a large one.
    unanswered: [u32; 2],
    /// Since the last ping from the peer.
    unheard: u32,
    /// Since the peer's pings began to arrive. Those of a host that returns can come before its first answer.
    heard: u32,
    /// What the peer's last small ping said.
    beacon: Option<Beacon>,
    /// Since the tunnel began to answer.
    answering: u32,
    /// Datagrams without offload that arrived since the last one with it.
    only_without_offload: u32,
}

impl TunnelHealth {
    pub(super) fn answers(self) -> bool {
        !matches!(self, TunnelHealth::OneWay | TunnelHealth::Silent)
    }
}

impl PeerProbe {
    pub(super) fn on(bridge: &str) -> io::Result<PeerProbe> {
        let icmp = Socket::new(Domain::IPV4, Type::RAW.nonblocking(), Some(Protocol::ICMPV4))?;
        let udp = Socket::new(Domain::IPV4, Type::DGRAM.nonblocking(), None)?;
        for socket in [&icmp, &udp] {
            // Without its route, a probe must not leave by the default route.
            socket.bind_device(Some(bridge.as_bytes()))?;
            rustix::net::sockopt::set_socket_send_buffer_size_force(socket, BUFFER_BYTES)?;
        }
        rustix::net::sockopt::set_socket_recv_buffer_size_force(&icmp, BUFFER_BYTES)?;
        Ok(PeerProbe { icmp, udp, peers: BTreeMap::new() })
    }

    /// Sends one round to each gateway; the number is its tunnel's MTU. What cannot be sent gets no answer.
    pub(super) fn send(&mut self, peers: impl Iterator<Item = (Ipv4Addr, u32)>, beacon: Option<Beacon>) {
        let small = [&ECHO_REQUEST[..], &beacon.map(Beacon::to_bytes).unwrap_or_default()].concat();
        let mut before = std::mem::take(&mut self.peers);
        for (gateway, mtu) in peers {
            let mut large = ECHO_REQUEST.to_vec();
            large.resize(mtu as usize - IP_HEADER_BYTES, 0);
            let mut rounds = before.remove(&gateway).unwrap_or_default();
            // A peer that has a zone must learn that this node has none.
            let has_zone = beacon.is_some() || rounds.beacon.take().is_some_and(|heard| heard != Beacon::default());
            for packet in (has_zone || rounds.unanswered[1] > 0).then_some(&small).into_iter().chain([&large]) {
                let _ = self.icmp.send_to(packet, &SocketAddrV4::new(gateway, 0).into());
            }
            rounds.answering = if rounds.unanswered[0] > MISSES_MAX { 0 } else { rounds.answering.saturating_add(1) };
            if (1..=OFFLOAD_ROUNDS).contains(&rounds.answering) || rounds.only_without_offload > 1 {
                let _ = self.test_offload(gateway);
            }
            rounds.unanswered = rounds.unanswered.map(|n| n.saturating_add(1));
            rounds.heard = if rounds.unheard <= 1 { rounds.heard.saturating_add(1) } else { 0 };
            rounds.unheard = rounds.unheard.saturating_add(1);
            self.peers.insert(gateway, rounds);
        }
    }

    /// The one with offload goes first, so that it is answered if the peer limits the rate of its errors.
    fn test_offload(&self, gateway: Ipv4Addr) -> io::Result<()> {
        let [with, without] = CLOSED_PORTS.map(|port| SocketAddrV4::new(gateway, port));
        rustix::net::sendto(&self.udp, &[0; 2], SendFlags::empty(), &with)?;
        // The kernel sums a datagram itself if it is written in parts.
        for flags in [SendFlags::MORE, SendFlags::empty()] {
            rustix::net::sendto(&self.udp, &[0], flags, &without)?;
        }
        Ok(())
    }

    /// Reads the replies that have come; a bounded number, since containers can send pings too.
    pub(super) fn receive(&mut self) {
        let mut packet = [0; 64];
        for _ in 0..BUFFER_BYTES / 256 {
            let Ok(length) = self.icmp.read(&mut packet) else { return };
            let source = Ipv4Addr::new(packet[12], packet[13], packet[14], packet[15]);
            let (Some(rounds), icmp) = (self.peers.get_mut(&source), &packet[IP_HEADER_BYTES..]) else { continue };
            let is_probe = icmp[4..8] == ECHO_REQUEST[4..];
            // An error quotes the IP and UDP headers of what caused it.
            let port = u16::from_be_bytes([icmp[30], icmp[31]]);
            match [icmp[0], icmp[1]] {
                ECHO_REPLY if is_probe && length == packet.len() => rounds.unanswered = [0, 0],
                ECHO_REPLY if is_probe => rounds.unanswered[0] = 0,
                ECHO if is_probe => {
                    rounds.unheard = 0;
                    if length < packet.len() {
                        let payload = packet.get(IP_HEADER_BYTES + ECHO_REQUEST.len()..length).unwrap_or_default();
                        rounds.beacon = Some(Beacon::from_bytes(payload));
                    }
                }
                PORT_UNREACHABLE if port == CLOSED_PORTS[0] => rounds.only_without_offload = 0,
                PORT_UNREACHABLE if port == CLOSED_PORTS[1] => rounds.only_without_offload += 1,
                _ => {}
            }
        }
    }

    /// What each peer has said, unless it is too early to tell. One that is silent either way counts as withdrawn.
    pub(super) fn beacons(&self) -> impl Iterator<Item = (Ipv4Addr, Beacon)> {
        self.peers.iter().filter_map(|(gateway, rounds)| {
            let is_silent = rounds.unanswered[0].max(rounds.unheard) > MISSES_MAX;
            Some((
                *gateway,
                if is_silent { Beacon { is_withdrawn: true, ..Beacon::default() } } else { rounds.beacon? },
            ))
        })
    }

    pub(super) fn health(&self, gateway: Ipv4Addr) -> TunnelHealth {
        let Some(rounds) = self.peers.get(&gateway) else { return TunnelHealth::Works };
        match rounds.unanswered.map(|sent| sent > MISSES_MAX) {
            [true, true] if rounds.unheard <= 1 && rounds.heard >= MISSES_MAX => TunnelHealth::OneWay,
            [true, true] => TunnelHealth::Silent,
            [false, true] => TunnelHealth::DropsLargePackets,
            _ if rounds.only_without_offload > MISSES_MAX => TunnelHealth::BadChecksums,
            _ => TunnelHealth::Works,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::super::namespace;
    use super::*;

    /// The node is its own peer.
    const PEER: Ipv4Addr = Ipv4Addr::LOCALHOST;

    fn set_loopback(state: &str) {
        assert!(Command::new("ip").args(["link", "set", "lo", state]).status().unwrap().success());
    }

    /// Returns how many pings have arrived so far.
    fn round(probe: &mut PeerProbe, mtu: u32, beacon: Option<Beacon>) -> u32 {
        probe.send([(PEER, mtu)].into_iter(), beacon);
        probe.receive();
        let counters = std::fs::read_to_string("/proc/thread-self/net/snmp").unwrap();
        let mut rows = counters.lines().filter(|row| row.starts_with("Icmp:")).map(str::split_whitespace);
        let mut columns = rows.next().unwrap().zip(rows.next().unwrap());
        columns.find(|(name, _)| *name == "InEchos").unwrap().1.parse().unwrap()
    }

    #[test]
    fn a_tunnel_that_works_gets_one_ping_unless_either_end_has_a_zone() {
        namespace::in_new(|| {
            set_loopback("up");
            let (mut probe, zone) = (PeerProbe::on("lo").unwrap(), Beacon { is_withdrawn: true, ..Beacon::default() });
            let beacons = [None, None, Some(zone), None, None];
            assert_eq!(beacons.map(|beacon| round(&mut probe, 1_450, beacon)), [1, 2, 4, 6, 7]);
            // A peer that falls silent about its zone is told once more, and then forgotten.
            probe.peers.get_mut(&PEER).unwrap().beacon = Some(zone);
            probe.send([(PEER, 1_450)].into_iter(), None);
            assert_eq!(probe.beacons().count(), 0);
            probe.receive();
            assert_eq!(round(&mut probe, 1_450, None), 10);
        });
    }

    #[test]
    fn the_fourth_lost_ping_tells_a_silent_tunnel_from_one_that_drops_large_packets() {
        // No IP packet has 70 000 bytes.
        for (state, mtu, fault) in
            [("up", 70_000, TunnelHealth::DropsLargePackets), ("down", 1_450, TunnelHealth::Silent)]
        {
            namespace::in_new(move || {
                set_loopback("up");
                let mut probe = PeerProbe::on("lo").unwrap();
                round(&mut probe, 1_450, None);
                set_loopback(state);
                for expected in [TunnelHealth::Works, TunnelHealth::Works, TunnelHealth::Works, fault] {
                    round(&mut probe, mtu, None);
                    assert_eq!(probe.health(PEER), expected);
                }
                set_loopback("up");
                round(&mut probe, 1_450, None);
                assert_eq!(probe.health(PEER), TunnelHealth::Works);
            });
        }
    }
}
