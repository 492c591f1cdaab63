//! Writes the record of a standby copy that a follower keeps in sync.

use proto_model::id::{NodeId, TaskId};
use proto_model::replication::SyncStage;
use proto_model::states::CopyEvent;
use std::sync::Arc;

use super::edit::update;
use crate::copies::{Group, sync};
use crate::model::copies::{CopyPlace, GoodCopy};
use crate::model::sync::{Follower, SyncPhase, SyncRecord, SyncStep};
use crate::model::{EventKind, Volume};
use crate::state::State;

/// `apply/follower`, which is above the records of volumes, as all that creates tasks is.
pub(in crate::apply) type CreateFollower = fn(&mut State, &Volume) -> Result<TaskId, String>;

pub(super) fn make(
    state: &mut State,
    volume: &Volume,
    round: u64,
    step: &SyncStep,
    create: CreateFollower,
) -> Result<(), String> {
    sync::check(state, volume, round, step)?;
    let (revision, since) = (state.revision.0, state.clock);
    match step {
        SyncStep::Begin { password } => {
            let (phase, follower, cause, failures) = Default::default();
            let password = password.clone();
            let record = SyncRecord { phase, round: revision, since, password, follower, cause, failures };
            update(state, &volume.key, |volume| volume.sync = Some(Box::new(record)));
        }
        SyncStep::Choose { node } => {
            let (task, port, data_directory) = Default::default();
            let follower = Follower { id: revision, node: *node, content: volume.content, task, port, data_directory };
            begin_round(state, volume, SyncPhase::Copying, |record| record.follower = Some(follower));
        }
        SyncStep::Start => {
            let report = sync::primary_report(state, volume).cloned().unwrap_or_default();
            match create(state, volume) {
                Ok(task) => enter(state, volume, SyncPhase::CatchingUp, |record| {
                    if let Some(own) = &mut record.follower {
                        (own.task, own.port, own.data_directory) = (Some(task), report.port, report.data_directory);
                    }
                }),
                Err(why) => step_back(state, volume, SyncPhase::Alone, &format!("the follower cannot start: {why}")),
            }
        }
        SyncStep::Stop => {
            let tasks = Vec::from_iter(state.follower_task(volume).cloned());
            super::edit::replace_tasks(state, tasks, "the database was stopped or updated");
        }
        SyncStep::Join => begin_round(state, volume, SyncPhase::Joining, |_| {}),
        SyncStep::Confirm => {
            enter(state, volume, SyncPhase::InSync, |record| (record.cause, record.failures) = Default::default());
            update(state, &volume.key, |volume| volume.standby.failure = None);
            note_time(state, volume);
            let host = volume.follower().map(|follower| state.node_name(follower.node)).unwrap_or_default();
            state.record(&volume.key, EventKind::Standby(CopyEvent::Ready), format!("in sync on {host}"));
        }
        SyncStep::Release { cause } | SyncStep::Dismiss { cause } => {
            if state.is_in_sync(volume) {
                note_time(state, volume);
            }
            let is_dismissal = matches!(step, SyncStep::Dismiss { .. });
            step_back(state, volume, if is_dismissal { SyncPhase::Alone } else { SyncPhase::CatchingUp }, cause);
        }
        SyncStep::Promote => {
            enter(state, volume, SyncPhase::Promoting, |_| {});
            update(state, &volume.key, |volume| volume.standby.failure = None);
            note_time(state, volume);
        }
        SyncStep::End => update(state, &volume.key, |volume| volume.sync = None),
    }
    Ok(())
}

fn enter(state: &mut State, volume: &Volume, phase: SyncPhase, change: impl FnOnce(&mut SyncRecord)) {
    let now = state.clock;
    update(state, &volume.key, |volume| {
        if let Some(record) = &mut volume.sync {
            (record.phase, record.since) = (phase, now);
            change(record);
        }
    });
}

