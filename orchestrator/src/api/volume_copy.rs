//! Opens the stream that reads or replaces a volume. Nothing reaches a node before the audit has it.

use crate::access::CallContext;
use std::sync::Arc;

use proto::compat::causes::is_volume_unchanged;
use proto::id::NodeId;
use proto::streams::{Action, Input};
use proto::v1;
use tonic::{Request, Status, Streaming};

use super::Api;
use super::nodes::named;
use super::streams::{Ending, Inputs, Outputs};
use crate::access::admit_change;
use crate::copies::{capture_step, volume_labels};
use crate::engine::copies::Group;
use crate::engine::placement::holders::Reader;
use crate::engine::placement::moves;
use crate::engine::{Command, State};

impl Api {
    pub(super) async fn open_volume(&self, request: Inputs) -> Result<Outputs, Status> {
        let (call, action, inputs) = opening(request).await?;
        let Action::CopyVolume(copy) = action else { return Err(wrong_opening("copy_volume")) };
        let state = self.present();
        let (node, copy) = for_agent(&state, copy)?;
        let host = state.node_name(node);
        let detail = format!("{} on {host}", if copy.write { "write" } else { "read" });
        let note = call.note(&copy.project, format!("volume/{}", copy.name), detail);
        self.change(&call, None, Command::NoteAccess { note }).await?;
        let project = copy.project.parse().ok().filter(|_| copy.write);
        let mut replaced = None;
        if let Some(volume) = project.and_then(|project| state.record_on(&project, &copy.docker_name, node)) {
            self.copier.announce_replacement(&Group::of_one(volume), false).await?;
            replaced = self.present().volume(&volume.key).map(|now| (Arc::clone(volume), now.content));
        }
        let open = v1::StreamOpen { action: Some(Action::CopyVolume(copy)), ..Default::default() };
        let copier = self.copier.clone();
        // Otherwise the data that the operator wanted to replace would be backed up at once.
        let withdraw = |ending: Ending| async move {
            let is_unchanged = !ending.got_more_than_data || is_volume_unchanged(&ending.problem);
            if let Some((earlier, announced)) = replaced.filter(|_| is_unchanged) {
                copier.withdraw_replacement(&earlier, announced).await;
            }
        };
        match self.switchboard.open_stream(node, open).await {
            Ok(opened) => Ok(self.relay_then(inputs, opened, host, withdraw)),
            Err(error) => {
                withdraw(Ending::default()).await;
                Err(error.status(&host))
            }
        }
    }
}

/// Reads the first message of a stream that leads to a node instead of a task.
pub(super) async fn opening(request: Inputs) -> Result<(Arc<CallContext>, Action, Streaming<v1::StreamInput>), Status> {
    let (metadata, extensions, mut inputs) = request.into_parts();
    let Some(Input::Open(open)) = inputs.message().await?.and_then(|first| first.input) else {
        return Err(wrong_opening("an action"));
    };
    let (call, open) = admit_change(Request::from_parts(metadata, extensions, open))?;
    Ok((call, open.action.ok_or_else(|| wrong_opening("an action"))?, inputs))
}

pub(super) fn wrong_opening(expected: &str) -> Status {
    Status::invalid_argument(format!("invalid client request: the first message must be `open`, with {expected}"))
}

/// Checks the request, and returns the node to ask and what to tell it.
fn for_agent(state: &State, copy: v1::CopyVolumeAction) -> Result<(NodeId, v1::CopyVolumeAction), Status> {
    let project = copy.project.parse().map_err(|e| super::refusal::wrong_field("project", &format!("{e}"), ""))?;
    let key = state.key_called(&project, &copy.name, named(state, &copy.node)?);
    if copy.live {
        let volume = state.volume(&key).filter(|_| !copy.write);
        let volume = volume.ok_or_else(|| {
            Status::failed_precondition(
                "--live works only for a volume that a task has used; run the command without --live",
            )
        })?;
        let group = Group::of_one(volume);
        group.check_readable(state).map_err(Status::failed_precondition)?;
        let capture = Some(capture_step(state, &group, v1::CaptureMode::Paused));
        return Ok((key.node, v1::CopyVolumeAction { docker_name: volume.docker_name.clone(), capture, ..copy }));
    }
    let volume = state.volume(&key).filter(|volume| volume.locked_until.is_some());
    let volume = volume.ok_or_else(|| {
        Status::failed_precondition(
            "the volume is not ready to be copied. Check that `ctl volume list` shows it, then run the command again",
        )
    })?;
    if !copy.write && state.is_missing(volume) {
        return Err(Status::failed_precondition("the volume is missing from its node, so there is nothing to copy"));
    }
    let mut node = key.node;
    if copy.write && !copy.to_node.is_empty() {
        node = named(state, &copy.to_node)?;
        moves::can_follow(state, volume, node, Reader::OfCluster).map_err(Status::failed_precondition)?;
    }
    let is_old = state.node(node).is_some_and(|node| !node.info.features.contains(proto::node::FEATURE_VOLUMES));
    if copy.write && is_old {
        let why =
            format!("the agent on node {} cannot verify an archive; upgrade the agent first", state.node_name(node));
        return Err(Status::failed_precondition(why));
    }
    let labels = volume_labels(state, &key.project, &key.name);
    Ok((node, v1::CopyVolumeAction { docker_name: volume.docker_name.clone(), labels, ..copy }))
}
