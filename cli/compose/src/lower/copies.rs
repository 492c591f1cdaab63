//! A volume's `x-wherry`: its standby copy and its backups. Called by `lower`, once the services are known.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use proto_model::id::ServiceName;
use proto_model::spec::{
    BACKUP_EXCLUDES_MAX, BACKUP_HOOKS_MAX, BackupHook, BackupPolicy, CopyPolicy, CopyProblem, MAX_PAUSE_MS,
    ProjectSpec, RestoreTest, Retention, STANDBY_EVERY_DEFAULT_MS, STANDBY_EVERY_MS, StandbyPolicy, SyncKind,
    WAL_KEEP_MS, copy_problems, is_path_in_volume,
};
use proto_model::syntax::is_docker_name;

use super::model::{Declared, Service};
use super::triggers;
use crate::context::{Context, Field, Fields};
use crate::tree::Value;

/// What decides in which service a volume's hook runs.
struct Scope<'a> {
    volume: &'a str,
    services: &'a [Service],
    declared: &'a Declared<'a>,
}

pub fn policies(
    cx: &mut Context<'_>,
    section: Option<&Field<'_>>,
    services: &[Service],
    declared: &Declared<'_>,
) -> BTreeMap<String, CopyPolicy> {
    let is_map = |field: &Field<'_>| matches!(field.node.value, Value::Map(_));
    let volumes = section.filter(|field| is_map(field)).and_then(|field| cx.map(field));
    let policies =
        volumes.iter().flat_map(Fields::all).filter(|(_, field)| is_map(field)).filter_map(|(volume, field)| {
            let own = cx.map(&field)?.take("x-wherry")?;
            Some((volume.to_owned(), policy(cx, &own, &Scope { volume, services, declared })?))
        });
    policies.collect()
}

/// Reports what the server would refuse.
pub fn check(cx: &mut Context<'_>, section: Option<&Field<'_>>, spec: &ProjectSpec) {
    let Some(section) = section else { return };
    for CopyProblem { field, message, hint } in copy_problems(spec) {
        let volume = field.strip_prefix("volumes.").and_then(|rest| rest.rsplit_once(".x-wherry"));
        let key = volume.and_then(|(volume, _)| section.node.child(volume)?.get("x-wherry"));
        cx.problem(key.map_or(section.at, |key| key.at), format!("`{field}`: {message}"), &hint);
    }
}

fn policy(cx: &mut Context<'_>, field: &Field<'_>, scope: &Scope<'_>) -> Option<CopyPolicy> {
    let mut keys = cx.map(field)?;
    let policy = CopyPolicy {
        standby: keys.take("standby").and_then(|f| standby(cx, &f)),
        backup: keys.take("backup").and_then(|f| backup(cx, &f, scope)),
        max_pause_ms: keys.take_filled("max_pause").and_then(|f| duration_within(cx, &f, MAX_PAUSE_MS)),
    };
    refuse_empty(cx, &keys, "standby", "write `true`, `false` or `{every: 1m}`");
    refuse_empty(cx, &keys, "backup", "add `schedule` and `to` under this key, or remove the key");
    keys.finish(cx, &[]);
    (policy != CopyPolicy::default()).then_some(policy)
}

fn duration_within(cx: &mut Context<'_>, field: &Field<'_>, range: RangeInclusive<u64>) -> Option<u64> {
    let ms = cx.duration_ms(field)?;
    if !range.contains(&ms) {
        let [min, max] = [*range.start(), *range.end()].map(Duration::from_millis);
        cx.mismatch(field, &format!("a duration from {min:?} to {max:?}"));
        return None;
    }
    Some(ms)
}

