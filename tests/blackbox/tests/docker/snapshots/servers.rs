//! The servers are reverted to a snapshot. Nothing that was deployed since is removed, and an admin adopts it.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{self, eventually};
use tests_blackbox::docker::snapshot::Scope;

const ALERT: &str = "state-went-back";

/// A project whose one task runs on this node.
fn on(node: &str, name: &str, version: u32, more: &str) -> String {
    let keys = format!(
        "    environment: {{V: {version}}}\n    deploy: {{placement: {{constraints: [node.hostname == {node}]}}, \
         update_config: {{monitor: 1s}}}}\n{more}"
    );
    project(name, &[service("app", "trap exit TERM; sleep 1d & wait", &keys)])
}

/// Empty unless the cluster knows the running task.
fn version(server: &Host, project: &str) -> String {
    server.sh(&format!("ctl exec {project}/app -- sh -c 'echo $V'")).out
}

/// An apply returns while the container that it has replaced still drains.
fn until_two_run(host: &Host) {
    eventually("the replaced container has stopped", || host.running_containers().lines().count() == 2);
}

fn is_alerted(server: &Host) -> bool {
    server.get("alerts").iter().any(|alert| alert["kind"] == ALERT)
}

#[test]
fn a_node_proves_it_and_what_it_runs_is_adopted() {
    let mut cluster = Cluster::of(2, Engines::Mixed);
    cluster.hosts[0].apply(&on("pi-2", "db", 1, ""));
    cluster.hosts[0].power_off();
    cluster.power_on(0).expect(0);
    cluster.hosts[0].apply(&on("pi", "shop", 1, ""));
    assert!(!is_alerted(&cluster.hosts[0]), "a restart is no reason");

    let snapshot = cluster.hosts[0].snapshot(Scope::Wherry);
    cluster.hosts[0].apply(&on("pi-2", "db", 2, ""));
    cluster.hosts[0].apply(&on("pi-2", "blog", 1, ""));
    cluster.hosts[0].apply(&on("pi", "wiki", 1, ""));
    until_two_run(&cluster.hosts[1]);
    let running = |cluster: &Cluster| Vec::from_iter(cluster.hosts.iter().map(Host::running_containers));
    let before = running(&cluster);
    cluster.hosts[0].put_back(&snapshot);
    cluster.power_on(0).expect(0);

    let server = &cluster.hosts[0];
    eventually("it is named", || is_alerted(server));
    eventually("the witness is named", || server.ok("ctl why node pi-2").contains("this node has seen a later one"));
    let doctor = server.ctl(&["doctor"]);
    assert!(doctor.exit != 0 && doctor.out.contains("the servers went back"), "{doctor:?}");
    assert!(server.ok("ctl get events").contains("pi-2 has seen a later state"));
    let refused = server.submit("apply", &on("pi", "shop", 2, ""));
    assert!(refused.exit == 1 && refused.err.contains("ctl cluster adopt"), "{refused:?}");

    let adopted = server.sh("ctl cluster adopt --yes").expect(0);
    assert!(adopted.out.contains("blog/app") && adopted.err.contains("revoke them again"), "{adopted:?}");
    eventually("the alert has ended", || !is_alerted(server) && cluster.node_state(1) == "ready");
    eventually("the adopted task is managed", || version(server, "db") == "2");
    assert_eq!(running(&cluster), before);
    server.apply(&on("pi-2", "db", 3, ""));
    assert_eq!(version(server, "db"), "3");
}

#[test]
fn a_witness_that_comes_after_the_counters_have_caught_up_loses_nothing() {
    let mut cluster = Cluster::of(2, Engines::Mixed);
    let snapshot = cluster.hosts[0].snapshot(Scope::Wherry);
    cluster.hosts[0].apply(&on("pi-2", "blog", 1, ""));
    let before = cluster.hosts[1].running_containers();
    cluster.disconnect(1);
    cluster.hosts[0].put_back(&snapshot);
    cluster.power_on(0).expect(0);
    let server = &cluster.hosts[0];
    server.ok("for n in $(seq 40); do ctl node label pi k=$n; done");
    server.apply(&on("pi", "shop", 1, ""));
    let own = server.running_containers();

    cluster.reconnect(1);
    eventually("it is named", || is_alerted(server));
    server.ok("ctl cluster adopt --yes");
    eventually("the adopted task is managed", || version(server, "blog") == "1");
    assert_eq!((cluster.hosts[1].running_containers(), server.running_containers()), (before, own));
}

