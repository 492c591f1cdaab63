//! Registrations have a share for each project and a limit for the cluster, and none that was there is dropped.

use proto_model::discovery::{DiscoveryApi, Registration};
use proto_model::id::{NodeId, ServiceKey, Slot, TaskId};
use proto_model::node::{FEATURE_DISCOVERY, NodeConditions};
use proto_model::pool::Pool;
use proto_model::spec::{ContainerSpec, ProjectSpec, ServiceSpec};
use std::sync::Arc;

use super::world::World;
use crate::admission::registrations::{retain_admissible, unlisted, used};
use crate::model::SettingsChange;
use crate::outcome::Outcome;
use crate::plan::{Change, Planned};
use crate::state::POOLS;
use crate::{Command, Plan, Reason};

fn key(project: &str) -> ServiceKey {
    ServiceKey { project: project.parse().expect("a name"), service: "web".parse().expect("a name") }
}

fn cluster(version: u32, nodes: u64) -> World {
    let mut world = World::of_version(version, None);
    (1..=nodes).for_each(|id| world.register(id, &format!("h{id}"), &[FEATURE_DISCOVERY]));
    world
}

/// Starts so many tasks on each of the first nodes.
fn deploy(world: &mut World, project: &str, nodes: u32, each: u32) {
    let container = Arc::new(ContainerSpec { image: "web:1".to_owned(), ..ContainerSpec::default() });
    let discovery = [DiscoveryApi::Eureka].into();
    let service = ServiceSpec { container, replicas: nodes * each, discovery, ..ServiceSpec::default() };
    let spec = ProjectSpec {
        name: key(project).project,
        services: [(key(project).service, service)].into(),
        volumes: Default::default(),
        networks: Default::default(),
        directories: Default::default(),
        copies: Default::default(),
    };
    let outcome = world.say(Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false });
    assert!(matches!(outcome, Outcome::Project { .. }), "{outcome:?}");
    let create = |at: u32| Planned {
        change: Change::CreateTask {
            service: key(project),
            slot: Slot(at + 1),
            node: NodeId(u64::from(at / each) + 1),
        },
        requires: Vec::new(),
        reason: Reason::SlotEmpty,
    };
    let plan =
        Plan { base: world.0.revision(), changes: (0..nodes * each).map(create).collect(), unplaced: Vec::new() };
    world.say(Command::ApplyPlan { plan });
    assert_eq!(world.0.tasks_of(&key(project)).count(), (nodes * each) as usize);
}

/// What a node reports if each of its tasks has registered so many bytes.
fn report_of(world: &World, node: u64, bytes: usize) -> NodeConditions {
    let one = Registration {
        api: DiscoveryApi::Eureka,
        id: "i".repeat(bytes - 9),
        name: "a".to_owned(),
        port: 80,
        tags: Vec::new(),
        metadata: Default::default(),
        details: Default::default(),
    };
    assert_eq!(one.bytes(), bytes);
    let list = vec![one];
    let registrations = world.0.tasks_on(NodeId(node)).map(|task| (task.id, list.clone())).collect();
    NodeConditions { registrations, ..NodeConditions::default() }
}

/// Returns the tasks that are refused.
fn report(world: &mut World, node: u64, bytes: usize) -> Vec<TaskId> {
    world.done(Command::ReportConditions { node: NodeId(node), conditions: report_of(world, node, bytes) });
    world.0.node(NodeId(node)).expect("it is registered").conditions.unlisted_tasks.clone()
}

fn limit(world: &mut World, project: Option<&str>, bytes: u64) {
    let change = SettingsChange::Limit { pool: Pool::Registrations, bytes: Some(bytes) };
    world.done(Command::ChangeSettings { project: project.map(|name| key(name).project), change });
}

fn why(world: &World, project: &str) -> String {
    unlisted(&world.0, world.0.service(&key(project)).expect("it was applied")).unwrap_or_default()
}

#[test]
fn a_share_holds_across_nodes_and_what_is_listed_can_still_change() {
    let mut world = cluster(POOLS, 2);
    deploy(&mut world, "shop", 2, 2);
    limit(&mut world, Some("shop"), 3_000);
    assert_eq!((report(&mut world, 1, 1_000), report(&mut world, 2, 1_000)), (vec![], vec![TaskId(4)]));
    assert!(why(&world, "shop").contains("1 of its tasks") && why(&world, "shop").contains("ctl quota set shop"));
    assert_eq!(report(&mut world, 1, 1_010), [], "a longer status reaches the clients");
    assert_eq!(report(&mut world, 1, 2_000).len(), 2);
    assert_eq!(used(&world.0, &key("shop").project), 3_020, "they keep what they had");
    assert_eq!((report(&mut world, 1, 500), report(&mut world, 2, 1_000)), (vec![], vec![]));
    assert_eq!((why(&world, "shop"), world.replayed()), (String::new(), world.0));
}

#[test]
fn all_projects_together_have_a_limit() {
    let mut world = cluster(POOLS, 1);
    deploy(&mut world, "shop", 1, 2);
    deploy(&mut world, "blog", 1, 2);
    limit(&mut world, None, 3_000);
    assert_eq!(report(&mut world, 1, 1_000), [TaskId(4)]);
    assert!(why(&world, "blog").contains("--all-projects") && why(&world, "shop").is_empty());
}

#[test]
fn a_project_that_was_over_the_default_share_can_register_it_all_again() {
    for (version, refused) in [(POOLS - 1, 0), (POOLS, 16)] {
        let mut world = cluster(version, 17);
        deploy(&mut world, "shop", 17, 16);
        assert_eq!((1..=17).map(|node| report(&mut world, node, 4_096).len()).sum::<usize>(), refused);
        world.done(Command::RaiseVersion { to: POOLS });
        world.done(Command::ReportConditions { node: NodeId(17), conditions: NodeConditions::default() });
        assert_eq!(report(&mut world, 17, 4_096).len(), refused);
    }
}

#[test]
fn one_project_cannot_use_up_what_a_node_may_report() {
    let mut world = cluster(POOLS, 1);
    deploy(&mut world, "shop", 1, 130);
    deploy(&mut world, "blog", 1, 1);
    let mut reported = report_of(&world, 1, 4_096).registrations;
    retain_admissible(&world.0, NodeId(1), &mut reported);
    assert_eq!((reported.len(), reported.contains_key(&TaskId(131))), (17, true));
}
