//! Passes the plan and the listening sockets from a running data plane to its successor. All calls block.
//!
//! # Flow
//! The successor says `TakeOver`. It gets the length of a JSON header, the header, and one byte with a descriptor for each
//! socket. Once it serves, it answers with one byte. Until then the predecessor serves too, and it goes on if that byte
//! does not come.

use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
};

use crate::network::plan::NetworkPlan;
use crate::protocol::{ControlRequest, line};
use crate::sockets::NamedSockets;

const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// Returns `Ok` once the successor serves.
pub(super) fn give(mut successor: UnixStream, plan: Option<&NetworkPlan>, sockets: &NamedSockets) -> io::Result<()> {
    successor.set_nonblocking(false)?;
    successor.set_read_timeout(Some(ANSWER_WITHIN))?;
    successor.set_write_timeout(Some(ANSWER_WITHIN))?;
    let names: Vec<&String> = sockets.iter().flat_map(|(name, sockets)| sockets.iter().map(move |_| name)).collect();
    let header = serde_json::to_vec(&(plan.map(NetworkPlan::for_successor), names))?;
    successor.write_all(&(header.len() as u64).to_be_bytes())?;
    successor.write_all(&header)?;
    for socket in sockets.values().flatten() {
        let (descriptor, mut space) = ([socket.as_fd()], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptor));
        rustix::net::sendmsg(&successor, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?;
    }
    successor.read_exact(&mut [0])
}

pub(super) fn take(mut predecessor: &UnixStream) -> io::Result<(Option<NetworkPlan>, NamedSockets)> {
    predecessor.set_read_timeout(Some(ANSWER_WITHIN))?;
    predecessor.write_all(&line(&ControlRequest::TakeOver)?)?;
    let (mut length, mut header) = ([0; 8], Vec::new());
    predecessor.read_exact(&mut length)?;
    predecessor.take(u64::from_be_bytes(length)).read_to_end(&mut header)?;
    let (plan, names): (Option<NetworkPlan>, Vec<String>) = serde_json::from_slice(&header)?;
    let mut sockets = NamedSockets::new();
    for name in names {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        rustix::net::recvmsg(predecessor, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;
        let Some(RecvAncillaryMessage::ScmRights(descriptors)) = control.drain().next() else {
            return Err(io::ErrorKind::UnexpectedEof.into());
        };
        sockets.entry(name).or_default().extend(descriptors.map(Into::into));
    }
    Ok((plan, sockets))
}

/// Tells the predecessor that this process serves now.
pub(super) fn confirm(mut predecessor: &UnixStream) -> io::Result<()> {
    predecessor.write_all(&[0])
}
