//! Containers of different hosts reach each other as on one, and a tunnel that fails is repaired or named.

use std::collections::BTreeSet;
use std::net::{IpAddr, UdpSocket};

use rustix::process::{Signal, kill_process};
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::netns::{Netns, SILENCE, echo, exchange};
use tests_blackbox::docker::{until, until_true};

use crate::network::docker_rules::under_each;
use crate::network::one_client_port;
use crate::network::setup::{PORT, idle, resolve, serving};

pub fn on(node: &str, name: &str, keys: &str) -> String {
    idle(name, &format!("deploy: {{placement: {{constraints: [node.hostname == {node}]}}}} | {keys}"))
}

/// Small and large transfers pass, and the server sees `client`.
#[track_caller]
pub fn transfers(from: &Netns, to: (IpAddr, u16), client: IpAddr) {
    let (stream, greeting) = from.connect(to).expect("TCP connects");
    assert_eq!([greeting.client, from.udp(to).client], [client; 2]);
    echo(&stream, 1).and_then(|()| echo(&stream, 64 << 10)).expect("a small and a large transfer pass");
    exchange(&from.udp_socket(to.into(), SILENCE * 20), 64_000).expect("a large datagram passes");
}

/// What `ctl get nodes` says is wrong.
pub fn node_problems(server: &Host) -> String {
    server.get("nodes").iter().filter_map(|node| node["reason"].as_str()).collect()
}

/// Freezes the agent until its node `is_lost`, then kills it. Killed at once, it would be given time to restart.
#[track_caller]
fn lose_agent(host: &Host, is_lost: impl FnMut() -> bool) {
    kill_process(host.process("agent"), Signal::STOP).expect("the agent runs");
    until_true("the node counts as lost", is_lost);
    host.end("agent", Signal::KILL);
}

#[test]
fn three_hosts_are_one_network_under_the_rules_of_every_docker() {
    let cluster = Cluster::of(3, Engines::Mixed);
    let (hosts, outside) = (&cluster.hosts, &cluster.switch);
    let services = [
        idle("web", "deploy: {mode: global} | networks: [front, back]"),
        on("pi-2", "db", "networks: [back] | ports: ['8000:7000', '8000:7000/udp']"),
        on("pi-3", "other", ""),
    ];
    hosts[0].apply(&(project("p", &services) + "networks: {front: {}, back: {internal: true}}"));
    let webs = [0, 1, 2].map(|at| serving(&hosts[at], &format!("p-web-{}", at + 1)));
    let (db, other) = (serving(&hosts[1], "p-db-1"), serving(&hosts[2], "p-other-1"));
    let (db_vip, web_vip, gateway) =
        (resolve(&webs[0], "db")[0], resolve(&db, "web")[0], IpAddr::from([10, 210, 0, 1]));
    hosts[0].net.serve("host", (gateway, PORT));
    let containers = [vec![webs[0].address], vec![webs[1].address, db.address], vec![webs[2].address, other.address]];

    under_each(&hosts.iter().zip(containers).collect::<Vec<_>>(), || {
        for (at, from) in webs.iter().enumerate() {
            for to in webs.iter().map(|web| web.address).chain([db_vip]) {
                transfers(&from.net, (to, PORT), from.address);
            }
            transfers(outside, (Cluster::address(at).into(), 8000), SWITCH.into());
        }
        one_client_port::is_answered_through_every_node(&cluster, 8000);
        transfers(&hosts[0].net, (db_vip, PORT), gateway);
        let balanced: BTreeSet<String> = (0..60).map(|_| db.net.tcp((web_vip, PORT)).server).collect();
        assert_eq!(balanced.len(), 3);
        assert!(other.net.is_cut_from((db_vip, PORT)) && other.net.is_cut_from((webs[0].address, PORT)));
        assert!(webs[0].net.is_cut_from((other.address, PORT)));
        assert_eq!(other.net.tcp((gateway, PORT)).client, other.address);
        assert!(db.net.is_cut_from((gateway, PORT)), "internal, and another node's host");
    });
    one_client_port::connections_outlive_the_loading_of_zones(&cluster, 8000);

    // Only nodes may send into a tunnel: neither a neighbour of theirs, nor a container behind a node's address.
    let device = hosts[1].net.sh("ip -details link show type vxlan");
    let vni: u32 =
        device.split("vxlan id ").nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok()).expect("a VNI");
    hosts[1]
        .net
        .sh("nft 'table ip seen { chain late { type filter hook input priority 9; udp sport 7002 counter; }; }'");
    for (from, count) in [(outside, 0), (&other.net, 0), (&hosts[2].net, 1)] {
        let socket = from.enter(|| UdpSocket::bind("0.0.0.0:7002")).expect("free");
        socket.send_to(&[[8, 0, 0, 0], (vni << 8).to_be_bytes()].concat(), (Cluster::address(1), 4789)).expect("sent");
        assert!(hosts[1].net.sh("sleep 0.2; nft list table ip seen").contains(&format!("packets {count} ")));
    }

    lose_agent(&hosts[1], || resolve(&webs[0], "tasks.db").is_empty());
    transfers(&webs[0].net, (db_vip, PORT), webs[0].address);
    transfers(&db.net, (webs[2].address, PORT), db.address);
    transfers(outside, (Cluster::address(0).into(), 8000), SWITCH.into());
    hosts[0].end("orchestrator", Signal::KILL);
    hosts[0].end("agent", Signal::KILL);
    outside.sh("ip link set port2 down");
    until_true("without a server, a host that is cut off gets no connections", || {
        (0..20).all(|_| exchange(&db.net.udp_socket((web_vip, PORT).into(), SILENCE), 1).is_ok())
    });
}

