//! `cluster init` and `join` do what their flags say, or fail with the cause.

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::gone;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::{eventually, three_servers};

#[test]
fn a_server_takes_a_free_range_and_follows_its_new_address() {
    let cluster = Cluster::wired(2, Engines::Mixed);
    let [first, second] = &cluster.hosts[..] else { panic!("two hosts") };
    first.ok("ip route add 10.0.0.0/8 via 10.88.0.254");
    first.refuses("wherry cluster init --dir w --range 10.99.0.0/16", "overlaps the host's route");
    first.ok("test ! -e w/run/agent.pid");
    first.refuses("wherry cluster init --dir w --listen 10.88.0.9", "not an address of this host");
    let line = first.ok("wherry cluster init --dir w --name pi");
    assert!(first.ok("ctl version").contains("172.28.0.0/16 containers"));
    first.refuses("wherry cluster init --dir w --range 172.20.0.0/16", "cannot be changed");
    second.ok(&format!("{line} --name pi-2"));
    second.refuses(&line.replace("--dir w", "--dir other"), "was used 1 of 1 times");

    let agent = second.process("agent");
    let revoked =
        first.ok("ctl token create server 2>said; ctl token revoke $(grep -oPm1 'token \\K\\w+(?=:)' said) >&2");
    second.refuses(&format!("WHERRY_TOKEN={revoked} wherry cluster join 10.88.0.1 --dir w --label n=1"), "revoked");
    assert!(!gone(agent), "a refused join has stopped the agent");

    first.ok("ip address flush dev wire; ip address add 10.88.0.9/24 dev wire; ip route add default via 10.88.0.254");
    let said = second.sh("wherry cluster join 10.88.0.9 --dir w").expect(4).err;
    assert!(said.contains("the agent keeps trying") && !said.contains("has joined"), "{said}");
    assert!(first.ok("wherry cluster init --dir w --listen 10.88.0.9").contains(" 10.88.0.9:7421 "));
    second.ok("wherry cluster join 10.88.0.9 --dir w");
    eventually("both are ready", || [0, 1].map(|at| cluster.node_state(at)) == ["ready"; 2]);
}

#[test]
fn after_a_power_loss_the_first_server_says_whom_it_waits_for() {
    let cluster = three_servers(Engines::Mixed);
    for host in &cluster.hosts {
        host.end("agent", Signal::KILL);
        host.end("orchestrator", Signal::KILL);
    }
    let [first, second, _] = &cluster.hosts[..] else { panic!("three hosts") };
    std::thread::scope(|scope| {
        scope.spawn(|| first.ok("wherry cluster init --dir w 2>said"));
        eventually("it says why it waits", || first.sh("grep 'needs a majority.*(h1, h2)' said").exit == 0);
        second.ok("wherry cluster join 10.88.0.1 --dir w");
    });
}
