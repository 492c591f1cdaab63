//! The nftables rules of a node: service addresses, separation of networks, no spoofing. Pure; `kernel` loads them.
//!
//! The `bridge` table hands packets between containers to the host, so that they pass conntrack and the `inet` table
//! with or without br_netfilter. Docker's rules only see traffic from its bridge to the same bridge, which every version
//! allows. Names from manifests appear only as hashes. Reasons: docs/decisions/0019-network-rules.md.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use proto::assignment::NodeNetwork;
use proto::digest::short_hash;
use proto::discovery::DiscoveryApi;
use proto::endpoint::{EndpointState, OPEN_NETWORK};
use proto::id::ServiceKey;
use proto::overlay::Transport;
use proto::ranges::Cidr;

use super::nftables::{Elements, Table};
use super::overlay::{ENTRY_MARK, ENTRY_MASK, Tunnel, smallest_mtu};
use super::plan::NetworkPlan;
use super::routes::mac_text;
use super::service_elements::{ENDPOINT_MARK, ServiceElements};
use super::{vxlan, wireguard};
use crate::dns::zone::Zone;

/// Marks replies that are addressed to a client of a published port, but belong to the forwarder's socket.
pub(super) const FORWARDER_MARK: u32 = 0x5800_0000;

/// The rules that refuse a packet, so that its sender fails at once.
pub(super) const REJECT: &str = "meta l4proto tcp reject with tcp reset\nreject with icmpx type admin-prohibited";
/// How the name begins of the table that only counts.
pub(super) const CALLS_TABLE_PREFIX: &str = "wherry_calls";

pub type Ruleset = [Table; 2];

/// Named after the subnet, so that a new cluster replaces what a dead one left for the same addresses.
pub(super) fn table_names(network: &NodeNetwork) -> [String; 2] {
    ["inet", "bridge"].map(|family| format!("{family} wherry_{}", network.subnet.to_string().replace('.', "_")))
}

/// The service address that leads every container to itself, for the self-test. No service gets it.
pub fn echo_address(services: Cidr) -> Ipv4Addr {
    services.address()
}

/// Where containers reach the discovery APIs; `None` unless a local task may call one. Its other ports still echo.
pub fn discovery_address(plan: &NetworkPlan) -> Option<Ipv4Addr> {
    let mut services = plan.tasks.values().filter_map(|task| plan.table.services.get(&task.service));
    let is_on = services.any(|service| service.network.discovery.is_some());
    plan.table.ranges.filter(|_| is_on).map(|ranges| echo_address(ranges.services))
}

/// Leads to the resolver's port, which host firewalls and internal networks allow already.
fn discovery_rules(plan: &NetworkPlan) -> String {
    let Some(address) = discovery_address(plan) else { return String::new() };
    let apis = DiscoveryApi::ALL.map(|api| ("tcp", api.port()));
    let ports = apis.into_iter().chain(["tcp", "udp"].map(|protocol| (protocol, agent_discovery::dns::CONSUL_PORT)));
    let resolver = format!("{}:{}", plan.network.gateway, crate::dns::PORT);
    String::from_iter(
        ports.map(|(kind, port)| format!("ip daddr {address} {kind} dport {port} dnat ip to {resolver}\n")),
    )
}

pub fn ruleset(
    plan: &NetworkPlan,
    zone: &Zone,
    elements: &ServiceElements,
    [bridge, bridge_mac]: [&str; 2],
    tunnels: &[Tunnel],
) -> Ruleset {
    let [mut inet, mut frames] = table_names(&plan.network).map(Table::new);
    service_addresses(&mut inet, plan, &evenly_spread(plan, zone), elements, bridge);
    let policy = Policy::of(plan, elements);
    filter_packets(&mut inet, plan, &policy, bridge);
    filter_frames(&mut frames, plan, &policy, bridge_mac);
    tunnel_packets(&mut inet, plan, tunnels);
    tunnel_frames(&mut frames, plan, tunnels, bridge_mac);
    [inet, frames]
}

/// The services that have equally many ready tasks on each of several nodes and on all of them, with that number.
fn evenly_spread<'a>(plan: &NetworkPlan, zone: &'a Zone) -> BTreeMap<&'a ServiceKey, usize> {
    let nodes = plan.table.nodes.iter().filter(|node| node.up).count();
    let on_each = |key: &'a ServiceKey| {
        let (here, mut counts) = (zone.service(key)?.targets()[0].len(), BTreeMap::new());
        for endpoint in plan.table.services.get(key)?.endpoints.iter().filter(|e| e.state == EndpointState::Ready) {
            *counts.entry(endpoint.node).or_insert(0) += 1;
        }
        (nodes > 1 && counts.len() == nodes && counts.values().all(|count| *count == here)).then_some((key, here))
    };
    zone.local_services().iter().filter_map(on_each).collect()
}

