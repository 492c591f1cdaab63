//! Three hosts are upgraded one by one under load: no container is touched, and what worked before goes on.
//!
//! The earlier build is a copy of today's; `make upgrade-check` names the first release's in `WHERRY_OLD_PROGRAM`.

use std::path::PathBuf;
use std::time::Duration;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{gone, project};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::load::{Clients, Tally, Way};
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::wire::{get, lookup};
use tests_blackbox::docker::{figures, until, until_true};

use crate::network::setup::running;

const REST: Duration = Duration::from_millis(20);

/// Starts or upgrades a host, with flags that the first release has.
fn start(cluster: &Cluster, at: usize) {
    let (host, token, label) = (&cluster.hosts[at], cluster.hosts[0].path("token"), format!("host=h{at}"));
    let run = |words: &[&str]| host.ctl(&[words, &["--label", &label, "--dir", &host.path("")]].concat()).expect(0).out;
    if at == 0 {
        let line = run(&["cluster", "init", "--listen", "10.88.0.1", "--uses", "9"]);
        std::fs::write(&token, line.split(['=', ' ']).nth(1).expect("WHERRY_TOKEN=...")).expect("writable");
    } else {
        run(&["cluster", "join", "10.88.0.1", "--token-file", &token]);
    }
    until_true("the node is ready", || {
        let nodes = cluster.hosts[0].get("nodes");
        nodes.len() > at && nodes.iter().all(|node| node["state"] == "ready")
    });
}

/// `web` everywhere, and `localN` on host N alone: the first release does not connect containers of different hosts.
fn manifest() -> String {
    let hello = |name: &str, keys: &str| running(name, "exec /shop hello", keys);
    let local = |at| {
        let placed = format!("deploy: {{placement: {{constraints: [node.labels.host == h{at}]}}}}");
        hello(&format!("local{at}"), &format!("{placed} | volumes: ['data{at}:/data', /anonymous]"))
    };
    project("p", &[hello("web", "deploy: {mode: global} | ports: ['8000:8080']"), local(0), local(1), local(2)])
        + "volumes: {data0: {}, data1: {}, data2: {}}"
}

#[test]
fn hosts_are_upgraded_one_by_one_under_load() {
    let mut cluster = Cluster::wired(3, Engines::Mixed);
    let today = cluster.hosts[0].program.clone();
    let earlier = std::env::var_os("WHERRY_OLD_PROGRAM").map(PathBuf::from).unwrap_or_else(|| {
        let copy = cluster.hosts[0].engine.beside().join("wherry");
        cluster.switch.sh(&format!("cp {} {}", today.display(), copy.display()));
        copy
    });
    for at in 0..3 {
        cluster.hosts[at].program.clone_from(&earlier);
        start(&cluster, at);
    }
    cluster.hosts[0].apply(&manifest());
    // Without one, names and published ports end with the agent that is replaced.
    let had_data_plane = PathBuf::from(cluster.hosts[0].path("agent/dataplane")).exists();
    let containers = |cluster: &Cluster| cluster.hosts.iter().map(Host::running_containers).collect::<Vec<_>>();
    let before = containers(&cluster);
    let webs = [0, 1, 2].map(|at| {
        let (engine, format) = (&cluster.hosts[at].engine, "{{.State.Pid}}");
        let pid = engine.docker(&["inspect", "-f", format, &engine.docker(&["ps", "-qf", "name=p-web"])]);
        Netns::of_process(pid.parse().expect("a process id"))
    });
    let resolver = |at: usize| [10, 210, at as u8, 1].into();
    let name = |at: usize| format!("local{at}.p.svc.cluster.local");
    let reach = |from: usize, to: usize| {
        webs[from].enter(|| {
            until(&format!("host {from} reaches local{to}"), || {
                lookup(resolver(from), &name(to)).addresses.pop().filter(|found| get((*found, 8080), "/").is_ok())
            })
        })
    };
    let port = |at| (Cluster::address(at), 8000);
    let load = |net: &Netns, way| net.enter(|| Clients::resting(REST, &[way]));
    until_true("all have the port", || (0..3).all(|at| cluster.switch.enter(|| get(port(at), "/")).is_ok()));
    let direct = [0, 1, 2].map(|at| load(&webs[at], Way::Address((reach(at, at), 8080).into())));

    for upgraded in 0..3 {
        let loads = [0, 1, 2].map(|at| {
            let by_name = load(&webs[at], Way::Name { resolver: resolver(at), name: name(at), port: 8080 });
            [by_name, load(&cluster.switch, Way::Address(port(at).into()))]
        });
        let agent = cluster.hosts[upgraded].process("agent");
        cluster.hosts[upgraded].program.clone_from(&today);
        start(&cluster, upgraded);
        assert!(gone(agent), "the earlier agent still runs");
        let enough: Vec<_> = loads.iter().flatten().map(|clients| (clients, clients.answered() + 150)).collect();
        until_true("all are served", || enough.iter().all(|(clients, count)| clients.answered() > *count));
        for (at, tallies) in loads.map(|pair| pair.map(Clients::stop)).iter().enumerate() {
            let [by_name, by_port] = tallies.each_ref().map(|tally| (tally.total(), tally.failed.len()));
            figures::note(&format!(
                "upgrade of host {upgraded}, answered and failed on host {at}: name {by_name:?}, port {by_port:?}"
            ));
            if had_data_plane || at != upgraded {
                tallies.iter().for_each(Tally::assert_spotless);
            }
        }
    }
    for (from, to) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
        reach(from, to);
    }
    until_true("the servers know which images run", || {
        !cluster.hosts[0].submit("plan", &manifest()).out.contains("image")
    });
    cluster.hosts[0].apply(&manifest());
    let vip = cluster.hosts[0].service_address("p/local2");
    until_true("applied again, a service has its address", || reach(0, 2) == vip);
    for tally in direct.map(Clients::stop) {
        figures::note(&format!(
            "upgrade, between containers: {} answered, {} failed",
            tally.total(),
            tally.failed.len()
        ));
        tally.assert_spotless();
    }
    let measured = cluster.hosts[0].ctl(&["volume", "list"]).expect(0).out;
    assert!(measured.matches("p/local").count() == 9 && !measured.contains("unknown"), "{measured}");
    assert_eq!(containers(&cluster), before, "same containers, same start times");
}
