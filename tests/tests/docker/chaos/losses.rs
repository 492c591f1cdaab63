//! The steps of docs/guides/recovery.md, on three hosts. No container may be stopped, started or doubled by any of them.
//!
//! WHERRY_LOSSES: how many of the losses are tried, in their order.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;
use tests::docker::cluster::Cluster;
use tests::docker::dev::{Said, project, service};
use tests::docker::engine_kind::Engines;
use tests::docker::host::Host;
use tests::docker::load::{Clients, Way};
use tests::docker::quorum::{ctl, eventually, running, three_servers, until_whole, web};
use tests::docker::{amount, figures};

fn shop(replicas: u32, version: u32) -> String {
    let keys = format!(
        "    volumes: ['data:/data']\n    secrets: [password]\n    environment: {{VERSION: '{version}'}}\n    deploy: {{update_config: {{monitor: 100ms}}}}\n"
    );
    let services = [web("web", 8080, replicas), service("db", "exec /shop hello", &keys)];
    project("shop", &services) + "volumes: {data: {}}\nsecrets: {password: {environment: NO_COLOR}}\n"
}

fn blog() -> String {
    project(
        "blog",
        &[service(
            "db",
            "exec /shop hello",
            "    volumes: ['data:/data']\n    ports: ['8081:8080']\n    x-wherry: {http: {host: blog.test, port: 8080}}\n",
        )],
    ) + "volumes: {data: {}}\n"
}

/// Containers with their start times, and volumes, as the engines have them.
fn on_engines(cluster: &Cluster) -> Vec<BTreeSet<String>> {
    let of = |host: &Host| {
        let containers = if running(host).is_empty() { String::new() } else { host.running_containers() };
        containers.lines().chain(host.engine.docker(&["volume", "ls", "-q"]).lines()).map(str::to_owned).collect()
    };
    cluster.hosts.iter().map(of).collect()
}

/// A command that acts on the host's own programs.
fn on_host(host: &Host, line: &str) -> Said {
    ctl(host, &format!("{line} --dir {}", host.path("")))
}

fn lose_disk(host: &Host) {
    host.end("orchestrator", Signal::KILL);
    ["server", "keys"].iter().for_each(|dir| std::fs::remove_dir_all(host.path(dir)).expect("it is there"));
}

/// As systemd would: with `--bootstrap`, so that it founds another cluster in the empty directory.
fn restart_server(host: &Host) {
    let [data, run, key] = ["server", "run", "keys/seal.key"].map(|below| host.path(below));
    let line = format!(
        "{} orchestrator --bootstrap --data-dir {data} --run-dir {run} --seal-key {key}",
        host.program.display()
    );
    host.net.sh(&format!("{line} </dev/null >/dev/null 2>&1 & echo $! >{run}/orchestrator.pid"));
    eventually("it leads", || ctl(host, "get nodes").exit == 0);
    let log = || std::fs::read_to_string(host.path("agent.log")).expect("the agent runs");
    eventually("the agent has met it", || log().contains("belongs to cluster"));
}

fn join_as_server(cluster: &Cluster, at: usize, through: usize) {
    let (host, token) = (&cluster.hosts[at], ctl(&cluster.hosts[through], "token create server").expect(0).out);
    std::fs::write(host.engine.beside().join("token"), token).expect("writable");
    on_host(host, &format!("cluster join {} --token-file token --reset-server", Cluster::address(through))).expect(0);
}

fn join_others(cluster: &Cluster, through: usize) {
    std::thread::scope(|scope| {
        for at in (0..3).filter(|at| *at != through) {
            scope.spawn(move || join_as_server(cluster, at, through));
        }
    });
}

fn all_servers(cluster: &Cluster) {
    let (host, saved) = (&cluster.hosts[1], |name| cluster.hosts[0].engine.beside().join(name));
    cluster.hosts.iter().for_each(lose_disk);
    let backup = std::fs::read(saved("uploaded")).expect("--exec made it");
    let restore = |content: &[u8]| {
        std::fs::write(host.engine.beside().join("backup"), content).expect("writable");
        on_host(host, "server restore backup")
    };
    assert!(restore(b"name: shop").expect(1).err.contains("not created by"));
    assert!(restore(&backup[..backup.len() - 1]).expect(1).err.contains("checksum"));
    assert!(restore(&backup).expect(1).err.contains("Copy the key file"));
    std::fs::create_dir(host.path("keys"))
        .and_then(|()| std::fs::copy(saved("seal.key"), host.path("keys/seal.key")))
        .expect("copies");
    let said = timed("restore", host, || restore(&backup));
    for difference in ["not in the restored state", "is newer than the restored one", "scaled from 2 to 3"] {
        assert!(said.out.contains(difference), "{}", said.out);
    }
    join_others(cluster, 1);
    assert!(ctl(host, "get routes").expect(0).out.contains("blog.test"), "a route that the backup lacks is lost");
    // With the same sealing key this replaces nothing.
    host.apply(&shop(3, 2));
}

