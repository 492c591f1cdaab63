//! No command brings a server down: every variant of `Command` is applied to simulated States, and takes effect.

use tests::sim::commands::CommandWorld;
use tests::sim::commands::variants::Variant;
use tests::sim::many::{Simulated, all_keep, same_twice};
use tests::sim::seen::Kind;

#[test]
fn nothing_panics_and_every_variant_of_a_command_takes_effect() {
    let summary = all_keep::<CommandWorld>(&Vec::from_iter(1..=CommandWorld::BIG as u64));
    println!("{summary}");
    assert_eq!(summary.seen.missing(), [], "make these up in tests/simulator/src/sim/commands");
}

#[test]
fn the_variants_are_those_that_serde_knows() {
    for variant in [Variant("Command", "bootstrap"), Variant("AlertStep", "fire"), Variant("Change", "judge_stranger")]
    {
        assert!(Variant::all().any(|listed| listed == variant), "{variant:?}");
    }
}

#[test]
fn a_seed_gives_the_same_run_line_by_line() {
    for seed in [3, 4] {
        same_twice::<CommandWorld>(seed, 500);
    }
}
