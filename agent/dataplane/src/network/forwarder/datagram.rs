//! Receives and answers datagrams on a socket that is bound to all addresses, so that the answer comes from the address
//! that was asked. Left to the routes, it would come from the host's first one, and clients would drop it.

use std::cell::RefCell;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::AsRawFd;

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt, sockopt,
};
use tokio::io::Interest;
use tokio::net::UdpSocket;

pub(super) const DATAGRAM_MAX_BYTES: usize = 65_535;

// Not one for each socket: a range has thousands of ports.
thread_local!(static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; DATAGRAM_MAX_BYTES]));

/// Who has sent a datagram, and to which address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Caller {
    pub from: SocketAddr,
    /// `None` leaves the source of answers to the routes.
    pub asked: Option<IpAddr>,
}

pub(super) fn prepare(socket: &UdpSocket) -> io::Result<()> {
    match socket.local_addr()? {
        SocketAddr::V4(_) => Ok(setsockopt(socket, sockopt::Ipv4PacketInfo, &true)?),
        SocketAddr::V6(_) => Ok(setsockopt(socket, sockopt::Ipv6RecvPacketInfo, &true)?),
    }
}

pub(super) async fn receive(socket: &UdpSocket) -> io::Result<(Vec<u8>, Caller)> {
    let receive = |packet: &mut Vec<u8>| {
        let (mut parts, mut control) = ([IoSliceMut::new(packet)], [0; 64]);
        let message =
            recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty())?;
        let asked = message.cmsgs().into_iter().flatten().find_map(|control| match control {
            // For a broadcast, that is the address of the interface.
            ControlMessageOwned::Ipv4PacketInfo(info) => {
                Some(Ipv4Addr::from(info.ipi_spec_dst.s_addr.to_ne_bytes()).into())
            }
            ControlMessageOwned::Ipv6PacketInfo(info) => Some(IpAddr::V6(Ipv6Addr::from(info.ipi6_addr.s6_addr))),
            _ => None,
        });
        let client = message.address.as_ref().and_then(|from| {
            let v4 = from.as_sockaddr_in().map(|from| SocketAddr::from(*from));
            v4.or_else(|| from.as_sockaddr_in6().map(|from| SocketAddr::from(*from)))
        });
        let asked = asked.filter(|address| !address.is_multicast());
        let length = message.bytes;
        Ok((packet[..length].to_vec(), Caller { from: client.ok_or(io::ErrorKind::InvalidData)?, asked }))
    };
    socket.async_io(Interest::READABLE, || BUFFER.with_borrow_mut(receive)).await
}

/// Fails instead of waiting.
pub(super) fn answer(socket: &UdpSocket, packet: &[u8], caller: Caller) -> io::Result<usize> {
    let to = SockaddrStorage::from(caller.from);
    let send = |control: ControlMessage<'_>| {
        Ok(sendmsg(socket.as_raw_fd(), &[IoSlice::new(packet)], &[control], MsgFlags::empty(), Some(&to))?)
    };
    match caller.asked {
        None => socket.try_send_to(packet, caller.from),
        Some(IpAddr::V4(from)) => {
            let ipi_spec_dst = in_addr { s_addr: u32::from_ne_bytes(from.octets()) };
            send(ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                ipi_ifindex: 0,
                ipi_spec_dst,
                ipi_addr: in_addr { s_addr: 0 },
            }))
        }
        Some(IpAddr::V6(from)) => send(ControlMessage::Ipv6PacketInfo(&in6_pktinfo {
            ipi6_addr: in6_addr { s6_addr: from.octets() },
            ipi6_ifindex: 0,
        })),
    }
}
