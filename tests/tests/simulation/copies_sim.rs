//! A service starts only on the data that its owner expects, and that data stays protected, in simulated clusters.

use tests::sim::copies::CopyWorld;
use tests::sim::many::{Simulated, all_keep, same_twice};

#[test]
fn data_is_as_expected_and_every_trouble_happens() {
    let summary = all_keep::<CopyWorld>(&Vec::from_iter(1..=CopyWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.problem(), "");
}

/// The standby copy is wiped after its volume's node was lost, so that its promotion fails.
#[test]
fn a_copy_whose_promotion_failed_is_not_listed_as_good() {
    all_keep::<CopyWorld>(&[110]);
}

#[test]
fn a_first_standby_copy_that_fails_twice_does_not_wait_for_its_interval() {
    all_keep::<CopyWorld>(&[1123]);
}

/// The backup and the next standby copy begin at the same revision, with the disk's snapshot between them.
#[test]
fn a_standby_copy_is_newer_than_a_backup_that_still_runs() {
    all_keep::<CopyWorld>(&[711, 1557]);
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    same_twice::<CopyWorld>(3, 50);
}
