//! What people ask of backups on an ordinary day, on one host.

use tests_blackbox::docker::IMAGE;
use tests_blackbox::docker::dev::{project, service};
use tests_blackbox::docker::engine_kind::Engines;
use tests_blackbox::docker::host::Host;
use tests_blackbox::docker::quorum::eventually;

use super::setup::{NEVER, backed_up, idle_db, status, with_local_target};
use crate::data::setup::until_says;

const RESTIC: &str = "restic -q -r repository -p password";

fn host() -> Host {
    with_local_target(Engines::Mixed.kind(0), |_| {})
}

/// All that a command prints, on one line.
fn said(host: &Host, script: &str) -> String {
    Vec::from_iter(host.ok(&format!("{{ {script}; }} 2>&1")).split_whitespace()).join(" ")
}

#[test]
fn a_backup_has_what_was_asked_for_or_says_what_it_lacks() {
    let host = &host();
    host.apply(&backed_up("p", NEVER, "before: 'cat /no/such/database | gzip >/a/dump.gz'"));
    host.refuses("ctl backup run p", "/no/such/database");

    host.apply(&backed_up("p", NEVER, "exclude: [cache], before: 'echo rows | gzip >/a/dump.gz'"));
    host.ok("cd data/volumes/p_a/_data; mkdir cache; touch cache/big; truncate -s 200M disk.img; ln -s $(printf 'caf\\351') link");
    let saved = said(host, "ctl backup run p");
    host.ok("ctl backup restore p --yes; cd data/volumes/p_a/_data; zcat dump.gz | grep -x rows; rmdir cache");
    // Which of the two depends on this machine's restic.
    let is_kept = |test: &str| host.sh(&format!("cd data/volumes/p_a/_data; {test}")).exit == 0;
    assert_ne!(saved.contains("p_a/disk.img"), is_kept("test $(du -m disk.img | cut -f1) -lt 100"), "{saved}");
    assert_ne!(saved.contains("p_a/link"), is_kept("test $(readlink link) = $(printf 'caf\\351')"), "{saved}");
}

#[test]
fn a_failed_hook_or_check_quotes_no_sealed_value() {
    let (host, fails) = (&host(), "'echo bad $$PW; exit 1'");
    host.ok("echo planted-one | ctl env set -p p PW");
    let apply = |settings: String| {
        host.apply(&backed_up("p", NEVER, &settings).replace("  db:\n", "  db:\n    environment: {PW: '${PW}'}\n"));
    };
    apply(format!("before: {fails}"));
    host.refuses("ctl backup run p", "bad (sealed)");
    apply(format!("test: {{schedule: '{NEVER}', check: {fails}}}"));
    host.refuses("ctl backup run p; ctl backup test p", "bad (sealed)");
    assert!(!said(host, "ctl events; ctl volume list -o json; ctl get alerts -o json").contains("planted-"));
}

#[test]
fn a_volume_whose_backups_have_ended_is_restored_only_by_name_or_if_it_is_missing() {
    let host = &host();
    let with = |old: &str, mounts: &str| {
        project("p", &[idle_db(mounts, "")])
            + &format!("volumes: {{a: {{x-wherry: {{backup: {{schedule: '{NEVER}', to: far}}}}}}, old: {old}}}\n")
    };
    let (rows, both) = (|| host.ok("cd data/volumes; cat p_a/_data/row p_old/_data/row"), "'a:/a', 'old:/old'");
    let write = |row: &str| host.ok(&format!("echo {row} | tee data/volumes/p_{{a,old}}/_data/row"));
    host.apply(&with(&format!("{{x-wherry: {{backup: {{schedule: '{NEVER}', to: far}}}}}}"), both));
    write("saved");
    host.ok("ctl backup run p");
    host.apply(&with("{}", both));
    write("newer");
    assert!(
        said(host, "ctl backup restore p --yes").contains("p/old is left as it is, because it is no longer backed up")
    );
    assert_eq!(rows(), "saved\nnewer");
    host.ok("ctl backup restore p/old --yes");
    assert_eq!(rows(), "saved\nsaved");

    host.apply(&with("{}", "'a:/a'"));
    eventually("the volume is removed", || host.sh("ctl volume remove p/old --yes").exit == 0);
    let restored = said(host, "ctl backup restore p --yes");
    assert!(restored.contains("It is missing, so it is restored from its last snapshot, taken "), "{restored}");
    assert_eq!(rows(), "saved\nsaved");
}

#[test]
fn a_refused_restore_can_be_repeated_and_brings_the_same_snapshot() {
    let host = &host();
    host.apply(&backed_up("p", NEVER, ""));
    host.ok("cd data/volumes/p_a/_data; echo good >row; ctl backup run p; echo corrupt >row");
    host.ok(&format!(
        "docker run -d --name reader --network none -v p_a:/a:ro --entrypoint /bin/sh {IMAGE} -c 'sleep 1d'"
    ));
    host.refuses("ctl backup restore p --yes", "stopping the tasks");
    assert_eq!(status(host, "backup")["outdated"], false, "no backup of the corrupt data is due");
    host.ok("docker rm -f reader");
    eventually("the restore succeeds", || host.sh("ctl backup restore p --yes").exit == 0);
    assert_eq!(host.ok("cat data/volumes/p_a/_data/row"), "good");
}

