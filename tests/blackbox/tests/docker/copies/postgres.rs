//! PostgreSQL under pgbench, on disk: every standby copy has equal sums, a drain moves it, and it outlives its host.
//! SQLite in WAL mode and a file that is written through `mmap` share its volume.

use std::time::{Duration, Instant};

use tests_blackbox::docker::cluster::Cluster;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::private_engine::{ON_DISK, Options};
use tests_blackbox::docker::quorum::{eventually, start_servers};
use tests_blackbox::docker::{amount, figures};

use super::setup::{next_copy, number, place, primary_of, seize_standby_into};

const IMAGE: &str = "wherry-test/postgres:15";
/// Each transaction adds one amount to all four tables.
const SUMS: &str = "select concat_ws(' ', 'sums', (select count(*) from pgbench_history), (select sum(abalance) from pgbench_accounts), \
    (select sum(bbalance) from pgbench_branches), (select sum(tbalance) from pgbench_tellers), \
    (select coalesce(sum(delta), 0) from pgbench_history), 'end')";
/// Writes each number to SQLite, and then to both ends of a mapped file, which it never syncs.
const COUNT: &str = "
import itertools, mmap, sqlite3, time
db = sqlite3.connect('sqlite')
db.executescript('pragma journal_mode=wal; pragma synchronous=off; pragma wal_autocheckpoint=50; create table t(n)')
file = open('mapped', 'w+b'); file.truncate(1 << 20); words = memoryview(mmap.mmap(file.fileno(), 0)).cast('Q')
for n in itertools.count(1):
    db.execute('insert into t values(?)', [n]); db.commit()
    words[0] = n; time.sleep(0.01); words[-1] = n
    if n == 1: open('/tmp/counting', 'w')
";
const CHECK_COUNT: &str = "
import sqlite3
db, words = sqlite3.connect('sqlite'), memoryview(open('mapped', 'rb').read()).cast('Q')
assert db.execute('pragma integrity_check').fetchone() == ('ok',)
rows, n = db.execute('select count(*), max(n) from t').fetchone()
assert rows == n >= words[0] >= words[-1] >= n - 1, (rows, n, words[0], words[-1])
";

/// The limits are wide, because the short form shares the machine. The figures show what was needed.
fn manifest(volume: &str) -> String {
    format!(
        "name: p
services:
  db:
    image: {IMAGE}
    command: postgres -c max_wal_size=96MB -c checkpoint_timeout=30s
    environment: {{POSTGRES_PASSWORD: p, PGUSER: postgres}}
    volumes: ['data:/var/lib/postgresql/data']
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 2s, retries: 1, start_period: 2m}}
    stop_grace_period: 1m
    x-wherry: {{on_lost: fence}}
volumes:
  data: {volume}
"
    )
}

/// Returns the notices. ctl sees no Docker, so that it does not upload the image which all hosts have.
fn apply(host: &Host, volume: &str) -> String {
    host.write("compose.yaml", &manifest(volume));
    host.ok("DOCKER_HOST=unix://$PWD/none ctl apply 2>&1")
}

/// Docker begins no command in a container while a copy pauses it.
fn exec(host: &Host, script: &str) -> Result<String, String> {
    let mut result = Ok(String::new());
    eventually("the container is not paused", || {
        let said = host.sh(&format!("docker exec p-db-1 sh -c '{}'", script.replace('\'', r"'\''")));
        result = if said.exit == 0 { Ok(said.out.trim().to_owned()) } else { Err(said.out + &said.err) };
        !result.as_ref().is_err_and(|error| error.contains("cannot exec in a paused container"))
    });
    result
}

fn sql(host: &Host, query: &str) -> Result<String, String> {
    exec(host, &format!("psql -Atc \"{query}\""))
}

/// The number of transactions in an answer to `SUMS`.
#[track_caller]
fn transactions(answer: &str) -> u64 {
    let words = Vec::from_iter(answer.split("sums ").nth(1).unwrap_or_else(|| panic!("{answer}")).split(' ').take(5));
    assert!(words.len() == 5 && words[2..].iter().all(|sum| *sum == words[1]), "the sums differ: {answer}");
    number(words[0])
}

/// Recovers the host's standby copy with a PostgreSQL of its own.
fn transactions_in_standby(host: &Host) -> u64 {
    // In memory: to write it out again would stall the disk that all three servers share.
    let scratch = tempfile::tempdir_in("/dev/shm").expect("a directory");
    let data = seize_standby_into(host, &scratch.path().join("seized")) + "/p_data";
    host.ok(&format!("cd {data}; test -s sqlite-wal; python3 -c \"{CHECK_COUNT}\""));
    transactions(&host.ok(&format!(
        "rm {data}/postmaster.pid; docker run --rm -i --network none -u postgres --entrypoint postgres \
        -v {data}:/var/lib/postgresql/data {IMAGE} --single -F postgres <<<\"{SUMS}\""
    )))
}

