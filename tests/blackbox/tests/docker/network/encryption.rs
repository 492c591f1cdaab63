//! Tunnels that must be encrypted are: beside plain ones, through NAT, with a new key, and with another WireGuard.

use std::net::Ipv4Addr;

use agent_dataplane::network::wireguard::config::Peer;
use agent_dataplane::network::wireguard::keys::Keys;
use agent_dataplane::network::wireguard::{self, Launcher, Wanted, Wireguard};
use agent_dataplane::protocol::PROGRAM_NAME;
use proto::id::NodeId;
use proto::overlay::WireguardInfo;
use rustix::process::Signal;
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::dev::{program, project};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::{Host, RunningTask};
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::until_true;
use tests_blackbox::docker::wireguard_go::WireguardGo;

use crate::network::across_hosts::{node_problems, on, transfers};
use crate::network::docker_rules::under_each;
use crate::network::setup::{PORT, idle, resolve, serving};

#[track_caller]
fn connected(one: &RunningTask, other: &RunningTask) {
    for (from, to) in [(one, other), (other, one)] {
        until_true("the tunnel works", || !from.net.is_cut_from((to.address, PORT)));
        transfers(&from.net, (to.address, PORT), from.address);
    }
}

fn reached_by(server: &Host) -> Vec<String> {
    let mut all: Vec<_> = server.get("nodes").iter().filter_map(|n| Some(n["tunnel"].as_str()?.to_owned())).collect();
    all.sort();
    all
}

/// Makes a host's key old, and waits until all `hosts` go by the next.
#[track_caller]
fn rotate_key(of: &Host, hosts: &[Host]) {
    let current = || Keys::in_dir(of.path("agent/dataplane").into()).current().map(|(key, _)| key);
    let old = serde_json::to_string(&current().expect("it has a key")).expect("JSON");
    let knows_old =
        |host: &Host| std::fs::read_to_string(host.path("agent/dataplane/plan.json")).expect("saved").contains(&old);
    assert!(hosts.iter().all(knows_old));
    of.net.sh(&format!("touch -d '31 days ago' {}", of.path("agent/dataplane/wireguard.key")));
    until_true("the old key is out of use", || !hosts.iter().any(knows_old));
}

#[test]
fn a_node_that_asks_for_encryption_sends_and_gets_nothing_in_the_clear() {
    let cluster = Cluster::wired(3, Engines::Mixed);
    let (hosts, switch) = (&cluster.hosts, &cluster.switch);
    switch.sh(
        "nft 'table bridge tap { counter clear {}; counter others {}; chain c { type filter hook prerouting priority 0;
             udp dport 4789 ip saddr 10.88.0.1-10.88.0.2 ip daddr 10.88.0.1-10.88.0.2 counter name others accept;
             udp dport 4789 counter name clear; }; }'",
    );
    for at in 0..2 {
        cluster.start(at);
        until_true("it has joined", || hosts[0].get("nodes").len() > at);
    }
    let taken = hosts[2].net.enter(|| std::net::UdpSocket::bind("0.0.0.0:4000")).expect("free");
    let join = ["join", "10.88.0.1", "--token-file", &hosts[0].path("token"), "--name", "pi-3"];
    hosts[2].cluster(&[&join[..], &["--encrypt", "--wireguard-port", "4000"]].concat()).expect(0);
    until_true("a port in use is named", || node_problems(&hosts[0]).contains("UDP port 4000 is in use"));
    drop(taken);
    hosts[2].end("agent", Signal::TERM);
    hosts[2].cluster(&["join", "10.88.0.1"]).expect(0);
    until_true("all tunnels work", || node_problems(&hosts[0]).is_empty());
    assert_eq!(reached_by(&hosts[0]), ["vxlan 10.88.0.1", "vxlan 10.88.0.2", "wireguard 10.88.0.3:4000"]);

    let db = on("pi-3", "db", "ports: ['8000:7000', '8000:7000/udp']");
    hosts[0].apply(&project("p", &[idle("web", "deploy: {mode: global}"), db]));
    hosts[0].apply(&project("q", &[on("pi", "other", "")]));
    let webs = [0, 1, 2].map(|at| serving(&hosts[at], &format!("p-web-{}", at + 1)));
    let (db, other) = (serving(&hosts[2], "p-db-1"), hosts[0].task("q-other-1"));
    let all_pairs = || (0..3).for_each(|at| connected(&webs[at], &webs[(at + 1) % 3]));
    let containers = [vec![webs[0].address, other.address], vec![webs[1].address], vec![webs[2].address, db.address]];
    under_each(&hosts.iter().zip(containers).collect::<Vec<_>>(), || {
        all_pairs();
        transfers(&webs[0].net, (resolve(&webs[0], "db")[0], PORT), webs[0].address);
        transfers(switch, (Cluster::address(1).into(), 8000), SWITCH.into());
        assert!(other.net.is_cut_from((db.address, PORT)));
    });

    rotate_key(&hosts[2], hosts);
    all_pairs();
    let delete_device = "ip link del $(ip -br link | grep -o '^ww-[0-9a-f]*')";
    hosts[0].net.sh(delete_device);
    all_pairs();
    for role in ["agent", "dataplane"] {
        hosts.iter().for_each(|host| host.end(role, Signal::KILL));
    }
    all_pairs();
    hosts[0].net.sh(&format!("{delete_device}; nft flush ruleset"));
    assert!(webs[0].net.is_cut_from((db.address, PORT)));
    let is_zero = |counter| switch.sh(&format!("nft list counter bridge tap {counter}")).contains("packets 0 ");
    assert_eq!(["clear", "others"].map(is_zero), [true, false]);

    hosts[2].ctl(&["dataplane", "--remove", "--data-dir", &hosts[2].path("agent")]).expect(0);
    until_true("nothing listens any more", || hosts[2].net.sh("ss -Hlun 'sport = :4000'").is_empty());
}