#[test]
fn a_fenced_task_that_the_snapshot_lacks_gets_leases_before_the_adoption() {
    let mut cluster = Cluster::of(2, Engines::Mixed);
    let snapshot = cluster.hosts[0].snapshot(Scope::Wherry);
    cluster.hosts[0].apply(&on(
        "pi-2",
        "db",
        1,
        "    restart: always\n    x-wherry: {on_lost: fence, lost_after: 8s}\n",
    ));
    let runs =
        |cluster: &Cluster| cluster.hosts[1].engine.docker(&["ps", "--format", "{{.Names}}"]).contains("db-app-1");
    cluster.hosts[0].put_back(&snapshot);
    eventually("its lease has expired", || !runs(&cluster));
    cluster.power_on(0).expect(0);
    eventually("it has a lease again", || runs(&cluster));
    assert!(is_alerted(&cluster.hosts[0]));
}

#[test]
fn on_a_single_host_the_newer_containers_are_the_proof() {
    let mut host = Host::alone(EngineKind::Installed);
    let app = |name| project(name, &[service("app", "trap exit TERM; sleep 1d & wait", "")]);
    let snapshot = host.snapshot(Scope::Wherry);
    host.apply(&app("blog"));
    let before = host.running_containers();
    host.put_back(&snapshot);
    host.power_on(&["init"]).expect(0);
    eventually("it is named", || is_alerted(&host));
    let advice = || host.sh("ctl doctor -o json").out;
    assert!(advice().contains("leave it running") && !advice().contains("docker rm"), "{}", advice());
    host.ok("ctl cluster adopt --yes");
    host.apply(&app("shop"));
    assert!(host.running_containers().contains(before.trim()) && !is_alerted(&host));
    let remedy = "`docker stop blog-app-1` and `docker rm blog-app-1`";
    eventually("the container that is left over is named", || advice().contains(remedy));
    host.ok("docker stop blog-app-1; docker rm blog-app-1");
    eventually("the hint works", || !advice().contains("belongs to no task"));
}

#[test]
fn a_server_whose_snapshot_is_from_before_the_others_joined_is_replaced_by_the_hints() {
    let mut cluster = Cluster::wired(3, Engines::Mixed);
    cluster.hosts[0].cluster(&["init", "--name", "h0"]).expect(0);
    let snapshot = cluster.hosts[0].snapshot(Scope::Wherry);
    for at in [1, 2] {
        quorum::join(&cluster, at, 0, &cluster.hosts[0].ok("ctl token create server"));
    }
    quorum::until_whole(&cluster);
    cluster.hosts[0].apply(&on("h2", "blog", 1, ""));
    let before = cluster.hosts[2].running_containers();
    cluster.hosts[0].put_back(&snapshot);
    cluster.disconnect(0);
    let (restored, other) = (&cluster.hosts[0], &cluster.hosts[1]);
    cluster.power_on(0).expect(0);
    restored.ok("ctl node label h0 forked=1");
    cluster.reconnect(0);
    eventually("it stops, and says what to do", || restored.ok("cat w/orchestrator.log").contains("--reset-server"));

    restored.write("token", &other.ok("ctl token create server"));
    restored.cluster(&["join", "10.88.0.2", "--token-file", "token", "--reset-server", "--name", "h0"]).expect(0);
    eventually("the doctor's remedy removes the former server", || {
        other.sh("$(ctl doctor | grep -oP 'ctl server remove \\w{8,}' | head -n 1)").exit == 0
    });
    // Its node may have seen revisions that the others lack.
    if is_alerted(other) {
        other.ok("ctl cluster adopt --yes");
    }
    quorum::until_whole(&cluster);
    assert_eq!((cluster.hosts[2].running_containers(), version(other, "blog")), (before, "1".to_owned()));
}

