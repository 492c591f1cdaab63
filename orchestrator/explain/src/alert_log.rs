//! Finds the service that an alert is about, and the log lines that show its failure.
//!
//! They are looked up for each answer of the API and are not part of the stored alert, so no channel gets them.

use proto_model::id::ServiceKey;
use proto_model::revision::Time;
use proto_model::states::AlertKind;

use super::{causes, crashes, lost, rollout};
use orchestrator_engine::model::{Alert, Origin, Service, Task};
use orchestrator_engine::state::State;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AlertLog<'a> {
    pub service: &'a ServiceKey,
    /// Those of one task.
    pub lines: &'a [String],
    /// They are from an update that has failed, so their container may be gone.
    pub is_of_update: bool,
}

/// `None` if the alert is not about a service.
pub fn of<'a>(state: &'a State, alert: &Alert, now: Time) -> Option<AlertLog<'a>> {
    let project = state.project(alert.project.as_ref()?)?;
    match alert.kind {
        // Their subject is a volume, which may have the name of a service.
        AlertKind::StandbyStale | AlertKind::BackupFailed | AlertKind::RestoreTestFailed => None,
        AlertKind::WalLate | AlertKind::WalGap => None,
        AlertKind::StandbyNotInSync | AlertKind::StandbyBypassed | AlertKind::CommitsWaiting => None,
        AlertKind::RolledBack => {
            let (of, cause) = project.releases.iter().rev().find_map(|one| match &one.origin {
                Origin::RolledBack { of, cause, .. } => Some((*of, cause)),
                _ => None,
            })?;
            let service = causes::behind_rollback(state, &project.name, cause)?;
            let back = service.rollout.as_ref().and_then(|rollout| rollout.back.as_ref()).filter(|back| back.of == of);
            let lines = back.map(|back| back.log.as_slice()).unwrap_or_default();
            Some(AlertLog { service: &service.key, lines, is_of_update: true })
        }
        kind => {
            let name = alert.subject.split_once('/')?.1.parse().ok()?;
            let service = state.service(&ServiceKey { project: project.name.clone(), service: name })?;
            let (lines, is_of_update) = of_service(state, service, kind, now).unwrap_or_default();
            Some(AlertLog { service: &service.key, lines, is_of_update })
        }
    }
}

/// As in `ctl why`, an unfinished rollout explains a service before any single task does.
fn of_service<'a>(state: &'a State, service: &'a Service, kind: AlertKind, now: Time) -> Option<(&'a [String], bool)> {
    use AlertKind::{CrashLoop, NoReadyTask, OutOfMemory, ReplicasMissing, RolloutStuck};
    if !matches!(kind, CrashLoop | OutOfMemory | NoReadyTask | ReplicasMissing | RolloutStuck) {
        return None;
    } else if let Some(lines) = rollout::log(state, service) {
        return Some((lines, true));
    }
    let looping = crashes::loops(state, service, now).map(|found| found.task);
    let is_failing = |task: &&Task| task.is_wanted() && !task.is_satisfied() && !lost::is_lost(state, task);
    let failing = state.tasks_of(&service.key).map(|task| &**task).filter(is_failing);
    let lines = looping.chain(failing).map(|task| task.status.last_log.as_slice()).find(|lines| !lines.is_empty())?;
    Some((lines, false))
}
