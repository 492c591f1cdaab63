//! A change of the leader neither restarts the waiting time nor makes two releases.

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::publisher::Publisher;
use tests_blackbox::docker::quorum::{eventually, leader, start_again, start_servers, until_whole};

use super::{WORKS, app, check, release, served, time_ms, until_download, until_state};

const MIN_AGE_MS: i64 = 20_000;

/// Kills the leader, and starts it again when another server leads.
fn replace_leader(cluster: &Cluster) {
    let at = leader(cluster);
    cluster.hosts[at].end("orchestrator", Signal::KILL);
    let name = "ctl get servers -o json | jq -r '.items[] | select(.role == \"leader\") | .name'";
    eventually("another server leads", || {
        let leader = cluster.hosts[(at + 1) % 3].sh(name).out;
        !leader.is_empty() && leader != format!("h{at}")
    });
    start_again(cluster, at);
    until_whole(cluster);
}

#[test]
fn leaders_die_during_the_wait_the_pull_and_the_rollout_and_one_release_is_made() {
    let cluster = start_servers(Cluster::wired(3, Engines::Mixed));
    let (host, publisher) = (&cluster.hosts[0], Publisher::public(&cluster.hosts));
    let first = publisher.publish("first", WORKS);
    host.apply(&app(&publisher, Some(&format!("{MIN_AGE_MS}ms"))));
    until_state(host, "current", &first);
    let before = release(host);

    // It becomes ready only when the test lets it.
    let good = publisher.publish("good", &format!("until [ -e /dev/shm/go ]; do sleep 0.1; done; {WORKS}"));
    publisher.take_requests();
    publisher.hold_downloads(true);
    let first_seen = check(host)["first_seen"].clone();
    replace_leader(&cluster);
    assert_eq!(until_state(host, "behind", &good)["first_seen"], first_seen);

    until_download(&publisher);
    assert!(jiff::Timestamp::now().as_millisecond() >= time_ms(&first_seen) + MIN_AGE_MS, "it has waited");
    replace_leader(&cluster);
    assert_eq!(release(host), before);
    publisher.hold_downloads(false);

    until_state(host, "updating", &good);
    replace_leader(&cluster);
    let start = "docker exec $(docker ps -q -f label=version=good) touch /dev/shm/go";
    eventually("the new task goes on", || cluster.hosts.iter().any(|host| host.sh(start).exit == 0));
    until_state(host, "current", &good);
    assert_eq!(check(host)["first_seen"], first_seen);
    assert_eq!((release(host), served(host).as_str()), (before + 1, "good"));
    assert_eq!(host.ok("ctl events").matches("image-updated").count(), 1);
}
