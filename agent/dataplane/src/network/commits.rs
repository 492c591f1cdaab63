//! Counts the nftables transactions that concern our tables, from the kernel's notifications.
//!
//! Docker commits one for each container that it starts or stops. Listing our tables after each would cost two runs of `nft`.

use std::io;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::RecvFlags;
use rustix::net::netlink::NETFILTER;

use super::netlink;
use super::ruleset::CALLS_TABLE_PREFIX;

/// `NFNLGRP_NFTABLES`.
const GROUP: u32 = 7;
/// `NFT_MSG_NEWGEN` of `NFNL_SUBSYS_NFTABLES`: the last message of each transaction.
const COMMITTED: u16 = 10 << 8 | 15;
/// The names of our tables begin so, and each notification names its table.
const TABLE_PREFIX: &[u8] = b"wherry";
const HEADER_BYTES: usize = 16;
/// The kernel batches notifications up to a page or 8 KiB.
const DATAGRAM_MAX_BYTES: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Commits(OwnedFd);

impl Commits {
    /// In the network namespace of the calling thread.
    pub(super) fn subscribe() -> io::Result<Commits> {
        netlink::subscribe(Some(NETFILTER), &[GROUP]).map(Commits)
    }

    /// How many there were since the last call, our own included. `usize::MAX` if notifications were lost.
    pub(super) fn take(&self) -> usize {
        let (mut buffer, mut count, mut is_ours) = ([0; DATAGRAM_MAX_BYTES], 0_usize, false);
        loop {
            match rustix::net::recv(&self.0, &mut buffer[..], RecvFlags::TRUNC) {
                Ok((read, whole)) if read == whole => {
                    for (kind, body) in messages(&buffer[..read]) {
                        match kind {
                            COMMITTED => count = count.saturating_add(std::mem::take(&mut is_ours).into()),
                            _ => is_ours |= has(body, TABLE_PREFIX) && !has(body, CALLS_TABLE_PREFIX.as_bytes()),
                        }
                    }
                }
                Ok(_) | Err(Errno::NOBUFS) => count = usize::MAX,
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => return count.saturating_add(is_ours.into()),
                Err(_) => return usize::MAX,
            }
        }
    }
}

fn has(body: &[u8], text: &[u8]) -> bool {
    body.windows(text.len()).any(|part| part == text)
}

/// The type and the body of each message.
fn messages(mut datagram: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let length = u32::from_ne_bytes(*datagram.first_chunk()?) as usize;
        let body = datagram.get(HEADER_BYTES..length)?;
        let kind = u16::from_ne_bytes([datagram[4], datagram[5]]);
        datagram = datagram.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((kind, body))
    })
}
