//! Reads the dynamic sets in which rules count packets. All calls block.
//!
//! The netlink library drops the counter of an element, so the replies are parsed here.

use std::convert::Infallible;
use std::io;
use std::net::Ipv4Addr;

use netlink_packet_core::{NLM_F_DUMP, NetlinkDeserializable, NetlinkHeader, NlasIterator};
use netlink_packet_netfilter::nftables::{NfTablesMessage, SetElementList, SetElementMessage};
use netlink_packet_netfilter::{NetfilterHeader, NetfilterMessage};
use proto::spec::Protocol;

use super::{netlink, set_elements};

/// The key of a counted packet that a container sends, and of a reply to it.
pub(super) const OUTGOING: &str = "{ ip saddr . ip daddr . meta l4proto . th dport counter }";
pub(super) const INCOMING: &str = "{ ip daddr . ip saddr . meta l4proto . th sport counter }";

const NETFILTER_HEADER_BYTES: usize = 4;
// Attributes, by their names in linux/netfilter/nf_tables.h.
const SET_ELEM_LIST_ELEMENTS: u16 = 3;
const SET_ELEM_KEY: u16 = 1;
const SET_ELEM_EXPR: u16 = 7;
const DATA_VALUE: u16 = 1;
const EXPR_DATA: u16 = 2;
const COUNTER_BYTES: u16 = 1;
const COUNTER_PACKETS: u16 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow {
    pub caller: Ipv4Addr,
    /// As it was dialled, before NAT.
    pub address: Ipv4Addr,
    pub protocol: Protocol,
    pub port: u16,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counter {
    pub packets: u64,
    pub bytes: u64,
}

/// The declaration of a set of `Flow`s. The kernel would otherwise look for expired elements every second.
macro_rules! flow_set {
    ($size:literal, $timeout:literal) => {
        concat!(
            "ipv4_addr . ipv4_addr . inet_proto . inet_service; flags dynamic,timeout; gc-interval 30s; size ",
            $size,
            "; timeout ",
            $timeout
        )
    };
}
pub(super) use flow_set;

pub(super) fn read(table: &str, set: &str) -> io::Result<Vec<(Flow, Counter)>> {
    let (family, table) = set_elements::family_and_name(table).ok_or(io::ErrorKind::InvalidInput)?;
    let attributes = vec![SetElementList::Table(table.to_owned()), SetElementList::Set(set.to_owned())];
    let header = NetfilterHeader::new(family, 0, 0);
    let query = NetfilterMessage::new(header, NfTablesMessage::GetSetElement(SetElementMessage { attributes }));
    let mut all = Vec::new();
    let take = |Elements(found)| all.extend(found);
    netlink::for_each_reply(Some(rustix::net::netlink::NETFILTER), vec![(query, NLM_F_DUMP)], take)?;
    Ok(all)
}

struct Elements(Vec<(Flow, Counter)>);

impl NetlinkDeserializable for Elements {
    type Error = Infallible;

    fn deserialize(_: &NetlinkHeader, payload: &[u8]) -> Result<Elements, Infallible> {
        let list = payload.get(NETFILTER_HEADER_BYTES..).and_then(|all| nested(all, &[SET_ELEM_LIST_ELEMENTS]));
        let elements = NlasIterator::new(list.unwrap_or_default()).flatten();
        Ok(Elements(elements.filter_map(|one| element(one.value())).collect()))
    }
}

fn element(attributes: &[u8]) -> Option<(Flow, Counter)> {
    // Each part of the key fills four bytes.
    let (&[caller, address, [protocol, ..], [high, low, ..]], _) =
        nested(attributes, &[SET_ELEM_KEY, DATA_VALUE])?.as_chunks::<4>()
    else {
        return None;
    };
    let protocol = match protocol {
        6 => Protocol::Tcp,
        17 => Protocol::Udp,
        _ => return None,
    };
    let number =
        |kind| Some(u64::from_be_bytes(*nested(attributes, &[SET_ELEM_EXPR, EXPR_DATA, kind])?.first_chunk()?));
    let flow = Flow { caller: caller.into(), address: address.into(), protocol, port: u16::from_be_bytes([high, low]) };
    Some((flow, Counter { packets: number(COUNTER_PACKETS)?, bytes: number(COUNTER_BYTES)? }))
}

/// The value at a path of attribute kinds.
fn nested<'a>(attributes: &'a [u8], path: &[u16]) -> Option<&'a [u8]> {
    path.iter().try_fold(attributes, |attributes, kind| {
        let found = NlasIterator::new(attributes).flatten().find(|one| one.kind() == *kind)?;
        let end = found.length().into();
        found.into_inner().get(netlink_packet_core::NLA_HEADER_SIZE..end)
    })
}
