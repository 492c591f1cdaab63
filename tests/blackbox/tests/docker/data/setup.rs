//! What these tests share: hosts that allow host paths, and services that only hold their mounts.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::laptop::IDLE;
use tests_blackbox::docker::quorum::eventually;

const ALLOW: &str = "host-paths";

pub fn one_host(kind: EngineKind) -> Host {
    let mut host = Host::bare(kind);
    host.allow = ALLOW;
    host.init();
    host
}

pub fn hosts(count: usize, engines: Engines) -> Cluster {
    let mut cluster = Cluster::wired(count, engines);
    cluster.hosts.iter_mut().for_each(|host| host.allow = ALLOW);
    cluster.started()
}

/// A service with these mounts. `keys` are further keys, parted by ` | `.
pub fn mounting(name: &str, mounts: &[&str], keys: &str) -> String {
    let fixed = format!("volumes: {mounts:?} | user: '0' | {keys}");
    let lines = fixed.split(" | ").filter(|key| !key.is_empty()).map(|key| format!("    {key}\n"));
    service(name, IDLE, &lines.collect::<String>())
}

/// A project whose only service, `db`, has the volume `key` at /data.
pub fn database(name: &str, key: &str, volume: &str) -> String {
    project(name, &[mounting("db", &[&format!("{key}:/data")], "")]) + &format!("volumes: {{{key}: {volume}}}\n")
}

/// Runs a script in a volume, from a container that is not a task. Creates the volume if it is missing.
#[track_caller]
pub fn in_volume(host: &Host, volume: &str, script: &str) -> String {
    let mount = format!("{volume}:/data");
    let run = ["run", "--rm", "--network=none", "--user=0", "-v", &mount, "-w", "/data", "--entrypoint=/bin/sh"];
    host.engine.docker(&[&run[..], &[IMAGE, "-ec", script]].concat())
}

/// Gives a volume a row, and waits until the servers know that its writer is gone. Before that, they refuse an apply.
///
/// A node's inventories arrive in order, and each lists the containers after the volumes. So one with a later volume
/// cannot have the writer.
#[track_caller]
pub fn seed_volume(cluster: &Cluster, at: usize, volume: &str, row: &str) {
    let host = &cluster.hosts[at];
    in_volume(host, volume, &format!("echo {row} >row"));
    let marker = format!("marker-{row}-{at}");
    host.engine.docker(&["volume", "create", &marker]);
    until_says(&cluster.hosts[0], "ctl volume list", &marker);
    host.engine.docker(&["volume", "rm", &marker]);
}

/// Removes the containers that `docker ps -a FILTER` lists, and then the volume. The agent may create a holder in
/// between, so this can take several tries.
#[track_caller]
pub fn delete_volume(host: &Host, volume: &str, filter: &str) {
    let delete = format!("docker ps -aq {filter} | xargs -r docker rm -f; docker volume rm {volume}");
    host.ok(&format!("n=0; until {delete}; do n=$((n + 1)); [ $n -lt 100 ] || exit 1; done"));
}

#[track_caller]
pub fn put_row(host: &Host, container: &str, row: &str) {
    host.engine.docker(&["exec", container, "sh", "-ec", &format!("echo {row} >/data/row")]);
}

/// What a container has in /data/row; nothing if there is no such file, and `None` if it does not run.
pub fn row(host: &Host, container: &str) -> Option<String> {
    host.engine.attempt(&["exec", container, "sh", "-c", "cat /data/row 2>/dev/null; true"]).ok()
}

/// The index of the only host on which a container runs.
#[track_caller]
pub fn host_of(cluster: &Cluster, container: &str) -> usize {
    let found = Vec::from_iter((0..cluster.hosts.len()).filter(|at| row(&cluster.hosts[*at], container).is_some()));
    assert_eq!(found.len(), 1, "{container} runs on the hosts {found:?}");
    found[0]
}

/// Repeats a script until it has said these words.
#[track_caller]
pub fn until_says(host: &Host, script: &str, words: &str) {
    eventually(&format!("`{script}` says `{words}`"), || {
        let said = host.sh(script);
        (said.out + &said.err).contains(words)
    });
}
