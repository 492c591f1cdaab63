//! A database can be restored to a time across a failover and an outage of its backup target. If the outage lasts, the
//! log has a gap, but the disk does not fill.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde_json::Value;
use tests_blackbox::docker::amount;
use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::commits::{Commits, READ_ALL};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::postgres::{mount, query};
use tests_blackbox::docker::quorum::eventually;

use super::backups::{add_target, start_s3};
use super::setup::{NEVER, number};
use crate::data::setup::until_says;
use crate::sync_standby::setup::{
    Evidence, SYNC, apply, assert_commits_alone, manifest, port_of, three_servers, until_in_sync, with_image,
    write_through,
};

fn backup(more: &str) -> String {
    format!("backup: {{schedule: '{NEVER}', to: far, {more}}}")
}

/// Whole milliseconds, as `--at` takes them.
fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(proto::peer::now_ms())
}

/// Nothing commits between the returned moment and the command, which destroys the database before its own commit.
fn now_and_drop_shop(cluster: &Cluster, port: SocketAddr) -> SystemTime {
    query(&cluster.switch, port, "select pg_sleep(0.2)").expect("it answers");
    let moment = now();
    query(&cluster.switch, port, "drop database shop").expect("it answers");
    moment
}

fn text(host: &Host, moment: SystemTime) -> String {
    let seconds = moment.duration_since(UNIX_EPOCH).expect("a later time").as_secs_f64();
    host.ok(&format!("date -u -d @{seconds:.4} +%FT%T.%3NZ"))
}

/// The first and the last time of each span.
fn spans(host: &Host) -> Vec<[SystemTime; 2]> {
    let list: Value = serde_json::from_str(&host.sh("ctl backup list p -o json").out).unwrap_or_default();
    let time = |text: &Value| UNIX_EPOCH + Duration::from_millis(number(&host.ok(&format!("date -d {text} +%s%3N"))));
    list["spans"].as_array().into_iter().flatten().map(|span| [time(&span["from"]), time(&span["until"])]).collect()
}

/// Waits for the scheduled passes, because `ctl backup run` would also make a backup to start from.
#[track_caller]
fn until_restorable(host: &Host, moment: SystemTime) -> Vec<[SystemTime; 2]> {
    let mut found = Vec::new();
    eventually("the log is shipped", || {
        // Each look runs restic twice.
        std::thread::sleep(Duration::from_secs(3));
        found = spans(host);
        found.iter().any(|[_, until]| *until >= moment)
    });
    found
}

/// Restores beside the database, and returns the rows that a PostgreSQL without Wherry finds there.
#[track_caller]
fn rows_at(host: &Host, node: usize, major: u64, moment: SystemTime) -> String {
    host.ok(&format!("ctl backup restore p/data --at {} --as past --to h{node} --yes", text(host, moment)));
    host.ok(&format!("docker run -d --name past --network none -v p_past:{} postgres:{major}", mount(major)));
    assert_commits_alone(host, "past");
    // Both tests drop this database later.
    host.ok("docker exec past psql -U postgres -d shop -c 'create table usable ()'");
    let (rows, log) =
        (host.ok(&format!("docker exec past psql -U postgres -Atc '{READ_ALL}'")), host.ok("docker logs past 2>&1"));
    assert!(log.contains("database system was shut down at") && !log.contains("recovery"), "{log}");
    host.ok("docker rm -f past; docker volume rm p_past");
    rows
}