/// With checkpoints all the time, so that the tables' files change during every copy.
fn start_load(host: &Host) {
    // The shell outlives pgbench, also in a shutdown: PostgreSQL as process 1 takes an orphan's failure for a crash.
    let script = "pgbench -n -c 2 -R 50 -T 9000 >/tmp/load 2>&1 & while psql -qc checkpoint; do sleep 2; done; wait";
    eventually("the load runs", || {
        host.sh(&format!("docker exec -d p-db-1 sh -c 'mkdir /tmp/begun || exit; {script}'"));
        exec(host, "test -e /tmp/load").is_ok()
    });
}

#[test]
fn every_copy_is_consistent_and_takes_over() {
    let on_disk = [0, 1, 2].map(|at| Options { data_mb: ON_DISK, ..Engines::Mixed.kind(at).into() });
    let mut cluster = Cluster::wired_with(&on_disk);
    cluster.hosts.iter_mut().for_each(|host| host.use_real_timeouts());
    cluster.hosts.iter().for_each(|host| host.engine.load_image(IMAGE));
    // The servers' logs are on the same disk, and a leader that waits behind three images is replaced.
    cluster.hosts[0].ok("sync -f .");
    let cluster = start_servers(cluster);
    let (first, scale) = (&cluster.hosts[0], amount("WHERRY_PGBENCH_SCALE", 1));
    assert!(apply(first, "{}").contains("holds a database and has no backup or standby copy"));
    let primary = primary_of(&cluster);
    let (host, containers) = (&cluster.hosts[primary], cluster.hosts[primary].running_containers());
    host.ok(&format!("docker exec p-db-1 pgbench -qis {scale}"));
    host.ok(&format!("docker exec -d -u postgres -w /var/lib/postgresql/data p-db-1 python3 -c \"{COUNT}\""));
    eventually("the counter runs", || exec(host, "test -e /tmp/counting").is_ok());
    start_load(host);
    let settings = format!("{{x-wherry: {{max_pause: 5s, standby: {{every: {}s, max_age: 2m}}}}}}", 3 + scale / 15);
    assert!(apply(first, &settings).contains("`db` is stopped"));

    let (mut pauses, mut last, mut bytes) = (Vec::new(), 0, 0);
    while (pauses.len() as u64) < amount("WHERRY_COPIES", 2) {
        let copy = next_copy(first, "standby");
        let found = transactions_in_standby(&cluster.hosts[place(&copy)]);
        assert!(found >= last, "a copy went back from {last} to {found} transactions");
        pauses.extend((found > last).then(|| Duration::from_millis(copy["pause_ms"].as_u64().expect("a number"))));
        (last, bytes) = (found, copy["bytes"].as_u64().expect("a number"));
        println!("copy {}: {found} transactions, paused for {} ms", pauses.len(), copy["pause_ms"]);
        let load = host.ok("docker top p-db-1 | grep -v while | grep -c pgbench")
            + &exec(host, "cat /tmp/load").expect("a log");
        assert!(load.starts_with('1') && !load.contains("error"), "a request has failed: {load}");
    }
    host.ok("docker top p-db-1 | grep -c python3");
    assert_eq!(host.running_containers(), containers);
    assert!(!first.ok("ctl events").contains("unhealthy"));
    let (median, longest) = (figures::median(&pauses), pauses.iter().max().expect("a copy"));
    figures::note(&format!(
        "standby of {} MiB: {} copies, pause {median:.0?}, at most {longest:.0?}",
        bytes >> 20,
        pauses.len()
    ));

    let before = transactions(&sql(host, SUMS).expect("it answers"));
    first.ok(&format!("ctl node drain h{primary} --move-volumes; ctl node activate h{primary}"));
    let primary = primary_of(&cluster);
    let host = &cluster.hosts[primary];
    assert!(transactions(&sql(host, SUMS).expect("it answers")) >= before);
    let log = host.ok("docker logs p-db-1 2>&1");
    assert!(!log.contains("not properly shut down"), "{log}\n{}", first.ok("ctl events"));
    let gap = "select extract(epoch from pg_postmaster_start_time() - max(mtime)) from pgbench_history";
    figures::note(&format!("drain: started {} s after its last transaction", sql(host, gap).expect("it answers")));

    start_load(host);
    next_copy(first, "standby");
    let before = transactions(&sql(host, SUMS).expect("it answers"));
    next_copy(first, "standby");
    let standby = &cluster.hosts[place(&next_copy(first, "standby"))];
    cluster.disconnect(primary);
    let (lost, lost_ms) = (Instant::now(), proto::peer::now_ms());
    host.engine.destroy();
    eventually("it serves on its standby copy", || sql(standby, "select 1").is_ok());
    let took = lost.elapsed();
    assert!(transactions(&sql(standby, SUMS).expect("it answers")) >= before);
    let gone = sql(
        standby,
        &format!("select round({lost_ms} / 1e3 - extract(epoch from max(mtime)), 1) from pgbench_history"),
    );
    figures::note(&format!("failover: serves after {took:.1?}, without the last {} s", gone.expect("it answers")));
}
