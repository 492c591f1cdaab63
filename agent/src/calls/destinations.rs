//! Names the addresses that tasks have dialled, and sums their counts up for the leader. Pure.
//!
//! A service of another project is named only if the caller is on one of its networks.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use agent_dataplane::dns::lookups::Names;
use agent_dataplane::network::calls::{Flow, Reading};
use agent_dataplane::network::plan::NetworkPlan;
use proto::endpoint::ServiceEndpoints;
use proto::id::{ServiceKey, TaskId};
use proto::service_calls::{CallCounts, CalleeKind, Destination, ServiceCalls, TaskCall};
use proto::spec::Protocol;

/// The first of the ports that Linux gives to clients.
const EPHEMERAL_PORTS: u16 = 32_768;
/// For how many readings an idle flow is remembered: longer than the kernel does.
const IDLE_READINGS_MAX: u32 = 60;
const FLOWS_PER_TASK_MAX: usize = 512;

/// What is remembered of each task's recent flows.
#[derive(Debug, Default)]
pub(super) struct Destinations(BTreeMap<TaskId, BTreeMap<Flow, KnownFlow>>);

#[derive(Debug, Default)]
struct KnownFlow {
    /// A crawler soon makes the resolver forget it.
    name: Option<String>,
    was_opened: bool,
    idle_readings: u32,
}

impl Destinations {
    /// The clients and the outside addresses whose names are not known yet.
    pub(super) fn unnamed(&self, plan: &NetworkPlan, readings: &[Reading]) -> Vec<(Ipv4Addr, Ipv4Addr)> {
        let is_named = |flow: &Flow| {
            let known = task_at(plan, flow.caller).and_then(|task| self.0.get(&task)?.get(flow));
            is_in_cluster(plan, flow.address) || known.is_some_and(|known| known.name.is_some())
        };
        let flows = readings.iter().flat_map(|reading| &reading.flows).filter(|(flow, _)| !is_named(flow));
        flows.map(|(flow, _)| (flow.caller, flow.address)).collect()
    }

    /// `names` is the data plane's answer about `dialled`.
    pub(super) fn calls(
        &mut self,
        plan: &NetworkPlan,
        readings: Vec<Reading>,
        dialled: &[(Ipv4Addr, Ipv4Addr)],
        names: Names,
    ) -> Vec<ServiceCalls> {
        self.forget(plan);
        let behind = BTreeMap::from_iter(dialled.iter().zip(names.behind).filter_map(|(key, name)| Some((key, name?))));
        let mut all: BTreeMap<ServiceKey, Sums> = BTreeMap::new();
        for Reading { service, flows, is_crowded } in readings {
            let sums = all.entry(service.clone()).or_default();
            sums.is_crowded |= is_crowded;
            for (flow, counts) in flows {
                let Some(task) = task_at(plan, flow.caller).filter(|id| plan.tasks[id].service == service) else {
                    continue;
                };
                let (of_task, mut unkept) = (self.0.entry(task).or_default(), KnownFlow::default());
                let has_room = of_task.len() < FLOWS_PER_TASK_MAX || of_task.contains_key(&flow);
                let known = if has_room { of_task.entry(flow).or_default() } else { &mut unkept };
                known.name = known.name.take().or_else(|| behind.get(&(flow.caller, flow.address)).cloned());
                (known.was_opened, known.idle_readings) = (known.was_opened || counts.opened > 0, 0);
                let Some(destination) = destination(plan, &service, flow, known, counts) else { continue };
                let is_blocked = destination.kind == CalleeKind::Outside && is_blocked(plan, &service, flow, counts);
                let blocked = is_blocked.then_some(flow.address);
                sums.add(TaskCall { task, destination, counts, is_partial: is_crowded, blocked });
            }
        }
        for missing in names.missing {
            let (destination, counts) = (
                Destination::unresolved(missing.name),
                CallCounts { opened: missing.queries, ..CallCounts::default() },
            );
            let call = TaskCall { task: missing.task, destination, counts, is_partial: false, blocked: None };
            all.entry(missing.service).or_default().add(call);
        }
        all.into_iter().map(|(service, sums)| sums.report(service)).filter(|one| !one.calls.is_empty()).collect()
    }