fn all_servers_without_backup(cluster: &Cluster) {
    let host = &cluster.hosts[0];
    cluster.hosts.iter().for_each(lose_disk);
    assert!(on_host(host, "cluster init").expect(1).err.contains("--adopt"));
    restart_server(host);
    assert!(on_host(host, "cluster init --adopt").expect(0).err.contains("join command below on h1, h2"));
    assert!(host.submit("apply", &blog()).expect(1).err.contains("ctl cluster adopt"));
    assert!(
        ctl(host, "cluster adopt --timeout 1ms").expect(4).err.contains("not reported their containers yet: h1, h2")
    );
    join_others(cluster, 0);
    ctl(host, "cluster adopt --timeout 40s").expect(0);
}

fn the_quorum(cluster: &Cluster) {
    let host = &cluster.hosts[2];
    assert!(on_host(host, "server recover").expect(1).err.contains("are still working"));
    cluster.hosts[..2].iter().for_each(lose_disk);
    let servers: Value = serde_json::from_str(&ctl(host, "get servers --stale -o json").expect(0).out).expect("JSON");
    let own = servers["items"].as_array().expect("a list").iter().find(|server| server.to_string().contains("\"h2\""));
    assert!(own.and_then(|own| own["last_log"].as_u64()) > Some(0), "{servers}");
    timed("recover", host, || on_host(host, "server recover"));
    join_others(cluster, 2);
}

fn a_disk(cluster: &Cluster) {
    let host = &cluster.hosts[1];
    host.end("orchestrator", Signal::KILL);
    std::fs::write(host.path("server/raft/log.redb"), "damaged").expect("writable");
    assert!(on_host(host, &format!("cluster join {}", Cluster::address(0))).expect(1).err.contains("cannot be opened"));
    ctl(&cluster.hosts[0], "server remove h1").expect(0);
    join_as_server(cluster, 1, 0);
}

fn one_key_file(cluster: &Cluster) {
    let (host, start) = (&cluster.hosts[1], format!("cluster join {}", Cluster::address(0)));
    host.end("orchestrator", Signal::KILL);
    std::fs::remove_file(host.path("keys/seal.key")).expect("it is there");
    on_host(host, &start).expect(1);
    std::fs::copy(cluster.hosts[0].path("keys/seal.key"), host.path("keys/seal.key")).expect("copies");
    on_host(host, &start).expect(0);
}

fn the_key_and_the_authority(cluster: &Cluster) {
    let host = &cluster.hosts[0];
    std::fs::write(
        host.engine.beside().join("token"),
        ctl(host, "token create operator --role admin --name eve").expect(0).out,
    )
    .expect("writable");
    ctl(host, &format!("context add old --server {} --token-file token", Cluster::address(0))).expect(0);
    ctl(host, "--context old ps").expect(0);
    for host in &cluster.hosts {
        host.end("orchestrator", Signal::KILL);
        std::fs::remove_file(host.path("keys/seal.key")).expect("it is there");
    }
    assert!(on_host(host, "server recover").expect(1).err.contains("--new-key"));
    on_host(host, "server recover --new-key").expect(4);
    join_others(cluster, 0);
    let said = ctl(host, "cluster adopt --timeout 40s").expect(0);
    assert!(said.out.contains("lacks the content of"), "the lost secret is not listed: {}", said.out);
    ctl(host, "--context old ps").expect(3);
}

/// The three hosts stay as nodes, and are told where the servers are now.
fn all_servers_to_new_hosts(mut cluster: Cluster) {
    (0..3).for_each(|at| cluster.plug(Host::bare(Engines::Mixed.kind(at))));
    cluster.hosts[3..].iter_mut().for_each(Host::use_real_timeouts);
    let (old, new) = (&cluster.hosts[..3], &cluster.hosts[3]);
    old[0].net.sh(&format!("install -D -m 600 {} {}", old[0].path("keys/seal.key"), new.path("keys/seal.key")));
    ctl(&old[0], &format!("server backup {}", new.path("backup"))).expect(0);
    let before = on_engines(&cluster);
    old.iter().for_each(lose_disk);
    let said = on_host(new, &format!("server restore {} --timeout 1s", new.path("backup"))).expect(4);
    println!("{}", said.err);
    for host in old {
        on_host(host, &format!("cluster join {}", Cluster::address(3))).expect(0);
    }
    ctl(new, "cluster adopt --timeout 40s").expect(0);
    (4..6).for_each(|at| join_as_server(&cluster, at, 3));
    let ready = |kind| new.get(kind).iter().filter(|one| one["state"] == "ready" && one["role"] != "learner").count();
    eventually("three voters and six nodes", || (ready("servers"), ready("nodes")) == (3, 6));
    until_connected(new);
    new.apply(&shop(3, 2));
    assert_eq!(on_engines(&cluster), before);
}

