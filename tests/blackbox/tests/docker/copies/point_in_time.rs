//! PostgreSQL on a single server is restored to any moment: in place, under another name, on a new cluster and by hand.

use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use jiff::Timestamp;
use serde_json::Value;
use tests_blackbox::docker::commits::{Commits, READ_ALL};
use tests_blackbox::docker::engine_kind::{EngineKind, Engines};
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::netns::Netns;
use tests_blackbox::docker::quorum::eventually;
use tests_blackbox::docker::snapshot::Scope;
use tests_blackbox::docker::{amount, postgres};

use super::setup::{NEVER, number, status, with_local_target};
use crate::data::setup::until_says;

const RESTIC: &str = "export RESTIC_REPOSITORY=$PWD/repository RESTIC_PASSWORD_FILE=$PWD/password;";
const START: &str = "pg_ctl start -w -o '-k /tmp' >&2 && psql -h /tmp -U postgres -Atc";
/// Every Docker has this second name for runc.
const RUNTIME: &str = "io.containerd.runc.v2";

pub(super) struct Database {
    pub(super) host: Host,
    major: u64,
    pub(super) commits: Commits,
}

fn prepare(host: &mut Host, major: u64) {
    host.engine.resize(2048);
    host.engine.load_image(&postgres::image(major));
}

fn apply(host: &Host, major: u64, schedule: &str, more: &str) {
    apply_with(host, major, &[], schedule, more);
}

/// `edits` replace parts of the Compose file.
fn apply_with(host: &Host, major: u64, edits: &[(&str, &str)], schedule: &str, more: &str) {
    let (image, mount, environment) = (postgres::image(major), postgres::mount(major), postgres::ENVIRONMENT);
    let manifest = format!(
        "name: p
services:
  db:
    image: {image}
    environment: {environment}
    volumes: ['data:{mount}']
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 2m}}
volumes:
  data: {{x-wherry: {{max_pause: 10s, backup: {{schedule: '{schedule}', to: far, wal: 1h, {more}}}}}}}
"
    );
    host.write("compose.yaml", &edits.iter().fold(manifest, |text, (old, new)| text.replace(old, new)));
    host.ok("DOCKER_HOST=unix://$PWD/none ctl apply");
}

/// The task's own namespace, and the database's address in it.
fn client(host: &Host) -> (Netns, SocketAddr) {
    (host.task("p-db-1").net, ([127, 0, 0, 1], 5432).into())
}

fn list(host: &Host) -> Value {
    serde_json::from_str(&host.ok("ctl backup list p/data -o json")).expect("JSON")
}

fn spans(host: &Host) -> Vec<[Timestamp; 2]> {
    let span = |span: &Value| ["from", "until"].map(|end| span[end].as_str().expect("a text").parse().expect("a time"));
    list(host)["spans"].as_array().expect("a list").iter().map(span).collect()
}

/// In whole milliseconds, as ctl takes it.
fn now() -> Timestamp {
    Timestamp::from_millisecond(Timestamp::now().as_millisecond()).expect("a time")
}

impl Database {
    /// Returns once the first backup, which nobody has asked for, can be restored to a time.
    pub(super) fn start(major: u64, edits: &[(&str, &str)]) -> Database {
        let host = with_local_target(Engines::Mixed.kind(major as usize % 3), |host| prepare(host, major));
        apply_with(&host, major, edits, NEVER, "");
        let (net, to) = client(&host);
        let database = Database { commits: Commits::create(&net, to), host, major };
        database.until_shipped(now());
        database
    }

    fn until_shipped(&self, moment: Timestamp) {
        let is_shipped = || spans(&self.host).last().is_some_and(|[_, until]| *until >= moment);
        // This is much cheaper than a list of the repository.
        let recorded = || status(&self.host, "wal")["taken_at"].as_str().and_then(|at| at.parse().ok());
        eventually("the log is shipped by itself", || recorded() >= Some(moment));
        eventually("it can be restored", is_shipped);
    }

    fn sql(&self, sql: &str) -> Vec<String> {
        let (net, to) = client(&self.host);
        postgres::query(&net, to, sql).expect("the query works")
    }

