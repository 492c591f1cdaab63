//! What small installations have around them: a VPN client, a narrow uplink, a router without hairpin NAT, fixed addresses.

use std::io::{Read, Write};
use std::net::{IpAddr, TcpListener, TcpStream};
use std::time::Duration;

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::ctl;
use tests_blackbox::docker::until_true;
use tests_blackbox::gateway::backend;

use crate::network::setup::{OUTSIDE, PORT, idle, outside, resolve, serving};

#[test]
fn a_vpn_client_keeps_the_cluster_outside_its_tunnel() {
    let mut host = Host::bare(EngineKind::Installed);
    host.allow = "capabilities";
    host.init();
    let _world = outside(&host);
    let fixed = idle("blocker", "networks: {default: {ipv4_address: 10.8.1.3}}");
    let services = [idle("vpn", "cap_add: [NET_ADMIN]"), idle("db", ""), fixed];
    host.apply(&(project("p", &services) + "networks: {default: {ipam: {config: [{subnet: 10.8.1.0/24}]}}}"));
    let (vpn, _servers) = (host.task("p-vpn-1"), ["p-db-1", "p-blocker-1"].map(|name| serving(&host, name)));
    assert_eq!(vpn.net.tcp(([10, 8, 1, 3], PORT)).server, "p-blocker-1");
    // As gluetun does: what is routed without a gateway stays local, and the rest goes into the tunnel, here nowhere.
    vpn.net.sh("for net in $(ip route | awk '!/via/ {print $1}'); do ip rule add to $net lookup main pref 98; done
         ip route add unreachable default table 100; ip rule add lookup 100 pref 101");
    assert_eq!(vpn.net.tcp((resolve(&vpn, "db")[0], PORT)).server, "p-db-1");
    assert!(vpn.net.connect((OUTSIDE, PORT)).is_err());
}

#[test]
fn a_download_passes_an_uplink_with_a_small_mtu() {
    const BYTES: usize = 200_000;
    let host = Host::alone(EngineKind::Installed);
    let world = outside(&host);
    // The server takes the link for 1500 bytes wide, and larger frames are lost without a word.
    world.sh("ip link set out gso_max_segs 1");
    host.net.sh("ip link set out mtu 1400");
    host.apply(&project("p", &[idle("app", "")]));
    let listener = world.enter(|| TcpListener::bind((OUTSIDE, 80))).expect("free");
    std::thread::spawn(move || listener.accept().and_then(|(mut client, _)| client.write_all(&vec![0; BYTES])));
    let mut stream = host.task("p-app-1").net.enter(|| TcpStream::connect((OUTSIDE, 80))).expect("it listens");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a socket");
    assert_eq!(stream.read_to_end(&mut Vec::new()).ok(), Some(BYTES));
}

#[test]
fn a_routes_host_leads_to_the_own_node_for_its_project_and_for_others_once_it_is_approved() {
    let host = Host::alone(EngineKind::Installed);
    let routes = "x-wherry: {http: [{host: [own.test, cdn.example.com], scheme: http}, \
                  {host: lan.test, scheme: http, allow: [192.0.2.0/24]}]} | expose: [9000]";
    host.apply(&project("p", &[idle("web", routes)]));
    host.apply(&project("q", &[idle("app", "")]));
    let [own, other] = ["p-web-1", "q-app-1"].map(|name| host.task(name));
    backend::start(&own.net, "0.0.0.0:9000");
    let node: IpAddr = host.gateway();
    let is_local = |task, name: &str| resolve(task, name) == [node];
    until_true("its own project finds it", || is_local(&own, "own.test"));
    assert!(own.net.sh(&format!("curl -si --noproxy '*' --resolve own.test:80:{node} own.test")).contains(" 200"));
    assert_eq!(
        [is_local(&other, "own.test"), is_local(&own, "cdn.example.com"), is_local(&own, "lan.test")],
        [false; 3]
    );

    assert!(ctl(&host, "gateway settings local-dns-hosts=*.example.com").expect(1).err.contains("name each host"));
    ctl(&host, "gateway settings local-dns=off local-dns-hosts=cdn.example.com,unrouted.test").expect(0);
    until_true("all projects find it", || is_local(&other, "cdn.example.com"));
    assert_eq!([is_local(&own, "own.test"), is_local(&other, "unrouted.test")], [false; 2]);
}
