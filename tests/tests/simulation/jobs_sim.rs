//! No scheduled time starts twice or is lost in silence, while leaders die and clocks jump.

use tests::docker::amount;
use tests::sim::jobs::{Counts, play};

#[test]
fn a_thousand_times_with_each_policy() {
    let mut all = Counts::new();
    for (what, count) in (0..amount("WHERRY_SEEDS", 3)).flat_map(|seed| play(seed, 1_000)) {
        *all.entry(what).or_default() += count;
    }
    println!("{all:?}");
    for what in
        ["leader killed", "clock jumped", "old proposal committed", "job-missed", "job-skipped", "job-clock-changed"]
    {
        assert!(all.get(what) > Some(&10), "{what} hardly happened: {all:?}");
    }
    assert!(all["job-succeeded"] > 1_500 && !all.contains_key("job-failed"), "{all:?}");
}
