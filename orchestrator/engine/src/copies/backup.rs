//! When backups are due, and which nodes can reach a target.

use proto_model::id::{NodeId, ProjectName};
use proto_model::needs::Permission;
use proto_model::node::{FEATURE_RESTIC, FEATURE_RESTIC_UNUSABLE, FEATURE_SERVER_HOST};
use proto_model::restic::HOW_TO_UPGRADE;
use proto_model::revision::{Time, Wall};
use proto_model::spec::{BackupHook, BackupPolicy, Cron, Retention};
use proto_model::task_state::{Health, Phase};
use proto_schedule::Schedule;
use std::sync::Arc;

use super::group::{Group, groups};
use super::promotion;
use crate::model::copies::{BackupTarget, CopyKind, CopyLog};
use crate::model::{Node, Release, Service, Task, Volume};
use crate::placement::filter::usable;
use crate::state::State;

/// The back ends that restic reaches by itself. The others use the host's files or programs.
pub const NETWORK_SCHEMES: [&str; 6] = ["s3:", "b2:", "azure:", "gs:", "swift:", "rest:"];
/// The delay after a failure doubles from the first to the last.
const RETRY_MS: [u64; 2] = [60_000, 3_600_000];
/// Without a health check, a service gets this long to start before a backup ahead of the schedule runs a hook in it.
const START_UP_MS: u64 = 15_000;
/// A backup from further in the future shows that the clock was set back.
const SKEW_MS: u64 = 60_000;

/// Each group with one policy: every hook once, and a retention that keeps what any of its volumes keeps.
pub fn all(state: &State) -> Vec<(Group, BackupPolicy)> {
    let with_policy = |group: Group| {
        let policies = group.volumes().iter().filter_map(|volume| state.copy_policy(volume)?.backup.clone());
        policies.reduce(merge).map(|policy| (group, policy))
    };
    groups(state, CopyKind::Backup).into_iter().filter_map(with_policy).collect()
}

fn merge(mut one: BackupPolicy, other: BackupPolicy) -> BackupPolicy {
    for (hooks, mut more) in [(&mut one.before, other.before), (&mut one.after, other.after)] {
        more.retain(|hook| !hooks.contains(hook));
        hooks.extend(more);
    }
    BackupPolicy { keep: keep_both(one.keep, other.keep), ..one }
}

/// A retention that deletes only what both would delete.
pub(crate) fn keep_both(a: Retention, b: Retention) -> Retention {
    let keep = Retention {
        last: a.last.max(b.last),
        hourly: a.hourly.max(b.hourly),
        daily: a.daily.max(b.daily),
        weekly: a.weekly.max(b.weekly),
        monthly: a.monthly.max(b.monthly),
        yearly: a.yearly.max(b.yearly),
    };
    if [a, b].contains(&Retention::default()) { Retention::default() } else { keep }
}

/// The policy to back the group up by, if it is time. Content that no backup has is saved ahead of the schedule, and
/// then no snapshot is removed: the replacement may have been a mistake. The same holds for a new chain of the log.
pub(super) fn due_policy(
    state: &State,
    group: &Group,
    policy: BackupPolicy,
    needs_base: bool,
    now: Time,
    wall: Wall,
) -> Option<BackupPolicy> {
    let mut volumes = group.volumes().iter();
    let is_scheduled = volumes.any(|v| is_due(&v.backups, &policy.schedule, due(state, v, &policy, wall), now, wall));
    let is_early = !is_scheduled
        && (group.is_outdated(CopyKind::Backup) || needs_base)
        && (group.volumes().iter().all(|volume| volume.backups.failure.is_none())
            || needs_base && group.volumes().iter().any(has_outlived_failure))
        && policy.before.iter().chain(&policy.after).all(|hook| is_ready_for(state, group, hook, now));
    let keep = if group.is_outdated(CopyKind::Backup) || is_early { Retention::default() } else { policy.keep };
    let is_possible = || check_group(state, group, &policy.target).is_ok();
    ((is_scheduled || is_early) && is_possible()).then_some(BackupPolicy { keep, ..policy })
}

/// A backup that failed while the target was away would be tried again only up to an hour later. The pass that has
/// found a gap in the write-ahead log proves that the target is back, so the backup that closes it is tried at once.
fn has_outlived_failure(volume: &Volume) -> bool {
    let (gap, failure) = (volume.wal.gap.as_ref(), volume.backups.failure.as_ref());
    gap.zip(failure).is_some_and(|(gap, failure)| gap.in_a_row == 1 && failure.at < gap.at)
}

