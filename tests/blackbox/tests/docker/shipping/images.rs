//! Images that are built on the laptop or on a node reach all nodes, in both image stores, and stay.

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::load::{Clients, Way};
use tests_blackbox::docker::team::Team;
use tests_blackbox::docker::{IMAGE, until, until_true};

const COMPOSE: &str = "services:
  web:
    build: .
    ports: ['8000:8000']
    stop_grace_period: 1s
    healthcheck: {test: [CMD, busybox, wget, -qO-, '127.0.0.1:8000'], interval: 1s}
    deploy: {placement: {constraints: [node.hostname != pi]}}
";

fn write_app(team: &Team, page: &str) {
    let serve = "ENTRYPOINT busybox grep -qv broken /www/index.html && exec busybox httpd -f -p 8000 -h /www";
    team.write("Dockerfile", &format!("FROM {IMAGE}\nCOPY ballast /\nCOPY page /www/index.html\n{serve}\n"));
    team.write("page", &format!("{page}\n"));
    team.write("compose.yaml", COMPOSE);
    team.ok("[ -e ballast ] || head -c 3000000 /dev/urandom >ballast");
}

fn page(team: &Team) -> String {
    team.ok(&format!("curl -sf -m 10 {}:8000", Cluster::address(0)))
}

#[test]
fn an_app_is_shipped_updated_rolled_back_and_outlives_the_laptop_and_a_node() {
    let team = Team::with_nodes(3, EngineKind::Containerd);
    write_app(&team, "one");
    let first = team.says("ctl apply");
    assert!(first.lines().any(|line| line.starts_with("uploaded app-web") && line.ends_with("MiB")), "{first}");
    assert_eq!(page(&team), "one");
    assert!(team.says("ctl apply").contains("no change"), "the same source is the same release");

    let port = Way::Address((Cluster::address(0), 8000).into());
    let clients = team.cluster.switch.enter(|| Clients::resting(std::time::Duration::from_millis(25), &[port]));
    write_app(&team, "two");
    // From the containerd store, single layers are read, and the image is saved nowhere.
    let second = team.says("TMPDIR=/nonexistent ctl apply");
    assert!(second.lines().any(|line| line.starts_with("uploaded app-web: 1 of") && line.ends_with("KiB")), "{second}");
    clients.stop().assert_spotless();
    assert_eq!(page(&team), "two");

    team.cluster.hosts.iter().for_each(|host| _ = host.engine.docker(&["image", "prune", "--all", "--force"]));
    team.ok("ctl rollout undo app/web");
    assert_eq!(page(&team), "one", "the release has its own image again");

    team.laptop().engine.load_image(IMAGE);
    write_app(&team, "broken");
    assert_eq!(team.sh("ctl apply").exit, 5, "it is rolled back");
    team.write("Dockerfile", &format!("FROM {IMAGE}\nRUN echo no such package; exit 7\n"));
    team.refuses("ctl apply", "no such package");
    assert_eq!(page(&team), "one");

    // An image that the remaining node has never run.
    write_app(&team, "three");
    team.ok("ctl apply");
    let lost = until("web is ready", || team.host_of("web"));
    let other = &team.cluster.hosts[3 - lost];
    until_true("it has no container", || other.engine.docker(&["ps", "--all", "--quiet"]).is_empty());
    other.engine.docker(&["image", "prune", "--all", "--force"]);
    team.cluster.disconnect(3);
    team.cluster.disconnect(lost);
    until_true("web runs on the other node", || team.host_of("web") == Some(3 - lost));
    assert_eq!(team.server().ok("ctl exec app/web -- busybox cat /www/index.html"), "three");
}

#[test]
fn a_node_builds_for_a_pipeline_without_docker_once_it_is_granted() {
    let team = Team::with_nodes(2, EngineKind::Installed);
    write_app(&team, "one");
    let token = team.server().ok("ctl token create program --name ci --role deployer --project app");
    team.laptop().write("api-token", &token);
    let runner = format!(
        "export HOME=/nonexistent DOCKER_HOST=unix:///nonexistent WHERRY_API={} WHERRY_API_TOKEN=$(cat ../api-token);",
        Cluster::address(0)
    );
    team.refuses(&format!("{runner} ctl apply"), "ctl permission grant build -p app");
    team.ok("ctl permission grant build -p app");
    team.ok(&format!("{runner} ctl apply"));
    assert_eq!(page(&team), "one");

    team.write("shared.yaml", "services: {web: {build: .}, worker: {build: .}}");
    let plan = team.says(&format!("{runner} ctl plan -f shared.yaml"));
    assert!(plan.contains("services web, worker: `ctl plan` does not build images"), "{plan}");

    write_app(&team, "two");
    team.ok(&format!("{runner} ctl build"));
    assert_eq!(page(&team), "one", "a build alone changes nothing");
    team.ok(&format!("{runner} ctl apply --no-build"));
    assert_eq!(page(&team), "two");
}

#[test]
fn services_that_run_one_image_under_the_ids_of_both_stores_are_not_replaced() {
    let team = Team::with_nodes(2, EngineKind::Containerd);
    let mut compose = "services:\n".to_owned();
    for (at, host) in team.cluster.hosts[..2].iter().enumerate() {
        // One host has the name at a time, so each service is pinned to the id in that host's store.
        host.engine.docker(&["tag", IMAGE, "own:1"]);
        let placed = format!("deploy: {{placement: {{constraints: [node.hostname == {}]}}}}", Cluster::node_name(at));
        compose += &format!(
            "  on{at}: {{image: 'own:1', pull_policy: never, entrypoint: [busybox, sleep, '9000'], {placed}}}\n"
        );
        team.write("compose.yaml", &compose);
        team.ok("ctl apply");
        host.engine.docker(&["rmi", "own:1"]);
    }
    let containers = || Vec::from_iter(team.cluster.hosts[..2].iter().map(Host::running_containers));
    let before = containers();

    team.laptop().engine.docker(&["tag", IMAGE, "own:1"]);
    until_true("the cluster has imported both", || !team.says("ctl plan").contains("image"));
    assert!(team.says("ctl apply").contains("no change"));
    assert_eq!(containers(), before);

    // A build with the same result is pinned at once, not by the apply after it.
    team.write("Dockerfile", &format!("FROM {IMAGE}\n"));
    team.write("compose.yaml", &compose.replace("pull_policy: never", "build: ."));
    team.ok("ctl apply --build");
    assert!(team.says("ctl apply").contains("no change"));
}
