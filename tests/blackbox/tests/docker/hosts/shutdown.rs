//! A host that shuts down costs no request on the others, and its volumes stay. `make machines` does it with systemd.

use std::time::Duration;

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{gone, project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::quorum::{eventually, running, web};
use tests_blackbox::docker::until_true;

#[test]
fn stateless_tasks_move_before_docker_stops_and_a_volume_waits() {
    let cluster = Cluster::for_failover(2, Engines::Mixed).started();
    let [first, second] = &cluster.hosts[..] else { panic!("two hosts") };
    let db = |more: &str| {
        let keys = format!("    volumes: ['data:/data']\n    x-wherry: {{on_lost: replace}}\n{more}");
        service("db", "echo $HOSTNAME >>/data/starts; exec /shop hello", &keys)
    };
    let everywhere = service("all", "exec /shop hello", "    ports: ['8001:8080']\n    deploy: {mode: global}\n");
    let manifest = |db| project("p", &[web("web", 8000, 4), everywhere.clone(), db]) + "volumes: {data: {}}";
    first.apply(&manifest(db("    deploy: {placement: {constraints: [node.hostname == pi-2]}}\n")));
    first.apply(&manifest(db("")));
    let (before, ways) =
        (running(first).len(), [8000, 8001].map(|port| Way::Address((Cluster::address(0), port).into())));
    assert!(running(second).len() > 2, "it has a replica of web");

    let load = cluster.switch.enter(|| Clients::resting(Duration::from_millis(10), &ways));
    let agent = second.process("agent");
    rustix::process::kill_process(agent, Signal::USR1).expect("it runs");
    eventually("the agent has handed over", || gone(agent));
    assert_eq!(running(second).len(), 2, "the database and the global task stay");
    assert!(running(first).len() > before && running(first).len() == 5, "all replicas are on the first host");
    second.ok("docker stop -t 1 $(docker ps -q)");
    second.end("dataplane", Signal::TERM);
    // An agent that only restarts has 30 s, which is longer than this waits.
    until_true("the node is down", || cluster.node_state(1) == "down");
    let enough = load.answered() + 300;
    until_true("requests are answered", || load.answered() > enough);
    load.stop().assert_spotless();
    assert!(first.ok("ctl get nodes -o json").contains("its host was shut down"));
    assert!(!first.ok("ctl volume list").contains("abandoned") && running(first).len() == 5);

    cluster.start(1);
    eventually("the database runs on its data", || first.sh("ctl exec p/db wc -l /data/starts").out.starts_with("2 "));
    assert_eq!(cluster.node_state(1), "ready");
}
