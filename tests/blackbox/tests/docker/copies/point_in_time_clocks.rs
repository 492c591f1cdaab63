//! A restore to a time after the clock of the database's host has jumped.

use jiff::{SignedDuration, Timestamp};

use super::point_in_time::Database;
use crate::data::setup::until_says;

/// Its processes read their clock's offset from a file. Autovacuum is off, because libfaketime misses its workers,
/// which the server forks in a signal handler. Their commits would look like a clock that was set back.
fn start() -> Database {
    let arch = std::env::consts::ARCH;
    let mount = format!("user: postgres\n    volumes: ['/usr/lib/{arch}-linux-gnu/faketime:/faketime:ro', '");
    let variables = "{LD_PRELOAD: /faketime/libfaketime.so.1, FAKETIME_NO_CACHE: 1, FAKETIME_DISABLE_SHM: 1, \
                     FAKETIME_DONT_FAKE_MONOTONIC: 1, POSTGRES_PASSWORD";
    let command = ("healthcheck:", "command: -c autovacuum=off\n    healthcheck:");
    Database::start(15, &[command, ("volumes: ['", &mount), ("{POSTGRES_PASSWORD", variables)])
}

fn set_clock(database: &Database, offset: &str) {
    let write = format!("echo {offset} >/etc/next && mv /etc/next /etc/faketimerc");
    database.host.ok(&format!("docker exec -u 0 -e LD_PRELOAD= p-db-1 sh -c '{write}'"));
}

/// Returns a moment among commits that are dated by this clock, once they are shipped.
fn write_with_clock(database: &Database, offset: &str) -> Timestamp {
    set_clock(database, offset);
    database.host.ok("ctl backup run p");
    let moment = database.write();
    database.host.ok("ctl backup run p");
    moment
}

fn assert_refused(database: &Database, moment: Timestamp) {
    database.host.refuses(&format!("ctl backup restore p/data --at {moment} --as copy"), "nothing was changed");
}

#[test]
fn a_clock_that_is_set_back_ends_the_chain_and_costs_no_earlier_time() {
    let database = start();
    let host = &database.host;
    let early = write_with_clock(&database, "+0");
    let wrong = write_with_clock(&database, "-30m");
    until_says(host, "ctl get alerts -o json", "was set back");
    let late = write_with_clock(&database, "+0");
    assert_refused(&database, wrong);
    database.assert_restores(late);

    // Only the operator knows which of the two clocks was right.
    assert!(host.ok("ctl backup list p").contains("the clock may have been wrong"));
    let restore = format!("ctl backup restore p/data --at {early} --as early");
    host.refuses(&restore, "may have been wrong");
    host.ok(&format!("{restore} $({restore} 2>&1 | grep -oP -- '--snapshot \\w+')"));
    database.commits.assert_as_of(early.try_into().expect("a time"), &database.rows_in("p_early"));
}

#[test]
fn a_time_that_a_clock_has_skipped_is_refused() {
    let database = start();
    let early = write_with_clock(&database, "+0");
    let skipped = write_with_clock(&database, "+2h");
    until_says(&database.host, "ctl get alerts -o json", "was set forward");
    assert_refused(&database, skipped);
    let late = write_with_clock(&database, "+0");
    assert_refused(&database, skipped);
    database.assert_restores(early);
    database.assert_restores(late);

    // Unless a pass falls between them, only the commits show these two jumps.
    set_clock(&database, "+2h");
    let between = database.write();
    write_with_clock(&database, "+0");
    assert_refused(&database, between);
}

#[test]
fn a_backup_with_later_commits_is_refused_although_the_leader_dates_it_earlier() {
    let database = start();
    let (host, ahead) = (&database.host, SignedDuration::from_secs(20));
    // So small a jump does not end the chain.
    set_clock(&database, "+20");
    let first = host.ok("ctl backup list p/data -o json | jq -r '.items[0].name'");
    let moment = database.write();
    host.ok("docker exec p-db-1 psql -c 'drop table commits' -c checkpoint; ctl backup run p");
    let restore = format!("ctl backup restore p/data --at {} --as copy", moment + ahead);
    host.refuses(&restore, "already has later commits");
    host.ok(&format!("{restore} --snapshot {first}"));
    database.commits.assert_as_of(moment.try_into().expect("a time"), &database.rows_in("p_copy"));
}
