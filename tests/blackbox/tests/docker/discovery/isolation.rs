//! Who gets the names and the answers, beside a project that uses the same names and publishes Consul's port.

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::wire;

use super::setup::{listed, resolve, with};

pub fn check(cluster: &Cluster) {
    let host = &cluster.hosts[1];
    let (probe, other) = (host.task("shop-probe-1"), host.task("other-consul-1"));
    let api = resolve(&probe, "cloud-map")[0];
    for name in ["consul", "eureka", "consul.shop.svc.cluster.local"] {
        assert_eq!(resolve(&probe, name), [api], "{name}");
    }
    assert_eq!(resolve(&probe, "web.service.consul").len(), 3);
    assert!(resolve(&probe, "absent.service.consul.shop.svc.cluster.local").is_empty());
    assert_eq!(listed(&probe, "consul.other.svc"), [other.address]);
    assert!(listed(&probe, "vault").is_empty(), "it is on another network");

    assert_eq!(resolve(&other, "consul"), [other.address]);
    assert!(resolve(&other, "cloud-map.other.svc.cluster.local").is_empty());
    for port in [8500, 8761, 8550] {
        let (status, text) = other.net.enter(|| wire::request((api, port), "GET", "/", "")).expect("an answer");
        assert!(status == 403 && text.contains("x-wherry"), "{status} {text}");
    }
    cluster.switch.enter(|| wire::get((Cluster::address(1), 8500), "/")).expect("the published port is the other's");
    cluster.switch.sh(&format!("ip route add {api} via {}", Cluster::address(1)));
    for outside in [&cluster.switch, &host.net] {
        assert!(outside.enter(|| wire::request((api, 8500), "GET", "/", "")).is_err());
    }

    // That project's own Consul would stay, and lose its name.
    cluster.hosts[0]
        .write("other.yaml", &(project("other", &[with("app", "true", &[])]) + "x-wherry: {discovery: [consul]}\n"));
    cluster.hosts[0].refuses("ctl apply -f other.yaml", "--prune");

    // On an internal network, in another task's namespace, and behind a firewall that lets containers use only DNS.
    host.net.sh("nft 'table ip wall { chain c { type filter hook input priority 0; iifname \"wh-*\" ct state new tcp dport != 53 drop; }; }'");
    let seen = host.ok("docker exec shop-sidecar-1 wget -qO- http://consul:8500/v1/catalog/services");
    assert_eq!(seen, r#"{"vault":[]}"#);
    host.net.sh("nft delete table ip wall");
}

pub fn a_firewall_that_blocks_tcp_is_reported(cluster: &Cluster) {
    let host = &cluster.hosts[1];
    host.net.sh("iptables -A INPUT -i wh-+ -p tcp -j DROP");
    // An agent probes at its start, and then only once a minute.
    host.end("agent", Signal::KILL);
    cluster.start(1);
    eventually("the node warns", || {
        cluster.hosts[0].ok("ctl get nodes -o json").contains("cannot use service discovery")
    });
}
