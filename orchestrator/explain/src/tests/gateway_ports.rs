//! A service may publish a port of the gateway, and the routes that need the port say so.

use proto_model::id::ServiceKey;
use proto_model::revision::Wall;
use proto_model::route::{Route, RouteScheme};
use proto_model::spec::{ContainerSpec, PortMode, PortSpec, ProjectSpec, Protocol, ServiceSpec};
use std::sync::Arc;

use crate::gateway_ports::notice;
use crate::route::{AllRoutes, route_verdict};
use orchestrator_engine::apply::world::World;
use orchestrator_engine::model::gateway::GatewayChange;
use orchestrator_engine::{Command, Outcome};

const BLOCKED: &str = "publishes port 80, which the gateway needs for the certificate of app.test";

/// It has no port, so its verdict does not depend on a ready task.
fn route() -> Route {
    Route { rule: "Host(`app.test`)".to_owned(), scheme: RouteScheme::Https, ..Route::default() }
}

fn project(name: &str, published: u16, routes: Vec<Route>) -> ProjectSpec {
    let (protocol, mode) = (Protocol::Tcp, PortMode::Ingress);
    let ports = vec![PortSpec { name: None, target: 80, published, among: None, host_ip: None, protocol, mode }];
    let container = Arc::new(ContainerSpec { image: "nginx".to_owned(), ..ContainerSpec::default() });
    let service = ServiceSpec { container, replicas: 1, ports, routes, ..ServiceSpec::default() };
    let services = [("nginx".parse().expect("a name"), service)].into();
    let (volumes, networks, directories, copies) = Default::default();
    ProjectSpec { name: name.parse().expect("a name"), services, volumes, networks, directories, copies }
}

fn configure(world: &mut World, key: &str, value: &str) {
    world
        .done(Command::ChangeGateway { change: GatewayChange::Configure([(key.to_owned(), value.to_owned())].into()) });
}

fn published_by(name: &str, port: u16) -> World {
    let mut world = World::of_version(11, None);
    configure(&mut world, "acme", "https://ca.test/directory");
    let spec = Box::new(project(name, port, Vec::new()));
    let outcome = world.say(Command::PutProject { spec, expected_release: None, prune: false });
    assert!(matches!(outcome, Outcome::Project { .. }), "{outcome:?}");
    world
}

fn cause(world: &World, is_restricted: bool) -> String {
    let key = ServiceKey { project: "shop".parse().expect("a name"), service: "nginx".parse().expect("a name") };
    let mut all = AllRoutes::of(&world.0);
    all.hides_foreign_publishers = is_restricted;
    route_verdict(&world.0, &all, &key, &route(), Wall(0)).cause
}

#[test]
fn a_published_port_80_is_reported_while_the_challenge_needs_it() {
    let (mut world, spec) = (published_by("shop", 80), project("shop", 80, vec![route()]));
    assert_eq!(cause(&world, true), format!("shop/nginx {BLOCKED}"));
    assert!(notice(&world.0, &spec).unwrap().starts_with(&cause(&world, true)));
    assert_eq!(notice(&world.0, &project("shop", 8080, vec![route()])), None);
    configure(&mut world, "acme-challenge", "tls-alpn-01");
    assert_eq!(notice(&world.0, &spec), None);
    assert_eq!(cause(&world, true), "app.test has no certificate yet");
}

#[test]
fn a_publisher_in_another_project_is_not_named_to_a_restricted_caller() {
    let world = published_by("edge", 80);
    assert_eq!(cause(&world, false), format!("edge/nginx {BLOCKED}"));
    assert_eq!(cause(&world, true), format!("a service of another project {BLOCKED}"));
    let warning = notice(&world.0, &project("shop", 8080, vec![route()])).unwrap();
    assert!(warning.starts_with(&format!("{}; ask an admin", cause(&world, true))), "{warning}");
    let world = published_by("edge", 443);
    assert_eq!(cause(&world, false), "port 443 is published by edge/nginx");
    assert_eq!(cause(&world, true), "port 443 is published by a service of another project");
}

fn apply_notices(world: &mut World, spec: ProjectSpec) -> String {
    match world.say(Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false }) {
        Outcome::Project { notices, .. } => notices.join("\n"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn apply_names_a_publisher_only_if_it_is_in_the_applied_project() {
    let routes = || vec![Route { name: "web".to_owned(), port: 80, ..route() }];
    let own = apply_notices(&mut published_by("shop", 443), project("shop", 443, routes()));
    assert!(own.contains("port 443 is published by shop/nginx"), "{own}");
    let foreign = apply_notices(&mut published_by("edge", 443), project("shop", 8080, routes()));
    assert!(foreign.contains("port 443 is published by a service of another project"), "{foreign}");
}
