//! The pools of files and of mounted secrets: shares, sums, uploads that wait, and projects that were larger before.

use proto_model::id::{BlobDigest, ProjectName};
use proto_model::limits::BLOB_MAX_BYTES;
use proto_model::pool::Pool;
use proto_model::spec::{BlobKind, ContainerSpec, FileMount, ProjectSpec, ServiceSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use super::world::{World, stamped};
use crate::model::blob::BLOB_KEPT_MS;
use crate::model::{Asker, Content, Quota, SettingsChange};
use crate::outcome::{Outcome, Rejection};
use crate::{Command, POOLS, Stamped, apply, pools};

/// With its overhead, a file of this size counts as 100 KiB.
const SIZE: usize = 99 << 10;

fn project(name: &str) -> ProjectName {
    name.parse().unwrap()
}

fn digest(number: u32) -> BlobDigest {
    BlobDigest(format!("{number:064}"))
}

fn blob(number: u32, size: usize) -> Command {
    Command::PutBlob {
        digest: digest(number),
        kind: BlobKind::Secret,
        content: Content::Plain { bytes: vec![0; size] },
    }
}

/// Uploads these secrets, and applies a service that mounts them.
fn release(world: &mut World, name: &str, secrets: Range<u32>, replicas: u32) -> Result<(), String> {
    secrets.clone().for_each(|number| _ = world.done(blob(number, SIZE)));
    let file = |number| {
        let (name, target) = (format!("s{number}"), format!("/run/secrets/s{number}"));
        FileMount { kind: BlobKind::Secret, name, digest: digest(number), target, uid: 0, gid: 0, mode: 0o444 }
    };
    let mut container = ContainerSpec { image: "web:1".to_owned(), ..ContainerSpec::default() };
    (container.files, container.limits.memory_bytes) = (secrets.map(file).collect(), Some(8 << 20));
    let service = ServiceSpec { container: Arc::new(container), replicas, ..ServiceSpec::default() };
    let spec = ProjectSpec {
        name: project(name),
        services: [("web".parse().unwrap(), service)].into(),
        volumes: BTreeMap::new(),
        networks: BTreeSet::new(),
        directories: BTreeMap::new(),
        copies: BTreeMap::new(),
    };
    result(world.say(Command::PutProject { spec: Box::new(spec), expected_release: None, prune: false }))
}

fn result(outcome: Outcome) -> Result<(), String> {
    match outcome {
        Outcome::Rejected(Rejection::Inadmissible(found)) => Err(format!("{}; {}", found[0].message, found[0].hint)),
        Outcome::Rejected(why) => Err(why.to_string()),
        _ => Ok(()),
    }
}

fn limit(world: &mut World, name: Option<&str>, pool: Pool, bytes: Option<u64>) {
    world.done(Command::ChangeSettings { project: name.map(project), change: SettingsChange::Limit { pool, bytes } });
}

#[track_caller]
fn assert_refused(result: Result<(), String>, words: &str) {
    assert!(result.as_ref().is_err_and(|why| why.contains(words)), "{result:?}");
}

#[test]
fn files_beyond_the_share_are_refused_until_an_admin_raises_it() {
    let mut world = World::of_version(POOLS, None);
    assert_eq!(release(&mut world, "shop", 0..163, 1), Ok(()));
    assert_eq!(pools::used(&world.0, &project("shop"), Pool::Files), 16_300 << 10);
    assert_refused(release(&mut world, "shop", 0..164, 1), "`ctl quota set shop --limit files=SIZE`");
    assert_eq!(release(&mut world, "blog", 0..1, 1), Ok(()));
    limit(&mut world, Some("shop"), Pool::Files, Some(20 << 20));
    assert_eq!(release(&mut world, "shop", 0..164, 1), Ok(()));
    limit(&mut world, Some("shop"), Pool::Files, None);
    assert_refused(release(&mut world, "shop", 0..165, 1), "its share is 16.0 MiB");
}

#[test]
fn the_sum_of_all_projects_has_a_limit() {
    for pool in [Pool::Files, Pool::MountedSecrets] {
        let mut world = World::of_version(POOLS, None);
        limit(&mut world, None, pool, Some(500 << 10));
        assert_eq!(release(&mut world, "shop", 0..3, 1), Ok(()));
        assert_eq!(release(&mut world, "blog", 3..5, 1), Ok(()));
        let hint = format!("--all-projects --limit {pool}=SIZE");
        assert_refused(release(&mut world, "blog", 3..6, 1), &hint);
        assert_eq!(release(&mut world, "blog", 6..8, 1), Ok(()), "it does not grow");
        assert_eq!(pools::used_by_all(&world.0, pool), 500 << 10);
    }
}

#[test]
fn stored_secrets_count_too() {
    let mut world = World::of_version(POOLS, None);
    limit(&mut world, Some("shop"), Pool::Files, Some(200 << 10));
    assert_eq!(release(&mut world, "shop", 0..1, 1), Ok(()));
    let mut store = |name: &str, number| {
        world.done(blob(number, SIZE));
        let change = SettingsChange::PutSecret { name: name.to_owned(), digest: digest(number), replace: true };
        result(world.say(Command::ChangeSettings { project: Some(project("shop")), change }))
    };
    assert_eq!(store("one", 1), Ok(()));
    assert_refused(store("two", 2), "its share is 200.0 KiB");
    assert_eq!(store("one", 2), Ok(()));
}

#[test]
fn stored_secrets_leave_room_for_the_releases_that_a_project_can_return_to() {
    let mut world = World::of_version(POOLS, None);
    limit(&mut world, Some("shop"), Pool::Files, Some(200 << 10));
    assert_eq!([release(&mut world, "shop", 0..2, 1), release(&mut world, "shop", 0..0, 1)], [Ok(()), Ok(())]);
    world.done(blob(2, SIZE));
    let change = SettingsChange::PutSecret { name: "one".to_owned(), digest: digest(2), replace: true };
    let outcome = world.say(Command::ChangeSettings { project: Some(project("shop")), change });
    assert_refused(result(outcome), "its share is 200.0 KiB");
}

#[test]
fn files_that_only_one_off_containers_keep_count_as_unused() {
    let mut world = World::of_version(POOLS, None);
    limit(&mut world, Some("shop"), Pool::Files, Some(100 << 10));
    for number in 0..12 {
        assert_eq!(release(&mut world, "shop", number..number + 1, 1), Ok(()));
        let (name, options) = (format!("web-run-{number}").parse().unwrap(), Box::default());
        assert_eq!(result(world.say(Command::Run { service: "shop/web".parse().unwrap(), name, options })), Ok(()));
    }
    let by = Asker { who: "operator/ada".to_owned(), from: String::new(), project: Some(project("shop")) };
    let outcome = apply(&mut world.0, &Stamped { by: Some(by), ..stamped(2 * BLOB_KEPT_MS, blob(12, SIZE)) });
    assert_refused(result(outcome), "300.0 KiB of configs and secrets that no release uses");
}

#[test]
fn mounted_secrets_count_for_each_replica_and_stay_within_the_quota_of_memory() {
    let mut world = World::of_version(POOLS, None);
    assert_eq!(release(&mut world, "shop", 0..100, 13), Ok(()));
    let scale = |replicas| Command::ScaleService { service: "shop/web".parse().unwrap(), replicas };
    assert_refused(result(world.say(scale(14))), "--limit mounted-secrets=SIZE");
    assert_refused(release(&mut world, "shop", 0..100, 14), "its share is 128.0 MiB");
    let (name, options) = ("web-run-1".parse().unwrap(), Box::default());
    let run = Command::Run { service: "shop/web".parse().unwrap(), name, options };
    assert_refused(result(world.say(run)), "its share is 128.0 MiB");

    let change = SettingsChange::Quota(Quota { memory_bytes: Some(64 << 20), ..Quota::default() });
    world.done(Command::ChangeSettings { project: Some(project("blog")), change });
    assert_eq!(release(&mut world, "blog", 0..100, 6), Ok(()));
    assert_refused(release(&mut world, "blog", 0..100, 7), "its share is 64.0 MiB");
}

#[test]
fn a_project_that_is_over_its_share_after_the_upgrade_is_updated_and_rolled_back() {
    let mut world = World::of_version(POOLS - 1, None);
    assert_eq!(release(&mut world, "shop", 0..200, 8), Ok(()));
    world.done(Command::RaiseVersion { to: POOLS });
    assert_eq!(release(&mut world, "shop", 1..201, 8), Ok(()));
    assert_refused(release(&mut world, "shop", 0..201, 8), "its share is 16.0 MiB");
    assert_refused(release(&mut world, "shop", 0..200, 9), "its share is 128.0 MiB");
    assert_eq!(release(&mut world, "shop", 0..1, 1), Ok(()));
    assert_eq!(result(world.say(Command::UndoProject { project: project("shop"), to: Some(1) })), Ok(()));
    assert_eq!(pools::used(&world.0, &project("shop"), Pool::Files), 20_000 << 10);
    assert!(world.replayed() == world.0);
}

#[test]
fn uploads_that_no_release_uses_are_bounded_for_each_caller() {
    let mut world = World::of_version(POOLS, None);
    let mut upload = |restricted_to: Option<&str>, at, number| {
        let by = Asker { who: "operator/ada".to_owned(), from: String::new(), project: restricted_to.map(project) };
        result(apply(&mut world.0, &Stamped { by: Some(by), ..stamped(at, blob(number, BLOB_MAX_BYTES)) }))
    };
    assert_eq!((0..400).filter(|number| upload(Some("shop"), 0, *number).is_ok()).count(), 65);
    assert_refused(upload(Some("shop"), 0, 400), "at most 32.0 MiB are allowed");
    assert_eq!(upload(Some("shop"), 0, 0), Ok(()), "it is there already");
    assert_eq!(upload(Some("blog"), 0, 400), Ok(()));
    assert_refused(upload(Some("shop"), 0, 400), "at most 32.0 MiB"); // It learns nothing of what blog has.
    assert_eq!((500..900).filter(|number| upload(None, 0, *number).is_ok()).count(), 261);
    assert_eq!(upload(Some("shop"), BLOB_KEPT_MS, 401), Ok(()));
}

#[test]
fn before_the_pools_no_upload_is_refused_and_no_limit_can_be_set() {
    let by = Asker { who: "operator/ada".to_owned(), from: String::new(), project: Some(project("shop")) };
    let mut world = World::of_version(POOLS - 1, Some(by));
    (0..70).for_each(|number| _ = world.done(blob(number, BLOB_MAX_BYTES)));
    let change = SettingsChange::Limit { pool: Pool::Files, bytes: Some(1) };
    assert!(matches!(world.refused(Command::ChangeSettings { project: None, change }), Rejection::TooNew { .. }));
}