fn standby(cx: &mut Context<'_>, field: &Field<'_>) -> Option<StandbyPolicy> {
    if let Value::Scalar(_) = field.node.value {
        let read = |text: &str| crate::words::boolean(text).ok_or("write `true` or `{every: 1m}`".to_owned());
        let is_on = cx.word(field, "true, false or a map", |scalar| read(&scalar.text))?;
        return is_on.then_some(StandbyPolicy { every_ms: STANDBY_EVERY_DEFAULT_MS, max_age_ms: None, sync: None });
    }
    let mut keys = cx.map_or(field, "true, false or a map")?;
    let (every, max_age) = (keys.take_filled("every"), keys.take_filled("max_age"));
    let sync = keys.take("sync").and_then(|f| sync_kind(cx, &f));
    refuse_empty(cx, &keys, "sync", "write `sync: postgres`, or remove the key");
    keys.finish(cx, &[]);
    let max_age_ms = max_age.as_ref().and_then(|f| cx.duration_ms(f));
    let every_ms = every.map_or(Some(STANDBY_EVERY_DEFAULT_MS), |f| duration_within(cx, &f, STANDBY_EVERY_MS))?;
    if let Some(field) = max_age.filter(|_| max_age_ms.is_some_and(|ms| ms <= every_ms)) {
        let message =
            format!("`{}` must be longer than `every`, which is {:?}", field.path, Duration::from_millis(every_ms));
        cx.problem(field.node.at, message, "raise the value, or remove it to use the default of three times `every`");
    }
    Some(StandbyPolicy { every_ms, max_age_ms, sync })
}

fn sync_kind(cx: &mut Context<'_>, field: &Field<'_>) -> Option<SyncKind> {
    let hint = "only PostgreSQL can be kept in sync; for other data, remove `sync` to get a copy at intervals";
    cx.word(field, "`postgres`", |scalar| {
        (scalar.text == "postgres").then_some(SyncKind::Postgres).ok_or(hint.to_owned())
    })
}

/// Elsewhere an empty key means an absent one. Here its writer would believe in a protection that is not there.
fn refuse_empty(cx: &mut Context<'_>, keys: &Fields<'_>, key: &str, hint: &str) {
    if let Some((_, empty)) = keys.all().find(|(own, field)| *own == key && field.node.value == Value::Null) {
        cx.empty(&empty, hint);
    }
}

fn wal_period(cx: &mut Context<'_>, field: &Field<'_>) -> Option<u64> {
    let hint = "write how far back a restore must reach, such as `7d` or `12h`";
    cx.word(field, "a duration from 1h to 90d", |scalar| {
        crate::words::duration_ms(&scalar.text).ok().filter(|ms| WAL_KEEP_MS.contains(ms)).ok_or(hint.to_owned())
    })
}

fn required<'a>(cx: &mut Context<'_>, keys: &mut Fields<'a>, key: &'static str, hint: &str) -> Option<Field<'a>> {
    let field = keys.take(key);
    if field.is_none() {
        cx.problem(keys.at, format!("`{}` has no `{key}`", keys.path), hint);
    }
    field
}

fn backup(cx: &mut Context<'_>, field: &Field<'_>, scope: &Scope<'_>) -> Option<BackupPolicy> {
    let mut keys = cx.map(field)?;
    let timezone = keys.take_filled("timezone");
    let schedule = required(cx, &mut keys, "schedule", "write `schedule: \"0 3 * * *\"`")
        .and_then(|f| triggers::cron(cx, &f, timezone.as_ref()));
    let target =
        required(cx, &mut keys, "to", "specify a backup target that an admin has defined with `ctl backup target add`")
            .and_then(|f| cx.text_of_form(&f, "the name of a target from `ctl backup target add`", is_docker_name));
    let keep = keys.take("keep").and_then(|f| retention(cx, &f)).unwrap_or_default();
    let [before, after] =
        ["before", "after"].map(|key| keys.take(key).map(|f| hooks(cx, &f, scope)).unwrap_or_default());
    let exclude = keys.take("exclude").map(|f| excluded_paths(cx, &f)).unwrap_or_default();
    // A mistake in `timezone` is reported once.
    let timezone = timezone.filter(|_| schedule.is_some());
    let test = keys.take("test").and_then(|f| restore_test(cx, &f, timezone.as_ref(), scope));
    refuse_empty(cx, &keys, "test", "add `schedule` under this key, or remove the key");
    let wal_keep_ms = keys.take("wal").and_then(|f| wal_period(cx, &f));
    refuse_empty(cx, &keys, "wal", "write how far back a restore must reach, such as `7d`, or remove the key");
    keys.finish(cx, &[]);
    Some(BackupPolicy { schedule: schedule?, target: target?, keep, before, after, exclude, test, wal_keep_ms })
}

