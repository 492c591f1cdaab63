//! Rules and routes come back when another program removes them, what is in the way is named, and all can be removed.

use rustix::process::Signal;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::until_true;

use crate::network::setup::{HOST, OUTSIDE, PORT, idle, outside, serving};

#[test]
fn what_is_flushed_is_repaired_with_an_event_and_removed_on_request() {
    let mut host = Host::alone(EngineKind::Installed);
    let outside = outside(&host);
    let services = [idle("app", ""), idle("web", "ports: ['8000:7000']"), idle("other", "networks: [own]")];
    host.apply(&(project("p", &services) + "networks: {own: {}}"));
    let [app, web, other] = ["p-app-1", "p-web-1", "p-other-1"].map(|name| serving(&host, name));
    let vip = host.service_address("p/web");
    host.net.sh("nft add table ip unrelated");
    let table = "inet wherry_10_210_0_0";
    let faults = [
        "ip route del 10.211.0.0/16".to_owned(),
        "ip rule del priority 87".to_owned(),
        format!("nft flush map {table} backends"),
        format!("nft insert rule {table} forward accept"),
        "nft flush ruleset".to_owned(),
    ];
    for (count, fault) in (1..).zip(&faults) {
        let has_event = || host.ctl(&["events"]).out.contains(&format!("(repairs so far: {count})"));
        assert!(!has_event(), "a repair before `{fault}`");
        host.net.sh(fault);
        until_true(fault, has_event);
        assert_eq!([app.net.tcp((vip, PORT)).server, host.net.tcp((vip, PORT)).server], ["p-web-1"; 2]);
        assert!(other.net.is_cut_from((web.address, PORT)));
        assert_eq!([outside.tcp((HOST, 8000)).client, app.net.tcp((OUTSIDE, PORT)).client], [OUTSIDE, HOST]);
    }

    drop((app, web, other));
    host.engine.stop();
    host.engine.begin();
    let [app, _web] = ["p-app-1", "p-web-1"].map(|name| serving(&host, name));
    until_true("after a restart of Docker", || app.net.connect((vip, PORT)).is_ok());

    host.end("agent", Signal::TERM);
    host.ctl(&["dataplane", "--remove", "--data-dir", &host.path("agent")]).expect(0);
    let left = host.net.sh("nft list tables; ip rule; ip -6 rule; ip route show table all; ss -lntu");
    assert!(
        ["wherry", "fwmark", "10.211.", "local default", ":8000 ", ":53 "].iter().all(|ours| !left.contains(ours)),
        "{left}"
    );
}

#[test]
fn another_firewall_an_overlapping_route_and_a_missing_privilege_are_named() {
    let host = Host::alone(EngineKind::Classic);
    host.net.sh("nft 'table inet office { chain wall { type filter hook forward priority 0; policy drop; }; }'");
    host.apply(&project("p", &[idle("app", "")]));
    let reason = || host.get("nodes")[0]["reason"].as_str().unwrap_or_default().to_owned();
    until_true("the firewall is noticed", || reason().contains("cannot reach each other"));
    let remedy = reason().rsplit('`').nth(1).expect("a rule").to_owned();
    host.net.sh(&format!("nft add rule inet office wall {remedy}"));
    host.net.sh("ip link add vpn0 type bridge; ip link set vpn0 up; ip route add 10.211.8.0/24 dev vpn0 table 52");
    until_true("the remedy helps, and the route is noticed", || reason().contains("10.211.8.0/24 over vpn0"));

    let agent = format!("{} agent --server-socket none --data-dir {}", host.program.display(), host.path("second"));
    let said = host.net.sh(&format!("! timeout 20 setpriv --bounding-set -net_admin {agent} 2>&1"));
    assert!(said.contains("CAP_NET_ADMIN"), "{said}");
}
