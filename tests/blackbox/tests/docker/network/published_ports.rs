//! A program behind a published port sees its client's address, and the host's firewall still decides.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::netns::echo;
use tests_blackbox::docker::until_true;

use crate::network::setup::{HOST, HOST_V6, OUTSIDE, OUTSIDE_V6, PORT, idle, outside};

#[test]
fn the_client_is_seen_over_tcp_and_udp_in_both_families() {
    let host = Host::alone(EngineKind::Containerd);
    let outside = outside(&host);
    let ports = "ports: ['8000:7000', '8000:7000/udp', '8001:7001', '8001:7001/udp', {target: 7000, published: 8002, mode: host}]";
    host.apply(
        &project("p", &[idle("web", ports), idle("apart", "networks: [own]")])
            .replace("services:", "networks: {own: {}}\nservices:"),
    );
    let (web, gateway) = (host.task("p-web-1"), host.gateway());
    web.net.serve("both", (Ipv6Addr::UNSPECIFIED, PORT));
    web.net.serve("ipv4", (Ipv4Addr::UNSPECIFIED, PORT + 1));
    until_true("IPv6 is set up", || outside.tcp((HOST_V6, 8000)).client == OUTSIDE_V6);
    let seen = |to: IpAddr, port| [outside.tcp((to, port)).client, outside.udp((to, port)).client];
    assert_eq!(seen(HOST.into(), 8000), [OUTSIDE; 2]);
    assert_eq!(seen(HOST_V6.into(), 8000), [OUTSIDE_V6; 2]);
    assert_eq!(seen(HOST_V6.into(), 8001), [gateway; 2], "a program without IPv6 is reached all the same");
    assert_eq!(outside.tcp((HOST, 8002)).client, OUTSIDE, "a port that Docker binds");
    assert_eq!(host.net.tcp((HOST, 8000)).client, HOST);
    assert_eq!(host.net.tcp((Ipv4Addr::LOCALHOST, 8000)).client, gateway);
    assert_eq!(
        host.task("p-apart-1").net.tcp((HOST, 8000)).client,
        gateway,
        "published ports are for other networks, too"
    );
    echo(&outside.connect((HOST_V6, 8000)).expect("connects").0, 64 << 10).expect("large transfers pass");

    // As ufw and firewalld have it.
    host.net
        .sh("iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
                 iptables -P INPUT DROP; for p in tcp udp; do iptables -A INPUT -p $p --dport 8000 -j ACCEPT; done");
    assert_eq!(seen(HOST.into(), 8000), [OUTSIDE; 2]);
    assert!(outside.is_cut_from((HOST, 8001)));
}
