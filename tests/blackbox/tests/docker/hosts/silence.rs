//! A host that is cut off is replaced, and has its containers again when it returns.

use std::time::Duration;

use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::quorum::{
    ctl, cut_until_replaced, eventually, leader, running, three_servers, until_whole, web,
};
use tests_blackbox::docker::{amount, figures};

#[test]
fn after_a_silence_the_same_containers_run_as_before() {
    let cluster = three_servers(Engines::Mixed);
    cluster.hosts[0].apply(&project("p", &[web("web", 8001, 3)]));
    let all = || cluster.hosts.iter().map(running).collect::<Vec<_>>();
    let before = all();
    let heal = |at| {
        cluster.reconnect(at);
        until_whole(&cluster);
        eventually("the replacement has gone", || cluster.hosts[0].get("tasks").len() == 3);
        assert_eq!(all(), before, "{}", ctl(&cluster.hosts[0], "events").out);
    };
    for round in 0..amount("WHERRY_CUTS", 1) as usize {
        let at = (leader(&cluster) + round % 2) % 3;

        let took = cut_until_replaced(&cluster, at, 3, round);
        figures::note(&format!("{} cut off: replaced after {took:.2?}", ["leader", "follower"][round % 2]));
        let other = &cluster.hosts[(at + 1) % 3];
        assert!(ctl(other, "get nodes").out.contains("no heartbeat for"));
        let events = ctl(other, "events").out;
        assert!(events.contains(&format!("h{at} is lost")) && events.contains("leader-elected"), "{events}");
        other.apply(&project("p", &[web("web", 8001, 3)]));
        heal(at);
    }
    for round in 0..amount("WHERRY_SILENCES", 0) {
        let (at, seconds) = (round as usize % 3, 1 + round * 7 % 20);
        let clients =
            cluster.hosts[(at + 1) % 3].net.enter(|| Clients::resting(Duration::from_millis(20), &[Way::Port(8001)]));
        cluster.disconnect(at);
        std::thread::sleep(Duration::from_secs(seconds));
        heal(at);
        let tally = clients.stop();
        tally.assert_spotless();
        figures::note(&format!("silence of {seconds} s: 0 of {} requests lost", tally.total()));
    }
    if amount("WHERRY_SILENCES", 0) > 0 {
        cluster.disconnect(0);
        assert!(ctl(&cluster.hosts[0], "ps").expect(4).err.contains("2 of 3 servers do not answer (h1, h2)"));
    }
}
