//! Restore tests, lists, retention and seeds take only the snapshots that they are meant to, and say if one is empty.

use rustix::process::Signal;
use serde_json::Value;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::gateway::site::assert_has;

use super::setup::{NEVER, backed_up, idle_db, next_copy, status, with_local_target};

const OFTEN: &str = "*/2 * * * * *";
const LOGIN: &str = "http: {middlewares: {team: {basicAuth: {users: ['ada:$apr1$sample$pFzWs7dlFl5Xh9OkZ770E1']}}}}";

fn snapshots(host: &Host, ctl: &str, project: &str) -> Vec<Value> {
    let listed: Value = serde_json::from_str(&host.ok(&format!("{ctl} backup list {project} -o json"))).expect("JSON");
    listed["items"].as_array().cloned().unwrap_or_default()
}

fn write(host: &Host, project: &str, row: &str) {
    host.ok(&format!("echo {row} >data/volumes/{project}_a/_data/row"));
}

#[test]
fn a_project_gets_the_snapshots_of_its_predecessor_only_from_an_admin() {
    let host = &with_local_target(Engines::Mixed.kind(1), |_| {});
    let checked = backed_up("p", NEVER, &format!("test: {{schedule: '{NEVER}', check: grep -x first /a/row}}"));
    host.apply(&checked);
    write(host, "p", "first");
    host.ok("ctl backup run p; ctl token create program --name ci --role deployer:p >token");
    // Versions up to 0.4.0 wrote no id.
    host.ok("export RESTIC_REPOSITORY=repository RESTIC_PASSWORD_FILE=password
        restic tag --remove \"$(restic snapshots --json | grep -o 'project-id=[0-9-]*')\"");
    let deployer = "env -u WHERRY_SOCKET WHERRY_API=127.0.0.1 WHERRY_API_TOKEN=$(cat token) ctl";
    assert_eq!(snapshots(host, deployer, "p").len(), 1);

    host.ok("ctl delete project p --volumes --yes");
    assert!(snapshots(host, deployer, "p").is_empty());
    host.apply(&checked);
    assert!(snapshots(host, deployer, "p").is_empty());
    host.refuses(&format!("{deployer} backup test p"), "has no snapshot of p/a");
    assert!(status(host, "restore_test")["taken_at"].is_null());

    assert_has(&host.ok("ctl backup restore p --yes 2>&1"), &["(earlier project)", "is of an earlier project"]);
    assert_eq!(host.ok(&format!("{deployer} backup test p")), "the restore test passed for p/a from far");
    host.ok(&format!("{deployer} backup run p"));
    let own = snapshots(host, deployer, "p");
    assert!(own.len() == 1 && own[0]["of_earlier_project"] == false, "{own:?}");

    // A project that has started empty is not sent to its predecessor's data unawares.
    for script in ["ctl backup run q; ctl delete project q --volumes --yes", "ctl backup run q"] {
        host.apply(&backed_up("q", NEVER, ""));
        host.ok(script);
    }
    host.refuses("ctl backup restore q --yes", "is of an earlier project");

    // The third project takes the volume over. It can test that volume's snapshot, and its `keep` spares it.
    host.ok("ctl delete project p --yes");
    host.apply(&checked);
    host.ok("ctl backup test p");
    host.apply(&backed_up("p", OFTEN, "keep: {last: 1}"));
    next_copy(host, "backup");
    next_copy(host, "backup");
    host.apply(&checked);
    let earlier = snapshots(host, "ctl", "p").into_iter().filter(|one| one["of_earlier_project"] == true);
    assert_eq!(earlier.count(), 2);
}

#[test]
fn a_seed_is_never_data_that_waits_to_be_scrubbed() {
    let host = &with_local_target(Engines::Mixed.kind(2), |_| {});
    for (name, row) in [("shop", "real"), ("staging", "sample")] {
        host.apply(&backed_up(name, NEVER, ""));
        write(host, name, row);
    }
    host.write("login.yaml", LOGIN);
    host.write("shop.yaml", &backed_up("shop", NEVER, ""));
    host.ok("ctl backup run; ctl gateway middleware import login.yaml
        ctl preview enable shop --domain apps.test --seed staging --login team");

    // A backup follows the restore by itself. One of the whole cluster vouches for the data no more than that one.
    host.ok("ctl backup restore shop/a --as staging/a --yes");
    eventually("staging is backed up again", || snapshots(host, "ctl", "staging").len() == 2);
    host.ok("ctl backup run");
    write(host, "staging", "scrubbed");
    assert_eq!(host.ok("ctl apply -f shop.yaml --preview pr-1 >&2; ctl exec shop-pr-1/db cat /a/row"), "sample");
    assert_has(&host.ok("ctl events 2>&1"), &["newer snapshots are not used"]);

    host.ok("ctl backup run staging");
    assert_eq!(host.ok("ctl apply -f shop.yaml --preview pr-2 >&2; ctl exec shop-pr-2/db cat /a/row"), "scrubbed");
}

#[test]
fn a_restored_cluster_vouches_for_no_data_that_it_has_not_seen() {
    let host = &with_local_target(Engines::Mixed.kind(0), |_| {});
    host.apply(&backed_up("p", NEVER, ""));
    write(host, "p", "sample");
    host.ok("ctl backup run p; ctl server backup backup");
    host.end("orchestrator", Signal::KILL);
    host.ctl(&["server", "restore", "backup", "--dir", &host.path(""), "--yes", "--keep-flags"]).expect(0);
    eventually("the node is connected again", || host.sh("ctl backup list").exit == 0);
    host.ok("ctl backup run; ctl backup run p; ctl backup run");
    let marks = Vec::from_iter(snapshots(host, "ctl", "p").iter().map(|one| one["unconfirmed"] == true));
    assert_eq!(marks, [false, true, false, false]);

    host.ok("ctl stop p/db; ctl volume remove p/a --force --yes; ctl start p/db");
    host.refuses("ctl backup test p", "has no snapshot of p/a");
}

#[test]
fn a_backup_without_data_says_where_the_data_is() {
    let host = &with_local_target(Engines::Mixed.kind(0), |_| {});
    let script = "echo rows >/store/table; trap exit TERM; sleep 1d & wait";
    let db = service("db", script, "    user: '0'\n    volumes: ['/store', 'a:/store/data']\n");
    let manifest = backed_up("p", NEVER, &format!("test: {{schedule: '{NEVER}'}}"));
    host.apply(&manifest.replace(&project("p", &[idle_db("'a:/a'", "")]), &project("p", &[db])));
    let words = ["the snapshot of p/a is empty", "p/db.1:/store (not backed up)"];
    assert_has(&host.ok("ctl backup run p 2>&1 | tr -s ' \n' ' '"), &words);
    let tested = host.sh("ctl backup test p").expect(0);
    assert_eq!(tested.out.trim(), "the restore test found an empty snapshot of p/a from far");
    assert!(tested.err.contains("is empty"), "{}", tested.err);
    let lists = host.ok("ctl volume list -o wide; ctl backup list; ctl events");
    assert_has(&lists, &["on far (empty)", "p/a (empty)", "restore-test-empty"]);
    assert!(!lists.contains("passed") && !host.ok("ctl get alerts -o json").contains("restore-test"), "{lists}");
    assert_eq!(status(host, "restore_test")["empty"], true);

    write(host, "p", "row");
    assert!(!host.ok("ctl backup run p 2>&1; ctl backup test p 2>&1; ctl volume list -o wide").contains("empty"));
}
