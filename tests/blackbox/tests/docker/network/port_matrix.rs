//! A published port answers every caller through every node, from the address that was asked.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};
use std::time::Duration;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::until_true;

use crate::network::across_hosts::on;
use crate::network::setup::{PORT, resolve};

/// A host's first address, one on another subnet, one beside that, and two of IPv6. The switch has the number 9.
fn addresses(at: usize) -> [IpAddr; 5] {
    let v4 = |offset| Ipv4Addr::new(198, 51, 100, at as u8 + offset).into();
    let v6 = |offset| Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, at as u16 + offset).into();
    [Cluster::address(at).into(), v4(10), v4(30), v6(10), v6(30)]
}

fn give_addresses(net: &Netns, device: &str, at: usize) {
    let [_, a, b, c, d] = addresses(at);
    let (v4, v6) = (format!("for a in {a} {b}; do ip addr add $a/24 dev {device}; done"), format!("{c} {d}"));
    net.sh(&format!("{v4}; for a in {v6}; do ip addr add $a/64 dev {device} nodad; done"));
}

#[test]
fn every_caller_is_answered_through_every_address_of_every_node() {
    let cluster = Cluster::wired(2, Engines::Mixed);
    give_addresses(&cluster.switch, "switch", 9);
    cluster.hosts.iter().enumerate().for_each(|(at, host)| give_addresses(&host.net, "wire", at));
    let cluster = cluster.started();
    let (hosts, private) = (&cluster.hosts, addresses(1)[1]);
    let ports = format!("ports: ['53:7000', '53:7000/udp', '5060:5060/udp', '{private}:8081:7000']");
    let services =
        [on("pi-2", "web", &ports), on("pi", "one", "networks: [own]"), on("pi-2", "two", "networks: [own]")];
    hosts[0].apply(&(project("p", &services) + "networks: {own: {}}"));
    let (web, containers) = (hosts[1].task("p-web-1"), [hosts[0].task("p-one-1"), hosts[1].task("p-two-1")]);
    web.net.serve("web", (Ipv6Addr::UNSPECIFIED, PORT));

    // It stands in for a network without resolvers, by refusing port 53.
    cluster.switch.sh("nft delete table ip offline");
    // The sockets for UDP are connected, and so take an answer only from the address that they asked.
    let machines = [("outside", &cluster.switch), ("pi", &hosts[0].net), ("pi-2", &hosts[1].net)];
    let callers = machines.into_iter().chain([("one", &containers[0].net), ("two", &containers[1].net)]);
    for (index, (caller, net)) in callers.enumerate() {
        for entry in
            [addresses(0), addresses(1)].concat().into_iter().filter(|at| at.is_ipv4() || index < machines.len())
        {
            println!("{caller} asks {entry}");
            assert_eq!([net.tcp((entry, 53)).server, net.udp((entry, 53)).server], ["web"; 2]);
        }
    }
    assert_eq!(resolve(&containers[0], "two").len(), 1, "names resolve beside a published port 53");
    assert_eq!(cluster.switch.tcp((private, 8081)).server, "web");
    assert_eq!(hosts[0].get("services")[2]["state"], "running", "only one node has that address");

    // A server that calls back after both the forwarder's former timeout and the kernel's.
    hosts.iter().for_each(|host| _ = host.net.sh("echo 2 >/proc/sys/net/netfilter/nf_conntrack_udp_timeout"));
    let exchange = web.net.enter(|| UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 5060))).expect("free");
    exchange.set_read_timeout(Some(Duration::from_secs(10))).expect("a socket");
    until_true("IPv6 is set up", || cluster.switch.tcp((addresses(1)[3], 53)).client.is_ipv6());
    let phones = [addresses(0)[2], addresses(1)[2], addresses(1)[4]].map(|entry| {
        let phone = cluster.switch.udp_socket((entry, 5060).into(), Duration::from_secs(10));
        phone.send(b"register").expect("sent");
        let (_, client) = exchange.recv_from(&mut [0; 16]).expect("it arrives");
        exchange.send_to(b"ok", client).and_then(|_| phone.recv(&mut [0; 16])).expect("it is answered");
        (entry, phone, client)
    });
    std::thread::sleep(Duration::from_secs(11));
    for (entry, phone, client) in phones {
        exchange.send_to(b"ring", client).expect("sent");
        assert_eq!(phone.recv(&mut [0; 16]).ok(), Some(4), "through {entry}");
    }
}
