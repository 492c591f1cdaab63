//! Records the copies that the leader has had made, and switches several volumes to one of them at once.

use proto_model::compat::versions::OWN_SNAPSHOTS;
use proto_model::revision::{Time, Uid};
use proto_model::states::CopyEvent;
use std::sync::Arc;

use super::actions::{check, move_to};
use super::edit::{replace_content, retry_blocked, update};
use super::records::follow_manifest;
use super::reverted;
use super::sync::CreateFollower;
use crate::apply::{backup_targets, completions, done};
use crate::command::VolumeAction;
use crate::copies::{standby, sync};
use crate::model::copies::{
    CopyChange, CopyFailure, CopyKind, CopyLog, CopyPlace, GoodCopy, Mirror, SwitchCause, VolumeSet,
};
use crate::model::{EventKind, EventSubject, Volume};
use crate::outcome::{Outcome, Rejection};
use crate::state::State;
use crate::words::ago;

/// Short, because the tasks stay stopped for this long if the leader dies.
const LOCK_MS: u64 = 10_000;

type CopyOutcome = Result<GoodCopy, String>;

pub(in crate::apply) fn change(state: &mut State, change: &CopyChange, create: CreateFollower) -> Outcome {
    match make(state, change, create) {
        Ok(()) => done(state, true),
        Err(why) => Outcome::Rejected(Rejection::WrongState(why)),
    }
}

fn make(state: &mut State, change: &CopyChange, create: CreateFollower) -> Result<(), String> {
    let now = state.clock;
    match change {
        CopyChange::PutTarget { name, target, replace } => backup_targets::put(state, name, target, *replace)?,
        CopyChange::RemoveTarget { name } => backup_targets::remove(state, name)?,
        CopyChange::AdoptSnapshots => backup_targets::adopt_snapshots(state)?,
        CopyChange::Copied { set, kind, outcome, warnings } => {
            for volume in records(state, set)? {
                // A late outcome must not make the cluster forget the copy that it protects.
                if *kind == CopyKind::Standby && outcome.is_ok() && volume.standby.is_newer {
                    continue;
                }
                if *kind == CopyKind::Standby && !super::sync::follow_pass(state, &volume, outcome) {
                    continue;
                }
                announce(state, (&volume.key).into(), *kind, volume.copy_log(*kind), outcome, warnings);
                let content = set.contents.get(&volume.docker_name).copied().unwrap_or_default();
                update(state, &volume.key, |volume| match kind {
                    CopyKind::Standby => note(&mut volume.standby, outcome, content, now),
                    CopyKind::Backup => note(&mut volume.backups, outcome, content, now),
                    CopyKind::RestoreTest => note(&mut volume.restore_tests, outcome, content, now),
                });
            }
        }
        CopyChange::StateSaved { target: name, outcome, warnings } => {
            let mut target = Arc::clone(state.backup_target(name).ok_or("the backup target was removed")?);
            announce(
                state,
                EventSubject::cluster(format!("target:{name}")),
                CopyKind::Backup,
                &target.state_backups,
                outcome,
                warnings,
            );
            note(&mut Arc::make_mut(&mut target).state_backups, outcome, Uid::default(), now);
            state.backup_targets.insert(name.clone(), target);
        }
        CopyChange::DropStandby { set } => {
            for volume in records(state, set)? {
                if standby::is_unwanted(state, &volume) {
                    update(state, &volume.key, |volume| *volume.standby = CopyLog::default());
                }
            }
        }
        CopyChange::Lock { set, prolong } => lock(state, set, *prolong)?,
        CopyChange::Unlock { set } => records(state, set)?
            .iter()
            .for_each(|volume| update(state, &volume.key, |volume| volume.locked_until = None)),
        CopyChange::UseUpStandby { set } => records(state, set)?
            .iter()
            .for_each(|volume| update(state, &volume.key, |volume| volume.standby.is_used_up = true)),
        CopyChange::Replace { set, is_from_backups } => {
            for volume in records(state, set)? {
                replace_content(state, &volume.key);
                if *is_from_backups && volume.backups.last_good.is_some() && !volume.is_outdated(CopyKind::Backup) {
                    update(state, &volume.key, |volume| volume.backups.content = volume.content);
                }
            }
        }
        CopyChange::KeepContent { set, announced } => {
            for volume in records(state, set)?.iter().filter(|volume| volume.content == *announced) {
                let content = set.contents.get(&volume.docker_name).copied().unwrap_or_default();
                update(state, &volume.key, |volume| volume.content = content);
            }
        }
        CopyChange::StandbyReported { set, mirror, is_missing } => {
            records(state, set)?.iter().for_each(|volume| note_report(state, volume, mirror, *is_missing));
        }
        // While a volume is locked, its new content may not have been written yet.
        CopyChange::ConfirmContent { set } => {
            let epoch = state.epoch();
            for volume in unreplaced(state, set)?.filter(|volume| volume.locked_until.is_none()) {
                update(state, &volume.key, |volume| (volume.is_unconfirmed, volume.confirmed_in) = (false, epoch));
            }
        }
        CopyChange::RestoredFrom { set, snapshot } => unreplaced(state, set)?
            .for_each(|volume| update(state, &volume.key, |volume| volume.restored_from.clone_from(snapshot))),
        CopyChange::Wal { set, change } => unreplaced(state, set)?.for_each(|v| super::wal::change(state, &v, change)),
        CopyChange::Marked { set, marks } => {
            for volume in unreplaced(state, set)? {
                let mark = marks.get(&volume.docker_name).copied().unwrap_or_default();
                update(state, &volume.key, |volume| volume.mark = volume.mark.max(mark));
            }
        }
        CopyChange::Reverted { set, newer } => {
            unreplaced(state, set)?.for_each(|volume| reverted::note(state, &volume.key, newer.as_ref()));
        }
        CopyChange::Doubted { set } => unreplaced(state, set)?.for_each(|volume| reverted::doubt(state, &volume.key)),
        CopyChange::Sync { set, round, step } => match &records(state, set)?[..] {
            [volume] => super::sync::make(state, volume, *round, step, create)?,
            _ => return Err("a follower keeps one volume".to_owned()),
        },
        CopyChange::StandbySetAside { set, previous } => reverted::set_aside(state, &records(state, set)?, previous),
        CopyChange::ForgottenSetAside { node, project, previous } => {
            reverted::name_forgotten(state, *node, project.as_ref(), previous);
        }
        CopyChange::Switch { set, to, cause, previous } => {
            switch(state, set, to, *cause)?;
            for name in previous {
                let message = format!(
                    "a volume's content was replaced; the previous data on {} is kept in Docker volume {name}",
                    state.node_name(to.node)
                );
                state.record(&set.project, EventKind::VolumeSetAside, message);
            }
        }
    }
    Ok(())
}

