//! Throughput, connections and DNS answers between containers, beside a plain Docker network on a host without our
//! rules; published ports; tunnels. Needs iperf3, wrk, nginx, dnsperf and wireguard-go.
//!
//! `WHERRY_OLD_PROGRAM` names the `wherry` of an earlier commit, to compare published ports with.

use std::net::IpAddr;
use std::process::{Child, Command, Stdio};

use tests::docker::cluster::Cluster;
use tests::docker::dev::{project, service};
use tests::docker::engine_kind::{EngineKind, Engines};
use tests::docker::host::Host;
use tests::docker::netns::Netns;
use tests::docker::wireguard_go::WireguardGo;
use tests::docker::{IMAGE, until_true};

use crate::report::{Report, Values};

const ROUNDS: usize = 15;

/// What is measured, its unit, and the script that prints it for the address in `$to`.
type Meter = (&'static str, &'static str, &'static str);
const THROUGHPUT: Meter = ("throughput", "Mbit/s", "iperf3 -c $to -t 1 -f m | awk '/receiver/ {print $7}'");
const CONNECTIONS: Meter =
    ("connections", "/s", "wrk -t 1 -c 16 -d 1 -H 'Connection: close' http://$to/ | awk '/^Requests/ {print $2}'");
const ANSWERS: Meter =
    ("DNS answers", "/s", "yes 'web A' | dnsperf -s $to -l 1 -c 8 -q 100 | awk '/Queries per second/ {print $4}'");

pub fn run(report: &Report) {
    report.part("network");
    one_host(report);
    two_hosts(report);
}

fn one_host(report: &Report) {
    let (host, outside, _servers) = cluster(Host::bare(EngineKind::Installed));
    let (client, web, vip) = (host.task("p-client-1"), host.task("p-web-1"), host.service_address("p/web"));

    let plain = Host::bare(EngineKind::Installed);
    plain.engine.docker(&["network", "create", "--subnet", "10.254.0.0/24", "plain"]);
    let [plain_web, plain_client] = ["web", "client"].map(|name| {
        plain.engine.docker(&[
            "run",
            "-d",
            "--network",
            "plain",
            "--name",
            name,
            "--entrypoint",
            "sleep",
            IMAGE,
            "9000",
        ]);
        namespace_of(&plain, name)
    });
    let _plain_servers = LoadServers::start(&plain_web);
    // A client for each: connections to both addresses look alike to the task, and would compete for source ports.
    let second = host.task("p-client-2");
    for meter in [THROUGHPUT, CONNECTIONS] {
        for (how, client, to) in [("to a task's address", &client, web.address), ("to a service address", &second, vip)]
        {
            compare(report, meter, (how, &client.net, to), ("a Docker network", &plain_client, [10, 254, 0, 2].into()));
        }
    }
    let resolver = [127, 0, 0, 11].into();
    compare(report, ANSWERS, ("at 127.0.0.11", &client.net, resolver), ("Docker's resolver", &plain_client, resolver));

    if let Some(program) = std::env::var_os("WHERRY_OLD_PROGRAM") {
        let mut earlier = Host::bare(EngineKind::Installed);
        earlier.program = program.into();
        let (_earlier, beside, _servers) = cluster(earlier);
        let to = [198, 51, 100, 1].into();
        for meter in [THROUGHPUT, CONNECTIONS] {
            compare(report, meter, ("through a published port", &outside, to), ("the earlier build", &beside, to));
        }
    }
}

/// A cluster with a client and a server, and another machine beside it.
fn cluster(host: Host) -> (Host, Netns, LoadServers) {
    host.ctl(&["cluster", "init", "--listen", "127.0.0.1", "--dir", &host.path("")]).expect(0);
    let web = service("web", "exec sleep 9000", "    ports: ['80:80', '5201:5201']\n");
    host.apply(&project("p", &[service("client", "exec sleep 9000", "    scale: 2\n"), web]));
    let outside = Netns::empty();
    host.net.sh(&format!(
        "ip link add out up type veth peer name out netns {}; ip addr add 198.51.100.1/24 dev out",
        outside.path()
    ));
    outside.sh("ip link set out up; ip addr add 198.51.100.9/24 dev out");
    let servers = LoadServers::start(&namespace_of(&host, "p-web-1"));
    (host, outside, servers)
}

/// Beside containers of plain Docker networks, on two other hosts, with a VXLAN tunnel that is routed by hand.
fn two_hosts(report: &Report) {
    let cluster = Cluster::of(2, Engines::ClassicStore);
    let on = |name, node| {
        service(
            name,
            "exec sleep 9000",
            &format!("    deploy: {{placement: {{constraints: [node.hostname == {node}]}}}}\n"),
        )
    };
    cluster.hosts[0].apply(&project("p", &[on("client", "pi"), on("web", "pi-2")]));
    let (client, web) = (cluster.hosts[0].task("p-client-1"), cluster.hosts[1].task("p-web-1"));
    let plain = Cluster::wired(2, Engines::ClassicStore);
    let [plain_client, plain_web] = [(1, 2), (2, 1)].map(|(own, other)| {
        let host = &plain.hosts[own - 1];
        host.engine.docker(&[
            "network",
            "create",
            &format!("--subnet=10.254.{own}.0/24"),
            "-o=com.docker.network.bridge.enable_ip_masquerade=false",
            // Docker 28 otherwise drops packets that another host routes to a container.
            "-o=com.docker.network.bridge.gateway_mode_ipv4=nat-unprotected",
            "plain",
        ]);
        host.engine.docker(&["run", "-d", "--network=plain", "--name=it", "--entrypoint=sleep", IMAGE, "9000"]);
        host.net.sh(&format!(
            "ip link add vx up mtu 1450 type vxlan id 1 dstport 4789 remote 10.88.0.{other}; iptables -P FORWARD ACCEPT
             ip addr add 10.254.0.{own}/24 dev vx; ip route add 10.254.{other}.0/24 via 10.254.0.{other}"
        ));
        namespace_of(host, "it")
    });
    let _servers = [&web.net, &plain_web].map(LoadServers::start);
    let far = [10, 254, 2, 2].into();
    compare(report, THROUGHPUT, ("between hosts", &client.net, web.address), ("VXLAN by hand", &plain_client, far));

    cluster.hosts[1].cluster(&["join", "10.88.0.1", "--name", "pi", "--encrypt"]).expect(0);
    let ends = [1, 2].map(|own| WireguardGo::start(&plain.hosts[own - 1].net, &format!("10.253.0.{own}/24")));
    for (own, other) in [(1, 2), (2, 1)] {
        let key = &ends[other - 1].public_key;
        ends[own - 1].add_peer(&format!("{key} allowed-ips 10.253.0.{other} endpoint 10.88.0.{other}:51820"));
        plain.hosts[own - 1]
            .net
            .sh(&format!("ip link set vx mtu 1390; ip link set vx type vxlan remote 10.253.0.{other}"));
    }
    until_true("ours is encrypted", || [&client, &web].iter().all(|task| task.net.sh("ip route").contains("mtu 1390")));
    let by_hand = ("VXLAN in wireguard-go by hand", &plain_client, far);
    compare(report, THROUGHPUT, ("between hosts, encrypted", &client.net, web.address), by_hand);
}

fn namespace_of(host: &Host, container: &str) -> Netns {
    Netns::of_process(host.engine.docker(&["inspect", "-f", "{{.State.Pid}}", container]).parse().expect("it runs"))
}

/// Measures both sides in turns; a side is its name, the client and the server's address.
fn compare(report: &Report, (what, unit, script): Meter, ours: (&str, &Netns, IpAddr), theirs: (&str, &Netns, IpAddr)) {
    let measure = |(_, client, to): (&str, &Netns, IpAddr)| -> f64 {
        client.sh(&format!("to={to}; {script}")).trim().parse().expect("the tool prints a number")
    };
    let (our, their): (Vec<f64>, Vec<f64>) = (0..ROUNDS).map(|_| (measure(ours), measure(theirs))).unzip();
    report.against(&format!("{what} {}", ours.0), &Values::of(our), theirs.0, &Values::of(their), unit);
}

/// iperf3 and nginx in a namespace, until this is dropped.
struct LoadServers([Child; 2], #[expect(dead_code, reason = "nginx's directory")] tempfile::TempDir);

impl LoadServers {
    fn start(net: &Netns) -> LoadServers {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let config = "daemon off; master_process off; pid pid; events {} http { access_log off; server { listen 80; return 204; } }";
        std::fs::write(dir.path().join("conf"), config).expect("a writable directory");
        let start = |line: &str| {
            net.enter(|| Command::new("sh").args(["-c", line]).current_dir(&dir).stdout(Stdio::null()).spawn())
                .expect("sh")
        };
        let servers = LoadServers(["exec iperf3 -s", "exec nginx -p . -e stderr -c conf"].map(start), dir);
        until_true("iperf3 and nginx listen", || {
            net.sh("ss -Hltn 'sport = :80 or sport = :5201'").lines().count() == 2
        });
        servers
    }
}

impl Drop for LoadServers {
    fn drop(&mut self) {
        for server in &mut self.0 {
            let _ = server.kill().and_then(|()| server.wait());
        }
    }
}
