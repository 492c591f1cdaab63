//! Rounds of faults under writers: no acknowledged commit is lost, and two primaries never acknowledge.
//!
//! One client writes from outside. Two more write from the primary's own host, to its container's address, and so still
//! reach it when the host is cut off.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::commits::Commits;
use tests_blackbox::docker::postgres::query;
use tests_blackbox::docker::private_engine::Frozen;
use tests_blackbox::docker::quorum::{eventually, leader, start_again, until_whole};
use tests_blackbox::docker::{amount, figures};

use super::setup::{
    Evidence, Pair, SYNC, apply, items, manifest, port_of, three_servers, until_in_sync, volume, write_through,
};

/// Whose host is struck.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    Primary,
    Follower,
    Both,
    PrimaryAndLeader,
    FollowerAndLeader,
    /// The follower returns without the latest commits, just as the primary is lost.
    FollowerThenPrimary,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Cut,
    Kill,
    Pause,
}

use Victim::*;

/// The two lengths have no common factor, so 21 rounds have every combination.
const VICTIMS: [Victim; 7] =
    [Primary, Follower, Both, PrimaryAndLeader, FollowerAndLeader, Primary, FollowerThenPrimary];
const WAYS: [Way; 3] = [Way::Cut, Way::Kill, Way::Pause];
/// Longer than a failover takes, so that a wrong one would show.
const WATCH: Duration = Duration::from_secs(10);

/// A host under a fault.
struct Struck {
    at: usize,
    way: Way,
    frozen: Option<Frozen>,
}

fn strike(cluster: &Cluster, at: usize, way: Way) -> Struck {
    let engine = &cluster.hosts[at].engine;
    // Before a kill too, so that no process sees another one end.
    let frozen = (way != Way::Cut).then(|| engine.freeze());
    match way {
        Way::Cut => cluster.disconnect(at),
        Way::Kill => engine.destroy(),
        Way::Pause => {}
    }
    Struck { at, way, frozen: frozen.filter(|_| way == Way::Pause) }
}

fn heal(cluster: &mut Cluster, struck: Struck) {
    match struck.way {
        Way::Cut => cluster.reconnect(struck.at),
        Way::Kill => {
            cluster.hosts[struck.at].engine.boot();
            start_again(cluster, struck.at);
        }
        Way::Pause => drop(struck.frozen),
    }
}

/// Kills the leading server until the right one is elected.
fn elect(cluster: &Cluster, fits: impl Fn(usize) -> bool) {
    for _ in 0..30 {
        let at = leader(cluster);
        if fits(at) {
            return;
        }
        cluster.hosts[at].end("orchestrator", Signal::KILL);
        eventually("another server leads", || !items(&cluster.hosts[(at + 1) % 3], "nodes").is_empty());
        start_again(cluster, at);
        until_whole(cluster);
    }
    panic!("the wanted server is never elected");
}

fn until_down(cluster: &Cluster, witness: usize, at: usize) {
    let is_it = |node: &serde_json::Value| node["name"] == *format!("h{at}") && node["state"] == "down";
    eventually("the fault is seen", || items(&cluster.hosts[witness], "nodes").iter().any(is_it));
}

fn assert_no_commit(commits: &Commits, why: &str) {
    let since = SystemTime::now();
    std::thread::sleep(WATCH);
    let answer = commits.first_after(since);
    assert!(answer.is_none(), "{why}, but a commit was acknowledged: {answer:?}");
}

/// The old primary still takes writes from its own host, and they wait.
fn assert_still_waits(cluster: &Cluster, at: usize, old: SocketAddr) {
    let waiting = "select 1 from pg_stat_activity where wait_event = 'SyncRep'";
    assert!(!query(&cluster.hosts[at].net, old, waiting).expect("the old primary answers").is_empty());
}

