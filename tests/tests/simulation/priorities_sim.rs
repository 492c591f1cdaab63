//! Nothing of a lower priority keeps a service waiting, in simulated clusters with previews and failovers.

use tests::sim::many::{Simulated, all_keep, same_twice};
use tests::sim::priorities::PriorityWorld;

#[test]
fn what_may_give_way_does_and_every_trouble_happens() {
    let summary = all_keep::<PriorityWorld>(&Vec::from_iter(1..=PriorityWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.problem(), "");
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    same_twice::<PriorityWorld>(3, 50);
}
