//! Brings the settings of standby copies and backups back with a rollback or an undo.
//!
//! # Guarantees
//! - Each volume gets the settings that it has in the release that is restored.
//! - A setting that a later release has changed, without changing the restored services, keeps its later value.
//! - A volume that is still mounted loses no kind of copy. One that the rollback leaves keeps only the earlier ones.
//! - No snapshot is deleted that the last `keep` would have kept.

use proto_model::command;
use proto_model::compat::versions::{CONTENTS, OWN_SNAPSHOTS};
use proto_model::id::ServiceName;
use proto_model::spec::{BackupPolicy, CopyPolicy, ProjectSpec};
use std::collections::BTreeSet;

use crate::copies::backup::{self, keep_both};
use crate::model::project::mounted_volumes;
use crate::model::{Origin, Project, Release};
use crate::state::State;

/// `spec` is about to follow the project's present release, and does not come from a file.
pub(super) fn restore(state: &State, present: &Project, spec: &mut ProjectSpec, origin: &Origin) {
    for key in spec.volumes.keys().filter(|key| !present.volumes().contains_key(*key)) {
        let last = present.releases.iter().rfind(|release| release.spec.volumes.contains_key(key));
        spec.copies.extend(last.and_then(|release| Some((key.clone(), release.spec.copies.get(key)?.clone()))));
    }
    if state.version() >= CONTENTS && present.releases.iter().any(|release| !release.spec.copies.is_empty()) {
        for service in Vec::from_iter(spec.services.keys().cloned()) {
            follow_service(present, spec, &service);
        }
        match *origin {
            _ if state.version() < OWN_SNAPSHOTS => {}
            Origin::RolledBack { to, .. } | Origin::ProjectUndone { to } => {
                follow_release(state, present, spec, to, true)
            }
            Origin::Undone { to, .. } => follow_release(state, present, spec, to, false),
            _ => {}
        }
    }
}

/// What `restore` will change for an undo, whose operator has asked only for other containers.
pub(super) fn notices(state: &State, present: &Project, spec: &ProjectSpec, origin: &Origin) -> Vec<String> {
    let mut restored = spec.clone();
    if state.version() < OWN_SNAPSHOTS || restored == **present.spec() {
        return Vec::new();
    }
    restore(state, present, &mut restored, origin);
    let mut notices = Vec::new();
    for (key, volume) in &restored.volumes {
        let was = policy_of(present.spec(), &volume.name_in_docker(&spec.name, key)).cloned().unwrap_or_default();
        let now = restored.copies.get(key).cloned().unwrap_or_default();
        match &now.backup {
            _ if now.backup == was.backup => {}
            None => notices.push(format!("volume `{key}` is no longer backed up")),
            Some(BackupPolicy { target, schedule, .. }) => {
                let problem = backup::target(state, &spec.name, target).err().map(|why| {
                    format!(". Its backups will fail: {why}. To change the setting, run `{}`", command!("ctl apply"))
                });
                notices.push(format!(
                    "volume `{key}` gets its earlier `backup` setting, with the target {target} and the schedule `{}`{}",
                    schedule.expression,
                    problem.unwrap_or_default()
                ));
            }
        }
        match now.standby {
            _ if now.standby == was.standby => {}
            None => notices.push(format!("volume `{key}` loses its standby copy")),
            Some(_) => notices.push(format!("volume `{key}` gets its earlier `standby` setting")),
        }
    }
    notices
}

/// Without `is_whole`, only the volumes of the services that change go back to release `to`.
fn follow_release(state: &State, present: &Project, spec: &mut ProjectSpec, to: u64, is_whole: bool) {
    let (was, now) = (&**present.spec(), spec.clone());
    let restored = Vec::from_iter(now.services.keys().filter(|service| !is_alike(was, &now, service)));
    for (key, volume) in &now.volumes {
        let name = volume.name_in_docker(&now.name, key);
        let mounts = |spec: &ProjectSpec, service: &ServiceName| {
            mounted_volumes(spec, service).into_values().any(|own| own == name)
        };
        let user = restored.iter().copied().find(|service| mounts(&now, service) || mounts(was, service));
        // Each service goes back to what it ran before, which after a superseded update is not the same release for all.
        let has_user = |release: &&Release| user.is_none_or(|user| is_alike(&release.spec, &now, user));
        let earlier = present.numbered(to).filter(has_user);
        let earlier = earlier.or_else(|| user.and(present.releases.iter().rfind(has_user)));
        let Some(earlier) = earlier.filter(|_| is_whole || user.is_some()) else { continue };
        let is_mounted = |spec: &ProjectSpec| spec.services.keys().any(|service| mounts(spec, service));
        let then = policy_of(&earlier.spec, &name);
        let wishes = match is_mounted(was) && !is_mounted(&now) {
            true => Vec::from_iter(then),
            false => later_wishes(present, earlier, &restored, &name).chain(then).chain(now.copies.get(key)).collect(),
        };
        let last = present.releases.iter().rev().find_map(|release| policy_of(&release.spec, &name)?.backup.as_ref());
        let mut policy = combine(state, &now, &wishes);
        if let Some((backup, last)) = policy.as_mut().and_then(|policy| policy.backup.as_mut()).zip(last) {
            backup.keep = keep_both(backup.keep, last.keep);
            backup.wal_keep_ms = backup.wal_keep_ms.and(backup.wal_keep_ms.max(last.wal_keep_ms));
        }
        match policy {
            Some(policy) => spec.copies.insert(key.clone(), policy),
            None => spec.copies.remove(key),
        };
    }
}