    fn forget(&mut self, plan: &NetworkPlan) {
        self.0.retain(|task, flows| {
            flows.retain(|_, known| {
                known.idle_readings += 1;
                known.idle_readings <= IDLE_READINGS_MAX
            });
            plan.tasks.contains_key(task)
        });
    }
}

#[derive(Debug, Default)]
struct Sums {
    calls: BTreeMap<(Destination, TaskId), TaskCall>,
    is_crowded: bool,
}

impl Sums {
    fn add(&mut self, call: TaskCall) {
        let sum = self.calls.entry((call.destination.clone(), call.task));
        sum.and_modify(|sum| sum.counts += call.counts).or_insert(call);
    }

    /// Keeps the busiest destinations of each kind.
    fn report(self, service: ServiceKey) -> ServiceCalls {
        let mut packets: BTreeMap<Destination, u64> = BTreeMap::new();
        for call in self.calls.values() {
            *packets.entry(call.destination.clone()).or_default() += call.counts.sent_packets.max(call.counts.opened);
        }
        let mut ranked = Vec::from_iter(packets);
        ranked.sort_by_key(|(destination, packets)| (destination.kind, Reverse(*packets)));
        let of_kinds = ranked.chunk_by(|a, b| a.0.kind == b.0.kind);
        let kept = Vec::from_iter(of_kinds.flat_map(|all| all.iter().take(all[0].0.kind.kept())).map(|(kept, _)| kept));
        let calls = self.calls.into_values().filter(|call| kept.contains(&&call.destination)).collect();
        ServiceCalls { service, calls, is_crowded: self.is_crowded || kept.len() < ranked.len() }
    }
}

fn task_at(plan: &NetworkPlan, address: Ipv4Addr) -> Option<TaskId> {
    plan.tasks.iter().find(|(_, task)| task.address == address).map(|(id, _)| *id)
}

fn is_in_cluster(plan: &NetworkPlan, address: Ipv4Addr) -> bool {
    plan.table.ranges.is_some_and(|ranges| ranges.containers.contains(address) || ranges.services.contains(address))
}

fn is_gateway(plan: &NetworkPlan, flow: Flow) -> bool {
    let settings = &plan.table.gateway.settings;
    flow.protocol == Protocol::Tcp
        && !plan.table.gateway.is_empty()
        && [settings.http_port, settings.https_port].contains(&Some(flow.port))
        && proto::egress::hosts(&plan.table.nodes).any(|host| host == flow.address)
}

fn is_blocked(plan: &NetworkPlan, caller: &ServiceKey, flow: Flow, counts: CallCounts) -> bool {
    let is_host = || proto::egress::hosts(&plan.table.nodes).any(|host| host == flow.address);
    plan.egress.restricted.contains(&caller.project)
        && counts.received_packets == 0
        && !is_gateway(plan, flow)
        && (!is_in_cluster(plan, flow.address) || is_host())
        && plan.egress.blocks(&plan.table.nodes, flow.address, flow.port)
}

/// `None` for packets that are no call.
fn destination(
    plan: &NetworkPlan,
    caller: &ServiceKey,
    flow: Flow,
    known: &KnownFlow,
    counts: CallCounts,
) -> Option<Destination> {
    let owner = owner(plan, caller, flow.address);
    // When conntrack has lost a connection, it takes whichever side sends next for the client.
    let is_service_address = owner.is_some_and(|(_, service)| service.network.address == Some(flow.address));
    if flow.port >= EPHEMERAL_PORTS && !known.was_opened && !is_service_address {
        return None;
    }
    let has_address = |node: &&proto::overlay::OverlayNode| {
        proto::egress::hosts(std::slice::from_ref(node)).any(|at| at == flow.address)
    };
    let (kind, name) = match owner {
        Some((key, _)) if key.project == caller.project => (CalleeKind::Service, key.service.to_string()),
        Some((key, _)) => (CalleeKind::Shared, key.to_string()),
        None if let Some(name) = &known.name => (CalleeKind::Outside, name.clone()),
        None if is_gateway(plan, flow) => (CalleeKind::Outside, "gateway".to_owned()),
        None if let Some(node) = plan.table.nodes.iter().find(has_address) => (CalleeKind::Outside, node.name.clone()),
        // What is left of a connection to a task that has been replaced.
        None if is_in_cluster(plan, flow.address) && counts.opened == 0 => return None,
        None => (CalleeKind::Outside, flow.address.to_string()),
    };
    Some(Destination { kind, name, port: flow.port, protocol: flow.protocol })
}

