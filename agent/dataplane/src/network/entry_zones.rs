//! Keeps apart the connections that one client opens from one port through several nodes to the same task.
//!
//! Each node's forwarder connects from the client's address and port, so these look alike on the task's node. With a
//! conntrack zone for each entry node they are separate flows, and the kernel gives the later one another source port.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::LazyLock;

use super::nftables::{self, Elements, Table};
use super::overlay::{ENTRY_MARK, ENTRY_MASK};
use super::plan::NetworkPlan;
use super::{conntrack, routes};

/// The zone comes from the two middle bytes of the gateway address in the frame's source (`vxlan::node_mac`). They are
/// inverted, because zone 0 belongs to this node's own forwarder and a range may begin at 10.0.0.0. A map would not do:
/// a packet can miss it while the table is replaced, and that resets the connection.
const SET_ZONE: &str = "ct original zone set @ll,72,16 ^ 0xffff";
const EARLY_DEMUX: &str = "ipv4/ip_early_demux";
/// Keeps loading and verifying the table quick. Further connections are reset.
const UNZONED_MAX: usize = 20_000;

/// Whether the kernel was built with `NF_CONNTRACK_ZONES`.
static HAS_ZONES: LazyLock<bool> = LazyLock::new(|| {
    let mut sample = Table::new("inet wherry_sample".to_owned());
    sample.chain("sample", None, SET_ZONE);
    let outcome = nftables::dry_run(&sample.load());
    if let Err(error) = &outcome {
        tracing::warn!(%error, "cannot use conntrack zones, so a client that calls several nodes may lose connections");
    }
    outcome.is_ok()
});

#[derive(Debug, Default)]
pub(super) struct EntryZones {
    /// The TCP connections that began without these rules, as under version 0.2.0. Putting them into a zone would reset
    /// them. Later connections from the same ports to the same tasks get no zone either, until the next `read`.
    /// The set does not shrink meanwhile: removing a port would reset a connection that has just begun from it.
    unzoned: Elements,
    has_disabled_early_demux: bool,
}

impl EntryZones {
    /// Reads the open connections. Call it right before the rules are loaded as a whole.
    pub(super) fn read() -> EntryZones {
        let flows = conntrack::open_without_zone(ENTRY_MARK, ENTRY_MASK).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot list conntrack entries; connections from before an upgrade may be reset");
            Vec::new()
        });
        let key = |(client, task): (SocketAddrV4, Ipv4Addr)| format!("{} . {} . {task}", client.ip(), client.port());
        let unzoned = flows.into_iter().take(UNZONED_MAX).map(|flow| (key(flow), String::new())).collect();
        EntryZones { unzoned, has_disabled_early_demux: false }
    }

    pub(super) fn add_rules(&self, inet: &mut Table, plan: &NetworkPlan, bridge: &str) {
        if !*HAS_ZONES {
            return;
        }
        inet.elements("unzoned", "ipv4_addr . inet_service . ipv4_addr", self.unzoned.clone());
        let containers = plan.containers();
        let rules = format!(
            "iifname != \"{bridge}\" accept
             ip saddr {containers} accept
             ip saddr . tcp sport . ip daddr @unzoned accept
             meta nfproto ipv4 {SET_ZONE}"
        );
        inet.chain("entry_zones", Some("filter hook prerouting priority -300"), &rules);
    }

    /// What `disable_early_demux` sets.
    pub(super) fn sysctl() -> Option<(String, &'static str)> {
        HAS_ZONES.then(|| (EARLY_DEMUX.to_owned(), "0"))
    }

    /// Once a reply has the client's port again, it can match a socket of this node's forwarder. With early
    /// demultiplexing, the kernel would assign it to that socket before routing, and it would never reach its entry node.
    ///
    /// Returns whether another program had turned it on again.
    pub(super) fn disable_early_demux(&mut self) -> io::Result<bool> {
        let was_enabled = *HAS_ZONES && routes::set_sysctl(EARLY_DEMUX, "0")?;
        Ok(std::mem::replace(&mut self.has_disabled_early_demux, true) && was_enabled)
    }
}
