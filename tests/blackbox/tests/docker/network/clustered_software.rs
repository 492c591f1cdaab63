//! Real clustered software over three hosts finds its members by name, and survives the loss of its leader's host.
//!
//! The Compose files and their client are in `tests/stacks`. `WHERRY_STACKS` names those to run; without it, Redis.

use std::time::{Duration, Instant};

use serde::Deserialize;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::figures;

/// Erlang starts slowly on a busy machine.
const PATIENCE: Duration = Duration::from_secs(240);
/// The host on which each stack has its leader at first.
const LEADER: usize = 2;

/// What the client prints after each acknowledged write.
#[derive(Debug, Deserialize)]
struct Status {
    written: u64,
    /// Acknowledged writes that cannot be read back.
    missing: u64,
    /// Members that have the data.
    members: u64,
    connections: u64,
}

#[test]
fn clients_reconnect_and_no_acknowledged_write_is_lost() {
    for stack in std::env::var("WHERRY_STACKS").as_deref().unwrap_or("redis").split_whitespace() {
        match stack {
            "redis" => lose_a_host(stack, "wherry-test/redis:7", 3),
            "postgres" => lose_a_host(stack, "wherry-test/postgres:15", 2),
            "rabbitmq" | "nats" => lose_a_host(stack, "wherry-test/brokers:bookworm", 3),
            _ => panic!("there is no stack {stack}: see tests/stacks"),
        }
    }
}

fn lose_a_host(stack: &str, image: &str, members: u64) {
    // Unoptimised programs take minutes to ship this image. So it has one id on all hosts, and ctl has no engine.
    let cluster = Cluster::for_failover(3, Engines::ClassicStore).started();
    for host in &cluster.hosts {
        host.engine.resize(2048);
        host.engine.load_image(image);
    }
    let manifest = format!("{}/stacks/{stack}.yaml", tests_blackbox::TESTS_DIR);
    cluster.hosts[0].ok(&format!("DOCKER_HOST=unix:///nonexistent ctl apply --no-wait -p p -f '{manifest}'"));
    let before = until_status(&cluster, "all members are found", |now| now.members == members && now.written >= 5);

    cluster.disconnect(LEADER);
    let cut = Instant::now();
    if stack == "postgres" {
        // PostgreSQL leaves failover to its operator.
        cluster.hosts[1].engine.docker(&["exec", "-u", "postgres", "p-standby-1", "pg_ctl", "promote"]);
    }
    until_status(&cluster, "the client writes again", |now| now.connections > before.connections);
    let outage = cut.elapsed();
    let during = until_status(&cluster, "the member and its host are missed", |now| {
        now.members == members - 1 && cluster.node_state(LEADER) == "down"
    });

    cluster.reconnect(LEADER);
    let back = Instant::now();
    if stack == "postgres" {
        cluster.hosts[LEADER].engine.docker(&["kill", "p-primary-1"]);
    }
    let after = until_status(&cluster, "the member is back", |now| {
        now.members == members && now.written > during.written + 5 && cluster.node_state(LEADER) == "ready"
    });
    figures::note(&format!(
        "{stack}: writes again after {outage:.1?}, whole again after {:.1?}; {after:?}",
        back.elapsed()
    ));
}

fn until_status(cluster: &Cluster, what: &str, holds: impl Fn(&Status) -> bool) -> Status {
    let (start, first) = (Instant::now(), &cluster.hosts[0]);
    let mut latest = None;
    while start.elapsed() < PATIENCE {
        let log = first.engine.attempt(&["logs", "--tail", "1", "p-client-1"]).unwrap_or_default();
        if let Ok(status) = serde_json::from_str::<Status>(&log) {
            assert_eq!(status.missing, 0, "{status:?}");
            if holds(&status) {
                return status;
            }
            latest = Some(status);
        }
        std::thread::sleep(Duration::from_millis(300));
    }
    for host in &cluster.hosts {
        let docker = format!("docker -H {}", host.engine.host());
        eprintln!(
            "{}",
            host.net.sh(&format!("for id in $({docker} ps -aq); do {docker} logs --tail 20 $id 2>&1; done"))
        );
    }
    panic!("not within {PATIENCE:?}: {what}; {latest:?}\n{}", first.ctl(&["ps"]).out);
}