/// Forcing an adoption replaces the silent node's web servers, so this has a cluster of its own.
fn the_key_and_a_node_and_then_the_backup() {
    let cluster = three_servers(Engines::Mixed);
    let host = &cluster.hosts[0];
    host.apply(&blog());
    host.apply(&project("shop", &[web("web", 8080, 3)]));
    let of_database =
        || Vec::from_iter(on_engines(&cluster).into_iter().flatten().filter(|line| line.contains("blog")));
    let before = of_database();
    ctl(host, "server backup backup").expect(0);
    cluster.hosts.iter().for_each(lose_disk);
    on_host(host, "server restore backup --new-key").expect(4);
    join_as_server(&cluster, 1, 0);
    eventually("only h2 is missing", || {
        ctl(host, "cluster adopt --timeout 1s").err.contains("not reported their containers yet: h2")
    });
    ctl(host, "cluster adopt --force").expect(0);
    join_as_server(&cluster, 2, 0);
    ctl(host, "cluster adopt --timeout 40s").expect(0);
    until_whole(&cluster);
    host.apply(&blog());
    assert_eq!(of_database(), before);

    cluster.hosts.iter().for_each(lose_disk);
    let line = on_host(host, "cluster init --adopt --servers 3").expect(0).out;
    for other in &cluster.hosts[1..] {
        let token = line.split(['=', ' ']).nth(1).expect("WHERRY_TOKEN=...");
        std::fs::write(other.engine.beside().join("token"), token).expect("writable");
        on_host(other, &format!("cluster join {} --token-file token --reset-server", Cluster::address(0))).expect(0);
    }
    ctl(host, "cluster adopt --timeout 40s").expect(0);
    until_whole(&cluster);
    host.apply(&blog());
    assert_eq!(of_database(), before);
}

fn until_connected(host: &Host) {
    for slot in 1..=3 {
        let line = format!("exec shop/web.{slot} -- /shop check http://db:8080/");
        eventually("its node has a session, and it reaches `db`", || ctl(host, &line).exit == 0);
    }
}

fn timed(what: &str, host: &Host, act: impl FnOnce() -> Said) -> Said {
    let begun = Instant::now();
    let said = act().expect(0);
    ctl(host, "scale shop/web=3").expect(0);
    figures::note(&format!("{what}: changes are taken after {:.1?}", begun.elapsed()));
    println!("{}{}", said.err, said.out);
    said
}

fn back_up(host: &Host) {
    let backup = |command| host.ctl(&["server", "backup", "backups/", "--keep", "1", "--exec", command]);
    let kept = || std::fs::read_dir(host.engine.beside().join("backups")).expect("it is made").count();
    backup("true").expect(0);
    assert_eq!((backup("false").exit, kept()), (1, 2), "a failed upload deletes nothing");
    assert_eq!((backup("cp \"$1\" uploaded").exit, kept()), (0, 1));
    // The second backup of the schedule ends it.
    let scheduled = host.ctl(&["server", "backup", "one", "--every", "1s", "--exec", "mkdir once || kill $PPID"]);
    assert_eq!(scheduled.out.lines().count(), 2, "{}", scheduled.err);
    std::fs::copy(host.path("keys/seal.key"), host.engine.beside().join("seal.key")).expect("copies");
}

#[test]
fn the_cluster_comes_back_with_its_containers_untouched() {
    let cluster = three_servers(Engines::Mixed);
    let first = &cluster.hosts[0];
    first.apply(&shop(2, 1));
    back_up(first);
    first.apply(&shop(3, 2));
    first.apply(&blog());
    // A volume that no task tells of.
    first.apply(
        &(project("idle", &[service("db", "exec /shop hello", "    volumes: ['data:/data']\n")])
            + "volumes: {data: {}}\n"),
    );
    ctl(first, "delete project idle").expect(0);
    let volumes = || {
        first
            .get("volumes")
            .iter()
            .map(|v| ["project", "name", "node", "state"].map(|field| v[field].clone()))
            .collect::<Vec<_>>()
    };
    let addresses = || first.get("services").iter().map(|service| service["address"].clone()).collect::<Vec<_>>();
    let before = (on_engines(&cluster), addresses(), volumes());
    let loads = first.net.enter(|| Clients::resting(Duration::from_millis(100), &[8080, 8081].map(Way::Port)));
    let count = amount("WHERRY_LOSSES", 6) as usize;
    let losses = [all_servers, all_servers_without_backup, the_quorum, a_disk, one_key_file, the_key_and_the_authority];
    for (number, lose) in losses.iter().enumerate().take(count) {
        let begun = Instant::now();
        lose(&cluster);
        until_whole(&cluster);
        until_connected(first);
        first.apply(&blog());
        assert_eq!((on_engines(&cluster), addresses(), volumes()), before, "after loss {number}");
        println!("loss {number} took {:.1?}", begun.elapsed());
    }
    let tally = loads.stop();
    println!("{} requests meanwhile", tally.total());
    tally.assert_spotless();
    // Its secret is stored again, and `db` stays with its volume.
    first.apply(&shop(3, 2));
    assert_eq!(volumes(), before.2);
    if count > losses.len() {
        all_servers_to_new_hosts(cluster);
    }
    if count > losses.len() + 1 {
        the_key_and_a_node_and_then_the_backup();
    }
}
