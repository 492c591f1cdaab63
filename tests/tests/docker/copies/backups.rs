//! Backups in a real S3 server outlast its outage and the whole cluster, and plain restic reads them.

use rustix::process::Signal;
use tests::docker::cluster::{Cluster, SWITCH};
use tests::docker::daemon::Daemon;
use tests::docker::engine_kind::Engines;
use tests::docker::host::Host;

use super::setup::{ledger, next_copy, until_writing, whole_ledger};
use crate::data::setup::until_says;
use crate::hosts::setup::eventually;

const SECRET: &str = "a-secret-key";
/// Names, owners, modes, links and contents of the files that the ledger leaves alone.
const LISTING: &str = "stat -c '%n %u %g %a' .; stat -c '%N %u %g %a %h' kept*; md5sum kept";

fn start_s3(cluster: &Cluster, dir: &std::path::Path) -> Daemon {
    let minio = tests::docker::cache().join("wherry-minio/minio");
    let settings =
        format!("HOME=. MINIO_ROOT_USER=tester MINIO_ROOT_PASSWORD={SECRET} MINIO_BROWSER=off MINIO_UPDATE=off");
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

fn listing(host: &Host, volume: &str) -> String {
    host.ok(&format!("cd data/volumes/{volume}/_data; {LISTING}"))
}

#[test]
fn a_new_cluster_comes_back_from_s3() {
    let (cluster, safe) = (Cluster::wired(3, Engines::Mixed), tempfile::tempdir().expect("a temporary directory"));
    let ([old, new, restored], at) = ([0, 1, 2].map(|at| &cluster.hosts[at]), safe.path().display());
    cluster.switch.sh("ip link set lo up");
    let s3 = start_s3(&cluster, safe.path());
    old.ok(&format!("printf 'AWS_ACCESS_KEY_ID=tester\nAWS_SECRET_ACCESS_KEY={SECRET}\n' >{at}/keys"));
    let add = format!("ctl backup target add far s3:http://{SWITCH}:9000/backups --env-file {at}/keys");
    let restic = format!("env $(cat {at}/keys) restic -r s3:http://{SWITCH}:9000/backups -p {at}/password");
    let with = |schedule: &str| {
        ledger(&format!(
            "backup: {{schedule: '{schedule}', to: far, keep: {{last: 1}}, before: 'echo dumped >/a/dump', after: rm /a/dump}}"
        ))
    };
    let yearly = with("0 3 29 2 *");

    old.init();
    assert!(old.apply(&yearly).err.contains("there is no backup target `far`"));
    old.ok(&format!(
        "{add} --new-password-file {at}/password --state-schedule '0 3 29 2 *'; cp $(find w -name seal.key) {at}"
    ));
    old.ok(
        "ctl exec p/db sh -c 'cd /a; date >kept; ln kept kept2; ln -s /none kept3; chown 70:71 kept .; chmod 2750 .'",
    );
    let (files, containers) = (listing(old, "p_a"), old.running_containers());
    until_writing(old);
    old.ok("ctl backup run p");
    let by_hand = old.ok(&format!("{restic} list snapshots -q --no-lock"));
    old.apply(&with("*/2 * * * * *"));
    next_copy(old, "backup");
    assert!(!old.ok(&format!("{restic} list snapshots -q --no-lock")).contains(&by_hand), "`keep` has removed nothing");

    // S3 and then the agent die while restic runs. The next backup must get past what that leaves behind.
    let agent = old.process("agent").as_raw_nonzero();
    eventually("restic runs", || old.sh(&format!("pgrep -P {agent} -f 'restic.* backup'")).exit == 0);
    drop(s3);
    old.apply(&yearly);
    old.end("agent", Signal::KILL);
    old.init();
    until_says(old, "ctl get alerts", "p/a");
    let _s3 = start_s3(&cluster, safe.path());
    let written = until_writing(old);
    old.ok("ctl backup run; ctl backup verify");
    assert_eq!(old.running_containers(), containers);
    assert_eq!(
        old.sh(&format!("grep -rlF -D skip -e {SECRET} -f {at}/password w")).out,
        "",
        "a key is stored in the clear"
    );

    old.ok("ctl exec p/db rm /a/kept; ctl backup restore p --yes");
    assert_eq!(listing(old, "p_a"), files);
    old.ok("test -e data/volumes/p_a.previous-*/_data/kept2");
    old.engine.destroy();

    new.ok(&format!("{restic} restore latest --tag project=p --target plain"));
    assert!(whole_ledger(new, "plain") >= written);
    assert_eq!(new.ok(&format!("cd plain/p_a; grep -q dumped dump; {LISTING}")), files);

    // From the Compose file and the password alone.
    new.init();
    new.refuses(&format!("{add} --password-file - <<<wrong"), "password");
    new.ok(&format!(
        "{add} --password-file {at}/password; ctl backup restore p --yes; ctl backup restore p/a --as p/again --yes"
    ));
    new.ok("for name in p_a p_again; do diff -r --no-dereference plain/p_a data/volumes/$name/_data; done");
    new.apply(&yearly);
    assert!(until_writing(new) > written && listing(new, "p_a") == files);

    // With the cluster's state, which needs no Compose file.
    let key = old.ok("find w -name seal.key");
    restored.ok(&format!(
        "{restic} dump latest --tag cluster-state cluster.backup >state; install -D -m 600 {at}/seal.key {key}"
    ));
    restored.ctl(&["server", "restore", "state", "--dir", &restored.path(""), "--listen", "127.0.0.1"]).expect(4);
    restored.ok("ctl cluster adopt --force");
    until_says(restored, "ctl why p/db", "`ctl backup restore p/");
    restored.ok("ctl backup restore p --yes");
    assert!(until_writing(restored) > written && listing(restored, "p_a") == files);
}
