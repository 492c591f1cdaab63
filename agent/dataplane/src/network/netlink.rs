//! Netlink requests, which block, and subscriptions. Both are in the network namespace of the calling thread.

use std::io;
use std::os::fd::OwnedFd;

use netlink_packet_core::{
    NLM_F_ACK, NLM_F_REQUEST, NetlinkDeserializable, NetlinkHeader, NetlinkMessage, NetlinkPayload, NetlinkSerializable,
};
use rustix::io::retry_on_intr;
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType};

/// The kernel sends a dump in datagrams of at most 32 KiB.
const DATAGRAM_MAX_BYTES: usize = 64 << 10;

/// Sends `message` and collects the replies. A `protocol` of `None` is rtnetlink.
pub(super) fn request<M>(protocol: Option<Protocol>, message: M, flags: u16) -> io::Result<Vec<M>>
where
    M: NetlinkSerializable + NetlinkDeserializable,
{
    exchange(protocol, vec![(message, NLM_F_ACK | flags)])
}

/// Sends messages with their flags as one datagram, and collects the replies up to the first acknowledgement or error.
pub(super) fn exchange<M>(protocol: Option<Protocol>, messages: Vec<(M, u16)>) -> io::Result<Vec<M>>
where
    M: NetlinkSerializable + NetlinkDeserializable,
{
    let mut replies = Vec::new();
    for_each_reply(protocol, messages, |reply| replies.push(reply))?;
    Ok(replies)
}

/// Like `exchange`, for dumps that are too long to keep.
pub(super) fn for_each_reply<M: NetlinkSerializable, R: NetlinkDeserializable>(
    protocol: Option<Protocol>,
    messages: Vec<(M, u16)>,
    mut take: impl FnMut(R),
) -> io::Result<()> {
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, SocketFlags::CLOEXEC, protocol)?;
    let mut bytes = Vec::new();
    for (message, flags) in messages {
        let mut packet = NetlinkMessage::new(NetlinkHeader::default(), NetlinkPayload::InnerMessage(message));
        packet.header.flags = NLM_F_REQUEST | flags;
        packet.finalize();
        let at = bytes.len();
        bytes.resize(at + packet.buffer_len(), 0);
        packet.serialize(&mut bytes[at..]);
    }
    rustix::net::send(&socket, &bytes, SendFlags::empty())?;

    let mut buffer = vec![0; DATAGRAM_MAX_BYTES];
    loop {
        let (received, _) = retry_on_intr(|| rustix::net::recv(&socket, &mut buffer[..], RecvFlags::empty()))?;
        let mut rest = &buffer[..received];
        while let Some(length) = rest.first_chunk().map(|length| u32::from_ne_bytes(*length).max(4) as usize) {
            match NetlinkMessage::<R>::deserialize(rest).map(|reply| reply.payload) {
                Ok(NetlinkPayload::InnerMessage(reply)) => take(reply),
                Ok(NetlinkPayload::Error(error)) if error.code.is_some() => return Err(error.to_io()),
                Ok(NetlinkPayload::Error(_) | NetlinkPayload::Done(_)) => return Ok(()),
                Ok(_) => {}
                // A dump also lists other programs' objects, which may be of kinds that the library does not know.
                Err(error) => tracing::debug!(%error, "skipped a netlink message"),
            }
            rest = rest.get(length.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

/// A socket that receives the notifications of these groups, and does not block.
pub(super) fn subscribe(protocol: Option<Protocol>, groups: &[u32]) -> io::Result<OwnedFd> {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
    rustix::net::bind(&socket, &SocketAddrNetlink::new(0, groups.iter().map(|group| 1 << (group - 1)).sum()))?;
    Ok(socket)
}
