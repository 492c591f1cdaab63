//! A wall clock that jumps is named, deletes nothing and stops no schedule, in simulated clusters.

use tests::sim::clocks::ClockWorld;
use tests::sim::many::{Simulated, all_keep, same_twice};

#[test]
fn a_jump_leaves_nothing_behind_and_every_trouble_happens() {
    let summary = all_keep::<ClockWorld>(&Vec::from_iter(1..=ClockWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.problem(), "");
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    same_twice::<ClockWorld>(3, 50);
}