#[test]
fn the_restore_of_an_older_snapshot_says_how_to_keep_its_data() {
    let host = &host();
    host.apply(&backed_up("p", NEVER, ""));
    let save = |row: &str| host.ok(&format!("echo {row} >data/volumes/p_a/_data/row; ctl backup run p"));
    save("good");
    let restore = format!("ctl backup restore p --yes --snapshot {}", host.ok("ctl backup list p -o name"));
    assert!(!said(host, &restore).contains("backup run"));
    save("mistake");
    assert!(said(host, &restore).contains("To keep the restored data, run `ctl backup run p`"));
    host.ok("ctl backup run p; ctl backup restore p --yes; grep -x good data/volumes/p_a/_data/row");
}

#[test]
fn another_projects_snapshots_hide_none() {
    let host = &host();
    for name in ["quiet", "busy"] {
        host.apply(&backed_up(name, NEVER, ""));
        host.ok(&format!("echo {name} >data/volumes/{name}_a/_data/row; ctl backup run {name}"));
    }
    // Changing a snapshot's tags writes a new file, and the old one is put back.
    host.ok(&format!("{RESTIC} tag --tag project=busy --add copy; mkdir kept"));
    for round in 0..13 {
        host.ok(&format!(
            "cp -al repository/snapshots kept/{round}; {RESTIC} --no-cache tag --tag project=busy --add r{round}
            cp -aln kept/{round}/. repository/snapshots"
        ));
    }
    assert_eq!(host.ok("ls repository/snapshots | wc -l"), "8193");
    // The first listing fills restic's cache.
    eventually("the snapshots are listed", || host.sh("ctl backup list quiet").exit == 0);
    assert!(said(host, "ctl backup list quiet").contains("quiet/a"));
    assert!(said(host, "ctl backup list busy >listed").contains("the list is cut: 3192 older snapshots"));
    let hidden = host.ok(&format!(
        "ctl backup list busy -o name | sort >listed; {RESTIC} snapshots --json --tag project=busy | jq -r '.[].id' | sort >all
        comm -13 listed all | tail -n 1"
    ));
    host.ok(&format!(
        "rm data/volumes/*_a/_data/row; ctl backup restore quiet --yes; ctl backup restore busy --snapshot {hidden:.12} --yes"
    ));
    assert_eq!(host.ok("cat data/volumes/*_a/_data/row"), "busy\nquiet");
}

#[test]
fn the_printed_steps_make_a_volume_of_a_directory_that_was_taken_over() {
    let host = &host();
    host.write("compose.yaml", &project("p", &[idle_db("'./my rows:/a'", "")]));
    host.ok("mkdir 'my rows'; echo row >'my rows/row'; docker-compose up -d");
    until_says(host, "ctl apply 2>&1 || true", "--take-over");
    host.ok("ctl apply --take-over --allow host-paths");
    host.refuses("ctl volume backup \"p:$PWD/my rows\" rows.tar --yes", "(4)");
    let steps = said(host, "ctl backup run p || true");
    let quoted = Vec::from_iter(steps.split('`').skip(1).step_by(2));
    host.ok(&format!("{} && {}", quoted[0], quoted[1]));
    assert_eq!(quoted[2], "data:/a");
    host.apply(&backed_up("p", NEVER, "").replace("'a:/a'", "'data:/a'").replace("{a: {", "{data: {"));
    host.ok("ctl backup run p; ctl exec p/db grep -x row /a/row; grep -x row 'my rows/row'");
}

#[test]
fn a_run_with_another_command_does_not_end_a_jobs_failure() {
    let host = &Host::alone(Engines::Mixed.kind(0));
    host.apply(
        &(project("p", &[idle_db("", "")]) + "jobs:\n" + &service("dump", "exit 3", "    triggers: {manual: true}\n")),
    );
    host.sh("ctl run p/dump").expect(3);
    until_says(host, "ctl get alerts", "p/dump");
    host.ok("ctl run --entrypoint ls p/dump /");
    until_says(host, "ctl get runs", "ran another command");
    assert!(host.ok("ctl get alerts").contains("p/dump") && host.ok("ctl get jobs").contains("failed"));
}

#[test]
fn a_restic_that_is_too_old_is_named_and_its_upgrade_is_noticed() {
    let host = &with_local_target(Engines::Mixed.kind(0), |host| {
        let path = host.ok("mkdir bin; echo $PWD/bin:$PATH");
        host.variables.push(("PATH", path));
    });
    host.apply(&backed_up("p", NEVER, ""));
    let install =
        |script: &str| host.ok(&format!("printf '#!/bin/sh\\n%s\\n' '{script}' >new; chmod +x new; mv new bin/restic"));
    let real = host.ok("command -v restic");
    let backup = || {
        let said = host.ctl(&["backup", "run", "p"]);
        said.out + &said.err
    };
    install("echo restic 0.12.1");
    eventually("the version is named", || backup().contains("does not work"));
    install(&format!("exec {real} \"$@\""));
    eventually("a backup is made", || backup().contains("saved p/a"));
}
