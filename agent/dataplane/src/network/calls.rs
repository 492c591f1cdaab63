//! The nftables table that counts the calls of a node's tasks, and what it has counted since the last reading.
//!
//! The agent loads and reads it. It decides about no packet, so the node works without it. Each service has sets of its
//! own, and separate ones for addresses outside the cluster, so a crawler hides neither its database nor a neighbour.
//! All calls block. Reasons: docs/decisions/0079-calls-and-egress.md.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;

use proto::assignment::NodeNetwork;
use proto::digest::short_hash;
use proto::id::ServiceKey;
use proto::ranges::Ranges;
use proto::service_calls::CallCounts;

pub use super::counters::Flow;
use super::counters::{self, Counter, INCOMING, OUTGOING, flow_set};
use super::nftables::{self, Table};
use super::ruleset::{CALLS_TABLE_PREFIX, echo_address};

const SETS: [&str; 5] = ["sent", "opened", "answered", "refused", "received"];
/// The name, the declaration and the size of a service's sets.
const SCOPES: [(&str, &str, usize); 2] =
    [("inside", flow_set!(512, "2m"), 512), ("outside", flow_set!(192, "2m"), 192)];
/// A reset with sequence number 0 answers a SYN.
const IS_REFUSAL: &str = "tcp flags & rst == rst tcp sequence 0";
/// Expired elements keep their place until the kernel collects them, so a set may be full before it looks full.
const CROWDED_READINGS: u8 = 8;

/// Whose calls are counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Callers {
    pub network: NodeNetwork,
    pub ranges: Ranges,
    pub by_address: BTreeMap<Ipv4Addr, ServiceKey>,
}

#[derive(Debug, Default)]
pub struct CallCounter {
    loaded: Option<(Callers, Table)>,
    /// By the suffix of the sets' names.
    totals: BTreeMap<String, Totals>,
    refusals: BTreeMap<Flow, Counter>,
}

#[derive(Debug, Default)]
struct Totals {
    by_flow: BTreeMap<Flow, [Counter; SETS.len()]>,
    crowded_for: u8,
}

/// What a service's tasks have sent to addresses inside the cluster, or outside it.
#[derive(Debug)]
pub struct Reading {
    pub service: ServiceKey,
    pub flows: Vec<(Flow, CallCounts)>,
    /// Packets may have gone uncounted.
    pub is_crowded: bool,
}

pub(super) fn table_name(network: &NodeNetwork) -> String {
    format!("ip {CALLS_TABLE_PREFIX}_{}", network.subnet.to_string().replace('.', "_"))
}

impl CallCounter {
    /// Counts for these callers from now on. Read first: the counts of a service that has left are dropped.
    pub fn follow(&mut self, callers: Callers) -> io::Result<()> {
        if self.loaded.as_ref().is_some_and(|(old, _)| *old == callers) {
            return Ok(());
        }
        // Taken out, so that after a failure the next call loads everything.
        let (wanted, old) = (table(&callers), self.loaded.take().filter(|(old, _)| old.network == callers.network));
        match old.filter(|_| !callers.by_address.is_empty()) {
            Some((before, old)) if !before.by_address.is_empty() => {
                nftables::update(std::slice::from_ref(&wanted), &[old])?;
            }
            _ => {
                *self = CallCounter::default();
                let is_needed = !callers.by_address.is_empty();
                nftables::run(&if is_needed { wanted.load() } else { nftables::removal(&wanted.name) })?;
            }
        }
        self.totals.retain(|suffix, _| wanted.has_set(&format!("sent_{suffix}")));
        self.loaded = Some((callers, wanted));
        Ok(())
    }

    /// After an error, as when another program has flushed the rules, `follow` loads the table again.
    pub fn read(&mut self) -> io::Result<Vec<Reading>> {
        let Some((callers, table)) = self.loaded.take() else { return Ok(Vec::new()) };
        let mut readings = Vec::new();
        for service in BTreeSet::from_iter(callers.by_address.values()) {
            for (scope, _, size) in SCOPES {
                let suffix = format!("{}_{scope}", short_hash(service));
                let totals = self.totals.entry(suffix.clone()).or_default();
                let mut flows = totals.advance(|set| counters::read(&table.name, &format!("{set}_{suffix}")), size)?;
                // The node's self-test and the discovery APIs are there.
                flows.retain(|(flow, _)| flow.address != echo_address(callers.ranges.services));
                if !flows.is_empty() {
                    readings.push(Reading { service: service.clone(), flows, is_crowded: totals.crowded_for > 0 });
                }
            }
        }
        self.loaded = Some((callers, table));
        Ok(readings)
    }

    /// The addresses and ports at which this node's tasks have refused a connection since the last call.
    pub fn refusing(&mut self) -> io::Result<Vec<(Ipv4Addr, u16)>> {
        let loaded = self.loaded.as_ref().filter(|(callers, _)| !callers.by_address.is_empty());
        let Some((_, table)) = loaded else { return Ok(Vec::new()) };
        let before =
            std::mem::replace(&mut self.refusals, counters::read(&table.name, "refusing")?.into_iter().collect());
        let changed = self.refusals.iter().filter(|(flow, counter)| before.get(flow) != Some(counter));
        // A client whose setting is empty dials port 0, which no report can hold.
        Ok(changed.map(|(flow, _)| (flow.address, flow.port)).filter(|(_, port)| *port != 0).collect())
    }
}

