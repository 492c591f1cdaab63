//! Promise: when the servers crash on one log entry, the commands that they print bring all three back, and no container
//! is touched.

use std::time::Duration;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{Said, gone, project};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::quorum::{ctl, eventually, start_servers, until_whole, web};

/// Runs a printed command, without its first word.
fn follow(host: &Host, command: &str) -> Said {
    ctl(host, command.split_once("wherry ").expect("a command of wherry").1)
}

#[test]
fn the_printed_commands_bring_three_servers_back() {
    let mut cluster = Cluster::for_failover(3, Engines::Mixed);
    for host in &mut cluster.hosts {
        host.variables.push(("WHERRY_TEST_CRASH", "segv:poison".to_owned()));
    }
    let mut cluster = start_servers(cluster);
    let containers = |cluster: &Cluster| Vec::from_iter(cluster.hosts.iter().map(Host::running_containers));
    let shop = project("shop", &[web("web", 8080, 3)]);
    cluster.hosts[0].apply(&shop);
    let before = containers(&cluster);
    let clients = cluster.hosts[0].net.enter(|| Clients::resting(Duration::from_millis(100), &[Way::Port(8080)]));

    let servers = Vec::from_iter(cluster.hosts.iter().map(|host| host.process("orchestrator")));
    assert_ne!(cluster.hosts[0].submit("apply", &project("bad", &[web("poison", 8081, 1)])).exit, 0);
    let crashed = || Vec::from_iter((0..3).filter(|at| gone(servers[*at])));
    eventually("a majority has crashed", || crashed().len() >= 2);

    let first = crashed()[0];
    let (host, dir) = (&cluster.hosts[first], cluster.hosts[first].path(""));
    let refused = ctl(host, &format!("server recover --dir {dir}")).expect(1).err;
    println!("{refused}");
    assert!(refused.contains("put_release") && !refused.contains("poison"), "{refused}");
    let said = follow(host, refused.split('`').nth(1).expect("a command")).expect(0);
    let line = said.out.lines().last().and_then(|line| line.strip_prefix("WHERRY_TOKEN=")).expect("a join command");
    let (token, join) = line.split_once(' ').expect("a token and a command");
    println!("{}{}", said.err, said.out.replace(token, "..."));
    for at in (0..3).filter(|at| *at != first) {
        let host = &mut cluster.hosts[at];
        host.variables.push(("WHERRY_TOKEN", token.to_owned()));
        // Real hosts have the same directory.
        follow(host, &join.replace(dir.trim_end_matches('/'), &host.path(""))).expect(0);
    }

    until_whole(&cluster);
    cluster.hosts[0].apply(&shop);
    assert_eq!(cluster.hosts[0].get("projects").len(), 1);
    assert_eq!(containers(&cluster), before);
    clients.stop().assert_spotless();
}
