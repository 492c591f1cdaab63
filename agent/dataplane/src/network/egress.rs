//! The nftables rules that keep previews and builds from Git away from the hosts and from private networks.
//!
//! `add_rules` is for previews, in the node's own table. `RestrictedBuilds` has tables of its own, for Docker's default
//! bridge, on which BuildKit runs its steps. Reasons: docs/decisions/0079-calls-and-egress.md.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;

use proto::egress::{EgressException, blocked_ranges, hosts};
use proto::endpoint::EndpointTable;
use proto::id::NodeId;

use super::counters::{self, Flow, OUTGOING, flow_set};
use super::nftables::{self, Table};
use super::plan::NetworkPlan;
use super::routes;
use super::ruleset::REJECT;

/// The client that the gateway sees for a restricted container, so that no list of private ranges admits or trusts it.
/// It is the dummy address of RFC 7600.
pub(super) const RESTRICTED_CLIENT: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
/// The bit in the mark of a frame from a container that is no build step.
const EXEMPT_MARK: u32 = 0x8000_0000;

fn restricted(plan: &NetworkPlan) -> impl Iterator<Item = Ipv4Addr> {
    plan.tasks.values().filter(|task| plan.egress.restricted.contains(&task.service.project)).map(|task| task.address)
}

pub(super) fn add_rules(inet: &mut Table, plan: &NetworkPlan, bridge: &str) {
    if restricted(plan).next().is_none() {
        return;
    }
    inet.set("restricted", "ipv4_addr", restricted(plan));
    inet.chain("block", None, REJECT);
    // The node's other chains keep the networks apart. A subnet that no node has would take the default route.
    let ranges = [Some(plan.containers()), plan.table.ranges.map(|ranges| ranges.services)];
    let accept = |range| format!("oifname \"{bridge}\" ip daddr {range} accept\n");
    let cluster = String::from_iter(ranges.into_iter().flatten().map(accept));
    let resolver = format!("ip daddr {} meta l4proto {{ tcp, udp }} th dport 53 accept", plan.network.gateway);
    restrict(inet, "ip saddr @restricted", &plan.table, &plan.egress.exceptions, ["", &cluster, &resolver]);
}

/// Adds the chains for the packets that match `source`. The table needs a chain `block`. Further packets are accepted
/// by three lists of rules: `anywhere` also for the cluster's hosts, `forwarded` for others, and `local` for this host.
fn restrict(
    inet: &mut Table,
    source: &str,
    table: &EndpointTable,
    exceptions: &BTreeSet<EgressException>,
    [anywhere, forwarded, local]: [&str; 3],
) {
    inet.set("cluster_hosts", "ipv4_addr", hosts(&table.nodes));
    let exception = |EgressException { range, port }: &EgressException| match port {
        // With a set of protocols, `nft list ruleset` prints the port in a form that it cannot load again.
        Some(port) => ["tcp", "udp"]
            .map(|it| format!("ct original ip daddr {range} meta l4proto {it} ct original proto-dst {port} accept\n"))
            .concat(),
        None => format!("ct original ip daddr {range} accept\n"),
    };
    let exceptions = String::from_iter(exceptions.iter().map(exception));
    let allowed = format!("ct direction reply accept\n{anywhere}\n{exceptions}");
    let ranges = Vec::from_iter(blocked_ranges().map(|range| range.to_string())).join(", ");
    // Docker translates a port that it publishes before these rules see the packet.
    let rules = format!(
        "{allowed}ct original ip daddr @cluster_hosts goto block
         ip daddr @cluster_hosts goto block
         {forwarded}
         ip daddr {{ {ranges} }} goto block
         ip6 daddr != 2000::/3 goto block"
    );
    inet.chain("restricted_forward", None, &rules);
    inet.chain(
        "restrict_forward",
        Some("filter hook forward priority -6"),
        &format!("{source} goto restricted_forward"),
    );
    let mut to_gateway = String::new();
    let settings = &table.gateway.settings;
    let ports = BTreeSet::from_iter([settings.http_port, settings.https_port].into_iter().flatten());
    if !ports.is_empty() && !table.gateway.is_empty() {
        let ports = Vec::from_iter(ports.iter().map(u16::to_string)).join(", ");
        let is_request = format!("{source} meta nfproto ipv4 tcp dport {{ {ports} }}");
        // Another node's gateway would see this host as the client.
        let rule = format!("{is_request} ip daddr @cluster_hosts redirect");
        inet.chain("to_own_gateway", Some("nat hook prerouting priority -103"), &rule);
        let rule = format!("{is_request} snat ip to {RESTRICTED_CLIENT}");
        inet.chain("as_restricted_client", Some("nat hook input priority 90"), &rule);
        to_gateway = format!("{is_request} accept");
    }
    inet.chain("restricted_input", None, &format!("{allowed}{local}\n{to_gateway}\ngoto block"));
    inet.chain("restrict_input", Some("filter hook input priority -6"), &format!("{source} goto restricted_input"));
}

/// Until `remove`, all on Docker's default bridge is restricted, except what comes from the exempt ports. Build steps
/// can send from any address, so only a port identifies a container. All calls block.
#[derive(Debug)]
pub struct RestrictedBuilds {
    node: NodeId,
    bridge: String,
    loaded: [Table; 2],
}

