//! Lists and deletes conntrack entries, over netlink.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};

use netlink_packet_core::{DefaultNla, Emitable, NLA_F_NESTED, NLM_F_DUMP, Nla};
use netlink_packet_netfilter::conntrack::{
    ConntrackAttribute as Attribute, ConntrackMessage, ConntrackMessageType, IPTuple, ProtoInfo, ProtoInfoTCP,
    ProtoTuple, Protocol, Status, Tuple,
};
use netlink_packet_netfilter::{NetfilterHeader, NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily};
use rustix::net::netlink::NETFILTER;

use super::netlink;

// Dump filters of linux/netfilter/nfnetlink_conntrack.h. Kernels that do not know them send the whole table.
const CTA_TUPLE_ORIG: u16 = 1;
const CTA_MARK_MASK: u16 = 21;
const CTA_FILTER: u16 = 25;
const CTA_STATUS_MASK: u16 = 26;
const CTA_FILTER_ORIG_FLAGS: u16 = 1;
const FILTER_BY_PROTOCOL: u32 = 1 << 3;

/// A tuple has this attribute only if its zone is not 0.
const CTA_TUPLE_ZONE: u16 = 3;
// States of linux/netfilter/nf_conntrack_tcp.h.
const TCP_TIME_WAIT: u8 = 7;
const TCP_CLOSE: u8 = 8;

/// Deletes the entries that tie a client of a service address to an endpoint that is gone. These are UDP flows, and
/// connections that were never answered. Established TCP connections are left to drain.
///
/// `is_stale` gets the address that the client dialled and the address that the kernel sends its packets to.
pub(super) fn delete_stale(is_stale: impl Fn(Ipv4Addr, Ipv4Addr) -> bool) -> io::Result<()> {
    let by_protocol = DefaultNla::new(CTA_FILTER_ORIG_FLAGS, FILTER_BY_PROTOCOL.to_ne_bytes().into());
    let udp = Tuple::Proto(vec![ProtoTuple::Protocol(Protocol::Udp)]);
    // As raw attributes, because the typed message drops the flag of a nested attribute that it does not know.
    let udp = ConntrackMessage::Other {
        message_type: ConntrackMessageType::Get.into(),
        attributes: vec![nested(CTA_TUPLE_ORIG, &udp), nested(CTA_FILTER, &by_protocol)],
    };
    let unanswered = ConntrackMessage::Get(vec![
        Attribute::CtaStatus(Status::empty()),
        Attribute::Other(DefaultNla::new(CTA_STATUS_MASK, Status::SeenReply.bits().to_be_bytes().into())),
    ]);
    for query in [udp, unanswered] {
        for reply in request(query, NLM_F_DUMP)? {
            let NetfilterMessageInner::Conntrack(ConntrackMessage::New(mut entry)) = reply.inner else { continue };
            if movable(&entry).is_some_and(|(dialled, endpoint)| is_stale(dialled, endpoint)) {
                entry.retain(|attribute| matches!(attribute, Attribute::CtaTupleOrig(_)));
                match request(ConntrackMessage::Delete(entry), 0) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
    }
    Ok(())
}

/// Source and destination of the open TCP connections in zone 0 whose mark has these bits.
pub(super) fn open_without_zone(mark: u32, mask: u32) -> io::Result<Vec<(SocketAddrV4, Ipv4Addr)>> {
    let mask = Attribute::Other(DefaultNla::new(CTA_MARK_MASK, mask.to_be_bytes().into()));
    let query = for_ipv4(ConntrackMessage::Get(vec![Attribute::CtaMark(mark), mask]));
    let mut flows = Vec::new();
    netlink::for_each_reply(Some(NETFILTER), vec![(query, NLM_F_DUMP)], |reply: NetfilterMessage| {
        if let NetfilterMessageInner::Conntrack(ConntrackMessage::New(entry)) = reply.inner
            && entry.iter().any(says_tcp_is_open)
        {
            flows.extend(entry.iter().find_map(origin_without_zone));
        }
    })?;
    Ok(flows)
}

fn says_tcp_is_open(attribute: &Attribute) -> bool {
    let Attribute::CtaProtoInfo(infos) = attribute else { return false };
    let is_closed = |field: &ProtoInfoTCP| matches!(field, ProtoInfoTCP::State(TCP_TIME_WAIT | TCP_CLOSE));
    infos.iter().any(|info| matches!(info, ProtoInfo::TCP(fields) if !fields.iter().any(is_closed)))
}

fn origin_without_zone(attribute: &Attribute) -> Option<(SocketAddrV4, Ipv4Addr)> {
    let Attribute::CtaTupleOrig(tuple) = attribute else { return None };
    if tuple.iter().any(|part| part.kind() == CTA_TUPLE_ZONE) {
        return None;
    }
    let (source, destination) = addresses(tuple)?;
    let fields = tuple.iter().find_map(|part| if let Tuple::Proto(fields) = part { Some(fields) } else { None })?;
    let port =
        fields.iter().find_map(|field| if let ProtoTuple::SourcePort(port) = field { Some(*port) } else { None })?;
    Some((SocketAddrV4::new(source, port), destination))
}

fn request(message: ConntrackMessage, flags: u16) -> io::Result<Vec<NetfilterMessage>> {
    netlink::request(Some(NETFILTER), for_ipv4(message), flags)
}

fn for_ipv4(message: ConntrackMessage) -> NetfilterMessage {
    NetfilterMessage::new(NetfilterHeader::new(NetfilterProtoFamily::IPv4, 0, 0), message)
}

fn nested(kind: u16, inner: &impl Emitable) -> DefaultNla {
    let mut value = vec![0; inner.buffer_len()];
    inner.emit(&mut value);
    DefaultNla::new(kind | NLA_F_NESTED, value)
}

/// Dialled address and endpoint of a flow that could go on with another endpoint.
fn movable(entry: &[Attribute]) -> Option<(Ipv4Addr, Ipv4Addr)> {
    let (mut dialled, mut endpoint, mut can_move) = (None, None, false);
    for attribute in entry {
        match attribute {
            Attribute::CtaTupleOrig(tuple) => {
                dialled = addresses(tuple).map(|(_, destination)| destination);
                let udp = ProtoTuple::Protocol(Protocol::Udp);
                can_move |= tuple.iter().any(|part| matches!(part, Tuple::Proto(fields) if fields.contains(&udp)));
            }
            Attribute::CtaTupleReply(tuple) => endpoint = addresses(tuple).map(|(source, _)| source),
            Attribute::CtaStatus(status) => can_move |= !status.contains(Status::SeenReply),
            _ => {}
        }
    }
    dialled.zip(endpoint).filter(|_| can_move)
}

fn addresses(tuple: &[Tuple]) -> Option<(Ipv4Addr, Ipv4Addr)> {
    tuple.iter().find_map(|part| match part {
        Tuple::Ip(pair) => match pair[..] {
            [IPTuple::SourceAddress(IpAddr::V4(from)), IPTuple::DestinationAddress(IpAddr::V4(to))] => Some((from, to)),
            _ => None,
        },
        _ => None,
    })
}
