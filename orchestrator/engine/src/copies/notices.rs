//! What `ctl plan` and `ctl apply` say about the copies of a manifest's volumes.

use proto_model::command;
use proto_model::duration::age;
use proto_model::id::ServiceName;
use proto_model::spec::{CopyPolicy, ProjectSpec, ServiceSpec, database_of, is_database_directory};
use std::collections::BTreeSet;

use super::backup;
use super::group::takes_copies;
use crate::notice::{NoticeKind, Notices};
use crate::placement::filter::check_eligible;
use crate::state::State;
use crate::words::span;

const NODES_NAMED: usize = 3;

pub fn of(state: &State, spec: &ProjectSpec, all: &mut Notices) {
    let present = state.project(&spec.name).map(|project| project.spec());
    let mut notices = Vec::new();
    for (key, policy) in &spec.copies {
        let name = spec.volumes.get(key).map(|volume| volume.name_in_docker(&spec.name, key)).unwrap_or_default();
        if let Some(owner) = state.recorded_owner(&name).filter(|owner| **owner != spec.name) {
            notices.push(format!(
                "volume `{key}` is not copied: copies can only be configured in the Compose file of project \
                     {owner}, which owns it"
            ));
        } else if let Some(policy) = &policy.backup {
            let problems = backup_problems(state, spec, key, &policy.target);
            notices.extend(problems.into_iter().map(|why| format!("volume `{key}` cannot be backed up yet: {why}")));
            if !starts_empty(state, spec, key, &name) {
                continue;
            }
            if let Some(earlier) = present.as_ref().and_then(|present| replaced_by(present, spec, key)) {
                notices.push(format!(
                    "volume `{key}` starts empty, in place of `{earlier}`; that volume keeps its data, but has \
                     copies only if the file still asks for them"
                ));
            } else if backup::target(state, &spec.name, &policy.target).is_ok() {
                notices.push(format!(
                    "volume `{key}` starts empty; only if an earlier deployment has left snapshots of it in the backup \
                     target `{}`, restore them with `{}`",
                    policy.target,
                    command!("ctl backup restore {}/{}", spec.name, key)
                ));
            }
        }
    }
    all.add(NoticeKind::CopyProblem, std::mem::take(&mut notices));
    for (key, was) in
        present.iter().flat_map(|present| &present.copies).filter(|(key, _)| spec.volumes.contains_key(*key))
    {
        let now = spec.copies.get(key).cloned().unwrap_or_default();
        notices.extend(
            (was.standby.is_some() && now.standby.is_none()).then(|| {
                format!("volume `{key}` loses its standby copy, because the file does not set `standby` for it")
            }),
        );
        notices.extend(
            (was.backup.is_some() && now.backup.is_none()).then(|| {
                format!("volume `{key}` is no longer backed up, because the file does not set `backup` for it")
            }),
        );
        notices.extend(weakened(key, was, &now));
    }
    all.add(NoticeKind::CopiesEnded, notices);
    for (key, now) in &spec.copies {
        let was = present.and_then(|present| present.copies.get(key));
        if now.needs_postgres() && database_of(spec, key).is_none() {
            let text =
                format!("no service writes to volume `{key}`, so `standby.sync` and `backup.wal` have no effect");
            all.add(NoticeKind::CopyProblem, [text]);
        } else {
            all.add(NoticeKind::AboutData, begun(key, was, now));
        }
    }
    spec.services.iter().for_each(|(name, service)| of_standby(state, spec, name, service, all));
}

/// What a database loses while its standby copy or its backups stay.
fn weakened(key: &str, was: &CopyPolicy, now: &CopyPolicy) -> Vec<String> {
    let sync = (was.sync().is_some() && now.standby.is_some() && now.sync().is_none()).then(|| {
        format!("volume `{key}` loses its follower, so a failover will lose the commits since the last standby copy")
    });
    let wal = match (was.wal_keep_ms(), now.wal_keep_ms()) {
        (Some(_), None) if now.backup.is_some() => {
            Some(format!("the write-ahead log of volume `{key}` is no longer backed up"))
        }
        (Some(was), Some(now)) if now < was => {
            Some(format!("the write-ahead log of volume `{key}` is kept for {} instead of {}", age(now), age(was)))
        }
        _ => None,
    };
    sync.into_iter().chain(wal).collect()
}

/// An apply ends before a new protection is in place.
fn begun(key: &str, was: Option<&CopyPolicy>, now: &CopyPolicy) -> Vec<String> {
    let sync = (now.sync().is_some() && was.and_then(CopyPolicy::sync).is_none()).then(|| {
        format!(
            "volume `{key}` gets a follower once its database runs. Until `{}` shows `in sync`, the loss of its node \
             can lose commits",
            command!("ctl volume list")
        )
    });
    let wal = (now.wal_keep_ms().is_some() && was.and_then(CopyPolicy::wal_keep_ms).is_none()).then(|| {
        format!(
            "volume `{key}` can be restored to a time only from its next backup on; `{}` shows the span",
            command!("ctl backup list")
        )
    });
    sync.into_iter().chain(wal).collect()
}

/// The other volume that a service has had so far where it is to mount `key`.
fn replaced_by<'a>(present: &'a ProjectSpec, spec: &ProjectSpec, key: &str) -> Option<&'a str> {
    spec.services.iter().find_map(|(name, service)| {
        let new = service.container.mounts.iter().find(|mount| mount.volume() == Some(key))?;
        let old = present.services.get(name)?.container.mounts.iter().find(|mount| mount.target == new.target)?;
        old.volume().filter(|earlier| *earlier != key)
    })
}

