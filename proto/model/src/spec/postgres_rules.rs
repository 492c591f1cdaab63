//! What `standby.sync` and `backup.wal` need of the service that runs PostgreSQL.
//!
//! The Compose file shows only a part of the server's settings. The agent asks the running server for the rest.

use std::path::Path;
use std::sync::Arc;

use super::{
    CopyPolicy, DependencyCondition, Failover, Mount, MountSource, OnLost, ProjectSpec, ServiceSpec,
    is_database_directory,
};
use crate::id::ServiceName;
use crate::label;

/// What is wrong, and what to do about it.
type Obstacle = (String, &'static str);

/// A setting, the values that are refused (any, if there are none), and what they would do.
type Setting = (&'static str, &'static [&'static str], &'static str);

/// Each has restic run twice a minute, on a repository that other projects may share.
const WAL_VOLUMES_MAX: usize = 8;

const OFF: &[&str] = &["off", "false", "no", "0"];
const AGAINST_BOTH: [Setting; 5] = [
    ("synchronous_standby_names", &[], "overrides which follower commits wait for"),
    ("wal_level", &["minimal"], "leaves changes out of the write-ahead log"),
    ("max_replication_slots", &["0"], "allows no replication slot"),
    ("max_slot_wal_keep_size", &["-1"], "lets a replication slot fill the disk"),
    ("fsync", OFF, "acknowledges commits that are not on a disk"),
];
const AGAINST_SYNC: [Setting; 5] = [
    ("primary_conninfo", &[], "overrides the follower's connection to the database"),
    (
        "synchronous_commit",
        &["off", "false", "no", "0", "local", "remote_write"],
        "acknowledges commits before the follower has them on its disk",
    ),
    ("max_wal_senders", &["0"], "allows no follower"),
    ("hot_standby", OFF, "keeps Wherry from checking and promoting the follower"),
    ("listen_addresses", &["", "localhost", "127.0.0.1"], "keeps the follower from connecting"),
];
/// A snapshot that lacks anything in these cannot be recovered.
const NEEDED_DIRECTORIES: [&str; 6] = ["base", "global", "pg_wal", "pg_xact", "pg_multixact", "pg_tblspc"];

/// The service that runs the database in a volume, which is its only long-running writer.
pub fn database_of<'a>(spec: &'a ProjectSpec, key: &str) -> Option<(&'a ServiceName, &'a ServiceSpec)> {
    match writers(spec, key)[..] {
        [only] => Some(only),
        _ => None,
    }
}

/// Gives `label::POSTGRES` to exactly the services whose volumes have one of the keys.
pub fn label_databases(spec: &mut ProjectSpec) {
    let asking = spec.copies.iter().filter(|(_, policy)| policy.needs_postgres());
    let databases =
        Vec::from_iter(asking.filter_map(|(key, _)| Some((database_of(spec, key)?.0.clone(), key.clone()))));
    for (name, service) in &mut spec.services {
        let labels = &mut Arc::make_mut(&mut service.container).labels;
        match databases.iter().find(|(database, _)| database == name) {
            Some((_, key)) => labels.insert(label::POSTGRES.to_owned(), key.clone()),
            None => labels.remove(label::POSTGRES),
        };
    }
}

fn writes(service: &ServiceSpec, key: &str) -> bool {
    service.container.mounts.iter().any(|mount| mount.volume() == Some(key) && !mount.read_only)
}

/// Jobs do not count, nor do steps whose completion another service waits for.
fn writers<'a>(spec: &'a ProjectSpec, key: &str) -> Vec<(&'a ServiceName, &'a ServiceSpec)> {
    let is_step = |name: &ServiceName| {
        let mut dependencies = spec.services.values().filter_map(|other| other.depends_on.get(name));
        dependencies.any(|how| how.condition == DependencyCondition::Completed)
    };
    spec.services.iter().filter(|(name, s)| writes(s, key) && s.job.is_none() && !is_step(name)).collect()
}