/// What a backup that a node makes now keeps. With a wrong date, it would count as a day, a week and a year of its own,
/// and push the oldest of each out. So it removes nothing while a clock is known to be in doubt, and the error says why.
pub fn safe_retention(
    state: &State,
    node: NodeId,
    now: Time,
    wall: Wall,
    keep: Retention,
) -> Result<Retention, String> {
    let clocks = state.clocks();
    let has_jumped = clocks.doubt.is_some_and(|doubt| doubt.by_ms < 0 || state.present_jump(now).is_some())
        || state.unseen_jump_ms(now, wall).is_some();
    let differs = clocks.differences.contains_key(&node) || clocks.doubt.is_some() && state.is_clock_contradicted();
    if keep != Retention::default() && (has_jumped || differs) {
        let cause = if differs { "the hosts' clocks differ" } else { "the leader's clock has jumped" };
        return Err(format!("no old snapshots were removed, because {cause}; `ctl doctor` has the details"));
    }
    // Every start after a pause looks like a jump, and some hosts make all their backups then. The spare place
    // also covers a backup that a jump starts before the leader has proven that jump.
    let spare = u32::from(clocks.doubt.is_some());
    let [last, hourly, daily, weekly, monthly, yearly] =
        [keep.last, keep.hourly, keep.daily, keep.weekly, keep.monthly, keep.yearly]
            .map(|count| if count == 0 { 0 } else { count.saturating_add(spare) });
    Ok(Retention { last, hourly, daily, weekly, monthly, yearly })
}

/// The paths that a backup leaves out, each as `VOLUME/PATH`.
pub fn excluded(state: &State, group: &Group) -> Vec<String> {
    let of_volume = |volume: &Volume| {
        let paths = state.copy_policy(volume).into_iter().flat_map(|policy| &policy.backup).flat_map(|b| &b.exclude);
        Vec::from_iter(paths.map(|path| format!("{}/{path}", volume.docker_name)))
    };
    group.volumes().iter().flat_map(of_volume).collect()
}

/// Everything that can be known to keep the group from being saved to a target.
pub fn check_group(state: &State, group: &Group, target: &str) -> Result<(), String> {
    group.check_readable(state).and(check_complete(state, group)).and(check(
        state,
        group.project(),
        target,
        group.node(),
    ))
}

/// The task in whose container a hook runs.
pub fn task_for<'a>(state: &'a State, group: &Group, hook: &BackupHook) -> Option<&'a Arc<Task>> {
    let is_of_service = |task: &Task| task.service.project == *group.project() && task.service.service == hook.service;
    let runs = |task: &&Arc<Task>| is_of_service(task) && task.is_wanted() && task.status.phase == Phase::Running;
    state.tasks_on(group.node()).filter(runs).min_by_key(|task| !task.status.is_ready())
}

fn is_ready_for(state: &State, group: &Group, hook: &BackupHook, now: Time) -> bool {
    let has_started_up = |task: &Task| task.ready_since.is_some_and(|since| now.since_ms(since) >= START_UP_MS);
    task_for(state, group, hook)
        .is_some_and(|task| task.status.is_ready() && (task.status.health == Health::Healthy || has_started_up(task)))
}

/// Refuses while only some volumes of a service have been restored. Their snapshot would hide the last whole one.
pub fn check_complete(state: &State, group: &Group) -> Result<(), String> {
    let is_left_behind = |volume: &Volume| {
        let name = &volume.docker_name;
        volume.is_live()
            && !state.is_node_up(volume.key.node)
            && volume.backups.last_good.is_some()
            && state.record_on(group.project(), name, group.node()).is_none_or(|here| !here.is_live())
            && group.services(state).any(|service| service.mounts(name))
    };
    let left = state.volumes_in(group.project()).find(|volume| is_left_behind(volume));
    left.map_or(Ok(()), |volume| {
        Err(format!(
            "a service uses this volume together with {}, which is lost; restore that volume first",
            volume.key.title()
        ))
    })
}

/// Since when the volume has existed with this kind of copy, as far as the kept releases tell.
pub fn wanted_since(state: &State, volume: &Volume, kind: CopyKind) -> Wall {
    let asks = |release: &&Release| {
        let policy = release.spec.copies.get(&volume.key.name);
        policy.is_some_and(|policy| match kind {
            CopyKind::Standby => policy.standby.is_some(),
            CopyKind::Backup => policy.backup.is_some(),
            CopyKind::RestoreTest => policy.backup.as_ref().is_some_and(|backup| backup.test.is_some()),
        })
    };
    let releases = state.project(&volume.key.project).into_iter().flat_map(|project| &project.releases);
    releases.rev().take_while(asks).last().map_or(volume.created_at, |release| release.at.max(volume.created_at))
}

/// The first scheduled time that has no backup yet.
pub fn due(state: &State, volume: &Volume, policy: &BackupPolicy, wall: Wall) -> Option<Wall> {
    next(&policy.schedule, &volume.backups, wanted_since(state, volume, CopyKind::Backup), wall)
}

