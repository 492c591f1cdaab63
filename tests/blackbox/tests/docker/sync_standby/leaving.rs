//! What leaves a synchronous pair: its data commits by itself wherever it goes, and its password goes nowhere.

use std::time::SystemTime;

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::commits::{Commits, READ_ALL};
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::laptop::IDLE;
use tests_blackbox::docker::postgres::query;

use super::setup::{
    Evidence, SYNC, apply, assert_commits_alone, follower_on, manifest, port_of, two_hosts, until_in_sync,
    until_volume, write_through,
};
use crate::copies::setup::NEVER;
use crate::data::setup::until_says;

const LOGIN: &str = "http: {middlewares: {team: {basicAuth: {users: ['ada:$apr1$sample$pFzWs7dlFl5Xh9OkZ770E1']}}}}";

fn other_projects_cannot_reach_the_follower(cluster: &Cluster) {
    let (first, second) = (&cluster.hosts[0], &cluster.hosts[1]);
    first.apply(&project("other", &[service("all", IDLE, "    deploy: {mode: global}\n")]));
    let follower = (second.task(&follower_on(second)).address, 5432);
    let primary = (first.task("p-db-1").address, 5432);
    assert!(!second.task(&follower_on(second)).net.is_cut_from(primary), "nothing would be proved");
    for host in [first, second] {
        let neighbour = host.task(&host.ok("docker ps --format '{{.Names}}' -f name=other-all"));
        assert!(neighbour.net.is_cut_from(follower) && neighbour.net.is_cut_from(primary));
    }
    first.ok("ctl delete project other --yes");
}

fn the_password_shows_nowhere(cluster: &Cluster) {
    let second = &cluster.hosts[1];
    let password = second.ok(&format!(
        "inside() {{ docker exec {} \"$@\"; }}
        inside cat $(inside psql -Atc 'show primary_conninfo' | grep -oP \"passfile='?\\K[^' ]+\") | cut -d: -f5",
        follower_on(second)
    ));
    assert!(password.len() >= 32, "the follower's password was not found");
    for (at, host) in cluster.hosts.iter().enumerate() {
        let mut shown = "docker inspect $(docker ps -aq); for id in $(docker ps -aq); do docker logs $id; done
            for id in $(docker ps -q); do docker top $id; done; cat w/*.log"
            .to_owned();
        if at == 0 {
            shown +=
                "; ctl events; ctl logs p; for kind in tasks services volumes nodes; do ctl get $kind -o json; done";
        }
        assert!(!host.ok(&format!("{{ {shown}; }} 2>&1")).contains(&password), "h{at} shows the password");
        host.write("wanted", &password);
        let files = host.sh("grep -rlFf wanted w data/volumes data/wherry-copies").out;
        // An agent keeps it for reboots.
        assert!(files.lines().all(|file| file.starts_with("w/agent/")), "h{at} has the password in {files}");
    }
}

fn a_setting_that_defeats_it_is_reported(cluster: &Cluster) {
    let first = &cluster.hosts[0];
    let is_told = |volume: &serde_json::Value| volume["standby"]["problem"].to_string().contains("synchronous_commit");
    query(&cluster.switch, port_of(0), "alter role postgres set synchronous_commit = off").expect("it is set");
    until_volume(first, "the setting is reported", is_told);
    until_says(first, "ctl get alerts -o json", "standby-bypassed");
    query(&cluster.switch, port_of(0), "alter role postgres reset synchronous_commit").expect("it is reset");
    until_volume(first, "the report ends", |volume| !is_told(volume));
}

/// Waits for the container, and returns its host.
fn host_of<'a>(cluster: &'a Cluster, container: &str) -> &'a Host {
    let find = || cluster.hosts.iter().find(|host| !host.ok(&format!("docker ps -q -f name=^{container}$")).is_empty());
    tests_blackbox::docker::until(&format!("{container} runs"), find)
}

/// No writer runs.
fn backups_commit_by_themselves(cluster: &Cluster, commits: &Commits, settings: &str) {
    let (first, moment) = (&cluster.hosts[0], SystemTime::now());
    let plain = manifest(15, "").replace("name: p", "name: q").replace("    ports: ['5432:5432']\n", "");
    first.write("login.yaml", LOGIN);
    first.write("preview.yaml", &manifest(15, settings).replace("name: p", "name: shop"));
    first.write("plain.yaml", &plain);
    first.ok("ctl backup run p; ctl backup restore p/data --as q/data --yes
        ctl gateway middleware import login.yaml; ctl preview enable shop --domain apps.test --seed p --login team
        export DOCKER_HOST=unix://$PWD/none; ctl apply -f plain.yaml; ctl apply -f preview.yaml --preview pr-1");
    for container in ["q-db-1", "shop-pr-1-db-1"] {
        let host = host_of(cluster, container);
        assert_commits_alone(host, container);
        commits.assert_as_of(moment, &host.ok(&format!("docker exec {container} psql -Atc '{READ_ALL}'")));
    }
    first.ok("ctl preview remove pr-1 -p shop; ctl delete project q --yes");

    // The old follower has this table, and must not be taken for a copy of the restored data.
    query(&cluster.switch, port_of(0), "create table later ()").expect("it is created");
    first.ok("ctl backup restore p/data --yes");
    let pair = until_in_sync(cluster);
    let follower = &cluster.hosts[pair.follower];
    let tables = "psql -Atc \"select tablename from pg_tables where schemaname = 'public'\"";
    assert_eq!(follower.ok(&format!("docker exec {} {tables}", follower_on(follower))), "commits");
}

#[test]
fn data_that_leaves_the_pair_commits_by_itself_and_the_password_stays() {
    let cluster = two_hosts(15);
    let (_evidence, first) = (Evidence::of(&cluster), &cluster.hosts[0]);
    let settings = format!("{SYNC}, backup: {{schedule: '{NEVER}', to: far}}");
    first.write("compose.yaml", &manifest(15, &settings));
    first.ok("ctl backup target add far $PWD/repository --new-password-file password; docker-compose up -d --wait
        ctl apply --take-over");
    until_in_sync(&cluster);
    let commits = Commits::create(&cluster.switch, port_of(0));
    let writer = write_through(&cluster, &commits, 0);
    other_projects_cannot_reach_the_follower(&cluster);
    the_password_shows_nowhere(&cluster);
    a_setting_that_defeats_it_is_reported(&cluster);
    drop(writer);
    backups_commit_by_themselves(&cluster, &commits, &settings);

    let _writer = write_through(&cluster, &commits, 0);
    let has_no_follower = || cluster.hosts[1].ok("docker ps -q -f name=p-db-follower").is_empty();
    // Without any `x-wherry`, the old settings hold until the update is done, and so reach the new container.
    let without_any = manifest(15, "").replace("{x-wherry: {max_pause: 5s, }}", "{}");
    assert!(!without_any.contains("x-wherry"));
    for without_key in [manifest(15, ""), without_any] {
        apply(first, &without_key);
        assert_commits_alone(first, "p-db-1");
        tests_blackbox::docker::until_true("the follower is gone", has_no_follower);
        apply(first, &manifest(15, SYNC));
        until_in_sync(&cluster);
    }

    first.ok("ctl hand-back p --yes");
    assert_commits_alone(first, "p-db-1");
    tests_blackbox::docker::until_true("the follower is gone", has_no_follower);
    commits.assert_kept(&cluster.switch, port_of(0));
}