    /// Commits some rows, with a change of segment among them, and returns a moment in their midst.
    pub(super) fn write(&self) -> Timestamp {
        let (net, to) = client(&self.host);
        let _writer = self.commits.writer(&net, to, Duration::from_secs(30));
        let some = || (0..10).for_each(|_| _ = self.commits.until_next());
        some();
        self.sql("select pg_switch_wal()");
        some();
        let moment = now();
        some();
        moment
    }

    /// `source` is a volume or a directory.
    pub(super) fn rows_in(&self, source: &str) -> String {
        let (image, mount) = (postgres::image(self.major), postgres::mount(self.major));
        let run = format!("docker run --rm --network none -u postgres -v {source}:{mount} --entrypoint sh {image}");
        self.host.ok(&format!("{run} -c \"{START} '{READ_ALL}'\""))
    }

    pub(super) fn assert_restores(&self, moment: Timestamp) {
        self.host.ok(&format!("ctl backup restore p/data --at {moment} --as copy"));
        self.commits.assert_as_of(moment.try_into().expect("a time"), &self.rows_in("p_copy"));
        self.host.ok("docker volume rm p_copy");
    }
}

#[test]
fn any_moment_has_exactly_the_rows_that_were_committed_before_it() {
    let database = Database::start(18, &[]);
    let host = &database.host;
    let (from, (net, to)) = (now().as_millisecond(), client(host));
    let writer = database.commits.writer(&net, to, Duration::from_secs(30));
    database.write();
    host.ok("ctl backup run p");
    let before_mistake = database.write();
    drop(writer);
    let until = now().as_millisecond();
    database.sql("drop table commits");
    host.ok("ctl backup run p");
    for round in 0..amount("WHERRY_MOMENTS", 2) {
        let offset = RandomState::new().hash_one(round) % (until - from) as u64;
        database.assert_restores(Timestamp::from_millisecond(from + offset as i64).expect("a time"));
    }

    let backups = list(host)["items"].clone();
    let [first, last] = [0, 2].map(|at| backups[at]["name"].as_str().expect("an id"));
    let restore = format!("ctl backup restore p/data --at {before_mistake} --as older --snapshot");
    host.refuses(&format!("{restore} {last}"), "omit --snapshot");
    let said = host.ok(&format!("{restore} {first:.8} 2>&1"));
    assert!(said.contains(&format!("from snapshot {first:.8}")), "{said}");
    database.commits.assert_as_of(before_mistake.try_into().expect("a time"), &database.rows_in("p_older"));
    host.ok("docker volume rm p_older");

    let running = host.running_containers();
    for outside in ["1h", "2099-01-01"] {
        host.refuses(&format!("ctl backup restore p/data --at {outside}"), "it can be restored from 20");
    }
    assert_eq!(host.running_containers(), running);

    let replaced_at = now();
    println!("{}", host.ok(&format!("ctl backup restore p/data --at {before_mistake} 2>&1")));
    database.commits.assert_as_of(before_mistake.try_into().expect("a time"), &database.sql(READ_ALL).join("\n"));
    // The restored data begins a history of its own, and the earlier one stays.
    database.sql("truncate commits");
    let emptied = now();
    database.until_shipped(emptied);
    let [[_, ended], [_, newest]] = spans(host)[..] else { panic!("{}", list(host)) };
    assert!(ended > replaced_at, "the log was not shipped before the restore");
    println!("{}", host.ok("ctl backup list p | tee /dev/stderr | grep 'after a gap of'"));
    host.ok(&format!("ctl backup restore p/data --at {newest} --as empty"));
    assert_eq!(database.rows_in("p_empty"), "");
    database.assert_restores(before_mistake);
    assert!(!host.ok("ctl get alerts -o json").contains("wal-"));

    // This is how `DROP DATABASE` begins.
    database.sql("create database shop");
    database.sql("update pg_database set datconnlimit = -2 where datname = 'shop'");
    database.sql("select pg_sleep(0.01)");
    let dropping = now();
    let said = host.ok(&format!("ctl backup run p; ctl backup restore p/data --at {dropping} --as half 2>&1"));
    assert!(said.contains("`shop` is unusable"), "{said}");
    host.ok("docker volume rm p_half p_empty");

    host.ok("ctl stop p");
    let stopped_at = now();
    assert!(host.ok("ctl backup run p 2>&1 | tr -s '\\n ' ' '").contains("because the database is not running"));
    host.refuses(&format!("ctl backup restore p/data --at {stopped_at} --as late"), "the newest log may still be");
    host.ok("ctl start p");
    eventually("the hint works", || {
        host.sh(&format!("ctl backup run p && ctl backup restore p/data --at {stopped_at} --as late")).exit == 0
    });
}

