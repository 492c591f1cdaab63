//! Backups in a real S3 server outlast its outage and the whole cluster, and plain restic reads them.

use rustix::process::Signal;
use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::daemon::Daemon;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::{eventually, join, start_again, start_servers};

use super::interruptions;
use super::setup::{is_long, ledger, place, primary_of, seize_standby, status, until_writing, whole_ledger};
use crate::data::setup::until_says;

pub const SECRET: &str = "a-secret-key";
/// Names, owners, modes, links and contents of the files that the ledger leaves alone.
const LISTING: &str = "stat -c '%n %u %g %a' .; stat -c '%N %u %g %a %h' kept*; md5sum kept";

pub fn start_s3(cluster: &Cluster, dir: &std::path::Path) -> Daemon {
    let minio = tests_blackbox::docker::cache().join("wherry-minio/minio");
    let settings =
        format!("HOME=. MINIO_ROOT_USER=tester MINIO_ROOT_PASSWORD={SECRET} MINIO_BROWSER=off MINIO_UPDATE=off");
    cluster.switch.sh("ip link set lo up");
    let s3 = Daemon::start(
        &cluster.switch,
        dir,
        "log",
        &format!("env {settings} {} server s3 --address {SWITCH}:9000", minio.display()),
    );
    eventually("S3 answers", || {
        cluster.hosts[0].sh(&format!("curl --noproxy '*' -fs {SWITCH}:9000/minio/health/cluster")).exit == 0
    });
    s3
}

/// Writes the file `keys` into `dir`, and returns the command that adds the target `far`, without a password.
pub fn add_target(dir: &std::path::Path) -> String {
    let keys = format!("AWS_ACCESS_KEY_ID=tester\nAWS_SECRET_ACCESS_KEY={SECRET}\n");
    std::fs::write(dir.join("keys"), keys).expect("a writable directory");
    format!("ctl backup target add far s3:http://{SWITCH}:9000/backups --env-file {}/keys", dir.display())
}

/// With the files `keys` and `password` in `dir`.
pub fn restic(dir: &std::path::Path) -> String {
    format!("env $(cat {0}/keys) restic -r s3:http://{SWITCH}:9000/backups -p {0}/password", dir.display())
}

fn listing(host: &Host, volume: &str) -> String {
    host.ok(&format!("cd data/volumes/{volume}/_data; {LISTING}"))
}

