//! `ListBackups`, `RestoreBackup` and `VerifyBackups`.

use futures_util::future::join_all;
use proto::convert::parsed;
use proto::id::ProjectName;
use proto::syntax::is_docker_name;
use proto::v1;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::Progressing;
use crate::access::CallContext;
use crate::api::changes::invalid;
use crate::api::nodes::named;
use crate::api::refusal::wrong_field;
use crate::api::{Answer, Api};
use crate::copies::{Clusters, Restore, cut_list, volume_labels};
use crate::engine::State;
use crate::engine::copies::backup;

/// The server ends every unary call after 30 s.
const LIST_WITHIN: Duration = Duration::from_secs(25);
const VOLUME_NAME_MAX_BYTES: usize = 200;

/// Whether the caller may read a project's backups in a target.
fn is_open(state: &State, call: &CallContext, project: &str, target: &str) -> bool {
    !call.is_restricted() || project.parse::<ProjectName>().is_ok_and(|own| backup::target(state, &own, target).is_ok())
}

/// The targets that the caller may know of, or the one that it names.
fn targets(state: &State, call: &CallContext, asked: &str) -> Result<Vec<String>, Status> {
    let own = call.projects("");
    let is_known = |name: &&String| own.filters().iter().any(|project| is_open(state, call, project, name));
    let names = state.backup_targets().map(|(name, _)| name).filter(|name| asked.is_empty() || *name == asked);
    match Vec::from_iter(names.filter(is_known).cloned()) {
        names if !names.is_empty() => Ok(names),
        _ if asked.is_empty() => {
            Err(Status::failed_precondition("there is no backup target; add a target with `ctl backup target add`"))
        }
        _ => Err(Status::not_found(format!(
            "there is no backup target `{asked:.80}`; list the targets with `ctl backup target list`"
        ))),
    }
}

pub(super) async fn list(
    api: &Api,
    call: &CallContext,
    request: v1::ListBackupsRequest,
) -> Result<v1::ListBackupsResponse, Status> {
    let state = api.state_for_copies().await?;
    // Each project is listed by itself, so that the backups of other projects cannot push its own out of a full list.
    let mut asked = Vec::new();
    for target in targets(&state, call, &request.target)? {
        for project in call.projects(&request.project).filters() {
            if is_open(&state, call, project, &target) {
                asked.push(v1::ListBackupsRequest {
                    project: project.to_owned(),
                    target: target.clone(),
                    ..request.clone()
                });
            }
        }
    }
    let clusters = if call.is_restricted() { Clusters::Own } else { Clusters::All };
    let deadline = Instant::now() + LIST_WITHIN;
    let answers = join_all(asked.iter().map(|one| list_target(api, call, one, clusters, deadline))).await;
    let mut response = v1::ListBackupsResponse::default();
    for (v1::ListBackupsRequest { target: name, .. }, answer) in asked.iter().zip(answers) {
        match answer {
            Ok(listed) => {
                response.spans.extend(listed.spans);
                response.problems.extend(listed.problems);
                response.backups.extend(listed.backups);
                response.omitted += listed.omitted;
            }
            Err(status) => {
                response.problems.push(format!("the backup target {name} cannot be read: {}", status.message()))
            }
        }
    }
    response.problems.dedup();
    response.spans.sort_by_key(|span| span.from_unix_ms);
    cut_list(&mut response, &request.snapshot);
    response.awaits_adoption =
        state.recovery().is_some_and(|recovery| !recovery.has_adopted_snapshots && !recovery.is_rehearsal);
    Ok(response)
}

/// The backups are listed even if the spans cannot be.
async fn list_target(
    api: &Api,
    call: &CallContext,
    asked: &v1::ListBackupsRequest,
    clusters: Clusters,
    deadline: Instant,
) -> Result<v1::ListBackupsResponse, Status> {
    let late = |_| Status::aborted("the backup storage did not respond in time");
    let mut listed = timeout_at(deadline, api.copier.list(&asked.target, asked, clusters)).await.map_err(late)??;
    if call.is_restricted() {
        hide_namesakes(&api.present(), &mut listed);
    }
    if asked.without_spans {
        return Ok(listed);
    }
    let spans = timeout_at(deadline, api.copier.spans(&listed.backups, &asked.project, clusters)).await;
    match spans.map_err(late).flatten() {
        Ok(spans) => {
            listed.spans.extend(spans.into_iter().filter(|s| asked.volume.is_empty() || s.volume == asked.volume))
        }
        Err(why) => listed.problems.push(format!(
            "the write-ahead logs in {} cannot be listed: {}",
            asked.target,
            why.message()
        )),
    }
    Ok(listed)
}

