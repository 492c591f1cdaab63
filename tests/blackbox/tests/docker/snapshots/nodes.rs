//! A node that goes back to a snapshot overwrites no newer copy, removes nothing by its old list, and is named.

use serde_json::Value;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::snapshot::Scope;

use crate::data::setup::until_says;

const IDLE: &str = "trap exit TERM; sleep 1d & wait";
const ROW: &str = "data/volumes/p_a/_data/row";
const SAVE_VOLUME: &str = "cp -a data/volumes/p_a saved";
const COPIED_ROW: &str = "data/wherry-copies/*/standby-*/copy/root/data/p_a/row";

/// `db` runs on the host `at`, and may then run anywhere. The other host has its standby copy, with the row `old`.
fn with_database(at: usize) -> Cluster {
    let cluster = Cluster::of(2, Engines::Mixed);
    let (first, other) = (&cluster.hosts[0], Cluster::node_name(1 - at));
    first.ok(&format!("ctl node drain {other}"));
    let db = service("db", IDLE, "    user: '0'\n    restart: always\n    volumes: ['a:/a']\n");
    first.apply(&(project("p", &[db]) + "volumes: {a: {x-wherry: {max_pause: 5s, standby: {every: 5s}}}}\n"));
    first.ok(&format!("ctl node activate {other}"));
    write_row(&cluster, at, "old");
    cluster
}

/// Returns when the standby copy has the row, and the servers know of that copy.
fn write_row(cluster: &Cluster, at: usize, row: &str) {
    let taken = || volume(&cluster.hosts[0])["standby"]["taken_at"].clone();
    let before = taken();
    cluster.hosts[at].ok(&format!("echo {row} >{ROW}"));
    until_says(&cluster.hosts[1 - at], &format!("cat {COPIED_ROW}"), row);
    eventually("the copy is recorded", || taken() != before);
}

/// Reverts only the volume's directory, while Wherry's programs keep running.
fn put_volume_back(host: &mut Host) {
    let saved = host.engine.beside().join("saved");
    host.engine.while_off(|data| {
        std::fs::remove_dir_all(data.join("volumes/p_a")).expect("nothing writes there");
        let copied = std::process::Command::new("cp").arg("-a").args([saved, data.join("volumes/p_a")]).status();
        assert!(copied.expect("cp starts").success());
    });
}

fn volume(host: &Host) -> Value {
    let mut all = host.get("volumes").into_iter();
    all.find(|volume| volume["docker_name"] == "p_a" && volume["state"] != "abandoned").unwrap_or_default()
}