#[test]
fn one_end_behind_nat_works_and_two_say_so() {
    let cluster = Cluster::wired(3, Engines::Mixed);
    let hosts = &cluster.hosts;
    cluster.switch.sh(
        "ip link set port0 nomaster; ip addr add 172.31.0.254/24 dev port0; echo 1 >/proc/sys/net/ipv4/ip_forward
         for port in port1 port2; do bridge link set dev $port isolated on; done
         nft 'table ip router { chain out { type nat hook postrouting priority 100; oif port0 masquerade random; };
             chain cloud { type nat hook prerouting priority -100; ip daddr 198.51.100.1 dnat to 172.31.0.1; };
             chain in { type filter hook forward priority 0; iif port0 ct state new drop; }; }'",
    );
    hosts[0]
        .net
        .sh("ip addr flush dev wire; ip addr add 172.31.0.1/24 dev wire; ip route add default via 172.31.0.254");
    let line =
        hosts[0].cluster(&["init", "--advertise-ip", "198.51.100.1", "--uses", "2", "--name", "cloud"]).expect(0).out;
    let token = hosts[0].path("token");
    std::fs::write(&token, line.split(['=', ' ']).nth(1).expect("WHERRY_TOKEN=...")).expect("writable");
    for (host, name) in hosts[1..].iter().zip(["home", "office"]) {
        host.cluster(&["join", "198.51.100.1", "--token-file", &token, "--name", name]).expect(0);
    }
    until_true("two behind NAT are named", || node_problems(&hosts[0]).contains("both hosts are behind NAT"));
    assert_eq!(reached_by(&hosts[0])[..2], ["wireguard 198.51.100.1:51877", "wireguard, behind NAT"]);
    hosts[0].apply(&project("p", &[on("cloud", "web", ""), on("home", "db", "")]));
    let (web, db) = (serving(&hosts[0], "p-web-1"), serving(&hosts[1], "p-db-1"));
    connected(&web, &db);
    rotate_key(&hosts[1], hosts);
    connected(&web, &db);
}

/// Ours is the kernel's WireGuard where there is one, else gotatun.
#[test]
fn our_wireguard_speaks_with_wireguard_go() {
    let (ours, theirs, dir) = (Netns::empty(), Netns::empty(), tempfile::tempdir().expect("a directory"));
    ours.sh(&format!(
        "ip link add wire up type veth peer name wire netns {}; ip addr add 192.0.2.1/24 dev wire",
        theirs.path()
    ));
    theirs.sh("ip link set wire up; ip addr add 192.0.2.2/24 dev wire");
    let (near, far) = (Ipv4Addr::new(247, 10, 210, 0), Ipv4Addr::new(247, 10, 210, 1));
    ours.serve("ours", (Ipv4Addr::UNSPECIFIED, PORT));
    theirs.serve("theirs", (Ipv4Addr::UNSPECIFIED, PORT));
    let mut device = Wireguard::new(Launcher { dir: dir.path().into(), program: program(), called: PROGRAM_NAME });

    // Both ends have new keys in the second round.
    for we_call in [true, false] {
        let other = WireguardGo::start(&theirs, &format!("{far}/24"));
        let (public_key, key) =
            (Keys::in_dir(dir.path().into()).rotate().expect("saved"), other.public_key.parse().expect("a key"));
        let wanted = Wanted {
            node: NodeId(1),
            own: WireguardInfo { public_key, port: 4000 },
            gateway: [10, 210, 0, 1].into(),
            containers: "10.210.0.0/16".parse().expect("a range"),
            peers: [(key, Peer { allowed: vec![far], endpoint: we_call.then_some(([192, 0, 2, 2], 51820).into()) })]
                .into(),
        };
        other.add_peer(&format!(
            "{public_key} allowed-ips {near} {}",
            if we_call { "" } else { "endpoint 192.0.2.1:4000" }
        ));
        let index = ours.enter(|| device.reconcile(&wanted)).expect("it is set up");
        let mut ways = [(&ours, near, far), (&theirs, far, near)];
        ways.rotate_left(usize::from(!we_call));
        ways.into_iter().for_each(|(net, from, to)| transfers(net, (to.into(), PORT), from.into()));
        assert_eq!(ours.enter(|| device.reconcile(&wanted)).expect("it is read back"), index);
        assert!(device.has_met(key));
    }
    eprintln!("{}", ours.sh("ip -details link"));
    ours.enter(|| wireguard::remove(NodeId(1))).expect("it is removed");
    until_true("nothing listens any more", || ours.sh("ss -Hlun 'sport = :4000'").is_empty());
}