/// A role is for a project's name, but gives no access to what another project of that name has left.
fn hide_namesakes(state: &State, listed: &mut v1::ListBackupsResponse) {
    let exists = |name: &str| name.parse::<ProjectName>().is_ok_and(|name| state.project(&name).is_some());
    // An earlier project's snapshots are the oldest, so the node's cut takes them first. Their number is not told.
    if listed.backups.iter().any(|backup| backup.of_earlier_project || !exists(&backup.project)) {
        listed.omitted = 0;
    }
    listed.backups.retain(|backup| backup.is_of_this_project() && exists(&backup.project));
    let shown = BTreeSet::from_iter(listed.backups.iter().map(|backup| format!("{:.8}", backup.id)));
    listed.backups.iter_mut().for_each(|backup| backup.before_empty_start.retain(|_, id| shown.contains(id)));
}

pub(super) async fn verify(api: &Api, call: &CallContext, request: v1::VerifyBackupsRequest) -> Answer<Progressing> {
    let names = targets(&*api.state_for_copies().await?, call, &request.target)?;
    api.audit_copy(call, "", format!("backup-target/{}", names.join(",")), String::new()).await?;
    api.with_progress(async move |api, progress| {
        for name in &names {
            progress.say(format!("checking {name}"));
            progress.cancellable(api.copier.verify(name, !request.quick, &progress)).await?;
        }
        Ok(format!(
            "restic found no errors in the {} of the backups in {}",
            if request.quick { "structure" } else { "data" },
            names.join(", ")
        ))
    })
}

pub(super) async fn restore(api: &Api, call: &CallContext, request: v1::RestoreBackupRequest) -> Answer<Progressing> {
    let (field, name) =
        if request.as_project.is_empty() { ("project", &request.project) } else { ("as_project", &request.as_project) };
    let (project, state): (ProjectName, _) = (parsed(field, name).map_err(invalid)?, api.state_for_copies().await?);
    let to = Some(&request.to_node).filter(|name| !name.is_empty()).map(|name| named(&state, name)).transpose()?;
    if request.at_unix_ms.is_some() && request.volumes.len() != 1 {
        return Err(wrong_field(
            "at_unix_ms",
            "can be used only with a single volume",
            "specify which volume to restore",
        ));
    }
    let at =
        request.at_unix_ms.map(|at| i64::try_from(at).ok().and_then(|at| jiff::Timestamp::from_millisecond(at).ok()));
    let at = at.map(|at| at.ok_or_else(|| wrong_field("at_unix_ms", "is not a time", ""))).transpose()?;
    let replayed = at.map(|at| format!(", replayed to {at:.3}")).unwrap_or_default();
    let detail = format!("of project {} in {}{replayed}", request.project, request.target);
    api.audit_copy(call, project.as_str(), format!("backup/{:.8}", request.snapshot), detail).await?;
    api.with_progress(async move |api, progress| {
        let snapshot = progress.cancellable(api.copier.find(&request)).await?;
        let volumes = target_volumes(&api.present(), &project, &snapshot, &request)?;
        let names = Vec::from_iter(volumes.iter().map(|volume| format!("`{}`", volume.docker_name))).join(", ");
        let order = Restore { snapshot, project, volumes, to, at_unix_ms: request.at_unix_ms };
        let node = Box::pin(api.copier.restore(order, &progress)).await?;
        let host = api.present().node_name(node);
        Ok(format!("restored {names} on {host} from snapshot {:.8}{replayed}", request.snapshot))
    })
}

/// A key means the volume that the project has for it now, or else the one that it had in the snapshot.
fn target_volumes(
    state: &State,
    project: &ProjectName,
    snapshot: &v1::BackupSnapshot,
    request: &v1::RestoreBackupRequest,
) -> Result<Vec<v1::TargetVolume>, Status> {
    let chosen = Vec::from_iter(
        snapshot.volumes.iter().filter(|(key, _)| request.volumes.is_empty() || request.volumes.contains(key)),
    );
    if chosen.is_empty() || request.volumes.iter().any(|key| !snapshot.volumes.contains_key(key)) {
        return Err(wrong_field(
            "volumes",
            "the snapshot does not contain all of the requested volumes",
            "see `ctl backup list`",
        ));
    } else if !request.as_volume.is_empty() && chosen.len() > 1 {
        return Err(wrong_field(
            "as_volume",
            "can be used only when a single volume is restored",
            "specify which volume to restore",
        ));
    }
    let target = |(saved_key, from): (&String, &String)| {
        let key = if request.as_volume.is_empty() { saved_key } else { &request.as_volume };
        let docker_name = match state.project(project).and_then(|present| present.volumes().get(key)) {
            Some(declared) => declared.name_in_docker(project, key),
            None if key == saved_key && project.as_str() == snapshot.project => from.clone(),
            None => format!("{project}_{key}"),
        };
        if !is_docker_name(&docker_name) || docker_name.len() > VOLUME_NAME_MAX_BYTES {
            return Err(wrong_field("as_volume", "may contain only letters, digits, `.`, `_` and `-`", ""));
        }
        Ok(v1::TargetVolume { from: from.clone(), docker_name, labels: volume_labels(state, project, key) })
    };
    chosen.into_iter().map(target).collect()
}