/// Returns once the operator has been warned. `ctl backup run` still waits then, and writes to the file `said`.
fn kill_s3_in_an_upload(host: &Host, s3: Daemon, dir: &std::path::Path) {
    host.ok(&format!(
        "head -c 80M /dev/urandom >data/volumes/p_b/_data/ballast
        packs() {{ echo {}/s3/backups/data/*/*; }}; before=$(packs)
        {{ ctl backup run p || echo exit $?; }} >said 2>&1 &
        while [ \"$before\" = \"$(packs)\" ]; do sleep 0.01; done; kill -KILL {}; rm data/volumes/p_b/_data/ballast",
        dir.display(),
        s3.id()
    ));
    drop(s3);
    until_says(host, "cat said", "restic cannot use the storage");
}

fn undo_a_restore_onto_another_node(cluster: &Cluster, primary: usize) {
    let other = (primary + 1) % 3;
    cluster.hosts[primary].ok(&format!(
        "ctl exec p/db touch /a/newer; ctl backup restore p --to h{other} --yes 2>&1 | tee said
        ctl exec p/db test ! -e /a/newer
        eval \"$(sed -n 's/.*to switch back to that data, run: //p' said)\"
        ctl exec p/db rm /a/newer"
    ));
}

/// Hosts 0 to 2 are the old cluster, and 3 to 5 the restored one. Host 6 begins anew from the Compose file.
#[test]
fn a_new_cluster_comes_back_from_s3() {
    let cluster = start_servers(Cluster::wired(7, Engines::Mixed));
    let safe = tempfile::tempdir().expect("a temporary directory");
    let ([first, restored, new], at) = ([0, 3, 6].map(|at| &cluster.hosts[at]), safe.path().display());
    let s3 = start_s3(&cluster, safe.path());
    let (add, restic) = (add_target(safe.path()), restic(safe.path()));
    let with = |schedule: &str| {
        ledger(&format!(
            "standby: {{every: 1h}}, \
             backup: {{schedule: '{schedule}', to: far, keep: {{last: 1}}, before: 'echo dumped >/a/dump', after: rm /a/dump}}"
        ))
    };
    let yearly = with("0 3 29 2 *");

    assert!(first.apply(&yearly).err.contains("there is no backup target `far`"));
    first.ok(&format!(
        "{add} --new-password-file {at}/password --state-schedule '0 3 29 2 *'; cp $(find w -name seal.key) {at}"
    ));
    eventually("there is a standby copy", || status(first, "standby")["taken_at"].is_string());
    let primary = primary_of(&cluster);
    let old = &cluster.hosts[primary];
    old.ok(
        "ctl exec p/db sh -c 'cd /a; date >kept; ln kept kept2; ln -s /none kept3; chown 70:71 kept .; chmod 2750 .'",
    );
    let (files, containers, written) = (listing(old, "p_a"), old.running_containers(), until_writing(old));
    old.ok("ctl backup run p");
    let snapshots = || old.ok(&format!("{restic} list snapshots -q --no-lock"));
    let (by_hand, last_good) = (snapshots(), status(old, "backup")["taken_at"].clone());

    // S3 and then the agent die while restic runs. The next backup must get past what that leaves behind.
    kill_s3_in_an_upload(old, s3, safe.path());
    until_writing(old);
    if is_long() {
        until_says(old, "cat said", "the storage keeps failing");
    }
    old.end("agent", Signal::KILL);
    start_again(&cluster, primary);
    until_says(old, "cat said", "exit 1");
    until_says(old, "ctl get alerts", "p/a");
    let _s3 = start_s3(&cluster, safe.path());
    assert_eq!((&snapshots(), &status(old, "backup")["taken_at"]), (&by_hand, &last_good));
    old.ok(&format!("{restic} restore latest --no-lock --verify --target last"));
    assert!(whole_ledger(old, "last") >= written);

    first.apply(&with("*/2 * * * * *"));
    eventually("there is a scheduled backup", || status(old, "backup")["taken_at"] != last_good);
    first.apply(&yearly);
    assert!(!snapshots().contains(&by_hand), "`keep` has removed nothing");
    let written = until_writing(old);
    old.ok("ctl backup run; ctl backup verify");
    assert_eq!(old.running_containers(), containers);
    for host in &cluster.hosts[..3] {
        let found = host.sh(&format!("grep -rlF -D skip -e {SECRET} -f {at}/password w")).out;
        assert_eq!(found, "", "a key is stored in the clear");
    }

    old.ok("ctl exec p/db rm /a/kept; ctl backup restore p --yes");
    assert_eq!(listing(old, "p_a"), files);
    old.ok("test -e data/volumes/p_a.previous-*/_data/kept2");
    old.ok("ctl events | grep volume-set-aside | grep p_a.previous-");
    undo_a_restore_onto_another_node(&cluster, primary);
    if is_long() {
        interruptions::a_restore_between_two_volumes(&cluster, primary);
    }
    let key = first.ok("find w -name seal.key");
    cluster.hosts[..3].iter().for_each(|host| host.engine.destroy());

    let from_the_compose_file = || {
        new.ok(&format!("{restic} restore latest --tag project=p --target plain"));
        assert!(whole_ledger(new, "plain") >= written);
        assert_eq!(new.ok(&format!("cd plain/p_a; grep -q dumped dump; {LISTING}")), files);
        new.init();
        new.refuses(&format!("{add} --password-file - <<<wrong"), "password");
        new.ok(&format!("{add} --password-file {at}/password"));
        let plan = new.submit("plan", &yearly);
        assert!(plan.err.contains("volume `a` starts empty"), "{plan:?}");
        new.ok("ctl backup restore p --yes; ctl backup restore p/a --as p/again --yes");
        new.ok("for name in p_a p_again; do diff -r --no-dereference plain/p_a data/volumes/$name/_data; done");
        assert!(!new.apply(&yearly).err.contains("starts empty"));
        assert!(until_writing(new) > written && listing(new, "p_a") == files);
    };
    std::thread::scope(|scope| {
        scope.spawn(from_the_compose_file);
        restored.ok(&format!(
            "{restic} dump latest --tag cluster-state cluster.backup >state; install -D -m 600 {at}/seal.key {key}"
        ));
        recover_with_the_state(&cluster, &yearly);
        assert!(until_writing(restored) > written && listing(restored, "p_a") == files);
    });
    if is_long() {
        new.ok("ctl backup run p");
        interruptions::a_restore_of_a_deleted_volume(new);
        recover_from_an_empty_start(new);
        assert_eq!(listing(new, "p_a"), files);
    }
}

/// Only the snapshot between the empty start and the restore is marked, and none of the restored data.
fn recover_from_an_empty_start(host: &Host) {
    let marks = || host.ok("ctl backup list p -o json | jq -r '.items[].before_empty_start[]'");
    assert_eq!(marks(), "");
    // The node's last report may be from the middle of the failed restore.
    eventually("the volume is given up", || host.sh("ctl volume use p/a --empty --yes").exit == 0);
    eventually("the empty volume is saved", || host.sh("ctl backup run p").exit == 0);
    let before = marks();
    host.refuses("ctl backup restore p --yes", &format!("p/a was replaced by an empty one; {before} is the last"));
    host.ok(&format!("ctl backup restore p --snapshot {before} --yes; ctl backup run p"));
    assert_eq!(marks(), before);
}

/// The steps of docs/guides/backups.md, up to three servers and a new standby copy.
fn recover_with_the_state(cluster: &Cluster, manifest: &str) {
    let host = &cluster.hosts[3];
    host.ctl(&["server", "restore", "state", "--dir", &host.path(""), "--name", "h3"]).expect(4);
    assert!(host.ok("ctl cluster adopt --force 2>&1").contains("backup restore PROJECT"));
    until_says(host, "ctl why p/db", "`ctl backup restore p`");
    // The old cluster had its image from ctl.
    host.refuses("ctl backup restore p --yes", "to upload the image again, run `ctl apply`");
    host.apply(manifest);
    host.ok("for old in h0 h1 h2; do ctl node remove $old --yes; done");
    for at in [4, 5] {
        join(cluster, at, 3, &host.ok("ctl token create server"));
    }
    until_says(host, "ctl get servers", "tolerates the loss of any one server");
    eventually("three nodes are ready", || host.get("nodes").iter().map(|node| node["state"] == "ready").eq([true; 3]));
    eventually("there is a new standby copy", || status(host, "standby")["taken_at"].is_string());
    whole_ledger(host, &seize_standby(&cluster.hosts[place(&status(host, "standby"))]));
}
