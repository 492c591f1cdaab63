//! After the servers are restored from an old backup, what the nodes really have decides where data is.

use rustix::process::Signal;
use tests_blackbox::docker::engine_kind::Engines;

use super::setup::{database, hosts, put_row, row, until_says};

#[test]
fn a_stopped_service_that_no_backup_knows_finds_its_data() {
    let cluster = hosts(2, Engines::Mixed);
    let (first, second) = (&cluster.hosts[0], &cluster.hosts[1]);
    first.ok("ctl server backup backup; ctl node drain pi");
    for name in ["unknown", "moved"] {
        first.apply(&database(name, "data", "{}"));
        put_row(second, &format!("{name}-db-1"), "first");
    }
    first.ok("ctl node activate pi; ctl volume move moved/data --to pi --yes");
    put_row(first, "moved-db-1", "second");
    first.ok("ctl stop unknown/db moved/db");

    first.end("orchestrator", Signal::KILL);
    std::fs::remove_dir_all(first.path("server")).expect("it is there");
    first.ctl(&["server", "restore", "backup", "--dir", &first.path(""), "--listen", "10.88.0.1"]).expect(0);
    until_says(first, "ctl volume list | grep -c _data", "3");
    first.apply(&database("unknown", "data", "{}"));
    assert_eq!(row(second, "unknown-db-1").as_deref(), Some("first"));

    let refused = first.submit("apply", &database("moved", "data", "{}")).expect(1).err;
    assert!(refused.contains("ctl volume use moved/"), "{refused}");
    first.ok("ctl volume use moved/data --node pi --yes");
    first.apply(&database("moved", "data", "{}"));
    assert_eq!(row(first, "moved-db-1").as_deref(), Some("second"));
}