#[test]
fn the_loss_of_the_cluster_costs_at_most_the_last_minute() {
    let database = Database::start(15, &[("image:", &format!("runtime: {RUNTIME}\n    image:"))]);
    database.sql("create database shop");
    database.sql("select pg_sleep(0.2)");
    let before_drop = now();
    database.sql("drop database shop");
    let (old, (net, to)) = (&database.host, client(&database.host));
    let (writer, began) = (database.commits.writer(&net, to, Duration::from_secs(30)), now());
    database.until_shipped(began);
    let moment = database.write();
    // The worst moment is just before a pass.
    let shipped = || spans(old)[0][1];
    database.until_shipped(moment);
    let due = shipped() + Duration::from_secs(28);
    eventually("the next pass is near", || Timestamp::now() > due);
    let lost_at = SystemTime::now();
    old.end("agent", rustix::process::Signal::KILL);
    drop(writer);

    let guide = std::fs::read_to_string(format!("{}/../docs/guides/point-in-time.md", tests_blackbox::TESTS_DIR));
    let script =
        guide.expect("the guide").split("```sh\n").nth(1).and_then(|rest| rest.split("```").next()).map(String::from);
    let by_hand = |dir: &str, moment: Timestamp| {
        format!(
            "{RESTIC} base=$(restic snapshots --json --tag wherry | jq '.[0]'); snapshot=$(jq -r .id <<<$base)
            chain=$(grep -oP 'wal-base=p_data=\\K\\w+' <<<$base) time='{}' volume=p_data image={} mount={}
            mkdir data/{dir}; cd data/{dir}\n{}",
            moment.strftime("%F %T%.3f+00"),
            postgres::image(15),
            postgres::mount(15),
            script.as_ref().expect("its script"),
        )
    };
    let dropped = old.sh(&by_hand("dropped", before_drop));
    assert!(dropped.exit != 0 && dropped.out.contains("half_dropped = \"shop\""), "{dropped:?}");
    old.ok("rm -r data/dropped");
    old.ok(&by_hand("by-hand", moment));
    database.commits.assert_as_of(moment.try_into().expect("a time"), &database.rows_in("$PWD/data/by-hand/p_data"));

    let mut new = Host::bare(Engines::Mixed.kind(1));
    new.allow = "host-paths";
    prepare(&mut new, 15);
    new.init();
    new.write("repository.tar.b64", &old.ok("tar c password repository | base64"));
    new.ok("base64 -d repository.tar.b64 | tar x; ctl backup target add far $PWD/repository --password-file password");
    let [[_, until]] = spans(&new)[..] else { panic!("{}", list(&new)) };
    let lost = lost_at.duration_since(until.try_into().expect("a time")).unwrap_or_default();
    assert!(lost < Duration::from_secs(60), "the last {lost:?} are lost");
    let runtime = new.ok(&format!(
        "ctl backup restore p/data --at {until} >&2 &
        until docker inspect -f '{{{{.HostConfig.Runtime}}}}' $(docker ps -aq -f name=wherry-replay) 2>/dev/null; do
            kill -0 $!
        done
        wait $!"
    ));
    assert_eq!(runtime, RUNTIME, "the replay has the service's runtime");
    apply(&new, 15, NEVER, "");
    let (net, to) = client(&new);
    database.commits.assert_as_of(
        until.try_into().expect("a time"),
        &postgres::query(&net, to, READ_ALL).expect("rows").join("\n"),
    );
}

#[test]
fn removing_all_settings_leaves_no_slot() {
    let database = Database::start(15, &[]);
    let settings = format!("{{x-wherry: {{max_pause: 10s, backup: {{schedule: '{NEVER}', to: far, wal: 1h, }}}}}}");
    apply_with(&database.host, 15, &[(&settings, "{}")], NEVER, "");
    assert!(!database.host.ok("cat compose.yaml").contains("x-wherry"));
    eventually("the slot is dropped", || database.sql("select slot_name from pg_replication_slots").is_empty());
}