#[test]
fn a_tunnel_is_repaired_its_faults_are_named_and_it_goes_with_its_node() {
    let cluster = Cluster::of(2, Engines::Mixed);
    let (first, second) = (&cluster.hosts[0], &cluster.hosts[1]);
    first.apply(&project("p", &[on("pi", "client", ""), on("pi-2", "web", "")]));
    let (client, web) = (first.task("p-client-1"), serving(second, "p-web-1"));
    let reasons = || node_problems(first);
    let works = || {
        until_true("the tunnel works", || !client.net.is_cut_from((web.address, PORT)) && reasons().is_empty());
        transfers(&client.net, (web.address, PORT), client.address);
    };
    for (count, fault) in (1..).zip([
        "ip route del 10.210.1.0/24",
        "ip link del $(ip -br link show type vxlan | cut -d' ' -f1)",
        "echo 1 >/proc/sys/net/ipv4/conf/$(ip -o link show type vxlan | sed 's/.* master //; s/ .*//')/rp_filter",
    ]) {
        first.net.sh(fault);
        until_true(fault, || {
            first.ctl(&["events"]).out.contains(&format!("tunnels; Wherry restored them (repairs so far: {count})"))
        });
        works();
    }
    first.net.sh("echo 1 >/proc/sys/net/ipv4/ip_early_demux");
    until_true("a sysctl is repaired", || first.ctl(&["events"]).out.contains("sysctls; Wherry restored them"));
    assert_eq!(first.net.sh("cat /proc/sys/net/ipv4/ip_early_demux").trim(), "0");

    second.net.sh("iptables -A INPUT -p udp --dport 4789 -j DROP");
    until_true("a closed port is named", || reasons().contains("allow UDP port 4789 from 10.88.0.1 to 10.88.0.2"));
    // A card that does not finish an inner UDP checksum leaves the sum of the pseudo header there, as a veth does.
    let unfinished = 0x0ad2 + 0x0001 + 0x0ad2 + 0x0101 + 17 + 10;
    second.net.sh(&format!(
        "nft 'table ip card {{ chain in {{ type filter hook input priority 0; udp dport 4789 @th,448,16 {unfinished} drop; }}; }}'
         iptables -D INPUT -p udp --dport 4789 -j DROP"
    ));
    let remedy = until("checksum offload is named", || Some(reasons().split('`').nth(1)?.to_owned()));
    first.net.sh(&remedy);
    works();
    second.net.sh("iptables -A INPUT -p udp -m length --length 1301:1500 -j DROP");
    until_true("a narrow path is named", || reasons().contains("packets of 1500 bytes do not"));
    cluster.hosts.iter().for_each(|host| drop(host.net.sh("ip link set wire mtu 1300")));
    works();

    second.net.sh("ip addr add 10.88.0.22/24 dev wire");
    cluster
        .switch
        .sh("nft 'table bridge cloud { chain c { type filter hook forward priority 0; ip saddr 10.88.0.22 drop; }; }'");
    second.cluster(&["join", "10.88.0.1", "--name", "pi", "--advertise-ip", "10.88.0.22"]).expect(0);
    until_true("a source check is named", || reasons().contains("a cloud provider's source check would drop"));

    second.cluster(&["join", "10.88.0.1", "--name", "pi", "--advertise-ip", "10.88.0.1"]).expect(0);
    until_true("one address for two gets no tunnel", || reasons().contains("both have the address 10.88.0.1"));
    let tunnels = || first.net.sh("ip link; ip route show table all; ip neigh");
    let is_gone = || ["wx-", "onlink", "PERMANENT"].iter().all(|ours| !tunnels().contains(ours));
    until_true("its entries are removed", is_gone);
    assert!(first.ctl(&["why", "p/client", "p/web"]).out.contains("nodes that are not connected"));

    second.cluster(&["join", "10.88.0.1", "--name", "pi", "--reset-flags"]).expect(0);
    works();
    lose_agent(second, || first.ctl(&["node", "remove", "pi-2"]).exit == 0);
    until_true("its entries are removed", is_gone);
}

