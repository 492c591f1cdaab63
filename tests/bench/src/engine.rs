//! How many tasks a second the scheduler places.
//!
//! Alone in this process: no log, no network.

use orchestrator::engine::placement::Placer;
use std::time::Instant;

use crate::report::{Report, Values};
use crate::world::World;

const TASKS: u32 = 100_000;

pub fn run(report: &Report) {
    report.part("engine: placements at 5 000 nodes");
    for replicas in [1_000, 100, 10] {
        placements(report, replicas);
    }
}

/// Choices for services of so many replicas, one after the other as in a plan.
fn placements(report: &Report, replicas: u32) {
    let world = World::new(5_000, TASKS, replicas);
    let rates = (0..5).map(|_| {
        let begun = Instant::now();
        let mut placer = Placer::new(&world.state, world.now);
        for service in world.state.services() {
            for _ in 0..replicas {
                match placer.choose(service, None) {
                    Ok(node) => placer.take(node, service),
                    Err(why) => panic!("{}: {why}", service.key),
                }
            }
        }
        f64::from(TASKS) / begun.elapsed().as_secs_f64()
    });
    let rates = Values::of(rates);
    report.alone(&format!("placements per second, 5 000 nodes, services of {replicas} replicas"), &rates, "/s");
}
