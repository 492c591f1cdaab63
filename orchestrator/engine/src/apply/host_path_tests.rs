//! Which nodes are asked for a host file, when its absence stops an apply, and the retry once it is there.

use proto_model::compat::versions::HOST_PATH_RETRIES;
use proto_model::id::NodeId;
use proto_model::needs::{Grants, Permission};
use proto_model::spec::{ContainerSpec, Mount, MountSource, ProjectSpec, ServiceMode, ServiceSpec};
use proto_model::task_state::{Phase, TaskStatus};
use std::sync::Arc;

use super::world::World;
use crate::placement::host_paths::{HOST_PATHS_CHECKED_MAX, HostPathCheck};
use crate::{Command, Leases, reconcile};

const FAILURE: &str = "the bind mount source `/a.conf` (for /a.conf) does not exist on h1";

fn two_nodes(version: u32) -> World {
    let mut world = World::of_version(version, None);
    for id in 1..=2 {
        world.register(id, &format!("h{id}"), &[Permission::HostPaths.feature()]);
    }
    world
}

fn mounting(paths: &str) -> ServiceSpec {
    let mount = |path: &str| Mount {
        source: MountSource::Bind { path: path.to_owned(), create: true, propagation: None },
        target: path.to_owned(),
        read_only: false,
        selinux: None,
    };
    let mounts = paths.split_whitespace().map(mount).collect();
    let container = ContainerSpec { image: "web:1".to_owned(), mounts, ..ContainerSpec::default() };
    ServiceSpec { container: Arc::new(container), replicas: 1, ..ServiceSpec::default() }
}

fn shop<const N: usize>(services: [ServiceSpec; N]) -> ProjectSpec {
    let (volumes, networks, directories, copies) = Default::default();
    let services = ["web", "init"].into_iter().map(|name| name.parse().expect("a name")).zip(services).collect();
    ProjectSpec { name: "shop".parse().expect("a name"), services, volumes, networks, directories, copies }
}

fn put(world: &mut World, paths: &str) {
    world.say(Command::PutProject { spec: Box::new(shop([mounting(paths)])), expected_release: None, prune: false });
}

/// With one task, on the first node.
fn deployed(version: u32, paths: &str, phase: Phase, message: &str) -> World {
    let mut world = two_nodes(version);
    put(&mut world, paths);
    let now = world.0.clock();
    let plan = reconcile(&world.0, &Leases::new_term(&world.0, now), now);
    world.say(Command::ApplyPlan { plan });
    let task = world.0.tasks_on(NodeId(1)).next().expect("it is placed").id;
    let status = TaskStatus { incarnation: 1, sequence: 1, phase, message: message.to_owned(), ..Default::default() };
    world.say(Command::ReportStatuses { node: NodeId(1), reports: vec![(task, status)] });
    world
}

/// `absent`: what each node answers.
fn verdict(world: &World, spec: &ProjectSpec, absent: &[&str]) -> String {
    let absent = absent.iter().map(|paths| paths.split_whitespace().map(str::to_owned).collect());
    let missing = HostPathCheck::of(&world.0, spec, &Grants::new()).missing(&(1..).map(NodeId).zip(absent).collect());
    let words = missing.iter().map(|m| format!("{} h{}{}", m.path, m.node.0, if m.blocks { " blocks" } else { "" }));
    Vec::from_iter(words).join(", ")
}

#[test]
fn one_node_must_have_all_files_and_the_nearest_is_named() {
    let (world, both) = (two_nodes(HOST_PATH_RETRIES), "/a.conf /b.conf");
    let spec = shop([mounting(both)]);
    assert_eq!(verdict(&world, &spec, &[both, both]), "/a.conf h1 blocks, /b.conf h1 blocks");
    assert_eq!(verdict(&world, &spec, &[both, "/b.conf"]), "/b.conf h2 blocks");
    assert_eq!(verdict(&world, &spec, &["/a.conf", "/b.conf"]), "/a.conf h1 blocks");
    assert_eq!(verdict(&world, &spec, &[both, ""]), "");
    assert_eq!(verdict(&world, &spec, &[both]), "", "a silent node may have them");
}

#[test]
fn a_release_that_can_work_is_not_blocked() {
    let (world, file) = (two_nodes(HOST_PATH_RETRIES), "/srv/a.conf");
    let idle = shop([ServiceSpec { replicas: 0, ..mounting(file) }]);
    assert_eq!(verdict(&world, &idle, &[file, file]), "/srv/a.conf h1");
    assert_eq!(verdict(&world, &shop([mounting(file), mounting("/srv")]), &[file, file]), "/srv/a.conf h1");
    let global = shop([ServiceSpec { mode: ServiceMode::Global, ..mounting(file) }]);
    assert_eq!(verdict(&world, &global, &["", file]), "/srv/a.conf h2");
    let running = deployed(HOST_PATH_RETRIES, file, Phase::Running, "");
    assert_eq!(verdict(&running, &shop([mounting(file)]), &[file, file]), "/srv/a.conf h1");
}

#[test]
fn a_file_must_be_where_the_data_is() {
    let world = deployed(HOST_PATH_RETRIES, "/srv/db", Phase::Running, "");
    assert_eq!(verdict(&world, &shop([mounting("/srv/db /a.conf")]), &["/a.conf", ""]), "/a.conf h1 blocks");
    assert_eq!(verdict(&world, &shop([mounting("/a.conf")]), &["/a.conf", ""]), "");
}

#[test]
fn a_node_is_asked_only_about_what_the_project_may_mount_there() {
    let mut world = World::of_version(HOST_PATH_RETRIES, None);
    world.register(1, "h1", &["allow.cluster"]);
    world.register(2, "h2", &["allow.cluster", "deny.host-paths"]);
    world.register(3, "h3", &[]);
    let spec = shop([mounting("/a.conf")]);
    let asked = |granted: Grants| Vec::from_iter(HostPathCheck::of(&world.0, &spec, &granted).questions().into_keys());
    assert!(asked(Grants::new()).is_empty());
    assert_eq!(asked([Permission::HostPaths].into()), [NodeId(1)]);
}

#[test]
fn the_questions_of_a_project_are_bounded() {
    let many =
        |name| mounting(&Vec::from_iter((1..HOST_PATHS_CHECKED_MAX).map(|n| format!("/{name}{n}.conf"))).join(" "));
    let check = HostPathCheck::of(&two_nodes(HOST_PATH_RETRIES).0, &shop(["a", "b"].map(many)), &Grants::new());
    assert_eq!(check.questions()[&NodeId(1)].len(), HOST_PATHS_CHECKED_MAX);
}

#[test]
fn an_apply_replaces_a_task_that_waits_for_a_file_but_not_in_an_older_log() {
    for (version, message, stays) in [
        (HOST_PATH_RETRIES, FAILURE, false),
        (HOST_PATH_RETRIES, "no space", true),
        (HOST_PATH_RETRIES - 1, FAILURE, true),
    ] {
        let mut world = deployed(version, "/a.conf", Phase::Failed, message);
        put(&mut world, "/a.conf");
        assert_eq!(world.0.tasks().any(|task| task.is_wanted()), stays, "{version}: {message}");
    }
}
