//! The delegated DNS zone: its entry nodes, its delegation, its names and its certificates.

use proto_model::finding::Level;
use proto_model::id::{BlobDigest, NodeId};
use proto_model::identity::Subject;
use proto_model::node::{FEATURE_ZONE, NodeInfo};
use proto_model::revision::Wall;
use proto_model::route::{CLOUDFLARE_TOKEN, Route};
use proto_model::spec::{ContainerSpec, PortMode, PortSpec, ProjectSpec, Protocol, ServiceSpec};
use proto_model::states::NodeState;
use proto_model::zone::{PUBLIC_IP_LABEL, TxtRecord, WITHDRAWAL_MS};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use crate::alerts::{Moment, conditions};
use crate::zone::{of_delegation, of_entries, removal_warnings};
use crate::{dns, node};
use orchestrator_engine::apply::world::{World, stamped};
use orchestrator_engine::model::Asker;
use orchestrator_engine::model::gateway::{
    AcmeOrder, CLOUDFLARE_RECORDS_KEPT, ChallengeRecord, DelegatedServer, GatewayChange, KeyAndChain,
    ManagedCertificate, NAME_SERVER_ADDRESSES_MAX, NAME_SERVERS_MAX,
};
use orchestrator_engine::networking::{certificates, zone};
use orchestrator_engine::{Command, EndpointProjection, Outcome, Stamped};

const ZONE: &str = "apps.example.com";
const WILDCARD: &str = "*.apps.example.com";

fn change(change: GatewayChange) -> Command {
    Command::ChangeGateway { change }
}

fn setting(name: &str, value: &str) -> Command {
    change(GatewayChange::Configure([(name.to_owned(), value.to_owned())].into()))
}

/// Nodes `n1`, `n2`, ... with these addresses, the advertised one first.
fn cluster(nodes: &[&[&str]]) -> World {
    let mut world = World::of_version(12, None);
    for (addresses, id) in nodes.iter().zip(1..) {
        world.register(id, &format!("n{id}"), &[FEATURE_ZONE]);
        let info = NodeInfo {
            addresses: vec![addresses[0].parse().unwrap()],
            other_addresses: addresses[1..].iter().map(|address| address.parse().unwrap()).collect(),
            ..(*world.0.node(NodeId(id)).unwrap().info).clone()
        };
        world.done(Command::RegisterNode { info });
    }
    world
}

/// Three nodes from 192.0.2.1 on.
fn with_zone() -> World {
    let mut world = cluster(&[&["192.0.2.1"], &["192.0.2.2"], &["192.0.2.3"]]);
    world.done(setting("zone", ZONE));
    world
}

fn label(node: u64, value: &str) -> Command {
    let set = [(PUBLIC_IP_LABEL.to_owned(), value.to_owned())].into();
    Command::LabelNode { node: NodeId(node), set, remove: Default::default(), expected: None }
}

/// Each name has the address 192.0.2.NUMBER, or none for 0.
fn delegation(servers: &[(&str, u8)]) -> Command {
    let server = |(name, last): &(&str, u8)| DelegatedServer {
        name: (*name).to_owned(),
        addresses: Vec::from_iter((*last > 0).then_some(Ipv4Addr::new(192, 0, 2, *last))),
    };
    change(GatewayChange::SetDelegation { zone: ZONE.to_owned(), name_servers: servers.iter().map(server).collect() })
}

fn project(name: &str, host: &str, published: u16) -> Command {
    let (protocol, mode) = (Protocol::Udp, PortMode::Ingress);
    let service = ServiceSpec {
        container: Arc::new(ContainerSpec { image: "nginx".to_owned(), ..ContainerSpec::default() }),
        ports: vec![PortSpec { name: None, target: 80, published, among: None, host_ip: None, protocol, mode }],
        routes: vec![Route { name: "web".to_owned(), rule: format!("Host(`{host}`)"), port: 80, ..Route::default() }],
        ..ServiceSpec::default()
    };
    let (volumes, networks, directories, copies) = Default::default();
    let services = [("web".parse().unwrap(), service)].into();
    let spec = ProjectSpec { name: name.parse().unwrap(), services, volumes, networks, directories, copies };
    Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false }
}

#[track_caller]
fn deploy(world: &mut World, command: Command) {
    let outcome = world.say(command);
    assert!(matches!(outcome, Outcome::Project { .. }), "{outcome:?}");
}

