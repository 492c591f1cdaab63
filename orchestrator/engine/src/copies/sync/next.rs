//! The next step for each volume that has a follower, or is to have one.

use proto_model::compat::causes::is_failed_promotion;
use proto_model::id::NodeId;
use proto_model::label;
use proto_model::replication::{SyncReport, SyncStage};
use proto_model::revision::Time;
use proto_model::task_state::Phase;

use super::duty::{database_tasks, primary_task};
use super::place::{ENDS_QUORUM, ends_quorum, follower_spec, has_room, place};
use super::rules::{check, may_promote, primary_report};
use crate::copies::group::{Group, takes_copies};
use crate::copies::promotion::{self, Promotion};
use crate::model::copies::CopyChange;
use crate::model::sync::{SyncPhase, SyncRecord, SyncStep};
use crate::model::{Node, Volume};
use crate::placement::holders::Reader;
use crate::state::State;
use crate::words::span;

/// A node that only restarts is not worth a whole new copy.
const FOLLOWER_AWAITED_MS: u64 = 60_000;
/// A follower that has not caught up by then may never do so, for a reason that neither node can tell.
const CATCHES_UP_WITHIN_MS: u64 = 900_000;
/// After the second failure in a row. Each attempt pauses the database or stalls its commits, so the delay doubles, up
/// to about ten minutes.
const RETRY_MS: u64 = 5_000;
const DOUBLINGS: u32 = 7;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyncWork {
    /// Store a new password, and commit `SyncStep::Begin`.
    Begin(Group),
    Step(Group, SyncStep),
    /// Make one pass into `mirror_name` on this node.
    Copy(Group, NodeId),
    /// Lock the volume, commit `SyncStep::Promote` once its tasks have stopped, and go on as for `Install`.
    Switchover(Promotion),
    /// Lock the volume, install the follower's copy, and switch to it with `SwitchCause::Move`: it has the same content.
    Install(Promotion),
}

/// What is due now. The same work is returned until its outcome is recorded.
pub fn due(state: &State, now: Time) -> Vec<SyncWork> {
    let is_allowed = |work: &SyncWork| match work {
        SyncWork::Step(group, step) => check(state, group.first(), round_of(group), step).is_ok(),
        _ => !state.is_on_hold(),
    };
    state.volumes().filter_map(|volume| next(state, volume, now)).filter(is_allowed).collect()
}

pub fn change(group: &Group, step: SyncStep) -> CopyChange {
    CopyChange::Sync { set: group.set(), round: round_of(group), step }
}

fn round_of(group: &Group) -> u64 {
    group.first().sync.as_ref().map_or(0, |record| record.round)
}

/// Whether a follower keeps the standby copy, or is about to. Otherwise ordinary passes do.
pub fn replaces_passes(state: &State, volume: &Volume) -> bool {
    match volume.sync_phase() {
        SyncPhase::Alone => {
            let has_failed = volume.sync.as_ref().is_some_and(|record| record.failures > 1);
            state.wants_sync(volume) && !has_failed && place(state, volume).is_ok()
        }
        SyncPhase::Copying => primary_report(state, volume).is_none_or(|report| report.problem.is_empty()),
        _ => true,
    }
}

fn next(state: &State, volume: &Volume, now: Time) -> Option<SyncWork> {
    let step = |step| SyncWork::Step(Group::of_one(volume), step);
    let Some(record) = &volume.sync else {
        return state.wants_sync(volume).then(|| SyncWork::Begin(Group::of_one(volume)));
    };
    if record.phase == SyncPhase::Alone {
        return without_follower(state, volume, record, now).map(step);
    } else if record.phase == SyncPhase::Promoting && volume.is_live() {
        return promoting(state, volume, now);
    } else if let Some(cause) = state.why_follower_is_useless(volume) {
        return Some(step(SyncStep::Dismiss { cause: cause.to_owned() }));
    } else if state.is_volume_lost(volume) {
        let is_due = may_promote(state, volume) && promotion::of(state, volume).is_ok();
        return is_due.then(|| step(SyncStep::Promote));
    }
    let (node, report) = (state.node(record.follower.as_ref()?.node)?, primary_report(state, volume));
    if let Some(cause) = why_dismissed(state, volume, node, now).filter(|_| !record.phase.makes_commits_wait()) {
        return Some(step(SyncStep::Dismiss { cause }));
    }
    let stage = report.map(|report| report.stage);
    match record.phase {
        SyncPhase::Copying => {
            let group = Group::of_one(volume);
            let is_due = stage == Some(SyncStage::Prepared) && node.is_up() && group.check_readable(state).is_ok();
            is_due.then_some(SyncWork::Copy(group, node.info.id))
        }
        SyncPhase::CatchingUp => catching_up(state, volume, node, now).map(step),
        _ if let Some(cause) = why_released(state, volume, node, now) => Some(step(SyncStep::Release { cause })),
        SyncPhase::Joining => Some(step(SyncStep::Confirm)),
        _ => switchover(state, volume, now).map(SyncWork::Switchover),
    }
}

