//! The restic on `PATH`, with a local repository.

use proto::streams::Input;
use proto::v1::restic_step::Command;
use proto::v1::{
    MirrorResult, Repository, ResticBackup, ResticCheck, ResticRestore, ResticStep, Retention, WalForget, WalList,
};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use super::*;
use crate::copies::restic::{Limits, Restic, init_timeout, perform, save_piece};
use crate::copies::step::{LeaderStream, Result};

/// With a node's limits, other tests and builds starve restic's key derivation until the deadline passes.
const LIMITS: Limits = Limits { niceness: 0, quick_within: Duration::from_secs(3600) };

async fn run_with(dir: &Path, password: &str, command: Command, sent: Vec<Input>) -> Result<MirrorResult> {
    let location = dir.join("repository").display().to_string();
    let repository = Some(Repository { location, password: password.into(), ..Default::default() });
    let (sender, inputs) = tokio::sync::mpsc::channel(8);
    sent.into_iter().for_each(move |input| sender.try_send(input).unwrap());
    let step = ResticStep { repository, command: Some(command), filter: None };
    let leader = LeaderStream { inputs, outputs: tokio::sync::mpsc::channel(1).0 };
    Box::pin(perform(&storage_in(dir), "m", "us", step, LIMITS, leader, &CancellationToken::new())).await
}

async fn run(dir: &Path, command: Command) -> Result<MirrorResult> {
    run_with(dir, "sesame", command, Vec::new()).await
}

fn backup(series: &str, file_name: &str) -> Command {
    let (keep, tags) = (Some(Retention { daily: 1, ..Default::default() }), vec!["volume=shop/a".into()]);
    Command::Backup(ResticBackup {
        series: series.into(),
        file_name: file_name.into(),
        keep,
        tags,
        generation: GENERATION,
        adopted_series: Vec::new(),
        spared: Vec::new(),
    })
}

#[test]
fn a_timeout_of_init_is_reported_as_a_timeout() {
    let after = |cause: &str| {
        let earlier = format!("restic failed: Fatal: unable to open config file: {cause}; Is there a repository?");
        init_timeout("timed out", &earlier)
    };
    assert_eq!(after("stat /r/config: no such file or directory"), "timed out");
    assert_eq!(after("Stat: The specified key does not exist."), "timed out");
    assert_eq!(after("no route to host"), "timed out. Likely cause: no route to host");
}

#[tokio::test]
async fn a_repository_is_created_once_and_needs_its_password() {
    let dir = tempfile::tempdir().unwrap();
    assert!(run(dir.path(), Command::Init(true)).await.unwrap().created);
    assert!(!run(dir.path(), Command::Init(true)).await.unwrap().created);
    assert_fails(run_with(dir.path(), "wrong", Command::Init(true), Vec::new()).await, "wrong password");
    assert_fails(run_with(dir.path(), "sesame", backup("s", "cut"), vec![Input::Data("x".into())]).await, "cancelled");
    assert_eq!(run(dir.path(), Command::List(true)).await.unwrap().snapshots, []);
}

#[tokio::test]
async fn a_backup_replaces_older_ones_of_its_series_and_is_restored() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let data = filled(&storage_in(dir)).await.restored();
    fs::create_dir(data.join("empty")).unwrap();
    fs::set_permissions(data.join("a"), fs::Permissions::from_mode(0o751)).unwrap();
    run(dir, Command::Init(true)).await.unwrap();
    let sent = vec![Input::Data("x".into()), Input::Eof(Default::default())];
    let other = run_with(dir, "sesame", backup("cluster", "state"), sent).await.unwrap();
    run(dir, backup("shop", "")).await.unwrap();
    let made = run(dir, backup("shop", "")).await.unwrap();
    assert_eq!((made.bytes, [other.warnings, made.warnings].concat()), (6, Vec::new()));
    assert_eq!(
        run(dir, Command::List(true)).await.unwrap().snapshots,
        [&other.snapshots[..], &made.snapshots].concat()
    );
    run(dir, Command::Check(ResticCheck { read_data: true })).await.unwrap();

    let restore = |second: &str| {
        let (snapshot, directories) = (made.snapshots[0].id.clone(), vec!["a".into(), second.into()]);
        run(dir, Command::Restore(ResticRestore { snapshot, directories, generation: 9, ..Default::default() }))
    };
    assert_fails(restore("absent").await, "has no volume `absent`");
    assert!(!data.exists());
    restore("empty").await.unwrap();
    let copy = claimed(&storage_in(dir), "m", "us").await.whole_copy(9).await.unwrap();
    assert_eq!(["a", "b"].map(|name| content(&copy.dir.join(name))), ["new", ""]);
    assert_eq!(copy.dir.join("a").metadata().unwrap().permissions().mode() & 0o777, 0o751);
}