#[test]
fn the_log_continues_across_a_synchronous_failover() {
    let (cluster, safe) = (three_servers(18), tempfile::tempdir().expect("a temporary directory"));
    let (_s3, _evidence) = (start_s3(&cluster, safe.path()), Evidence::of(&cluster));
    let first = &cluster.hosts[0];
    first.ok(&format!("{} --new-password-file password", add_target(safe.path())));
    apply(first, &manifest(18, &format!("{SYNC}, {}", backup("wal: 1d"))));
    let pair = until_in_sync(&cluster);
    let (other, port) = (&cluster.hosts[pair.bystander()], port_of(pair.bystander()));
    let commits = Commits::create(&cluster.switch, port);
    query(&cluster.switch, port, "create database shop").expect("it answers");
    let created = now();
    let writer = write_through(&cluster, &commits, pair.bystander());
    until_restorable(other, now());
    // Only the follower will have these segments.
    for _ in 0..2 {
        commits.until_next();
        query(&cluster.switch, port, "select pg_switch_wal()").expect("it answers");
    }
    commits.until_next();
    assert_eq!(until_in_sync(&cluster), pair);
    let before = now();
    cluster.disconnect(pair.primary);
    cluster.hosts[pair.primary].engine.destroy();
    eventually("the follower has taken over", || commits.until_next().timeline == 2);
    let after = now();
    commits.until_next();
    drop(writer);
    let last = now_and_drop_shop(&cluster, port);

    let [[from, _]] = until_restorable(other, last)[..] else {
        panic!("{}", other.ok("ctl backup list p; ctl events"))
    };
    let backups = other.ok("ctl backup list p -o json");
    let items: &Value = &serde_json::from_str::<Value>(&backups).expect("JSON")["items"];
    assert!(from < before && items.as_array().is_some_and(|all| all.len() == 1), "it needed a new backup: {backups}");
    let from = from.max(created + Duration::from_millis(1));
    let whole_ms = last.duration_since(from).expect("it is later").as_millis() as u64;
    let random = |n: u64| from + Duration::from_millis(proto::digest::hash_u64(&(n, whole_ms)) % whole_ms);
    for moment in [before, after, last].into_iter().chain((0..amount("WHERRY_MOMENTS", 1)).map(random)) {
        commits.assert_as_of(moment, &rows_at(other, pair.bystander(), 18, moment));
    }
    assert!(!other.ok("ctl get alerts -o json").contains("wal-"));
}

#[test]
fn a_target_that_is_away_cannot_fill_the_disk() {
    let cluster = Cluster::wired(1, Engines::Mixed);
    cluster.hosts[0].engine.resize(1280);
    let cluster = with_image(cluster, 15);
    let (host, port, _evidence) = (&cluster.hosts[0], port_of(0), Evidence::of(&cluster));
    let sql = |text: &str| query(&cluster.switch, port, text).expect("it answers").concat();
    host.cluster(&["init", "--name", "h0"]).expect(0);
    host.ok("ctl backup target add far $PWD/repository --new-password-file password");
    let with = |more: &str| {
        manifest(15, &backup(more))
            .replace("    ports:", "    command: -c max_wal_size=32MB -c min_wal_size=32MB\n    ports:")
    };
    apply(host, &with("wal: 1d"));
    let commits = Commits::create(&cluster.switch, port);
    sql("create database shop");
    let writer = write_through(&cluster, &commits, 0);
    until_restorable(host, now());
    let write_segments = |count: u64| {
        for _ in 0..count {
            commits.until_next();
            sql("select pg_switch_wal(); checkpoint");
        }
        now()
    };
    let fail_a_pass = || {
        let said = host.sh("ctl backup run p 2>&1");
        assert!(said.exit != 0 && said.out.contains("was not shipped"), "{said:?}");
    };

    // Without the slot, these checkpoints would delete the log.
    host.ok("mv repository away");
    write_segments(3);
    drop(writer);
    let in_outage = now_and_drop_shop(&cluster, port);
    sql("create database shop");
    let _writer = write_through(&cluster, &commits, 0);
    fail_a_pass();
    host.ok("mv away repository");
    assert_eq!(until_restorable(host, in_outage).len(), 1);
    commits.assert_as_of(in_outage, &rows_at(host, 0, 15, in_outage));

    host.ok("mv repository away");
    let bound = number(&sql("select setting::int / 16 from pg_settings where name = 'max_slot_wal_keep_size'"));
    let in_gap = write_segments(bound);
    write_segments(bound / 2 + 8);
    fail_a_pass();
    let kept = number(&sql("select count(*) from pg_ls_waldir()"));
    assert!(kept <= bound + 4, "it keeps {kept} segments, and the bound is {bound}");
    host.ok("mv away repository");
    until_says(host, "ctl get alerts -o json", "wal-gap");
    let spans = until_restorable(host, now());
    assert!(spans.len() == 2 && spans.iter().all(|[from, until]| !(*from..=*until).contains(&in_gap)), "{spans:?}");
    let refused = host.sh(&format!("ctl backup restore p/data --at {} --yes", text(host, in_gap)));
    assert!(refused.exit != 0, "{refused:?}");
    let latest = spans.iter().map(|[_, until]| *until).max().expect("a span");
    commits.assert_as_of(latest, &rows_at(host, 0, 15, latest));
    commits.assert_kept(&cluster.switch, port);

    apply(host, &with(""));
    assert_commits_alone(host, "p-db-1");
    eventually("nothing is left", || {
        host.ok("docker ps -aq -f name=wherry-replay; ls -d data/wherry-copies/*/temporary.* 2>&- || true").is_empty()
    });
}