/// Two maps serve all services, so that a change is a few elements however many services there are.
fn service_addresses(
    table: &mut Table,
    plan: &NetworkPlan,
    spread: &BTreeMap<&ServiceKey, usize>,
    elements: &ServiceElements,
    bridge: &str,
) {
    table.elements("services", "ipv4_addr : verdict", elements.services.clone());
    table.elements("backends", "ipv4_addr . mark : ipv4_addr", elements.backends.clone());
    // Between evenly spread services, staying on the node costs no balance. It would for a caller with a published port,
    // whose clients may all come to one node.
    let is_even = |key| spread.contains_key(key) && !plan.forwards.iter().any(|forward| forward.service == *key);
    table.set(
        "spread",
        "ipv4_addr",
        plan.tasks.values().filter(|task| is_even(&task.service)).map(|task| task.address),
    );
    let nearby = spread.iter().filter_map(|(key, here)| {
        Some((plan.table.services.get(*key)?.network.address?.to_string(), format!("goto one_of_{here}")))
    });
    table.map("nearby", "ipv4_addr : verdict", nearby);
    table.chain("translate", None, "dnat ip to ip daddr . meta mark map @backends");
    // The usual sizes are always there: the kernel validates the whole table when a rule is added.
    for size in elements.sizes.keys().chain(spread.values()).copied().chain(1..=32) {
        let rule = format!("meta mark set numgen random mod {size} offset {ENDPOINT_MARK} goto translate");
        table.chain(&format!("one_of_{size}"), None, &rule);
    }
    let echo = plan.table.ranges.map(|ranges| echo_address(ranges.services));
    let echo = echo.map(|echo| format!("ip daddr {echo} dnat ip to ip saddr")).unwrap_or_default();
    let (fixed, discovery) = (fixed_addresses(table, plan, elements), discovery_rules(plan));
    let rules = format!(
        "iifname != {bridge} accept{fixed}
         ip saddr @spread ip daddr vmap @nearby
         ip daddr vmap @services
         {discovery}{echo}"
    );
    table.chain("dial", Some("nat hook prerouting priority -101"), &rules);
    table.chain("dial_from_host", Some("nat hook output priority -101"), "ip daddr vmap @services");

    // A task that is balanced onto itself must see another source. The second rule repeats Docker's own, which
    // `nft flush ruleset` deletes until Docker is restarted.
    table.set("hairpins", "ipv4_addr . ipv4_addr", plan.tasks.values().map(|t| format!("{0} . {0}", t.address)));
    let subnet = plan.network.cidr();
    let rules = format!(
        "ct status dnat ip saddr . ip daddr @hairpins masquerade
         iifname {bridge} oifname != {bridge} ip saddr {subnet} masquerade"
    );
    table.chain("source_nat", Some("nat hook postrouting priority 110"), &rules);
}

/// Leads the fixed addresses outside the cluster's range to their services, for their own project's tasks on the
/// same network only: else a project could take over any address that another one dials. Returns the rule for that, if
/// any local task needs it.
fn fixed_addresses(table: &mut Table, plan: &NetworkPlan, elements: &ServiceElements) -> &'static str {
    let mut verdicts = BTreeMap::new();
    for key in &elements.with_fixed_addresses {
        let Some(network) = plan.table.services.get(key).map(|service| &service.network) else { continue };
        let Some(own) = network.address else { continue };
        let (chain, known) = (format!("fixed_{}", own.to_bits()), verdicts.len());
        for (name, fixed) in &network.fixed_addresses {
            let is_on = |key| plan.table.services.get(key).is_some_and(|s| s.network.aliases.contains_key(name));
            let clients =
                plan.tasks.values().filter(|task| task.service.project == key.project && is_on(&task.service));
            verdicts.extend(clients.map(|task| (format!("{} . {fixed}", task.address), format!("goto {chain}"))));
        }
        let targets = Vec::from_iter(elements.targets(own).iter().enumerate().map(|(at, to)| format!("{at} : {to}")));
        let balance = format!("dnat ip to numgen random mod {} map {{ {} }}", targets.len(), targets.join(", "));
        if verdicts.len() > known {
            table.chain(&chain, None, if targets.is_empty() { "drop" } else { &balance });
        }
    }
    if verdicts.is_empty() {
        return "";
    }
    table.map("fixed", "ipv4_addr . ipv4_addr : verdict", verdicts);
    "\nip saddr . ip daddr vmap @fixed"
}

