//! Under random load, the autoscaler does not flap, and canary steps tell good releases from bad ones.

use tests::docker::amount;
use tests::scenario::play;

/// The seconds at which events of this kind came, within the script's last command.
fn times(script: &str, kind: &str) -> Vec<u64> {
    let transcript = play(script).expect("the script is valid");
    let lines = transcript.rsplit("\n> ").next().expect("a command").lines();
    lines.filter_map(|line| line.strip_prefix("after ")?.split_once(&format!("s {kind}:"))?.0.parse().ok()).collect()
}

/// A service that has had ten minutes to adapt to this load.
fn adapted(load: &str) -> String {
    format!("node n\napply p\n  web scale=1-40,cpu:700\nload 600s p/web {load}\n")
}

fn release(traffic: &str) -> String {
    let apply = "apply p\n  web route=a.test canary=10,50";
    format!("node n\n{apply}\nload 1s p/web\n{apply} image=app:2\nload 130s p/web {traffic}\n")
}

#[test]
fn a_steady_or_noisy_load_changes_the_count_at_most_once_in_ten_minutes() {
    for seed in 0..amount("WHERRY_SEEDS", 24) {
        let load = format!("cpu={} noise={}", 500 + seed * 431 % 5_000, seed % 4 * 20);
        let changes = times(&format!("{}load 1800s p/web {load} seed={}", adapted(&load), seed + 1), "service-scaled");
        assert!(changes.windows(2).all(|pair| pair[1] - pair[0] >= 600), "{load}, seed {seed}: {changes:?}");
    }
}

#[test]
fn a_doubled_load_orders_replicas_within_ten_seconds() {
    for cpu in [500, 700, 1_000, 1_400, 2_500, 6_000] {
        let script = format!("{}load 10s p/web cpu={} noise=20", adapted(&format!("cpu={cpu} noise=10")), 2 * cpu);
        assert!(!times(&script, "service-scaled").is_empty(), "from {cpu}");
    }
}

#[test]
fn at_most_one_good_release_in_a_thousand_is_rejected() {
    let releases = amount("WHERRY_RELEASES", 200);
    for failures in [0, 2] {
        let script = |seed| release(&format!("rate=50 failures={failures}:{failures} latency=40:40 seed={seed}"));
        assert_eq!(times(&script(0), "canary-passed").len(), 2);
        let rejected = (0..releases).filter(|seed| !times(&script(*seed), "canary-rejected").is_empty()).count() as u64;
        println!("{rejected} of {releases} were rejected, with {failures}% of requests failing on both versions");
        assert!(rejected <= releases / 1_000);
    }
}

#[test]
fn a_release_that_is_clearly_worse_is_always_rejected() {
    for traffic in ["rate=1 failures=0:100", "rate=10 failures=0:10", "rate=50 failures=2:10", "rate=10 latency=20:900"]
    {
        for seed in 0..20 {
            assert_eq!(
                times(&release(&format!("{traffic} seed={seed}")), "canary-rejected").len(),
                1,
                "{traffic}, {seed}"
            );
        }
    }
}