fn certificate(name: &str, edit: impl FnOnce(&mut ManagedCertificate)) -> Command {
    let content = KeyAndChain { key: BlobDigest(String::new()), chain: BlobDigest(String::new()) };
    let (expires_at, renew_at) = (Wall(1_000), Wall(500));
    let mut certificate =
        ManagedCertificate { content, directory: None, expires_at, renew_at, order: None, failure: None };
    edit(&mut certificate);
    change(GatewayChange::SetCertificate { name: name.to_owned(), certificate: Some(Box::new(certificate)) })
}

fn failed(certificate: &mut ManagedCertificate) {
    certificate.failure = Some(certificates::failure(None, "no", None, Wall(0)));
}

#[test]
fn entry_nodes_are_the_public_and_the_labelled_ones_or_else_all() {
    let mut world = cluster(&[&["10.0.0.1", "192.0.2.1"], &["10.0.0.2"], &["10.0.0.3"]]);
    let mut projection = EndpointProjection::new(&world.0);
    let mut after = |command| {
        world.done(command);
        projection.advance(&world.0);
        let entries = projection.table().gateway.zone.iter().flat_map(|zone| &zone.entries);
        let warnings = of_entries(&world.0).into_iter().map(|finding| finding.message);
        Vec::from_iter(entries.map(|entry| entry.address.to_string()).chain(warnings)).join("; ")
    };
    assert!(after(setting("zone", ZONE)).starts_with("192.0.2.1; apps.example.com leads only to n1"));
    assert!(after(label(1, "off")).starts_with("10.0.0.2; 10.0.0.3; apps.example.com leads to private addresses"));
    after(label(1, "192.0.2.11"));
    assert_eq!(after(label(2, "192.0.2.12")), "192.0.2.11; 192.0.2.12");
    assert!(after(label(3, "yes")).starts_with("192.0.2.11; 192.0.2.12; the zone leaves out n3"));
    assert_eq!(after(setting("zone", "off")), "");
}

#[test]
fn a_delegated_node_answers_without_visitors_but_a_revoked_one_has_no_part() {
    let mut world = with_zone();
    world.done(delegation(&[("a.test", 1), ("b.test", 2)]));
    let mut projection = EndpointProjection::new(&world.0);
    let mut after = |command| {
        world.say(command);
        projection.advance(&world.0);
        let zone = projection.table().gateway.zone.clone().unwrap();
        [zone.entries, zone.delegated].map(|all| Vec::from_iter(all.iter().map(|one| one.node.0)))
    };
    assert_eq!(after(label(1, "off")), [vec![2, 3], vec![1]]);
    assert_eq!(after(Command::RevokeIdentity { subject: Subject::Agent(NodeId(2)) }), [vec![3], vec![1]]);
    assert!(removal_warnings(&world.0, NodeId(2))[0].contains("b.test (192.0.2.2), which is no node"));
}

#[test]
fn a_zone_is_a_subdomain_and_needs_new_agents() {
    let mut world = cluster(&[&["192.0.2.1"]]);
    let long = format!("{}example.com", "abcdefghi.".repeat(16));
    for name in ["example.com", "*.example.com", "a_b.example.com", "192.0.2.1", "a.b.localhost", "", &long] {
        assert!(world.refused(setting("zone", name)).to_string().contains("cannot set `zone`"), "{name}");
    }
    world.done(setting("zone", "Apps.LAN."));
    assert_eq!(world.0.gateway().settings.zone.as_deref(), Some("apps.lan"));
    world.register(2, "old", &[]);
    assert!(world.refused(setting("zone", ZONE)).to_string().contains("node old does not support `zone`"));
}

#[test]
fn the_zone_and_a_published_port_53_exclude_each_other() {
    let mut world = cluster(&[&["192.0.2.1"]]);
    deploy(&mut world, project("hole", "a.test", 53));
    assert!(world.refused(setting("zone", ZONE)).to_string().contains("hole/web publishes it"));
    deploy(&mut world, project("hole", "a.test", 5_353));
    world.done(setting("zone", ZONE));
    assert!(
        world.refused(project("hole", "a.test", 53)).to_string().contains("port 53/udp is used by the name servers")
    );
}

