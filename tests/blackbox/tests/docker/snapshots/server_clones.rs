//! A clone of a server's host is refused, and servers with new addresses find each other.

use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{ctl, eventually, running, start_servers, until_whole, web};
use tests_blackbox::docker::snapshot::Scope;

fn readdress(host: &Host, address: &str) {
    host.ok(&format!(
        "ip address flush dev wire; ip address add {address}/24 dev wire; ip route add default via {SWITCH}"
    ));
}

/// The servers' addresses, in order.
fn addresses(host: &Host) -> Vec<String> {
    let mut all = Vec::from_iter(host.get("servers").iter().map(|s| s["address"].as_str().unwrap_or("").to_owned()));
    all.sort();
    all
}

#[test]
fn three_servers_with_new_addresses_find_each_other() {
    let cluster = start_servers(Cluster::wired(3, Engines::Mixed));
    let [first, second, third] = &cluster.hosts[..] else { panic!("three hosts") };
    first.apply(&project("p", &[web("web", 8000, 3)]));
    let containers = Vec::from_iter(cluster.hosts.iter().map(running));
    for (host, address) in cluster.hosts.iter().zip(["10.88.0.11", "10.88.0.12", "10.88.0.13"]) {
        readdress(host, address);
    }
    let said = second.sh("wherry doctor --local --dir w").out;
    assert!(said.contains("no longer an address") && !said.contains("leave --force"), "{said}");

    std::thread::scope(|scope| {
        let init = scope.spawn(|| first.power_on(&["init", "--listen", "10.88.0.11"]));
        let join = scope.spawn(|| second.power_on(&["join", "10.88.0.11", "--listen", "10.88.0.12"]));
        // Two of three might be clones beside a cluster that they cannot reach.
        for command in [init, join] {
            let said = command.join().expect("it ends").expect(4).err;
            assert!(said.contains("on h2, run `wherry cluster join 10.88.0.1"), "{said}");
        }
    });
    let said = first.sh("wherry doctor --local --dir w").out;
    assert!(said.contains("join 10.88.0.11:7421 --listen IP") && !said.contains("leave --force"), "{said}");
    third.power_on(&["join", "10.88.0.11:7421", "--listen", "10.88.0.13"]).expect(0);

    until_whole(&cluster);
    eventually("the addresses are recorded", || addresses(third) == [11, 12, 13].map(|n| format!("10.88.0.{n}:7421")));
    eventually("the tunnels carry requests", || {
        third.sh("for n in 1 2 3 4 5 6 7 8 9; do curl -sfm 1 http://10.88.0.13:8000/; done").exit == 0
    });
    assert_eq!(Vec::from_iter(cluster.hosts.iter().map(running)), containers);
    let events = ctl(third, "get events").expect(0).out;
    assert!(!events.contains("node-down"), "a host with a new address was taken for gone: {events}");
}

#[test]
fn the_clone_of_a_server_is_refused_until_it_is_a_new_host() {
    let mut cluster = start_servers(Cluster::wired(3, Engines::Mixed));
    let (before, snapshot) = (addresses(&cluster.hosts[0]), cluster.hosts[1].snapshot(Scope::Wherry));
    let at = cluster.add_clone(&snapshot);
    let (first, clone, server) = (&cluster.hosts[0], &cluster.hosts[at], cluster.hosts[1].process("orchestrator"));
    clone.write("token", &ctl(first, "token create server").expect(0).out);

    let said = clone.power_on(&["join", "10.88.0.1", "--token-file", "token"]).expect(1).err;
    for words in ["(10.88.0.4:7421) is a clone", "running at 10.88.0.2:7421", "--token-file FILE --reset-server"] {
        assert!(said.contains(words), "{said}");
    }
    eventually("the cluster says so", || ctl(first, "get events").out.contains("was started at 10.88.0.4:7421"));
    let said = ctl(first, "doctor").out;
    assert!(said.contains("a clone of server h1 (10.88.0.2:7421)"), "{said}");
    assert_eq!((addresses(first), cluster.hosts[1].process("orchestrator")), (before, server));

    clone.cluster(&["join", "10.88.0.2:7421", "--token-file", "token", "--reset-server", "--name", "h3"]).expect(0);
    eventually("there are four of each", || {
        ["servers", "nodes"].map(|kind| first.get(kind).iter().filter(|one| one["state"] == "ready").count()) == [4; 2]
    });
    assert!(!ctl(first, "doctor").out.contains("--reset-server"), "it advises to reset the new server");
}

#[test]
fn an_only_server_is_told_from_its_clone_and_names_its_lost_address() {
    let mut cluster = Cluster::of(2, Engines::Mixed);
    let snapshot = cluster.hosts[0].snapshot(Scope::Wherry);
    let at = cluster.add_clone(&snapshot);
    let (first, clone) = (&cluster.hosts[0], &cluster.hosts[at]);
    // As its unit would at boot, with the original's address.
    let boot = "wherry orchestrator --bootstrap --listen 10.88.0.1 --data-dir w/server --run-dir w/run --seal-key";
    clone.refuses(&format!("{boot} $(find w -name seal.key)"), "(10.88.0.3) is a clone");
    eventually("the cluster says so", || ctl(first, "get events").out.contains("was started at 10.88.0.3"));

    readdress(first, "10.88.0.9");
    assert!(clone.power_on(&["init"]).expect(1).err.contains("is a clone"), "also without its original");
    eventually("the other node is down", || cluster.node_state(1) == "down");
    let said = ctl(first, "doctor").expect(1).out;
    assert!(said.contains("10.88.0.1, which is no longer an address") && !said.contains("start the host"), "{said}");
}
