//! Who reaches whom: by network and project, by address, service address and name.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::netns::{SILENCE, echo};
use tests_blackbox::docker::until_true;
use tests_blackbox::docker::wire::lookup;

use crate::network::docker_rules::under_each;
use crate::network::setup::{DOCKER_RESOLVER, HOST, OUTSIDE, PORT, idle, outside, resolve, serving};

#[test]
fn networks_are_apart_under_the_rules_of_every_docker() {
    let host = Host::alone(EngineKind::Containerd);
    let outside = outside(&host);
    let services = [
        idle("app", "networks: [front, back]"),
        idle("db", "networks: [back] | scale: 2 | ports: ['8000:7000', '8000:7000/udp']"),
        idle("other", "cap_add: [NET_RAW]"),
        idle("none", "networks: [back] | scale: 0"),
    ];
    host.apply(&(project("p", &services) + "networks: {front: {}, back: {internal: true}}"));
    let [app, db, db2, other] = ["p-app-1", "p-db-1", "p-db-2", "p-other-1"].map(|name| serving(&host, name));
    let (gateway, vip, unserved) = (host.gateway(), host.service_address("p/db"), host.service_address("p/none"));
    host.net.serve("host", (gateway, PORT));

    assert_eq!(resolve(&app, "db"), [vip]);
    assert_eq!(BTreeSet::from_iter(resolve(&app, "tasks.db")), [db.address, db2.address].into());
    assert_eq!(resolve(&db2, "db"), [db2.address, db.address], "its own service: the members, itself first");
    for name in ["db", "db.p", "p-db-1", "db.p.svc.cluster.local"] {
        assert!(resolve(&other, name).is_empty(), "{name} is on another network");
    }
    let code = |task: &tests_blackbox::docker::host::RunningTask| {
        task.net.enter(|| lookup(DOCKER_RESOLVER, "outside.example").code)
    };
    assert_eq!([code(&app), code(&db)], ["ServFail", "NXDomain"], "only the first is forwarded, to no resolver");

    under_each(&[(&host, vec![app.address, db.address, db2.address, other.address])], || {
        assert_eq!(app.net.tcp((db.address, PORT)).client, app.address);
        assert_eq!(db.net.udp((app.address, PORT)).client, db.address);
        assert!(other.net.is_cut_from((db.address, PORT)) && app.net.is_cut_from((other.address, PORT)));
        assert_eq!(app.net.tcp((OUTSIDE, PORT)).client, HOST);
        assert_eq!(app.net.tcp((gateway, PORT)).client, app.address);
        assert!(db.net.is_cut_from((OUTSIDE, PORT)) && db.net.is_cut_from((gateway, PORT)), "internal");
        assert_eq!(host.net.tcp((app.address, PORT)).client, gateway);
        assert_eq!(host.net.tcp((vip, PORT)).client, gateway);
        assert!(outside.is_cut_from((app.address, PORT)) && outside.is_cut_from((vip, PORT)));
        assert!(other.net.is_cut_from((vip, PORT)) && app.net.is_cut_from((unserved, PORT)));
        let (mut for_app, mut for_itself) = (BTreeSet::new(), BTreeSet::new());
        for _ in 0..32 {
            for_app.extend([app.net.tcp((vip, PORT)), app.net.udp((vip, PORT))].map(|g| (g.server, g.client)));
            for_itself.insert(db.net.tcp((vip, PORT)).server);
        }
        assert_eq!(for_app, ["p-db-1", "p-db-2"].map(|name| (name.to_owned(), app.address)).into());
        assert_eq!(for_itself.len(), 2);
        app.net.sh(&format!("busybox ping -c 1 {vip}"));
        assert_eq!([outside.tcp((HOST, 8000)).client, outside.udp((HOST, 8000)).client], [OUTSIDE; 2]);
    });

    let listen = |net: &tests_blackbox::docker::netns::Netns, on: IpAddr| {
        let socket = net.enter(|| UdpSocket::bind((on, 7001))).expect("free");
        socket.set_broadcast(true).and_then(|()| socket.set_read_timeout(Some(SILENCE))).expect("options");
        socket
    };
    let (any, hears) = (Ipv4Addr::UNSPECIFIED.into(), |socket: &UdpSocket| socket.recv(&mut [0]).is_ok());
    let (member, outsider) = (listen(&db.net, any), listen(&other.net, any));
    listen(&app.net, any).send_to(b"x", (Ipv4Addr::BROADCAST, 7001)).expect("sent");
    assert!(hears(&member) && !hears(&outsider), "a broadcast stays on the sender's networks");
    drop(outsider);

    let mac = db.net.sh("ip -br link show eth0 | awk '{print $3}'");
    other
        .net
        .sh(&format!("ip addr add {} dev eth0; ip neigh replace {} dev eth0 lladdr {mac}", app.address, db.address));
    listen(&other.net, app.address).send_to(b"x", (db.address, 7001)).expect("sent");
    assert!(!hears(&member), "a spoofed packet arrived");
    other.net.sh(&format!("busybox arping -U -c 1 -w 1 -I eth0 {} || true", app.address));
    assert_eq!(host.net.tcp((app.address, PORT)).server, "p-app-1", "its address was taken over by ARP");
}