impl Totals {
    fn advance(
        &mut self,
        read: impl Fn(&str) -> io::Result<Vec<(Flow, Counter)>>,
        size: usize,
    ) -> io::Result<Vec<(Flow, CallCounts)>> {
        let mut present: BTreeMap<Flow, [Counter; SETS.len()]> = BTreeMap::new();
        self.crowded_for = self.crowded_for.saturating_sub(1);
        for (at, set) in SETS.into_iter().enumerate() {
            let elements = read(set)?;
            if elements.len() >= size * 3 / 4 {
                self.crowded_for = CROWDED_READINGS;
            }
            elements.into_iter().for_each(|(flow, counter)| present.entry(flow).or_default()[at] = counter);
            // Every call sends a packet, so an idle service costs one request.
            if present.is_empty() {
                break;
            }
        }
        let before = std::mem::replace(&mut self.by_flow, present);
        let counts =
            self.by_flow.iter().map(|(flow, now)| (*flow, since(now, &before.get(flow).copied().unwrap_or_default())));
        Ok(counts.filter(|(_, counts)| *counts != CallCounts::default()).collect())
    }
}

fn since(now: &[Counter; SETS.len()], before: &[Counter; SETS.len()]) -> CallCounts {
    // An element that has expired begins at 0 again.
    let [sent, opened, answered, refused, received] = std::array::from_fn(|at| {
        let (now, before) = (now[at], before[at]);
        let grown = now.packets.checked_sub(before.packets).zip(now.bytes.checked_sub(before.bytes));
        grown.map_or(now, |(packets, bytes)| Counter { packets, bytes })
    });
    CallCounts {
        opened: opened.packets,
        answered: answered.packets,
        refused: refused.packets,
        sent_packets: sent.packets,
        sent_bytes: sent.bytes,
        received_packets: received.packets,
        received_bytes: received.bytes,
    }
}

/// Calls are seen before their NAT, and replies after it has been undone, so both have the address that was dialled.
/// Every packet of the host passes these chains, so the usual ones leave them first.
fn table(Callers { network, ranges, by_address }: &Callers) -> Table {
    let mut table = Table::new(table_name(network));
    for (scope, kind, _) in SCOPES {
        let suffix = |service: &ServiceKey| format!("{}_{scope}", short_hash(service));
        BTreeSet::from_iter(by_address.values()).into_iter().for_each(|key| count_in(&mut table, &suffix(key), kind));
        for chain in ["call", "reply"] {
            let verdicts = by_address.iter().map(|(at, key)| (at.to_string(), format!("goto {chain}_{}", suffix(key))));
            table.map(&format!("{chain}_{scope}"), "ipv4_addr : verdict", verdicts);
        }
    }
    table.set("refusing", flow_set!(1024, "10s"), [""; 0]);
    let (containers, services, gateway, subnet) = (ranges.containers, ranges.services, network.gateway, network.cidr());
    let rules = format!(
        "ip daddr {services} ip saddr vmap @call_inside
         {IS_REFUSAL} ip saddr {subnet} update @refusing {{ ip saddr . ip saddr . meta l4proto . th sport counter }}
         ct direction reply accept
         ip daddr {gateway} th dport 53 accept
         ip daddr {} accept
         ct direction original ip daddr {containers} ip saddr vmap @call_inside
         ct direction original ip daddr != 224.0.0.0/3 ip saddr vmap @call_outside",
        subnet.last()
    );
    table.chain("calls", Some("filter hook prerouting priority -150"), &rules);
    let rules = format!(
        "ct direction original accept
         ct original ip daddr {services} ip daddr vmap @reply_inside
         ip saddr {gateway} th sport 53 accept
         ct original ip daddr {containers} ip daddr vmap @reply_inside
         ct direction reply ip daddr vmap @reply_outside"
    );
    table.chain("replies", Some("filter hook postrouting priority 300"), &rules);
    table
}

fn count_in(table: &mut Table, suffix: &str, kind: &'static str) {
    SETS.into_iter().for_each(|set| table.set(&format!("{set}_{suffix}"), kind, [""; 0]));
    let rules = format!(
        "tcp flags & syn == 0 update @sent_{suffix} {OUTGOING} accept
         meta l4proto {{ tcp, udp }} update @sent_{suffix} {OUTGOING}
         tcp flags & (syn | ack) == syn update @opened_{suffix} {OUTGOING}
         meta l4proto udp ct status & confirmed == 0 update @opened_{suffix} {OUTGOING}"
    );
    table.chain(&format!("call_{suffix}"), None, &rules);
    let dialled =
        "{ ct original ip saddr . ct original ip daddr . ct original protocol . ct original proto-dst counter }";
    let codes = "{ port-unreachable, net-prohibited, host-prohibited, admin-prohibited }";
    let rules = format!(
        "tcp flags & (syn | rst) == 0 update @received_{suffix} {INCOMING} accept
         {IS_REFUSAL} update @refused_{suffix} {INCOMING} accept
         tcp flags & (syn | ack) == syn | ack update @answered_{suffix} {INCOMING}
         meta l4proto {{ tcp, udp }} update @received_{suffix} {INCOMING} accept
         icmp type destination-unreachable icmp code {codes} update @refused_{suffix} {dialled}"
    );
    table.chain(&format!("reply_{suffix}"), None, &rules);
}
