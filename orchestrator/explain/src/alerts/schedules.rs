//! The conditions of jobs, standby copies and backups.

use proto_model::command;
use proto_model::states::AlertKind::{
    BackupFailed, JobFailed, JobOverdue, RestoreTestFailed, StandbyStale, VolumeReverted,
};
use proto_model::states::Severity::{Critical, Warning};

use super::{AT_ONCE, Condition, Conditions, Moment, OUTAGE_MS, Words};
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
        let words = Words {
            summary: format!("volume {title} was reverted, and its services {services}"),
            cause: reverted_words::cause(state, volume),
            next: reverted_words::choices(state, volume),
            command: command!("ctl volume list -p {}", project).into(),
        };
        let key = format!("reverted/{title}");
        found.insert(key, Condition::new((VolumeReverted, Critical, AT_ONCE), title, Some(project), words));
    }
    for volume in state.volumes().filter(|volume| state.copy_policy(volume).is_some() && !volume.is_reverted) {
        for kind in CopyKind::ALL {
            found.extend(
                of_volume(state, volume, kind, moment)
                    .map(|it| (format!("{}/{}", kind.as_str(), volume.key.title()), it)),
            );
        }
    }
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