#[test]
fn projects_meet_on_an_external_network_and_part_without_a_restart() {
    let host = Host::alone(EngineKind::Installed);
    let shared = "networks: {edge: {external: true, name: proxy}}";
    let blog = |networks: &str| project("blog", &[idle("posts", networks), idle("web", networks)]) + shared;
    host.apply(&(project("front", &[idle("proxy", "networks: [default, edge]"), idle("web", "")]) + shared));
    host.apply(&blog(""));
    let (proxy, posts, vip) =
        (host.task("front-proxy-1"), serving(&host, "blog-posts-1"), host.service_address("blog/posts"));
    let why = || host.ctl(&["why", "front/proxy", "blog/posts"]).expect(0).out;
    assert!(proxy.net.is_cut_from((vip, PORT)) && resolve(&proxy, "posts.blog").is_empty());
    assert!(why().contains("the services share no network") && why().contains("external: true"), "{}", why());

    host.apply(&blog("networks: [edge]"));
    until_true("it has joined", || proxy.net.connect((vip, PORT)).is_ok());
    for name in ["posts", "posts.blog", "posts.front.svc.cluster.local"] {
        assert_eq!(resolve(&proxy, name), [vip], "{name}");
    }
    assert_eq!(resolve(&proxy, "blog-posts-1"), [posts.address]);
    assert_eq!(resolve(&proxy, "web"), [host.service_address("front/web")], "its own project first");
    assert!(why().contains("both are on network proxy"), "{}", why());

    let (open, _) = proxy.net.connect((vip, PORT)).expect("they share a network");
    let plan = host.submit("plan", &blog(""));
    assert!((plan.out + &plan.err).contains("`posts` no longer reaches front/proxy"));
    host.apply(&blog(""));
    until_true("open connections are cut, too", || echo(&open, 1).is_err());
    assert_eq!(host.task("blog-posts-1").container, posts.container);

    let fixed = |address: &str| {
        blog("").replacen("  web:\n", &format!("  web:\n    networks: {{default: {{ipv4_address: {address}}}}}\n"), 1)
    };
    let refused = host.submit("apply", &fixed("10.210.9.5"));
    assert!(refused.exit != 0 && refused.err.contains("the range of this cluster's containers"), "{refused:?}");
    let refused = host.submit("apply", &fixed(&vip.to_string()));
    assert!(refused.exit != 0 && refused.err.contains("is the address of blog/posts"), "{refused:?}");
    host.apply(&fixed("10.211.0.53"));
    serving(&host, "blog-web-1");
    until_true("the fixed address leads to it", || posts.net.connect(([10, 211, 0, 53], PORT)).is_ok());
}