/// The service that has this address, if the caller may know it.
fn owner<'a>(
    plan: &'a NetworkPlan,
    caller: &ServiceKey,
    address: Ipv4Addr,
) -> Option<(&'a ServiceKey, &'a ServiceEndpoints)> {
    let (own, is_inside) = (plan.table.services.get(caller)?, is_in_cluster(plan, address));
    let is_own = |network: &str| own.network.names().any(|name| name == network);
    let has = |key: &ServiceKey, service: &ServiceEndpoints| {
        let network = &service.network;
        if !is_inside {
            let is_fixed = |(name, at): (&String, &Ipv4Addr)| *at == address && is_own(name);
            return key.project == caller.project && network.fixed_addresses.iter().any(is_fixed);
        }
        let is_task = || service.endpoints.iter().any(|task| task.addresses.contains(&IpAddr::V4(address)));
        let is_there = network.address == Some(address)
            || !network.borrowed && is_task()
            || network.on_lost_nodes.contains(&address);
        is_there && (key.project == caller.project || network.names().any(is_own))
    };
    let first = plan.table.services.range(..caller.clone()).rev().take_while(|(key, _)| key.project == caller.project);
    let rest = plan.table.services.range(caller.clone()..).take_while(|(key, _)| key.project == caller.project);
    let others = plan.table.services.iter().take_while(|_| is_inside);
    first.chain(rest).chain(others).find(|(key, service)| has(key, service)).map(|(key, service)| (key, &**service))
}

#[cfg(test)]
mod tests {
    use agent_dataplane::network::plan::LocalTask;
    use proto::assignment::NodeNetwork;

    use super::*;

    #[test]
    fn a_crawler_is_remembered_up_to_a_limit_and_its_busiest_destination_is_reported() {
        let (caller, service) = (Ipv4Addr::new(10, 210, 0, 2), "shop/web".parse::<ServiceKey>().unwrap());
        let network = NodeNetwork { subnet: [10, 210, 0, 0].into(), prefix: 24, gateway: [10, 210, 0, 1].into() };
        let mut plan = NetworkPlan::empty(network);
        let task = LocalTask { service: service.clone(), address: caller, resolvers: Vec::new(), can_spoof: false };
        plan.tasks.insert(TaskId(1), task);
        let flow = |n: usize| {
            let (address, port) = (Ipv4Addr::new(203, 0, 113, 7), u16::try_from(n).unwrap());
            let counts = CallCounts { opened: 1, sent_packets: n as u64, ..CallCounts::default() };
            (Flow { caller, address, protocol: Protocol::Tcp, port }, counts)
        };
        let reading = Reading { service, flows: (1..=FLOWS_PER_TASK_MAX + 1).map(flow).collect(), is_crowded: false };

        let mut known = Destinations::default();
        let [report] = &known.calls(&plan, vec![reading], &[], Names::default())[..] else { panic!("one service") };
        assert_eq!((report.calls.len(), report.is_crowded), (CalleeKind::Outside.kept(), true));
        assert!(report.calls.iter().any(|call| usize::from(call.destination.port) == FLOWS_PER_TASK_MAX + 1));
        assert_eq!(known.0[&TaskId(1)].len(), FLOWS_PER_TASK_MAX);

        (0..=IDLE_READINGS_MAX).for_each(|_| known.forget(&plan));
        assert!(known.0[&TaskId(1)].is_empty());
    }
}
