//! Tells whether the host's links, addresses, routes, rules or neighbours have changed, from the kernel's notifications.
//!
//! Periodic checks ask this first, so that an idle node does not read all of them again each time.

use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::RecvFlags;

use super::netlink;

/// `RTNLGRP_LINK`, the groups for the addresses, routes and rules of IPv4 and of IPv6, and `RTNLGRP_NEXTHOP`: the routes
/// of a deleted next hop go without a notification of their own.
const GROUPS: [u32; 8] = [1, 5, 7, 8, 9, 11, 19, 32];
/// `RTNLGRP_NEIGH`, which also has the forwarding entries of bridges and VXLAN devices.
const NEIGHBOURS: u32 = 3;
/// `NUD_INCOMPLETE`, `NUD_REACHABLE`, `NUD_STALE`, `NUD_DELAY` and `NUD_PROBE`, which ARP keeps cycling through.
const LEARNED: u16 = 0x1f;

#[derive(Debug, Default)]
pub struct NetworkChanges(Option<OwnedFd>);

impl NetworkChanges {
    /// Whether anything may have changed since the last call. The first call says so, and so does each one while
    /// notifications are not available. Never blocks.
    pub fn take(&mut self) -> bool {
        let is_empty = |socket: &OwnedFd| rustix::net::recv(socket, &mut [0], RecvFlags::empty()) == Err(Errno::AGAIN);
        let is_quiet = self.0.as_ref().is_some_and(is_empty);
        if !is_quiet {
            // A new socket discards the rest, however much a router has queued.
            self.0 = netlink::subscribe(None, &GROUPS).ok();
        }
        !is_quiet
    }
}

#[derive(Debug, Default)]
pub(super) struct NeighbourChanges(Option<OwnedFd>);

impl NeighbourChanges {
    /// Like `NetworkChanges::take`, for the permanent entries of the links with these indexes.
    pub(super) fn take(&mut self, links: [u32; 2]) -> bool {
        // Each datagram has one `ndmsg`, behind a header of 16 bytes.
        let is_quiet = |socket: &OwnedFd| loop {
            let mut message = [0; 26];
            match rustix::net::recv(socket, &mut message[..], RecvFlags::empty()) {
                Ok(_) => {
                    let [.., a, b, c, d, e, f] = message;
                    if links.contains(&u32::from_ne_bytes([a, b, c, d])) && u16::from_ne_bytes([e, f]) & LEARNED == 0 {
                        return false;
                    }
                }
                Err(error) => return error == Errno::AGAIN,
            }
        };
        let is_quiet = self.0.as_ref().is_some_and(is_quiet);
        if !is_quiet {
            self.0 = netlink::subscribe(None, &[NEIGHBOURS]).ok();
        }
        !is_quiet
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::super::namespace;
    use super::*;

    #[test]
    fn each_kind_of_change_is_noticed_and_nothing_else() {
        namespace::in_new(|| {
            let mut changes = NetworkChanges::default();
            assert!(changes.take(), "nothing is known at first");
            for change in [
                "link set lo up",
                "address add 192.0.2.1/24 dev lo",
                "route add 198.51.100.0/24 dev lo table 87",
                "route del 198.51.100.0/24 table 87",
                "rule add fwmark 1 lookup 87",
                "rule del fwmark 1",
                "-6 route add 2001:db8::/32 dev lo table 87",
                "-6 rule add fwmark 1 lookup 87",
                "link set lo mtu 1400",
            ] {
                // The kernel adds the routes of a new address a moment later.
                assert!((0..100).any(|_| !changes.take()), "nothing changes before `{change}`");
                assert!(Command::new("ip").args(change.split(' ')).status().unwrap().success(), "{change}");
                assert!(changes.take(), "{change}");
            }
        });
    }

    #[test]
    fn only_the_permanent_neighbours_of_the_given_links_count() {
        namespace::in_new(|| {
            let run =
                |line: &str| assert!(Command::new("sh").args(["-ec", line]).status().unwrap().success(), "{line}");
            run("ip link add ours index 7 up type veth peer name other index 8; ip link set other up");
            let mut changes = NeighbourChanges::default();
            assert!(changes.take([6, 7]), "nothing is known at first");
            for (change, is_noticed) in [
                ("add 192.0.2.1 dev ours lladdr 02:00:00:00:00:01 nud permanent", true),
                ("add 192.0.2.2 dev ours lladdr 02:00:00:00:00:02 nud stale", false),
                ("add 192.0.2.3 dev other lladdr 02:00:00:00:00:03 nud permanent", false),
                ("replace 192.0.2.1 dev ours lladdr 02:00:00:00:00:04 nud permanent", true),
                ("del 192.0.2.1 dev ours", true),
            ] {
                run(&format!("ip neigh {change}"));
                assert_eq!(changes.take([6, 7]), is_noticed, "{change}");
            }
        });
    }
}