/// The third server is off meanwhile. Its node is the witness, and its server stops with a hint that works.
#[test]
fn two_of_three_servers_are_reverted_and_the_third_host_proves_it() {
    let mut cluster = quorum::start_servers(Cluster::wired(3, Engines::Mixed));
    let snapshots = [0, 1].map(|at| cluster.hosts[at].snapshot(Scope::Wherry));
    cluster.hosts[0].apply(&on("h2", "blog", 1, ""));
    let before = cluster.hosts[2].running_containers();
    cluster.hosts.iter().rev().for_each(Host::power_off);
    for (host, snapshot) in cluster.hosts.iter_mut().zip(&snapshots) {
        host.put_back(snapshot);
    }
    std::thread::scope(|scope| {
        let cluster = &cluster;
        for at in [0, 1] {
            scope.spawn(move || cluster.power_on(at).expect(0));
        }
    });
    let server = &cluster.hosts[0];
    eventually("the majority takes changes", || server.sh("ctl node label h0 k=1").exit == 0);
    // Its server stops, for which the command may fail.
    cluster.power_on(2);

    eventually("it is named", || is_alerted(server));
    server.ok("ctl cluster adopt --yes");
    eventually("the adopted task is managed", || version(server, "blog") == "1");
    let third = &cluster.hosts[2];
    eventually("the third server says why it stops", || {
        third.ok("cat w/orchestrator.log").contains("the leader lacks changes that this server has applied")
    });
    third.write("token", &server.ok("ctl token create server"));
    third.cluster(&["join", "10.88.0.1", "--token-file", "token", "--reset-server", "--name", "h2"]).expect(0);
    quorum::until_whole(&cluster);
    eventually("it has the majority's state", || version(third, "blog") == "1");
    assert_eq!(third.running_containers(), before);
}

#[test]
fn a_node_that_joined_after_the_snapshot_keeps_its_containers_and_is_adopted_after_a_new_join() {
    let mut cluster = Cluster::wired(2, Engines::Mixed);
    cluster.start(0);
    eventually("the first node is ready", || cluster.node_state(0) == "ready");
    let snapshot = cluster.hosts[0].snapshot(Scope::Wherry);
    cluster.start(1);
    cluster.hosts[0].apply(&on("pi-2", "blog", 1, ""));
    let before = cluster.hosts[1].running_containers();
    cluster.hosts[0].put_back(&snapshot);
    cluster.power_on(0).expect(0);

    let [server, late] = &cluster.hosts[..] else { unreachable!() };
    eventually("the node says what to do", || late.sh("wherry doctor --local --dir w").out.contains("token"));
    assert_eq!((server.get("nodes").len(), late.running_containers()), (1, before.clone()));
    server.write("w/token", &server.ok("ctl token create agent"));
    cluster.start(1);
    eventually("it is named", || is_alerted(server));
    server.ok("ctl cluster adopt --yes");
    eventually("the adopted task is managed", || version(server, "blog") == "1");
    assert_eq!(late.running_containers(), before);
}

/// The earlier build is today's; `make upgrade-check` names that of 0.4.0 in `WHERRY_WITNESS_PROGRAM`.
#[test]
fn an_agent_of_an_earlier_version_is_a_witness() {
    let mut cluster = Cluster::wired(2, Engines::Mixed);
    if let Some(earlier) = std::env::var_os("WHERRY_WITNESS_PROGRAM") {
        cluster.hosts[1].program = earlier.into();
    }
    let mut cluster = cluster.started();
    cluster.hosts[0].apply(&on("pi-2", "db", 1, ""));
    let snapshot = cluster.hosts[0].snapshot(Scope::Wherry);
    cluster.hosts[0].apply(&on("pi-2", "db", 2, ""));
    cluster.hosts[0].apply(&on("pi-2", "blog", 1, ""));
    until_two_run(&cluster.hosts[1]);
    let before = cluster.hosts[1].running_containers();
    cluster.hosts[0].put_back(&snapshot);
    cluster.power_on(0).expect(0);

    let server = &cluster.hosts[0];
    eventually("it is named", || is_alerted(server));
    server.ok("ctl cluster adopt --yes");
    eventually("the adopted tasks are managed", || version(server, "db") == "2" && version(server, "blog") == "1");
    assert_eq!(cluster.hosts[1].running_containers(), before);
}
