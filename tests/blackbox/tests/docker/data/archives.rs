//! A restore takes a whole archive or nothing, keeps the previous content, and leaves nothing when it is interrupted.

use rustix::process::Signal;
use tests_blackbox::docker::engine_kind::EngineKind;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

use super::setup::{database, in_volume, one_host, put_row, row, until_says};

#[test]
fn a_restore_is_whole_or_changes_nothing() {
    let host = one_host(EngineKind::Classic);
    host.apply(&database("p", "data", "{}"));
    host.ok("docker exec p-db-1 sh -c 'for n in $(seq 200); do head -c 1024 /dev/urandom >/data/$n; done'");
    put_row(&host, "p-db-1", "saved");
    host.ok("ctl volume backup p/data ours.tar --yes");
    put_row(&host, "p-db-1", "newer");
    a_damaged_archive_is_refused(&host);
    the_previous_content_is_kept(&host);
    an_interrupted_restore_leaves_nothing(&host);
    host.ok(concat!("ctl volume restore p/data --yes ", env!("CARGO_MANIFEST_DIR"), "/../fixtures/volume-3901b0a.tar"));
    assert_eq!(row(&host, "p-db-1").as_deref(), Some("released"), "an archive of an earlier release");
}

#[track_caller]
fn until_unchanged(host: &Host, expect: &str) {
    eventually("it runs on its data", || row(host, "p-db-1").as_deref() == Some(expect));
    eventually("there is no other volume", || host.ok("docker volume ls -q") == "p_data");
}

fn a_damaged_archive_is_refused(host: &Host) {
    // Archives of earlier releases are plain tar.
    host.ok("mkdir files; tar -xf ours.tar -C files; echo plain >files/row; tar -cf plain.tar -C files .");
    for whole in ["ours.tar", "plain.tar"] {
        for damage in ["", &format!("truncate -r {whole} bad.tar")] {
            host.ok(&format!("head -c $((512 * 150)) {whole} >bad.tar; {damage}"));
            host.refuses("ctl volume restore p/data bad.tar --yes", "the volume is unchanged");
        }
    }
    until_unchanged(host, "newer");
}

fn the_previous_content_is_kept(host: &Host) {
    host.ok("ctl cluster settings --keep-deleted 0s");
    for (archive, before, after) in [("plain.tar", "newer", "plain"), ("ours.tar", "plain", "saved")] {
        let said = host.sh(&format!("ctl volume restore p/data {archive} --yes")).expect(0).err;
        let previous = host.ok("docker volume ls -q | grep previous");
        assert_eq!(in_volume(host, &previous, "cat row"), before);
        let hint = format!("ctl volume remove {previous}");
        assert!(said.contains(&hint), "{said}");
        until_says(host, &format!("{hint} --yes"), "is removed");
        until_unchanged(host, after);
        assert_eq!(host.ok("docker exec p-db-1 ls /data | wc -l"), "201");
    }
}

/// The archive comes through a pipe that stalls. First ctl is interrupted, then the agent is killed.
fn an_interrupted_restore_leaves_nothing(host: &Host) {
    let stalled_restore = || {
        host.ok("rm -f pipe; mkfifo pipe
            (head -c 100000 plain.tar; exec sleep 60) >pipe & echo $! >feeder
            ctl volume restore p/data pipe --yes >said 2>&1 & echo $! >restorer");
        until_says(host, "docker volume ls -q", "incoming");
    };
    stalled_restore();
    host.ok("kill $(cat restorer); kill $(cat feeder)");
    until_unchanged(host, "saved");

    stalled_restore();
    host.end("agent", Signal::KILL);
    host.ok("kill $(cat feeder)");
    host.init();
    until_unchanged(host, "saved");
}
