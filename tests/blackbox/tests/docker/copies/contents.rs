//! After a restore, a rollback or a wiped disk, the service has the data that its owner expects, and a copy of that data.

use rustix::process::Signal;
use serde_json::Value;
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{eventually, leader, start_again, three_servers, until_whole};

use super::backups::{add_target, start_s3};
use super::setup::{NEVER, idle_db, place, primary_of};
use crate::data::setup::{delete_volume, in_volume, until_says};

/// `db` runs this script on one of two volumes, which has the copies.
fn database(volume: &str, script: &str) -> String {
    let more = format!(
        "    user: '0'\n    restart: always\n    volumes: ['{volume}:/data']\n    x-wherry: {{on_lost: fence, lost_after: 15s}}\n    \
         deploy: {{update_config: {{monitor: 2s}}}}\n"
    );
    let other = if volume == "pg16" { "pg17" } else { "pg16" };
    let copies = format!("max_pause: 5s, standby: {{every: 1h}}, backup: {{schedule: '{NEVER}', to: far}}");
    project("p", &[service("db", &format!("{script}; trap exit TERM; sleep 1d & wait"), &more)])
        + &format!("volumes: {{{other}: {{}}, {volume}: {{x-wherry: {{{copies}}}}}}}\n")
}

fn volume(host: &Host, name: &str) -> Value {
    let mut all = host.get("volumes").into_iter();
    all.find(|volume| volume["docker_name"] == format!("p_{name}") && volume["state"] != "abandoned")
        .unwrap_or_default()
}

/// Waits for a standby copy of `pg16` that is listed as good, and has this row. Returns its host.
#[track_caller]
fn until_standby_has(cluster: &Cluster, asked: &Host, row: &str) -> usize {
    let mut copy = Value::Null;
    eventually(&format!("a good standby copy has `{row}`"), || {
        copy = volume(asked, "pg16")["standby"].clone();
        let is_good = copy["taken_at"].is_string() && copy["problem"] == "" && copy["outdated"] == false;
        is_good
            && cluster.hosts[place(&copy)].sh("cat data/wherry-copies/*/standby-*/copy/root/data/p_pg16/row").out == row
    });
    place(&copy)
}

fn restore_archive(host: &Host, row: &str) {
    host.ok(&format!(
        "mkdir -p rows; echo {row} >rows/row; tar -C rows -cf rows.tar .; ctl volume restore p/pg16 rows.tar --yes"
    ));
}

fn roll_back_to_the_old_volume(cluster: &Cluster, host: &Host) {
    host.submit("apply", &database("pg17", "exit 3")).expect(5);
    until_standby_has(cluster, host, "first");
    assert_eq!(host.ok("ctl backup run p"), "saved p/pg16 to far");

    host.apply(&database("pg17", "echo later >/data/row"));
    let said = host.sh("ctl rollout undo p/db").expect(0).err.replace(['\n', ' '], "");
    assert!(said.contains("getsotherdata:volume`p_pg16`insteadofvolume`p_pg17`"), "{said}");
    until_standby_has(cluster, host, "first");
    assert!(volume(host, "pg16")["backup"].is_object() && volume(host, "pg17")["backup"].is_null());
}

fn lose_the_leader_in_a_move(cluster: &Cluster, to: usize) {
    let leader = leader(cluster);
    let host = &cluster.hosts[(leader + 1) % 3];
    host.ok(&format!(
        "{{ ctl volume move p/pg16 --to h{to} --yes && echo exit 0 || echo exit $?; }} >said 2>&1 &
        until grep -qs 'stopping the tasks' said; do sleep 0.01; done; kill -KILL {}",
        cluster.hosts[leader].process("orchestrator").as_raw_nonzero()
    ));
    until_says(host, "cat said", "exit 0");
    assert!(host.ok("cat said").contains("checking whether it has finished"));
    assert_eq!(primary_of(cluster), to);
    start_again(cluster, leader);
    until_whole(cluster);
}

