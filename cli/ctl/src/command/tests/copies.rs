//! Moves, standby copies and backups against a scripted server.

use std::os::unix::fs::PermissionsExt;

use proto::v1;
use tonic::Status;

use super::fake::*;
use crate::client::copies::CopyCall;

fn world() -> World {
    let mut snapshot = shop(vec![service("shop/db", "running", 1, 1)], vec![task(1, "shop/db.1", "ready")]);
    let beta = v1::NodeInfo { id: "00000000000000fe".into(), hostname: "beta".into(), ..Default::default() };
    snapshot.nodes.push(v1::Node { info: Some(beta), state: "ready".into(), ..Default::default() });
    let standby = v1::CopyStatus {
        place: "beta".into(),
        taken_at_unix_ms: Some(NOW - 40_000),
        problem: "disk full".into(),
        ..Default::default()
    };
    snapshot.volumes.push(v1::Volume {
        project: "shop".into(),
        name: "data".into(),
        docker_name: "shop_data".into(),
        node: "00000000000000ff".into(),
        state: "in-use".into(),
        services: vec!["shop/db".into()],
        standby: Some(standby),
        needed: true,
        ..Default::default()
    });
    let backup = |id: &str, at_unix_ms, bytes, keys: &[&str]| v1::BackupSnapshot {
        id: id.into(),
        at_unix_ms,
        bytes,
        project: "blog".into(),
        volumes: keys.iter().map(|key| (key.to_string(), format!("blog_{key}"))).collect(),
        ..Default::default()
    };
    let world = World::new(snapshot);
    world.copies.script().listed.backups =
        vec![backup("a1", 1, 900, &["db"]), backup("a2", 2, 900, &["db", "files"]), backup("b3", 3, 10, &["db"])];
    world
}

async fn check(world: &mut World, line: &str, code: u8, said: &[&str]) {
    let earlier = world.err.text().len();
    let (exit, err) = (world.ctl(line).await, world.err.text().split_off(earlier));
    assert!(exit == code && said.iter().all(|part| err.contains(part)), "{line} exited with {exit}: {err}");
}

fn restored(world: &World) -> Vec<String> {
    let told = |call: &CopyCall| match call {
        CopyCall::Restore(request) => format!("{} {}", request.snapshot, request.volumes.join(",")),
        other => panic!("{other:?}"),
    };
    world.copies.script().calls.iter().map(told).collect()
}

#[tokio::test]
async fn a_standby_copy_is_listed_and_promoted_with_its_age() {
    let mut world = world();
    check(&mut world, "volume list", 0, &["standby copy of shop/data: disk full"]).await;
    assert!(world.out.text().contains("40s ago on beta") && !world.out.text().contains("BACKUP"));
    check(&mut world, "volume promote data", 0, &["on beta is 40s old"]).await;
    let request = v1::PromoteVolumeRequest { project: "shop".into(), volume: "data".into(), detach: false };
    assert_eq!(world.copies.script().calls, [CopyCall::Promote(request)]);
}

#[tokio::test]
async fn a_promotion_without_a_result_is_an_unknown_outcome_and_is_not_repeated() {
    for end in [None, Some(Err(Status::unavailable("the leader is gone")))] {
        let mut world = world();
        let progress = v1::CopyProgress { message: "copying".into(), ..Default::default() };
        world.copies.script().streams.push_back([Ok(progress)].into_iter().chain(end).collect());
        check(&mut world, "volume promote data", 4, &["outcome is unknown", "before you run the command again"]).await;
        assert_eq!((world.copies.script().calls.len(), world.out.text().as_str()), (1, ""));
    }
}

#[tokio::test]
async fn a_move_or_backup_that_a_lost_leader_has_not_finished_is_repeated_but_not_for_ever() {
    for line in ["volume move data --to beta", "backup run shop"] {
        for (losses, code, calls) in [(1, 0, 2), (3, 4, 3)] {
            let mut world = world();
            world.copies.script().streams.extend((0..losses).map(|_| Vec::new()));
            check(&mut world, line, code, &["starting it again"]).await;
            assert_eq!(world.copies.script().calls.len(), calls);
        }
    }
}

#[tokio::test]
async fn a_move_takes_the_lock_itself_only_in_an_old_cluster() {
    let mut world = world();
    check(&mut world, "volume move data --to beta", 0, &[]).await;
    assert!(world.out.text().ends_with("it is done\n"), "the result is the server's, and is not said again");
    world.copies.script().streams.push_back(vec![Err(Status::unimplemented(""))]);
    // The fake has no locks.
    check(&mut world, "volume move data --to beta", 1, &["older than this ctl"]).await;
}

