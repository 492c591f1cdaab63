//! A sleeping service is woken through its route, its published port and its address, and no client loses a request.

use std::net::{SocketAddr, TcpStream};
use std::time::Instant;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::figures;
use tests_blackbox::docker::quorum::eventually;

use tests_blackbox::docker::netns::Netns;
use tests_blackbox::gateway::site::assert_has;

use super::clients::{Clients, get, on_each_host};
use super::{HEALTH, route, says, status, until_ready};

const SLEEPS: &str = "scale: {min: 0, idle: 10s}";
const MONITORED: &str = "scale: {min: 0, idle: 10s, monitor: 'Path(`/healthz`)'}";

/// Returns an uptime monitor, which must neither keep `routed` awake nor wake it.
pub fn deploy(cluster: &Cluster) -> Clients {
    let hello = |name, keys: String| service(name, "exec /shop hello", &keys);
    let caller = |name, keys| {
        service(
            name,
            "exec sleep 9000",
            &format!("    deploy: {{placement: {{constraints: [node.hostname == h1]}}}}\n{keys}"),
        )
    };
    let services = [
        hello("routed", format!("    x-wherry: {{{MONITORED}, {}, {HEALTH}}}\n", route("night.test"))),
        hello("published", format!("    ports: ['8200:8080']\n    x-wherry: {{{SLEEPS}, {HEALTH}}}\n")),
        // Without a health check, it is ready before it listens.
        service("named", "sleep 2; exec /shop hello", &format!("    x-wherry: {{{SLEEPS}}}\n")),
        service("echo", "exec nc -ll -p 8080 -e /bin/cat", &format!("    x-wherry: {{{SLEEPS}}}\n")),
        service(
            "diary",
            "echo started >>/data/log; exec /shop hello",
            &format!("    user: '0'\n    volumes: ['diary:/data']\n    x-wherry: {{{SLEEPS}, {HEALTH}}}\n"),
        ),
        caller("caller", ""),
        caller("outsider", "    networks: [other]\n"),
    ];
    let keys = "    volumes: ['diary:/data:ro']\n    depends_on: {diary: {condition: service_healthy}}\n    triggers: {manual: true}\n";
    let rest = format!(
        "jobs:\n{}networks: {{other: {{}}}}\nvolumes: {{diary: {{}}}}\n",
        service("read", "cat /data/log", keys)
    );
    cluster.hosts[0].apply(&(project("night", &services) + &rest));
    Clients::start(&cluster.switch, on_each_host(80), "night.test/healthz", 1, 500)
}

pub fn a_job_wakes_a_service_on_its_data(cluster: &Cluster) {
    until_ready(cluster, "night/diary", 0);
    assert_eq!(says(cluster, "run night/read"), "started\nstarted\n");
}

fn address(cluster: &Cluster, name: &str) -> SocketAddr {
    (cluster.hosts[0].service_address(name), 8080).into()
}

fn caller(cluster: &Cluster) -> Netns {
    cluster.hosts[1].task("night-caller-1").net
}

pub fn a_monitor_lets_it_sleep(cluster: &Cluster, monitor: Clients) {
    until_ready(cluster, "night/routed", 0);
    assert_eq!(monitor.share("The service is sleeping.", 3), 3);
    assert_eq!(monitor.failures(), []);
}

pub fn each_way_wakes(cluster: &Cluster) {
    let (caller, named) = (caller(cluster), address(cluster, "night/named"));
    until_ready(cluster, "night/named", 0);
    assert!(cluster.hosts[1].task("night-outsider-1").net.is_cut_from(named));
    for (name, from, addresses, count) in [
        ("night/routed", &cluster.switch, on_each_host(80), 1),
        ("night/published", &cluster.switch, on_each_host(8200), 100),
        ("night/named", &caller, vec![named], 1),
    ] {
        until_ready(cluster, name, 0);
        assert_has(&says(cluster, &format!("why {name}")), &["is sleeping", "the service was idle for 10s"]);
        assert_eq!(wakes(cluster, name), 0, "only a client on its network wakes it");
        ask_at_once(name, from, &addresses, count);
    }
    says(cluster, "scale night/routed=0");
    assert_has(&says(cluster, "get routes"), &["the route's service is sleeping", "!unavailable"]);
    ask_at_once("night/routed", &cluster.switch, &on_each_host(80), 500);
}

fn ask_at_once(name: &str, from: &Netns, addresses: &[SocketAddr], count: usize) {
    let begun = Instant::now();
    let ask = |address| std::thread::spawn(move || get(address, "night.test/").map(|_| begun.elapsed()));
    let clients: Vec<_> = from.enter(|| addresses.iter().copied().cycle().take(count).map(ask).collect());
    let first = clients.into_iter().map(|client| client.join().expect("no panic").expect(name)).min();
    figures::note(&format!(
        "scaling: {name} woke for {count} requests, and answered after {:.2?}",
        first.expect("one")
    ));
}

fn wakes(cluster: &Cluster, name: &str) -> usize {
    let events = says(cluster, &format!("events {name}"));
    events.lines().filter(|line| line.contains("service-woken")).count()
}

/// Brief calls by name, and a connection that stays silent; with how often the former's service was woken before.
pub fn keep_using(cluster: &Cluster) -> (Clients, TcpStream, usize) {
    let (caller, echo) = (caller(cluster), address(cluster, "night/echo"));
    let open = caller.enter(|| TcpStream::connect(echo)).expect("it wakes");
    // Otherwise it may be about to sleep, and nobody could tell whether the first call must wake it.
    until_ready(cluster, "night/named", 0);
    let woken = wakes(cluster, "night/named");
    (Clients::start(&caller, vec![address(cluster, "night/named")], "named/", 1, 1_000), open, woken)
}

pub fn only_the_unused_sleep(cluster: &Cluster, (brief, open, woken): (Clients, TcpStream, usize)) {
    eventually("health checks are no use", || status(cluster, "night/published")["state"] == "sleeping");
    tests_blackbox::docker::netns::echo(&open, 100).expect("an open connection keeps its service awake");
    assert_eq!(brief.failures(), []);
    assert_eq!(wakes(cluster, "night/named"), woken + 1, "it has slept while it was called");
}
