//! A fenced task never runs twice, whether its host's agent works, is stopped or is dead.
//!
//! The container prints the machine's uptime fifty times a second; the hosts' engines keep that as its log.

use std::time::Instant;

use rustix::process::{Signal, kill_process};
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{
    cut_until_replaced, eventually, leader, running, start_again, three_servers, until_whole,
};
use tests_blackbox::docker::{amount, figures};

fn uptimes(host: &Host) -> Vec<f64> {
    let log = host.engine.attempt(&["logs", "p-one-1"]).unwrap_or_default();
    log.lines().filter_map(|line| line.split(' ').next()?.parse().ok()).collect()
}

#[test]
fn the_old_container_has_ended_before_the_new_one_begins() {
    let cluster = three_servers(Engines::Mixed);
    let script = "while true; do cat /proc/uptime; sleep 0.02; done";
    cluster.hosts[0]
        .apply(&project("p", &[service("one", script, "    x-wherry: {on_lost: fence, lost_after: 5s}\n")]));
    for round in 0..amount("WHERRY_FENCES", 1) as usize {
        let signal = [Signal::STOP, Signal::KILL, Signal::CONT][round % 3];
        let at = cluster.hosts.iter().position(|host| !running(host).is_empty()).expect("it runs");
        let host = &cluster.hosts[at];
        eventually("it has written", || !uptimes(host).is_empty());
        let role = if leader(&cluster) == at { "leader" } else { "follower" };
        kill_process(host.process("agent"), signal).expect("the agent runs");
        let (took, replaced) = (cut_until_replaced(&cluster, at, 1, 0), Instant::now());
        let first = || (1..3).find_map(|n| uptimes(&cluster.hosts[(at + n) % 3]).first().copied());
        eventually("it runs elsewhere", || first().is_some());
        let gap = first().expect("it runs") - uptimes(host).last().expect("its log is kept");
        assert!(gap > 0.0 && running(host).is_empty(), "both ran for {} s", -gap);
        figures::note(&format!(
            "fence, {role}, agent {signal:?}: replaced after {took:.2?}, {gap:.2} s after the old one ended"
        ));

        cluster.reconnect(at);
        if signal == Signal::KILL {
            start_again(&cluster, at);
        }
        kill_process(host.process("agent"), Signal::CONT).expect("the agent runs");
        until_whole(&cluster);
        eventually("the old container is removed", || host.get("tasks").len() == 1);
        let starts = host.engine.docker(&[
            "events",
            "--since",
            &format!("{}ms", replaced.elapsed().as_millis()),
            "--until",
            "0s",
            "-f",
            "event=start",
        ]);
        assert_eq!(starts, "", "the old one was started again");
    }
}
