//! What these tests share: the project `p` with its database, and where its primary and its follower are.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::Value;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::commits::{Commits, Writer};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::postgres::{self, ENVIRONMENT};
use tests_blackbox::docker::quorum::{eventually, join, start_servers};

pub const SYNC: &str = "standby: {sync: postgres}";
/// An image has another id in the containerd store, and to send it between the two stores takes a minute.
pub const KINDS: [EngineKind; 3] = [EngineKind::Classic, EngineKind::Installed, EngineKind::Classic];
/// Lists what would keep a database from committing by itself, or fill its disk.
const TIES: &str = "select slot_name::text from pg_replication_slots
    union all select setting from pg_settings where name = 'synchronous_standby_names' and setting <> ''
    union all select 'in recovery' where pg_is_in_recovery()";

/// The indices of two hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pair {
    pub primary: usize,
    pub follower: usize,
}

impl Pair {
    /// The third of three hosts.
    pub fn bystander(self) -> usize {
        3 - self.primary - self.follower
    }
}

/// Each host has the image under its official name.
pub fn with_image(mut cluster: Cluster, major: u64) -> Cluster {
    let image = postgres::image(major);
    for host in &mut cluster.hosts {
        host.allow = "host-paths";
        host.engine.load_image(&image);
        host.engine.docker(&["tag", &image, &format!("postgres:{major}")]);
    }
    cluster
}

fn hosts(count: usize, major: u64) -> Cluster {
    let mut cluster = Cluster::wired_with(&KINDS[..count]);
    for host in &mut cluster.hosts {
        host.use_real_timeouts();
        host.engine.resize(2048);
    }
    with_image(cluster, major)
}

pub fn three_servers(major: u64) -> Cluster {
    start_servers(hosts(3, major))
}

/// `h0` is the only server, and `h1` a node.
pub fn two_hosts(major: u64) -> Cluster {
    start_two(hosts(2, major))
}

pub fn start_two(cluster: Cluster) -> Cluster {
    let line = cluster.hosts[0].cluster(&["init", "--name", "h0"]).expect(0).out;
    join(&cluster, 1, 0, line.split(['=', ' ']).nth(1).expect("WHERRY_TOKEN=..."));
    cluster
}

/// `settings` are the volume's.
pub fn manifest(major: u64, settings: &str) -> String {
    format!(
        "name: p
services:
  db:
    image: postgres:{major}
    pull_policy: never
    environment: {ENVIRONMENT}
    ports: ['5432:5432']
    volumes: ['data:{}']
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 5s, start_period: 2m}}
volumes:
  data: {{x-wherry: {{max_pause: 5s, {settings}}}}}
",
        postgres::mount(major)
    )
}

/// ctl sees no Docker, so that it does not upload the image which all hosts have.
#[track_caller]
pub fn apply(host: &Host, manifest: &str) -> String {
    host.write("compose.yaml", manifest);
    host.ok("DOCKER_HOST=unix://$PWD/none ctl apply 2>&1")
}

/// Starts the database on `h0`, and then adds the key.
pub fn start_on_first(cluster: &Cluster, major: u64) {
    let first = &cluster.hosts[0];
    first.ok("ctl node drain h1");
    apply(first, &manifest(major, ""));
    first.ok("ctl node activate h1");
    apply(first, &manifest(major, SYNC));
}

/// The database's published port on a host.
pub fn port_of(at: usize) -> SocketAddr {
    (Cluster::address(at), 5432).into()
}

/// A client outside the cluster, which connects again after a second without an answer.
pub fn write_through(cluster: &Cluster, commits: &Commits, at: usize) -> Writer {
    commits.writer(&cluster.switch, port_of(at), Duration::from_secs(1))
}

/// Empty while the cluster does not answer.
pub fn items(host: &Host, kind: &str) -> Vec<Value> {
    let list: Value = serde_json::from_str(&host.ctl(&["get", kind, "-o", "json"]).out).unwrap_or_default();
    list["items"].as_array().cloned().unwrap_or_default()
}

