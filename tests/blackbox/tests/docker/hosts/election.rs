//! Once a release is accepted, ctl waits for it until its timeout, also while the servers have no leader.

use std::time::Duration;

use rustix::process::{Signal, kill_process};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{Said, project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::{eventually, running, start_servers, until_whole};

/// Longer than ctl tries a read.
const WITHOUT_LEADER: Duration = Duration::from_secs(25);

fn signal_the_other_servers(cluster: &Cluster, signal: Signal) {
    for host in &cluster.hosts[1..] {
        kill_process(host.process("orchestrator"), signal).expect("the server runs");
    }
}

/// Applies a project on the first host, and takes the servers' majority away while its container is not healthy yet.
fn apply_through_an_outage(cluster: &Cluster, name: &str, timeout: &str) -> Said {
    let host = &cluster.hosts[0];
    let keys = "    restart: always
    healthcheck: {test: [CMD, test, -e, /ready], interval: 1s, start_period: 5m}
    deploy: {placement: {constraints: [node.hostname == h0]}}\n";
    host.write("project.yaml", &project(name, &[service("web", "exec sleep 1d", keys)]));
    let before = running(host).len();
    std::thread::scope(|scope| {
        let apply = scope.spawn(|| host.ctl(&["apply", "-f", "project.yaml", "--timeout", timeout]));
        eventually("the container runs", || running(host).len() > before);
        signal_the_other_servers(cluster, Signal::STOP);
        host.ok(&format!("docker exec {name}-web-1 touch /ready"));
        // The length of the outage is the subject of this test.
        std::thread::sleep(WITHOUT_LEADER);
        signal_the_other_servers(cluster, Signal::CONT);
        apply.join().expect("ctl ran")
    })
}

#[test]
fn an_apply_outlasts_an_election_and_says_so_if_it_times_out_during_one() {
    let cluster = start_servers(Cluster::wired(3, Engines::Mixed));
    let patient = apply_through_an_outage(&cluster, "p", "100s").expect(0);
    assert!(patient.err.contains("reconnecting"), "{patient:?}");

    until_whole(&cluster);
    let hasty = apply_through_an_outage(&cluster, "q", "24s");
    assert!([3, 4].contains(&hasty.exit) && hasty.err.contains("ctl get servers --stale"), "{hasty:?}");
    assert!(hasty.err.contains("has accepted the change"), "{hasty:?}");
    assert!(!hasty.err.contains("ctl dev") && !hasty.err.contains("not running"), "{hasty:?}");
}
