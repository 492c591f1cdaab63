//! A database with a follower loses no acknowledged commit, and never has two primaries, in simulated clusters.

use tests::sim::many::{Simulated, all_keep, same_twice};
use tests::sim::sync::SyncWorld;

#[test]
fn no_commit_is_lost_and_every_trouble_happens() {
    let summary = all_keep::<SyncWorld>(&Vec::from_iter(1..=SyncWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.problem(), "");
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    same_twice::<SyncWorld>(3, 50);
}

/// The follower's disk goes back between the decision to promote it and the install.
#[test]
fn a_follower_that_reboots_during_its_promotion_is_not_trusted() {
    all_keep::<SyncWorld>(&[140]);
}

/// The follower's node confirms its stop while the servers, which went back, still want the task.
#[test]
fn a_stop_that_was_confirmed_before_an_adoption_keeps_no_new_follower_away() {
    all_keep::<SyncWorld>(&[18, 170]);
}
