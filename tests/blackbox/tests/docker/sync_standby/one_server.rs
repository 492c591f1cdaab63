//! Two hosts with one server: the follower is never on the server's host, and commits can be released without a leader.

use std::time::{Duration, SystemTime};

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::commits::Commits;
use tests_blackbox::docker::quorum::start_again;

use super::setup::{
    Evidence, Pair, assert_commits_alone, port_of, start_on_first, two_hosts, until_in_sync, until_volume,
    write_through,
};
use crate::data::setup::until_says;

fn released_without_a_leader(cluster: &Cluster, commits: &Commits) {
    let first = &cluster.hosts[0];
    first.end("orchestrator", Signal::KILL);
    commits.until_next();
    cluster.disconnect(1);
    let cut = SystemTime::now();
    std::thread::sleep(Duration::from_secs(5));
    assert!(commits.first_after(cut).is_none(), "a commit did not wait for the follower");
    let said = first.ok(&format!("wherry cluster release-commits --dir {} --yes 2>&1", first.path("")));
    assert!(said.contains("commits are lost"), "it must name the risk: {said}");
    commits.until_next();

    start_again(cluster, 0);
    until_volume(first, "the copy is not in sync", |volume| volume["standby"]["in_sync"] == false);
    until_says(first, "ctl get alerts -o json", "standby-not-in-sync");
    cluster.reconnect(1);
}

#[test]
fn commits_never_wait_for_a_host_whose_loss_ends_the_quorum() {
    let cluster = two_hosts(15);
    let (_evidence, first) = (Evidence::of(&cluster), &cluster.hosts[0]);
    start_on_first(&cluster, 15);
    assert_eq!(until_in_sync(&cluster), Pair { primary: 0, follower: 1 });
    let commits = Commits::create(&cluster.switch, port_of(0));
    let writer = write_through(&cluster, &commits, 0);
    released_without_a_leader(&cluster, &commits);
    until_in_sync(&cluster);

    first.ok("ctl volume move p/data --to h1 --yes");
    until_volume(first, "it says why there is no follower", |volume| {
        let copy = &volume["standby"];
        copy["in_sync"] == false && copy["problem"].as_str().is_some_and(|why| why.contains("server"))
    });
    assert_commits_alone(&cluster.hosts[1], "p-db-1");
    drop(writer);
    let _writer = write_through(&cluster, &commits, 1);
    cluster.disconnect(0);
    commits.until_next();
    commits.assert_kept(&cluster.switch, port_of(1));
}