#[tokio::test]
async fn a_drain_tries_each_volume_once() {
    let mut world = world();
    world.copies.script().streams.push_back(vec![Err(Status::failed_precondition("no node has space"))]);
    let client = world.session.client().await.unwrap();
    let staying =
        Box::pin(crate::command::volume::evacuate::run(&mut world.session, &client, "00000000000000ff", true)).await;
    assert_eq!(staying.unwrap(), ["shop/data"]);
    assert_eq!(world.err.text(), "note: volume shop/data cannot move: no node has space\n");
}

#[tokio::test]
async fn a_new_password_outlives_a_failure_and_is_never_overwritten() {
    let mut world = world();
    let (add, file) = ("backup target add offsite /repo", world.session.dir.join("pw"));
    check(&mut world, add, 2, &["losing the cluster would make the backups unreadable"]).await;
    check(&mut world, &format!("{add} --new-password-file pw --env KEY=hidden"), 2, &[]).await;
    check(&mut world, &format!("{add} --new-password-file pw --state-schedule never"), 2, &[]).await;
    assert!(!file.exists() && !world.err.text().contains("hidden"));
    world.copies.script().streams.push_back(vec![]);
    check(&mut world, &format!("{add} --new-password-file pw"), 4, &["--password-file pw"]).await;
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    check(&mut world, &format!("{add} --new-password-file pw"), 1, &["not overwritten"]).await;
    std::fs::write(world.session.dir.join("keys"), "# S3\r\nexport KEY='a$b#='\r\n").unwrap();
    check(&mut world, &format!("{add} --password-file pw --env-file keys --state-schedule @daily"), 0, &["seal.key"])
        .await;
    let calls = world.copies.script().calls.clone();
    let [CopyCall::PutTarget(first), CopyCall::PutTarget(second)] = &calls[..] else { panic!("{calls:?}") };
    assert_eq!(second.state_keep, Some(v1::Retention { daily: 7, weekly: 4, ..Default::default() }));
    let [first, second] = [first, second].map(|request| request.repository.clone().unwrap());
    assert_eq!((first.password.len(), &first.password), (64, &second.password));
    assert_eq!(second.environment["KEY"], "a$b#=");
}

#[tokio::test]
async fn a_project_that_does_not_exist_gets_the_newest_snapshot_of_each_volume() {
    let mut world = world();
    check(&mut world, "backup restore blog", 0, &["only part of snapshot a2", "`--snapshot a2`", "`ctl apply`"]).await;
    assert_eq!(restored(&world), ["b3 db", "a2 files"]);
}

#[tokio::test]
async fn a_restore_does_not_guess() {
    let mut world = world();
    check(&mut world, "backup restore blog --snapshot a", 1, &["several snapshots"]).await;
    check(&mut world, "backup restore blog/files --snapshot b", 1, &["no snapshot `b` of blog/files"]).await;
    check(&mut world, "backup restore blog --as copy", 2, &["works with only one volume"]).await;
    assert!(crate::args::Args::of_words("ctl backup restore blog/".split(' ')).is_err());
    world.copies.script().listed.problems.push("offsite does not answer".into());
    for line in ["backup restore blog", "backup list"] {
        check(&mut world, line, 1, &["offsite does not answer"]).await;
    }
    check(&mut world, "backup restore blog --snapshot a2", 0, &[]).await;
    assert_eq!(restored(&world), ["a2 db,files"]);
}

#[tokio::test]
async fn the_removal_of_a_node_names_its_standby_copies() {
    check(&mut world(), "node remove beta", 0, &["beta has the standby copy of volume shop/data"]).await;
}

#[tokio::test]
async fn a_snapshot_from_after_an_empty_start_is_restored_only_by_its_id() {
    let mut world = world();
    world.copies.script().listed.backups[2].before_empty_start.insert("db".into(), "a2".into());
    check(&mut world, "backup list", 0, &[]).await;
    assert_eq!(world.out.text().matches("blog/db (started empty)").count(), 1);
    check(&mut world, "backup restore blog --yes", 1, &["a2 is the last snapshot from before", "--snapshot"]).await;
    check(&mut world, "backup restore blog/files", 0, &[]).await;
    check(&mut world, "backup restore blog --snapshot b3", 0, &["blog/db was replaced by an empty one"]).await;
    assert_eq!(restored(&world), ["a2 files", "b3 db"]);
}

