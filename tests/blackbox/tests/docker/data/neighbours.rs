//! A take-over names the containers that it would disconnect, and the guide's way keeps them connected.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;

use super::setup::until_says;

/// Writes `NAME.yaml`, with one service that serves the project's name. `keys` are further keys of the service.
fn write(host: &Host, name: &str, (server, port): (&str, u16), keys: &[&str]) {
    let script = format!("echo from-{name} >/dev/shm/index.html; exec busybox httpd -f -p {port} -h /dev/shm");
    let keys = ["init: true", "networks: [default, lobby]"].iter().chain(keys).map(|key| format!("    {key}\n"));
    let manifest = project(name, &[service(server, &script, &keys.collect::<String>())]);
    host.write(&format!("{name}.yaml"), &(manifest + "networks: {lobby: {external: true}}\n"));
}

fn write_both(host: &Host, of_wiki: &[&str], of_infra: &[&str]) {
    write(host, "wiki", ("app", 8080), of_wiki);
    write(host, "infra", ("db", 5432), of_infra);
}

fn start_under_compose(host: &Host) {
    host.ok("docker network create lobby; docker-compose -f infra.yaml up -d; docker-compose -f wiki.yaml up -d");
    until_says(host, "ctl plan -f wiki.yaml", "Docker Compose runs project wiki");
}

#[track_caller]
fn reach_each_other(host: &Host) {
    until_says(host, "docker exec infra-db-1 busybox timeout 3 busybox wget -qO- http://app:8080/", "from-wiki");
    until_says(host, "docker exec wiki-app-1 busybox timeout 3 busybox wget -qO- http://db:5432/", "from-infra");
}

#[test]
fn a_take_over_names_its_neighbours_and_they_meet_again_in_the_cluster() {
    let host = Host::alone(EngineKind::Installed);
    write_both(&host, &[], &[]);
    start_under_compose(&host);
    host.ok(&format!("docker create --name dump --network wiki_default {IMAGE} true"));
    host.ok(&format!("docker create --name tap --network container:wiki-app-1 {IMAGE} true"));
    let state = || host.ok("docker inspect -f '{{.Id}} {{.State.Pid}}' wiki-app-1");
    let before = state();
    for verb in ["plan", "apply"] {
        let said = host.refuses(&format!("ctl {verb} -f wiki.yaml --take-over"), "add --leave-neighbours");
        for line in [
            "infra-db-1, which shares the network lobby with app",
            "dump (stopped), which shares the network wiki_default with app",
            "tap (stopped), which shares a network namespace with app",
        ] {
            assert!(said.contains(line), "{said}");
        }
    }
    assert_eq!((state(), host.get("projects").len()), (before, 0));

    let plan = host.sh("ctl plan -f wiki.yaml --take-over --leave-neighbours").expect(0).err;
    let said = host.sh(plan.rsplit_once("next: ").expect("a suggestion").1).expect(0).err;
    assert!(said.contains("the take-over disconnects infra-db-1"), "{said}");
    assert!(said.contains("separate from any Docker network") && !said.contains("would replace it"), "{said}");
    // The retired container of the first project is still on the network, but is no neighbour.
    host.ok("ctl apply -f infra.yaml --take-over");
    reach_each_other(&host);
}

/// Follows "Shared networks" in docs/guides/moving-from-compose.md.
fn published_ports_connect(kind: EngineKind) {
    let mut host = Host::bare(kind);
    host.engine.add_default_bridge();
    host.init();
    assert!(host.ok("ip -4 address show docker0").contains("inet 172.17.0.1/"));
    let node = host.ok("ctl get nodes -o name");
    let here = format!("deploy: {{placement: {{constraints: [node.hostname == {node}]}}}}");
    let of_wiki = ["ports: ['172.17.0.1:8080:8080']", "extra_hosts: ['db:172.17.0.1']", &here];
    let of_infra = ["ports: ['172.17.0.1:5432:5432']", "extra_hosts: ['app:172.17.0.1']"];
    write_both(&host, &of_wiki, &of_infra);
    start_under_compose(&host);
    reach_each_other(&host);

    host.write("update.yaml", "services: {app: {environment: {RELEASE: two}}}");
    for step in [
        "ctl apply -f wiki.yaml --take-over --leave-neighbours",
        "ctl apply -f wiki.yaml -f update.yaml",
        "docker-compose -f infra.yaml up -d --force-recreate",
        "ctl hand-back wiki --yes",
    ] {
        host.ok(step);
        reach_each_other(&host);
    }
}

#[test]
fn published_ports_connect_neighbours_on_the_installed_docker() {
    published_ports_connect(EngineKind::Installed);
}

#[test]
fn published_ports_connect_neighbours_on_docker_28() {
    published_ports_connect(EngineKind::Containerd);
}
