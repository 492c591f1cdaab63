//! Changes the elements of nftables sets by netlink. Most changes are only that, and starting `nft` for each would cost
//! a node more than all its other work for a container.

use std::io;
use std::net::Ipv4Addr;

use netlink_packet_core::{NLM_F_ACK, NLM_F_CREATE};
use netlink_packet_netfilter::nftables::{
    DataAttribute, ListAttribute, NfTablesMessage, SetElementAttribute, SetElementList, SetElementMessage, Verdict,
    VerdictAttribute,
};
use netlink_packet_netfilter::none::ControlMessage;
use netlink_packet_netfilter::{NetfilterHeader, NetfilterMessage, NetfilterProtoFamily};

use super::netlink;

/// A transaction is one datagram, which has to fit the socket's buffer.
pub(super) const CHANGES_MAX: usize = 500;
const NFTABLES_SUBSYSTEM: u16 = 10;
const NF_DROP: u32 = 0;
const IFNAME_BYTES: usize = 16;

/// All as in a script of `nft`.
#[derive(Debug)]
pub(super) struct ElementChange<'a> {
    pub(super) table: &'a str,
    pub(super) set: &'a str,
    /// Such as `ipv4_addr . mark : ipv4_addr`.
    pub(super) kind: &'a str,
    pub(super) element: String,
    pub(super) is_added: bool,
}

/// Makes all changes, or none. There must be at least one.
pub(super) fn commit(changes: &[ElementChange<'_>]) -> io::Result<()> {
    let control = |what| {
        (NetfilterMessage::new(NetfilterHeader::new(NetfilterProtoFamily::Unspec, 0, NFTABLES_SUBSYSTEM), what), 0)
    };
    let mut batch = vec![control(ControlMessage::BatchBegin)];
    for change in changes {
        let message = message(change).ok_or_else(|| io::Error::other(format!("cannot encode {change:?}")))?;
        batch.push((message, if change.is_added { NLM_F_CREATE } else { 0 }));
    }
    // The kernel answers after the commit, errors first.
    batch[changes.len()].1 |= NLM_F_ACK;
    batch.push(control(ControlMessage::BatchEnd));
    netlink::exchange(Some(rustix::net::netlink::NETFILTER), batch).map(drop)
}

pub(super) fn family_and_name(table: &str) -> Option<(NetfilterProtoFamily, &str)> {
    match table.split_once(' ')? {
        ("inet", name) => Some((NetfilterProtoFamily::Inet, name)),
        ("ip", name) => Some((NetfilterProtoFamily::IPv4, name)),
        ("bridge", name) => Some((NetfilterProtoFamily::Bridge, name)),
        _ => None,
    }
}

fn message(change: &ElementChange<'_>) -> Option<NetfilterMessage> {
    let (family, table) = family_and_name(change.table)?;
    let parts = change
        .kind
        .split(" : ")
        .zip(change.element.split(" : "))
        .zip([SetElementAttribute::Key, SetElementAttribute::Data]);
    let element = parts.map(|((kind, text), attribute)| data(kind, text).map(attribute)).collect::<Option<_>>()?;
    let attributes = vec![
        SetElementList::Table(table.to_owned()),
        SetElementList::Set(change.set.to_owned()),
        SetElementList::Elements(vec![ListAttribute::Element(element)]),
    ];
    let verb = if change.is_added { NfTablesMessage::NewSetElement } else { NfTablesMessage::DeleteSetElement };
    Some(NetfilterMessage::new(NetfilterHeader::new(family, 0, 0), verb(SetElementMessage { attributes })))
}

fn data(kind: &str, text: &str) -> Option<DataAttribute> {
    if kind == "verdict" {
        return Some(DataAttribute::Verdict(match text {
            "drop" => vec![VerdictAttribute::Code(Verdict::Other(NF_DROP))],
            _ => vec![
                VerdictAttribute::Code(Verdict::Goto),
                VerdictAttribute::Chain(text.strip_prefix("goto ")?.to_owned()),
            ],
        }));
    }
    // Each part of a concatenation fills whole registers.
    let (mut bytes, alignment) = (Vec::new(), if kind.contains(" . ") { 4 } else { 1 });
    for (kind, text) in kind.split(" . ").zip(text.split(" . ")) {
        bytes.extend(value(kind, text)?);
        bytes.resize(bytes.len().next_multiple_of(alignment), 0);
    }
    Some(DataAttribute::Value(bytes))
}

fn value(kind: &str, text: &str) -> Option<Vec<u8>> {
    match kind {
        "ipv4_addr" => Some(text.parse::<Ipv4Addr>().ok()?.octets().into()),
        "mark" => Some(text.parse::<u32>().ok()?.to_ne_bytes().into()),
        "ether_addr" => text.split(':').map(|byte| u8::from_str_radix(byte, 16).ok()).collect(),
        "ifname" => Some(text.bytes().chain(std::iter::repeat(0)).take(IFNAME_BYTES).collect()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::namespace;
    use super::super::nftables::{self, Table};
    use super::*;

    fn table(n: u8, verdict: &str) -> Table {
        let (mut table, mac) = (Table::new("bridge test".to_owned()), format!("02:00:00:00:0a:0{n}"));
        table.chain("other", None, "accept");
        table.set("sources", "ifname . ether_addr . ipv4_addr", [format!("veth{n} . {mac} . 10.0.0.{n}")]);
        table.map("backends", "ipv4_addr . mark : ipv4_addr", [(format!("10.1.0.1 . {n}"), format!("10.0.0.{n}"))]);
        table.map("entries", "ether_addr : mark", [(mac.clone(), n.to_string())]);
        table.map("exits", "mark : ether_addr", [(n.to_string(), mac)]);
        table.map("ingress", "ifname : verdict", [("veth0".to_owned(), verdict.to_owned())]);
        table
    }

    #[test]
    fn nft_reads_back_what_was_committed_and_a_failure_changes_nothing() {
        let tables = [table(1, "drop"), table(2, "goto other"), table(3, "drop"), table(4, "goto missing")];
        let step = |to: usize| commit(&tables[to].element_changes(&tables[to - 1]).collect::<Vec<_>>());
        namespace::in_new(|| {
            nftables::run(&tables[0].load()).expect("the kernel takes it");
            for to in [1, 2] {
                step(to).expect("the kernel takes it");
                assert!(tables[to].is_loaded());
            }
            assert!(step(3).is_err() && tables[2].is_loaded());
        });
    }
}
