//! What gets in the way of a pair is reported or refused, and never leaves commits waiting.

use std::net::SocketAddr;
use std::time::Duration;

use rustix::process::Signal;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::postgres::{Session, query};
use tests_blackbox::docker::quorum::{eventually, start_again};

use super::setup::{
    Evidence, SYNC, apply, follower_on, manifest, port_of, start_on_first, two_hosts, until_in_sync, until_volume,
};

fn a_setting_that_overrides_the_followers_is_reported(cluster: &Cluster) {
    let change = |how: &str| {
        for sql in [&format!("alter system {how}"), "select pg_reload_conf()"] {
            query(&cluster.switch, port_of(0), sql).expect("the setting is changed");
        }
    };
    for (name, value) in [("primary_conninfo", "host=elsewhere"), ("recovery_min_apply_delay", "1h")] {
        change(&format!("set {name} = '{value}'"));
        until_volume(&cluster.hosts[0], "the setting is reported", |volume| {
            volume["standby"]["in_sync"] == false && volume["standby"]["problem"].to_string().contains(name)
        });
        change(&format!("reset {name}"));
    }
    until_in_sync(cluster);
}

fn an_upgrade_is_not_undone(cluster: &Cluster) {
    for host in &cluster.hosts {
        host.ok("mkdir -p w/lib/wherry/previous; touch w/lib/wherry/previous/wherry");
        host.refuses("wherry cluster upgrade --undo --dir w", "uses `standby.sync`");
    }
}

/// The agent has lost its session, and gets no other.
fn commits_are_released_while_no_connection_is_left(cluster: &Cluster) {
    let first = &cluster.hosts[0];
    let database = SocketAddr::from((first.task("p-db-1").address, 5432));
    let open = || first.net.enter(|| Session::open(database, Duration::from_secs(60)));
    let mut client = open().expect("the database answers");
    first.end("agent", Signal::KILL);
    let end = "select pg_terminate_backend(pid) from pg_stat_activity where application_name = 'wherry'";
    eventually("the agent's session has ended", || client.query(end).expect("it answers").is_empty());
    let mut others = Vec::new();
    eventually("no connection is left", || {
        others.extend(std::iter::from_fn(|| open().ok()));
        open().is_err_and(|error| error.to_string().contains("too many clients"))
    });
    cluster.disconnect(1);
    start_again(cluster, 0);
    client.query("create table released ()").expect("the commit is acknowledged");
    assert!(open().is_err(), "the agent could have asked the database");
    drop(others);
    cluster.reconnect(1);
    until_in_sync(cluster);
}

/// `dispose` is a command that takes the directory which the container has mounted.
fn replace_settings_by_a_copy(cluster: &Cluster, at: usize, container: &str, dispose: &str) {
    let host = &cluster.hosts[at];
    let mounts = "{{range .Mounts}}{{if eq .Destination \"/run/wherry-postgres\"}}{{.Source}}{{end}}{{end}}";
    let dir = host.ok(&format!("docker inspect -f '{mounts}' {container}"));
    let started = || host.sh(&format!("docker inspect -f '{{{{.State.StartedAt}}}}' {container}")).out;
    let before = started();
    host.end("agent", Signal::KILL);
    host.ok(&format!("cp -a {dir} {dir}.copy && {dispose} {dir} && mv {dir}.copy {dir}"));
    start_again(cluster, at);
    eventually("it is restarted", || ![before.trim(), ""].contains(&started().trim()));
    until_in_sync(cluster);
}

fn settings_that_were_replaced_by_a_copy_are_mounted_again(cluster: &Cluster) {
    replace_settings_by_a_copy(cluster, 1, &follower_on(&cluster.hosts[1]), "rm -r");
    query(&cluster.switch, port_of(0), "select pg_terminate_backend(pid) from pg_stat_replication").expect("it ends");
    query(&cluster.switch, port_of(0), "create table reconnected ()").expect("the commit is acknowledged");
    until_in_sync(cluster);
    eventually("the cause is named", || cluster.hosts[0].ok("ctl events").contains("its settings were replaced"));
    replace_settings_by_a_copy(cluster, 0, "p-db-1", "mv -t .");
    eventually("it answers", || query(&cluster.switch, port_of(0), "select 1").is_ok());
    cluster.disconnect(1);
    query(&cluster.switch, port_of(0), "create table mounted ()").expect("the commit is released");
}

#[test]
fn obstacles_are_reported_and_leave_no_commit_waiting() {
    let cluster = two_hosts(15);
    let _evidence = Evidence::of(&cluster);
    start_on_first(&cluster, 15);
    until_in_sync(&cluster);
    an_upgrade_is_not_undone(&cluster);
    commits_are_released_while_no_connection_is_left(&cluster);
    a_setting_that_overrides_the_followers_is_reported(&cluster);
    settings_that_were_replaced_by_a_copy_are_mounted_again(&cluster);
}

#[test]
fn commits_are_released_although_the_agents_commands_have_no_name_and_may_not_signal() {
    let cluster = two_hosts(15);
    let _evidence = Evidence::of(&cluster);
    start_on_first(&cluster, 15);
    let manifest = manifest(15, SYNC).replace("pull_policy", "cap_drop: [KILL]\n    pull_policy");
    let manifest = manifest.replace(", PGUSER: postgres", "").replace("pg_isready", "pg_isready -U postgres");
    apply(&cluster.hosts[0], &manifest);
    // As under `user: '1234'`.
    cluster.hosts[0].ok("docker exec p-db-1 sed -i /^root:/d /etc/passwd");
    until_in_sync(&cluster);
    commits_are_released_while_no_connection_is_left(&cluster);
}