/// Earlier reports no longer count.
fn begin_round(state: &mut State, volume: &Volume, phase: SyncPhase, change: impl FnOnce(&mut SyncRecord)) {
    let revision = state.revision.0;
    enter(state, volume, phase, |record| {
        record.round = revision.max(record.round + 1);
        change(record);
    });
}

fn step_back(state: &mut State, volume: &Volume, phase: SyncPhase, cause: &str) {
    let was_in_sync = volume.sync_phase() == SyncPhase::InSync;
    begin_round(state, volume, phase, |record| {
        record.follower.take_if(|_| phase == SyncPhase::Alone);
        record.failures = record.failures.saturating_add((!was_in_sync).into());
        cause.clone_into(&mut record.cause);
    });
    if state.wants_sync(volume) && (was_in_sync || phase == SyncPhase::Alone) {
        let what = if was_in_sync { "no longer in sync" } else { "the follower was given up" };
        state.record(&volume.key, EventKind::Standby(CopyEvent::Warned), format!("{what}: {cause}"));
    }
}

/// The copy has every commit up to now.
fn note_time(state: &mut State, volume: &Volume) {
    let now = (state.clock, state.wall);
    update(state, &volume.key, |volume| {
        volume.standby.last_good.iter_mut().for_each(|copy| (copy.taken, copy.taken_at) = now);
    });
}

/// Follows the outcome of a pass. Returns whether that is to be recorded: a late one must not displace a follower's copy.
pub(super) fn follow_pass(state: &mut State, volume: &Volume, outcome: &Result<GoodCopy, String>) -> bool {
    let Some(follower) = volume.follower() else { return true };
    let is_copying = volume.sync_phase() == SyncPhase::Copying;
    match outcome.as_ref().map(|copy| &copy.place) {
        Ok(_) if !is_copying => return false,
        Ok(CopyPlace::Mirror(mirror))
            if mirror.node == follower.node && mirror.name == sync::mirror_name(&Group::of_one(volume)) =>
        {
            enter(state, volume, SyncPhase::CatchingUp, |_| {});
        }
        Err(cause) if is_copying => step_back(state, volume, SyncPhase::Alone, cause),
        _ => {}
    }
    true
}

/// A primary that says that its commits do not wait is believed at once, as its report may be the last one. That
/// also ends a promotion, which would lose those commits.
pub(in crate::apply) fn follow_reports(state: &mut State, node: NodeId) {
    if state.node(node).is_none_or(|node| node.conditions.sync.is_empty()) {
        return;
    }
    let is_waiting = |volume: &Volume| volume.sync_phase().makes_commits_wait();
    let here = state.volumes().filter(|volume| volume.key.node == node && volume.is_live() && is_waiting(volume));
    for volume in Vec::from_iter(here.cloned()) {
        let round = volume.sync.as_ref().map_or(0, |record| record.round);
        let mut reports = state.tasks_using(&volume).filter_map(|task| state.sync_report(task, round));
        let cause = reports.find_map(|report| match report.stage {
            SyncStage::Released => Some("an operator has released the commits on the database's host".to_owned()),
            SyncStage::Broken => Some(report.problem.clone()),
            _ => None,
        });
        drop(reports);
        cause.iter().for_each(|cause| step_back(state, &volume, SyncPhase::CatchingUp, cause));
    }
}

/// For followers that may have lost commits, or a State that may have missed a release. Commits keep waiting, and the
/// copy counts again as soon as its primary has confirmed it. A promotion that is under way fails.
pub(in crate::apply) fn doubt(state: &mut State, cause: &str, concerns: impl Fn(&Follower) -> bool) {
    let is_doubted =
        |volume: &&Arc<Volume>| volume.sync_phase().makes_commits_wait() && volume.follower().is_some_and(&concerns);
    for volume in Vec::from_iter(state.volumes().filter(is_doubted).cloned()) {
        begin_round(state, &volume, SyncPhase::Joining, |record| cause.clone_into(&mut record.cause));
    }
}