#[tokio::test]
async fn a_file_of_keys_may_have_any_line_ends_and_a_doubtful_comment_is_named() {
    let mut world = world();
    std::fs::write(world.session.dir.join("keys"), "# S3\rA=1 # first\rB='2 # 3' # it's quoted\r\nC=$4#\n").unwrap();
    let line = "backup target add offsite /repo --new-password-file pw --env-file keys";
    check(&mut world, line, 0, &["keys:2: the `#`", "of A."]).await;
    assert_eq!(world.err.text().matches("warning").count(), 1);
    let calls = world.copies.script().calls.clone();
    let [CopyCall::PutTarget(request)] = &calls[..] else { panic!("{calls:?}") };
    let values = Vec::from_iter(request.repository.clone().unwrap().environment.into_values());
    assert_eq!(values, ["1 # first", "2 # 3", "$4#"]);
}

#[tokio::test]
async fn the_schedule_of_a_target_is_normalised_and_said_in_words() {
    let mut world = world();
    let line = "backup target add offsite /repo --new-password-file pw --state-schedule @Weekly";
    check(&mut world, line, 0, &["state runs at 00:00 every Sunday (UTC)"]).await;
    let calls = world.copies.script().calls.clone();
    let [CopyCall::PutTarget(request)] = &calls[..] else { panic!("{calls:?}") };
    assert_eq!(request.state_schedule.as_ref().unwrap().expression, "@weekly");
}

/// Adds a snapshot of `blog/db` for each origin, each newer than the one before.
fn taken_by(world: &World, origins: &[(&str, v1::BackupProvenance, &[&str])]) {
    let backups = (1..).zip(origins).map(|(at_unix_ms, (origin, provenance, succeeds))| v1::BackupSnapshot {
        id: format!("of-{origin}"),
        at_unix_ms,
        project: "blog".into(),
        volumes: [("db".to_owned(), "blog_db".to_owned())].into(),
        origin: origin.to_string(),
        cluster: origin.split('.').next().unwrap().to_owned(),
        provenance: (*provenance).into(),
        succeeds: succeeds.iter().map(ToString::to_string).collect(),
        ..Default::default()
    });
    world.copies.script().listed.backups = backups.collect();
}

#[tokio::test]
async fn a_restore_takes_the_clusters_own_data_and_does_not_choose_between_others() {
    use v1::BackupProvenance::{Foreign, Inherited, Own};
    let mut world = world();
    taken_by(&world, &[("c.2", Own, &[]), ("c", Inherited, &[]), ("rehearsal", Foreign, &[])]);
    check(&mut world, "backup restore blog", 0, &[]).await;
    check(&mut world, "backup restore blog --from rehearsal", 0, &[]).await;
    check(&mut world, "backup restore blog --from none", 1, &["no backup of blog from cluster `none`"]).await;
    taken_by(&world, &[("c", Inherited, &[]), ("c.3", Foreign, &[])]);
    check(&mut world, "backup restore blog", 1, &["1. cluster c:", "2. cluster c.3:"]).await;
    taken_by(&world, &[("c.3", Foreign, &[]), ("c", Inherited, &[]), ("rehearsal", Foreign, &[])]);
    check(&mut world, "backup restore blog", 0, &[]).await;
    taken_by(&world, &[("c", Foreign, &[]), ("c.3", Foreign, &[])]);
    check(&mut world, "backup restore blog --yes", 1, &["1. cluster c:", "2. cluster c.3:", "--from CLUSTER"]).await;
    taken_by(&world, &[("c", Foreign, &[]), ("c.3", Foreign, &["c"])]);
    check(&mut world, "backup restore blog", 0, &[]).await;
    assert_eq!(restored(&world), ["of-c.2 db", "of-rehearsal db", "of-c db", "of-c.3 db"]);
}

#[tokio::test]
async fn a_cluster_that_is_named_comes_before_the_one_whose_snapshots_it_has_adopted() {
    use v1::BackupProvenance::{Foreign, Inherited, Own};
    for provenance in [Own, Inherited] {
        let mut world = world();
        taken_by(&world, &[("c", provenance, &[]), ("c.3", Foreign, &["c"])]);
        check(&mut world, "backup restore blog --from c.3", 0, &[]).await;
        assert_eq!(restored(&world), ["of-c.3 db"]);
    }
}

#[tokio::test]
async fn after_a_rollback_a_key_gets_the_snapshot_of_the_volume_that_it_means_again() {
    let mut world = world();
    let of = |at_unix_ms, name: &str| v1::BackupSnapshot {
        id: name.to_owned(),
        at_unix_ms,
        project: "shop".into(),
        volumes: [("data".to_owned(), name.to_owned())].into(),
        ..Default::default()
    };
    world.copies.script().listed.backups = vec![of(1, "shop_data"), of(2, "pg17")];
    check(&mut world, "backup restore shop/data", 0, &[]).await;
    assert_eq!(restored(&world), ["shop_data data"]);
}
