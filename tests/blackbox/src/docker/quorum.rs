//! Three hosts that are each a server and a node: setting them up, cutting one off, and listing their containers.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::cluster::Cluster;
use super::dev::{Said, service};
use super::engine::get_at;
use super::engine_kind::Engines;
use super::host::Host;

/// Longer than the brake, which a loaded machine may set off.
const PATIENCE: Duration = Duration::from_secs(90);

#[track_caller]
pub fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < end, "never: {what}");
        std::thread::sleep(Duration::from_millis(250));
    }
}

/// Hosts `h0`, `h1` and `h2`, set up as the manual says, with the timeouts that users have.
pub fn three_servers(engines: Engines) -> Cluster {
    start_servers(Cluster::for_failover(3, engines))
}

pub fn start_servers(cluster: Cluster) -> Cluster {
    let line = cluster.hosts[0].cluster(&["init", "--servers", "3", "--name", "h0"]).expect(0).out;
    for at in [1, 2] {
        join(&cluster, at, 0, line.split(['=', ' ']).nth(1).expect("WHERRY_TOKEN=..."));
    }
    until_whole(&cluster);
    cluster
}

#[track_caller]
pub fn join(cluster: &Cluster, at: usize, through: usize, token: &str) {
    let (host, server) = (&cluster.hosts[at], Cluster::address(through).to_string());
    std::fs::write(host.engine.beside().join("token"), token).expect("a writable directory");
    host.cluster(&["join", &server, "--token-file", "token", "--name", &format!("h{at}")]).expect(0);
}

/// Starts the programs of a host that do not run.
#[track_caller]
pub fn start_again(cluster: &Cluster, at: usize) {
    let (name, server) = (format!("h{at}"), Cluster::address(0).to_string());
    let verb = if at == 0 { vec!["init"] } else { vec!["join", &server] };
    cluster.hosts[at].cluster(&[verb, vec!["--name", &name]].concat()).expect(0);
}

#[track_caller]
pub fn until_whole(cluster: &Cluster) {
    let all = |kind, holds: fn(&serde_json::Value) -> bool| {
        cluster.hosts[0].get(kind).iter().filter(|one| one["state"] == "ready" && holds(one)).count() == 3
    };
    eventually("three voters and three nodes", || {
        ctl(&cluster.hosts[0], "get servers").exit == 0
            && all("servers", |s| s["role"] != "learner")
            && all("nodes", |n| n["reason"].as_str().is_none_or(str::is_empty))
    });
}

#[track_caller]
pub fn ctl(host: &Host, line: &str) -> Said {
    host.ctl(&line.split(' ').collect::<Vec<_>>())
}

pub fn leader(cluster: &Cluster) -> usize {
    let servers = cluster.hosts[0].get("servers");
    let leader = servers.iter().find(|server| server["role"] == "leader").expect("one leads").to_string();
    (0..3).find(|at| leader.contains(&format!("\"h{at}\""))).expect("it is called as its node")
}

/// Cuts a host off, and returns the time until the other two run so many containers. The rounds cut at different
/// moments between two heartbeats.
pub fn cut_until_replaced(cluster: &Cluster, at: usize, containers: usize, round: usize) -> Duration {
    try_cut_until_replaced(cluster, at, containers, round)
        .unwrap_or_else(|| panic!("the containers of host {at} are not replaced"))
}

/// Like `cut_until_replaced`, but gives up with `None` after `PATIENCE`.
pub fn try_cut_until_replaced(cluster: &Cluster, at: usize, containers: usize, round: usize) -> Option<Duration> {
    std::thread::sleep(Duration::from_millis(round as u64 * 382 % 1_000));
    cluster.disconnect(at);
    let cut = Instant::now();
    while (1..3).map(|n| running(&cluster.hosts[(at + n) % 3]).len()).sum::<usize>() < containers {
        if cut.elapsed() >= PATIENCE {
            return None;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Some(cut.elapsed())
}

pub fn web(name: &str, port: u16, replicas: u32) -> String {
    let keys = format!(
        "    ports: ['{port}:8080']\n    deploy: {{replicas: {replicas}, update_config: {{monitor: 500ms}}}}\n"
    );
    service(name, "exec /shop hello", &keys)
}

/// The ids of the containers that run, according to the engine.
pub fn running(host: &Host) -> BTreeSet<String> {
    let listed = get_at(&host.engine.socket(), "/containers/json");
    listed.as_array().into_iter().flatten().map(|container| container["Id"].to_string()).collect()
}