/// A volume that no service writes to is accepted, since an apply may leave its service out.
pub(super) fn obstacle(spec: &ProjectSpec, key: &str) -> Option<Obstacle> {
    let policy = &spec.copies[key];
    let asked = match (policy.sync(), policy.wal_keep_ms()) {
        (Some(_), _) => "standby.sync",
        (None, Some(_)) => "backup.wal",
        (None, None) => return None,
    };
    let (why, hint) = match writers(spec, key)[..] {
        [] => {
            let (job, _) = spec.services.iter().find(|(_, service)| writes(service, key) && service.job.is_some())?;
            (format!("only the job `{job}` writes to the volume"), "run PostgreSQL as a service, or remove the key")
        }
        [(name, service)] => of_service(name, service)
            .or_else(|| of_count(spec, key))
            .or_else(|| of_other_volume(spec, name, service, key))
            .or_else(|| of_directories(name, service, key))
            .or_else(|| of_command(name, service, policy))
            .or_else(|| policy.sync().and_then(|_| of_follower(name, service, key)))
            .or_else(|| of_excludes(policy, service, key))?,
        [(first, _), (second, _), ..] => (
            format!("both `{first}` and `{second}` write to the volume"),
            "mount it with `:ro` in every service but the database",
        ),
    };
    Some((format!("`{asked}` cannot work, because {why}"), hint))
}

fn of_service(name: &ServiceName, service: &ServiceSpec) -> Option<Obstacle> {
    if service.can_sleep() {
        Some((format!("`{name}` scales to zero"), "remove `scale` from the service"))
    } else if service.replicas_max() > 1 {
        Some((format!("`{name}` can have several replicas"), "give the database one replica, and no `scale`"))
    } else {
        let why = format!("two containers of `{name}` would write to the volume during an update");
        service.overlap_writers.then_some((why, "remove `x-wherry.update.overlap` from the service"))
    }
}

fn of_count(spec: &ProjectSpec, key: &str) -> Option<Obstacle> {
    let shipped = spec.copies.iter().filter(|(_, policy)| policy.wal_keep_ms().is_some());
    let why = format!("a project can have `backup.wal` on at most {WAL_VOLUMES_MAX} volumes");
    let is_surplus = shipped.skip(WAL_VOLUMES_MAX).any(|(other, _)| other == key);
    is_surplus.then_some((why, "remove the key, or move the database to another project"))
}

fn of_other_volume(spec: &ProjectSpec, name: &ServiceName, service: &ServiceSpec, key: &str) -> Option<Obstacle> {
    let mut others = spec.copies.iter().filter(|(other, policy)| *other != key && policy.needs_postgres());
    let (other, _) = others.find(|(other, _)| writes(service, other))?;
    Some((format!("`{name}` also has a database in `{other}`"), "set the key only on the volume that holds `PGDATA`"))
}

fn mounts_of<'a>(service: &'a ServiceSpec, key: &'a str) -> impl Iterator<Item = &'a Mount> {
    service.container.mounts.iter().filter(move |mount| mount.volume() == Some(key))
}

/// A variable of the service that is an absolute path.
fn path_in<'a>(service: &'a ServiceSpec, variable: &str) -> Option<&'a str> {
    service.container.environment.get(variable).map(String::as_str).filter(|value| value.starts_with('/'))
}

fn of_directories(name: &ServiceName, service: &ServiceSpec, key: &str) -> Option<Obstacle> {
    let target = match Vec::from_iter(mounts_of(service, key))[..] {
        [Mount { source: MountSource::Volume { subpath: None, .. }, target, .. }] => target,
        _ => {
            let why = format!("`{name}` mounts the volume twice, or only a part of it");
            return Some((why, "mount the whole volume once, and set `PGDATA` to choose a directory in it"));
        }
    };
    let data = path_in(service, "PGDATA");
    let has_own_log = path_in(service, "POSTGRES_INITDB_WALDIR").is_some()
        || service.container.mounts.iter().any(|mount| Path::new(&mount.target).ends_with("pg_wal"));
    if data.is_some_and(|data| !Path::new(data).starts_with(target)) {
        let why = format!("the `PGDATA` of `{name}` is not in this volume, which is mounted at {target}");
        Some((why, "set the key on the volume that holds `PGDATA`"))
    } else if data.is_none() && is_database_directory(target) && !target.contains("postgres") {
        Some((format!("{target} is the directory of another database than PostgreSQL"), "remove the key"))
    } else {
        let why = format!("`{name}` keeps the write-ahead log outside its data directory");
        has_own_log.then_some((why, "keep `pg_wal` in the data directory, without a mount or `POSTGRES_INITDB_WALDIR`"))
    }
}