fn records(state: &State, set: &VolumeSet) -> Result<Vec<Arc<Volume>>, String> {
    Ok(state
        .volumes_of_set(set)
        .ok_or(
            "a volume was removed during the operation, so the operation failed; `ctl volume list` shows the \
             remaining volumes",
        )?
        .into_iter()
        .cloned()
        .collect())
}

/// The records that still have the `contents` of the set.
fn unreplaced(state: &State, set: &VolumeSet) -> Result<impl Iterator<Item = Arc<Volume>> + use<>, String> {
    let mut volumes = records(state, set)?;
    volumes.retain(|volume| volume.content == set.contents.get(&volume.docker_name).copied().unwrap_or_default());
    Ok(volumes.into_iter())
}

fn note(log: &mut CopyLog, outcome: &CopyOutcome, content: Uid, at: Time) {
    let in_a_row = log.failure.take().map_or(1, |failure| failure.in_a_row.saturating_add(1));
    match outcome {
        Ok(copy) => *log = CopyLog { last_good: Some(copy.clone()), content, ..CopyLog::default() },
        Err(cause) => log.failure = Some(CopyFailure { cause: cause.clone(), at, in_a_row }),
    }
}

fn note_report(state: &mut State, volume: &Volume, mirror: &Mirror, is_missing: bool) {
    if volume.standby.mirror() != Some(mirror) || volume.standby.is_used_up || volume.standby.is_missing == is_missing {
        return;
    }
    update(state, &volume.key, |volume| (volume.standby.is_missing, volume.standby.failure) = (is_missing, None));
    let host = state.node_name(mirror.node);
    match is_missing {
        true => state.record(
            &volume.key,
            EventKind::Standby(CopyEvent::Missing),
            format!("{host} no longer has the standby copy"),
        ),
        false => state.record(&volume.key, EventKind::Standby(CopyEvent::Ready), format!("on {host}")),
    }
}

/// A standby copy is renewed too often for an event each time.
fn announce(
    state: &mut State,
    subject: EventSubject,
    kind: CopyKind,
    before: &CopyLog,
    outcome: &CopyOutcome,
    warnings: &[String],
) {
    let event = match outcome.as_ref().map(|copy| &copy.place) {
        Err(_) if kind == CopyKind::Standby && before.failure.is_some() => None,
        Err(cause) => Some((CopyEvent::Failed, cause.clone())),
        Ok(CopyPlace::Target(name)) if kind == CopyKind::RestoreTest => {
            let is_empty = state.version() >= OWN_SNAPSHOTS && outcome.as_ref().is_ok_and(GoodCopy::is_empty_snapshot);
            Some((if is_empty { CopyEvent::Empty } else { CopyEvent::Passed }, format!("from {name}")))
        }
        Ok(CopyPlace::Target(name)) => Some((CopyEvent::Saved, format!("to {name}"))),
        Ok(CopyPlace::Mirror(to))
            if before.failure.is_none()
                && !before.is_used_up
                && before.present_mirror().is_some_and(|was| was.node == to.node) =>
        {
            None
        }
        Ok(CopyPlace::Mirror(to)) => Some((CopyEvent::Ready, format!("on {}", state.node_name(to.node)))),
    };
    let event_kind = match kind {
        CopyKind::Standby => EventKind::Standby,
        CopyKind::Backup => EventKind::Backup,
        CopyKind::RestoreTest => EventKind::RestoreTest,
    };
    for (what, message) in event.into_iter().chain(warnings.iter().map(|warning| (CopyEvent::Warned, warning.clone())))
    {
        state.record(subject.clone(), event_kind(what), message);
    }
}

