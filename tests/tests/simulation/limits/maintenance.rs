//! Maintenance messages are bounded, reach the nodes, and end with the stop.

use orchestrator::engine::model::LifecycleAction;
use orchestrator::engine::{Command, Outcome, endpoints};
use orchestrator::explain::stopped::nodes_without_messages;
use proto::compat::versions::MAINTENANCE;
use proto::id::NodeId;
use proto::limits::{MAINTENANCE_MAX_BYTES, PROJECT_MAINTENANCE_MAX_BYTES};
use proto::node::FEATURE_MAINTENANCE;
use proto::spec::{ProjectSpec, ServiceSpec};
use tests::sim::commands::capable_node;

use super::{Cluster, key, name, project, put, route, service};

/// `db` has no route, and `s0`, `s1` and so on have one each.
fn shop(sites: usize) -> ProjectSpec {
    let site = |number| (format!("s{number}"), ServiceSpec { routes: vec![route(number)], ..service(1) });
    project("shop", (0..sites).map(site).chain([("db".to_owned(), service(1))]))
}

fn change(action: LifecycleAction, services: &[&str], message: Option<&str>) -> Command {
    let (services, message) = (services.iter().map(name).collect(), message.map(str::to_owned));
    Command::ChangeLifecycle { project: name("shop"), services, action, message }
}

fn stop(services: &[&str], message: &str) -> Command {
    change(LifecycleAction::Stop, services, Some(message))
}

fn shown(cluster: &Cluster, service: &str) -> String {
    endpoints(&cluster.state).services[&key(service)].network.maintenance.clone()
}

#[test]
fn messages_are_limited_each_and_together_and_a_refused_one_stops_nothing() {
    let (mut cluster, fitting) = (Cluster::with_nodes(1), PROJECT_MAINTENANCE_MAX_BYTES / MAINTENANCE_MAX_BYTES);
    cluster.accept(put(shop(fitting + 1)));
    let longest = "x".repeat(MAINTENANCE_MAX_BYTES);
    cluster.refuse(stop(&["s0"], &format!("{longest}x")), "the limit is 1000");
    cluster.refuse(stop(&[], &longest), "together");
    cluster.refuse(stop(&["db"], "Back soon"), "nobody would see");
    cluster.refuse(stop(&[], "\x1b[2J"), "control character");
    cluster.refuse(change(LifecycleAction::Restart, &[], Some("Back soon")), "only a stop");
    assert!(cluster.state.services().all(|service| !service.is_stopped()));
    let site = |number: usize| format!("s{}", number % (fitting + 1));
    let start = |number| change(LifecycleAction::Start, &[&site(number)], None);
    cluster.fill_twice(fitting, "together", &|number| stop(&[&site(number)], &longest), &start);
}

#[test]
fn a_message_lasts_until_it_is_removed_or_the_service_starts() {
    let mut cluster = Cluster::with_nodes(1);
    cluster.accept(put(shop(1)));
    for end in [stop(&["s0"], ""), change(LifecycleAction::Start, &[], None), put(shop(1))] {
        cluster.accept(stop(&[], "Back soon"));
        cluster.accept(change(LifecycleAction::Stop, &[], None));
        cluster.restart();
        assert_eq!([shown(&cluster, "s0"), shown(&cluster, "db")], ["Back soon", ""]);
        cluster.accept(end);
        assert_eq!(shown(&cluster, "s0"), "");
    }
}

#[test]
fn older_servers_refuse_a_message_and_older_agents_are_named() {
    let mut cluster = Cluster::of_version(MAINTENANCE - 1);
    cluster.accept(put(shop(1)));
    assert!(matches!(cluster.ask(None, stop(&[], "Back soon")), Outcome::Rejected(_)));
    let mut info = capable_node(NodeId(1));
    info.features.remove(FEATURE_MAINTENANCE);
    cluster.accept(Command::RegisterNode { info: info.clone() });
    assert!(nodes_without_messages(&cluster.state).is_some_and(|note| note.contains(&info.hostname)));
    info.features.insert(FEATURE_MAINTENANCE.to_owned());
    cluster.accept(Command::RegisterNode { info });
    assert_eq!(nodes_without_messages(&cluster.state), None);
}