fn starts_empty(state: &State, spec: &ProjectSpec, key: &str, docker_name: &str) -> bool {
    spec.services.values().flat_map(|service| &service.container.mounts).any(|mount| mount.volume() == Some(key))
        && !state.records_of(docker_name).any(|volume| volume.is_live())
        && state.found_on(docker_name).all(|(_, found)| found.is_empty)
}

/// For the database volumes that are new in this release and have no copy, so that each is mentioned once.
pub fn uncopied_databases(state: &State, spec: &ProjectSpec) -> Vec<String> {
    let mounts = spec.services.values().flat_map(|service| &service.container.mounts);
    let of_databases = mounts.filter(|m| !m.read_only && is_database_directory(&m.target));
    let is_new = |key: &&str| state.project(&spec.name).is_none_or(|project| !project.volumes().contains_key(*key));
    let is_plain = |key: &&str| {
        spec.volumes.get(*key).is_some_and(|v| !v.external && v.driver.is_none() && v.driver_opts.is_empty())
    };
    let has_none = |key: &&str| spec.copies.get(*key).is_none_or(|p| p.standby.is_none() && p.backup.is_none());
    let keys = BTreeSet::from_iter(
        of_databases.filter_map(|mount| mount.volume()).filter(is_new).filter(is_plain).filter(has_none),
    );
    let is_postgres = |key: &str| {
        let mut mounts = spec.services.values().flat_map(|service| &service.container.mounts);
        mounts.any(|mount| mount.volume() == Some(key) && mount.target.starts_with("/var/lib/postgresql"))
    };
    let notice = |key| {
        let more = if is_postgres(key) { ". With `standby: {sync: postgres}`, a failover loses no commit" } else { "" };
        format!(
            "volume `{key}` holds a database and has no backup or standby copy; set `standby` or `backup` under \
             the volume's `x-wherry` key{more}"
        )
    };
    keys.into_iter().map(notice).collect()
}

/// Every node counts on which the volume may come to be.
fn backup_problems(state: &State, spec: &ProjectSpec, key: &str, target: &str) -> Vec<String> {
    let target = match backup::target(state, &spec.name, target) {
        Ok(target) => target,
        Err(why) => return vec![why],
    };
    let users =
        Vec::from_iter(spec.services.values().filter(|s| s.container.mounts.iter().any(|m| m.volume() == Some(key))));
    let nodes =
        state.nodes().filter(|node| node.is_up() && users.iter().all(|user| check_eligible(user, node).is_ok()));
    nodes.filter_map(|node| backup::check_node(node, &target.location).err()).take(NODES_NAMED).collect()
}

fn of_standby(state: &State, spec: &ProjectSpec, name: &ServiceName, service: &ServiceSpec, all: &mut Notices) {
    let keys = service
        .container
        .mounts
        .iter()
        .filter_map(|mount| mount.volume())
        .filter(|key| !service.is_shared_storage(key));
    let (copied, others): (Vec<_>, Vec<_>) =
        keys.partition(|key| spec.copies.get(*key).is_some_and(|p| p.standby.is_some()));
    let Some(key) = copied.first() else { return };
    let fence = service.failover.lease_ms().map(|lease_ms| {
        if spec.copies[*key].sync().is_some() {
            return format!(
                "with `on_lost: fence`, `{name}` is stopped whenever its agent or the servers are unreachable for {}. A \
                 copy that is in sync takes over without that, so you can remove `on_lost`",
                span(lease_ms)
            );
        }
        format!(
            "with `on_lost: fence`, the standby copy of `{key}` takes over automatically if the node is lost. To \
             make that safe, `{name}` is stopped whenever its agent or the servers are unreachable for {}",
            span(lease_ms)
        )
    });
    let partial = others.first().map(|other| {
        format!("`{name}` also needs volume `{other}`, which has no standby copy, so it cannot fail over automatically")
    });
    let nodes = state.nodes().filter(|node| takes_copies(node) && check_eligible(service, node).is_ok());
    let alone = (nodes.count() < 2).then(|| {
        format!("the standby copy of `{key}` needs a second node that can run `{name}`, but no such node is available")
    });
    all.add(NoticeKind::Reminder, fence);
    all.add(NoticeKind::CopyProblem, partial.into_iter().chain(alone));
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto_model::spec::{BackupPolicy, StandbyPolicy, SyncKind};

    fn policy(sync: Option<SyncKind>, wal_days: Option<u64>) -> CopyPolicy {
        let backup = BackupPolicy { wal_keep_ms: wal_days.map(|days| days * 86_400_000), ..BackupPolicy::default() };
        let standby = Some(StandbyPolicy { every_ms: 60_000, max_age_ms: None, sync });
        CopyPolicy { standby, backup: Some(backup), max_pause_ms: None }
    }

    #[test]
    fn an_apply_says_once_which_protection_of_a_database_ends_or_has_yet_to_begin() {
        let (both, plain) = (policy(Some(SyncKind::Postgres), Some(7)), policy(None, None));
        assert_eq!([weakened("pg", &both, &plain).len(), begun("pg", Some(&plain), &both).len()], [2, 2]);
        assert_eq!([weakened("pg", &both, &both).len(), begun("pg", Some(&both), &both).len()], [0, 0]);
        assert_eq!([weakened("pg", &plain, &both).len(), begun("pg", None, &plain).len()], [0, 0]);
        assert_eq!(
            weakened("pg", &policy(None, Some(7)), &policy(None, Some(2))),
            ["the write-ahead log of volume `pg` is kept for 2d instead of 7d"]
        );
    }
}