/// Makes conntrack forget a closed connection to a service address before its task has drained. Not every kernel can.
///
/// When a container ends, Docker lists its conntrack entries and then deletes them by address and port. That would break
/// a connection to another task, whose client has reused such a port in between.
pub(super) fn expire_closed_connections(inet: &mut Table) {
    inet.timeouts.insert("closed", "protocol tcp; l3proto ip; policy = { time_wait: 1, close: 1 };");
    inet.prepend("translate", "meta l4proto tcp ct timeout set \"closed\"");
}

/// Makes conntrack remember a UDP client of a published port for as long as the forwarder does, instead of for 30 s.
/// After that, a task's datagram to the client would count as a new connection to the outside.
pub(super) fn keep_udp_clients(inet: &mut Table, plan: &NetworkPlan) {
    let containers = plan.containers();
    inet.timeouts.insert("udp_client", "protocol udp; l3proto ip; policy = { unreplied: 190, replied: 190 };");
    inet.timeouts.insert("udp6_client", "protocol udp; l3proto ip6; policy = { unreplied: 190, replied: 190 };");
    let rule = format!(
        "meta l4proto udp ip saddr != {containers} ip daddr {containers} ct state new ct timeout set \"udp_client\""
    );
    inet.prepend("from_tunnel", &rule);
    inet.prepend("output", &rule);
    let to_container = "ip6 saddr != fe80::/10 ip6 daddr fe80::/64";
    inet.prepend("output", &format!("meta l4proto udp {to_container} ct state new ct timeout set \"udp6_client\""));
}

/// Who may send to each of this node's tasks.
#[derive(Debug, Default)]
struct Policy<'a> {
    /// The networks of each local task.
    local: BTreeMap<Ipv4Addr, Vec<&'a str>>,
    /// The tasks, of all nodes, on each network that a local task is on.
    members: BTreeMap<&'a str, Elements>,
    /// Tasks that are not on `OPEN_NETWORK`: local ones, and the others too if a local task is on it.
    separated: Elements,
    internal: BTreeSet<Ipv4Addr>,
}