pub fn state_due(target: &BackupTarget, wall: Wall) -> Option<Wall> {
    next(target.state_schedule.as_ref()?, &target.state_backups, target.created_at, wall)
}

pub(super) fn next(cron: &Cron, log: &CopyLog, since: Wall, wall: Wall) -> Option<Wall> {
    let last = log.last_good.as_ref().map_or(since, |copy| copy.taken_at);
    if last.0 > wall.0.saturating_add(SKEW_MS) {
        return Some(wall);
    }
    Schedule::parse(&cron.expression, &cron.timezone).ok()?.next_after(last.0).map(Wall)
}

/// A backup that has failed is tried again after a delay, or at the next scheduled time if that comes first.
pub(super) fn is_due(log: &CopyLog, cron: &Cron, due: Option<Wall>, now: Time, wall: Wall) -> bool {
    let Some(failure) = &log.failure else { return due.is_some_and(|due| due <= wall) };
    let waited_ms = now.since_ms(failure.at);
    let delay_ms = (RETRY_MS[0] << failure.in_a_row.saturating_sub(1).min(16)).min(RETRY_MS[1]);
    let failed_at = Wall(wall.0.saturating_sub(waited_ms));
    waited_ms >= delay_ms || next(cron, &CopyLog::default(), failed_at, wall).is_some_and(|time| time <= wall)
}

/// The target, if the project may use it.
pub fn target<'a>(state: &'a State, project: &ProjectName, name: &str) -> Result<&'a BackupTarget, String> {
    match state.backup_target(name) {
        None => Err(format!("there is no backup target `{name}`; an admin can define it with `ctl backup target add`")),
        Some(target) if target.projects.is_empty() || target.projects.contains(project) => Ok(target),
        Some(_) => Err(format!("the backup target `{name}` is restricted to other projects; ask an admin")),
    }
}

pub fn check(state: &State, project: &ProjectName, name: &str, node: NodeId) -> Result<(), String> {
    check_node(state.node(node).ok_or("its node was removed")?, &target(state, project, name)?.location)
}

pub fn check_node(node: &Node, location: &str) -> Result<(), String> {
    let (host, has) = (&node.info.hostname, |feature: &str| node.info.features.contains(feature));
    let uses_host = !NETWORK_SCHEMES.iter().any(|scheme| location.starts_with(scheme));
    if has(FEATURE_RESTIC_UNUSABLE) {
        Err(format!("the restic on {host} is older than 0.14, or does not work; {HOW_TO_UPGRADE}"))
    } else if !has(FEATURE_RESTIC) {
        Err(format!(
            "{host} does not have restic 0.14 or later; install it there, for example with `apt-get install restic`"
        ))
    } else if uses_host && !has(Permission::HostPaths.feature()) && !has(Permission::Cluster.feature()) {
        Err(format!(
            "this backup target uses files or programs on {host}, so the agent on that node needs `--allow \
                 host-paths`"
        ))
    } else {
        Ok(())
    }
}

/// A node to run restic on, for work that belongs to no volume. A server's host has the keys and the state anyway.
pub fn any_node(state: &State, location: &str) -> Result<NodeId, String> {
    let nodes = state.nodes().filter(|node| usable(node).is_ok());
    let rank = |node: &Node| {
        (
            check_node(node, location).is_err(),
            !node.conditions.disk_problem.is_empty(),
            !node.info.features.contains(FEATURE_SERVER_HOST),
        )
    };
    let best = nodes.min_by_key(|node| rank(node)).ok_or("no node is ready")?;
    check_node(best, location).map(|()| best.info.id)
}

/// What to restore: the whole project if that brings more back, and cannot overwrite a volume that is not lost.
pub fn restore_subject(state: &State, volume: &Volume) -> String {
    let project = &volume.key.project;
    let named = || state.volumes_in(project).filter(|v| v.is_live() && !v.is_path() && v.key.slot().is_none());
    let has_no_other_way = named().all(|v| state.is_volume_lost(v) && promotion::of(state, v).is_err());
    let has_several = named().filter(|v| v.backups.last_good.is_some()).count() > 1;
    if has_no_other_way && has_several { project.to_string() } else { volume.key.title() }
}

/// Nothing is deleted while a restored cluster may have an older `keep` than the Compose file.
pub fn retention(state: &State, group: &Group, policy: &BackupPolicy) -> Retention {
    let loss = |service: &Arc<Service>| state.recovery()?.losses.get(&service.key);
    match group.services(state).filter_map(loss).any(|loss| loss.has_old_settings) {
        true => Retention::default(),
        false => policy.keep,
    }
}