#[test]
fn an_automatic_name_cannot_be_claimed_before_its_project_exists() {
    let (mut world, host) = (cluster(&[&["192.0.2.1"]]), "web--shop.apps.example.com");
    deploy(&mut world, project("wiki", host, 0));
    assert!(world.refused(setting("zone", ZONE)).to_string().contains("wiki/web has a route for"));
    deploy(&mut world, project("wiki", "wiki.apps.example.com", 0));
    world.done(setting("zone", ZONE));
    assert!(world.refused(project("wiki", host, 0)).to_string().contains("is reserved"));
    deploy(&mut world, project("shop", host, 0));
}

#[test]
fn a_wildcard_for_the_whole_zone_needs_an_admin_and_takes_no_automatic_name() {
    let mut world = with_zone();
    let as_deployer = |world: &mut World, name: &str, host: &str| {
        let by = Some(Asker { who: "operator/ada".to_owned(), from: String::new(), project: name.parse().ok() });
        let outcome = orchestrator_engine::apply(&mut world.0, &Stamped { by, ..stamped(0, project(name, host, 0)) });
        matches!(outcome, Outcome::Project { .. })
    };
    assert!(!as_deployer(&mut world, "wiki", WILDCARD));
    assert!(!as_deployer(&mut world, "wiki", "wiki.test`) || HostRegexp(`^web--"));
    deploy(&mut world, project("wiki", WILDCARD, 0));
    assert!(!as_deployer(&mut world, "shop", "shop.apps.example.com"));
    assert!(as_deployer(&mut world, "shop", "web--shop.apps.example.com"));
}

#[test]
fn the_delegation_is_compared_with_the_nodes() {
    let mut world = with_zone();
    let mut found = |servers: &[(&str, u8)]| {
        world.done(delegation(servers));
        let wanted = zone::name_servers(&world.0).into_iter().map(|one| format!("{}={}", one.name, one.address));
        let [finding] = &of_delegation(&world.0)[..] else { panic!("{:?}", of_delegation(&world.0)) };
        let has_alert = conditions(&world.0, &Moment::default()).contains_key("zone");
        (finding.level, has_alert, Vec::from_iter(wanted).join(" ").replace("-apps.example.com=192.0.2.", ":"))
    };
    let [first, second, third] = ["ns1-apps.example.com", "ns2-apps.example.com", "ns3-apps.example.com"];
    assert_eq!(found(&[]), (Level::Error, false, "ns1:1 ns2:2 ns3:3".to_owned()));
    assert_eq!(found(&[(first, 2)]), (Level::Warning, false, "ns1:2 ns2:1 ns3:3".to_owned()));
    assert_eq!(found(&[(first, 1), (second, 2), (third, 0)]), (Level::Error, false, "ns1:1 ns2:2 ns3:3".to_owned()));
    assert_eq!(found(&[(first, 1), (second, 9), (third, 3)]), (Level::Error, true, "ns1:1 ns3:3 ns4:2".to_owned()));
    assert_eq!(found(&[("a.example.net", 1), ("b.example.net", 2)]).0, Level::Ok);
    let served = orchestrator_engine::endpoints(&world.0).gateway.zone.clone().unwrap().name_servers;
    assert_eq!(served, ["a.example.net", "b.example.net"]);
    assert_eq!([2, 3].map(|id| removal_warnings(&world.0, NodeId(id)).len()), [1, 0]);
    world.done(setting("zone", "other.example.com"));
    assert!(!world.done(delegation(&[(first, 1)])), "a late answer about the former zone");
    assert!(removal_warnings(&world.0, NodeId(3))[0].contains("could not be checked"));
}

#[test]
fn a_provider_gets_the_challenges_of_a_zone_that_may_be_private() {
    let mut world = with_zone();
    let preferred = |world: &World| [0, 1].map(|failures| zone::is_preferred_for_challenges(&world.0, failures));
    assert_eq!(preferred(&world), [false, true]);
    world.done(delegation(&[]));
    assert_eq!(preferred(&world), [false; 2]);
    world.done(delegation(&[("ns.test", 1)]));
    assert_eq!(preferred(&world), [true; 2]);
}

