//! Data is never lost, written twice, or replaced by an empty directory, in simulated clusters with random troubles.

use tests::sim::data::DataWorld;
use tests::sim::many::{Simulated, all_keep, same_twice};

/// Seeds of every test run; `make sim` runs more.
const SEEDS: u64 = 100;

#[test]
fn data_is_safe_and_every_trouble_happens() {
    let seeds: Vec<u64> = (1..=SEEDS).collect();
    let summary = all_keep::<DataWorld>(&seeds);
    println!("{summary}");
    assert!(summary.seeds >= DataWorld::BIG);
    assert_eq!(summary.problem(), "");
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    for seed in [3, 14, 27] {
        same_twice::<DataWorld>(seed, 100);
    }
}