#[test]
fn a_new_cluster_replays_with_an_image_that_was_loaded_under_its_name_in_the_file() {
    let (image, name) = (postgres::image(15), "own-postgres:1");
    let old = with_local_target(EngineKind::Classic, |host| prepare(host, 15));
    old.ok(&format!("docker tag {image} {name}"));
    apply_with(&old, 15, &[(&image, name)], NEVER, "");
    // A host that was sent the image has it under none of the laptop's names.
    old.ok(&format!("docker tag {name} wherry.invalid/p:1; docker rmi {name} {image}"));
    let (net, to) = client(&old);
    let database = Database { commits: Commits::create(&net, to), host: old, major: 15 };
    database.host.ok("ctl backup run p");
    let moment = database.write();
    database.host.ok("ctl backup run p");
    database.host.end("agent", rustix::process::Signal::KILL);

    // There, the image has another id, and at first an unrelated image has its name.
    let mut new = Host::bare(EngineKind::Containerd);
    new.allow = "host-paths";
    prepare(&mut new, 15);
    new.init();
    new.write("repository.tar.b64", &database.host.ok("tar c password repository | base64"));
    new.ok("base64 -d repository.tar.b64 | tar x; ctl backup target add far $PWD/repository --password-file password");
    let restore = format!("ctl backup restore p/data --at {moment}");
    new.ok(&format!("tar c password | docker import - {name}"));
    new.refuses(&restore, &format!("`{name}`"));
    new.ok(&format!("docker tag {image} {name}; {restore}"));
    let restored = Database { host: new, ..database };
    restored.commits.assert_as_of(moment.try_into().expect("a time"), &restored.rows_in("p_data"));
}

#[test]
fn a_test_replays_the_log_and_a_missing_part_is_refused() {
    let database = Database::start(15, &[]);
    let host = &database.host;
    let early = database.write();
    // A pass does not wait for a standby that is not Wherry's.
    database.sql("alter system set synchronous_commit = local");
    database.sql("alter system set synchronous_standby_names = away");
    database.sql("select pg_reload_conf()");
    // Only the log has this table.
    database.sql("create table late ()");
    let check = format!("test: {{schedule: '{NEVER}', check: {{user: postgres, command: \"{START} 'table late'\"}}}}");
    apply(host, 15, NEVER, &check);
    assert_eq!(host.ok("ctl backup test p"), "the restore test passed for p/data from far");

    // `keep` spares the first backup, which the span needs.
    let first = list(host)["items"][0]["name"].clone();
    apply(host, 15, "*/5 * * * * *", "keep: {last: 1}");
    eventually("there are more backups", || list(host)["items"].as_array().is_some_and(|items| items.len() > 2));
    apply(host, 15, NEVER, "");
    assert_eq!(list(host)["items"][0]["name"], first);

    // Each round fills a window, so that each has a piece of its own.
    for _ in 0..2 {
        (0..4).for_each(|_| drop(database.sql("select txid_current(); select pg_switch_wal()")));
        database.write();
        host.ok("ctl backup test p");
    }
    let late = database.write();
    host.ok("ctl backup test p");
    let pieces =
        "restic snapshots --no-lock --json --tag wherry-wal | jq -r 'sort_by(.time)[] | [.id] + .tags | join(\" \")'";
    let pieces = host.ok(&format!("{RESTIC} {pieces}"));
    let tag = |piece: &str, name: &str| piece.split(' ').find_map(|tag| tag.strip_prefix(name)?.parse::<i64>().ok());
    let mut windows = Vec::from_iter(pieces.lines().map(|piece| tag(piece, "wal-from=")));
    windows.dedup();
    // The next pass would ship the last window again, and the first one has `early`.
    let [_, .., window, _] = windows[..] else { panic!("fewer than three windows: {pieces}") };
    let doomed = pieces.lines().filter(|piece| tag(piece, "wal-from=") == window).map(|piece| &piece[..64]);
    let doomed = Vec::from_iter(doomed).join(" ");
    eventually("the repository is not locked", || host.sh(&format!("{RESTIC} restic forget {doomed}")).exit == 0);

    let running = host.running_containers();
    host.refuses(&format!("ctl backup restore p/data --at {late}"), "cannot be restored to");
    host.refuses("ctl backup test p", "does not reach from this snapshot to the present");
    assert_eq!(host.running_containers(), running);
    database.assert_restores(early);

    // A backup closes the gap. The retention follows it, and leaves one piece of each window.
    host.ok("ctl backup run p");
    assert_eq!(spans(host).len(), 2);
    let count = format!("{RESTIC} restic snapshots --no-lock --json --tag wherry-wal | jq length");
    eventually("superseded pieces are removed", || number(&host.ok(&count)) <= 5);
    until_says(host, "ctl why p/db", "the log was last shipped");
}

