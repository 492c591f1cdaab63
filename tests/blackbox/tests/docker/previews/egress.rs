//! A preview reaches the internet, the resolver and the gateway, and nothing else unless an admin allows it.

use std::net::{Ipv4Addr, SocketAddr};

use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::eventually;

/// The switch stands in for both. No test may send to a real metadata address.
const INTERNET: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 7);
/// A private machine behind the router, in a part of the containers' range that no node has.
const IN_UNUSED_SUBNET: Ipv4Addr = Ipv4Addr::new(10, 210, 200, 1);
const PORT: u16 = 7000;

#[test]
fn a_preview_reaches_no_host_and_no_private_network_and_production_does() {
    let cluster = Cluster::of(2, Engines::Mixed);
    let host = &cluster.hosts[0];
    cluster.switch.sh(&format!("ip addr add {INTERNET}/32 dev switch"));
    cluster.switch.sh(&format!("ip addr add {IN_UNUSED_SUBNET}/32 dev switch"));
    [INTERNET, SWITCH, IN_UNUSED_SUBNET]
        .into_iter()
        .for_each(|address| cluster.switch.serve("switch", (address, PORT)));
    cluster.hosts.iter().for_each(|host| host.net.serve("host", (Ipv4Addr::UNSPECIFIED, PORT)));
    let on_first = "    deploy: {placement: {constraints: [node.hostname == pi]}}\n";
    let route = "    x-wherry: {http: {host: shop.test, scheme: http, port: 8080}}\n";
    let services =
        [service("web", "exec /shop hello", &format!("{on_first}{route}")), service("db", "exec /shop hello", "")];
    host.apply(&project("shop", &services));
    host.write("compose.yaml", &project("shop", &services));
    host.ok(
        "ctl gateway settings access-log=json; ctl preview enable shop --domain apps.test; ctl apply --preview pr-1",
    );
    let (production, preview) = (host.task("shop-web-1"), host.task("shop-pr-1-web-1"));

    let inside = [SWITCH.into(), Cluster::address(0).into(), Cluster::address(1).into(), host.gateway()];
    for to in inside.map(|address| SocketAddr::new(address, PORT)) {
        production.net.tcp(to);
        assert!(preview.net.is_cut_from(to), "{to}");
    }
    assert!(preview.net.is_cut_from((IN_UNUSED_SUBNET, PORT)));
    preview.net.tcp((INTERNET, PORT));
    preview.net.udp((INTERNET, PORT));
    assert!(host.ok("ctl exec shop-pr-1/web -- wget -qO- db:8080").contains("db"));
    for at in 0..2 {
        preview.net.sh(&format!("curl -sf --noproxy '*' -H 'Host: shop.test' http://{}/", Cluster::address(at)));
    }
    eventually("the gateway has seen no private client", || {
        let log = std::fs::read_to_string(host.path("agent/dataplane/access.log")).unwrap_or_default();
        log.matches("192.0.0.8").count() == 2
    });

    let allow = format!("ctl cluster settings --allow-egress {SWITCH}:{PORT}");
    eventually("the refusal is named", || host.ok("ctl top calls -p shop-pr-1 -o json").contains(&allow));
    assert!(host.ok("ctl top calls -p shop-pr-1 -o json").contains("a port of a host may be production's"));
    assert!(host.ok("ctl why shop-pr-1/web").contains("which previews may not reach"));
    host.ok(&allow);
    eventually("the exception works", || preview.net.connect((SWITCH, PORT)).is_ok());
    assert!(preview.net.is_cut_from((Cluster::address(1), PORT)));
    host.ok(&allow.replace("--allow", "--disallow"));
    eventually("the exception has ended", || preview.net.is_cut_from((SWITCH, PORT)));
    // The exception is only stored and removed; nothing calls that address.
    let wide = host.ok(
        "ctl cluster settings --allow-egress 0.0.0.0/0:80 2>&1; ctl cluster settings --disallow-egress 0.0.0.0/0:80",
    );
    assert!(wide.contains("metadata service"), "{wide}");
    host.ok("ctl cluster settings --restrict-egress false");
    eventually("nothing is restricted", || preview.net.connect((Cluster::address(1), PORT)).is_ok());
}
