//! An agent whose saved list may be old removes nothing by it, and starts nothing that Docker shows to be of the past.

use proto_model::assignment::{Assignment, Desired, Verdict};
use proto_model::compat::causes::Cause;
use proto_model::id::TaskId;
use proto_model::inventory::DataCheck;
use proto_model::spec::RestartPolicy;

use crate::observed::Exit;
use crate::world::{World, assignment};
use crate::{Action, ContainerState, Step};

const DB: TaskId = TaskId(1);

fn steps(world: &mut World) -> Vec<Action> {
    world.list();
    Vec::from_iter(world.turn().into_iter().filter(|action| !matches!(action, Action::Report { .. })))
}

fn starts(world: &mut World) -> bool {
    matches!(steps(world)[..], [Action::Task { step: Step::Start { .. } | Step::Prepare { .. }, .. }])
}

/// The container `c1` runs, and has an anonymous volume.
fn running() -> World {
    let mut world = World::new();
    world.volumes.insert("db".to_owned(), [("/data".to_owned(), "rows".to_owned())].into());
    world.assign(Assignment { restart: RestartPolicy::No, ..assignment(1, "db", 1, "db") });
    for _ in 0..2 {
        assert!(starts(&mut world));
        world.succeed(DB);
    }
    assert_eq!(steps(&mut world), []);
    world
}

fn boot(world: &mut World) {
    world.set.tasks.values_mut().for_each(|task| task.restart = assignment(1, "db", 1, "db").restart);
    world.restart_agent();
    world.memory.distrust_list(world.now);
}

#[test]
fn a_host_without_a_server_starts_its_containers_after_a_short_wait() {
    let mut world = running();
    world.end("c1", 137);
    boot(&mut world);
    assert_eq!(steps(&mut world), []);
    world.now = world.now.after_ms(5_000);
    assert!(starts(&mut world));
}

#[test]
fn a_task_with_a_successor_or_without_its_container_waits_for_a_server() {
    for has_successor in [false, true] {
        let mut world = running();
        world.end("c1", 137);
        match has_successor {
            true => world.plant("new", &assignment(2, "db", 1, "db"), ContainerState::Exited(Exit::default())),
            false => world.engine.clear(),
        }
        boot(&mut world);
        for _ in 0..2 {
            assert_eq!(steps(&mut world), []);
            world.now = world.now.after_ms(600_000);
        }
        world.memory.trust_list();
        assert!(starts(&mut world));
    }
}

#[test]
fn removals_wait_for_a_server() {
    let mut world = running();
    world.end("c1", 0);
    world.assign(Assignment { desired: Desired::Stop, ..assignment(1, "db", 1, "db") });
    world.plant("orphan", &assignment(7, "web", 1, "web"), ContainerState::Created);
    world.set.verdicts.insert("orphan".to_owned(), Verdict::Stop);
    world.set.remove_volumes.push("shop_data".to_owned());
    boot(&mut world);
    world.now = world.now.after_ms(600_000);
    assert_eq!(steps(&mut world), []);
    world.memory.trust_list();
    assert_eq!(steps(&mut world).len(), 3);
}

#[test]
fn a_forgotten_task_is_not_reported_with_the_same_numbers_again() {
    let forgotten = running().memory.tasks[&DB].status.clone();
    let mut world = World::new();
    boot(&mut world);
    world.memory.trust_list();
    world.assign(assignment(1, "db", 1, "db"));
    for _ in 0..2 {
        assert!(starts(&mut world));
        world.succeed(DB);
    }
    assert_eq!(steps(&mut world), []);
    assert!(world.memory.tasks[&DB].status.supersedes(&forgotten));
    world.memory.heard.insert(DB, (forgotten.incarnation, forgotten.sequence));
    steps(&mut world);
    assert!(world.memory.is_reverted);
}

#[test]
fn reports_overtake_those_that_the_agent_has_forgotten() {
    for (heard, is_reverted) in [((1, 2), false), ((4, 900), false), ((40, 900), true), ((1, 5_000), true)] {
        let mut world = running();
        world.end("c1", 137);
        boot(&mut world);
        world.memory.heard.insert(DB, heard);
        steps(&mut world);
        assert_eq!(world.memory.is_reverted, is_reverted, "{heard:?}");
        assert!(!is_reverted || world.memory.tasks[&DB].status.incarnation > heard.0);
    }
}

#[test]
fn a_container_on_reverted_data_is_stopped_and_kept_until_the_data_is_chosen() {
    let mut world = running();
    let check = DataCheck { name: "rows".to_owned(), is_reverted: true, ..DataCheck::default() };
    world.set.tasks.get_mut(&DB).unwrap().data_checks = vec![check];
    assert!(matches!(steps(&mut world)[..], [Action::Task { step: Step::Stop { .. }, .. }]));
    world.succeed(DB);
    for _ in 0..2 {
        assert_eq!(steps(&mut world), []);
        world.now = world.now.after_ms(600_000);
    }
    let status = &world.memory.tasks[&DB].status;
    assert!(status.cause() == Cause::DataBlocked && status.failures_in_a_row == 0, "{status:?}");
    world.set.tasks.get_mut(&DB).unwrap().data_checks.clear();
    assert_eq!(steps(&mut world), [Action::Task { task: DB, step: Step::Start { container: "c1".to_owned() } }]);
}
