//! How often a task was restarted: counted by its container's processes, whatever becomes of the agent.

use proto_model::assignment::Assignment;
use proto_model::spec::RestartPolicy;

use super::super::action::Step;
use super::super::world::World;
use super::{check_script, made_for, task};

/// A task that runs, and how often it was restarted.
fn running() -> World {
    let mut world = World::new();
    world.assign(made_for(&["t1", "web.1"]));
    world.list();
    world.turn();
    for _ in ["prepare", "start"] {
        world.succeed(task("t1"));
        world.turn();
    }
    assert_eq!(restarts(&world), Some(0));
    world
}

fn restarts(world: &World) -> Option<u32> {
    world.memory.tasks[&task("t1")].status.restarts
}

/// Its process ends and its agent starts it again.
fn restart_task(world: &mut World) {
    world.end("c1", 137);
    world.look(task("t1"));
    world.turn();
    world.now = world.now.after_ms(60_000);
    world.turn();
    world.succeed(task("t1"));
    world.turn();
}

#[test]
fn a_killed_agent_leaves_out_incarnations_and_counts_no_restart() {
    check_script(
        "run t1 web.1
         list
         > t1 prepare shop-web-1
         > t1 says #1 preparing
         ok t1
         > t1 says #1 preparing
         > t1 start c1
         > t1 says #1 starting
         restart
         at 50
         plant c1 t1 web.1 running
         list
         > t1 says #6 running
         restarts t1
         > Some(0)
         exit c1 137
         look t1
         > t1 says #6 exited code=137 failures=1 (exited with code 137)
         > t1 start c1
         > t1 says #7 starting failures=1 (exited with code 137)
         restarts t1
         > Some(0)
         ok t1
         > t1 says #7 running failures=1
         restarts t1
         > Some(1)",
    );
}

#[test]
fn what_could_not_be_prepared_was_not_restarted() {
    check_script(
        "run t1 web.1
         list
         > t1 prepare shop-web-1
         > t1 says #1 preparing
         fetch-fails t1
         > t1 says #1 failed failures=1 retry_at=1000 (no such image)
         at 1000
         > t1 prepare shop-web-1
         > t1 says #2 preparing failures=1 (no such image)
         ok t1
         > t1 says #2 preparing failures=1 (no such image)
         > t1 start c1
         > t1 says #2 starting failures=1 (no such image)
         ok t1
         > t1 says #2 running failures=1
         restarts t1
         > Some(0)",
    );
}

#[test]
fn a_restart_that_was_not_written_down_is_counted_by_the_next_agent() {
    let mut world = running();
    let written = world.memory.clone();
    restart_task(&mut world);
    assert_eq!(restarts(&world), Some(1));
    world.memory = written;
    world.restart_agent();
    world.list();
    world.turn();
    assert_eq!(restarts(&world), Some(1));
}

/// The price of a ledger that is not written before each start: what nobody saw and nobody wrote is not counted.
#[test]
fn of_several_that_were_not_written_down_one_is_counted() {
    let mut world = running();
    let written = world.memory.clone();
    restart_task(&mut world);
    restart_task(&mut world);
    world.memory = written;
    world.restart_agent();
    world.list();
    world.turn();
    assert_eq!(restarts(&world), Some(1), "never more than there were");
    restart_task(&mut world);
    assert_eq!(restarts(&world), Some(2));
}

#[test]
fn what_is_seen_again_late_is_not_counted_again() {
    let mut world = running();
    let earlier = world.engine.clone();
    world.end("c1", 137);
    world.start("c1");
    let present = world.engine.clone();
    for seen in [&present, &earlier, &present] {
        world.engine.clone_from(seen);
        world.look(task("t1"));
        world.turn();
        assert_eq!(restarts(&world), Some(1), "started by hand once");
    }
}

/// What agents wrote that did not count.
#[test]
fn a_ledger_of_before_goes_on_from_what_was_told() {
    let mut world = running();
    restart_task(&mut world);
    let kept = world.memory.tasks.get_mut(&task("t1")).unwrap();
    kept.counted.clear();
    kept.status.restarts = None;
    assert_eq!((restarts(&world), world.memory.tasks[&task("t1")].status.restarts_told()), (None, 1));
    world.restart_agent();
    world.list();
    world.turn();
    assert_eq!(restarts(&world), Some(1), "the process that runs is among them");
    restart_task(&mut world);
    assert_eq!(restarts(&world), Some(2));
}

#[test]
fn a_database_that_has_lost_its_settings_is_recreated_whatever_its_policy() {
    let mut world = running();
    world.assign(Assignment { restart: RestartPolicy::No, ..made_for(&["t1", "web.1"]) });
    world.engine.get_mut("c1").unwrap().has_lost_settings = true;
    world.list();
    world.turn();
    assert!(matches!(world.memory.tasks[&task("t1")].busy, Some(Step::Stop { .. })));
    world.engine.get_mut("c1").unwrap().has_lost_settings = false;
    world.succeed(task("t1"));
    world.turn();
    world.now = world.now.after_ms(60_000);
    world.turn();
    assert!(matches!(world.memory.tasks[&task("t1")].busy, Some(Step::Remove { .. })));
    world.succeed(task("t1"));
    world.turn();
    assert!(matches!(world.memory.tasks[&task("t1")].busy, Some(Step::Prepare { .. })));
}
