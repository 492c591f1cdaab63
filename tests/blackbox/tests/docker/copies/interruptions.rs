//! The slow faults of `make copies`, on the three servers of another test.

use rustix::process::Signal;
use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{eventually, leader, start_again, until_whole};

use super::setup::{next_copy, place, until_writing};
use crate::data::setup::{delete_volume, until_says};

/// Kills the agent when only `a` is restored, and then the leader, whose lock would have kept the service stopped.
pub fn a_restore_between_two_volumes(cluster: &Cluster, primary: usize) {
    let (host, leader) = (&cluster.hosts[primary], leader(cluster));
    let stale = || host.ok("cd data/volumes; ls p_?/_data/stale 2>&- || true");
    let script = format!(
        "touch data/volumes/p_{{a,b}}/_data/stale; ctl backup restore p --yes >said 2>&1 &
        while [ -e data/volumes/p_a/_data/stale ]; do :; done; kill -STOP {0}; sleep 0.1
        [ -e data/volumes/p_b/_data/stale ] || {{ kill -CONT {0}; wait; }}",
        host.process("agent").as_raw_nonzero()
    );
    eventually("the agent is caught between the volumes", || {
        host.ok(&script);
        stale() == "p_b/_data/stale"
    });
    host.end("agent", Signal::KILL);
    cluster.hosts[leader].end("orchestrator", Signal::KILL);

    // While its journal cannot be read, the next agent cannot finish.
    let journal = host.ok("ls data/wherry-copies/*/restore-*/copy/install.json");
    host.ok(&format!("mv {journal} journal; touch {journal}"));
    [leader, primary].into_iter().for_each(|at| start_again(cluster, at));
    until_says(host, "ctl why p/db", "`p_a`, `p_b` is not finished");
    host.refuses("ctl backup run p", "could not save");
    assert_eq!((host.ok("docker ps -q"), stale()), (String::new(), "p_b/_data/stale".to_owned()));
    host.ok(&format!("mv journal {journal}"));
    eventually("the service runs", || !host.ok("docker ps -q").is_empty());
    assert_eq!(stale(), "");
    until_writing(host);
}

/// Kills the leader while ctl uploads an image, and again while the last node fetches it.
pub fn an_apply_by_elections(cluster: &Cluster) {
    let host = &cluster.hosts[0];
    host.write("Dockerfile", &format!("FROM {IMAGE}\nCOPY ballast /\nENTRYPOINT [\"/shop\", \"hello\"]\n"));
    host.ok("mkdir big; mv Dockerfile big; head -c 60M /dev/urandom >big/ballast");
    let stores = Vec::from_iter(cluster.hosts.iter().map(|host| host.path("agent/artifacts/big"))).join(" ");
    for deploy in ["replicas: 0", "replicas: 3, placement: {max_replicas_per_node: 1}"] {
        host.write("big/compose.yaml", &format!("services: {{web: {{build: ., deploy: {{{deploy}}}}}}}"));
        let leader = leader(cluster);
        let (pid, other) = (cluster.hosts[leader].process("orchestrator"), &cluster.hosts[(leader + 1) % 3]);
        host.ok(&format!(
            "cd big; WHERRY_SOCKET={} ctl apply &
            until [ \"$(find {stores} -type f -size +1M -size -40M 2>&-)\" ]; do kill -0 $!; done
            kill -KILL {}; wait $!",
            other.path("run/api.sock"),
            pid.as_raw_nonzero()
        ));
        start_again(cluster, leader);
        until_whole(cluster);
    }
    assert!(!host.ok("ctl events").contains("cannot be fetched"));
    host.ok("ctl delete project big --yes");
}

/// Deletes one volume of the ledger, and follows the hint of its node.
pub fn a_service_by_deleting_a_volume(cluster: &Cluster, primary: usize) {
    let host = &cluster.hosts[primary];
    let standby = &cluster.hosts[place(&next_copy(host, "standby"))];
    host.ok("ctl stop p/db");
    delete_volume(host, "p_b", "");
    host.ok("ctl start p/db --no-wait");
    until_says(host, "ctl why p/db", "you cannot restore it, switch to the standby copy: `ctl volume promote p/b`");
    // The task's refusal can arrive before the node's next inventory, on which a promotion is decided.
    until_says(host, "ctl events | grep volume-missing", "`p_b`");
    host.ok("ctl volume promote p/b --yes");
    until_writing(standby);
}

/// Deletes `a`, and has the restore fail at `b`, when `a` is back already. The service still waits for `a` afterwards.
pub fn a_restore_of_a_deleted_volume(host: &Host) {
    host.ok("ctl stop p/db");
    delete_volume(host, "p_a", "");
    host.ok("touch data/volumes/p_b/_data/stale; ctl start p/db --no-wait");
    until_says(host, "ctl why p/db", "--empty");
    host.refuses(
        "b=data/volumes/p_b/_data; chattr +i $b || exit 2; trap 'chattr -i $b' EXIT; ctl backup restore p --yes",
        "not permitted",
    );
    until_says(host, "ctl why p/db", "--empty");
    host.ok("test ! -e data/volumes/p_a; test -e data/volumes/p_b/_data/stale");
    assert_eq!(host.ok("docker ps -q"), "");
}
