//! Thousands of services, and the rules that a node derives from them. Used by the bench and by a test of the network.

use std::net::Ipv4Addr;
use std::sync::Arc;

use agent_dataplane::dns::zone::Zone;
use agent_dataplane::network::nftables::{self, Table};
use agent_dataplane::network::overlay::Tunnel;
use agent_dataplane::network::plan::NetworkPlan;
use agent_dataplane::network::ruleset::{Ruleset, ruleset};
use agent_dataplane::network::service_elements::ServiceElements;
use proto::assignment::NodeNetwork;
use proto::endpoint::{Endpoint, EndpointChanges, EndpointState, EndpointTable, ServiceEndpoints, ServiceNetwork};
use proto::id::{NodeId, ServiceKey, Slot, TaskId};

/// What a data plane keeps from one plan to the next.
#[derive(Debug, Default)]
pub struct NodeRules {
    table: EndpointTable,
    zone: Zone,
    elements: ServiceElements,
    pub rules: Option<Ruleset>,
}

impl NodeRules {
    /// Returns the script for the kernel.
    pub fn follow(&mut self, changes: EndpointChanges) -> String {
        let subnet =
            |n: u8| NodeNetwork { subnet: [10, 210, n, 0].into(), prefix: 24, gateway: [10, 210, n, 1].into() };
        let tunnels: Vec<Tunnel> = (1..=100).map(|n| Tunnel::plain(subnet(n), [10, 88, 0, n].into())).collect();
        self.table.apply(changes);
        let plan = NetworkPlan { table: Arc::new(self.table.clone()), ..NetworkPlan::empty(subnet(0)) };
        plan.update_zone(&mut self.zone);
        self.elements.update(&plan, &self.zone, &tunnels);
        let rules = ruleset(&plan, &self.zone, &self.elements, ["wh0", "02:00:00:00:00:01"], &tunnels);
        let script = match &self.rules {
            Some(old) => nftables::update_script(&rules, old),
            None => rules.iter().map(Table::load).collect(),
        };
        self.rules = Some(rules);
        script
    }
}

/// So many services of five tasks on other nodes, and the same after the first service has lost one.
pub fn tables_of(services: u32) -> [EndpointTable; 2] {
    let service = |n: u32, tasks: u32| {
        let endpoint = |slot: u32| Endpoint {
            task: TaskId((n * 5 + slot).into()),
            slot: Slot(slot),
            node: NodeId(1),
            addresses: vec![Ipv4Addr::from(0x0ad2_0100 + n * 5 + slot).into()],
            state: EndpointState::Ready,
            incarnation: 1,
            sequence: 1,
            registrations: Vec::new(),
        };
        let key = ServiceKey {
            project: format!("p{}", n / 10).parse().expect("a name"),
            service: format!("s{n}").parse().expect("a name"),
        };
        let network = ServiceNetwork {
            address: Some(Ipv4Addr::from(0x0ad3_0001 + n)),
            aliases: [(format!("{}_default", key.project), [].into())].into(),
            ..ServiceNetwork::default()
        };
        (
            key,
            ServiceEndpoints { endpoints: (1..=tasks).map(endpoint).collect(), network, ..ServiceEndpoints::default() },
        )
    };
    let (services, ranges) = ((0..services).map(|n| service(n, 5)).collect(), proto::ranges::choose_range(&[], 16));
    let before = EndpointTable { services, ranges, ..EndpointTable::default() };
    let mut after = before.clone();
    after.services.extend([service(0, 4)]);
    [before, after]
}
