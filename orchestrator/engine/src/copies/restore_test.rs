//! When the newest snapshot of some volumes is restored into a scratch directory, and which commands check it.

use proto_model::id::ProjectName;
use proto_model::node::FEATURE_COPY_CHECKS;
use proto_model::revision::{Time, Wall};
use proto_model::spec::{BackupHook, RestoreTest};

use super::backup::{self, next, wanted_since};
use super::group::Group;
use crate::model::Volume;
use crate::model::copies::{CopyKind, CopyLog};
use crate::state::State;

/// A test downloads the whole snapshot, so a failure is tried again only once before the next scheduled time.
const RETRY_MS: u64 = 600_000;

pub fn settings<'a>(state: &'a State, volume: &Volume) -> Option<&'a RestoreTest> {
    state.copy_policy(volume)?.backup.as_ref()?.test.as_ref()
}

/// Each command once.
pub fn checks(state: &State, group: &Group) -> Vec<BackupHook> {
    let mut checks = Vec::new();
    for check in group.volumes().iter().filter_map(|volume| settings(state, volume)?.check.as_ref()) {
        if !checks.contains(check) {
            checks.push(check.clone());
        }
    }
    checks
}

/// Whether a test that began with these checks should go on.
pub fn is_wanted(state: &State, group: &Group, begun_with: &[BackupHook]) -> bool {
    let is_backed_up = |v: &Volume| v.is_live() && state.copy_policy(v).is_some_and(|policy| policy.backup.is_some());
    group.in_state(state).is_some_and(|now| now.volumes().iter().all(is_backed_up) && checks(state, &now) == begun_with)
}

/// The name of the claim that a test needs. One test of a project runs at a time, whatever its volumes' schedules.
pub fn turn_of(project: &ProjectName) -> String {
    format!("restore-test-of-{project}")
}

pub(super) fn is_due(state: &State, group: &Group, target: &str, now: Time, wall: Wall) -> bool {
    let has_come = |volume: &Volume| {
        let (test, log) = (settings(state, volume)?, &volume.restore_tests);
        let due = match &log.failure {
            Some(failure) if failure.in_a_row == 1 && now.since_ms(failure.at) >= RETRY_MS => wall,
            Some(failure) => {
                next(&test.schedule, &CopyLog::default(), Wall(wall.0.saturating_sub(now.since_ms(failure.at))), wall)?
            }
            None => next(&test.schedule, log, wanted_since(state, volume, CopyKind::RestoreTest), wall)?,
        };
        Some(due <= wall)
    };
    group.volumes().iter().any(|volume| has_come(volume) == Some(true))
        && group.volumes().iter().all(|volume| volume.backups.last_good.is_some())
        && backup::check_group(state, group, target).is_ok()
        && checks(state, group).iter().all(|check| backup::task_for(state, group, check).is_some())
}

/// When the test after the last good one should begin. The first test also waits for the first scheduled backup.
pub fn expected_at(state: &State, volume: &Volume, wall: Wall) -> Option<Wall> {
    let policy = state.copy_policy(volume)?.backup.as_ref().filter(|_| volume.backups.last_good.is_some())?;
    let (log, since) = (&volume.restore_tests, wanted_since(state, volume, CopyKind::RestoreTest));
    let scheduled = next(&policy.test.as_ref()?.schedule, log, since, wall)?;
    let first_backup = next(&policy.schedule, &CopyLog::default(), since, wall).filter(|_| log.last_good.is_none());
    Some(scheduled.max(first_backup.unwrap_or(since)))
}

pub fn check_node(state: &State, group: &Group) -> Result<(), String> {
    match state.node(group.node()).is_some_and(|node| node.info.features.contains(FEATURE_COPY_CHECKS)) {
        true => Ok(()),
        false => Err(format!(
            "the agent of {} is too old to test a restore; run `ctl cluster upgrade`",
            state.node_name(group.node())
        )),
    }
}