#[test]
fn copies_follow_the_content() {
    let mut cluster = three_servers(Engines::Mixed);
    let safe = tempfile::tempdir().expect("a temporary directory");
    let _s3 = start_s3(&cluster, safe.path());
    let first = &cluster.hosts[0];
    first.ok(&format!("{} --new-password-file password", add_target(safe.path())));
    // Without a channel, no alert begins to fire.
    first.ok(&format!("ctl alert add pager http://{SWITCH}:8080/pager"));
    first.apply(&database("pg16", "true"));
    eventually("there is a standby copy", || volume(first, "pg16")["standby"]["taken_at"].is_string());

    // The interval is an hour, and the schedule never comes.
    first.ok("ctl backup run p");
    first.ok("head -c 20000 /dev/urandom >part; tar -cf whole.tar part; head -c 10240 whole.tar >cut.tar");
    first.refuses("ctl volume restore p/pg16 cut.tar --yes", "the volume is unchanged");
    assert_eq!(volume(first, "pg16")["backup"]["outdated"], false, "a refused archive replaces nothing");
    restore_archive(first, "first");
    until_standby_has(&cluster, first, "first");
    until_says(first, "ctl backup list p -o name | wc -l", "2");
    roll_back_to_the_old_volume(&cluster, first);

    let standby = until_standby_has(&cluster, first, "first");
    cluster.hosts[standby].engine.stop();
    cluster.hosts[standby].ok("rm -rf data/wherry-copies data/volumes");
    cluster.hosts[standby].engine.begin();
    let first = &cluster.hosts[0];
    until_says(first, "ctl events", "standby-missing");
    lose_the_leader_in_a_move(&cluster, until_standby_has(&cluster, first, "first"));

    // With the third host drained and the standby's disk full, the old copy cannot be renewed.
    let (standby, primary) = (until_standby_has(&cluster, first, "first"), primary_of(&cluster));
    let (host, other, third) = (&cluster.hosts[primary], &cluster.hosts[standby], 3 - primary - standby);
    first.ok(&format!("ctl node drain h{third}"));
    let filler = other.engine.fill();
    restore_archive(host, "real");
    eventually("the previous data has a holder", || {
        host.ok("docker ps -a --format '{{.Names}}'").contains("p_pg16.previous-")
    });
    // Docker 20.10 has no --all, and prunes named volumes without it.
    host.ok("docker volume prune --all --force || docker volume prune --force");
    host.ok("grep -x first data/volumes/p_pg16.previous-*/_data/row");
    eventually("the real data is backed up", || volume(other, "pg16")["backup"]["outdated"] == false);
    host.end("agent", Signal::KILL);
    host.engine.destroy();
    std::fs::remove_file(filler).expect("it is there");
    until_says(other, "ctl why p/db | tr -s ' \n' ' '", "from before the volume's data was replaced");
    assert!(other.ok("ctl volume list").contains("(outdated)"));
    // By the time of this alert, the fence has long expired.
    until_says(
        other,
        "ctl get alerts -o json | jq -r '.items[] | select(.state == \"firing\") | .summary'",
        "is waiting for its standby copy",
    );
    assert!(!other.ok("ctl events").contains("volume-promoted"));
    other.ok("ctl backup restore p/pg16 --yes");
    assert_eq!(other.ok("ctl exec p/db cat /data/row"), "real");
}

#[test]
fn a_promotion_keeps_a_volume_that_was_restored_by_hand() {
    let cluster = Cluster::of(2, Engines::Mixed);
    let first = &cluster.hosts[0];
    let manifest = |settings: &str| project("p", &[idle_db("'a:/a'", "")]) + &format!("volumes: {{a: {settings}}}\n");
    let until_copied =
        || eventually("there is a standby copy", || volume(first, "a")["standby"]["taken_at"].is_string());
    first.apply(&manifest("{}"));
    first.ok("ctl exec p/db -- sh -c 'echo row-one >/a/row'");
    first.apply(&manifest("{x-wherry: {max_pause: 5s, standby: {every: 1h}}}"));
    until_copied();

    let primary = primary_of(&cluster);
    let host = &cluster.hosts[primary];
    first.ok("ctl stop p/db");
    delete_volume(host, "p_a", "");
    in_volume(host, "p_a", "echo restored >row");
    first.ok("ctl start p/db --no-wait");
    until_says(first, "ctl why p/db | tr -s ' \n' ' '", "recreated outside Wherry; switch to the standby copy");
    until_says(first, "ctl events | grep volume-missing", "`p_a`");
    first.refuses("ctl volume use p/a --yes", "has a standby copy");
    first.ok("ctl volume promote p/a --yes");
    until_says(first, "ctl exec p/db cat /a/row", "row-one");

    // The new standby copy is made on the host of the restored volume.
    until_copied();
    assert_eq!(host.ok("cat data/volumes/p_a/_data/row"), "restored");
    first.apply(&manifest("{}"));
    let node = Cluster::node_name(primary);
    first.ok(&format!("ctl stop p/db; ctl volume use p/a --node {node} --yes; ctl start p/db"));
    assert_eq!(first.ok("ctl exec p/db cat /a/row"), "restored");
}