fn of_command(name: &ServiceName, service: &ServiceSpec, policy: &CopyPolicy) -> Option<Obstacle> {
    let given = command_line_settings(service);
    let mut refused = AGAINST_BOTH.iter().chain(AGAINST_SYNC.iter().filter(|_| policy.sync().is_some()));
    refused.find_map(|(setting, values, effect)| {
        // The last one counts.
        let (_, value) = given.iter().rfind(|(own, _)| own == setting)?;
        let why = format!("the command of `{name}` sets `{setting}`, and its value {effect}");
        (values.is_empty() || values.contains(&value.as_str())).then_some((why, "remove that setting from the command"))
    })
}

/// Reads `-c name=value`, `-cname=value` and `--name=value`, also within a shell's script.
fn command_line_settings(service: &ServiceSpec) -> Vec<(String, String)> {
    let arguments = service.container.entrypoint.iter().chain(&service.container.command).flatten();
    let words = arguments.flat_map(|argument| argument.split_whitespace());
    let words = Vec::from_iter(words.map(|word| word.replace(['"', '\'', ';'], "").to_ascii_lowercase()));
    let settings = words.iter().enumerate().filter_map(|(index, word)| {
        let follows_option = index > 0 && words[index - 1] == "-c";
        let setting = word.strip_prefix("--").or(word.strip_prefix("-c")).or(follows_option.then_some(word.as_str()));
        let (name, value) = setting?.split_once('=')?;
        Some((name.replace('-', "_"), value.to_owned()))
    });
    settings.collect()
}

fn of_follower(name: &ServiceName, service: &ServiceSpec, key: &str) -> Option<Obstacle> {
    if !service.container.isolation.is_on_bridge() {
        let why = format!("`{name}` has no address of its own, at which a follower could reach it");
        return Some((why, "remove `network_mode` from the service"));
    }
    let Failover { on_lost, lost_after_ms } = service.failover;
    if on_lost == Some(OnLost::Wait) || on_lost.is_none() && lost_after_ms.is_some() {
        let why = format!("`{name}` is to wait for a lost node, but a copy that is in sync takes over at once");
        return Some((why, "remove `on_lost` and `lost_after` from the service"));
    }
    let mut data = service.container.mounts.iter().filter_map(|mount| mount.volume().or(mount.data_path()));
    let other = data.find(|other| *other != key && !service.is_shared_storage(other))?;
    let why = format!("`{name}` also mounts `{other}`, which would not be on the follower's node");
    Some((why, "keep the database's data in one volume, and mount other files with `:ro` or as `configs`"))
}

fn of_excludes(policy: &CopyPolicy, service: &ServiceSpec, key: &str) -> Option<Obstacle> {
    let backup = policy.backup.as_ref().filter(|backup| backup.wal_keep_ms.is_some())?;
    let target = Path::new(&mounts_of(service, key).next()?.target);
    let is_needed = |path: &&String| {
        path.split('/').any(|segment| NEEDED_DIRECTORIES.contains(&segment))
            || path_in(service, "PGDATA").is_some_and(|data| Path::new(data).starts_with(target.join(path)))
    };
    let path = backup.exclude.iter().find(is_needed)?;
    Some((format!("the backup excludes `{path}`, which a restore to a time needs"), "remove that path from `exclude`"))
}