#[test]
fn a_server_that_goes_back_to_a_snapshot_keeps_the_times_in_between() {
    let mut database = Database::start(15, &[]);
    let snapshot = database.host.snapshot(Scope::Volumes);
    let between = database.write();
    // A pass waits this long for a follower that lags.
    database.sql(
        "alter function txid_current rename to at_once; create function pg_catalog.txid_current() returns bigint
        language sql as $$ select at_once() from pg_sleep(11) $$",
    );
    let said = database.host.ok("ctl backup run p 2>&1");
    assert!(!said.contains("not shipped"), "{said}");
    database.host.put_back(&snapshot);
    // A server that resumes with its memory is behind the numbers of the passes that it has lost.
    database.host.ok(&format!(
        "{RESTIC} restic unlock --remove-all
        last=$(restic snapshots --json --tag wherry-wal | jq -r 'max_by(.time) | [.id] + .tags | join(\" \")')
        restic tag --remove $(grep -oP 'wal-pass=\\d+' <<<$last) --add wal-pass={} ${{last:0:64}}",
        1_u64 << 51
    ));
    database.host.power_on(&["init"]).expect(0);
    until_says(&database.host, "ctl get alerts -o json", "replaced or reverted");
    database.assert_restores(between);
    database.host.ok("ctl backup run p");
    assert_eq!(spans(&database.host).len(), 2, "{}", list(&database.host));
    assert!(!database.host.ok("ctl backup list p").contains("the clock may have been wrong"));
}

/// A server that resumes with its memory has not restarted. It only finds a piece from its future, with a log that it
/// never wrote.
fn plant_piece_of_other_history(host: &Host) {
    host.ok(&format!(
        "{RESTIC} last=$(restic snapshots --no-lock --json --tag wherry-wal | jq -r 'max_by(.time) | [.id] + .tags | .[]')
        old=$(grep -P '^wal-(pass|until|mark)=' <<<$last | paste -sd ,)
        new=wal-pass={},wal-until={},$(grep -oP '^wal-mark=.*\\.' <<<$last)0
        timeout 60 sh -c \"until restic tag --remove $old --add $new ${{last:0:64}}; do sleep 1; done\"",
        1_u64 << 51,
        now().as_millisecond() + 3_600_000
    ));
}

#[test]
fn a_backup_before_the_first_pass_of_a_resumed_server_is_no_base_for_the_other_history() {
    let database = Database::start(15, &[]);
    let host = &database.host;
    let newest = format!("{RESTIC} restic snapshots --no-lock --json --tag wherry | jq -c 'max_by(.time).tags'");
    let next_is_a_base = || host.ok(&format!("ctl backup run p >&2; {newest}")).contains("wal-base=");
    // A stopped database has no passes, so the backup comes first.
    host.ok("ctl backup run p; ctl stop p");
    assert!(next_is_a_base());
    plant_piece_of_other_history(host);
    assert!(!next_is_a_base());
    assert!(host.ok("ctl backup run p 2>&1 | tr -s '\\n ' ' '").contains("cannot start from this snapshot"));
    host.ok("ctl start p");
    eventually("a new chain has begun", next_is_a_base);
}

#[test]
fn a_server_that_resumes_with_its_old_time_ends_the_chain() {
    let database = Database::start(15, &[]);
    let (host, repeated) = (&database.host, database.write());
    plant_piece_of_other_history(host);
    until_says(host, "ctl get alerts -o json", "replaced or reverted");
    host.refuses(&format!("ctl backup restore p/data --at {repeated} --as copy"), "may have been wrong");
    host.ok("ctl backup run p");
    let later = database.write();
    host.ok("ctl backup run p");
    database.assert_restores(later);
}
