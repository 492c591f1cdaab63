//! Names, service addresses and published ports go on while the agent is killed, stopped and upgraded.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Signal, kill_process};
use tests_blackbox::docker::dev::{gone, project};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::netns::echo;
use tests_blackbox::docker::{amount, figures, until_true};

use crate::network::setup::{HOST, OUTSIDE, PORT, idle, outside, resolve, serving};

#[test]
fn nothing_is_lost_while_the_agent_is_killed_stopped_and_upgraded() {
    let mut host = Host::alone(EngineKind::Containerd);
    let outside = outside(&host);
    host.apply(&project("p", &[idle("client", ""), idle("web", "ports: ['8000:7000', '8000:7000/udp']")]));
    let (client, web, vip) = (host.task("p-client-1"), serving(&host, "p-web-1"), host.service_address("p/web"));
    let (open, _) = outside.connect((HOST, 8000)).expect("connects");
    let (first, done, rounds) = (host.process("dataplane"), AtomicBool::new(false), AtomicU64::new(0));
    let round = || {
        assert_eq!(resolve(&client, "web"), [vip]);
        assert_eq!(client.net.tcp((vip, PORT)).client, client.address);
        assert_eq!([outside.tcp((HOST, 8000)).client, outside.udp((HOST, 8000)).client], [OUTSIDE; 2]);
    };
    let some_rounds = || {
        let enough = rounds.load(Ordering::Relaxed) + 50;
        until_true("clients are served", || rounds.load(Ordering::Relaxed) > enough);
    };
    std::thread::scope(|scope| {
        let faults = scope.spawn(|| {
            host.end("agent", Signal::KILL);
            some_rounds();
            host.init();
            some_rounds();
            host.end("agent", Signal::TERM);
            std::thread::sleep(Duration::from_secs(amount("WHERRY_AWAY_SECONDS", 6)));
            assert_eq!(host.process("dataplane"), first, "the same build goes on");
            let next = host.engine.beside().join("wherry");
            host.net.sh(&format!("cp {} {}", host.program.display(), next.display()));
            host.program = next;
            host.init();
            until_true("the next build has taken over", || host.process("dataplane") != first);
            some_rounds();
        });
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                round();
                rounds.fetch_add(1, Ordering::Relaxed);
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        let ended = faults.join();
        done.store(true, Ordering::Relaxed);
        ended.expect("the faults happened");
    });
    figures::note(&format!("agent away: {rounds:?} rounds of a query, two connections and a datagram; none failed"));
    echo(&open, 1).expect("a connection from before is still open");
    drop(open);
    until_true("the earlier build ends with its last connection", || gone(first));
    assert_eq!(host.task("p-web-1").container, web.container);

    // As a service manager would after a crash: from the saved plan, without an agent.
    host.end("agent", Signal::KILL);
    host.end("dataplane", Signal::KILL);
    assert_eq!(client.net.tcp((vip, PORT)).server, "p-web-1", "the kernel needs neither");
    host.net.sh(&format!("{} dataplane --data-dir {} >/dev/null 2>&1 &", host.program.display(), host.path("agent")));
    until_true("the port is back", || outside.connect((HOST, 8000)).is_ok() && !outside.is_cut_from((HOST, 8000)));
    round();
}

/// On a starved host the lease expires although all containers run. The agent then reads that its own node is lost.
#[test]
fn nothing_is_lost_when_the_agent_stalls_until_its_node_counts_as_lost() {
    let host = Host::alone(EngineKind::Containerd);
    let outside = outside(&host);
    host.apply(&project("p", &[idle("client", ""), idle("web", "ports: ['8000:7000'] | x-wherry: {on_lost: wait}")]));
    let (client, _web) = (host.task("p-client-1"), serving(&host, "p-web-1"));
    let (agent, server) = (host.process("agent"), host.process("orchestrator"));
    let is_down = || host.get("nodes")[0]["state"] == "down";
    let signal = |process, signal| kill_process(process, signal).expect("it runs");

    signal(agent, Signal::STOP);
    until_true("the node is lost", is_down);
    // With the server stopped, the agent has only the table that lacks its tasks.
    signal(server, Signal::STOP);
    signal(agent, Signal::CONT);
    let end = Instant::now() + Duration::from_secs(2);
    while Instant::now() < end {
        assert_eq!(outside.tcp((HOST, 8000)).server, "p-web-1");
        assert_eq!(resolve(&client, "1.web").len(), 1);
    }
    signal(server, Signal::CONT);
    until_true("the node is back", || !is_down());
}