/// Returns the longest time without a commit, if writes must resume before the fault ends.
fn play(cluster: &mut Cluster, commits: &Commits, victim: Victim, way: Way, round: usize) -> Option<Duration> {
    let planned = until_in_sync(cluster);
    match victim {
        PrimaryAndLeader => elect(cluster, |at| at == planned.primary),
        FollowerAndLeader => elect(cluster, |at| at == planned.follower),
        Primary => elect(cluster, |at| at != planned.primary),
        Follower => elect(cluster, |at| at != planned.follower),
        Both | FollowerThenPrimary => {}
    }
    let pair @ Pair { primary, follower } = until_in_sync(cluster);
    assert_eq!(pair, planned, "an election has moved the database");
    let (host, witness) = (&cluster.hosts[primary], pair.bystander());
    let old = SocketAddr::from((host.task("p-db-1").address, 5432));
    let _local = [2, 600].map(|seconds| commits.writer(&host.net, old, Duration::from_secs(seconds)));
    let before = commits.until_next().timeline;
    let _outside = write_through(cluster, commits, witness);
    // The rounds strike at different moments between two heartbeats.
    std::thread::sleep(Duration::from_millis(round as u64 * 382 % 1_000));

    let begun = SystemTime::now();
    let loses_primary = matches!(victim, Primary | PrimaryAndLeader);
    let mut struck = vec![strike(cluster, if loses_primary { primary } else { follower }, way)];
    let gap = if victim == Both {
        struck.push(strike(cluster, primary, way));
        assert_no_commit(commits, "both hosts are lost");
        None
    } else {
        let is_promoted = commits.until_next().timeline > before;
        let gap = commits.longest_gap_since(begun);
        assert_eq!(is_promoted, loses_primary, "whether the follower was promoted");
        until_down(cluster, witness, struck[0].at);
        commits.assert_kept(&cluster.switch, port_of(witness));
        Some(gap)
    };
    if loses_primary && way == Way::Cut {
        assert_still_waits(cluster, primary, old);
    }
    if victim == FollowerThenPrimary {
        // A primary that is only cut off rightly goes on committing alone.
        struck.push(strike(cluster, primary, if way == Way::Cut { Way::Pause } else { way }));
        heal(cluster, struck.remove(0));
        until_down(cluster, witness, primary);
        assert_no_commit(commits, "the copy is not in sync");
        let volume = volume(&cluster.hosts[witness]);
        assert!(volume["node"] == *format!("h{primary}") && volume["standby"]["in_sync"] == false, "{volume}");
    }
    // Of two hosts, either may return first.
    if round / VICTIMS.len() % 2 == 1 {
        struck.reverse();
    }
    struck.into_iter().for_each(|struck| heal(cluster, struck));

    until_whole(cluster);
    until_in_sync(cluster);
    commits.until_next();
    commits.assert_kept(&cluster.switch, port_of(witness));
    commits.assert_one_primary();
    gap
}

/// Each failover leaves one, and they would fill the hosts' disks.
fn remove_abandoned_volumes(cluster: &Cluster) {
    let first = &cluster.hosts[0];
    eventually("deleted volumes are not kept", || first.sh("ctl cluster settings --keep-deleted 0s").exit == 0);
    for volume in items(first, "volumes").iter().filter(|volume| volume["state"] == "abandoned") {
        let remove = format!("ctl volume remove {} --node {} --yes", volume["name"], volume["node"]);
        eventually(&remove, || first.sh(&remove).exit == 0);
    }
}

#[test]
fn no_fault_loses_a_commit_or_lets_two_primaries_acknowledge() {
    let major = amount("WHERRY_POSTGRES", 15);
    let mut cluster = three_servers(major);
    let _evidence = Evidence::of(&cluster);
    apply(&cluster.hosts[0], &manifest(major, SYNC));
    let commits = Commits::create(&cluster.switch, port_of(0));
    let (first, rounds) = (amount("WHERRY_FIRST_FAULT", 0), amount("WHERRY_FAULTS", VICTIMS.len() as u64));
    let mut gaps = Vec::new();
    for round in first as usize..(first + rounds) as usize {
        let (victim, way) = (VICTIMS[round % VICTIMS.len()], WAYS[round % WAYS.len()]);
        println!("round {round}: {victim:?}, {way:?}");
        let gap = play(&mut cluster, &commits, victim, way, round);
        println!("round {round}: writes resumed after {gap:.1?}");
        gaps.extend(gap.map(|gap| (victim, gap)));
        remove_abandoned_volumes(&cluster);
    }
    for victim in [Primary, PrimaryAndLeader, Follower, FollowerAndLeader] {
        let times = Vec::from_iter(gaps.iter().filter(|(struck, _)| *struck == victim).map(|(_, gap)| *gap));
        let Some(longest) = times.iter().max() else { continue };
        let (count, median) = (times.len(), figures::median(&times));
        figures::note(&format!(
            "PostgreSQL {major}, {victim:?} lost {count} times: no commit for {median:.1?}, at most {longest:.1?}"
        ));
    }
    let rows = commits.assert_kept(&cluster.switch, port_of(0));
    figures::note(&format!("PostgreSQL {major}: {rounds} faults lost none of {rows} acknowledged commits"));
}