#[test]
fn a_delegation_is_bounded() {
    let (mut world, addresses) = (with_zone(), vec![Ipv4Addr::LOCALHOST; NAME_SERVER_ADDRESSES_MAX + 1]);
    let name_servers = vec![DelegatedServer { name: "ns.test".to_owned(), addresses }; NAME_SERVERS_MAX + 1];
    world.done(change(GatewayChange::SetDelegation { zone: ZONE.to_owned(), name_servers }));
    let kept = world.0.gateway().delegation.clone().unwrap();
    assert_eq!((kept.len(), kept[0].addresses.len()), (NAME_SERVERS_MAX, NAME_SERVER_ADDRESSES_MAX));
}

#[test]
fn a_node_is_drained_only_when_resolvers_have_dropped_its_address() {
    let mut world = with_zone();
    let state = |world: &World, id, at| node::summarize(&world.0, world.0.node(NodeId(id)).unwrap(), Wall(at)).state;
    world.at(5, Command::DrainNode { node: NodeId(1), draining: true });
    assert_eq!([4, 5].map(|ms| state(&world, 1, WITHDRAWAL_MS + ms)), [NodeState::Draining, NodeState::Drained]);
    for id in [2, 3] {
        world.at(5, Command::DrainNode { node: NodeId(id), draining: true });
    }
    assert_eq!(state(&world, 3, 5), NodeState::Drained, "the last node stays listed");
    assert!(crate::zone::drain_warning(&world.0, NodeId(3)).is_some());
}

#[test]
fn hosts_use_the_zones_wildcard_unless_its_order_fails() {
    let mut world = with_zone();
    world.done(setting("acme", "https://ca.test/directory"));
    deploy(&mut world, project("shop", "shop.apps.example.com", 0));
    let mut wanted_after = |command| {
        world.done(command);
        let has_alert = conditions(&world.0, &Moment::default()).contains_key("certificates");
        (certificates::wanted(&world.0).len(), has_alert)
    };
    assert_eq!(wanted_after(certificate(WILDCARD, |_| {})), (1, false));
    assert_eq!(wanted_after(certificate(WILDCARD, failed)).0, 2);
    assert_eq!(wanted_after(delegation(&[("ns.test", 1)])), (1, false), "the order is retried at once");
    let not_renewed = certificate(WILDCARD, |certificate| {
        certificate.directory = Some("https://ca.test/directory".to_owned());
        failed(certificate);
    });
    assert_eq!(wanted_after(not_renewed), (1, true));
}

#[test]
fn records_at_cloudflare_outlast_their_orders_up_to_a_limit() {
    let mut world = cluster(&[]);
    world.done(setting(CLOUDFLARE_TOKEN, "digest"));
    let record = |number: usize| TxtRecord { name: "_acme-challenge.a.test".to_owned(), value: format!("{number:03}") };
    for number in 0..=CLOUDFLARE_RECORDS_KEPT {
        let (key, record) = (BlobDigest(String::new()), Some(ChallengeRecord::Cloudflare(record(number))));
        let order = AcmeOrder { url: String::new(), key, challenge: None, record };
        world.done(certificate("*.a.test", |certificate| certificate.order = Some(order)));
    }
    assert_eq!(world.0.gateway().leftover_records().len(), CLOUDFLARE_RECORDS_KEPT - 1);
    assert!(world.done(change(GatewayChange::ForgetRecord(record(1)))));
    assert!(!world.done(change(GatewayChange::ForgetRecord(record(CLOUDFLARE_RECORDS_KEPT)))), "its order needs it");
    world.done(setting(CLOUDFLARE_TOKEN, "off"));
    assert!(world.0.gateway().cloudflare_records.is_empty());
}

#[test]
fn why_says_where_a_name_leads() {
    let world = with_zone();
    let cause = |addresses: &[&str]| {
        let resolved = addresses.iter().map(|address| address.parse::<IpAddr>().unwrap()).collect();
        dns::verdict(&world.0, "shop.test", &resolved).cause
    };
    assert_eq!(cause(&[]), "shop.test does not resolve on this machine");
    assert_eq!(cause(&["192.0.2.9"]), "shop.test leads to none of the cluster's hosts");
    assert!(cause(&["192.0.2.1", "192.0.2.9"]).contains("also leads to 192.0.2.9"));
    assert!(cause(&["192.0.2.2", "2001:db8::1"]).contains("leads only to n2"));
    assert_eq!([&["192.0.2.1", "192.0.2.2"][..], &["127.0.1.1"], &["2001:db8::1"]].map(cause), [""; 3]);
}