fn without_follower(state: &State, volume: &Volume, record: &SyncRecord, now: Time) -> Option<SyncStep> {
    if !state.wants_sync(volume) {
        return Some(SyncStep::End);
    }
    let is_due = may_try_again(record, now) && Group::of_one(volume).check_readable(state).is_ok();
    is_due.then(|| place(state, volume).ok()).flatten().map(|node| SyncStep::Choose { node })
}

fn may_try_again(record: &SyncRecord, now: Time) -> bool {
    record.failures.checked_sub(2).is_none_or(|more| now.since_ms(record.since) >= RETRY_MS << more.min(DOUBLINGS))
}

fn catching_up(state: &State, volume: &Volume, node: &Node, now: Time) -> Option<SyncStep> {
    let is_leaving = !node.is_up() || node.is_shutting_down();
    match state.follower_task(volume) {
        None if is_leaving || primary_report(state, volume)?.stage != SyncStage::Prepared => None,
        None => {
            Some(has_room(state, volume, node).map_or_else(|cause| SyncStep::Dismiss { cause }, |()| SyncStep::Start))
        }
        Some(task) if !task.is_wanted() => None,
        Some(_) if why_stopped(state, volume).is_some() => Some(SyncStep::Stop),
        Some(_) => {
            let is_streaming = primary_report(state, volume)?.stage == SyncStage::Streaming;
            (is_streaming && !is_leaving && may_try_again(volume.sync.as_ref()?, now)).then_some(SyncStep::Join)
        }
    }
}

/// Why the follower's task must stop, although its copy can go on.
fn why_stopped(state: &State, volume: &Volume) -> Option<&'static str> {
    let follower = state.follower_task(volume)?;
    let Some(primary) = primary_task(state, volume) else {
        // Nothing makes the commits of a one-off container wait.
        let name = follower.container.labels.get(label::FOLLOWER_OF)?;
        let database = state.services_of(&volume.key.project).find(|service| service.key.service.as_str() == name);
        let is_meant_to_run = database.is_some_and(|service| service.is_active() && service.replicas() > 0);
        let is_over = database_tasks(state, volume).next().is_none();
        return (is_over && !is_meant_to_run).then_some("the database was stopped");
    };
    // A spec whose server does not run may be rolled back.
    let runs = primary_report(state, volume).is_some_and(|report| report.stage != SyncStage::Pending);
    let is_outdated = runs && follower_spec(state, volume, primary).is_some_and(|spec| spec != *follower.container);
    is_outdated.then_some("the database was updated, and its follower is replaced too")
}

/// Only the primary knows whether the follower answers. A follower whose agent is silent may still be in sync.
fn why_released(state: &State, volume: &Volume, node: &Node, now: Time) -> Option<String> {
    let host = &node.info.hostname;
    let report = primary_report(state, volume);
    // Waiting commits can take all connections, and the agent then cannot ask the server.
    let cannot_tell = |report: &SyncReport| report.stage == SyncStage::Pending && !report.problem.is_empty();
    let runs = node.is_up() && state.follower_task(volume).is_some_and(|task| task.status.phase == Phase::Running);
    Some(match () {
        () if report.is_some_and(|report| report.stage == SyncStage::Stalled || cannot_tell(report) && !runs) => {
            format!("the follower on {host} has stopped answering")
        }
        () if node.is_shutting_down() && node.is_up() => format!("{host} is shutting down"),
        () if state.follower_task(volume).is_none_or(|task| !task.is_wanted()) => "the follower was stopped".to_owned(),
        () => why_stopped(state, volume).map(str::to_owned).or_else(|| why_dismissed(state, volume, node, now))?,
    })
}

