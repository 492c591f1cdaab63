//! The parts of DNS messages that are read and written by hand: sizes, the question, the OPT record, a bare failure.
//!
//! Pure; never touches a socket. `packet` and `fast` answer with it, `upstream` relays with it.

use hickory_proto::op::ResponseCode;

pub const HEADER_BYTES: usize = 12;
/// Maximum UDP reply size without EDNS (RFC 1035 section 4.2.1).
pub const UDP_PLAIN_MAX_BYTES: usize = 512;
/// Maximum UDP reply size with EDNS, chosen to avoid IP fragmentation (DNS flag day 2020).
pub const UDP_MAX_BYTES: usize = 1_232;
/// Maximum size of a forwarded UDP reply: the EDNS size that resolvers commonly advertise.
pub const UDP_RELAYED_MAX_BYTES: usize = 4_096;
/// Includes the terminating zero byte.
pub(super) const NAME_MAX_BYTES: usize = 255;
/// The highest EDNS version there is.
pub(super) const EDNS_VERSION: u8 = 0;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Transport {
    Udp,
    Tcp,
}

/// Maximum reply size in bytes, given the EDNS size that the query advertises.
pub(super) fn limit(transport: Transport, offered: Option<u16>) -> usize {
    match (transport, offered) {
        (Transport::Tcp, _) => usize::from(u16::MAX),
        (Transport::Udp, None) => UDP_PLAIN_MAX_BYTES,
        (Transport::Udp, Some(size)) => usize::from(size).clamp(UDP_PLAIN_MAX_BYTES, UDP_MAX_BYTES),
    }
}

/// Appends an OPT record to a finished reply and increments the header's additional count.
pub(super) fn push_opt(out: &mut Vec<u8>, rcode_high: u8, dnssec_ok: bool) {
    let [size_high, size_low] = (UDP_MAX_BYTES as u16).to_be_bytes();
    let flags = if dnssec_ok { 0x80 } else { 0 };
    out.extend_from_slice(&[0, 0, 41, size_high, size_low, rcode_high, EDNS_VERSION, flags, 0, 0, 0]);
    let additional = u16::from_be_bytes([out[10], out[11]]).saturating_add(1);
    out[10..HEADER_BYTES].copy_from_slice(&additional.to_be_bytes());
}

/// Writes an error reply to `packet`; returns false if `packet` is shorter than a header. Echoes the question, because
/// stub resolvers discard replies that do not.
pub(super) fn failure(packet: &[u8], rcode: ResponseCode, out: &mut Vec<u8>) -> bool {
    let Some(header) = packet.first_chunk::<HEADER_BYTES>() else { return false };
    let question = if header[4..6] == [0, 1] { question(packet) } else { None };
    out.clear();
    out.extend_from_slice(&header[..2]);
    out.extend_from_slice(&[0x80 | header[2] & 0x79, 0x80 | header[3] & 0x10 | rcode.low()]);
    out.extend_from_slice(&[0, u8::from(question.is_some()), 0, 0, 0, 0, 0, 0]);
    out.extend_from_slice(question.unwrap_or_default());
    // Without one, the client would conclude that we lack EDNS (RFC 6891 section 7).
    if let Some(opt) = opt(packet) {
        push_opt(out, 0, opt[6] & 0x80 != 0);
    }
    true
}

/// The fixed fields of the packet's OPT record: type, size, code, version, flags and length.
fn opt(packet: &[u8]) -> Option<&[u8; 10]> {
    let (header, mut rest) = packet.split_first_chunk::<HEADER_BYTES>()?;
    let count = |at: usize| usize::from(u16::from_be_bytes([header[at], header[at + 1]]));
    for _ in 0..count(4) {
        rest = after_name(rest)?.get(4..)?;
    }
    for _ in 0..count(6) + count(8) + count(10) {
        let (fields, data) = after_name(rest)?.split_first_chunk::<10>()?;
        if fields[..2] == [0, 41] {
            return Some(fields);
        }
        rest = data.get(usize::from(u16::from_be_bytes([fields[8], fields[9]]))..)?;
    }
    None
}

fn after_name(mut bytes: &[u8]) -> Option<&[u8]> {
    loop {
        match *bytes.first()? {
            0 => return bytes.get(1..),
            length @ 1..=63 => bytes = bytes.get(1 + usize::from(length)..)?,
            0xc0.. => return bytes.get(2..),
            _ => return None,
        }
    }
}

/// The bytes of the first question: uncompressed name, type and class. `None` for a name over 255 bytes (RFC 1035
/// section 2.3.4), since echoing it could exceed the UDP size limit.
pub(super) fn question(packet: &[u8]) -> Option<&[u8]> {
    let mut at = HEADER_BYTES;
    loop {
        if at >= HEADER_BYTES + NAME_MAX_BYTES {
            return None;
        }
        match *packet.get(at)? {
            0 => return packet.get(HEADER_BYTES..at + 5),
            length @ 1..=63 => at += 1 + usize::from(length),
            _ => return None,
        }
    }
}
