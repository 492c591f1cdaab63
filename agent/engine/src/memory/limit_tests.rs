//! Each limit of the agent's engine is crossed.

use proto_model::assignment::Desired;
use proto_model::endpoint::Deregistrations;
use proto_model::id::TaskId;
use proto_model::limits::{DEREGISTRATION_MAX_MS, RESTART_BACKOFF_MAX_MS};

use super::fold::COUNTED_KEPT;
use super::{MESSAGE_MAX, TaskMemory};
use crate::backoff::{fetch_ms, restart_ms, retry_ms};
use crate::health::ImageCheck;
use crate::settle::{Outcome, StepFailure, WARNINGS_MAX};
use crate::world::{World, assignment};

const TASK: TaskId = TaskId(1);

/// A node that has begun to create its one task's container.
fn preparing() -> World {
    let mut world = World::new();
    world.assign(assignment(TASK.0, "web", 1, "app"));
    world.list();
    world.turn();
    world
}

fn finish_steps(world: &mut World) {
    world.turn();
    while !world.busy.is_empty() {
        world.succeed(TASK);
        world.turn();
    }
}

fn memory(world: &World) -> &TaskMemory {
    &world.memory.tasks[&TASK]
}

#[test]
fn a_message_is_cut_between_characters() {
    let mut world = preparing();
    world.fail(TASK, StepFailure::Refused("\u{20ac}".repeat(MESSAGE_MAX)));
    assert_eq!(memory(&world).status.message, "\u{20ac}".repeat(MESSAGE_MAX / 3));
}

#[test]
fn the_first_warnings_are_kept() {
    let (mut world, warnings) = (preparing(), Vec::from_iter((0..=WARNINGS_MAX).map(|n| n.to_string())));
    let outcome =
        Outcome::Prepared { container: "c1".to_owned(), image_check: ImageCheck::Absent, warnings: warnings.clone() };
    let wall = world.wall();
    world.memory.settle(TASK, outcome, world.now, wall);
    assert_eq!(memory(&world).status.warnings, warnings[..WARNINGS_MAX]);
}

#[test]
fn restarts_are_counted_beyond_the_start_times_that_are_kept() {
    let (mut world, mut restarts) = (preparing(), 0);
    for _ in 0..2 {
        finish_steps(&mut world);
        for _ in 0..=COUNTED_KEPT {
            world.now = world.now.after_ms(1_000);
            let container = memory(&world).status.container_id.clone();
            world.end(&container, 1);
            world.look(TASK);
            world.turn();
            world.now = world.now.after_ms(RESTART_BACKOFF_MAX_MS);
            finish_steps(&mut world);
            restarts += 1;
        }
        assert_eq!((memory(&world).counted.len(), memory(&world).status.restarts), (COUNTED_KEPT, Some(restarts)));
        world.restart_agent();
        world.list();
    }
}

#[test]
fn a_drain_does_not_wait_for_ever_for_another_node() {
    let mut world = preparing();
    finish_steps(&mut world);
    let mut stopping = world.set.tasks[&TASK].clone();
    (stopping.desired, stopping.drain_ms) = (Desired::Stop, 2_000);
    world.assign(stopping);
    let told = Deregistrations::from([(TASK, vec!["silent".to_owned()])]);
    for (ms, waits) in [(0, true), (DEREGISTRATION_MAX_MS - 1, true), (1, false)] {
        world.now = world.now.after_ms(ms);
        world.turn();
        world.memory.follow_deregistrations(&world.set, Some(&told), world.now);
        assert_eq!(memory(&world).is_registered(), waits);
    }
}

#[test]
fn no_backoff_grows_for_ever() {
    for backoff_ms in [restart_ms, retry_ms, fetch_ms] {
        assert_eq!([64, u32::MAX].map(backoff_ms), [RESTART_BACKOFF_MAX_MS; 2]);
    }
}
