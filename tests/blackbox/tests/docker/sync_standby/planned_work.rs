//! A drain, a move, a minor update, a restart and a reboot of either host lose no commit, and need no person.

use std::time::SystemTime;

use rustix::process::{Signal, kill_process};
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::commits::Commits;
use tests_blackbox::docker::dev::gone;
use tests_blackbox::docker::quorum::{eventually, start_again, until_whole};
use tests_blackbox::docker::{amount, figures};

use super::setup::{
    Evidence, Pair, SYNC, apply, follower_on, manifest, port_of, three_servers, until_in_sync, write_through,
};

/// Does the work under a writer, and returns the pair from before and after it.
fn without_loss(
    cluster: &mut Cluster,
    commits: &Commits,
    what: &str,
    work: impl FnOnce(&mut Cluster, Pair),
) -> [Pair; 2] {
    println!("{what}");
    let before = until_in_sync(cluster);
    let _writer = write_through(cluster, commits, before.bystander());
    let begun = commits.until_next().at;
    work(cluster, before);
    let after = until_in_sync(cluster);
    let took = SystemTime::now().duration_since(begun).unwrap_or_default();
    commits.until_next();
    commits.assert_kept(&cluster.switch, port_of(before.bystander()));
    commits.assert_one_primary();
    figures::note(&format!("{what}: no commit for {:.1?}, in sync after {took:.1?}", commits.longest_gap_since(begun)));
    [before, after]
}

/// Stops the programs in systemd's order.
fn reboot(cluster: &mut Cluster, at: usize) {
    let host = &mut cluster.hosts[at];
    let agent = host.process("agent");
    kill_process(agent, Signal::USR1).expect("it runs");
    eventually("the agent has handed over", || gone(agent));
    host.end("orchestrator", Signal::TERM);
    host.engine.stop();
    host.engine.destroy();
    host.engine.boot();
    start_again(cluster, at);
    until_whole(cluster);
}

/// Gives all hosts the image `postgres:next`, which has a variable that the old one lacks.
fn publish_minor_version(cluster: &Cluster, major: u64) {
    let first = &cluster.hosts[0];
    first.ok(&format!(
        "docker create --name old --network none postgres:{major}
        docker commit --change 'ENV PG_VERSION=next' old postgres:next; docker rm -v old"
    ));
    for host in &cluster.hosts[1..] {
        first.ok(&format!("docker save postgres:next | docker -H {} load", host.engine.host()));
    }
}

#[test]
fn planned_work_loses_no_commit_and_ends_in_sync() {
    let major = amount("WHERRY_POSTGRES", 18);
    let mut cluster = three_servers(major);
    let _evidence = Evidence::of(&cluster);
    publish_minor_version(&cluster, major);
    apply(&cluster.hosts[0], &manifest(major, SYNC));
    let commits = Commits::create(&cluster.switch, port_of(0));
    let mut step = |what: &str, work: &dyn Fn(&mut Cluster, Pair)| without_loss(&mut cluster, &commits, what, work);
    let run = |cluster: &Cluster, script: String| drop(cluster.hosts[0].ok(&script));

    let [before, after] = step("drain of the primary's host", &|cluster, Pair { primary, .. }| {
        run(cluster, format!("ctl node drain h{primary} --move-volumes; ctl node activate h{primary}"));
    });
    assert_eq!(after.primary, before.follower, "a drain switches over");
    let [before, after] = step("drain of the follower's host", &|cluster, Pair { follower, .. }| {
        run(cluster, format!("ctl node drain h{follower}"));
        until_in_sync(cluster);
        run(cluster, format!("ctl node activate h{follower}"));
    });
    assert_eq!(after, Pair { primary: before.primary, follower: before.bystander() });
    let [before, after] = step("move to a third host", &|cluster, pair| {
        run(cluster, format!("ctl volume move p/data --to h{} --yes", pair.bystander()));
    });
    assert_eq!(after.primary, before.bystander());

    step("minor update", &|cluster, _| {
        apply(&cluster.hosts[0], &manifest(major, SYNC).replace(&format!("postgres:{major}"), "postgres:next"));
        let pair = until_in_sync(cluster);
        let (primary, follower) = (&cluster.hosts[pair.primary], &cluster.hosts[pair.follower]);
        assert_eq!(primary.ok("docker exec p-db-1 printenv PG_VERSION"), "next");
        assert_eq!(follower.ok(&format!("docker exec {} printenv PG_VERSION", follower_on(follower))), "next");
    });
    let [before, after] = step("restart", &|cluster, _| run(cluster, "ctl restart p/db".to_owned()));
    assert_eq!(after, before);
    step("reboot of the follower's host", &|cluster, pair| reboot(cluster, pair.follower));
    step("reboot of the primary's host", &|cluster, pair| reboot(cluster, pair.primary));
}
