//! A backup is proved by restoring it, apart from the live data and the network.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::quorum::eventually;

use super::setup::{NEVER, backed_up, status, with_local_target};
use crate::data::setup::until_says;

/// It writes, as the recovery of a database does.
const CHECK: &str = "grep -x good /a/row && touch /a/checked && test ! -e /sys/class/net/eth0";

fn tested(schedule: &str, check: &str) -> String {
    backed_up("p", NEVER, &format!("test: {{schedule: '{schedule}', check: {check}}}"))
}

#[test]
fn a_bad_backup_raises_an_alert_and_nothing_is_left_behind() {
    let host = &with_local_target(Engines::Mixed.kind(2), |_| {});
    let save = |row: &str| host.ok(&format!("echo {row} >data/volumes/p_a/_data/row; ctl backup run p"));
    host.apply(&tested(NEVER, CHECK));
    host.refuses("ctl backup test p", "has no snapshot of p/a");
    save("good");
    // Only the snapshot is good.
    host.ok("echo bad >data/volumes/p_a/_data/row");
    assert_eq!(host.ok("ctl backup test p"), "the restore test passed for p/a from far");
    assert!(host.ok("ctl volume list; test ! -e data/volumes/p_a/_data/checked").contains("passed "));

    save("bad");
    host.apply(&tested("*/2 * * * * *", CHECK));
    until_says(host, "ctl get alerts -o json", "restore-test-failed");
    assert!(status(host, "restore_test")["problem"].to_string().contains("exited with code 1"));
    assert!(host.ok("ctl why p").contains("of volume `a`: snapshot"));
    save("good");
    eventually("a later test passes", || status(host, "restore_test")["problem"] == "");

    // A project has one test at a time, and each ends at its time limit.
    host.apply(&tested(NEVER, "{command: sleep 60, timeout: 2s}"));
    let most = host.ok("for n in 1 2; do ctl backup test p 2>said$n & done
        while [ \"$(jobs -r)\" ]; do docker ps -q -f label=wherry.restore-test | wc -l >>counts; done; sort -n counts | tail -n 1");
    assert_eq!((&*most, host.ok("cat said1 said2").matches("did not exit within").count()), ("1", 2));
    eventually("nothing is left", || {
        host.ok("docker ps -aq -f label=wherry.restore-test; ls -d data/wherry-copies/*/restore-test-* 2>&- || true")
            .is_empty()
    });

    // The check leaves 30 000 levels of directories.
    let deep = "'cd /a; p=d; for i in $$(seq 999); do p=$$p/d; done; mkdir t; \
        for i in $$(seq 30); do mkdir -p n/$$p && mv t n/$$p/ && mv n t || exit; done'";
    host.apply(&tested(NEVER, deep));
    host.ok("ctl backup test p; ! ls -d data/wherry-copies/*/restore-test-*/{copy/restored,trash} 2>&- | grep .");

    // The agent dies during a check.
    host.apply(&tested(NEVER, "sleep 600"));
    host.ok("ctl backup test p >said 2>&1 & until [ \"$(docker ps -q -f label=wherry.restore-test)\" ]; do sleep 0.1; done; sleep 1");
    host.end("agent", rustix::process::Signal::KILL);
    host.init();
    eventually("its container is removed", || host.ok("docker ps -aq -f label=wherry.restore-test").is_empty());
}

#[test]
fn a_check_is_never_taken_for_a_task_and_ends_with_its_project() {
    let host = &with_local_target(Engines::Mixed.kind(0), |_| {});
    host.apply(&backed_up("other", NEVER, ""));
    let task = host.ok("docker commit --pause=false other-db-1 committed >&2; docker ps -q -f name=other-db-1");
    host.apply(&tested(NEVER, "sleep 600").replace(IMAGE, "committed"));
    host.ok("ctl backup run p; ctl backup test p >said 2>&1 &");
    let checks = || host.ok("docker ps -aq -f label=wherry.restore-test");
    eventually("the check runs", || !checks().is_empty());
    assert_eq!(host.ok("docker ps -aq -f label=wherry.project=other"), task);

    host.ok("ctl delete project p --volumes --yes");
    until_says(host, "cat said", "cancelled");
    eventually("the check and the restored data are gone", || {
        checks().is_empty() && host.sh("ls -d data/wherry-copies/*/restore-test-*/copy/restored").exit != 0
    });
}
