//! Names and rules that followed many changes are those that a fresh start works out.

use hickory_proto::op::Query;
use hickory_proto::rr::{Name, RecordType};
use proptest::prelude::*;
use proto::assignment::NodeNetwork;
use proto::endpoint::EndpointState::{Draining, Ready, Running};

use super::*;
use crate::dns::fixture::{endpoint, key};
use crate::network::peer_probe::TunnelHealth;
use crate::network::plan::LocalTask;
use crate::network::ruleset::ruleset;

const SERVICES: [&str; 4] = ["p/a", "p/b", "q/a", "q/c"];

fn subnet(n: u8) -> NodeNetwork {
    NodeNetwork { subnet: [10, 210, n, 0].into(), prefix: 24, gateway: [10, 210, n, 1].into() }
}

/// Four dials for each service, then three for each of six tasks, whose addresses so pass between services.
fn plan_of(dials: &[usize]) -> NetworkPlan {
    let (mut plan, mut table) = (NetworkPlan::empty(subnet(0)), EndpointTable::default());
    for ((last, name), dial) in (1..).zip(SERVICES).zip(dials.chunks(4)).filter(|(_, dial)| dial[0] > 0) {
        let aliases: BTreeSet<String> = [["a", "b", "x", "y"][dial[1]].to_owned()].into();
        let mut service = ServiceEndpoints { aliases: aliases.clone(), ..ServiceEndpoints::default() };
        service.links.insert("l".to_owned(), key(SERVICES[dial[2]]).service);
        let networks: [&[&str]; 4] = [&[], &["n"], &["m"], &["m", "n"]];
        service.network.aliases = networks[dial[3]].iter().map(|n| ((*n).to_owned(), aliases.clone())).collect();
        (service.network.address, service.network.expects_endpoint) = (Some([10, 211, 0, last].into()), dial[0] == 1);
        table.services.insert(key(name), service.into());
    }
    for (n, dial) in (2_u8..).zip(dials[16..].as_chunks::<3>().0) {
        let (service, address) = (key(SERVICES[dial[0]]), Ipv4Addr::new(10, 210, n % 2, n));
        let mut task = endpoint(n.into(), n.into(), &address.to_string(), [Ready, Ready, Running, Draining][dial[1]]);
        task.node = NodeId((n % 2).into());
        if task.node == plan.node {
            let local = LocalTask { service: service.clone(), address, resolvers: Vec::new(), can_spoof: false };
            plan.tasks.insert(task.task, local);
            plan.paused.extend((dial[2] == 0).then_some(address));
            plan.own.stopped.extend((dial[2] == 1).then_some(task.task));
        }
        if let Some(service) = table.services.get_mut(&service) {
            Arc::make_mut(service).endpoints.push(task);
        }
    }
    NetworkPlan { table: table.into(), ..plan }
}

fn answers(zone: &Zone) -> Vec<String> {
    let names =
        "a b c x l tasks.a tasks.b a.q q-c-3 p.svc.cluster.local 3.1.210.10.in-addr.arpa 1.0.211.10.in-addr.arpa";
    let ask = |n: u8, name: &str| {
        let kind = if name.ends_with("arpa") { RecordType::PTR } else { RecordType::A };
        let query = Query::query(Name::from_ascii(name).expect("a name"), kind);
        format!("{:?}", zone.answer(Some([10, 210, n % 2, n].into()), &query, 0))
    };
    (1..5).flat_map(|n| names.split(' ').map(move |name| ask(n, name))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn changes_add_up_to_a_fresh_start(
        mut dials in prop::collection::vec(0..4_usize, 35),
        steps in prop::collection::vec(prop::collection::vec((0..35_usize, 0..4_usize), 1..4), 20),
    ) {
        let mut kept = Default::default();
        for step in steps {
            step.into_iter().for_each(|(at, value)| dials[at] = value);
            let health = if dials[34] == 0 { TunnelHealth::Silent } else { TunnelHealth::Works };
            let (plan, tunnels) = (plan_of(&dials), [Tunnel { health, ..Tunnel::plain(subnet(1), [10, 0, 0, 2].into()) }]);
            let follow = |(zone, elements): &mut (Zone, ServiceElements)| {
                plan.update_zone(zone);
                elements.update(&plan, zone, &tunnels);
                (answers(zone), ruleset(&plan, zone, elements, ["wh0", "02:00:00:00:00:01"], &tunnels))
            };
            prop_assert_eq!(follow(&mut kept), follow(&mut Default::default()));
        }
    }
}
