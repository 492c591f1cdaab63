//! A WireGuard device's settings, and the smallest change from those it has to those that are wanted. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use gotatun::x25519::StaticSecret;
use proto::overlay::WireguardKey;

/// Keeps a NAT's mapping open.
pub(super) const KEEPALIVE_SECONDS: u16 = 25;

pub type Peers = BTreeMap<WireguardKey, Peer>;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Peer {
    pub allowed: Vec<Ipv4Addr>,
    pub endpoint: Option<SocketAddr>,
}

#[derive(Debug, Default)]
pub(super) struct DeviceState {
    pub(super) public_key: Option<WireguardKey>,
    pub(super) port: u16,
    pub(super) peers: Peers,
    /// Peers with which there was a handshake.
    pub(super) met: BTreeSet<WireguardKey>,
}

#[derive(Default)]
pub(super) struct Change {
    pub(super) private_key: Option<StaticSecret>,
    pub(super) port: Option<u16>,
    pub(super) remove: Vec<WireguardKey>,
    pub(super) put: Peers,
}

impl Change {
    /// An endpoint that the device has learned from a peer's packets stays, unless the wanted one differs from `written`.
    pub(super) fn between(state: &DeviceState, written: &Peers, wanted: &Peers) -> Change {
        let remove = state.peers.keys().filter(|key| !wanted.contains_key(key)).copied().collect();
        let put = |(key, peer): (&WireguardKey, &Peer)| {
            let has_moved = written.get(key).map_or(!state.met.contains(key), |old| old.endpoint != peer.endpoint);
            let endpoint = match state.peers.get(key) {
                Some(present) if has_moved => peer.endpoint.or(present.endpoint),
                Some(present) => present.endpoint.or(peer.endpoint),
                // A peer behind NAT that has a new key is still where it was.
                None => {
                    peer.endpoint.or_else(|| state.peers.values().find(|old| old.allowed == peer.allowed)?.endpoint)
                }
            };
            Some((*key, Peer { endpoint, ..peer.clone() })).filter(|(_, peer)| state.peers.get(key) != Some(peer))
        };
        Change { remove, put: wanted.iter().filter_map(put).collect(), ..Change::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.private_key.is_none() && self.port.is_none() && self.remove.is_empty() && self.put.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(key: u8, port: Option<u16>) -> Peers {
        let endpoint = port.map(|port| ([192, 0, 2, 1], port).into());
        [(WireguardKey([key; 32]), Peer { allowed: vec![[247, 10, 210, 1].into()], endpoint })].into()
    }

    #[test]
    fn a_learned_endpoint_stays_until_the_peer_moves_and_outlives_its_key() {
        let state = DeviceState { peers: peers(1, Some(9)), met: [WireguardKey([1; 32])].into(), ..Default::default() };
        assert!(Change::between(&state, &peers(1, Some(5)), &peers(1, Some(5))).is_empty());
        assert!(Change::between(&state, &Peers::new(), &peers(1, Some(5))).is_empty(), "after a restart");
        assert_eq!(Change::between(&state, &peers(1, Some(5)), &peers(1, Some(6))).put, peers(1, Some(6)));
        let rotated = Change::between(&state, &peers(1, None), &peers(2, None));
        assert_eq!((rotated.remove, rotated.put), (vec![WireguardKey([1; 32])], peers(2, Some(9))));
    }
}