impl RestrictedBuilds {
    pub fn load(node: NodeId, bridge: &str, table: &EndpointTable, exempt: &BTreeSet<String>) -> io::Result<Self> {
        if routes::link_named(bridge)?.is_none() {
            return Err(io::Error::other(format!("Docker's bridge {bridge} is not in the agent's network namespace")));
        }
        let loaded = build_tables(node, bridge, table, exempt);
        nftables::run(&String::from_iter(loaded.iter().map(Table::load)))?;
        Ok(RestrictedBuilds { node, bridge: bridge.to_owned(), loaded })
    }

    /// Follows new exceptions and containers, and returns all that was blocked so far. It fails if the rules are gone.
    pub fn update(&mut self, table: &EndpointTable, exempt: &BTreeSet<String>) -> io::Result<Vec<Flow>> {
        let wanted = build_tables(self.node, &self.bridge, table, exempt);
        nftables::update(&wanted, &self.loaded)?;
        self.loaded = wanted;
        let blocked = counters::read(&self.loaded[0].name, "blocked")?;
        Ok(blocked.into_iter().map(|(flow, _)| flow).collect())
    }

    /// The names of the bridge's ports. A step has one until it has been killed.
    pub fn ports(bridge: &str) -> io::Result<BTreeSet<String>> {
        let Some(bridge) = routes::link_named(bridge)? else { return Ok(BTreeSet::new()) };
        Ok(routes::links()?
            .into_iter()
            .filter(|link| link.bridge == Some(bridge.index))
            .map(|link| link.name)
            .collect())
    }

    /// Also for rules that a killed agent has left.
    pub fn remove(node: NodeId) -> io::Result<()> {
        nftables::run(&build_table_names(node).map(|table| nftables::removal(&table)).concat())
    }
}

fn build_table_names(node: NodeId) -> [String; 2] {
    ["inet", "bridge"].map(|family| format!("{family} wherry_builds_{node}"))
}

fn build_tables(node: NodeId, bridge: &str, table: &EndpointTable, exempt: &BTreeSet<String>) -> [Table; 2] {
    let [mut inet, mut frames] = build_table_names(node).map(Table::new);
    inet.set("blocked", flow_set!(64, "1h"), [""; 0]);
    // The host's own multicast, such as that of systemd-resolved, comes back from the bridge as if a step had sent it.
    let record = format!("meta pkttype host meta l4proto {{ tcp, udp }} update @blocked {OUTGOING}");
    inet.chain("block", None, &format!("{record}\n{REJECT}"));
    // Steps ask the host's resolvers themselves, and those are often private or at the metadata address.
    let resolvers = "meta l4proto { tcp, udp } th dport 53 accept";
    let source = format!("iifname \"{bridge}\" meta mark & {EXEMPT_MARK} == 0");
    let local = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept";
    restrict(&mut inet, &source, table, &table.egress.exceptions, [resolvers, "", local]);
    frames.set("exempt", "ifname", exempt);
    let rule = format!("iifname @exempt meta mark set meta mark | {EXEMPT_MARK}");
    frames.chain("prerouting", Some("filter hook prerouting priority -300"), &rule);
    let rules = "ether type arp accept\noifname @exempt iifname != @exempt drop";
    frames.chain("forward", Some("filter hook forward priority 10"), rules);
    [inet, frames]
}

#[cfg(test)]
mod tests {
    use super::super::namespace;
    use super::*;

    /// No test may send a packet to these addresses, so the rules are read instead.
    #[test]
    fn the_kernel_takes_rules_that_block_every_clouds_metadata_service() {
        let mut table = EndpointTable::default();
        std::sync::Arc::make_mut(&mut table.egress).exceptions =
            ["10.0.0.5:3142", "10.1.0.0/16"].map(|text| text.parse().expect("valid")).into();
        let script = String::from_iter(
            build_tables(NodeId(1), "docker0", &table, &["veth0".into()].into()).iter().map(Table::load),
        );
        let rule = script.lines().find(|line| line.contains("169.254.0.0/16")).expect("a rule");
        assert!(rule.contains("restricted_forward ip daddr {") && rule.contains("} goto block"), "{rule}");
        for range in ["168.63.129.16/32", "100.64.0.0/10", "192.0.0.0/24"] {
            assert!(rule.contains(range), "{range}");
        }
        assert!(script.contains("ip6 daddr != 2000::/3 goto block"), "fd00:ec2::254 is not in that range");
        let at = |text: &str| script.find(&format!("restricted_forward {text}")).expect(text);
        assert!(
            at("meta l4proto { tcp, udp } th dport 53") < at("ip daddr @cluster_hosts"),
            "a node may be the resolver"
        );
        namespace::in_new(|| {
            nftables::run(&script).expect("the kernel takes it");
            // An admin may save the firewall this way.
            let listed = std::process::Command::new("nft").args(["list", "ruleset"]).output().expect("nft runs").stdout;
            nftables::dry_run(&String::from_utf8_lossy(&listed)).expect("the listed rules load again");
        });
    }
}
