//! HAProxy's PROXY protocol, versions 1 and 2: a header that tells the client's address. Pure.

use std::net::{IpAddr, SocketAddr};

const V1: &[u8] = b"PROXY ";
const V1_MAX_BYTES: usize = 107;
const V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

#[derive(Debug, PartialEq, Eq)]
pub enum ProxyHeader {
    Incomplete,
    Invalid,
    /// `client` is `None` for the balancer's own connections, such as health checks.
    Complete {
        length: usize,
        client: Option<SocketAddr>,
    },
}

pub fn parse(bytes: &[u8]) -> ProxyHeader {
    let parsed = match bytes {
        _ if bytes.starts_with(V1) => parse_v1(bytes),
        _ if bytes.starts_with(V2) => parse_v2(&bytes[V2.len()..]),
        _ => (V1.starts_with(bytes) || V2.starts_with(bytes)).then_some(ProxyHeader::Incomplete),
    };
    parsed.unwrap_or(ProxyHeader::Invalid)
}

fn parse_v1(bytes: &[u8]) -> Option<ProxyHeader> {
    let Some(end) = bytes.windows(2).take(V1_MAX_BYTES - 1).position(|pair| pair == b"\r\n") else {
        return (bytes.len() < V1_MAX_BYTES).then_some(ProxyHeader::Incomplete);
    };
    let client = match Vec::from_iter(str::from_utf8(&bytes[..end]).ok()?.split(' '))[..] {
        [_, "UNKNOWN", ..] => None,
        [_, "TCP4" | "TCP6", from, _, port, _] => {
            Some((from.parse::<IpAddr>().ok()?.to_canonical(), port.parse().ok()?).into())
        }
        _ => return None,
    };
    Some(ProxyHeader::Complete { length: end + 2, client })
}

fn parse_v2(bytes: &[u8]) -> Option<ProxyHeader> {
    let [command, family, high, low, rest @ ..] = bytes else { return Some(ProxyHeader::Incomplete) };
    let Some(body) = rest.get(..usize::from(u16::from_be_bytes([*high, *low]))) else {
        return Some(ProxyHeader::Incomplete);
    };
    let port = |at: usize| Some(u16::from_be_bytes(*body.get(at..)?.first_chunk()?));
    let client = match (command, family) {
        (0x21, 0x11) => Some((*body.first_chunk::<4>()?, port(8)?).into()),
        (0x21, 0x21) => Some((IpAddr::from(*body.first_chunk::<16>()?).to_canonical(), port(32)?).into()),
        (0x20, _) | (0x21, 0) => None,
        _ => return None,
    };
    Some(ProxyHeader::Complete { length: V2.len() + 4 + body.len(), client })
}

/// Empty for version 0.
pub fn header(version: u32, client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    let is_v4 = client.is_ipv4() && server.is_ipv4();
    let [(from, from_bytes), (to, to_bytes)] = [client.ip(), server.ip()].map(|address| match address {
        IpAddr::V4(v4) if is_v4 => (address, v4.octets().to_vec()),
        IpAddr::V4(v4) => (v4.to_ipv6_mapped().into(), v4.to_ipv6_mapped().octets().to_vec()),
        IpAddr::V6(v6) => (address, v6.octets().to_vec()),
    });
    let (family, start) = if is_v4 { ("TCP4", [0x21, 0x11, 0, 12]) } else { ("TCP6", [0x21, 0x21, 0, 36]) };
    match version {
        0 => Vec::new(),
        1 => format!("PROXY {family} {from} {to} {} {}\r\n", client.port(), server.port()).into(),
        _ => [V2, &start, &from_bytes, &to_bytes, &client.port().to_be_bytes(), &server.port().to_be_bytes()].concat(),
    }
}
