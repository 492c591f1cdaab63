//! The first cause that is named is the real one, and no hint advises undoing an innocent release.

use tests::sim::causes::CauseWorld;
use tests::sim::many::{Simulated, all_keep, same_twice};

#[test]
fn each_kind_of_fault_happens_and_is_named_before_any_release() {
    let summary = all_keep::<CauseWorld>(&Vec::from_iter(1..=CauseWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.problem(), "");
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    same_twice::<CauseWorld>(3, 50);
}
