//! A preview never keeps production from a host, or from a build.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use crate::sources::{add, dockerfile, one_host, source, until_attempt, until_logged};

/// A database that leaves no room for a second one on its host. It ignores its stop signal.
fn database(host: &Host, project: &str, grace: &str, more: &str) -> String {
    let cpus = host.ok("docker info -f '{{.NCPU}}'").parse::<f64>().expect("a number") * 0.6;
    format!(
        "name: {project}
services:
  db:
    image: {IMAGE}
    user: '0'
    entrypoint: [sleep, 1d]
    restart: always
    stop_grace_period: {grace}
    volumes: ['d:/v']
    deploy: {{resources: {{reservations: {{cpus: '{cpus:.1}'}}}}, update_config: {{monitor: 300ms}}}}
{more}"
    )
}

fn until_running(host: &Host, projects: &str) {
    let running = "docker ps --format '{{.Names}}' | sed -n 's/-db-1.*//p' | sort | xargs";
    eventually(&format!("only {projects} runs"), || host.ok(running) == projects);
}

/// Waits for a standby copy on the first host that is newer than the present one.
fn until_copied_again(host: &Host) {
    let taken_at = || {
        let mut copies = host.get("volumes").into_iter().map(|volume| volume["standby"].clone());
        copies.find(|copy| copy["place"] == "pi").and_then(|copy| copy["taken_at"].as_str().map(str::to_owned))
    };
    let before = taken_at();
    eventually("there is a newer copy", || taken_at().is_some_and(|now| Some(now) != before));
}

#[test]
fn a_preview_gives_way_to_a_move_and_to_a_failover() {
    let cluster = Cluster::for_failover(2, Engines::Mixed).started();
    let [first, second] = &cluster.hosts[..] else { unreachable!() };
    let standby = "    x-wherry: {on_lost: fence}\nvolumes: {d: {x-wherry: {max_pause: 5s, standby: {every: 10s}}}}\n";
    first.ok("ctl node drain pi");
    first.apply(&database(first, "ha", "0s", standby)).expect(0);
    first.ok("ctl node activate pi; ctl exec ha/db -- sh -c 'echo rows >/v/f'");

    first.apply(&database(first, "other", "0s", "volumes: {d: }\n")).expect(0);
    until_copied_again(first);
    first.refuses("ctl volume move ha/d --to pi --yes", "reserved by other/db");
    assert_has(&first.sh("ctl doctor 2>&1 | tr -s '[:space:]' ' '").out, &["cannot take over", "other/db"]);
    first.ok("ctl delete project other --volumes --yes");

    first.write("preview.yaml", &database(first, "ha", "1h", "volumes: {d: }\n"));
    first.ok("ctl preview enable ha --domain apps.test; ctl apply -f preview.yaml --preview pr-1");
    until_running(first, "ha-pr-1");
    assert!(!first.sh("ctl doctor 2>&1").out.contains("take over"));
    first.ok("ctl volume move ha/d --to pi --yes");
    until_running(first, "ha");
    first.ok("ctl volume move ha/d --to pi-2 --yes");
    until_running(second, "ha");
    until_running(first, "ha-pr-1");

    until_copied_again(first);
    cluster.disconnect(1);
    until_running(first, "ha");
    eventually("it has its data", || first.sh("ctl exec ha/db -- cat /v/f").out.trim() == "rows");
}

#[test]
fn a_hanging_build_of_a_pull_request_holds_no_hotfix_back() {
    let (cluster, gitea) = one_host(EngineKind::Containerd, &[]);
    let (host, shop) = (&cluster.hosts[0], gitea.create("shop"));
    let file =
        "services: {web: {build: {network: none}, stop_grace_period: 0s, deploy: {update_config: {monitor: 300ms}}}}";
    let first = shop.push(&[("compose.yaml", file), ("Dockerfile", &dockerfile("true")), ("word", "first")]);
    add(host, &gitea, &shop, "--forge gitea --status-token-file token.txt");
    until_attempt(host, "shop", &first, "deployed");
    let (number, _) = shop.propose("slow", &[("Dockerfile", &dockerfile("echo busy $((1 + 1)); sleep 600"))]);
    let preview = format!("shop-pr-{number}");
    host.ok("ctl preview enable shop --domain apps.test");
    until_logged(host, &preview, "busy 2");

    shop.sh("git checkout -q main");
    let hotfix = shop.push(&[("word", "hotfix")]);
    host.ok("ctl source sync shop --no-wait");
    until_attempt(host, "shop", &hotfix, "deployed");
    eventually("the pull request is built again", || {
        let attempts = &source(host, &preview)["attempts"];
        attempts[0]["state"] == "building" && attempts[1]["state"] == "interrupted"
    });
}
