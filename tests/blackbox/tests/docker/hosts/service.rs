//! Each host in turn is drained, leaves and joins again, and no request is lost.

use std::time::Duration;

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::quorum::{ctl, eventually, join, running, three_servers, until_whole, web};
use tests_blackbox::docker::{amount, figures};

#[test]
fn a_host_is_replaced_under_load_without_a_lost_request() {
    let (cluster, rounds) = (three_servers(Engines::Mixed), amount("WHERRY_REPLACEMENTS", 1) as usize);
    let ports = 8001..if rounds > 1 { 8007 } else { 8003 };
    let services: Vec<String> =
        ports.clone().map(|port| web(&format!("w{port}"), port, 1 + u32::from(port % 2))).collect();
    cluster.hosts[0].apply(&project("p", &services));
    for at in (0..3).cycle().take(rounds) {
        let (host, other) = (&cluster.hosts[at], &cluster.hosts[(at + 1) % 3]);
        let leave = || host.ctl(&["cluster", "leave", "--dir", &host.path("")]);
        eventually("all answer", || ports.clone().all(|port| other.engine.get(port).is_ok()));
        let ways: Vec<Way> = ports.clone().map(Way::Port).collect();
        let clients = other.net.enter(|| Clients::resting(Duration::from_millis(20), &ways));
        assert!(leave().expect(1).err.contains("still has tasks"));

        let drained = ctl(other, &format!("node drain h{at}")).expect(0).out;
        assert!(drained.contains(" is ready on h") && running(host).is_empty(), "{drained}");
        // It finds the agent's engine by itself.
        host.ok(&format!("env -u DOCKER_HOST wherry cluster leave --dir {}", host.path("")));
        assert_eq!(other.get("nodes").len(), 2);
        assert!(!host.net.sh("ip link; nft list tables").contains("wh"), "something is left");

        join(&cluster, at, (at + 1) % 3, &ctl(other, "token create server").expect(0).out);
        until_whole(&cluster);
        println!("{drained}{}", ctl(host, "rebalance").expect(0).out);
        assert!(cluster.hosts.iter().all(|host| running(host).len() == ports.len() / 2), "{}", ctl(host, "ps").out);
        let tally = clients.stop();
        tally.assert_spotless();
        figures::note(&format!("h{at} replaced: 0 of {} requests lost", tally.releases.values().sum::<u64>()));
    }
}
