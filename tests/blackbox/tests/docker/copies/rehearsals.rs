//! A rehearsal on another cluster neither gives production its data nor deletes production's snapshots.

use std::collections::BTreeSet;

use tests_blackbox::docker::cluster::{Cluster, SWITCH};
use tests_blackbox::docker::dev::service;
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

use super::backups::{SECRET, add_target, restic, start_s3};
use super::setup::{NEVER, backed_up, next_copy};

const OFTEN: &str = "*/2 * * * * *";

fn manifest(backups: &str, runs: &str) -> String {
    let job = service("mail", "true", &format!("    triggers: {{schedule: [{{cron: '{runs}'}}]}}\n"));
    backed_up("p", backups, "keep: {last: 1}") + "jobs:\n" + &job
}

fn save(host: &Host, row: &str) {
    host.ok(&format!("echo {row} >data/volumes/p_a/_data/row; ctl backup run p"));
}

fn row(host: &Host) -> String {
    host.ok("cat data/volumes/p_a/_data/row")
}

/// The ids of the snapshots of `p` that have this provenance for the host's cluster.
fn snapshots(host: &Host, provenance: &str) -> BTreeSet<String> {
    let ids = host
        .ok(&format!("ctl backup list p -o json | jq -r '.items[] | select(.provenance == \"{provenance}\") | .name'"));
    ids.lines().map(str::to_owned).collect()
}

/// Lets scheduled backups apply `keep`.
fn prune(host: &Host) {
    host.apply(&manifest(OFTEN, NEVER));
    for _ in 0..2 {
        next_copy(host, "backup");
    }
    host.apply(&manifest(NEVER, NEVER));
}

#[test]
fn production_keeps_its_data_and_its_snapshots() {
    let cluster = Cluster::wired(4, Engines::Mixed);
    let safe = tempfile::tempdir().expect("a temporary directory");
    let ([production, rehearsal, restored, new], at) =
        ([0, 1, 2, 3].map(|at| &cluster.hosts[at]), safe.path().display());
    let (_s3, add, restic) = (start_s3(&cluster, safe.path()), add_target(safe.path()), restic(safe.path()));
    production.init();
    production.ok(&format!("{add} --new-password-file {at}/password --state-schedule '{NEVER}'"));
    let (key, add) = (production.ok("find w -name seal.key"), format!("{add} --password-file {at}/password"));
    production.ok(&format!("cp {key} {at}; sed s/{SECRET}/wrong-secret/ {at}/keys >wrong"));
    production.refuses(&format!("{add} --replace --env-file wrong"), "refuses the access key or its secret");
    production.apply(&manifest(OFTEN, OFTEN));
    production.ok(&format!("ctl alert add pager http://{SWITCH}:8080/pager; ctl server backup {at}/state"));
    production.apply(&manifest(NEVER, NEVER));
    save(production, "real");

    // From the Compose file.
    new.init();
    new.ok(&format!("{add}; ctl backup restore p --yes"));
    new.apply(&manifest(NEVER, NEVER));
    save(new, "rehearsed");
    production.ok("rm data/volumes/p_a/_data/row; ctl backup restore p --yes");
    assert_eq!(row(production), "real");

    // From the state, in which a job and the backups are due every two seconds.
    let restore = |host: &Host, flags: &[&str]| {
        host.ok(&format!("install -D -m 600 {at}/seal.key {key}"));
        host.ctl(
            &[&["server", "restore", &format!("{at}/state"), "--dir", &host.path(""), "--name", "other"], flags]
                .concat(),
        )
    };
    restore(production, &["--rehearsal"]).expect(1);
    restore(rehearsal, &["--rehearsal"]).expect(0);
    let newest_run = || rehearsal.get("jobs")[0]["runs"].as_array().and_then(|runs| Some(runs.last()?["name"].clone()));
    let (own, last_run) = (snapshots(production, "own"), newest_run());
    rehearsal.ok("ctl backup restore p --yes 2>&1 || true");
    assert_eq!(row(rehearsal), "real");
    rehearsal.apply(&manifest(OFTEN, OFTEN));
    rehearsal.refuses("ctl backup adopt", "is a rehearsal");
    assert_eq!((newest_run(), snapshots(rehearsal, "own").len()), (last_run, 0));
    assert!(!rehearsal.ok("ctl alert list 2>&1").contains("pager"));
    rehearsal.engine.destroy();

    // The same without the flag.
    restore(restored, &[]).expect(4);
    restored.ok(
        "ctl cluster adopt --force; ctl backup restore p --yes 2>&1 || true; echo other >data/volumes/p_a/_data/row",
    );
    prune(restored);
    assert_eq!((snapshots(production, "own"), snapshots(restored, "inherited")), (own.clone(), own));
    production.ok("ctl backup restore p --yes");
    assert_eq!(row(production), "real");

    // A cluster without snapshots of its own does not choose.
    let origin =
        production.ok("ctl backup list p -o json | jq -r 'first(.items[] | select(.provenance == \"own\")).origin'");
    let by_hand = format!("{restic} restore latest --tag project=p,cluster={origin},epoch=1 --target plain >&2");
    assert_eq!(new.ok(&format!("{by_hand}; cat plain/p_a/row")), "real");
    new.ok(&format!("{restic} forget {}", Vec::from_iter(snapshots(new, "own")).join(" ")));
    new.refuses("ctl backup restore p --yes", "several other clusters");
    assert!(
        new.ok(&format!("ctl backup restore p --from {origin} --yes 2>&1")).contains("was taken by another cluster")
    );
    assert_eq!(row(new), "real");

    production.engine.destroy();
    assert!(restored.ok("ctl backup list p 2>&1").contains("backup adopt"));
    restored.ok("ctl backup adopt");
    restored.apply(&manifest(OFTEN, NEVER));
    eventually("`keep` applies to the older snapshots", || snapshots(restored, "inherited").is_empty());
    new.ok("ctl backup list p -o json | jq -e '.items | length > 0'");
}