fn restore_test(
    cx: &mut Context<'_>,
    field: &Field<'_>,
    timezone: Option<&Field<'_>>,
    scope: &Scope<'_>,
) -> Option<RestoreTest> {
    let mut keys = cx.map_or(field, "a map with `schedule` and `check`")?;
    let schedule = required(cx, &mut keys, "schedule", "write `schedule: \"0 5 * * 0\"`")
        .and_then(|f| triggers::cron(cx, &f, timezone));
    let check = keys.take("check").and_then(|f| hook(cx, &f, scope));
    keys.finish(cx, &[]);
    Some(RestoreTest { schedule: schedule?, check })
}

fn one_or_many<'a>(cx: &mut Context<'_>, field: &Field<'a>) -> Vec<Field<'a>> {
    match field.node.value {
        Value::List(_) => cx.list(field).unwrap_or_default(),
        _ => vec![field.clone()],
    }
}

fn excluded_paths(cx: &mut Context<'_>, field: &Field<'_>) -> Vec<String> {
    let items = one_or_many(cx, field);
    if items.len() > BACKUP_EXCLUDES_MAX {
        let message =
            format!("`{}` has {} paths, but at most {BACKUP_EXCLUDES_MAX} are allowed", field.path, items.len());
        cx.problem(field.at, message, "exclude a directory that contains several of them");
        return Vec::new();
    }
    let mut paths = Vec::new();
    for item in &items {
        let Some(text) = cx.filled_text(item) else { continue };
        let path = text.strip_prefix("./").unwrap_or(text).trim_end_matches('/').to_owned();
        if !is_path_in_volume(&path) {
            let message = format!("`{}` must be a path relative to the volume's root, without wildcards", item.path);
            cx.problem(
                item.node.at,
                message,
                "for /config/cache in a volume that is mounted at /config, write `cache`",
            );
        }
        paths.push(path);
    }
    paths
}

