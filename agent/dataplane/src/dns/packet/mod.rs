//! Decodes a DNS query and encodes its reply.
//!
//! Pure; never touches a socket. `server` and `tcp` call `respond` for every packet.

use std::net::IpAddr;

use hickory_proto::op::{Edns, Message, OpCode, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, RecordType};
use hickory_proto::serialize::binary::{BinEncodable, BinEncoder};

use super::answer::Answer;
use super::fast;
use super::wire::{EDNS_VERSION, HEADER_BYTES, UDP_PLAIN_MAX_BYTES, UDP_RELAYED_MAX_BYTES, failure, limit, push_opt};
use super::zone::Zone;

pub use super::wire::{Transport, UDP_MAX_BYTES};

/// Bytes of an OPT record without options.
const OPT_BYTES: usize = 11;
/// What to do with a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Send no reply: the packet is not a query.
    Drop,
    /// Send the reply in the output buffer.
    Reply,
    /// Forward the query upstream. `limit` is the maximum reply size in bytes.
    Forward { limit: usize },
}

/// Decides how to handle `packet` from `client`. Clears `out` and writes the reply, if any, into it.
pub fn respond(
    zone: &Zone,
    client: Option<IpAddr>,
    packet: &[u8],
    transport: Transport,
    seed: u32,
    out: &mut Vec<u8>,
) -> Step {
    out.clear();
    if fast::respond(zone, client, packet, transport, seed, out).is_some() {
        return Step::Reply;
    }
    respond_generally(zone, client, packet, transport, seed, out)
}

pub(super) fn respond_generally(
    zone: &Zone,
    client: Option<IpAddr>,
    packet: &[u8],
    transport: Transport,
    seed: u32,
    out: &mut Vec<u8>,
) -> Step {
    respond_with(packet, transport, out, |question| match zone.answer(client, question, seed) {
        Some(answer) => Lookup::Found(Box::new(answer)),
        None => Lookup::Forward,
    })
}

/// What a server knows about a question that is well-formed.
#[derive(Debug)]
pub(crate) enum Lookup {
    Found(Box<Answer>),
    Forward,
    Refused,
}

/// Decodes the query, refuses transfers and other classes, and encodes what `look_up` finds.
pub(crate) fn respond_with(
    packet: &[u8],
    transport: Transport,
    out: &mut Vec<u8>,
    look_up: impl FnOnce(&Query) -> Lookup,
) -> Step {
    out.clear();
    let Some(header) = packet.first_chunk::<HEADER_BYTES>() else { return Step::Drop };
    if header[2] & 0x80 != 0 {
        return Step::Drop; // A response: answering it could start an endless exchange between two servers.
    }
    if header[2] >> 3 & 0x0f != u8::from(OpCode::Query) {
        return bare(packet, ResponseCode::NotImp, out);
    }
    let one_question = header[4..10] == [0, 1, 0, 0, 0, 0];
    let Some(query) = one_question.then_some(packet).and_then(|p| Message::from_vec(p).ok()) else {
        return bare(packet, ResponseCode::FormErr, out);
    };
    let [question] = query.queries.as_slice() else { return bare(packet, ResponseCode::FormErr, out) };
    let limit = limit(transport, query.edns.as_ref().map(Edns::max_payload));
    if query.edns.as_ref().is_some_and(|edns| edns.version() > EDNS_VERSION) {
        return encode(&query, ResponseCode::BADVERS, None, limit, out);
    }
    let transfer = matches!(question.query_type, RecordType::AXFR | RecordType::IXFR);
    if question.query_class != DNSClass::IN || transfer {
        return encode(&query, ResponseCode::Refused, None, limit, out);
    }
    match look_up(question) {
        Lookup::Found(answer) => encode(&query, answer.rcode, Some(*answer), limit, out),
        Lookup::Refused => encode(&query, ResponseCode::Refused, None, limit, out),
        Lookup::Forward => {
            Step::Forward { limit: forward_limit(transport, query.edns.as_ref().map(Edns::max_payload)) }
        }
    }
}

/// Size limit for a forwarded reply. Follows the client's EDNS size, so upstream answers are not cut needlessly.
fn forward_limit(transport: Transport, offered: Option<u16>) -> usize {
    match (transport, offered) {
        (Transport::Udp, Some(size)) => usize::from(size).clamp(UDP_PLAIN_MAX_BYTES, UDP_RELAYED_MAX_BYTES),
        _ => limit(transport, offered),
    }
}

/// Writes a reply; what does not fit is left out and the reply marked as truncated.
fn encode(query: &Message, rcode: ResponseCode, answer: Option<Answer>, limit: usize, out: &mut Vec<u8>) -> Step {
    let mut reply = Message::response(query.metadata.id, OpCode::Query);
    reply.metadata.recursion_desired = query.metadata.recursion_desired;
    reply.metadata.checking_disabled = query.metadata.checking_disabled;
    reply.metadata.recursion_available = true;
    reply.metadata.authoritative = answer.is_some();
    reply.metadata.response_code = ResponseCode::from(0, rcode.low());
    reply.queries = query.queries.clone();
    if let Some(answer) = answer {
        reply.answers = answer.records;
        reply.authorities.extend(answer.soa);
        reply.additionals = answer.additional;
    }
    // The OPT record is written by hand, so that truncation cannot take it away.
    let reserved = if query.edns.is_some() { OPT_BYTES } else { 0 };
    let mut encoder = BinEncoder::new(out);
    encoder.set_max_size(u16::try_from(limit - reserved).unwrap_or(u16::MAX));
    if reply.emit(&mut encoder).is_err() {
        return Step::Drop; // Unreachable in practice: a question always fits in 512 bytes.
    }
    encoder.trim(); // Removes a partly written record that did not fit.
    if let Some(edns) = &query.edns {
        push_opt(out, rcode.high(), edns.flags().dnssec_ok);
    }
    Step::Reply
}

/// Writes an error reply to a malformed or unsupported query, echoing the question if it can be parsed.
fn bare(packet: &[u8], rcode: ResponseCode, out: &mut Vec<u8>) -> Step {
    if failure(packet, rcode, out) { Step::Reply } else { Step::Drop }
}

#[cfg(test)]
mod tests;
