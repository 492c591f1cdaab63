//! What loading 5 000 services costs a node, and one change among them, beside 50 services.

use std::time::Instant;

use agent_dataplane::network::nftables;
use proto::endpoint::EndpointTable;
use tests::docker::netns::Netns;
use tests::many_services::{NodeRules, tables_of};

use crate::report::{Report, Values};

pub(super) fn run(report: &Report) {
    report.part("rules: 5 000 services");
    let [many, few] = [5_000, 50].map(|services| {
        let rounds = [(); 5].map(|()| Netns::empty().enter(|| round(services)));
        [0, 1, 2, 3].map(|at| Values::of(rounds.iter().map(|round| round[at]).collect::<Vec<_>>()))
    });
    let steps = ["working out all names and rules", "loading them", "working out one change", "committing it"];
    for (at, what) in steps.iter().enumerate() {
        report.against(&format!("{what}, 5 000 services of 5 tasks"), &many[at], "50 services", &few[at], "ms");
    }
}

fn round(services: u32) -> [f64; 4] {
    fn timed<T>(act: impl FnOnce() -> T) -> (T, f64) {
        let begun = Instant::now();
        (act(), begun.elapsed().as_secs_f64() * 1e3)
    }
    let (mut node, [before, after]) = (NodeRules::default(), tables_of(services));
    let (load, all_ms) = timed(|| node.follow(before.changes_since(&EndpointTable::default())));
    let load_ms = timed(|| nftables::run(&load).expect("the kernel takes it")).1;
    let old = node.rules.clone().expect("loaded");
    let (_, change_ms) = timed(|| node.follow(after.changes_since(&before)));
    let new = node.rules.expect("loaded");
    [all_ms, load_ms, change_ms, timed(|| nftables::update(&new, &old).expect("the kernel takes it")).1]
}