fn is_alike(one: &ProjectSpec, other: &ProjectSpec, service: &ServiceName) -> bool {
    one.services.get(service) == other.services.get(service)
        && mounted_volumes(one, service) == mounted_volumes(other, service)
}

/// By the name in Docker, since a key may have meant another volume.
fn policy_of<'a>(spec: &'a ProjectSpec, docker_name: &str) -> Option<&'a CopyPolicy> {
    let means = |key: &str| spec.volumes.get(key).is_some_and(|it| it.name_in_docker(&spec.name, key) == docker_name);
    spec.copies.iter().find(|(key, _)| means(key)).map(|(_, policy)| policy)
}

/// The volume's settings from the releases after `earlier` that changed them and none of the services, newest first.
fn later_wishes<'a>(
    project: &'a Project,
    earlier: &'a Release,
    services: &'a [&ServiceName],
    docker_name: &'a str,
) -> impl Iterator<Item = &'a CopyPolicy> {
    let steps = project.releases.windows(2).rev().filter(move |step| step[0].number >= earlier.number);
    steps.filter_map(move |step| {
        let (before, after) = (&*step[0].spec, &*step[1].spec);
        let policy = policy_of(after, docker_name).filter(|policy| policy_of(before, docker_name) != Some(*policy));
        policy.filter(|_| services.iter().all(|service| is_alike(before, after, service)))
    })
}

/// Each kind of copy as the first wish that has it. A backup whose target or service is gone comes last.
fn combine(state: &State, spec: &ProjectSpec, wishes: &[&CopyPolicy]) -> Option<CopyPolicy> {
    let works = |backup: &BackupPolicy| {
        state.backup_target(&backup.target).is_some()
            && backup.hooks().all(|hook| spec.services.contains_key(&hook.service))
    };
    let mut backups = Vec::from_iter(wishes.iter().filter_map(|wish| wish.backup.as_ref()));
    backups.sort_by_key(|backup| !works(backup));
    let test = backups.iter().find_map(|backup| backup.test.clone());
    Some(CopyPolicy {
        max_pause_ms: wishes.first()?.max_pause_ms,
        standby: wishes.iter().find_map(|wish| wish.standby),
        backup: backups.first().map(|backup| BackupPolicy { test, ..(*backup).clone() }),
    })
}

/// Goes by mounts alone. That is all that an adoption can tell, and all that a rollback did before `OWN_SNAPSHOTS`.
fn follow_service(present: &Project, spec: &mut ProjectSpec, service: &ServiceName) {
    let had = mounted_volumes(present.spec(), service);
    for (key, name) in
        mounted_volumes(spec, service).into_iter().filter(|(_, name)| had.values().all(|old| old != name))
    {
        let Some((earlier, earlier_key)) = present.last_mounting(service, &name) else { continue };
        if let Some(then) = earlier.copies.get(&earlier_key).cloned() {
            // What the present file asks for this volume is the later wish.
            let now = spec.copies.remove(&key).unwrap_or_default();
            let (standby, backup) = (now.standby.or(then.standby), now.backup.or(then.backup));
            spec.copies
                .insert(key, CopyPolicy { standby, backup, max_pause_ms: now.max_pause_ms.or(then.max_pause_ms) });
        }
        let mounted =
            BTreeSet::from_iter(spec.services.keys().flat_map(|other| mounted_volumes(spec, other).into_keys()));
        for left in had.keys().filter(|left| !mounted.contains(*left) && !earlier.copies.contains_key(*left)) {
            spec.copies.remove(left);
        }
    }
}
