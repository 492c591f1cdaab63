//! What nodes know of each other to connect their containers, and which kind of tunnel joins two of them.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};

use crate::assignment::NodeNetwork;
use crate::id::NodeId;

/// Not WireGuard's usual 51820, which a VPN on the same host is likely to have.
pub const WIREGUARD_PORT: u16 = 51877;
pub const VXLAN_PORT: u16 = 4789;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OverlayNode {
    pub id: NodeId,
    pub name: String,
    pub network: NodeNetwork,
    /// Where its tunnels end; `None` if it has no IPv4 address, or an agent of the first release.
    pub address: Option<Ipv4Addr>,
    pub up: bool,
    pub wireguard: Option<WireguardInfo>,
    /// All its tunnels must be encrypted.
    #[serde(default)]
    pub encrypt: bool,
    /// It has a private address, but reaches the servers over the internet.
    #[serde(default)]
    pub behind_nat: bool,
    /// An operator wants it empty, so its health URL fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub draining: bool,
    /// Further addresses from which its host may call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_addresses: Vec<Ipv4Addr>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WireguardInfo {
    pub public_key: WireguardKey,
    pub port: u16,
}

/// A public key. As text it is base64, as `wg` prints it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WireguardKey(pub [u8; 32]);

/// How one node sends to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Plain,
    /// Without an endpoint, the other node cannot be dialled and has to call first.
    Encrypted {
        key: WireguardKey,
        endpoint: Option<SocketAddr>,
    },
}

/// The networks of RFC 1918, and 100.64.0.0/10, which mesh VPNs use.
pub fn is_private(address: Ipv4Addr) -> bool {
    address.is_private() || matches!(address.octets(), [100, 64..128, ..])
}

impl OverlayNode {
    /// The peer's address and the way there, or why there is none. Both ends come to the same kind.
    pub fn tunnel_to(&self, peer: &OverlayNode) -> Result<(Ipv4Addr, Transport), String> {
        let (own, host) = (self.tunnel_address()?, peer.tunnel_address()?);
        let (name, other) = (&self.name, &peer.name);
        let same_port = self.wireguard.map(|w| w.port) == peer.wireguard.map(|w| w.port);
        if own == host && self.behind_nat {
            return Err(format!(
                "{name} and {other} are both behind NAT; forward the WireGuard port to one of these \
                 nodes, and start its agent with --advertise-ip set to its public address"
            ));
        }
        if own == host && (is_private(own) || same_port) {
            return Err(format!(
                "{name} and {other} both have the address {own}; give one of these nodes a different \
                 address with --advertise-ip"
            ));
        }
        if !self.encrypt && !peer.encrypt {
            return Ok((host, Transport::Plain));
        }
        let Some(wireguard) = self.wireguard.and(peer.wireguard) else {
            return Err(format!(
                "the tunnel between {name} and {other} needs WireGuard on both nodes; upgrade all servers and agents"
            ));
        };
        let endpoint = (is_private(own) || !is_private(host)).then_some((host, wireguard.port).into());
        Ok((host, Transport::Encrypted { key: wireguard.public_key, endpoint }))
    }

    pub fn tunnel_address(&self) -> Result<Ipv4Addr, String> {
        self.address.ok_or_else(|| {
            format!(
                "{} has no IPv4 address for tunnels; start its agent with --advertise-ip (an older agent must be \
                 upgraded first)",
                self.name
            )
        })
    }

    /// How the node is reached, for `ctl get nodes -o wide`.
    pub fn reached_by(&self) -> String {
        match (self.address, self.wireguard) {
            (Some(address), _) if !self.encrypt => format!("vxlan {address}"),
            (Some(_), Some(_)) if self.behind_nat => "wireguard, behind NAT".to_owned(),
            (Some(address), Some(wireguard)) => format!("wireguard {address}:{}", wireguard.port),
            _ => "none".to_owned(),
        }
    }
}

impl std::fmt::Display for WireguardKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&STANDARD.encode(self.0))
    }
}

impl std::str::FromStr for WireguardKey {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<WireguardKey, Self::Err> {
        let bytes = STANDARD.decode(text).ok().and_then(|bytes| bytes.try_into().ok());
        bytes.map(WireguardKey).ok_or("a WireGuard key must be 32 bytes, encoded in base64")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(address: [u8; 4], encrypt: bool) -> OverlayNode {
        OverlayNode {
            id: NodeId(1),
            name: "n".to_owned(),
            network: NodeNetwork { subnet: [10, 210, 0, 0].into(), prefix: 24, gateway: [10, 210, 0, 1].into() },
            address: Some(address.into()),
            up: true,
            wireguard: Some(WireguardInfo { public_key: WireguardKey([1; 32]), port: 7 }),
            other_addresses: Vec::new(),
            encrypt,
            behind_nat: false,
            draining: false,
        }
    }

    #[test]
    fn one_end_that_wants_encryption_gets_it_or_no_tunnel() {
        let (private, public) = (node([10, 0, 0, 1], false), node([192, 0, 2, 1], true));
        let way = |from: &OverlayNode, to| from.tunnel_to(to).ok().map(|(_, transport)| transport);
        let encrypted = |endpoint| Some(Transport::Encrypted { key: WireguardKey([1; 32]), endpoint });
        assert_eq!(way(&node([100, 64, 0, 1], false), &private), Some(Transport::Plain));
        assert_eq!(way(&private, &public), encrypted(Some(([192, 0, 2, 1], 7).into())));
        assert_eq!(way(&public, &private), encrypted(None));
        let keyless = OverlayNode { wireguard: None, ..private.clone() };
        assert_eq!([way(&keyless, &public), way(&public, &keyless), way(&private, &private)], [None; 3]);
    }
}
