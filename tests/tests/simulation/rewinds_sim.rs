//! Servers that go back to an earlier copy remove no container, use no id twice, and are named within a minute.

use tests::sim::many::{Simulated, all_keep, same_twice};
use tests::sim::rewinds::RewindWorld;

#[test]
fn nothing_is_removed_and_every_trouble_happens() {
    let summary = all_keep::<RewindWorld>(&Vec::from_iter(1..=RewindWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.problem(), "");
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    same_twice::<RewindWorld>(3, 20);
}
