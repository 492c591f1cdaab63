//! The conditions of jobs, standby copies and backups.

use proto_model::command;
use proto_model::states::AlertKind;
use proto_model::states::AlertKind::{
    BackupFailed, JobFailed, JobOverdue, RestoreTestFailed, StandbyStale, VolumeReverted, WalGap, WalLate,
};
use proto_model::states::Severity::{Critical, Warning};

use super::{AT_ONCE, Condition, Conditions, Moment, OUTAGE_MS, Words};
use crate::sync_standby::{self, SyncTrouble};
use crate::{copies, job};
use orchestrator_engine::copies::{promotion, reverted_words};
use orchestrator_engine::model::Volume;
use orchestrator_engine::model::copies::CopyKind;
use orchestrator_engine::state::State;

pub(super) fn find(state: &State, moment: &Moment, found: &mut Conditions) {
    for (key, _) in state.jobs() {
        let Some((kind, _)) = state.service(key).and_then(|service| job::trouble(state, service)) else { continue };
        let what = match kind {
            JobFailed => "has failed",
            JobOverdue => "is overdue",
            _ => "did not run at its scheduled time",
        };
        let told = job::why(state, key, moment.wall).unwrap_or_default();
        let words = Words {
            summary: format!("the job {key} {what}"),
            cause: told.cause,
            next: told.next.to_string(),
            command: command!("ctl why {}", key).into(),
        };
        found.insert(
            format!("job/{key}"),
            Condition::new((kind, Warning, AT_ONCE), key.to_string(), Some(&key.project), words),
        );
    }
    for volume in state.volumes().filter(|volume| volume.is_reverted && volume.is_live()) {
        let (title, project) = (volume.key.title(), &volume.key.project);
        let services = if state.is_paused() { "still run on the older data" } else { "wait for your choice" };
        let was = if volume.is_in_doubt { "may have been" } else { "was" };
        let words = Words {
            summary: format!("volume {title} {was} reverted, and its services {services}"),
            cause: reverted_words::cause(state, volume),
            next: reverted_words::choices(state, volume),
            command: command!("ctl volume list -p {}", project).into(),
        };
        let key = format!("reverted/{title}");
        found.insert(key, Condition::new((VolumeReverted, Critical, AT_ONCE), title, Some(project), words));
    }
    for volume in state.volumes().filter(|volume| state.copy_policy(volume).is_some() && !volume.is_reverted) {
        of_follower(state, volume, found);
        found.extend(of_empty_backup(state, volume).map(|it| (format!("backup-empty/{}", volume.key.title()), it)));
        for kind in CopyKind::ALL {
            found.extend(
                of_volume(state, volume, kind, moment)
                    .map(|it| (format!("{}/{}", kind.as_str(), volume.key.title()), it)),
            );
        }
    }
    state.volumes().filter(|volume| !volume.is_reverted).for_each(|volume| of_wal(state, volume, moment, found));
    for (name, target) in state.backup_targets() {
        let Some(cause) = copies::of_state(name, target, moment.wall).and_then(|status| status.problem) else {
            continue;
        };
        let (summary, next) = (
            format!("the cluster's state was not saved to backup target {name}"),
            "the backup is tried again automatically; to try now, run `ctl backup run`".to_owned(),
        );
        let words = Words { summary, cause, next, command: "ctl backup target list".to_owned() };
        found.insert(
            format!("state-backup/{name}"),
            Condition::new((BackupFailed, Warning, AT_ONCE), name.clone(), None, words),
        );
    }
}

fn of_follower(state: &State, volume: &Volume, found: &mut Conditions) {
    // A lost volume has the alert that it waits for its copy.
    let Some(view) = sync_standby::view(state, volume).filter(|_| !state.is_volume_lost(volume)) else { return };
    let (title, project) = (volume.key.title(), &volume.key.project);
    for SyncTrouble { kind, delay_ms, summary, cause, next } in view.troubles {
        let Some(delay_ms) = delay_ms else { continue };
        let severity = if kind == AlertKind::CommitsWaiting { Critical } else { Warning };
        let words = Words { summary, cause, next, command: command!("ctl volume list -p {}", project).into() };
        let condition = Condition::new((kind, severity, delay_ms), title.clone(), Some(project), words);
        found.insert(format!("{kind}/{title}"), condition);
    }
}