fn why_dismissed(state: &State, volume: &Volume, node: &Node, now: Time) -> Option<String> {
    let (record, host) = (volume.sync.as_ref()?, &node.info.hostname);
    let is_broken = |report: &&SyncReport| report.stage == SyncStage::Broken;
    let of_follower = state.follower_task(volume).and_then(|task| state.sync_report(task, record.round));
    let patience_ms = if record.phase == SyncPhase::Copying { 0 } else { FOLLOWER_AWAITED_MS };
    let is_gone = node.down_since().is_some_and(|since| now.since_ms(since) >= patience_ms);
    let is_late = || {
        let has_waited = |since: Time| now.since_ms(since.max(record.since)) >= CATCHES_UP_WITHIN_MS;
        let is_behind = primary_report(state, volume).is_some_and(|report| report.stage == SyncStage::Prepared);
        let since = primary_task(state, volume).filter(|_| is_behind).map(|task| task.phase_since);
        record.phase == SyncPhase::CatchingUp && node.is_up() && since.is_some_and(has_waited)
    };
    Some(match primary_report(state, volume).into_iter().chain(of_follower).find(is_broken) {
        Some(report) => report.problem.clone(),
        None if node.draining => format!("{host} is drained"),
        None if ends_quorum(state, node) => format!("the follower cannot stay on {host}: {ENDS_QUORUM}"),
        None if is_gone && place(state, volume).is_ok() => format!("{host} was lost"),
        None if takes_copies(node)
            && let Err(why) = Group::of_one(volume).can_follow(state, node.info.id, Reader::OfProject)
            && place(state, volume).is_ok() =>
        {
            why
        }
        None if is_late() => format!("the follower on {host} has not caught up in {}", span(CATCHES_UP_WITHIN_MS)),
        None => return None,
    })
}

/// The host of the only server takes the leader with it, so its database stays.
fn switchover(state: &State, volume: &Volume, now: Time) -> Option<Promotion> {
    let node = state.node(volume.key.node)?;
    let is_leaving = node.draining || node.is_shutting_down() && !ends_quorum(state, node);
    let found = promotion_of(volume).filter(|_| is_leaving && has_rested(volume, now))?;
    found.group.check_move(state, found.mirror.node).is_ok().then_some(found)
}

/// Nobody has written to the follower's copy yet, so a primary that is back can go on instead.
fn promoting(state: &State, volume: &Volume, now: Time) -> Option<SyncWork> {
    let follower = volume.follower()?;
    let found = promotion_of(volume).filter(|_| follower.content == volume.content && !volume.standby.is_missing);
    let failure = volume.standby.failure.as_ref().filter(|failure| is_failed_promotion(&failure.cause));
    let is_reachable = state.is_node_up(follower.node);
    let is_stuck = (failure.is_some() || !is_reachable) && !state.is_volume_lost(volume);
    match found.filter(|_| !is_stuck && state.node(follower.node).is_some()) {
        Some(found) => (is_reachable && volume.locked_until.is_none() && has_rested(volume, now))
            .then_some(SyncWork::Install(found)),
        None => {
            let cause =
                failure.map_or("the promotion of the follower was given up", |failure| &failure.cause).to_owned();
            Some(SyncWork::Step(Group::of_one(volume), SyncStep::Dismiss { cause }))
        }
    }
}

/// How the group's follower would take over now without losing a commit, if it can.
pub fn lossless(state: &State, group: &Group) -> Option<Promotion> {
    let now = group.in_state(state)?;
    let [volume] = now.volumes() else { return None };
    promotion_of(volume).filter(|_| state.is_in_sync(volume) || volume.sync_phase() == SyncPhase::Promoting)
}

fn promotion_of(volume: &Volume) -> Option<Promotion> {
    Some(Promotion { group: Group::of_one(volume), mirror: volume.standby.mirror()?.clone() })
}

fn has_rested(volume: &Volume, now: Time) -> bool {
    volume.standby.failure.as_ref().is_none_or(|failure| now.since_ms(failure.at) >= RETRY_MS)
}