#[test]
fn an_update_waits_for_a_node_that_still_sends_to_the_old_task() {
    let cluster = Cluster::of(2, Engines::Mixed);
    let (first, second) = (&cluster.hosts[0], &cluster.hosts[1]);
    let deploy = "deploy: {placement: {constraints: [node.hostname == pi]}, update_config: {monitor: 100ms}}";
    let release = |n: u32| {
        let web = idle("web", &format!("{deploy} | environment: [N={n}] | x-wherry: {{drain: 100ms}}"));
        project("p", &[web, idle("api", "deploy: {mode: global}"), idle("client", "deploy: {mode: global}")])
    };
    first.apply(&release(1));
    let (old, client) = (serving(first, "p-web-1"), second.task("p-client-2"));

    let _apis = [serving(first, "p-api-1"), serving(second, "p-api-2")];
    let api = resolve(&client, "api")[0];
    let answering = |from: &Netns| (0..30).map(|_| from.tcp((api, PORT)).server).collect::<BTreeSet<_>>();
    until_true("evenly spread services stay on their node", || answering(&client.net).iter().eq(["p-api-2"]));
    until_true("a single caller uses all nodes", || answering(&old.net).len() == 2);

    let web = resolve(&client, "web")[0];
    kill_process(second.process("dataplane"), Signal::STOP).expect("it runs");
    std::fs::write(first.path("next.yaml"), release(2)).expect("a writable directory");
    first.ctl(&["apply", "-f", &first.path("next.yaml"), "--no-wait"]).expect(0);
    until_true("the node is named", || {
        first.ctl(&["rollout", "status", "p/web"]).out.contains("load balancing on pi-2")
    });
    assert_eq!(client.net.tcp((web, PORT)).server, "p-web-1");
    kill_process(second.process("dataplane"), Signal::CONT).expect("it is there");
    until_true("the old task goes", || first.engine.attempt(&["inspect", &old.container]).is_err());
}
