//! Whatever is killed or full during a copy, the service keeps running and the standby copy stays whole.

use std::time::{Duration, Instant};

use rustix::process::{Signal, kill_process};
use tests_blackbox::docker::amount;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{eventually, leader, start_again, three_servers, until_whole};

use super::interruptions;
use super::setup::{
    is_long, ledger, next_copy, number, place, primary_of, seize_standby, status, until_writing, whole_ledger,
};
use crate::data::setup::until_says;

/// Stops the agent with SIGSTOP while it has the container frozen.
fn stop_agent_in_pause(host: &Host) {
    let id = host.ok("docker inspect -f '{{.Id}}' p-db-1");
    let file = host
        .ok(&format!("ls -d /sys/fs/cgroup/{{freezer/*/*{id}*/freezer.state,*/*{id}*/cgroup.freeze}} 2>&- || true"));
    let is_frozen = || std::fs::read_to_string(&file).expect("its cgroup").starts_with(['F', '1']);
    let (agent, end) = (host.process("agent"), Instant::now() + Duration::from_secs(90));
    loop {
        assert!(Instant::now() < end, "no pause was caught");
        if is_frozen() {
            kill_process(agent, Signal::STOP).expect("it runs");
            std::thread::sleep(Duration::from_millis(50));
            if is_frozen() {
                return;
            }
            kill_process(agent, Signal::CONT).expect("it runs");
        }
        std::thread::sleep(Duration::from_micros(500));
    }
}

/// Returns the host on which something was killed.
fn kill_in_a_pass(cluster: &Cluster, round: u64, primary: usize, standby: usize) -> usize {
    let (at, role) = [(primary, "agent"), (standby, "agent"), (leader(cluster), "orchestrator")][round as usize % 3];
    let host = &cluster.hosts[primary];
    stop_agent_in_pause(host);
    if round % 6 == 3 {
        until_writing(host);
    } else if round > 0 {
        kill_process(host.process("agent"), Signal::CONT).expect("it runs");
        std::thread::sleep(Duration::from_millis(round * 7 % 60));
    }
    cluster.hosts[at].end(role, Signal::KILL);
    at
}

#[test]
fn the_service_runs_and_the_copy_is_whole() {
    let cluster = three_servers(Engines::Mixed);
    let first = &cluster.hosts[0];
    if is_long() {
        interruptions::an_apply_by_elections(&cluster);
    }
    first.apply(&ledger("standby: {every: 1s, max_age: 1m}"));
    let primary = primary_of(&cluster);
    let (host, containers) = (&cluster.hosts[primary], cluster.hosts[primary].running_containers());
    until_writing(host);
    next_copy(first, "standby");

    for round in 0..amount("WHERRY_KILLS", 4) {
        let standby = place(&next_copy(first, "standby"));
        let killed = kill_in_a_pass(&cluster, round, primary, standby);
        until_writing(host);
        whole_ledger(host, &seize_standby(&cluster.hosts[standby]));
        start_again(&cluster, killed);
        until_whole(&cluster);
    }

    // With the third host drained, the copy has nowhere else to go.
    let standby = place(&next_copy(first, "standby"));
    let other = &cluster.hosts[standby];
    first.ok(&format!("ctl node drain h{}", 3 - primary - standby));
    let filler = other.engine.fill();
    eventually("the copy fails", || status(first, "standby")["problem"].to_string().contains("space"));
    until_writing(host);
    whole_ledger(host, &seize_standby(other));
    std::fs::remove_file(filler).expect("it is there");
    // The sender needs no space for a few changes.
    let (filler, written) = (host.engine.fill(), until_writing(host));
    eventually("a later copy has arrived", || whole_ledger(host, &seize_standby(other)) > written);
    std::fs::remove_file(filler).expect("it is there");

    // The data comes through the tunnel. When that is closed, it passes through the leader.
    let from_tunnel = "nft add rule ip wall c ip saddr != '{ 10.88.0.0/24, 127.0.0.1 }' ip protocol tcp";
    let has_counted = || !other.net.sh("nft list table ip wall").contains("packets 0 ");
    other.net.sh("nft 'table ip wall { chain c { type filter hook input priority -9; }; }'");
    other.net.sh(&format!("{from_tunnel} meta length gt 1000 counter"));
    eventually("blocks arrive directly", has_counted);
    other.net.sh(&format!("{from_tunnel} tcp flags syn counter drop"));
    eventually("a direct connection is refused", has_counted);
    let written = until_writing(host);
    eventually("a later copy has arrived", || whole_ledger(host, &seize_standby(other)) > written + 40);

    assert!(first.ok("ctl volume backup p/a live.tar --live >&2; tar -tf live.tar").contains("./big"));
    first.refuses("ctl volume promote p/a --yes", "is not lost");
    assert_eq!(host.running_containers(), containers);

    host.engine.destroy();
    until_says(other, "ctl why p/db", "`ctl volume promote p/");
    other.refuses(&format!("ctl node remove h{primary}"), "has a standby copy");
    let copied = whole_ledger(other, &seize_standby(other));
    other.ok("ctl volume promote p/a --yes");
    assert!(number(&other.ok("docker exec p-db-1 cat /b/n")) >= copied);
    until_writing(other);
    if is_long() {
        other.ok(&format!("ctl node remove h{primary} --yes; ctl node activate h{}", 3 - primary - standby));
        interruptions::a_service_by_deleting_a_volume(&cluster, standby);
    }
}