#[tokio::test]
async fn a_listing_starts_again_when_a_snapshot_is_removed_under_it() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    run(dir, Command::Init(true)).await.unwrap();
    // The first run of restic lists this link, and cannot read it.
    let removed = dir.join("repository/snapshots").join("ab".repeat(32));
    std::os::unix::fs::symlink("gone", &removed).unwrap();
    let (location, wrapper) = (dir.join("repository").display().to_string(), dir.join("restic"));
    let script = format!("#!/bin/sh\nmkdir \"$0.ran\" 2>/dev/null || rm {}\nexec restic \"$@\"\n", removed.display());
    // Written by another process: a file that this one has open may be inherited by a fork, and is then busy.
    let write = ["-c", "printf %s \"$1\" >\"$0\" && chmod +x \"$0\""];
    assert!(std::process::Command::new("sh").args(write).arg(&wrapper).arg(script).status().unwrap().success());
    let repository = Repository { location, password: "sesame".into(), ..Default::default() };
    let ((leader, mut warnings), cancel) = (tokio::sync::mpsc::channel(1), CancellationToken::new());
    let mut restic = Restic::new(&storage_in(dir), repository, LIMITS, leader, &cancel).await.unwrap();
    restic.program.file = wrapper;
    restic.run(&["snapshots", "--no-lock", "--json"], restic.quick()).await.unwrap();
    assert_eq!(warnings.try_recv().ok(), None, "restic has waited for the storage");
}

#[tokio::test]
async fn a_snapshot_from_the_future_takes_no_place_of_the_retention() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    filled(&storage_in(dir)).await;
    run(dir, Command::Init(true)).await.unwrap();
    let Command::Backup(usual) = backup("shop", "") else { unreachable!() };
    let two = Command::Backup(ResticBackup { keep: Some(Retention { last: 2, ..Default::default() }), ..usual });
    run(dir, two.clone()).await.unwrap();
    let mut ahead = std::process::Command::new("restic");
    ahead.args(["backup", "--no-cache", "--stdin", "--host=shop", "--tag=wherry", "--time=2099-01-01 00:00:00", "-r"]);
    fs::write(dir.join("input"), "x").unwrap();
    ahead
        .arg(dir.join("repository"))
        .env("RESTIC_PASSWORD", "sesame")
        .stdin(fs::File::open(dir.join("input")).unwrap());
    assert!(ahead.output().unwrap().status.success());
    assert_eq!(run(dir, two).await.unwrap().warnings, [""; 0]);
    assert_eq!(run(dir, Command::List(true)).await.unwrap().snapshots.len(), 3);
}

#[tokio::test]
async fn pieces_of_a_log_are_no_backups_and_their_base_is_spared() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let data = filled(&storage_in(dir)).await.restored();
    run(dir, Command::Init(true)).await.unwrap();
    let base = run(dir, backup("shop", "")).await.unwrap().snapshots.remove(0);
    let location = dir.join("repository").display().to_string();
    let repository = Repository { location, password: "sesame".into(), ..Default::default() };
    let (leader, cancel) = (tokio::sync::mpsc::channel(1).0, CancellationToken::new());
    let restic = Restic::new(&storage_in(dir), repository, LIMITS, leader, &cancel).await.unwrap();
    save_piece(&restic, &data, "shop", &["wherry-wal".into(), "project=shop".into()]).await.unwrap();

    let Command::Backup(usual) = backup("shop", "") else { unreachable!() };
    let made = run(dir, Command::Backup(ResticBackup { spared: vec![base.id.clone()], ..usual })).await.unwrap();
    assert_eq!(run(dir, Command::List(true)).await.unwrap().snapshots, [&[base][..], &made.snapshots].concat());
    let pieces = async || {
        let wanted = WalList { tag: "project=shop".into(), since_unix_ms: 0 };
        run(dir, Command::WalList(wanted)).await.unwrap().snapshots
    };
    let [piece] = &pieces().await[..] else { panic!("the retention has removed the piece") };
    run(dir, Command::WalForget(WalForget { snapshots: vec![piece.id.clone()] })).await.unwrap();
    assert_eq!(pieces().await, []);
}