/// Its `node` is a name instead of an id.
pub fn volume(host: &Host) -> Value {
    let is_current = |volume: &Value| volume["docker_name"] == "p_data" && volume["state"] != "abandoned";
    let mut volume = items(host, "volumes").into_iter().find(is_current).unwrap_or_default();
    let node = items(host, "nodes").into_iter().find(|node| node["id"] == volume["node"]);
    let Some(node) = node else { return Value::Null };
    volume["node"] = node["name"].clone();
    volume
}

/// Waits for a state of the volume, and prints each other one, so that a failure shows its history.
#[track_caller]
pub fn until_volume(host: &Host, what: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let (mut now, mut shown, begun) = (Value::Null, String::new(), Instant::now());
    eventually(what, || {
        now = volume(host);
        let copy = &now["standby"];
        let line =
            format!("on {}, copy on {}, in sync {}, {}", now["node"], copy["place"], copy["in_sync"], copy["problem"]);
        if std::mem::replace(&mut shown, line) != shown {
            println!("{:.1?}: {shown}", begun.elapsed());
        }
        holds(&now)
    });
    now
}

/// Waits until State and the primary itself both say that the copy is in sync.
#[track_caller]
pub fn until_in_sync(cluster: &Cluster) -> Pair {
    let index = |name: &Value| name.as_str().and_then(|name| name[1..].parse().ok()).expect("a host's name");
    let is_waited_for = |volume: &Value| {
        let states = "select sync_state from pg_stat_replication";
        postgres::query(&cluster.switch, port_of(index(&volume["node"])), states).is_ok_and(|rows| rows == ["sync"])
    };
    let volume = until_volume(&cluster.hosts[0], "the copy is in sync", |volume| {
        volume["standby"]["in_sync"] == true && is_waited_for(volume)
    });
    Pair { primary: index(&volume["node"]), follower: index(&volume["standby"]["place"]) }
}

/// The name of the follower's container on this host.
#[track_caller]
pub fn follower_on(host: &Host) -> String {
    let name = host.ok("docker ps --format '{{.Names}}' -f name=p-db-follower");
    assert_eq!(name.lines().count(), 1, "followers: {name}");
    name
}

/// Asserts that the database in a container has no slot and waits for nobody.
#[track_caller]
pub fn assert_commits_alone(host: &Host, container: &str) {
    let psql = format!("timeout 10 docker exec {container} psql -h 127.0.0.1 -U postgres -qAtc");
    let mut last = None;
    eventually(&format!("{container} has no ties"), || {
        let said = host.sh(&format!("{psql} \"{TIES}\""));
        let is_free = said.exit == 0 && said.out.is_empty();
        if !is_free && last.replace(said.clone()).as_ref() != Some(&said) {
            println!("{container}: {said:?}");
        }
        is_free
    });
    host.ok(&format!("{psql} 'create table alone (); drop table alone'"));
}

/// Prints what the cluster and its databases have logged, if the test fails while this exists.
pub struct Evidence(Vec<(String, String)>);

impl Evidence {
    pub fn of(cluster: &Cluster) -> Evidence {
        Evidence(Vec::from_iter(cluster.hosts.iter().map(|host| (host.engine.host(), host.path("")))))
    }
}

impl Drop for Evidence {
    fn drop(&mut self) {
        let script = "echo \"== $DOCKER_HOST\"; tail -n 40 $0/orchestrator.log
            WHERRY_SOCKET=$0/run/api.sock timeout 5 $1 events | tail -n 40; timeout 5 docker ps -a
            for id in $(timeout 5 docker ps -aq); do echo \"-- $id\"; timeout 5 docker logs --tail 30 $id; done";
        for (docker, dir) in self.0.iter().filter(|_| std::thread::panicking()) {
            let mut shell = std::process::Command::new("sh");
            shell.args(["-c", script, dir]).arg(tests_blackbox::docker::dev::program()).env("DOCKER_HOST", docker);
            let _ = shell.status();
        }
    }
}
