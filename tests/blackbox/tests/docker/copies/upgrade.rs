//! Standby copies and snapshots of an earlier version stay usable, and an upgrade leaves no volume without its standby.
//!
//! The earlier build is a copy of today's; `make upgrade-check` names that of 0.3.0 in `WHERRY_COPIES_PROGRAM`.

use std::path::PathBuf;

use rustix::process::Signal;
use serde_json::Value;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::project;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{eventually, start_again, start_servers, until_whole};

use super::backups::{add_target, start_s3};
use super::setup::{NEVER, backed_up, idle_db, next_copy, place, primary_of, status};
use crate::data::setup::until_says;

fn manifest(every: &str) -> String {
    let copies = format!("max_pause: 5s, standby: {{every: {every}}}, backup: {{schedule: '{NEVER}', to: far}}");
    project("p", &[idle_db("'a:/a'", "")]) + &format!("volumes: {{a: {{x-wherry: {{{copies}}}}}}}\n")
}

/// Writes a row, and returns the standby copy that has it. No further copy follows for an hour.
fn copy_row(host: &Host, row: &str) -> Value {
    host.ok(&format!("echo {row} >data/volumes/p_a/_data/row"));
    host.apply(&manifest("5s"));
    // The first may have begun before the write.
    next_copy(host, "standby");
    next_copy(host, "standby");
    host.apply(&manifest("1h"));
    status(host, "standby")
}

#[test]
fn an_upgrade_keeps_the_standby_copy_and_the_snapshots() {
    let mut cluster = Cluster::wired(3, Engines::Mixed);
    let safe = tempfile::tempdir().expect("a temporary directory");
    let today = cluster.hosts[0].program.clone();
    let earlier = std::env::var_os("WHERRY_COPIES_PROGRAM").map_or_else(|| today.clone(), PathBuf::from);
    cluster.switch.sh(&format!("cd {} && cp {} wherry && ln -s wherry ctl", safe.path().display(), earlier.display()));
    for host in &mut cluster.hosts {
        host.program = safe.path().join("wherry");
    }
    let mut cluster = start_servers(cluster);
    let _s3 = start_s3(&cluster, safe.path());
    cluster.hosts[0].ok(&format!("{} --new-password-file password", add_target(safe.path())));
    cluster.hosts[0].apply(&manifest("1h"));
    let primary = primary_of(&cluster);
    let standby = place(&copy_row(&cluster.hosts[primary], "saved"));
    cluster.hosts[primary].ok("ctl backup run p");
    let before = cluster.hosts[primary].running_containers();

    for at in [primary, standby, 3 - primary - standby] {
        cluster.hosts[at].program.clone_from(&today);
        start_again(&cluster, at);
        until_whole(&cluster);
        // Today's agent sends to an earlier one, which thus writes the copy that is promoted below.
        if at == primary {
            copy_row(&cluster.hosts[primary], "copied");
        }
        let copy = status(&cluster.hosts[at], "standby");
        assert!(place(&copy) == standby && copy["outdated"] != true, "{copy}");
    }
    let (host, other) = (&cluster.hosts[primary], &cluster.hosts[standby]);
    // That is refused until State has today's version.
    eventually("the earlier snapshot passes a restore test", || other.sh("ctl backup test p").exit == 0);
    assert_eq!(host.running_containers(), before, "same containers, same start times");

    host.end("agent", Signal::KILL);
    host.engine.destroy();
    until_says(other, "ctl why p/db", "`ctl volume promote p/");
    assert!(!other.ok("ctl volume list").contains("(outdated)"));
    other.ok("ctl volume promote p/a --yes");
    assert_eq!(other.ok("cat data/volumes/p_a/_data/row"), "copied");
    assert!(!other.ok("ctl backup restore p --yes 2>&1").contains("another cluster"));
    assert_eq!(other.ok("cat data/volumes/p_a/_data/row"), "saved");
}

#[test]
fn a_new_cluster_restores_a_snapshot_of_the_last_release() {
    let mut host = Host::bare(Engines::Mixed.kind(1));
    host.allow = "host-paths";
    host.init();
    host.ok(&format!(
        "tar -xzf {}/fixtures/snapshots-91f1dd58.tar.gz
        ctl backup target add far $PWD/repository --password-file password; ctl backup restore p --yes",
        tests_blackbox::TESTS_DIR
    ));
    host.apply(&backed_up("p", NEVER, ""));
    assert_eq!(host.ok("ctl exec p/db cat /a/row"), "saved");
}
