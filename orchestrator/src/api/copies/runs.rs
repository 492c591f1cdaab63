//! `RunBackup` and `TestBackups`: what otherwise happens on a schedule.

use proto::spec::BackupPolicy;
use proto::v1;
use tonic::Status;

use super::Progressing;
use crate::access::{CallContext, ProjectSet};
use crate::api::{Answer, Api};
use crate::copies::{Copied, Progress};
use crate::engine::copies::{Group, backup, host_path};
use crate::engine::{CONTENTS, State};

pub(super) async fn back_up(api: &Api, call: &CallContext, request: v1::RunBackupRequest) -> Answer<Progressing> {
    let (state, v1::RunBackupRequest { project, volume, .. }) = (api.state_for_copies().await?, request);
    let groups = meant(&state, &call.projects(&project), &volume);
    // A rehearsal's state would be the newest one when the original is lost.
    let saves_state = project.is_empty() && volume.is_empty() && call.caller().is_admin() && !state.is_rehearsal();
    let targets = state.backup_targets().filter(|(_, target)| saves_state && target.state_schedule.is_some());
    let targets = Vec::from_iter(targets.map(|(name, _)| name.clone()));
    if groups.is_empty() && targets.is_empty() {
        return Err(nothing_matches(&state, &project, &volume));
    }
    audit(api, call, &project, &volume).await?;
    api.with_progress(async move |api, progress| {
        let mut outcomes = Vec::new();
        for (group, policy) in groups {
            let what = format!("{} to {}", group.title(), policy.target);
            progress.say(format!("saving {what}"));
            let saved = async {
                // Who backs up the whole cluster has not looked at the data of each project.
                if !project.is_empty() {
                    api.copier.confirm(&group).await?;
                }
                api.copier.back_up_now(&group, policy, &progress).await
            };
            outcomes.push((what, progress.cancellable(saved).await));
        }
        for target in targets {
            let what = format!("the cluster's state to {target}");
            progress.say(format!("saving {what}"));
            outcomes.push((what, progress.cancellable(api.copier.save_state(&target, &progress)).await));
        }
        conclude(&outcomes, ["saved", "saved", "could not save"], &progress)
    })
}

pub(super) async fn test(api: &Api, call: &CallContext, request: v1::TestBackupsRequest) -> Answer<Progressing> {
    let (state, v1::TestBackupsRequest { project, volume }) = (api.state_for_copies().await?, request);
    let groups = meant(&state, &call.projects(&project), &volume);
    if state.version() < CONTENTS {
        return Err(Status::unimplemented("some servers are too old to test a restore"));
    } else if groups.is_empty() {
        return Err(nothing_matches(&state, &project, &volume));
    }
    audit(api, call, &project, &volume).await?;
    api.with_progress(async move |api, progress| {
        let mut outcomes = Vec::new();
        for (group, BackupPolicy { target, .. }) in groups {
            let what = format!("{} from {target}", group.title());
            progress.say(format!("testing the restore of {what}"));
            outcomes.push((what, progress.cancellable(api.copier.test_restore_now(&group, &target, &progress)).await));
        }
        let words = [
            "the restore test passed for",
            "the restore test found an empty snapshot of",
            "the restore test failed for",
        ];
        conclude(&outcomes, words, &progress)
    })
}

/// An empty `volume` means all.
fn meant(state: &State, projects: &ProjectSet, volume: &str) -> Vec<(Group, BackupPolicy)> {
    let is_meant = |group: &Group| {
        projects.has(group.project().as_str())
            && (volume.is_empty() || group.contains(&state.data_called(group.project(), volume)))
    };
    backup::all(state).into_iter().filter(|(group, _)| is_meant(group)).collect()
}

fn nothing_matches(state: &State, project: &str, volume: &str) -> Status {
    let own = || state.volumes().filter(|known| known.key.project.as_str() == project && known.is_live());
    let has_named = own().any(|known| !known.is_path() && known.key.slot().is_none());
    let steps = own().filter(|_| volume.is_empty()).find_map(|known| host_path::steps_to_volume(state, known));
    if let Some(steps) = steps {
        let others = if has_named { "its volumes have no `backup` setting, and " } else { "" };
        return Status::failed_precondition(format!(
            "project {project} has nothing to back up: {others}Wherry does not back up host paths. {steps}"
        ));
    }
    Status::failed_precondition(
        "no matching volume has backups configured; add `x-wherry: {backup: {schedule: ..., to: TARGET}}` to the volume \
         in the Compose file, then run `ctl apply`",
    )
}

async fn audit(api: &Api, call: &CallContext, project: &str, volume: &str) -> Result<(), Status> {
    let object = format!("volume/{}", if volume.is_empty() { "*" } else { volume });
    let projects = call.projects(project);
    for project in projects.filters() {
        api.audit_copy(call, project, object.clone(), String::new()).await?;
    }
    Ok(())
}

/// Passes the warnings on, and fails unless all have succeeded.
fn conclude(
    outcomes: &[(String, Copied)],
    [good, empty, bad]: [&str; 3],
    progress: &Progress,
) -> Result<String, Status> {
    let warnings = outcomes.iter().flat_map(|(_, outcome)| outcome).flat_map(|(_, warnings)| warnings);
    warnings.for_each(|warning| progress.warn(warning.clone()));
    let sentences = outcomes.iter().map(|(what, outcome)| match outcome {
        Ok((copy, _)) if copy.is_empty_snapshot() => format!("{empty} {what}"),
        Ok(_) => format!("{good} {what}"),
        Err(status) => format!("{bad} {what}: {}", status.message()),
    });
    let text = Vec::from_iter(sentences).join("; ");
    if outcomes.iter().all(|(_, outcome)| outcome.is_ok()) { Ok(text) } else { Err(Status::failed_precondition(text)) }
}