/// Waits until the volume is named, and its container is stopped but kept. Returns what `ctl why` says.
fn until_waiting(cluster: &Cluster, at: usize) -> String {
    let first = &cluster.hosts[0];
    eventually("the volume is named", || volume(first)["state"] == "reverted");
    until_says(&cluster.hosts[at], "docker inspect -f '{{.State.Status}}' p-db-1", "exited");
    assert_eq!(cluster.hosts[at].ok(&format!("cat {ROW}")), "old");
    assert_eq!(cluster.hosts[1 - at].ok(&format!("cat {COPIED_ROW}")), "new");
    first.sh("ctl why p/db").out.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_newer_standby_copy_is_kept_and_can_be_promoted() {
    let mut cluster = with_database(1);
    let snapshot = cluster.hosts[1].snapshot(Scope::Volumes);
    write_row(&cluster, 1, "new");
    cluster.hosts[1].put_back(&snapshot);
    cluster.power_on(1).expect(0);

    let (why, first) = (until_waiting(&cluster, 1), &cluster.hosts[0]);
    assert!(why.contains("`ctl volume promote p/a`") && why.contains("`ctl volume use p/a --node pi-2`"), "{why}");
    until_says(first, "ctl get alerts -o json", "volume-reverted");
    until_says(first, "ctl events", "volume-reverted");
    until_says(first, "ctl doctor", "older data than it had before");
    until_says(first, "ctl why p", "ctl volume promote");
    until_says(first, "ctl doctor", "`ctl why project p`");
    until_says(first, "ctl why project p", "ctl volume promote");
    let said = first.ok("ctl volume promote p/a --yes 2>&1");
    assert!(!said.contains("crashing") && !first.ok("ctl why p/db").contains("crashing"), "{said}");
    assert_eq!(first.ok(&format!("cat {ROW}")), "new");
    assert_eq!(cluster.hosts[1].ok(&format!("cat {ROW}")), "old");
    write_row(&cluster, 0, "later");
    assert_eq!(volume(first)["state"], "in-use");
}

#[test]
fn the_older_data_can_be_kept_when_only_docker_went_back() {
    let mut cluster = with_database(1);
    cluster.hosts[1].ok(SAVE_VOLUME);
    write_row(&cluster, 1, "new");
    let container = cluster.hosts[1].ok("docker inspect -f '{{.Id}}' p-db-1");
    put_volume_back(&mut cluster.hosts[1]);

    until_waiting(&cluster, 1);
    let [first, second] = &cluster.hosts[..] else { unreachable!() };
    first.ok("ctl volume use p/a --node pi-2 --yes");
    until_says(second, "docker ps -q --no-trunc", &container);
    until_says(first, &format!("cat {COPIED_ROW}"), "old");
    assert_eq!(first.ok("cat data/volumes/p_a.previous-standby-*/_data/row"), "new");
    write_row(&cluster, 1, "later");
    assert_eq!(volume(first)["state"], "in-use");
}

#[test]
fn a_replaced_data_directory_holds_the_standby_copy_and_is_asked_about_once() {
    let mut cluster = with_database(1);
    cluster.hosts[1].ok(SAVE_VOLUME);
    write_row(&cluster, 1, "new");
    let saved = cluster.hosts[1].engine.beside().join("saved/_data");
    cluster.hosts[1].engine.while_off(|data| {
        std::fs::remove_dir_all(data.join("volumes/p_a/_data")).expect("nothing writes there");
        let copied = std::process::Command::new("cp").arg("-a").args([saved, data.join("volumes/p_a")]).status();
        assert!(copied.expect("cp starts").success());
    });

    let (why, first) = (until_waiting(&cluster, 1), &cluster.hosts[0]);
    assert!(why.contains("may have older data") && why.contains("`ctl volume use p/a --node pi-2`"), "{why}");
    first.ok("ctl volume use p/a --node pi-2 --yes");
    until_says(first, "cat data/volumes/p_a.previous-standby-*/_data/row", "new");
    write_row(&cluster, 1, "later");
    // Wherry's own replacement is no reason.
    first.ok("ctl volume backup p/a saved.tar --yes && ctl volume restore p/a saved.tar --yes");
    for row in ["after", "last"] {
        write_row(&cluster, 1, row);
    }
    assert_eq!(first.ok("ctl events -o json | grep -o '\"volume-reverted\"' | wc -l"), "1");
}

/// Restarts the programs of the second host, and waits until the leader has the mark that its agent then saves.
fn raise_node_mark(cluster: &Cluster) {
    let mark = || cluster.hosts[1].sh("cat w/agent/mark").out;
    let before = mark();
    cluster.hosts[1].power_off();
    cluster.power_on(1).expect(0);
    eventually("the mark has risen", || mark() != before);
    // Nothing shows the next heartbeat.
    std::thread::sleep(std::time::Duration::from_secs(3));
}

#[test]
fn files_that_are_put_back_with_the_agents_directory_hold_the_standby_copy() {
    let mut cluster = with_database(1);
    let snapshot = cluster.hosts[1].snapshot(Scope::Wherry);
    raise_node_mark(&cluster);
    write_row(&cluster, 1, "new");
    cluster.hosts[1].put_back(&snapshot);
    cluster.hosts[1].ok(&format!("echo old >{ROW}"));
    cluster.power_on(1).expect(0);

    let (why, first) = (until_waiting(&cluster, 1), &cluster.hosts[0]);
    assert!(why.contains("may have older data") && why.contains("`ctl volume promote p/a`"), "{why}");
    first.ok("ctl volume promote p/a --yes");
    assert_eq!(first.ok(&format!("cat {ROW}")), "new");
}

#[test]
fn a_node_without_tasks_is_named_by_a_later_leader_and_a_power_cut_is_not() {
    let mut cluster = Cluster::of(2, Engines::Mixed);
    let named = |cluster: &Cluster| cluster.hosts[0].ok("ctl events -o json").matches("\"node-reverted\"").count();
    raise_node_mark(&cluster);
    let snapshot = cluster.hosts[1].snapshot(Scope::Wherry);
    raise_node_mark(&cluster);
    assert_eq!(named(&cluster), 0);
    cluster.hosts[1].put_back(&snapshot);
    eventually("the node is away", || cluster.node_state(1) == "down");
    cluster.hosts[0].power_off();
    cluster.power_on(0).expect(0);
    cluster.power_on(1).expect(0);
    eventually("it is named", || named(&cluster) > 0);
    raise_node_mark(&cluster);
    assert_eq!(named(&cluster), 1);
}

#[test]
fn older_data_is_not_backed_up_until_it_is_chosen_and_then_pushes_no_snapshot_out() {
    let mut host = Host::bare(EngineKind::Classic);
    host.allow = "host-paths";
    host.init();
    host.ok("ctl backup target add far $PWD/repository --new-password-file password");
    let db = service("db", IDLE, "    user: '0'\n    restart: always\n    volumes: ['a:/a']\n");
    let backup = "backup: {schedule: '0 3 29 2 *', to: far, keep: {last: 1}}";
    host.apply(&(project("p", &[db]) + &format!("volumes: {{a: {{x-wherry: {{max_pause: 5s, {backup}}}}}}}\n")));
    host.ok(&format!("echo old >{ROW}; {SAVE_VOLUME}; echo new >{ROW}; ctl backup run p"));
    put_volume_back(&mut host);

    until_says(&host, "ctl backup run p", "has older data");
    assert_eq!(host.ok("ctl backup list p -o name | wc -l"), "1");
    until_says(&host, "ctl why p/db", "ctl backup restore");
    host.ok("ctl volume use p/a --yes; ctl backup run p");
    let series =
        "restic -r repository -p password snapshots --json | grep -o '\"hostname\":\"[^\"]*' | sort -u | wc -l";
    assert_eq!(host.ok(series), "2", "`keep` compares only the snapshots of one series");
}

/// The server is reverted too, so only the standby's node knows of the newer data.
#[test]
fn the_only_servers_host_does_not_overwrite_its_newer_standby_copy() {
    let mut cluster = with_database(0);
    let snapshot = cluster.hosts[0].snapshot(Scope::Volumes);
    write_row(&cluster, 0, "new");
    cluster.hosts[0].put_back(&snapshot);
    cluster.power_on(0).expect(0);
    let first = &cluster.hosts[0];
    eventually("the volume is named, after the adoption if the cluster has paused", || {
        first.sh("ctl cluster adopt --yes");
        volume(first)["state"] == "reverted"
    });
    until_waiting(&cluster, 0);
    promote_newer_copy(&cluster);
}

fn promote_newer_copy(cluster: &Cluster) {
    let said = cluster.hosts[0].ok("ctl volume promote p/a --yes 2>&1 | tr -s '\\n ' ' '");
    assert!(said.contains("is newer than volume p/a") && !said.contains("written since then"), "{said}");
    assert_eq!(cluster.hosts[1].ok(&format!("cat {ROW}")), "new");
}

/// The only server's host goes back to before `a` had a standby copy, a mark, and its companion `b`.
fn with_forgotten_copy(placement: &str) -> Cluster {
    let mut cluster = Cluster::of(2, Engines::Mixed);
    let db = |more| {
        service("db", IDLE, &format!("    user: '0'\n    restart: always\n{placement}    volumes: ['a:/a'{more}]\n"))
    };
    let first = &cluster.hosts[0];
    first.ok("ctl node drain pi-2");
    first.apply(&(project("p", &[db("")]) + "volumes: {a: {}}\n"));
    first.ok(&format!("ctl node activate pi-2; echo old >{ROW}"));
    let snapshot = first.snapshot(Scope::Engine);
    let copied = "{x-wherry: {max_pause: 5s, standby: {every: 5s}}}";
    first.apply(&(project("p", &[db(", 'b:/b'")]) + &format!("volumes: {{a: {copied}, b: {copied}}}\n")));
    first.ok("echo log >data/volumes/p_b/_data/row");
    until_says(&cluster.hosts[1], "cat data/wherry-copies/*/standby-*/copy/root/data/p_b/row", "log");
    write_row(&cluster, 0, "new");
    cluster.hosts[0].put_back(&snapshot);
    cluster.power_on(0).expect(0);
    cluster
}

#[test]
fn a_forgotten_standby_copy_names_its_volume_before_the_adoption_and_can_be_promoted() {
    let cluster = with_forgotten_copy("");
    let [first, second] = &cluster.hosts[..] else { unreachable!() };
    until_says(first, "ctl get alerts -o json", "still run on the older data");
    until_says(first, "ctl cluster adopt --dry-run", "p/a has older data");
    until_says(first, "docker inspect -f '{{.State.Status}}' p-db-1", "running");
    first.ok("ctl cluster adopt --yes");
    until_waiting(&cluster, 0);
    promote_newer_copy(&cluster);
    until_says(second, "cat data/volumes/p_b.previous-standby-*/_data/row", "log");
}

#[test]
fn a_forgotten_standby_copy_that_cannot_be_promoted_becomes_a_volume_that_can_be_restored() {
    let cluster = with_forgotten_copy("    deploy: {placement: {constraints: [node.hostname == pi]}}\n");
    let first = &cluster.hosts[0];
    until_says(first, "ctl get alerts -o json", "state-went-back");
    first.ok("ctl cluster adopt --yes");
    let why = until_waiting(&cluster, 0);
    assert!(why.contains("is newer, but the standby copy cannot be promoted"), "{why}");
    first.ok("ctl volume use p/a --node pi --yes");
    until_says(first, "ctl events -o json", "ctl volume backup p_a.previous-standby-");
    until_says(first, "ctl volume list", "p_a.previous-standby-");
    let kept = cluster.hosts[1].ok("docker volume ls -q -f name=p_a.previous-standby-");
    first
        .ok(&format!("ctl volume backup {kept} newer.tar --node pi-2 --yes && ctl volume restore p/a newer.tar --yes"));
    assert_eq!(first.ok(&format!("cat {ROW}")), "new");
}

#[test]
fn an_old_list_starts_no_old_version_and_its_node_is_named() {
    let mut cluster = Cluster::of(2, Engines::Mixed);
    let file = |version: u32| {
        let placed =
            "    user: '0'\n    restart: always\n    deploy: {placement: {constraints: [node.hostname == pi-2]}}\n";
        let db =
            service("db", &format!("echo {version} >>/a/row; {IDLE}"), &format!("{placed}    volumes: ['a:/a']\n"));
        project("p", &[db, service("web", IDLE, placed)]) + "volumes: {a: {}}\n"
    };
    cluster.hosts[0].apply(&file(1));
    let snapshot = cluster.hosts[1].snapshot(Scope::Wherry);
    cluster.hosts[0].apply(&file(2));
    let containers = cluster.hosts[1].ok("docker ps -aq --no-trunc -f name=p-db -f name=p-web | sort");
    cluster.hosts[1].put_back(&snapshot);
    cluster.hosts[1].ok("docker kill p-db-1 p-web-1");

    // No server answers, so the command does not end yet.
    cluster.disconnect(0);
    let (first, second) = (&cluster.hosts[0], &cluster.hosts[1]);
    std::thread::scope(|scope| {
        scope.spawn(|| cluster.power_on(1));
        until_says(second, "docker inspect -f '{{.State.Status}}' p-web-1", "running");
        assert_eq!(second.ok(&format!("cat {ROW}")), "1\n2");
        cluster.reconnect(0);
    });
    until_says(first, "ctl events", "node-reverted");
    until_says(second, &format!("paste -s -d, {ROW}"), "1,2,2");
    assert_eq!(second.ok("docker ps -aq --no-trunc -f name=p-db -f name=p-web | sort"), containers);
}
