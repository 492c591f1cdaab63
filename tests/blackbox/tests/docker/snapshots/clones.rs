//! A clone of a node is refused, starts nothing and leaves its original alone. Other hardware alone locks nobody out.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::snapshot::Scope;

const BOTH: [&str; 2] = ["10.88.0.2", "10.88.0.3"];

/// A server, a node with a database, and a clone of that node which is powered off.
fn with_clone(hardware_sooner_ms: u64) -> Cluster {
    // A clone has the image store of its original, or it could not start the containers anyway.
    let mut cluster = Cluster::wired_with(&[EngineKind::Classic; 2]);
    cluster.hosts[0].variables.push(("WHERRY_TEST_HARDWARE_SOONER_MS", hardware_sooner_ms.to_string()));
    let mut cluster = cluster.started();
    let more = "    restart: always\n    volumes: ['data:/data']\n    user: '0'\n    \
        deploy: {placement: {constraints: [node.hostname == pi-2]}}\n";
    let db = service("db", "trap exit TERM; sleep 9000 & wait", more);
    cluster.hosts[0].apply(&(project("p", &[db]) + "volumes: {data: {}}"));
    cluster.hosts[1].engine.docker(&["exec", "p-db-1", "sh", "-c", "echo rows > /data/table"]);
    let snapshot = cluster.hosts[1].snapshot(Scope::Engine);
    cluster.add_clone(&snapshot);
    cluster
}

#[track_caller]
fn names_both(text: &str) {
    assert!(BOTH.iter().all(|address| text.contains(address)), "{text}");
}

#[track_caller]
fn is_idle(clone: &Host) {
    assert_eq!(clone.engine.docker(&["ps", "-q"]), "");
    assert!(!clone.net.sh("ip route").contains("onlink"), "it has tunnels");
}

fn join_with_token(cluster: &Cluster, at: usize) -> tests_blackbox::docker::dev::Said {
    cluster.hosts[at].write("fresh", &cluster.hosts[0].ok("ctl token create agent"));
    cluster.hosts[at].cluster(&["join", "10.88.0.1", "--token-file", "fresh", "--name", "pi"])
}

fn has_data(host: &Host) -> bool {
    host.engine.attempt(&["exec", "p-db-1", "cat", "/data/table"]).is_ok_and(|text| text == "rows")
}

#[test]
fn a_clone_that_joins_is_refused_and_then_becomes_a_new_node() {
    let cluster = with_clone(0);
    let [server, original, clone] = &cluster.hosts[..] else { panic!("three hosts") };
    let before = original.running_containers();

    let said = join_with_token(&cluster, 2).expect(1).err;
    names_both(&said);
    assert!(said.contains("wherry cluster leave --force --dir"), "{said}");
    is_idle(clone);
    names_both(&server.ok("ctl why node pi-2"));
    names_both(&server.sh("ctl doctor").expect(1).out);
    names_both(&clone.sh("wherry doctor --local --dir w").out);
    names_both(&clone.ok("grep 'refused as a clone' w/agent.log"));
    assert!(server.get("alerts").iter().any(|alert| alert.to_string().contains("node-cloned")));

    let left = clone.sh("wherry cluster leave --force --yes --dir w").expect(0).err;
    assert!(!left.contains("remove"), "it advises to remove the original: {left}");
    // The refused join has not used its token.
    clone.cluster(&["join", "10.88.0.1", "--token-file", "fresh", "--name", "pi"]).expect(0);
    eventually("it is a third node", || server.get("nodes").len() == 3 && cluster.node_state(2) == "ready");
    assert!(!server.sh("ctl doctor").out.contains("leave --force"), "it advises to remove the new node");
    assert_eq!(clone.engine.docker(&["volume", "ls", "-q"]), original.engine.docker(&["volume", "ls", "-q"]));
    assert_eq!(clone.engine.docker(&["ps", "-q"]), "");
    assert_eq!(original.running_containers(), before);
    assert!(!original.ok("cat w/agent.log").contains("the server closed"), "the original lost its session");
}

#[test]
fn a_clone_that_boots_while_its_original_is_away_never_takes_its_place() {
    let cluster = with_clone(0);
    let [server, original, clone] = &cluster.hosts[..] else { panic!("three hosts") };
    let before = original.running_containers();
    original.power_off();
    eventually("the agent is missed", || server.ok("ctl why node pi-2").contains("agent is not connected"));
    std::thread::scope(|scope| {
        let boot = scope.spawn(|| cluster.power_on(2));
        eventually("the clone waits", || server.ok("ctl why node pi-2").contains("other hardware, at 10.88.0.3"));
        is_idle(clone);
        cluster.power_on(1).expect(0);
        assert_ne!(boot.join().expect("it ends").exit, 0);
    });
    eventually("the clone is refused", || clone.ok("cat w/agent/session").contains("refused as a clone"));

    // After a restart of the server the clone is the first to ask, and has lost its memory of the refusal.
    [server, original, clone].into_iter().for_each(Host::power_off);
    std::fs::copy(original.path("agent/machine.json"), clone.path("agent/machine.json")).expect("both exist");
    cluster.power_on(0).expect(0);
    names_both(&cluster.power_on(2).expect(1).err);
    cluster.power_on(1).expect(0);
    is_idle(clone);
    assert_eq!(original.running_containers(), before);
}

#[test]
fn a_clone_that_has_started_is_stopped_and_can_replace_its_original() {
    let cluster = with_clone(0);
    let [server, original, clone] = &cluster.hosts[..] else { panic!("three hosts") };
    let before = original.running_containers();
    // As in an image from before the upgrade, nothing says that the directory is another machine's.
    clone.ok("rm w/agent/machine.json");
    cluster.disconnect(2);
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.power_on(2));
        eventually("the clone runs the database", || has_data(clone));
        cluster.reconnect(2);
    });
    eventually("it has stopped", || clone.ok("cat w/agent/session").contains("refused as a clone"));
    is_idle(clone);
    assert_eq!(original.running_containers(), before);

    original.power_off();
    server.ok("ctl node revoke pi-2");
    join_with_token(&cluster, 2).expect(0);
    eventually("the clone has taken over", || has_data(clone) && cluster.node_state(1) == "ready");
}

#[test]
fn other_hardware_starts_without_a_server_and_is_admitted_later() {
    let cluster = with_clone(85_000);
    let [server, old, new] = &cluster.hosts[..] else { panic!("three hosts") };
    old.power_off();
    cluster.disconnect(1);
    cluster.disconnect(2);
    cluster.power_on(2).expect(4);
    is_idle(new);
    eventually("it starts its containers", || has_data(new));
    cluster.reconnect(2);
    eventually("it is the node", || new.ok("cat w/agent/session") == "connected" && cluster.node_state(1) == "ready");
    assert!(server.ok("ctl events").contains("now runs on other hardware, at 10.88.0.3"));
    assert_eq!(server.get("nodes").len(), 2);
    eventually("the database runs", || has_data(new));
}