fn lock(state: &mut State, set: &VolumeSet, prolong: bool) -> Result<(), String> {
    let (volumes, until) = (records(state, set)?, state.clock.after_ms(LOCK_MS));
    check_each(&volumes, |volume| match (volume.locked_until, prolong) {
        (Some(_), false) => Err("is being copied already; wait for the copy to finish".to_owned()),
        (None, true) => Err("may have changed while it was being copied; try again".to_owned()),
        _ => check(state, volume, VolumeAction::Lock),
    })?;
    volumes.iter().for_each(|volume| update(state, &volume.key, |volume| volume.locked_until = Some(until)));
    Ok(())
}

fn check_each(volumes: &[Arc<Volume>], check: impl Fn(&Volume) -> Result<(), String>) -> Result<(), String> {
    volumes.iter().try_for_each(|volume| check(volume).map_err(|why| format!("volume {} {why}", volume.key.title())))
}

fn switch(state: &mut State, set: &VolumeSet, to: &Mirror, cause: SwitchCause) -> Result<(), String> {
    let volumes = records(state, set)?;
    if cause == SwitchCause::Promotion && !volumes.iter().any(|volume| state.is_volume_lost(volume)) {
        return Err(format!(
            "the standby copy was not promoted: {} is back online with newer data, which stays in use",
            state.node_name(set.node)
        ));
    }
    if cause == SwitchCause::Move && !volumes.iter().all(|volume| sync::may_switch(volume, to)) {
        return Err("the follower's copy is not used, because its promotion was given up".to_owned());
    }
    if to.node != set.node {
        check_each(&volumes, |volume| check(state, volume, VolumeAction::MoveTo(to.node)))?;
    }
    let host = state.node_name(to.node);
    for volume in volumes {
        let taken = match &volume.standby.last_good {
            Some(_) if volume.standby.is_newer => "before the volume was reverted".to_owned(),
            copy => copy.as_ref().map(|copy| ago(copy.taken_at, state.wall)).unwrap_or_default(),
        };
        match cause {
            SwitchCause::Promotion => state.record(
                &volume.key,
                EventKind::VolumePromoted,
                format!("the standby copy on {host}, taken {taken}, is used from now on"),
            ),
            SwitchCause::Restore | SwitchCause::Import => {
                let is_reported = state.found(to.node, &volume.docker_name).is_some();
                update(state, &volume.key, |volume| volume.has_inherited_data |= is_reported);
                state.record(&volume.key, EventKind::VolumeRestored, format!("on {host}"));
            }
            SwitchCause::Move if sync::is_followers_mirror(&volume, to) && state.is_volume_lost(&volume) => {
                let message = format!("the follower's copy on {host}, which was in sync, is used from now on");
                state.record(&volume.key, EventKind::VolumePromoted, message);
            }
            SwitchCause::Move => {}
        }
        if volume.standby.mirror().is_some_and(|used| used.is_at(to)) {
            update(state, &volume.key, |volume| *volume.standby = CopyLog::default());
        }
        let mut key = volume.key.clone();
        if to.node == set.node {
            // Something else may have created the volume again, without labels.
            let labelled = state.found(to.node, &volume.docker_name).is_some_and(|found| found.labelled);
            update(state, &volume.key, |volume| {
                (volume.locked_until, volume.is_new, volume.labelled) = (None, false, labelled);
                (volume.is_reverted, volume.is_in_doubt) = (false, false);
            });
            retry_blocked(state, to.node, &volume.docker_name);
        } else {
            key = move_to(state, &volume.key, to.node);
        }
        if cause != SwitchCause::Move {
            replace_content(state, &key);
        }
        match cause {
            SwitchCause::Move => completions::follow_copy(state, &volume, &key, state.revision),
            SwitchCause::Promotion => {
                let copied = Volume { content: volume.standby.content, ..(*volume).clone() };
                completions::follow_copy(state, &copied, &key, to.generation);
            }
            SwitchCause::Restore | SwitchCause::Import => {}
        }
        if is_in_backups(&volume, cause) {
            update(state, &key, |volume| volume.backups.content = volume.content);
        }
    }
    follow_manifest(state, &set.project);
    Ok(())
}

/// Whether the backups have the content that a switch brings. `volume` is the record from before it.
fn is_in_backups(volume: &Volume, cause: SwitchCause) -> bool {
    volume.backups.last_good.is_some()
        && match cause {
            SwitchCause::Restore => true,
            SwitchCause::Promotion => volume.standby.content == volume.backups.content,
            SwitchCause::Move | SwitchCause::Import => false,
        }
}
