//! Who was never healthy has the time for its start, and all the time if it writes to a volume. The check counts two failures.

use super::super::health::Sample;
use super::super::world::World;
use super::{made_for, task};
use proto_model::spec::{ContainerSpec, Mount, MountSource};
use std::sync::Arc;

/// A checked task that runs; `writes`: it has a volume.
fn running(writes: bool) -> World {
    let mut world = World::new();
    let mut made = made_for(&["t1", "db.1", "check"]);
    if writes {
        let source = MountSource::Volume { name: "data".into(), nocopy: false, subpath: None };
        let mounts = vec![Mount { source, target: "/data".into(), read_only: false, selinux: None }];
        made.container = Arc::new(ContainerSpec { mounts, ..(*made.container).clone() });
    }
    made.ready_within_ms = 60_000;
    world.assign(made);
    world.list();
    world.turn();
    for _ in ["prepare", "start"] {
        world.succeed(task("t1"));
        world.turn();
    }
    world
}

/// Its check says so after this time; is it stopped?
fn is_ended(world: &mut World, after_ms: u64, passed: bool) -> bool {
    world.now = world.now.after_ms(after_ms);
    world.sample(task("t1"), passed);
    world.turn();
    world.busy.contains_key(&task("t1"))
}

#[test]
fn one_that_was_never_healthy_is_ended_after_its_deadline_only() {
    let mut world = running(false);
    let ended = [10_000, 10_000, 10_000, 29_999, 1].map(|ms| is_ended(&mut world, ms, false));
    assert_eq!(ended, [false, false, false, false, true]);
}

#[test]
fn one_that_writes_to_a_volume_is_reported_and_left_alone_until_it_was_healthy() {
    let mut world = running(true);
    assert!(!is_ended(&mut world, 3_600_000, false) && !is_ended(&mut world, 10_000, false));
    let status = &world.memory.tasks[&task("t1")].status;
    assert_eq!(
        (status.health.as_str(), status.message.as_str()),
        ("unhealthy", "health check failed: connection refused")
    );
    let ended = [true, false, false].map(|passed| is_ended(&mut world, 10_000, passed));
    assert_eq!(ended, [false, false, true]);
}

#[test]
fn a_starting_task_reports_the_output_of_its_check_but_not_each_new_duration() {
    let mut world = running(false);
    let mut fail = |after_ms, output: &str| {
        world.now = world.now.after_ms(after_ms);
        let sample = Sample { passed: false, counts: false, output: output.to_owned() };
        world.memory.sample(&world.set, task("t1"), 1, &sample, world.now);
        let status = &world.memory.tasks[&task("t1")].status;
        format!("{}: {}", status.health.as_str(), status.message)
    };
    assert_eq!(fail(1_000, "refused after 1 ms"), "starting: ");
    assert_eq!(fail(5_000, "refused after 2 ms"), "starting: health check failed: refused after 2 ms");
    assert_eq!(fail(1_000, "refused after 13 ms"), "starting: health check failed: refused after 2 ms");
    assert_eq!(fail(1_000, "no such table"), "starting: health check failed: no such table");
}
