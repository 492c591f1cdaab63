//! The whole design at once, on two hosts: 36 checks of who reaches whom, and as whom, under each Docker's rules.

use std::net::IpAddr;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::netns::Netns;

use crate::network::docker_rules::under_each;
use crate::network::setup::{HOST, OUTSIDE, PORT, idle, outside, serving};

/// Its name, from where, to where, and the client addresses that the server may see: none if it must not be reached.
type Check<'a> = (&'a str, &'a Netns, (IpAddr, u16), Vec<IpAddr>);

#[test]
fn thirty_six_checks_hold_over_tcp_and_udp() {
    let cluster = Cluster::of(2, Engines::Mixed);
    let (first, second) = (&cluster.hosts[0], &cluster.hosts[1]);
    let world = outside(first);
    let services = [
        idle("app", "networks: [front, back] | deploy: {placement: {constraints: [node.hostname == pi]}}"),
        idle("web", "networks: [back] | deploy: {mode: global} | ports: ['8000:7000', '8000:7000/udp']"),
        idle("other", "deploy: {placement: {constraints: [node.hostname == pi-2]}}"),
        idle("none", "networks: [back] | scale: 0"),
    ];
    first.apply(&(project("p", &services) + "networks: {front: {}, back: {internal: true}}"));
    let [app, near] = ["p-app-1", "p-web-1"].map(|name| serving(first, name));
    let [other, far] = ["p-other-1", "p-web-2"].map(|name| serving(second, name));
    let [vip, unserved] = ["p/web", "p/none"].map(|name| first.service_address(name));
    let gateways = [0, 1].map(|at| IpAddr::from([10, 210, at, 1]));

    let mut checks: Vec<Check> = vec![
        ("same network, same host", &app.net, (near.address, PORT), vec![app.address]),
        ("same network, across hosts", &app.net, (far.address, PORT), vec![app.address]),
        ("different networks, across hosts", &app.net, (other.address, PORT), vec![]),
        ("different networks, same host", &other.net, (far.address, PORT), vec![]),
        ("different networks, the other way", &far.net, (other.address, PORT), vec![]),
        ("to the outside", &app.net, (OUTSIDE.into(), PORT), vec![HOST.into()]),
        ("internal, to the outside", &near.net, (OUTSIDE.into(), PORT), vec![]),
        ("internal, across hosts", &near.net, (far.address, PORT), vec![near.address]),
        ("from its host", &first.net, (app.address, PORT), vec![gateways[0]]),
        ("from another host", &second.net, (app.address, PORT), vec![gateways[1]]),
        ("from the outside, not published", &world, (app.address, PORT), vec![]),
        ("a service without tasks", &app.net, (unserved, PORT), vec![]),
    ];
    // These are balanced over tasks.
    for _ in 0..6 {
        checks.extend([
            ("a service address", &app.net, (vip, PORT), vec![app.address]),
            ("its own service address", &near.net, (vip, PORT), vec![near.address, gateways[0]]),
            ("a service address of another network", &other.net, (vip, PORT), vec![]),
            ("a published port", &world, (HOST.into(), 8000), vec![OUTSIDE.into()]),
        ]);
    }
    under_each(&[(first, vec![app.address, near.address]), (second, vec![other.address, far.address])], || {
        std::thread::scope(|scope| {
            for check in &checks {
                let thread = std::thread::Builder::new().name(check.0.to_owned());
                thread.spawn_scoped(scope, move || verify(check)).expect("a thread");
            }
        });
    });
}

fn verify((_, from, to, clients): &Check) {
    if clients.is_empty() {
        assert!(from.is_cut_from(*to), "{to:?} was reached");
    } else {
        let seen = [from.tcp(*to).client, from.udp(*to).client];
        assert!(seen.iter().all(|client| clients.contains(client)), "{to:?} saw {seen:?}");
    }
}