/// A backup is empty because the image declares a `VOLUME` below the mount, as PostgreSQL's does up to version 17.
fn of_empty_backup(state: &State, volume: &Volume) -> Option<Condition> {
    state.copy_policy(volume)?.backup.as_ref()?;
    volume.backups.last_good.as_ref().filter(|copy| copy.is_empty_snapshot() && volume.is_live())?;
    let (title, project) = (volume.key.title(), &volume.key.project);
    let mut beside = state.volumes_in(project).filter(|inner| inner.key.node == volume.key.node && inner.is_live());
    let (inner, path) = beside.find_map(|inner| {
        let (service, _, path) = inner.key.slot()?;
        let container = &state.service(&service)?.spec.container;
        let mount = container.mounts.iter().find(|mount| mount.volume() == Some(&volume.key.name))?;
        let has_data = state.found(inner.key.node, &inner.docker_name).is_some_and(|found| !found.is_empty);
        let is_below = path.strip_prefix(mount.target.trim_end_matches('/'))?.starts_with('/');
        (has_data && is_below && !container.covers(path)).then_some((inner, path))
    })?;
    let words = Words {
        summary: format!("the backup of volume {title} is empty"),
        cause: format!("its service writes to {path}, which is an anonymous volume that has no backup"),
        next: format!(
            "in the Compose file, mount a volume with `name: {}` at that path, which keeps the data, and give it the \
             `backup` setting",
            inner.docker_name
        ),
        command: command!("ctl volume list -p {}", project).into(),
    };
    Some(Condition::new((BackupFailed, Warning, AT_ONCE), title, Some(project), words))
}

fn of_volume(state: &State, volume: &Volume, kind: CopyKind, moment: &Moment) -> Option<Condition> {
    let (title, project) = (volume.key.title(), &volume.key.project);
    let status = copies::status(state, volume, kind, moment.wall)?;
    let (age, cause) = (status.age(kind, moment.wall), status.problem?);
    let (grade, summary, next) = match kind {
        CopyKind::Standby if !state.is_node_shutting_down(volume.key.node) && promotion::of(state, volume).is_ok() => (
            (StandbyStale, Critical, OUTAGE_MS),
            format!("volume {title} is waiting for its standby copy to be promoted"),
            copies::way_out(state, volume, moment.wall)?,
        ),
        CopyKind::Standby if status.in_sync.is_some() => return None,
        // One failed attempt is no reason to wake anybody while the copy is young enough.
        CopyKind::Standby if status.is_recent => return None,
        CopyKind::Standby => (
            (StandbyStale, Warning, OUTAGE_MS),
            format!("volume {title} has no usable standby copy"),
            format!("{age}; the cluster keeps retrying the copy"),
        ),
        CopyKind::RestoreTest => (
            (RestoreTestFailed, Warning, AT_ONCE),
            match volume.restore_tests.failure {
                Some(_) => format!("the newest backup of volume {title} failed its restore test"),
                None => format!("the restore test of volume {title} is overdue"),
            },
            format!(
                "{age}. Fix the cause; to test again before the next scheduled time, run `{}`",
                command!("ctl backup test {}", title)
            ),
        ),
        CopyKind::Backup => (
            (BackupFailed, Warning, AT_ONCE),
            format!("volume {title} was not backed up"),
            format!(
                "{age}. The backup is tried again automatically; to try now, run `{}`",
                command!("ctl backup run {}", title)
            ),
        ),
    };
    let words = Words { summary, cause, next, command: command!("ctl volume list -p {}", project).into() };
    Some(Condition::new(grade, title, Some(project), words))
}

fn of_wal(state: &State, volume: &Volume, moment: &Moment, found: &mut Conditions) {
    let Some(status) = crate::wal::status(state, volume) else { return };
    let (title, age) = (volume.key.title(), status.age(moment.wall));
    let late = "the cluster keeps trying, and no gap results unless the database deletes its log first";
    let gap = "the times in the gap cannot be restored, and a backup is taken automatically so that later ones can";
    for (kind, cause, what, next) in
        [(WalLate, status.late, "is not being shipped", late), (WalGap, status.gap, "has a gap", gap)]
    {
        let Some(cause) = cause else { continue };
        let (summary, next) = (format!("the write-ahead log of volume {title} {what}"), format!("{age}; {next}"));
        let words = Words { summary, cause, next, command: command!("ctl backup list {}", title).into() };
        let condition = Condition::new((kind, Warning, AT_ONCE), title.clone(), Some(&volume.key.project), words);
        found.insert(format!("{kind}/{title}"), condition);
    }
}
