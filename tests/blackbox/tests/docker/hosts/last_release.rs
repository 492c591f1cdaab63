//! An upgrade from the last release restarts no container and keeps what that release stored, and its ctl still works.
//!
//! The earlier build is a copy of today's; `make upgrade-check` names that of 0.4.0 in `WHERRY_LATEST_PROGRAM`.
//! Standby copies and backups are in `copies::upgrade`.

use std::path::PathBuf;
use std::time::Duration;

use serde_json::Value;
use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::gitea::{Gitea, Repository};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{eventually, running, start_again, start_servers, until_whole};
use tests_blackbox::gateway::site::assert_has;

use crate::sources::{add, until_attempt};

/// Agents save usage and requests once a minute, and a point of a chart is the difference of two samples.
const SAVED_WITHIN: Duration = Duration::from_secs(130);

const COMPOSE: &str = "services:
  web:
    build: {network: none}
    entrypoint: [/bin/sh, -c, 'echo started $$(cat /word); GREETING=$$(cat /word) exec /shop hello']
    environment: {KEY: '${KEY:?}', MODE: '${MODE:?}'}
    stop_grace_period: 1s
    x-wherry: {drain: 500ms, http: {host: shop.apps.example.test, scheme: http, port: 8080}}
";

fn deploy(host: &Host, shop: &Repository<'_>, word: &str) {
    let commit = shop.push(&[("word", word)]);
    host.ok("ctl source sync shop");
    until_attempt(host, "shop", &commit, "deployed");
}

fn visit(cluster: &Cluster, name: &str) -> String {
    cluster
        .switch
        .sh(&format!("curl -sf --noproxy '*' -H 'Host: {name}.apps.example.test' http://{}/", Cluster::address(0)))
}

/// The times of the shop's usage samples. A shorter period is not read from the disk, and a longer one has few points.
fn samples(host: &Host) -> Vec<String> {
    let top: Value = serde_json::from_str(&host.sh("ctl top -p shop --since 10m -o json").out).unwrap_or_default();
    let points = top["items"].as_array().into_iter().flatten().filter_map(|row| row["history"].as_array()).flatten();
    points.filter_map(|point| point["at"].as_str().map(str::to_owned)).collect()
}

/// Reads everything with the host's own ctl.
#[track_caller]
fn assert_whole(cluster: &Cluster, host: &Host) {
    assert_has(&host.ok("ctl env list -p shop"), &["KEY", "MODE", "production"]);
    assert_has(&host.ok("ctl source list"), &["shop", "main"]);
    assert_has(&host.ok("ctl source logs shop"), &["fetching commit"]);
    assert_has(&host.ok("ctl preview list"), &["pr-1", "web--shop-pr-1.apps.example.test"]);
    assert_has(&host.ok("ctl logs shop/web --since 1h"), &["started first", "started second"]);
    eventually("the requests are shown", || host.sh("ctl top paths shop/web --since 1h -o name").out.contains('/'));
    for at in 0..3 {
        let dig = format!("kdig +short +retry=0 @{} shop.apps.example.test || true", Cluster::address(at));
        eventually("the zone lists every host", || cluster.switch.sh(&dig).lines().count() == 3);
    }
}

#[test]
fn an_upgrade_keeps_variables_sources_previews_the_zone_and_history() {
    let mut cluster = Cluster::wired(3, Engines::Mixed);
    let safe = tempfile::tempdir().expect("a temporary directory");
    let (today, earlier) = (cluster.hosts[0].program.clone(), safe.path().join("wherry"));
    let released = std::env::var_os("WHERRY_LATEST_PROGRAM").map_or_else(|| today.clone(), PathBuf::from);
    cluster.switch.sh(&format!("cd {} && cp {} wherry && ln -s wherry ctl", safe.path().display(), released.display()));
    for host in &mut cluster.hosts {
        (host.program, host.allow) = (earlier.clone(), "cluster");
    }
    let gitea = Gitea::start(&cluster);
    let (mut cluster, shop) = (start_servers(cluster), gitea.create("shop"));

    let host = &cluster.hosts[0];
    host.ok("ctl gateway settings zone=apps.example.test; ctl preview enable shop --domain apps.example.test
        echo sealed | ctl env set -p shop KEY; ctl env set -p shop --plain MODE=production
        echo other | ctl env set -p shop-previews KEY; ctl env set -p shop-previews --plain MODE=preview");
    let dockerfile = format!("FROM {IMAGE}\nCOPY word /\n");
    let first = shop.push(&[("compose.yaml", COMPOSE), ("Dockerfile", &dockerfile), ("word", "first")]);
    add(host, &gitea, &shop, "");
    until_attempt(host, "shop", &first, "deployed");
    deploy(host, &shop, "second");
    let in_clone = format!("cd {}", shop.clone.display());
    host.ok(&format!("{in_clone}; ctl apply -p shop --preview pr-1"));
    assert_has(&visit(&cluster, "shop"), &["second"]);
    std::thread::sleep(SAVED_WITHIN);
    assert_whole(&cluster, host);
    let containers = |cluster: &Cluster| {
        Vec::from_iter(cluster.hosts.iter().filter(|host| !running(host).is_empty()).map(Host::running_containers))
    };
    let (before, sampled) = (containers(&cluster), samples(host).into_iter().max().expect("usage is recorded"));

    for at in [2, 1, 0] {
        cluster.hosts[at].program.clone_from(&today);
        start_again(&cluster, at);
        until_whole(&cluster);
    }
    // The first host keeps the earlier ctl.
    cluster.hosts[0].program = earlier;
    let (old, new) = (&cluster.hosts[0], &cluster.hosts[1]);
    assert_whole(&cluster, new);
    assert_whole(&cluster, old);
    assert!(samples(new).iter().any(|at| *at <= sampled), "{:?} begin after {sampled}", samples(new));
    assert_eq!(containers(&cluster), before, "same containers, same start times");

    // The source's token and the sealed values still open.
    deploy(old, &shop, "third");
    assert_has(&visit(&cluster, "shop"), &["third"]);
    assert_eq!(old.ok("ctl exec shop/web -- sh -c 'echo $KEY $MODE'"), "sealed production");
    old.ok(&format!("{in_clone}; ctl apply -p shop --preview pr-1"));
    assert_eq!(new.ok("ctl exec shop-pr-1/web -- sh -c 'echo $KEY $MODE $(cat /word)'"), "other preview third");
}
