//! When a database's write-ahead log is shipped, and when its chain needs a backup to start from.
//!
//! # Guarantees
//! - A chain never continues over replaced content, since that may fork the log's history on the same timeline.
//! - The database keeps its log from a position that State has, so a pass whose outcome is lost leaves no hole.

use proto_model::compat::versions::WAL_ARCHIVE;
use proto_model::id::NodeId;
use proto_model::node::FEATURE_WAL;
use proto_model::revision::{Time, Wall};
use proto_model::spec::database_of;
use proto_model::task_state::Phase;
use std::sync::Arc;

use super::backup;
use super::group::Group;
use crate::model::wal::{Chain, Destination, Fault, WalLog};
use crate::model::{Task, Volume};
use crate::state::State;

const SHIP_EVERY_MS: u64 = 30_000;
/// A database that has just started may not accept connections yet, so the first failures are tried again sooner.
const FIRST_RETRIES_MS: u64 = 5_000;
pub(crate) const QUIET_FAILURES: u32 = 4;
/// Each pass reads its whole window again, and the repository keeps one snapshot of each window.
pub(crate) const WINDOW_MS: u64 = 3_600_000;
pub(crate) const WINDOW_BYTES: u64 = 64 << 20;
/// Removing snapshots locks the repository, so it is done about once an hour.
pub(crate) const TRIM_AFTER_PASSES: u32 = 120;
/// A new backup closes a gap within minutes, and the alert must last long enough to be seen.
const GAP_SHOWN_MS: u64 = 3_600_000;
/// Each further gap in a row delays the next backup by this much, so that they do not keep the database's disk busy.
const BASE_DELAY_MS: u64 = 300_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WalWork {
    Ship,
    Trim,
    /// The setting is gone, and so is the chain. The agent drops its slot by itself.
    Stop,
}

pub fn keep_ms(state: &State, volume: &Volume) -> Option<u64> {
    state.copy_policy(volume)?.wal_keep_ms().filter(|_| state.version() >= WAL_ARCHIVE)
}

/// `None` unless the volume's log is to be shipped.
pub fn destination(state: &State, volume: &Volume) -> Option<Destination> {
    let target = keep_ms(state, volume).and(state.copy_policy(volume)?.backup.as_ref())?.target.clone();
    Some(Destination { target, epoch: state.epoch(), project: state.project(&volume.key.project)?.uid })
}

/// The chain that the next pass may continue.
pub fn chain<'a>(state: &State, volume: &'a Volume) -> Option<&'a Chain> {
    let chain = volume.wal.chain.as_ref().filter(|chain| chain.content == volume.content_id())?;
    (destination(state, volume)? == chain.last.destination).then_some(chain)
}

/// The running task of the database.
pub fn task<'a>(state: &'a State, volume: &Volume) -> Option<&'a Arc<Task>> {
    let project = state.project(&volume.key.project)?;
    let mut releases = project.releases.iter().rev();
    let (name, _) = releases.find_map(|release| database_of(&release.spec, &volume.key.name))?;
    state.tasks_on(volume.key.node).find(|task| {
        (&task.service.project, &task.service.service) == (&project.name, name)
            && task.mounts(&volume.docker_name)
            && task.is_wanted()
            && task.status.phase == Phase::Running
    })
}

/// Everything that can be known to keep the log from being shipped, except that the database does not run.
pub fn check(state: &State, volume: &Volume) -> Result<(), String> {
    let destination = destination(state, volume).ok_or("the volume has no `backup.wal` setting")?;
    Group::of_one(volume).check_readable(state)?;
    backup::check(state, &volume.key.project, &destination.target, volume.key.node)?;
    check_node(state, volume.key.node)
}

pub fn check_node(state: &State, node: NodeId) -> Result<(), String> {
    match state.node(node).is_some_and(|node| node.info.features.contains(FEATURE_WAL)) {
        true => Ok(()),
        false => Err(format!(
            "the agent of {} is too old for `backup.wal`; run `ctl cluster upgrade`",
            state.node_name(node)
        )),
    }
}

/// A node that can list the pieces in a target.
pub fn any_node(state: &State, location: &str) -> Result<NodeId, String> {
    let best = backup::any_node(state, location)?;
    let able = state.nodes().filter(|node| node.is_up() && backup::check_node(node, location).is_ok());
    let mut nodes = [best].into_iter().chain(able.map(|node| node.info.id));
    let node = nodes.find(|node| check_node(state, *node).is_ok()).unwrap_or(best);
    check_node(state, node).map(|()| node)
}

pub(super) fn due(state: &State, volume: &Volume, now: Time) -> Vec<WalWork> {
    let log = &volume.wal;
    if keep_ms(state, volume).is_none() {
        return Vec::from_iter((**log != WalLog::default()).then_some(WalWork::Stop));
    }
    let is_time = match &log.failure {
        Some(failure) if failure.in_a_row < QUIET_FAILURES => now.since_ms(failure.at) >= FIRST_RETRIES_MS,
        Some(failure) => now.since_ms(failure.at) >= SHIP_EVERY_MS,
        None => chain(state, volume).is_none_or(|chain| now.since_ms(chain.last.began) >= SHIP_EVERY_MS),
    };
    // A health check may fail while the database still commits, so only a chain's first pass waits for it.
    let runs = task(state, volume).is_some_and(|task| task.status.is_ready() || chain(state, volume).is_some());
    let due = [(is_time && runs, WalWork::Ship), (log.untrimmed >= TRIM_AFTER_PASSES, WalWork::Trim)];
    due.into_iter().filter(|(is_due, _)| *is_due && check(state, volume).is_ok()).map(|(_, work)| work).collect()
}

/// Whether a backup is due ahead of the schedule, because nothing of the chain can be restored without one.
pub(super) fn needs_base(state: &State, volume: &Volume, now: Time) -> bool {
    let earlier_gaps = open_gap(state, volume, now).map_or(0, |gap| u64::from(gap.in_a_row.saturating_sub(1)));
    let has_waited = |taken| now.since_ms(taken) >= (earlier_gaps * BASE_DELAY_MS).min(GAP_SHOWN_MS);
    let Some(chain) = chain(state, volume).filter(|chain| !chain.has_base) else { return false };
    // If the chain's end was in doubt at the last backup, it stays so until a pass succeeds.
    volume.backups.last_good.as_ref().is_none_or(|copy| has_waited(copy.taken) && copy.taken <= chain.last.began)
}

/// The gap that is recent, or that no backup has closed yet.
pub fn open_gap<'a>(state: &State, volume: &'a Volume, now: Time) -> Option<&'a Fault> {
    let lacks_base = chain(state, volume).is_some_and(|chain| !chain.has_base);
    volume.wal.gap.as_ref().filter(|gap| lacks_base || now.since_ms(gap.at) < GAP_SHOWN_MS)
}

/// The earliest time that must stay restorable. It is 0 while the clock or the setting is in doubt.
pub fn horizon(state: &State, volume: &Volume, now: Time, wall: Wall) -> Wall {
    let mut policy = state.copy_policy(volume).and_then(|policy| policy.backup.clone()).unwrap_or_default();
    // The doubts are those that keep any retention from removing snapshots.
    policy.keep.last = 1;
    let keep = backup::retention(state, &Group::of_one(volume), &policy);
    let is_safe = backup::safe_retention(state, volume.key.node, now, wall, keep).is_ok_and(|keep| keep.last > 0);
    Wall(keep_ms(state, volume).filter(|_| is_safe).map_or(0, |keep_ms| wall.0.saturating_sub(keep_ms)))
}