impl<'a> Policy<'a> {
    fn of(plan: &'a NetworkPlan, elements: &ServiceElements) -> Policy<'a> {
        let mut policy = Policy::default();
        for task in plan.tasks.values() {
            let Some(service) = plan.table.services.get(&task.service) else { continue };
            policy.internal.extend(service.network.internal.then_some(task.address));
            policy.local.insert(task.address, service.network.names().collect());
        }
        if policy.local.values().any(|networks| networks.contains(&OPEN_NETWORK)) {
            policy.separated = elements.separated.clone();
        }
        for (address, networks) in &policy.local {
            for network in networks.iter().filter(|network| **network != OPEN_NETWORK) {
                let remote = || elements.members.get(*network).cloned().unwrap_or_default();
                policy.members.entry(network).or_insert_with(remote).insert(address.to_string(), String::new());
            }
            if !networks.contains(&OPEN_NETWORK) {
                policy.separated.insert(address.to_string(), String::new());
            }
        }
        policy
    }

    /// Adds a set for each network, and a chain for each combination of networks that a local task has.
    fn write(&self, table: &mut Table, otherwise: &str) {
        table.elements("separated", "ipv4_addr", self.separated.clone());
        for (network, members) in &self.members {
            table.elements(&network_set(network), "ipv4_addr", members.clone());
        }
        for networks in self.local.values() {
            let accept = |network: &&str| match *network {
                OPEN_NETWORK => "ip saddr != @separated accept\n".to_owned(),
                network => format!("ip saddr @{} accept\n", network_set(network)),
            };
            table.chain(&ingress_chain(networks), None, &(networks.iter().map(accept).collect::<String>() + otherwise));
        }
    }
}

/// The set of the tasks on a network. It exists only if a local task is among them.
pub(super) fn network_set(network: &str) -> String {
    format!("network_{}", short_hash(&network))
}

fn ingress_chain(networks: &[&str]) -> String {
    format!("ingress_{}", short_hash(&networks))
}

fn filter_packets(table: &mut Table, plan: &NetworkPlan, policy: &Policy<'_>, bridge: &str) {
    let (subnet, gateway, containers) = (plan.network.cidr(), plan.network.gateway, plan.containers());
    let is_tunnel = format!("udp dport {} @th,96,24 {}", vxlan::UDP_PORT, vxlan::vni(plan.cluster));
    let encrypted = format!("\"{}\"", wireguard::device_name(plan.node));
    // A packet that still has a service address after NAT is for a service without endpoints.
    let unserved = plan.table.ranges.map(|r| format!("ip daddr {} goto refuse", r.services)).unwrap_or_default();
    policy.write(table, "goto from_other_host");
    let ingress = policy.local.iter().map(|(task, on)| (task.to_string(), format!("goto {}", ingress_chain(on))));
    table.map("ingress", "ipv4_addr : verdict", ingress);
    table.set("internal", "ipv4_addr", &policy.internal);
    table.set("changing", "ipv4_addr", &plan.changing);
    table.chain("refuse", None, REJECT);

    // A reset with sequence number 0 answers a SYN. Conntrack forgets the connection on seeing it, so the client's next
    // SYN is balanced anew. Another node's NAT is not seen here, so all its tasks count.
    table.chain("refusal", None, &format!("ct status dnat drop\nip daddr {containers} ip daddr != {subnet} drop"));
    let rules = format!(
        "iifname != {bridge} accept
         ip saddr != {subnet} jump from_tunnel
         tcp sequence 0 tcp flags & rst == rst ip saddr @changing jump refusal
         ip daddr {containers} accept
         ct direction reply ct mark & {ENTRY_MASK} == {ENTRY_MARK} meta mark set ct mark accept
         ct direction reply socket transparent 1 meta mark set {FORWARDER_MARK}"
    );
    table.chain("prerouting", Some("filter hook prerouting priority -90"), &rules);
    let rules = format!(
        "iifname {bridge} oifname {bridge} goto between_tasks
         {is_tunnel} drop
         iifname {encrypted} drop
         oifname {encrypted} drop
         iifname {bridge} goto outbound
         oifname {bridge} goto inbound"
    );
    table.chain("forward", Some("filter hook forward priority -5"), &rules);
    // Every packet is checked, not only the first: leaving a network also cuts open connections.
    let rules = format!(
        "ip daddr vmap @ingress
         {unserved}
         ip saddr @internal ip daddr @gateways ct direction original goto refuse
         ip daddr {subnet} ip daddr != {} ip saddr @separated goto refuse",
        subnet.last()
    );
    table.chain("between_tasks", None, &rules);
    // A container's interface has an MTU of 1500, and must not announce segments that the host's route cannot carry.
    // An answer to a client whom the forwarder has forgotten would leave with the container's own address.
    let rules = "tcp flags & (syn | rst) == syn tcp option maxseg size set rt mtu
         meta l4proto udp ct direction reply ct status & dnat == 0 ip saddr @separated drop
         ct direction reply accept
         ip saddr @internal goto refuse";
    table.chain("outbound", None, rules);
    // What was translated on its way in is for a port that Docker publishes (`mode: host`).
    let rules = format!(
        "ct state established,related accept
         ip saddr {containers} drop
         ct status dnat accept
         ip daddr vmap @ingress"
    );
    table.chain("inbound", None, &rules);
    let rules = format!(
        "iifname {encrypted} goto decrypted
         {is_tunnel} ip saddr != @hosts drop
         iifname != {bridge} accept
         ct direction reply accept
         ip daddr {gateway} meta l4proto {{ tcp, udp }} th dport 53 accept
         ip saddr @internal goto refuse
         meta nfproto ipv6 ct state new drop"
    );
    table.chain("decrypted", None, &format!("{is_tunnel} accept\ndrop"));
    table.chain("input", Some("filter hook input priority -5"), &rules);
    table.chain("output", Some("filter hook output priority -5"), &unserved);
}

/// This table sees the frames of every bridge on the host. Ours are told by address or port: not all kernels can match a
/// bridge's name.
fn filter_frames(table: &mut Table, plan: &NetworkPlan, policy: &Policy<'_>, bridge_mac: &str) {
    let (subnet, device) = (plan.network.cidr(), vxlan::device_name(plan.cluster));
    let interfaces = || plan.interfaces.iter().flatten();
    table.set("ports", "ifname", interfaces().map(|(_, interface)| &interface.port));
    table.set("macs", "ifname . ether_addr", interfaces().map(|(_, i)| format!("{} . {}", i.port, i.mac)));
    let sources = interfaces().map(|(address, i)| format!("{} . {} . {address}", i.port, i.mac));
    table.set("sources", "ifname . ether_addr . ipv4_addr", sources);
    // A container's port is known only a moment after its start. If it could use that moment to spoof, the addresses of
    // the others are tied to their known ports.
    let is_at_risk = plan.tasks.values().any(|task| task.can_spoof);
    table.set("guarded", "ipv4_addr", interfaces().map(|(address, _)| address).filter(|_| is_at_risk));
    let rules = format!(
        "iifname \"{device}\" goto from_tunnel
         ether saddr @nodes drop
         ether daddr @nodes drop
         meta pkttype other ip saddr {subnet} ip daddr {subnet} meta pkttype set host ether daddr set {bridge_mac}
         iifname . ether saddr . ip saddr @sources accept
         iifname . ether saddr . arp saddr ip @sources accept
         ether type ip6 iifname . ether saddr @macs accept
         iifname @ports drop
         ip saddr @guarded drop
         arp saddr ip @guarded drop"
    );
    table.chain("prerouting", Some("filter hook prerouting priority -300"), &rules);

    // Broadcast and multicast are still bridged, to the members of the sender's networks.
    policy.write(table, "drop");
    let ingress = interfaces().filter_map(|(address, interface)| {
        Some((interface.port.clone(), format!("goto {}", ingress_chain(policy.local.get(address)?))))
    });
    table.map("ingress", "ifname : verdict", ingress);
    table.chain("forward", Some("filter hook forward priority 10"), "ether type arp accept\noifname vmap @ingress");
}

fn node_mac(network: &NodeNetwork) -> String {
    mac_text(&vxlan::node_mac(network.gateway))
}

/// Other nodes are trusted: each has checked the source addresses of its own containers.
fn tunnel_packets(table: &mut Table, plan: &NetworkPlan, tunnels: &[Tunnel]) {
    table.set("hosts", "ipv4_addr", tunnels.iter().filter(|t| t.transport == Transport::Plain).map(|t| t.host));
    table.set("gateways", "ipv4_addr", tunnels.iter().map(|tunnel| tunnel.network.gateway));
    table.set("nodes", "ether_addr", tunnels.iter().map(|tunnel| node_mac(&tunnel.network)));
    table.map(
        "entries",
        "ether_addr : mark",
        tunnels.iter().map(|t| (node_mac(&t.network), t.entry_mark().to_string())),
    );
    table.set("paused", "ipv4_addr", &plan.paused);
    // Less the headers of IP and TCP.
    let (containers, mss) = (plan.containers(), smallest_mtu(tunnels).unwrap_or(vxlan::CONTAINER_MTU) - 40);
    let rules = format!(
        "ether saddr != @nodes drop
         tcp flags & syn == syn tcp option maxseg size set {mss}
         ct state new ip daddr @paused drop
         ct state new ip saddr != {containers} ct mark set ether saddr map @entries"
    );
    table.chain("from_tunnel", None, &rules);
    // Another node's host, or its forwarder on behalf of a client.
    let rules = format!("ip saddr @gateways accept\nct mark & {ENTRY_MASK} == {ENTRY_MARK} accept\ngoto refuse");
    table.chain("from_other_host", None, &rules);
}

/// Translates between the bridge's hardware address and the ones that stand for nodes in tunnels.
fn tunnel_frames(table: &mut Table, plan: &NetworkPlan, tunnels: &[Tunnel], bridge_mac: &str) {
    let (subnet, own, device) = (plan.network.cidr(), node_mac(&plan.network), vxlan::device_name(plan.cluster));
    table.set("nodes", "ether_addr", tunnels.iter().map(|tunnel| node_mac(&tunnel.network)).chain([own.clone()]));
    table.map(
        "entries",
        "mark : ether_addr",
        tunnels.iter().map(|t| (t.entry_mark().to_string(), node_mac(&t.network))),
    );
    let rules = format!("ip saddr != {subnet} meta pkttype set host ether daddr set {bridge_mac} accept\ndrop");
    table.chain("from_tunnel", None, &rules);
    let rule = format!("oifname \"{device}\" ether saddr set {own} ether daddr set meta mark map @entries");
    table.chain("to_tunnel", Some("filter hook postrouting priority 300"), &rule);
}

/// The table inside a container: queries to Docker's resolver at 127.0.0.11 go to the node's instead.
///
/// That needs `route_localnet`, so the last chain keeps neighbours away from the container's loopback addresses.
pub(super) fn in_container(gateway: Ipv4Addr) -> Table {
    let mut table = Table::new("ip wherry".to_owned());
    let rules = format!(
        "ip daddr 127.0.0.11 meta l4proto {{ tcp, udp }} th dport 53 dnat to {gateway}
         ip daddr 127.0.0.11 drop"
    );
    table.chain("output", Some("nat hook output priority -110"), &rules);
    let rule = format!("ip saddr 127.0.0.0/8 ip daddr {gateway} masquerade");
    table.chain("postrouting", Some("nat hook postrouting priority 90"), &rule);
    table.chain("prerouting", Some("nat hook prerouting priority -110"), "ip daddr 127.0.0.0/8 iif != lo drop");
    table
}
