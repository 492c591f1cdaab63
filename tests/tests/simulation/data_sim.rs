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
fn seeds_that_failed_once_do_not_fail_again() {
    // A reader had made an empty directory look like data.
    all_keep::<DataWorld>(&[2228]);
    // A shared volume was abandoned, and the other project had made its next copy.
    all_keep::<DataWorld>(&[3484]);
    // A volume was shared before any project had it, and the guest's task started first.
    all_keep::<DataWorld>(&[3872]);
    // An agent took a second deletion for the first, and a volume was recovered while another project named it.
    all_keep::<DataWorld>(&[270, 863]);
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    for seed in [3, 14, 27] {
        same_twice::<DataWorld>(seed, 100);
    }
}
