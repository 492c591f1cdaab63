//! When a step is allowed. The leader proposes from an older State, so `apply` asks again, and the log orders the two
//! steps that exclude each other: the release of the primary, and the promotion of its follower.

use proto_model::chain::shorten;
use proto_model::id::{NodeId, TaskId};
use proto_model::replication::{SYNC_WARNINGS_MAX, SyncReport, SyncStage};
use std::collections::BTreeMap;

use super::duty::{duty, primary_task};
use super::place::is_at_limit;
use crate::copies::group::Group;
use crate::model::Volume;
use crate::model::copies::{CopyKind, Mirror};
use crate::model::sync::{SyncPhase, SyncStep};
use crate::state::State;

const TEXT_BYTES: usize = 400;

/// `round` is that of the State in which the step was chosen.
pub fn check(state: &State, volume: &Volume, round: u64, step: &SyncStep) -> Result<(), &'static str> {
    if state.is_on_hold() {
        return Err("the cluster waits for its nodes");
    }
    let Some(record) = &volume.sync else {
        let may_begin = matches!(step, SyncStep::Begin { password } if state.blob(password).is_some());
        return allowed(may_begin && state.wants_sync(volume));
    };
    if record.round != round {
        return Err("the standby copy has changed meanwhile");
    }
    let phase = record.phase;
    let is_useful = state.why_follower_is_useless(volume).is_none();
    let stage = primary_report(state, volume).map(|report| report.stage);
    allowed(match step {
        SyncStep::Begin { .. } => false,
        SyncStep::Choose { node } => {
            let is_elsewhere = *node != volume.key.node && state.node(*node).is_some();
            phase == SyncPhase::Alone && is_elsewhere && volume.is_live() && !is_at_limit(state, volume)
        }
        SyncStep::Start => {
            let is_prepared = stage == Some(SyncStage::Prepared);
            phase == SyncPhase::CatchingUp && is_useful && is_prepared && is_copy_unused(state, volume)
        }
        SyncStep::Stop => phase == SyncPhase::CatchingUp,
        SyncStep::Join => phase == SyncPhase::CatchingUp && is_useful,
        SyncStep::Confirm => phase == SyncPhase::Joining && is_useful && stage == Some(SyncStage::InSync),
        SyncStep::Release { .. } => may_release(volume),
        SyncStep::Dismiss { .. } => phase != SyncPhase::Alone && may_dismiss(state, volume),
        SyncStep::Promote => may_promote(state, volume),
        SyncStep::End => phase == SyncPhase::Alone,
    })
}

fn allowed(holds: bool) -> Result<(), &'static str> {
    if holds { Ok(()) } else { Err("the standby copy is not ready for that step") }
}

/// After a restore, a follower that State has forgotten may still run on the same copy. One that has stopped
/// keeps its name until its service is gone too.
fn is_copy_unused(state: &State, volume: &Volume) -> bool {
    let there = volume.follower().into_iter().flat_map(|follower| state.tasks_on(follower.node));
    let mut followers = there.filter(|task| task.service.project == volume.key.project && state.is_follower(task));
    followers.all(|task| state.followed_by(task).is_some_and(|(other, _)| other.key != volume.key))
        && state.services_of(&volume.key.project).all(|s| !s.is_follower() || state.tasks_of(&s.key).next().is_some())
}

fn may_release(volume: &Volume) -> bool {
    volume.is_live() && matches!(volume.sync_phase(), SyncPhase::Joining | SyncPhase::InSync)
}

/// A primary whose volume was left must keep waiting for as long as it may run. The lock covers an install.
pub(super) fn may_dismiss(state: &State, volume: &Volume) -> bool {
    match volume.is_live() {
        true => volume.locked_until.is_none(),
        false => !state.is_volume_used(volume),
    }
}

pub(super) fn may_promote(state: &State, volume: &Volume) -> bool {
    let is_stopped = volume.locked_until.is_some() && state.is_volume_at_rest(volume);
    state.is_in_sync(volume) && (is_stopped || state.is_volume_lost(volume))
}

/// Whether a switch to the mirror can count as a move, which loses nothing.
pub fn may_switch(volume: &Volume, to: &Mirror) -> bool {
    !is_followers_mirror(volume, to)
        || volume.sync_phase() == SyncPhase::Promoting && volume.standby.mirror() == Some(to)
}

/// What the primary's current task has reported in the current round.
pub(crate) fn primary_report<'a>(state: &'a State, volume: &Volume) -> Option<&'a SyncReport> {
    state.sync_report(primary_task(state, volume)?, volume.sync.as_ref()?.round)
}

/// Keeps only the reports about the node's own tasks that have a duty, and bounds their texts, which quote a database.
pub fn admit_reports(state: &State, node: NodeId, reports: &mut BTreeMap<TaskId, SyncReport>) {
    reports.retain(|id, _| state.task(*id).is_some_and(|task| task.node == node && duty(state, task).is_some()));
    for report in reports.values_mut() {
        report.warnings.truncate(SYNC_WARNINGS_MAX);
        for text in report.warnings.iter_mut().chain([&mut report.problem, &mut report.data_directory]) {
            *text = shorten(&text.replace(char::is_control, " "), TEXT_BYTES);
        }
    }
}

/// Each follower has a mirror of its own, so no pass ever writes to files that a follower has changed.
pub fn mirror_name(group: &Group) -> String {
    format!("{}{}", prefix(group), group.first().follower().map_or(0, |follower| follower.id))
}

/// Whether the mirror is that of a present or earlier follower of the volume.
pub fn is_followers_mirror(volume: &Volume, mirror: &Mirror) -> bool {
    mirror.name.starts_with(&prefix(&Group::of_one(volume)))
}

fn prefix(group: &Group) -> String {
    format!("{}-", group.mirror_name(CopyKind::Standby.as_str()))
}
