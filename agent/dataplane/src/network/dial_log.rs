//! Notices new connections to the address of a service that can sleep.
//!
//! The kernel balances those without this process, so a rule logs a few of their first packets to a netlink socket.
//! While the service sleeps, the packet is then dropped, and the client's own retransmission reaches the new task.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::sync::{Arc, LazyLock};

use netlink_packet_core::{NetlinkMessage, NetlinkPayload};
use netlink_packet_netfilter::nflog::{ConfigCmd, ConfigMode, PacketNla, ULogMessage, config_request};
use netlink_packet_netfilter::{NetfilterMessage, NetfilterMessageInner, NetfilterProtoFamily};
use proto::assignment::NodeNetwork;
use proto::id::ServiceKey;
use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};
use tokio::io::Interest;
use tokio::net::UnixDatagram;
use tokio_util::task::AbortOnDropHandle;

use super::nftables::{self, Table};
use super::plan::NetworkPlan;
use super::ruleset::network_set;
use crate::demand::Demand;
use crate::dns::zone::Zone;
use crate::publish::publish;

/// A message has no copy of its packet.
const MESSAGE_MAX_BYTES: usize = 4_096;

static KERNEL_CAN_LOG: LazyLock<bool> = LazyLock::new(|| {
    let mut sample = Table::new("inet wherry_sample".to_owned());
    sample.chain("sample", None, &log_rule(Ipv4Addr::LOCALHOST, "sample", 0));
    nftables::dry_run(&sample.load()).is_ok()
});

/// The socket, with its log group. It is open only while some service can sleep.
#[derive(Debug, Default)]
pub struct DialLog(Option<(u16, AbortOnDropHandle<io::Result<()>>)>);

impl DialLog {
    /// Is called again and again: after a handover, the predecessor still has the group for a moment.
    pub fn follow(&mut self, plan: &NetworkPlan, zone: &Zone, demand: &Arc<Demand>) {
        let wanted = watched(plan, zone).next().map(|_| group(&plan.network));
        self.0.take_if(|(group, reader)| Some(*group) != wanted || reader.is_finished());
        let Some(group) = wanted.filter(|_| self.0.is_none()) else { return };
        let reader = bind(group).map(|socket| tokio::spawn(read(socket, Arc::clone(demand))));
        let problem = reader
            .as_ref()
            .err()
            .map(|error| format!("the node cannot detect new connections to the service: {error}"));
        publish(&demand.problem, problem.unwrap_or_default());
        self.0 = reader.ok().map(|reader| (group, AbortOnDropHandle::new(reader)));
    }
}

/// Only a client that may reach a service can wake it. Chains of type `nat` see only the first packet of a connection.
pub(super) fn add_rules(inet: &mut Table, plan: &NetworkPlan, zone: &Zone) {
    if watched(plan, zone).next().is_none() || !*KERNEL_CAN_LOG {
        return;
    }
    inet.set("sleepers", "ipv4_addr", watched(plan, zone).map(|(_, address)| address));
    let mut from_tasks = "ip daddr != @sleepers accept\n".to_owned();
    let mut from_host = from_tasks.clone();
    for (key, address) in watched(plan, zone) {
        let rule = log_rule(address, &key.to_string(), group(&plan.network));
        let networks = plan.table.services[key].network.names().map(network_set);
        from_tasks.extend(networks.filter(|set| inet.has_set(set)).map(|set| format!("ip saddr @{set} {rule}")));
        from_host += &rule;
    }
    inet.chain("note_dial", Some("nat hook prerouting priority -102"), &from_tasks);
    inet.chain("note_dial_from_host", Some("nat hook output priority -102"), &from_host);
}

/// A service's key has at most the 127 bytes that a prefix may have, and neither quotes nor `$`.
fn log_rule(address: Ipv4Addr, prefix: &str, group: u16) -> String {
    format!("ip daddr {address} limit rate 5/second log prefix \"{prefix}\" group {group} queue-threshold 1\n")
}

fn watched<'a>(plan: &'a NetworkPlan, zone: &'a Zone) -> impl Iterator<Item = (&'a ServiceKey, Ipv4Addr)> {
    let keys = zone.load_policies().iter().filter(|(_, policy)| policy.can_sleep);
    keys.filter_map(|(key, _)| Some((key, plan.table.services.get(key)?.network.address?)))
}

/// From the subnet, so that two clusters on one host differ. Firewalls use the low numbers.
fn group(network: &NodeNetwork) -> u16 {
    (network.subnet.to_bits() >> 8) as u16 | 0x8000
}

fn bind(group: u16) -> io::Result<UnixDatagram> {
    if !*KERNEL_CAN_LOG {
        return Err(io::Error::other("the host needs the kernel modules nft_log, nft_limit and nfnetlink_log"));
    }
    let (flags, protocol) = (SocketFlags::CLOEXEC | SocketFlags::NONBLOCK, Some(rustix::net::netlink::NETFILTER));
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, protocol)?;
    let request =
        config_request(NetfilterProtoFamily::IPv4, group, vec![ConfigCmd::Bind.into(), ConfigMode::META.into()]);
    let mut bytes = vec![0; request.buffer_len()];
    request.serialize(&mut bytes);
    rustix::net::send(&socket, &bytes, SendFlags::empty())?;
    // The kernel has answered by the time that `send` returns.
    match receive(&socket)? {
        Some(NetlinkPayload::Error(error)) if error.code.is_some() => Err(error.to_io()),
        // Only its readiness is used. tokio has no safe wrapper for other kinds of socket.
        _ => UnixDatagram::from_std(socket.into()),
    }
}

async fn read(socket: UnixDatagram, demand: Arc<Demand>) -> io::Result<()> {
    loop {
        if let Some(key) =
            socket.async_io(Interest::READABLE | Interest::ERROR, || receive(&socket)).await?.and_then(service_of)
        {
            demand.note(&key);
        }
    }
}

fn receive(socket: &impl AsFd) -> io::Result<Option<NetlinkPayload<NetfilterMessage>>> {
    let mut buffer = [0; MESSAGE_MAX_BYTES];
    match rustix::net::recv(socket, &mut buffer[..], RecvFlags::empty()) {
        Ok((length, _)) => Ok(NetlinkMessage::deserialize(&buffer[..length]).ok().map(|message| message.payload)),
        // Some messages were lost, and their clients will try again.
        Err(Errno::NOBUFS) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn service_of(message: NetlinkPayload<NetfilterMessage>) -> Option<ServiceKey> {
    let NetlinkPayload::InnerMessage(message) = message else { return None };
    let NetfilterMessageInner::ULog(ULogMessage::Packet(attributes)) = message.inner else { return None };
    attributes.iter().find_map(|a| if let PacketNla::Prefix(key) = a { key.to_str().ok()?.parse().ok() } else { None })
}
