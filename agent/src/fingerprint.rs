//! Collects the node's facts (hostname, capacity, versions) from the host and Docker when a session starts.
//!
//! They do not identify the node; the node id does.

use proto::host_routes::is_for_containers;
use proto::id::NodeId;
use proto::limits::NODE_ADDRESSES_MAX;
use proto::node::{FEATURE_ENCRYPT, FEATURE_OVERLAY, FEATURE_PREPARE, FEATURE_SERVER_HOST, FEATURE_VOLUMES, NodeInfo};
use proto::overlay::{WIREGUARD_PORT, WireguardInfo, WireguardKey};
use proto::ranges::Cidr;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};

use crate::runtime::EngineInfo;

/// What the node is called, and how others reach it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Advertised {
    pub name: Option<String>,
    pub address: Option<Ipv4Addr>,
    pub encrypt: bool,
    pub wireguard_port: Option<u16>,
    pub wireguard_key: Option<WireguardKey>,
    /// A server runs on this host.
    pub is_server_host: bool,
    /// The volumes are real, so they can be copied.
    pub can_copy: bool,
    /// The node is a dev cluster's.
    pub deletes_at_once: bool,
    pub has_restic: bool,
    pub has_unusable_restic: bool,
    pub routes: Vec<Cidr>,
    pub other_addresses: Vec<Ipv4Addr>,
}

/// While Docker is unreachable (`engine` is `None`), the engine version is empty and capacity comes from the host.
pub fn fingerprint(
    id: NodeId,
    engine: Option<&EngineInfo>,
    labels: &BTreeMap<String, String>,
    advertised: &Advertised,
) -> NodeInfo {
    let host_cpus = std::thread::available_parallelism().map_or(1, |n| n.get() as u64);
    let port = advertised.wireguard_port.unwrap_or(WIREGUARD_PORT);
    NodeInfo {
        id,
        hostname: advertised.name.clone().unwrap_or_else(hostname),
        agent_version: env!("CARGO_PKG_VERSION").into(),
        engine_version: engine.map(|e| e.version.clone()).unwrap_or_default(),
        os: engine.map_or_else(|| std::env::consts::OS.into(), |e| e.os.clone()),
        arch: engine.map_or_else(|| std::env::consts::ARCH.into(), |e| e.arch.clone()),
        cpu_millis: engine.map_or(host_cpus, |e| e.cpus) * 1_000,
        memory_bytes: engine.map_or_else(host_memory, |e| e.memory_bytes),
        addresses: advertised.address.map(IpAddr::V4).into_iter().collect(),
        labels: labels.clone(),
        features: features(engine, advertised),
        routes: advertised.routes.clone(),
        other_addresses: advertised.other_addresses.clone(),
        wireguard: advertised.wireguard_key.map(|public_key| WireguardInfo { public_key, port }),
    }
}

/// The features of Docker and of this agent, as advertised to the scheduler.
fn features(engine: Option<&EngineInfo>, advertised: &Advertised) -> BTreeSet<String> {
    let mut features = engine.map(|e| e.features.clone()).unwrap_or_default();
    features.insert(proto::node::FEATURE_LOAD.to_owned());
    features.insert(proto::node::FEATURE_CLIENT_ERRORS.to_owned());
    features.insert(proto::node::FEATURE_MULTILINE.to_owned());
    features.insert(proto::node::FEATURE_MONITORS.to_owned());
    features.insert(proto::node::FEATURE_MAINTENANCE.to_owned());
    features.insert(proto::node::FEATURE_ZONE.to_owned());
    features.insert(proto::node::FEATURE_CALLS.to_owned());
    features.extend([proto::node::FEATURE_EXPORT, proto::node::FEATURE_DISCOVERY].map(str::to_owned));
    features.insert(proto::node::FEATURE_FENCE.to_owned());
    features.insert(proto::node::FEATURE_GATEWAY_BUDGET.to_owned());
    // The first hello comes before Docker's answer. Without this, images and paths would not be shipped meanwhile.
    features.insert(proto::needs::Ability::Artifacts.feature().to_owned());
    features.insert(proto::needs::Ability::SealedValues.feature().to_owned());
    features.extend([FEATURE_PREPARE, FEATURE_OVERLAY, FEATURE_VOLUMES].map(str::to_owned));
    features.extend(advertised.encrypt.then(|| FEATURE_ENCRYPT.to_owned()));
    features.extend(advertised.is_server_host.then(|| FEATURE_SERVER_HOST.to_owned()));
    features.extend(advertised.can_copy.then(|| proto::node::FEATURE_COPIES.to_owned()));
    features.extend(advertised.can_copy.then(|| proto::node::FEATURE_COPY_CHECKS.to_owned()));
    features.extend(advertised.can_copy.then(|| proto::node::FEATURE_MARKS.to_owned()));
    features.extend(advertised.can_copy.then(|| proto::node::FEATURE_SYNC.to_owned()));
    features.extend(advertised.can_copy.then(|| proto::node::FEATURE_SOURCES.to_owned()));
    features.extend(advertised.can_copy.then(|| proto::node::FEATURE_WAL.to_owned()));
    features.extend(advertised.can_copy.then(|| proto::node::FEATURE_SET_ASIDE.to_owned()));
    features.extend(advertised.deletes_at_once.then(|| proto::node::FEATURE_DELETES_AT_ONCE.to_owned()));
    features.extend(advertised.has_restic.then(|| proto::node::FEATURE_RESTIC.to_owned()));
    features.extend(advertised.has_unusable_restic.then(|| proto::node::FEATURE_RESTIC_UNUSABLE.to_owned()));
    features
}

pub(crate) fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn host_memory() -> u64 {
    let info = rustix::system::sysinfo();
    (info.totalram as u64).saturating_mul(u64::from(info.mem_unit))
}

/// This host's address on the route to the servers, or else on its default route. Connecting a UDP socket sends nothing.
pub fn address_towards(servers: &[String]) -> Option<Ipv4Addr> {
    let source = |to: &str| {
        let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
        socket.connect(to.parse::<SocketAddr>().ok()?).ok()?;
        let SocketAddr::V4(local) = socket.local_addr().ok()? else { return None };
        Some(*local.ip()).filter(|address| !address.is_loopback())
    };
    servers.iter().map(String::as_str).chain(["198.51.100.1:9"]).find_map(source)
}

/// This host's addresses besides `first`, except those on loopback and on containers' networks.
pub fn other_addresses(first: Option<Ipv4Addr>) -> Vec<Ipv4Addr> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten().filter(|one| !is_for_containers(&one.interface_name));
    let all = BTreeSet::from_iter(all.filter_map(|one| Some(one.address?.as_sockaddr_in()?.ip())));
    all.into_iter()
        .filter(|address| !address.is_loopback() && Some(*address) != first)
        .take(NODE_ADDRESSES_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_without_an_engine_still_has_figures() {
        let info = fingerprint(NodeId(1), None, &BTreeMap::new(), &Advertised::default());
        assert!(!info.hostname.is_empty() && info.cpu_millis >= 1_000 && info.memory_bytes > 1 << 20);
        assert_eq!(info.engine_version, "");
        assert!(info.features.contains("artifacts"), "{:?}", info.features);
    }
}
