//! `MoveVolumes` and `PromoteVolume`.

use proto::convert::parsed;
use proto::id::ProjectName;
use proto::node::FEATURE_COPIES;
use proto::v1;
use tonic::Status;

use super::{Progressing, images};
use crate::access::CallContext;
use crate::api::changes::invalid;
use crate::api::nodes::named;
use crate::api::{Answer, Api, refusal};
use crate::engine::State;
use crate::engine::copies::{Group, promotion, standby};
use crate::engine::model::Volume;
use crate::engine::placement::holders::Reader;

fn unknown(name: &str) -> Status {
    Status::not_found(format!("volume `{name:.200}` does not exist; `ctl volume list` shows the volumes"))
}

pub(super) async fn relocate(api: &Api, call: &CallContext, request: v1::MoveVolumesRequest) -> Answer<Progressing> {
    let (project, state) = (parsed("project", &request.project).map_err(invalid)?, api.state_for_copies().await?);
    let from = named(&state, &request.node)?;
    let record = |name: &String| match state.volume(&state.key_called(&project, name, from)) {
        Some(volume) => Ok(&**volume),
        None if state.found(from, &state.data_called(&project, name)).is_some() => Err(Status::unimplemented(
            "no task has used this volume yet; move the volume with `Tasks.CopyVolume` instead",
        )),
        None => Err(unknown(name)),
    };
    let volumes: Vec<_> = request.volumes.iter().map(record).collect::<Result<_, _>>()?;
    let mut group = Group::of(volumes).ok_or_else(|| refusal::missing("volumes"))?;
    let to = if request.to_node.is_empty() {
        group = group.with_companions(&state);
        standby::choose_node(&state, &group).map_err(Status::failed_precondition)?
    } else {
        named(&state, &request.to_node)?
    };
    if let Some(old) =
        [from, to].iter().filter_map(|id| state.node(*id)).find(|node| !node.info.features.contains(FEATURE_COPIES))
    {
        return Err(Status::unimplemented(format!(
            "the agent on node {} is too old for this operation; upgrade the agent with `ctl cluster upgrade`",
            old.info.hostname
        )));
    }
    group.check_move(&state, to).map_err(Status::failed_precondition)?;
    let host = state.node_name(to);
    api.audit_copy(
        call,
        &request.project,
        format!("volume/{}", group.first().key.name),
        format!("{} to {host}", group.title()),
    )
    .await?;
    let call = call.clone();
    api.with_progress(async move |api, progress| {
        let images = Box::pin(images::get_for_move(&api, &call, &group, to, &progress));
        Box::pin(api.copier.move_volumes(&group, to, &progress, images)).await?;
        let has = if group.volumes().len() == 1 { "has" } else { "have" };
        Ok(format!("{} {has} moved to {host}; the old copy is kept", group.title()))
    })
}

/// The volume that a name means, and how its standby copy would take its place.
pub(super) fn find_promotion(
    state: &State,
    project: &ProjectName,
    name: &str,
) -> Result<(Volume, promotion::Promotion), Status> {
    let copies = state.copies(project, &state.data_called(project, name));
    let volume = copies.into_iter().max_by_key(|volume| (volume.is_live(), volume.standby.last_good.is_some()));
    let volume = volume.ok_or_else(|| unknown(name))?;
    let found = promotion::as_told_to(state, volume, Reader::OfCluster).map_err(Status::failed_precondition)?;
    Ok((Volume::clone(volume), found))
}

pub(super) async fn promote(api: &Api, call: &CallContext, request: v1::PromoteVolumeRequest) -> Answer<Progressing> {
    let (project, state) = (parsed("project", &request.project).map_err(invalid)?, api.state_for_copies().await?);
    let (volume, found) = find_promotion(&state, &project, &request.volume)?;
    let (host, left) = (state.node_name(found.mirror.node), found.group.left_behind(&state));
    api.audit_copy(call, volume.key.project.as_str(), format!("volume/{}", volume.key.name), format!("on {host}"))
        .await?;
    api.with_progress(async move |api, progress| {
        Box::pin(api.copier.promote(&found, &progress)).await?;
        left.iter().for_each(|what| {
            progress.warn(format!(
                "{what}, which has no standby copy and is still on the old node. Run `ctl \
                why` on that service for the next step"
            ))
        });
        Ok(format!("the standby copy of {} on {host} is now the active copy", found.group.title()))
    })
}