fn retention(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Retention> {
    let mut keys = cx.map_or(field, "a map such as {daily: 7}")?;
    let problems = cx.problem_count();
    let [last, hourly, daily, weekly, monthly, yearly] = ["last", "hourly", "daily", "weekly", "monthly", "yearly"]
        .map(|key| keys.take(key).and_then(|f| cx.count(&f, u32::MAX)).unwrap_or_default());
    keys.finish(cx, &[]);
    let keep = Retention { last, hourly, daily, weekly, monthly, yearly };
    if keep == Retention::default() && cx.problem_count() == problems {
        let hint = "write a count such as `daily: 7`, or remove `keep` to keep every backup";
        cx.problem(field.at, format!("`{}` would keep no backups", field.path), hint);
    }
    Some(keep)
}

fn hooks(cx: &mut Context<'_>, field: &Field<'_>, scope: &Scope<'_>) -> Vec<BackupHook> {
    let items = one_or_many(cx, field);
    if is_like_exec_form(&items) {
        let message =
            format!("`{}` must be a list of hooks, but looks like the arguments of a single command", field.path);
        cx.problem(field.at, message, "write `- command: [PROGRAM, ARGUMENT]` or `- command: TEXT` for each hook");
        return Vec::new();
    }
    if items.len() > BACKUP_HOOKS_MAX {
        let message = format!("`{}` has {} hooks, but at most {BACKUP_HOOKS_MAX} are allowed", field.path, items.len());
        cx.problem(field.at, message, "join the commands with `&&`, or put them into a script");
        return Vec::new();
    }
    items.iter().filter_map(|item| hook(cx, item, scope)).collect()
}

/// `[redis-cli, save]` would run as two commands.
fn is_like_exec_form(items: &[Field<'_>]) -> bool {
    let texts = items.iter().map(|item| match &item.node.value {
        Value::Scalar(scalar) => Some(scalar.text.trim()),
        _ => None,
    });
    match texts.collect::<Option<Vec<_>>>().as_deref() {
        Some([first, rest @ ..]) if !rest.is_empty() => {
            !first.contains(char::is_whitespace) || rest.iter().any(|text| text.starts_with('-'))
        }
        _ => false,
    }
}

fn hook(cx: &mut Context<'_>, item: &Field<'_>, scope: &Scope<'_>) -> Option<BackupHook> {
    if let Value::Scalar(_) = item.node.value {
        return Some(BackupHook {
            command: command(cx, item)?,
            service: only_writer(cx, item, scope)?,
            user: None,
            timeout_ms: None,
        });
    }
    let mut keys = cx.map_or(item, "a shell command, or a map with `command`")?;
    let command = required(cx, &mut keys, "command", "specify the command to run").and_then(|f| command(cx, &f));
    let service = match keys.take("service") {
        Some(field) => named_service(cx, &field, scope.declared),
        None => only_writer(cx, item, scope),
    };
    let user = keys
        .take_filled("user")
        .and_then(|f| cx.text_of_form(&f, "UID, UID:GID or names", |t| !t.contains(char::is_whitespace)));
    let timeout_ms = keys.take_filled("timeout").and_then(|f| cx.timeout_ms(&f));
    keys.finish(cx, &[]);
    Some(BackupHook { service: service?, command: command?, user, timeout_ms })
}

/// A string is for the shell, because dumps need redirection. A list is run as it is.
fn command(cx: &mut Context<'_>, field: &Field<'_>) -> Option<Vec<String>> {
    let Value::List(words) = &field.node.value else {
        return Some(["/bin/sh", "-c", cx.filled_text(field)?].map(str::to_owned).into());
    };
    if words.is_empty() {
        cx.empty(field, "specify the command to run");
    }
    cx.command(field)
}

fn named_service(cx: &mut Context<'_>, field: &Field<'_>, declared: &Declared<'_>) -> Option<ServiceName> {
    let name = cx.filled_text(field)?;
    // The cluster may run a service whose profile is not active in this apply.
    if !declared.services.contains(name) && !cx.left_out.contains_key(name) {
        cx.undefined(
            field.node.at,
            "service",
            name,
            "specify a service that mounts the volume",
            declared.services.iter().copied(),
        );
    }
    name.parse().ok()
}

fn only_writer(cx: &mut Context<'_>, hook: &Field<'_>, scope: &Scope<'_>) -> Option<ServiceName> {
    let writers = scope.services.iter().filter(|Service { name, spec, .. }| {
        let writes = spec.container.mounts.iter().any(|mount| mount.volume() == Some(scope.volume) && !mount.read_only);
        // A `pre_start` step has its service's mounts, but is not declared.
        writes && spec.job.is_none() && scope.declared.services.contains(name.as_str())
    });
    let why = match Vec::from_iter(writers.map(|service| &service.name))[..] {
        [only] => return Some(only.clone()),
        [] => "no service writes".to_owned(),
        [first, second, ..] => format!("both `{first}` and `{second}` write"),
    };
    let message = format!("`{}` needs a `service` to run in, because {why} to the volume", hook.path);
    cx.problem(hook.at, message, "write the hook as `{service: NAME, command: TEXT}`");
    None
}
