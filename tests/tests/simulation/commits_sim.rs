//! A push deploys exactly the commit, on the data that the project had, or stops and says why. Image updates go on beside
//! pushes, undos and failovers.

use tests::sim::commits::CommitWorld;
use tests::sim::many::{Simulated, all_keep, same_twice};

/// Seeds of every test run; `make sim` runs more.
const SEEDS: u64 = 150;

#[test]
fn a_source_deploys_each_ordinary_commit_or_stops() {
    let summary = all_keep::<CommitWorld>(&Vec::from_iter(1..=SEEDS));
    println!("{summary}");
    assert!(summary.seeds >= CommitWorld::BIG);
    assert_eq!(summary.problem(), "");
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    same_twice::<CommitWorld>(5, 30);
}
